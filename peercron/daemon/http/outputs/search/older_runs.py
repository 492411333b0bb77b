"""Decides whether the searched files cover a run that only the history has."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final, NamedTuple

from peercron.core.limits import SHARDS_SHOWN_MAX
from peercron.core.model.history_rows import HistoryRow
from peercron.core.model.members import Role
from peercron.core.model.policies import KEEP_AS_NODE
from peercron.core.model.task_kinds import ApplicationTask
from peercron.core.queries.history_rows import named_nodes
from peercron.daemon.http.outputs.search.files import Coverage, Sought
from peercron.execution.outputs.missing_files import FolderUse

NOT_KEPT: Final = "no member that is online has the output of this older run"


class Lack(NamedTuple):
    """Outputs of one run that were not searched."""

    why: str
    node: str
    outputs: int
    #: The history has the token of only one attempt, so only a run with one can be fetched.
    can_be_fetched: bool = False


class OlderRuns:
    def __init__(self, sought: Sought, coverages: Mapping[str, Coverage]) -> None:
        self._state, self._since_ms, self._coverages = sought.state, sought.since_ms, coverages
        members, workers = self._state.members.values(), self._state.workers.values()
        self._members = {each.info.name for each in members if each.open and each.info.role is not Role.WITNESS}
        self._online = self._members | {each.info.name for each in workers if each.open}
        #: These run release 0.5, which does not list the files that it has searched, or have not answered.
        self._unlisted = self._members - coverages.keys()

    def lack_of(self, row: HistoryRow, files: int) -> Lack | None:
        """Return what is left of a run after the members have searched this many of its outputs. None: nothing."""
        count = (row.attempts if row.outputs is None else row.outputs) - files
        if count <= 0:
            return None
        job, (names, _) = self._state.jobs.get(row.job_uid), named_nodes(row.nodes)
        node, has_written = names[0] if len(names) == 1 else "", bool(row.outputs or (row.last_line and not files))
        if job is not None and isinstance(job.definition.task, ApplicationTask):
            return Lack("an application's older runs keep no output", "", count) if has_written else None
        if away := next((name for name in names if name not in self._online), ""):
            return Lack("the host is offline or has left, and no member that is online has a copy", away, count)
        on_workers = not self._members.issuperset(names)
        if on_workers and row.attempts > SHARDS_SHOWN_MAX:
            why = f"the parts of an older run with more than {SHARDS_SHOWN_MAX} cannot be fetched from workers"
            return Lack(why, "", count)
        if self._unlisted.intersection(names) or self._is_named_as_removed(row):
            return None
        if not has_written and self._may_be_removed(row, names):
            return Lack("if there was output, it may have been removed for a limit of age or size", node, count)
        if not (has_written or on_workers):
            return None
        if row.attempts == 1:
            return Lack(NOT_KEPT, node, count, can_be_fetched=True)
        # The members do not list the files that were written before the period.
        return None if (row.started_ms or row.ended_ms) < self._since_ms else Lack(NOT_KEPT, node, count)

    def _is_named_as_removed(self, row: HistoryRow) -> bool:
        began_ms = row.started_ms or row.ended_ms
        return any(began_ms <= each["removed_ms"].get(row.job_uid, -1) for each in self._coverages.values())

    def _may_be_removed(self, row: HistoryRow, names: list[str]) -> bool:
        """Ask the folders of the run's members, and for a run on workers those of all copies."""
        folders = [each["folders"][0] for name, each in self._coverages.items() if name in names]
        if not self._members.issuperset(names):
            folders += [each["folders"][1] for each in self._coverages.values()]
        job, now_ms = self._state.jobs.get(row.job_uid), self._state.now_ms
        limits = KEEP_AS_NODE if job is None else job.definition.keep
        uses = map(FolderUse._make, folders)
        return any(use.may_have_removed(row.job_uid, limits, written_ms=row.ended_ms, now_ms=now_ms) for use in uses)
