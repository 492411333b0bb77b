"""Tells the application's log of each step of a flow whose bad end no process has seen."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from peercron.core.cluster_state import ClusterState
from peercron.core.model.event_log import END_OF_COMMAND, Event
from peercron.core.queries.flows.unfinished_flows import is_cut_short
from peercron.core.queries.runs.lookups import find_entry, find_run
from peercron.core.reasons import first_code, words
from peercron.execution.attached.messages import Failed

_OUTCOMES: Final = ("failed", "timed_out", "skipped")
#: The cluster fails a step for these reasons although its process has succeeded.
_OF_RESULTS: Final = frozenset({"result_too_much", "part_result_lost"})


class UnstartedSteps:
    """Follows the events. Only the leader reports, so that one process of one host logs each step.

    `since_ms`: when this node has started. It applies older entries of the log again.
    """

    def __init__(self, report: Callable[[Failed], None], since_ms: int) -> None:
        self._report, self._since_ms, self._index = report, since_ms, 0

    def after_turn(self, state: ClusterState, *, leads: bool) -> None:
        seen, self._index = self._index, state.index
        if not leads or seen == state.index or not state.followers or state.event_log is None:
            return
        for event in state.event_log.after(max((seen, END_OF_COMMAND), state.event_log.floor)) or ():
            is_end = event.what in _OUTCOMES and event.kind == "run" and event.at_ms >= self._since_ms
            if is_end and (failed := _unstarted(state, event)):
                self._report(failed)


def _unstarted(state: ClusterState, event: Event) -> Failed | None:
    """Return the report for a step without attempts, or with a lost result. A skip needs a cause of its own."""
    job = state.jobs.get(state.job_uids.get(event.name, ""))
    if job is None or not (job.definition.after or job.key in state.followers):
        return None
    run_id = str(dict(event.facts).get("run", ""))
    run = find_run(state, run_id) if event.what == "failed" and "#" not in run_id else None
    if (
        run is not None
        and (last := run.final_attempt)
        and _OF_RESULTS & {first_code(run.reason), first_code(last.reason)}
    ):
        return Failed(job.key, run.id, attempt=last.n, outcome=event.what, reason=words(run.reason), details="")
    entry = find_entry(state, run_id) if job.definition.after else None
    if entry is None or entry.attempts or (event.what == "skipped" and not is_cut_short(state, job.key, entry.reason)):
        return None
    return Failed(job.key, entry.run_id, attempt=0, outcome=event.what, reason=words(entry.reason), details="")
