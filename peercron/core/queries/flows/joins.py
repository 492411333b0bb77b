"""Questions about joins that need no schedule to be read; see `model.joins`."""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from peercron.core import rules
from peercron.core.cluster_state import ClusterState
from peercron.core.limits import RESULTS_PER_FLOW_BYTES_MAX
from peercron.core.model.dependencies import NOT_NEEDED
from peercron.core.model.flows import Flow, Step
from peercron.core.model.jobs import Job
from peercron.core.model.joins import LIST_NOT_KEPT, JoinSlot, UpstreamEnd
from peercron.core.model.parts import result_of_run
from peercron.core.model.policies import Require
from peercron.core.model.runs import LedgerEntry, Run, RunState
from peercron.core.model.triggers import CronTrigger, EveryTrigger
from peercron.core.queries.flows.jobs_of_flow import first_job
from peercron.core.queries.flows.packed_flows import find_flow, flow_of_slot
from peercron.core.queries.runs.lookups import find_entry, find_run
from peercron.core.queries.runs.packed_runs import is_silent, slot_ms_of, unpack_entry
from peercron.core.queries.slots.admission import passes_force_on


def job_of(state: ClusterState, key: str) -> Job:
    return state.jobs[state.job_uids[key]]


def is_join(state: ClusterState, job: Job) -> bool:
    """Return whether the upstream jobs of this job belong to different flows."""
    return len(job.definition.after) > 1 and first_job(state, job.key) == job.key


def scheduled_jobs(state: ClusterState, key: str) -> Iterator[Job]:
    """Yield the jobs whose schedules give the job `key` its slots, in the order of `after`.

    A join with require = any_succeeded has no regular slots, so the search ends there.
    """
    seen, left = set[str](), [key]
    while left:
        job = job_of(state, first_job(state, left.pop()))
        if job.key in seen:
            continue
        seen.add(job.key)
        if isinstance(job.definition.trigger, CronTrigger | EveryTrigger):
            yield job
        elif job.definition.require is not Require.ANY_SUCCEEDED:
            left += reversed(job.definition.after)


def has_schedule(state: ClusterState, key: str) -> bool:
    """Return whether a schedule gives the job `key` its slots, directly or through upstream jobs."""
    return next(scheduled_jobs(state, key), None) is not None


def find_join_slot(state: ClusterState, job_uid: str, slot_ms: int) -> JoinSlot | None:
    """Return a slot for which the join has run or was skipped, if it is still kept."""
    return next(
        (join_slot for join_slot in reversed(state.nights.get(job_uid, ())) if join_slot.slot_ms == slot_ms), None
    )


def results_of_join_slot(state: ClusterState, job_uid: str, slot_ms: int) -> dict[str, str]:
    """Return job key -> result, for the steps before a join for one slot. Empty: the job is no join.

    If two flows have a result of the same job, that of a direct upstream job counts. Beyond RESULTS_PER_FLOW_BYTES_MAX,
    a result is an empty text. Those of the direct upstream jobs come first.
    """
    join_slot = find_join_slot(state, job_uid, slot_ms)
    ends = join_slot.ends if join_slot is not None else ()
    direct = {key: result for end in ends for key, result in end.results if key == end.job_key}
    found, left = (
        direct | {key: result for end in ends for key, result in end.results} | direct,
        RESULTS_PER_FLOW_BYTES_MAX,
    )
    for key, result in found.items():
        found[key] = result if len(result) <= left else ""
        left -= len(found[key])
    return found


def end_of_step(state: ClusterState, flow: Flow, steps: dict[str, Step], key: str) -> UpstreamEnd:
    """Return the end of a step, as a join after it sees it."""
    step = steps[key]
    results = results_of_join_slot(state, flow.job_uid, flow.slot_ms)
    if results and flow.job_key in steps and (first := state.jobs.get(flow.job_uid)) and first.definition.for_each:
        listing = first.definition.for_each.step
        if replaced := replaced_list(state, listing, find_run(state, steps[flow.job_key].run_id)):
            _, results[listing] = replaced
    results |= {earlier: each.result for earlier, each in steps.items() if each.result}
    return UpstreamEnd(
        job_key=key,
        slot_ms=flow.slot_ms,
        run_id=step.run_id,
        state=step.state,
        reason=step.reason,
        ended_ms=step.ended_ms,
        flow=flow.id,
        failed=step.failed,
        needless=step.needless,
        results=tuple(results.items()),
        beside=flow.beside,
        unscheduled=is_unscheduled(state, key, flow.id, flow.slot_ms, flow.created_ms),
        is_repair=flow.id in state.repair_flows,
        is_forced=passes_force_on(step),
    )


def replaced_list(state: ClusterState, key: str, join: Run | None) -> tuple[str, str] | None:
    """Return the id and the result of the run that gave a join its `for_each` list, if the job `key` ran again since.

    The result is LIST_NOT_KEPT if that run is no longer kept. Returns None if the list is not from the job `key`, or if
    the join slot still has that run's result.
    """
    if join is None or not join.list_source or join.list_source[0].partition("/")[0] != state.job_uids.get(key):
        return None
    source_id, join_slot = join.list_source[0], find_join_slot(state, join.job_uid, join.slot_ms)
    if join_slot is not None and any(end.run_id == source_id for end in join_slot.ends):
        return None
    source = find_run(state, source_id)
    return source_id, LIST_NOT_KEPT if source is None else result_of_run(source)


def is_unscheduled(state: ClusterState, key: str, first_id: str, slot_ms: int, created_ms: int) -> bool:
    """Return whether a user or an event has made a slot of the job `key`, and no schedule.

    `first_id`, `created_ms`: the id of the flow's first run or ledger entry, and when it was created.
    """
    uid, _, name = first_id.partition("/")
    if not has_schedule(state, key):
        return True
    if join_slot := find_join_slot(state, uid, slot_ms):
        return join_slot.unscheduled
    if name.startswith("m"):  # a request: only a backfill or a retry has an earlier slot
        return "-" not in name and slot_ms == created_ms and find_entry(state, f"{uid}/{slot_ms}") is None
    return name.startswith("e") and not (uid in state.jobs and state.jobs[uid].definition.after)


class _Outcomes(Mapping[int, LedgerEntry]):
    """Unpacks an entry only when it is read, because a ledger has up to a thousand."""

    def __init__(self, job_uid: str, packed: tuple[bytes, ...]) -> None:
        self._job_uid = job_uid
        self._packed = {slot_ms_of(each): each for each in packed if not is_silent(each)}

    def __getitem__(self, slot_ms: int) -> LedgerEntry:
        return unpack_entry(self._job_uid, self._packed[slot_ms])

    def __contains__(self, slot_ms: object) -> bool:
        return slot_ms in self._packed

    def __iter__(self) -> Iterator[int]:
        return iter(self._packed)

    def __len__(self) -> int:
        return len(self._packed)


def outcomes_by_slot(state: ClusterState, key: str) -> Mapping[int, LedgerEntry]:
    """Return slot -> the job's newest ledger entry. See `is_silent` for the entries that do not count."""
    uid = state.job_uids[key]
    return _Outcomes(uid, state.ledger.get(uid, ()))


def is_same_end(state: ClusterState, known: UpstreamEnd, end: UpstreamEnd) -> bool:
    """Return whether the end of an upstream run tells a join nothing new.

    A success of the same run is new if the join knows another outcome, because a merged history can correct an outcome.
    """
    is_better = end.state is RunState.SUCCEEDED and known.state is not RunState.SUCCEEDED
    return known.run_id == end.run_id and not (is_better and state.level in rules.MERGED_JOIN_ENDS)


def end_of_entry(state: ClusterState, key: str, entry: LedgerEntry) -> UpstreamEnd:
    """Return the end that a ledger entry of the job stands for. It has results only if its flow is still kept."""
    known = find_flow(state, flow_of_slot(state, job_of(state, key), entry.run_id))
    if known is not None:
        return end_of_step(state, known.flow, known.steps, key)
    return UpstreamEnd(
        job_key=key,
        slot_ms=entry.slot_ms,
        run_id=entry.run_id,
        state=entry.outcome,
        reason=entry.reason,
        ended_ms=entry.decided_ms,
        failed=entry.outcome not in (RunState.SUCCEEDED, RunState.SKIPPED, RunState.MISSED),
        needless=entry.reason == NOT_NEEDED,
        unscheduled=not has_schedule(state, key),
    )
