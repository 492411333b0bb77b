"""Names the runs of which this node may have no record. A search cannot tell whether their outputs still exist."""

from __future__ import annotations

import sqlite3

from peercron.core.apply.slots.ledger import entries_kept
from peercron.core.limits import DELETED_JOBS_KEPT
from peercron.node.history.history_queries import unknown_periods
from peercron.node.history.queries import dropped_runs, too_old_ms
from peercron.node.port import HistoryPort
from peercron.outputs.search.files import Sought
from peercron.outputs.search.gaps import Gaps
from peercron.views.json_rows import instant
from peercron.views.runs.history import known_rows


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
