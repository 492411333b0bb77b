"""The lines of `peercron report` about flows that did not reach their end."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator
from typing import Protocol

from peercron.core.cluster_state import ClusterState
from peercron.core.model.history_rows import HistoryRow
from peercron.core.model.jobs import Job
from peercron.core.names import short_name
from peercron.core.planner.joins import waiting_nights
from peercron.core.queries.joins import has_schedule, job_of
from peercron.core.queries.runs import live_runs
from peercron.core.queries.unfinished_flows import Cause, is_merged
from peercron.core.reasons import words
from peercron.views.activity_report import ReportLine
from peercron.views.flow_repairs import backfill_of_slot, repair_of_slot
from peercron.views.json_rows import instant


class Unfinished(Protocol):
    """The skipped or cancelled slots of one job. See `peercron.node.history.unfinished_slots`."""

    @property
    def newest(self) -> HistoryRow: ...
    @property
    def cause(self) -> Cause: ...
    @property
    def slots(self) -> int: ...
    @property
    def by_hand(self) -> bool: ...
    @property
    def recovered(self) -> bool: ...


def unfinished_lines(
    state: ClusterState, found: Collection[Unfinished], before: Iterable[ReportLine]
) -> Iterator[ReportLine | None]:
    """Yield a line for each job that was skipped or cancelled in a flow, and None where the caller can pause.

    A step that only follows from an earlier step gets no line if that step has one. `before`: the lines about failed
    and missed slots.
    """
    lines = []
    for each in found:
        yield None
        if state.job_uids.get(each.newest.job_key) == each.newest.job_uid:
            lines.append((each.cause, _line(state, each)))
    wrong = {line.name for line in (*before, *(line for _, line in lines)) if line.is_wrong}
    stopped = {line.name for cause, line in lines if cause is Cause.STOPPED}
    listed = {line.name for line in before}
    for cause, line in lines:
        covering = stopped if cause is Cause.STOPPED else wrong if line.is_wrong else wrong | listed
        is_covered = cause is not Cause.OWN and _comes_after(state, line.name, covering)
        yield None if is_covered else line


def _line(state: ClusterState, found: Unfinished) -> ReportLine:
    row = found.newest
    step = state.flow_steps.get(row.flow, {}).get(row.job_key)
    is_retried = row.flow in state.flows and (step is None or not step.ended_ms)
    is_live = is_retried or any(run.slot_ms == row.slot_ms for run in live_runs(state, row.job_uid))
    is_over = found.recovered and (found.by_hand or not has_schedule(state, row.job_key))
    is_over = is_over or is_merged(state, row.job_key, row.reason)
    note = "; runs again now" if is_live else "; a later slot succeeded" if found.recovered else ""
    is_stopped = found.cause is Cause.STOPPED
    return ReportLine(
        what="stopped" if is_stopped else "unfinished",
        name=row.job_key,
        at_ms=row.slot_ms,
        why=f"{row.outcome}: {words(row.reason)}{note}",
        command="" if is_live else repair_of_slot(state, row.job_key, row.slot_ms),
        is_wrong=not (is_stopped or is_over or (is_live and found.slots == 1)),
        run_id=row.run_id,
        count=found.slots,
    )


def _comes_after(state: ClusterState, key: str, keys: Collection[str]) -> bool:
    """Return whether one of these jobs is upstream of the job `key`, directly or not."""
    seen, left = set[str](), [key] if key in state.job_uids else []
    while left:
        for upstream in job_of(state, left.pop()).definition.after:
            if upstream in keys:
                return True
            if upstream not in seen:
                seen.add(upstream)
                left.append(upstream)
    return False


def partner_line(state: ClusterState, job: Job, now_ms: int) -> ReportLine | None:
    """Return a line if a join waits for a backfill that nobody has started."""
    lacking = [
        (night.slot_ms, partner)
        for night in waiting_nights(state, job, now_ms)
        for partner in night.partners
        if not (partner.has_ended or partner.is_coming)
    ]
    if not lacking:
        return None
    key = lacking[-1][1].key
    slots = [partner.slot_ms for _, partner in lacking if partner.key == key]
    why = f"waits for {short_name(key)}, which has no run for the night of {instant(lacking[-1][0])}"
    command = backfill_of_slot(state, key, slots[0], slots[-1])
    return ReportLine("unfinished", job.key, lacking[-1][0], why, command, count=len(slots))
