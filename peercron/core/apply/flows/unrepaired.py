"""Keeps unrepaired flows with the runs that their repair needs, within limits of their own.

A repair continues from the parts of the failed run, and must know of each step that has succeeded since. So from the
first step without success on, each run of the flow's work is kept.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Iterable, Mapping

from peercron.core import rules
from peercron.core.apply.alerts.problems import FAILURES
from peercron.core.apply.alerts.unrepaired_flows import close_failures, note_dropped_flow, note_flow_count
from peercron.core.apply.triggers.incoming_payloads import drop_payloads
from peercron.core.cluster_state import ClusterState
from peercron.core.limits import (
    FLOWS_KEPT_PER_JOB,
    UNREPAIRED_FLOWS_BYTES,
    UNREPAIRED_FLOWS_PER_JOB_MAX,
    UNREPAIRED_RUNS_PER_STEP_MAX,
)
from peercron.core.model.flows import Flow, Step, UnrepairedFlow
from peercron.core.model.jobs import Job
from peercron.core.model.runs import Run, RunState
from peercron.core.queries.flows.jobs_of_flow import first_job
from peercron.core.queries.flows.packed_flows import pack_flow, unpack_flow, with_current_keys
from peercron.core.queries.flows.unrepaired_flows import (
    first_job_of,
    is_by_hand,
    is_left,
    is_made_up_for,
    is_repeated_by_queue,
    is_requested,
    undone_steps,
    work_of,
)
from peercron.core.queries.runs.packed_runs import has_outcome, packed_rows_of, unpack_run
from peercron.core.reasons import coded
from peercron.core.row_copies import replace

#: The weight of a row, and of each run id in it, without the packed flow and runs.
ROW_BYTES = 200
ID_BYTES = 20
#: A packed flow has one of these if a step has not succeeded.
_UNWELL = (b'"failed"', b'"timed_out"', b'"lost"', b'"skipped"')


def keep_run(state: ClusterState, run: Run, packed: bytes) -> None:
    """Keep a run that has just ended, if it has not succeeded in a flow, or belongs to unrepaired work."""
    if state.level not in rules.UNREPAIRED_FLOWS or (run.state is RunState.SUCCEEDED and not state.unrepaired_flows):
        return
    flow = state.flows.get(run.flow)
    job = first_job_of(state, flow.job_uid) if flow is not None else None
    work = work_of(state, job, flow) if job is not None and flow is not None else ""
    row = _row(state, work)
    if row is None and run.is_repair and run.job_uid in state.jobs:  # it may be outside its flow, as with `--alone`
        repaired = run.origin or f"{state.job_uids[first_job(state, run.job_key)]}/{run.slot_ms}"
        work, row = (repaired, found) if (found := _row(state, repaired)) is not None else (work, None)
    if row is None and job is not None and flow is not None and run.state not in (RunState.SUCCEEDED, RunState.SKIPPED):
        row = _new_row(state, job, flow, state.flow_steps[flow.id].values())
    if row is None:
        return
    # Only this step is weighed again, because one command can end all steps of the flow.
    of_other_steps = row.weight - _weight(state, row, row.runs[_span(row, run.job_uid)])
    if run.state is RunState.SUCCEEDED or (run.state is RunState.SKIPPED and run.done_by):
        row = replace(row, failed=_without(row.failed, run.job_uid), unfinished=_without(row.unfinished, run.job_uid))
    elif run.state in FAILURES and run.flow == row.flow_id and job is not None and not _is_of_item(job, run):
        row = replace(row, failed=(*_without(row.failed, run.job_uid), run.id), is_wrong=True)
    row = _with_run(state, row, run.id, packed)
    _store(state, work, replace(row, weight=of_other_steps + _weight(state, row, row.runs[_span(row, run.job_uid)])))


def note_skipped_step(state: ClusterState, flow: Flow, step: Step) -> None:
    """Begin the row of a live flow whose step got no run. The steps that succeed after it must be kept too."""
    job = first_job_of(state, flow.job_uid) if state.level in rules.UNREPAIRED_FLOWS else None
    if job is None or not is_left(step) or _row(state, work := work_of(state, job, flow)) is not None:
        return
    if (row := _new_row(state, job, flow, state.flow_steps[flow.id].values())) is not None:
        _store(state, work, row)


def _is_of_item(first: Job, run: Run) -> bool:
    return run.job_uid == first.uid and is_repeated_by_queue(first, manual=run.manual)


def _without(run_ids: tuple[str, ...], job_uid: str) -> tuple[str, ...]:
    start = f"{job_uid}/"
    return tuple([run_id for run_id in run_ids if not run_id.startswith(start)])


def _span(row: UnrepairedFlow, job_uid: str) -> slice:
    """Return where `row.runs` has the runs of this step."""
    return slice(bisect_left(row.runs, job_uid, key=_uid_of), bisect_right(row.runs, job_uid, key=_uid_of))


def _uid_of(run_id: str) -> str:
    return run_id.partition("/")[0]


def _row(state: ClusterState, work: str) -> UnrepairedFlow | None:
    return state.unrepaired_flows.get(_uid_of(work), {}).get(work)


def _new_row(state: ClusterState, job: Job, flow: Flow, steps: Iterable[Step]) -> UnrepairedFlow | None:
    """Return a row with the runs that the steps have had without success. None: the flow needs no row."""
    if is_made_up_for(state, job, flow):
        return None
    params = flow.params if is_by_hand(flow.id) else ()
    row = UnrepairedFlow(flow.id, is_requested(state, job, flow), params)
    has_all = flow.id not in state.repair_flows and work_of(state, job, flow) == flow.id and row.is_requested
    for step in [each for each in steps if each.ended_ms and each.state not in (RunState.SUCCEEDED, RunState.SKIPPED)]:
        if (packed := next(packed_rows_of(state.ended_runs, step.run_id), None)) is not None:
            row = _with_run(state, row, step.run_id, packed)
        has_all = has_all and packed is not None
    return _weighed(state, replace(row, has_all_runs=has_all))


def _with_run(state: ClusterState, row: UnrepairedFlow, run_id: str, packed: bytes) -> UnrepairedFlow:
    """Store a run, and return the row with it. A step keeps its last runs, and drops first those that never began."""
    uid = _uid_of(run_id)
    kept = state.unrepaired_runs.setdefault(uid, {})
    if run_id in kept:
        return row
    kept[run_id], runs, span = packed, list(row.runs), _span(row, uid)
    earlier = runs[span]
    if len(earlier) >= UNREPAIRED_RUNS_PER_STEP_MAX:
        earlier.remove(least := min(earlier, key=lambda each: _worth(uid, kept[each])))
        _drop_runs(state, [least])
    runs[span] = [*earlier, run_id]
    return replace(row, runs=tuple(runs))


def _worth(job_uid: str, packed: bytes) -> tuple[bool, bool]:
    run = unpack_run(job_uid, "", packed)
    return has_outcome(packed, RunState.SUCCEEDED), bool(run.attempts or run.ended)


def note_reopened(state: ClusterState, flow: Flow) -> None:
    """Record that an ended flow is live again. It stays unrepaired until it ends."""
    job = state.jobs[flow.job_uid]
    row = _row(state, work := work_of(state, job, flow))
    if row is not None and row.flow_id == flow.id:
        _store(state, work, _weighed(state, replace(row, packed=b"")))


def settle_flow(state: ClusterState, flow: Flow, steps: dict[str, Step]) -> None:
    """Keep a flow that has just ended if it leaves work undone, and otherwise forget its work."""
    job = first_job_of(state, flow.job_uid)
    if state.level not in rules.UNREPAIRED_FLOWS or job is None:
        return
    row = _row(state, work := work_of(state, job, flow))
    if not any(map(is_left, steps.values())):
        release(state, work)
        # A step that has succeeded in this flow has failed after that, in a repetition. That stays a problem.
        succeeded = {_uid_of(step.run_id) for step in steps.values() if step.state is RunState.SUCCEEDED}
        over = [run_id for run_id in row.failed if _uid_of(run_id) not in succeeded] if row is not None else []
        close_failures(state, over, coded("over_not_needed"), is_well=False)
        for done in _same_requests(state, flow):
            failed = state.unrepaired_flows[job.uid][done].failed
            release(state, done)
            close_failures(state, failed, coded("over_flow_succeeded", flow.id), is_well=True)
        return
    undone = undone_steps(state, job, flow, steps)
    if row is None and (row := _new_row(state, job, flow, steps.values())) is not None:
        row = replace(row, has_all_runs=False)  # its first failure came at an older level
    if row is None or (row.flow_id != flow.id and not undone.failed and (row.packed or row.flow_id in state.flows)):
        return  # the earlier flow of this slot has got further
    is_known = row.is_wrong and bool(undone.failed or undone.unfinished)  # a stopped repair leaves the failure standing
    is_new = (undone.is_wrong or undone.is_stopped) if row.is_requested else bool(undone.failed)
    before = row.failed
    not_run = {_uid_of(run_id) for run_id in undone.unfinished}
    row = replace(
        row,
        flow_id=flow.id,
        packed=pack_flow(flow, steps),
        failed=(*undone.failed, *[run_id for run_id in row.failed if _uid_of(run_id) in not_run]),
        unfinished=undone.unfinished,
        is_wrong=undone.is_wrong or row.is_wrong,
        is_cancelled=undone.is_cancelled,
    )
    _store(state, work, _weighed(state, row))
    if is_known or is_new:
        _keep_limits(state, job.uid)
    else:
        release(state, work)
    needless = {_uid_of(step.run_id) for step in steps.values() if step.needless}
    over = [run_id for run_id in before if _uid_of(run_id) in needless]
    close_failures(state, over, coded("over_not_needed"), is_well=False)


def adopt_flows(state: ClusterState) -> None:
    """Record as unrepaired the ended flows that no schedule has begun and that have left work undone.

    Call this when the cluster reaches `rules.UNREPAIRED_FLOWS`.
    """
    for uid, ended in tuple(state.ended_flows.items()):
        if any(mark in each for each in ended for mark in _UNWELL):
            for flow, steps in [with_current_keys(state, unpack_flow(each)) for each in ended]:
                if is_requested(state, state.jobs[uid], flow):
                    settle_flow(state, flow, steps)


def _same_requests(state: ClusterState, flow: Flow) -> list[str]:
    """Return the keys of the job's other ended, unrepaired flows that have the same params as this flow.

    Returns no keys unless a user has started this flow by hand, with params.
    """
    if not (flow.params and is_by_hand(flow.id)):
        return []
    rows, params = state.unrepaired_flows.get(flow.job_uid, {}), sorted(flow.params)
    return [work for work, row in rows.items() if row.packed and work != flow.id and sorted(row.params) == params]


def _keep_limits(state: ClusterState, job_uid: str) -> None:
    """Drop the oldest flows beyond the limits. Those that are no problem by themselves go first."""
    rows = state.unrepaired_flows[job_uid]
    if len(rows) > FLOWS_KEPT_PER_JOB:
        of_slots = [work for work, row in rows.items() if row.packed and not row.is_requested]
        for work in of_slots[:-FLOWS_KEPT_PER_JOB]:
            release(state, work)
    while _is_over_count(rows) and _drop_oldest(state, job_uid):
        pass
    weights = state.unrepaired_weights
    while sum(weights.values()) > UNREPAIRED_FLOWS_BYTES and _drop_oldest(state, max(weights, key=weights.__getitem__)):
        pass
    note_flow_count(state, job_uid)


def _is_over_count(rows: Mapping[str, UnrepairedFlow]) -> bool:
    """Return whether a job has more than UNREPAIRED_FLOWS_PER_JOB_MAX unrepaired flows.

    A live flow counts only if one of its steps has failed, and no queue will repeat that work.
    """
    most = UNREPAIRED_FLOWS_PER_JOB_MAX
    return len(rows) > most and sum(bool(row.packed or row.is_wrong) for row in rows.values()) > most


def _drop_oldest(state: ClusterState, job_uid: str) -> bool:
    """Drop one ended flow of a job. Returns False if it has none."""
    ended = {work: row for work, row in state.unrepaired_flows[job_uid].items() if row.packed}
    work = min(ended, key=lambda each: ended[each].is_problem, default="")
    if work and ended[work].is_problem:
        note_dropped_flow(state, job_uid, ended[work].flow_id)
    if work:
        release(state, work)
    return bool(work)


def _weighed(state: ClusterState, row: UnrepairedFlow) -> UnrepairedFlow:
    return replace(row, weight=_weight(state, row, row.runs))


def _weight(state: ClusterState, row: UnrepairedFlow, run_ids: Iterable[str]) -> int:
    """Return the bytes of the row, and of these of its runs."""
    weight = ROW_BYTES + ID_BYTES * (len(row.failed) + len(row.unfinished) + len(row.runs)) + len(row.packed)
    weight += sum([len(name) + len(value) for name, value in row.params])
    return weight + sum([len(state.unrepaired_runs[_uid_of(run_id)][run_id]) for run_id in run_ids])


def _store(state: ClusterState, work: str, row: UnrepairedFlow) -> None:
    uid, before = _uid_of(work), _row(state, work)
    state.unrepaired_flows.setdefault(uid, {})[work] = row
    state.unrepaired_weights[uid] = state.unrepaired_weights.get(uid, 0) + row.weight - (before.weight if before else 0)


def release(state: ClusterState, work: str) -> None:
    """Forget unrepaired work and its runs, if it has a row."""
    uid, row = _uid_of(work), _row(state, work)
    if row is None:
        return
    del state.unrepaired_flows[uid][work]
    state.unrepaired_weights[uid] -= row.weight
    if not state.unrepaired_flows[uid]:
        del state.unrepaired_flows[uid], state.unrepaired_weights[uid]
    _drop_runs(state, row.runs)
    note_flow_count(state, uid)


def release_flow(state: ClusterState, flow: Flow) -> None:
    """Forget the unrepaired work of a live flow that is being dropped, unless another flow of its slot has the row."""
    job = first_job_of(state, flow.job_uid)
    row = _row(state, work := work_of(state, job, flow)) if job is not None and state.unrepaired_flows else None
    if row is not None and row.flow_id == flow.id:
        release(state, work)


def release_job(state: ClusterState, job_uid: str) -> None:
    """Forget the unrepaired flows of a deleted job that cannot return."""
    for work in tuple(state.unrepaired_flows.get(job_uid, ())):
        release(state, work)


def _drop_runs(state: ClusterState, run_ids: Iterable[str]) -> None:
    for run_id in run_ids:
        uid = _uid_of(run_id)
        packed = state.unrepaired_runs[uid].pop(run_id)
        if not state.unrepaired_runs[uid]:
            del state.unrepaired_runs[uid]
        if run_id in state.payloads and next(packed_rows_of(state.ended_runs, run_id), None) is None:
            drop_payloads(state, uid, [packed])
