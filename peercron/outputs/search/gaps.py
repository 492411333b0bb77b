"""Finds and collects the outputs that a search has left out, by job, host and cause."""

from __future__ import annotations

import sqlite3
from collections.abc import Mapping
from typing import Final, NamedTuple

from peercron.core.apply.slots.ledger import entries_kept
from peercron.core.limits import DELETED_JOBS_KEPT, SHARDS_SHOWN_MAX
from peercron.core.model.history_rows import HistoryRow
from peercron.core.model.members import Role
from peercron.core.model.task_kinds import ApplicationTask
from peercron.core.queries.runs.history_rows import named_nodes
from peercron.core.reasons.outcomes import OUTPUT_LOST
from peercron.execution.outputs.missing_files import UNWRITTEN
from peercron.formats.api.history import SearchGap
from peercron.node.history.history_queries import unknown_periods
from peercron.node.history.queries import dropped_runs, too_old_ms
from peercron.node.port import HistoryPort
from peercron.outputs.search.files import Coverage, Sought
from peercron.views.json_rows import instant
from peercron.views.runs.history import known_rows

#: A response lists this many gaps, and then one that counts the rest.
GAPS_MAX: Final = 20


class Gaps:
    def __init__(self) -> None:
        self._gaps: dict[tuple[str, str, str], SearchGap] = {}

    def add(self, why: str, *, job: str = "", run: str = "", node: str = "", outputs: int = 0) -> None:
        gap = self._gaps.setdefault((job, node, why), SearchGap(job=job, run=run, node=node, outputs=0, why=why))
        gap["run"], gap["outputs"] = min(gap["run"], run), gap["outputs"] + outputs

    def listed(self) -> list[SearchGap]:
        gaps = [self._gaps[key] for key in sorted(self._gaps)]
        if len(gaps) > GAPS_MAX + 1:
            why = f"{len(gaps) - GAPS_MAX:,} more gaps are not listed; choose fewer jobs or a shorter period"
            gaps[GAPS_MAX:] = [SearchGap(job="", run="", node="", outputs=0, why=why)]
        return gaps


# Decides whether the searched files cover a run that only the history has.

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


# Names the runs of which this node may have no record. A search cannot tell whether their outputs still exist.


class UnknownRuns:
    """Adds their gaps to those of a search. Another thread may call its methods."""

    def __init__(self, sought: Sought, gaps: Gaps) -> None:
        self._sought, self._state, self._gaps = sought, sought.state, gaps
        self._now_ms = self._state.now_ms

    def name_slices(self) -> None:
        """Name the members that are offline and own slices. They may be running them without a leader."""
        offline = {each.info.name for each in list(self._state.members.values()) if not each.open}
        for uid, slices in list(self._state.slices.items()):
            for name in offline & {name for share in slices.shares for name in share.nodes}:
                if self._sought.selects(uid):
                    why = "the node is offline, so the runs of its slices are unknown"
                    self._gaps.add(why, job=self._sought.job_of(uid), node=name)

    def name_missing_rows(self, history: HistoryPort, connection: sqlite3.Connection) -> None:
        sought = self._sought
        if periods := unknown_periods(connection, history, sought.since_ms, max(sought.since_ms, self._now_ms)):
            last = max(periods, key=lambda period: period["to"])
            self.name_older(f"the history up to {last['to']} is incomplete ({last['why']})")
        keys = [] if sought.jobs == "*" else [sought.job_of(uid) for uid in self._uids()]
        if max(0, sought.since_ms) < (cutoff_ms := too_old_ms(connection, keys)):
            self.name_older(f"the history up to {instant(cutoff_ms)} was deleted (--keep-history)")
        for uid, _, through_ms in dropped_runs(connection, sought.since_ms):
            if sought.selects(uid):
                self.name_older(f"the history up to {instant(through_ms)} was deleted for a limit", uid=uid)

    def name_older(self, why: str, *, uid: str = "") -> None:
        """Add a gap, unless the state has all runs of the period: those of one job, or else of the selected ones."""
        state, since_ms = self._state, self._sought.since_ms
        has_all_ledgers = state.generation <= 1 and len(state.deleted_jobs) < DELETED_JOBS_KEPT
        uids, kept = [uid] if uid else self._uids(), entries_kept(state)
        if not (has_all_ledgers and all(known_rows(state, each, since_ms, self._now_ms, kept)[1] for each in uids)):
            self._gaps.add(f"some older runs are unknown: {why}", job=self._sought.job_of(uid))

    def _uids(self) -> list[str]:
        return list(filter(self._sought.selects, {*self._state.ledger, *self._sought.former_keys}))
