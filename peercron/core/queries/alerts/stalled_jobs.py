"""Stalled jobs: their slots pass without a success, although no run fails.

A run may hang, wait for a lock, a pool or a node, or be replaced each time. The job needs no key for this problem.
If it has a limit of its own in `expect` or `flow.within`, that limit applies instead.
"""

from __future__ import annotations

from statistics import median_low
from typing import Final

from peercron.core.cluster_state import ClusterState
from peercron.core.model.alerts import ProblemKind, ProblemReport
from peercron.core.model.jobs import Job, is_plain_standby
from peercron.core.model.policies import Overlap
from peercron.core.model.runs import Run, RunState
from peercron.core.model.slice_mode import is_leaderless
from peercron.core.model.triggers import TIMED
from peercron.core.queries.alerts.streaks import last_success_ms, resumed_ms
from peercron.core.queries.alerts.teams import channels_of_job
from peercron.core.queries.attempts.retries import due_ms
from peercron.core.queries.flows.jobs_of_flow import first_job
from peercron.core.queries.flows.joins import job_of
from peercron.core.queries.flows.packed_flows import unpack_flow
from peercron.core.queries.flows.unfinished_flows import Cause, cause_of, is_merged
from peercron.core.queries.runs.lookups import duration_of_last_run, last_ended_run, last_entry, live_runs
from peercron.core.queries.runs.packed_runs import outcome_and_times
from peercron.core.queries.slots.rewinds import is_of_false_future
from peercron.core.reasons import code_of, coded

#: A job is stalled when this many slots were held up by earlier runs, and the first of them at least this long ago.
SLOTS_HELD_UP: Final = 3
STALLED_AFTER_MS: Final = 60_000
#: After this time, one slot less is enough. It is also the least time for jobs without a schedule, whose events come in
#: bursts, and for jobs whose runs are all running side by side.
STALLED_LONG_MS: Final = 3_600_000
#: The time must also exceed the usual duration of the job's successful runs by this factor.
USUAL_FACTOR: Final = 2
#: A run that has not started for this long stalls its job, even if no further slot is due.
WAITS_MS_MAX: Final = 86_400_000


def stall_of(state: ClusterState, job: Job, now_ms: int) -> ProblemReport | None:
    """Return a report if the job is stalled now. This is cheap for a job whose runs end in time."""
    live = live_runs(state, job.uid)
    if not _has_waited_a_day(state, job, live, now_ms) and not _is_held_up(state, job, live, now_ms):
        return None
    return stall_report(state, job)


def stall_report(state: ClusterState, job: Job) -> ProblemReport | None:
    """Return the report for a job whose slots are held up, or None if that is no problem."""
    if is_excused(state, job):
        return None
    live = live_runs(state, job.uid)
    slots = held_up(state, job)[0] + bool(live)
    if live:
        run = live[0]
        if run.state is RunState.RUNNING:
            return _report(job, run.id, coded("stalled_running", slots, run.id))
        return _report(job, run.id, coded("stalled_waiting", slots, run.id, run.reason or coded("no_node")))
    if flows := state.live_flows.get(job.uid):
        return _report(job, flows[0], coded("stalled_flow", slots, flows[0]))
    entry = last_entry(state, job.uid)
    # The state does not have the live runs of a leaderless job.
    if entry is not None and (is_leaderless(job.definition) or is_skipped_unheard(state, job, entry.reason)):
        return _report(job, "", coded("stalled_skipped", slots, entry.reason))
    return None


def is_skipped_unheard(state: ClusterState, job: Job, reason: str) -> bool:
    """Return whether a step was skipped because of earlier steps, of which one of its channels does not hear."""
    channels = set(channels_of_job(state, job.definition))
    if not channels or cause_of(reason) is not Cause.UPSTREAM or is_merged(state, job.key, reason):
        return False
    return any(
        channels.difference(
            *[channels_of_job(state, job_of(state, each).definition) for each in (key, first_job(state, key))]
        )
        for key in job.definition.after
    )


def _report(job: Job, run_id: str, reason: str) -> ProblemReport:
    return ProblemReport(ProblemKind.STALLED, job.key, True, run_id, reason)


def held_up(state: ClusterState, job: Job) -> tuple[int, int]:
    """Return how many slots earlier runs have held up since the last success or pause, and when the first was due.

    Such a slot was skipped or replaced, or its run is live behind another one. (0, 0): there is none.
    """
    streak, live = state.streaks.get(job.uid), state.live_runs.get(job.uid, ())
    times = []
    if len(live) > 1:
        after_ms = max(last_success_ms(state, job), resumed_ms(state, job))
        behind = [state.runs[run_id] for run_id in live[1:]]
        times = [run.created_ms for run in behind if run.created_ms > after_ms and not run.manual]
    if streak is None or not streak.skipped:
        return len(times), min(times, default=0)
    return len(times) + streak.skipped, min([*times, streak.skipped_since_ms])


def newest_held_up_slot(state: ClusterState, job: Job) -> int:
    """Return the slot that must succeed to end a stall. 0: any success does, because the job has no schedule."""
    if not isinstance(job.definition.trigger, TIMED) and not job.definition.after:
        return 0
    streak = state.streaks.get(job.uid)
    slots = [run.slot_ms for run in live_runs(state, job.uid) if not is_of_false_future(state, run.slot_ms)]
    return max([*slots, streak.skipped_slot_ms if streak is not None else 0])


def _is_held_up(state: ClusterState, job: Job, live: list[Run], now_ms: int) -> bool:
    slots, since_ms = held_up(state, job)
    lasted_ms = now_ms - since_ms
    if slots < SLOTS_HELD_UP - (lasted_ms >= STALLED_LONG_MS):
        return False
    least_ms = STALLED_AFTER_MS if costs_slots(job, live, slots) else STALLED_LONG_MS
    return lasted_ms >= least_ms and lasted_ms >= USUAL_FACTOR * usual_ms(state, job)


def costs_slots(job: Job, live: list[Run], slots: int) -> bool:
    """Return whether the `slots` that are `held_up` are of a schedule, and do not simply run side by side."""
    has_schedule = isinstance(job.definition.trigger, TIMED) or bool(job.definition.after)
    return has_schedule and not (slots < len(live) and all(run.state is RunState.RUNNING for run in live))


def _has_waited_a_day(state: ClusterState, job: Job, live: list[Run], now_ms: int) -> bool:
    if not live or now_ms - live[0].created_ms < WAITS_MS_MAX:
        return False
    run = live[0]
    if run.state is not RunState.QUEUED or run.manual or run.attempts:
        return False
    return now_ms - max(due_ms(state, run), last_success_ms(state, job), resumed_ms(state, job)) >= WAITS_MS_MAX


def usual_ms(state: ClusterState, job: Job) -> int:
    """Return how long the job's successful runs usually take, or its flows if a flow holds it up. 0: unknown."""
    if job.definition.flow.overlap is not None and job.uid in state.ended_flows:
        flows = [unpack_flow(packed).flow for packed in state.ended_flows[job.uid][-3:]]
        return median_low([flow.ended_ms - flow.created_ms for flow in flows])
    runs = map(outcome_and_times, state.ended_runs.get(job.uid, ()))
    return median_low([end_ms - begin_ms for outcome, begin_ms, end_ms in runs if outcome is RunState.SUCCEEDED] or [0])


def is_excused(state: ClusterState, job: Job) -> bool:
    """Return whether the job is paused, is meant to run on, or has a limit of its own for what holds it up."""
    definition, live = job.definition, live_runs(state, job.uid)
    if job.paused or state.paused or definition.expect.success_ms or is_running_service(state, job):
        return True
    if not live:
        return bool(definition.flow.within_ms) and job.uid in state.live_flows
    if definition.overlap is Overlap.REPLACE:
        return False  # its runs are replaced before they reach a limit
    waits = live[0].state is RunState.QUEUED and not live[0].attempts
    return bool(definition.expect.end_ms or (waits and definition.expect.start_ms))


def is_running_service(state: ClusterState, job: Job) -> bool:
    """Return whether a run of mode standby is running that is meant to run on: the slots only start it again.

    A job whose last run succeeded before the next slot was due is no such service.
    """
    if not is_plain_standby(job.definition):
        return False
    if not any(run.state is RunState.RUNNING for run in live_runs(state, job.uid)):
        return False
    last, cursor = last_ended_run(state, job.uid), state.cursors[job.uid]
    if last is None or last.state is not RunState.SUCCEEDED:
        return True
    return (duration_of_last_run(state, job.uid) or 0) > (cursor.next_ms or 0) - cursor.after_ms


def is_by_calendar(reason: str) -> bool:
    """Return whether this is the reason of a stall that only the leader can judge: a calendar has run out."""
    return code_of(reason) == "stalled_calendar"


def may_go_on(state: ClusterState, job: Job, since_ms: int) -> bool:
    """Return whether a stall that began at `since_ms` lasts. Only a success ends it, unless this returns False.

    If the run that held the job up has ended, the next one may hang too. So the stall lasts, unless the job was edited
    or has no further slot.
    """
    if is_excused(state, job) or resumed_ms(state, job) > since_ms:
        return False
    if job.uid in state.live_runs or job.uid in state.live_flows:
        return True
    has_slots = state.cursors[job.uid].next_ms != -1 or bool(job.definition.after)
    return job.updated_ms <= since_ms and has_slots
