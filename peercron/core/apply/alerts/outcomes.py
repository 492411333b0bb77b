"""Opens and closes the problems of a job when one of its runs or flows ends, and keeps the job's streak."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from peercron.core import rules
from peercron.core.apply.alerts.error_output import note_error_output
from peercron.core.apply.alerts.failed_inputs import has_failing_item, unrepeated_failure
from peercron.core.apply.alerts.pings import note_end
from peercron.core.apply.alerts.problems import FAILURES, close_problem, close_problems, open_problem
from peercron.core.apply.alerts.unrepaired_flows import without_unrepaired
from peercron.core.cluster_state import ClusterState
from peercron.core.model.alerts import FAILURE, SUCCESS, TOO_SLOW, OpenAlert, ProblemKind, Streak
from peercron.core.model.flows import ALONE, End, Flow, Step
from peercron.core.model.jobs import Job
from peercron.core.model.one_off_jobs import is_one_off
from peercron.core.model.runs import LedgerEntry, Run, RunState
from peercron.core.names import short_name
from peercron.core.queries.alerts.expectations import (
    duration_of_flow,
    expected_start_ms,
    late_flow,
    late_runs,
    long_runs,
)
from peercron.core.queries.alerts.stalled_jobs import is_by_calendar, is_running_service, is_skipped_unheard
from peercron.core.queries.alerts.streaks import FLAPPING_WINDOW, STABLE_OUTCOMES, is_flapping, problem_of, streak_of
from peercron.core.queries.flows.jobs_of_flow import has_left
from peercron.core.queries.flows.packed_flows import KnownFlow
from peercron.core.queries.flows.unfinished_flows import Cause, cause_of, is_cut_short
from peercron.core.queries.flows.unrepaired_flows import is_by_hand
from peercron.core.queries.runs.lookups import find_entry
from peercron.core.queries.runs.packed_runs import id_of_packed
from peercron.core.queries.slots.admission import NOT_NOW
from peercron.core.queries.slots.rewinds import is_of_false_future
from peercron.core.reasons import coded, coded_again, first_code
from peercron.core.row_copies import replace

#: Problems that end when the job succeeds.
_ENDED_BY_SUCCESS: Final = (ProblemKind.FAILED, ProblemKind.MISSED, ProblemKind.NO_SUCCESS)
#: Codes of the reasons for which an earlier run or flow keeps a slot from its success.
_HELD_UP: Final = frozenset(
    {"overlap", "overlap_waiting", "overlap_on_node", "flow_overlap", "live_flows_max", "replaced", "max_instances"}
)
_PAUSED: Final = frozenset({"job_paused", "cluster_paused"})
#: Outcome of a run -> code of the reason why a problem ends with it.
_OVER: Final = {
    RunState.FAILED: "over_failed",
    RunState.TIMED_OUT: "over_timed_out",
    RunState.LOST: "over_lost",
}


def note_skipped_slot(state: ClusterState, job: Job, entry: LedgerEntry) -> None:
    """Count a slot that an earlier run or step has kept from its success. A pause starts the count again."""
    if state.level not in rules.ALERT_OUTCOMES or entry.manual:
        return
    code = first_code(entry.reason)
    if code in _PAUSED or (code in _HELD_UP and is_running_service(state, job)):
        forget_skipped_slots(state, job)
    elif code in _HELD_UP or is_skipped_unheard(state, job, entry.reason):
        streak = streak_of(state, job)
        state.streaks[job.uid] = replace(
            streak,
            skipped=streak.skipped + 1,
            skipped_since_ms=streak.skipped_since_ms or state.now_ms,
            skipped_slot_ms=max(streak.skipped_slot_ms, entry.slot_ms),
        )
    elif code.startswith("calendar_") and job.uid not in state.streaks:
        state.streaks[job.uid] = streak_of(state, job)  # the leader checks the calendars of the jobs with a streak


def forget_skipped_slots(state: ClusterState, job: Job) -> None:
    if (streak := state.streaks.get(job.uid)) is not None and streak.skipped:
        state.streaks[job.uid] = _without_skipped(streak)


def _without_skipped(streak: Streak) -> Streak:
    return replace(streak, skipped=0, skipped_since_ms=0, skipped_slot_ms=0)


def note_run(state: ClusterState, run: Run, entry: LedgerEntry) -> None:
    """Open or close the problems of a job after one of its runs has ended. Call this before `entry` is in the ledger.

    Also record which request the leader must make to the job's `ping` URL.
    """
    job = state.jobs.get(run.job_uid)
    if job is None or state.level not in rules.ALERTS:
        return
    note_error_output(state, job, run)
    if run.state is RunState.SKIPPED and not run.done_by and state.level in rules.BACKFILLS_FOLLOW_EDITS:
        # A guard has held the work back, or an edit has taken the slot from its backfill. That ends no failure.
        why = coded("over_started" if run.reason == NOT_NOW else "over_cancelled", run.id)
        close_problems(state, _limits_kept_again(state, job), why, is_well=False)
        return
    if is_one_off(job.definition) and state.level in rules.ONE_OFF_RETRIES:  # `exec` has told its user
        return
    note_end(state, job, run.id, has_succeeded=run.state is RunState.SUCCEEDED, has_failed=run.state in FAILURES)
    if state.level in rules.ALERT_OUTCOMES:
        _note_run(state, job, run, entry)
    elif run.state in FAILURES:
        open_problem(state, ProblemKind.FAILED, job.key, run_id=run.id, reason=_reason_of(run))
    elif run.state is RunState.SUCCEEDED and state.problems:
        for kind in _ENDED_BY_SUCCESS:
            close_problem(state, kind, job.key)


def _reason_of(run: Run) -> str:
    return run.reason or (run.tries[-1].reason if run.tries else "")


def _note_run(state: ClusterState, job: Job, run: Run, entry: LedgerEntry) -> None:
    # After a rewind, the slot may lie in the future. No later success would then be new enough to close its problem.
    if is_of_false_future(state, run.slot_ms):
        run = replace(run, slot_ms=min(run.created_ms, state.now_ms))
    expect = job.definition.expect
    is_plain = not (run.manual or run.flow or expect.start_ms or expect.end_ms or job.uid in state.streaks)
    if run.state is RunState.SUCCEEDED and is_plain:  # most runs: there is no streak to keep
        if state.problems:
            _close_after_success(state, job, run, is_newest=True)
        return
    streak = state.streaks[job.uid] = _with_run(state, job, streak_of(state, job), run)
    if run.state is RunState.SUCCEEDED:
        _open_flapping_if_too_slow(state, job, streak.runs, "flapping_slow_runs", run.id)
        _close_after_success(state, job, run, is_newest=run.slot_ms >= streak.slot_ms)
        _close_for_former_step(state, job, run)
        _drop_streak_if_plain(state, job, run.slot_ms)
        return
    if run.state in FAILURES:
        reason = _reason_of(run)
        if is_flapping(streak.runs) or problem_of(state, ProblemKind.FLAPPING, job.key):
            why = coded("flapping_runs", streak.runs.count(FAILURE), len(streak.runs), reason)
            open_problem(state, ProblemKind.FLAPPING, job.key, run_id=run.id, reason=why)
        _open_failure(state, job, ProblemKind.FAILED, run_id=run.id, reason=reason, slot_ms=run.slot_ms)
    elif run.state is RunState.SKIPPED:  # only a repetition of the slot's success can have failed
        failed = problem_of(state, ProblemKind.FAILED, job.key)
        over = without_unrepaired(state, [failed] if failed is not None and failed.slot_ms == run.slot_ms else [])
        close_problems(
            state, over + _limits_kept_again(state, job), coded("over_succeeded", run.done_by), is_well=False
        )
        return
    elif first_code(run.reason) in _HELD_UP:
        note_skipped_slot(state, job, entry)
    else:
        forget_skipped_slots(state, job)  # somebody has cancelled the run, so the next slot has a new chance
    why = coded(_OVER.get(run.state, "over_cancelled"), run.id)
    close_problems(state, _limits_kept_again(state, job), why, is_well=False)


def _open_flapping_if_too_slow(state: ClusterState, job: Job, outcomes: str, code: str, run_id: str) -> None:
    """Open FLAPPING if the last of these outcomes has broken a limit, and the job keeps and breaks it by turns."""
    if outcomes.endswith(TOO_SLOW) and (is_flapping(outcomes) or problem_of(state, ProblemKind.FLAPPING, job.key)):
        why = coded(code, len(outcomes) - outcomes.count(SUCCESS), len(outcomes))
        open_problem(state, ProblemKind.FLAPPING, job.key, run_id=run_id, reason=why)


def _with_run(state: ClusterState, job: Job, streak: Streak, run: Run) -> Streak:
    """Return the streak after the end of this run."""
    expect, due_ms = job.definition.expect, expected_start_ms(state, run)
    started_ms = min((attempt.assigned_ms for attempt in run.tries), default=state.now_ms)
    is_late, is_long = 0 < expect.start_ms < started_ms - due_ms, 0 < expect.end_ms < state.now_ms - due_ms
    is_repeated = run.manual or (bool(run.flow) and run.slot_ms <= streak.slot_ms)
    streak = replace(
        streak,
        slot_ms=max(streak.slot_ms, run.slot_ms),
        late=streak.late + 1 if is_late else 0,
        long=streak.long + 1 if is_long else 0,
    )
    if run.state is RunState.SUCCEEDED:
        streak = replace(streak, success_ms=state.now_ms)
    elif run.state not in FAILURES:
        return streak
    if not run.flow:  # a job that begins no flows any more has no outcomes of flows
        streak = replace(streak, flows="", late_flows=0)
    failed = run.state in FAILURES
    runs = streak.runs if is_repeated else _with_outcome(streak.runs, failed=failed, too_slow=is_late or is_long)
    return replace(_without_skipped(streak), runs=runs)


def _with_outcome(outcomes: str, *, failed: bool, too_slow: bool = False) -> str:
    """Return the last outcomes from the first failure on. After STABLE_OUTCOMES successes in a row, there are none."""
    kept = (outcomes + (FAILURE if failed else TOO_SLOW if too_slow else SUCCESS))[-FLAPPING_WINDOW:].lstrip(SUCCESS)
    return "" if kept.endswith(SUCCESS * STABLE_OUTCOMES) else kept


def _drop_streak_if_plain(state: ClusterState, job: Job, slot_ms: int) -> None:
    """Drop the streak if it says no more than that the newest slot, `slot_ms`, has just succeeded."""
    streak = state.streaks[job.uid]
    if streak.slot_ms == slot_ms and streak == Streak(streak.success_ms, slot_ms, flow_slot_ms=streak.flow_slot_ms):
        del state.streaks[job.uid]


def _open_failure(
    state: ClusterState, job: Job, kind: ProblemKind, *, run_id: str, reason: str, slot_ms: int, step: str = ""
) -> None:
    """Open FAILED, FLOW or UNFINISHED. A flapping job that now fails each time is told as failing instead."""
    streak, flapping = streak_of(state, job), problem_of(state, ProblemKind.FLAPPING, job.key)
    always = FAILURE * STABLE_OUTCOMES
    if streak.runs.endswith(always):
        streak = state.streaks[job.uid] = replace(streak, runs=always)
    if streak.flows.endswith(always):
        streak = state.streaks[job.uid] = replace(streak, flows=always)
    if flapping is not None and always in (streak.runs, streak.flows):
        close_problems(state, [flapping], coded("over_always_fails", STABLE_OUTCOMES), is_well=False)
    open_problem(state, kind, job.key, run_id=run_id, reason=reason, slot_ms=slot_ms, step=step)


def _close_after_success(state: ClusterState, job: Job, run: Run, *, is_newest: bool) -> None:
    """Close the problems that this successful run ends. The problem of a newer slot stays open."""
    kinds = [*_ENDED_BY_SUCCESS, ProblemKind.STALLED]
    if run.flow != ALONE and run.flow.partition("/")[0] != job.uid:
        # The job has begun a flow only by hand, or begins none any more. So no end of a flow would close these.
        kinds += [ProblemKind.FLOW, ProblemKind.UNFINISHED]
    found = [problem for kind in kinds if (problem := problem_of(state, kind, job.key)) is not None]
    found = [problem for problem in found if not has_failing_item(state, job, problem)]
    over = without_unrepaired(state, [problem for problem in found if _is_ended_by(state, problem, run)])
    over += _limits_kept_again(state, job)
    stable = _flapping_if_stable(state, job)
    if over or stable:
        why = coded("over_succeeded" if is_newest else "over_older_slot", run.id)
        why = coded("over_stable", STABLE_OUTCOMES) if stable else why
        if undone := unrepeated_failure(state, job, over, run):
            why = coded("over_other_input", run.id, undone)
        close_problems(state, over + stable, why, is_well=is_newest and not undone)


def _close_for_former_step(state: ClusterState, job: Job, run: Run) -> None:
    """Close the problem of a flow that this job has left, after a repair of the job's slot outside that flow."""
    if state.level not in rules.FOLLOW_UIDS or not run.manual:
        return
    for problem in [each for each in state.problems.values() if (each.step, each.slot_ms) == (job.key, run.slot_ms)]:
        is_in_flow = run.flow.startswith(f"{state.job_uids[problem.subject]}/")
        if not is_in_flow and has_left(state, problem.subject, job.key):
            close_problems(state, [problem], coded("over_step_succeeded", short_name(job.key), run.id), is_well=False)


def _is_ended_by(state: ClusterState, problem: OpenAlert, success: Run) -> bool:
    if problem.kind is ProblemKind.MISSED and not success.manual and success.created_ms >= problem.last_ms:
        return True  # the misfire policy has chosen this slot to run in place of the missed ones
    return _slot_of(state, problem) <= success.slot_ms and not is_by_calendar(problem.reason)


def _slot_of(state: ClusterState, problem: OpenAlert) -> int:
    """Return the newest slot that had the problem. A problem from a lower feature level has only the id of its run."""
    is_old = not problem.slot_ms and problem.run_id and problem.kind is not ProblemKind.STALLED
    entry = find_entry(state, problem.run_id) if is_old else None
    return entry.slot_ms if entry is not None else problem.slot_ms


def _limits_kept_again(state: ClusterState, job: Job) -> list[OpenAlert]:
    """Return the job's LATE and LONG problems, if no live run has them any more."""
    return [
        problem
        for kind, runs in ((ProblemKind.LATE, late_runs), (ProblemKind.LONG, long_runs))
        if (problem := problem_of(state, kind, job.key)) is not None and not runs(state, job, state.now_ms)
    ]


def _flapping_if_stable(state: ClusterState, job: Job) -> list[OpenAlert]:
    flapping, streak = problem_of(state, ProblemKind.FLAPPING, job.key), state.streaks.get(job.uid)
    return [flapping] if flapping is not None and not (streak and (streak.runs or streak.flows)) else []


def note_flow(state: ClusterState, job: Job, flow: Flow, steps: Mapping[str, Step]) -> None:
    """Open or close the problems of a job after a flow that began with it has ended, and has been stored."""
    steps = {key: step for key, step in steps.items() if _still_counts(state, job, key, step)}
    failed = [(key, step) for key, step in steps.items() if step.state in FAILURES]
    if state.level not in rules.ALERT_OUTCOMES:
        if failed:
            open_problem(state, ProblemKind.FLOW, job.key, run_id=failed[0][1].run_id, reason=failed[0][1].reason)
        else:
            close_problem(state, ProblemKind.FLOW, job.key)
        return
    if is_of_false_future(state, flow.slot_ms):  # as in `_note_run`
        flow = replace(flow, slot_ms=flow.created_ms)
    streak = state.streaks[job.uid] = _with_flow(state, job, flow, steps)
    is_complete = all(step.state is RunState.SUCCEEDED or step.needless for step in steps.values())
    is_newest = flow.slot_ms >= streak.slot_ms
    why = coded("over_flow_succeeded" if is_newest else "over_older_flow", flow.id)
    if failed and failed[0][0] != job.key:  # a failure of the first run is a FAILED problem of this job already
        key, step = failed[0]
        if is_flapping(streak.flows) or problem_of(state, ProblemKind.FLAPPING, job.key):
            flaps = coded(
                "flapping_flows", streak.flows.count(FAILURE), len(streak.flows), short_name(key), step.reason
            )
            open_problem(state, ProblemKind.FLAPPING, job.key, run_id=step.run_id, reason=flaps, step=key)
        _open_failure(
            state, job, ProblemKind.FLOW, run_id=step.run_id, reason=step.reason, slot_ms=flow.slot_ms, step=key
        )
    if is_complete:
        _open_flapping_if_too_slow(state, job, streak.flows, "flapping_slow_flows", flow.id)
    if is_newest and (left := _left_behind(flow, steps)) is not None:
        open_unfinished(state, job, left)
    over = _flapping_if_stable(state, job)
    why = coded("over_stable", STABLE_OUTCOMES) if over else why
    if (late := problem_of(state, ProblemKind.FLOW_LATE, job.key)) and late_flow(state, job, state.now_ms) is None:
        over.append(late)
    if (known := problem_of(state, ProblemKind.FLOW, job.key)) and _slot_of(state, known) <= flow.slot_ms:
        is_repaired = not failed and known.step in steps and steps[known.step].state is RunState.SUCCEEDED
        over += [known] if is_complete or (is_repaired and not _precedes(state, steps[known.step], known)) else []
    if (unfinished := problem_of(state, ProblemKind.UNFINISHED, job.key)) and unfinished.slot_ms <= flow.slot_ms:
        over += [unfinished] if is_complete or _has_passed(steps, unfinished.step) else []
    why = why if is_complete else coded("over_flow_incomplete", flow.id)
    close_problems(state, without_unrepaired(state, over), why, is_well=is_complete and is_newest)
    if is_complete:
        _drop_streak_if_plain(state, job, flow.slot_ms)


def _precedes(state: ClusterState, step: Step, problem: OpenAlert) -> bool:
    """Return whether the step ended before the problem's failure. A retry can end its flow again much later."""
    if state.level not in rules.REPAIRS:
        return False
    uid, pair = step.run_id.partition("/")[0], [step.run_id, problem.run_id]
    ids = (id_of_packed(uid, packed) for packed in state.ledger.get(uid, ()))
    return [run_id for run_id in ids if run_id in pair] == pair


def _still_counts(state: ClusterState, first: Job, key: str, step: Step) -> bool:
    """Return False for a step that was deleted or has left the flow, unless its job is still failing."""
    if not has_left(state, first.key, key):
        return True
    return step.state in FAILURES and problem_of(state, ProblemKind.FAILED, key) is not None


def _left_behind(flow: Flow, steps: Mapping[str, Step]) -> End | None:
    """Return a step that was skipped after a failure which `run retry --alone` has repaired since."""
    unwell = [(key, step) for key, step in steps.items() if step.failed]
    if not unwell or any(key == flow.job_key or step.state is not RunState.SKIPPED for key, step in unwell):
        return None
    key, step = unwell[0]
    return End(key, step.run_id, flow.slot_ms, step.state, reason=step.reason)


def _has_passed(steps: Mapping[str, Step], key: str) -> bool:
    """Return whether this step has succeeded, and only a user has kept other steps from their success."""
    others = [step for step in steps.values() if step.state is not RunState.SUCCEEDED and not step.needless]
    has_succeeded = key in steps and steps[key].state is RunState.SUCCEEDED
    return has_succeeded and all(cause_of(step.reason) is Cause.STOPPED for step in others)


def note_unfinished(state: ClusterState, job: Job, end: End) -> None:
    """Open the problem of a flow that this outcome cuts short. For flapping, such a flow counts as failed."""
    known, streak = problem_of(state, ProblemKind.UNFINISHED, job.key), streak_of(state, job)
    if not is_by_hand(end.flow) and end.slot_ms > max(streak.flow_slot_ms, known.slot_ms if known else 0):
        flows = _with_outcome(streak.flows, failed=True)
        state.streaks[job.uid] = replace(streak, flows=flows)
        if is_flapping(flows) or problem_of(state, ProblemKind.FLAPPING, job.key):
            name, reason = short_name(end.job_key), coded_again(end.reason)
            flaps = coded("flapping_flows", flows.count(FAILURE), len(flows), name, reason)
            open_problem(state, ProblemKind.FLAPPING, job.key, run_id=end.run_id, reason=flaps)
    open_unfinished(state, job, end)


def open_unfinished(state: ClusterState, job: Job, end: End) -> None:
    """Open the problem of a flow that began with this job. `end`: the step that was skipped or cancelled."""
    why = coded("flow_unfinished", end.slot_ms, short_name(end.job_key), end.state.value, coded_again(end.reason))
    _open_failure(
        state, job, ProblemKind.UNFINISHED, run_id=end.run_id, reason=why, slot_ms=end.slot_ms, step=end.job_key
    )


def _with_flow(state: ClusterState, job: Job, flow: Flow, steps: Mapping[str, Step]) -> Streak:
    """Return the streak after the end of this flow."""
    streak = streak_of(state, job)
    failed = [key for key, step in steps.items() if step.state in FAILURES]
    if is_by_hand(flow.id) or flow.slot_ms <= streak.flow_slot_ms or job.key in failed:
        return streak
    is_late = 0 < job.definition.flow.within_ms < duration_of_flow(state, KnownFlow(flow, dict(steps)), state.now_ms)
    not_run = [step for step in steps.values() if step.state in (RunState.SKIPPED, RunState.CANCELLED)]
    is_counted = any(is_cut_short(state, job.key, step.reason) for step in not_run)  # by `note_unfinished`
    flows = streak.flows if is_counted else _with_outcome(streak.flows, failed=bool(failed), too_slow=is_late)
    return replace(streak, flows=flows, flow_slot_ms=flow.slot_ms, late_flows=streak.late_flows + 1 if is_late else 0)
