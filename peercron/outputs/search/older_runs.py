"""Decides whether the searched files cover a run that only the history has."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final, NamedTuple

from peercron.core.limits import SHARDS_SHOWN_MAX
from peercron.core.model.history_rows import HistoryRow
from peercron.core.model.members import Role
from peercron.core.model.task_kinds import ApplicationTask
from peercron.core.queries.runs.history_rows import named_nodes
from peercron.core.run_notes import OUTPUT_LOST
from peercron.execution.outputs.missing_files import UNWRITTEN
from peercron.outputs.search.files import Coverage, Sought

NOT_KEPT: Final = "no member that is online has the output of this older run"
UNKNOWN: Final = "no file is in reach, and it is unknown whether there was output"


class Lack(NamedTuple):
    """Outputs of one run that were not searched."""

    why: str
    node: str
    outputs: int
    #: True only for a run with a single attempt, because the history stores the token of only one attempt.
    can_be_fetched: bool = False


class OlderRuns:
    def __init__(self, sought: Sought, coverages: Mapping[str, Coverage]) -> None:
        self._state, self._coverages = sought.state, coverages
        members, workers = self._state.members.values(), self._state.workers.values()
        self._members = {each.info.name for each in members if each.open and each.info.role is not Role.WITNESS}
        self._online = self._members | {each.info.name for each in workers if each.open}
        #: These members have not answered.
        self._unlisted = self._members - coverages.keys()

    def lack_of(self, row: HistoryRow, files: int) -> Lack | None:
        """Return what is left of a run if the members have accounted for this many of its outputs. None: nothing."""
        count = (row.attempts if row.outputs is None else row.outputs) - files
        if count <= 0:
            return Lack(UNWRITTEN, "", 1) if OUTPUT_LOST in row.reason else None
        job, (names, _) = self._state.jobs.get(row.job_uid), named_nodes(row.nodes)
        node, has_written = names[0] if len(names) == 1 else "", bool(row.outputs or (row.last_line and not files))
        if job is not None and isinstance(job.definition.task, ApplicationTask):
            return Lack("an application's older runs keep no output" if has_written else UNKNOWN, "", count)
        if away := next((name for name in names if name not in self._online), ""):
            return Lack("the host is offline or has left, and no member that is online has a copy", away, count)
        on_workers = not self._members.issuperset(names)
        if on_workers and row.attempts > SHARDS_SHOWN_MAX:
            why = f"the parts of an older run with more than {SHARDS_SHOWN_MAX} cannot be fetched from workers"
            return Lack(why, "", count)
        if self._is_named_as_removed(row):
            return None
        if row.attempts > 1 and self._unlisted.intersection(names):
            return Lack("it is unknown which outputs of this older run its host still has", node, count)
        return Lack(
            NOT_KEPT if has_written else UNKNOWN, node, count, can_be_fetched=row.attempts == 1 and row.token > 0
        )

    def _is_named_as_removed(self, row: HistoryRow) -> bool:
        began_ms = row.started_ms or row.ended_ms
        return any(began_ms <= each["removed_ms"].get(row.job_uid, -1) for each in self._coverages.values())
