"""The repair of each kind of problem. No other place chooses one."""

from __future__ import annotations

from typing import Final, NamedTuple

from peercron.access.sight import sight_of
from peercron.core.cluster_state import ClusterState
from peercron.core.limits import TIME_AHEAD_MS_MAX
from peercron.core.model.alerts import OF_JOBS, OpenAlert, ProblemKind
from peercron.core.model.jobs import Job
from peercron.core.model.policies import Mode
from peercron.core.model.runs import LIVE_RUN_STATES, RunState
from peercron.core.queries.alerts.streaks import problem_of
from peercron.core.queries.flows.joins import outcomes_by_slot
from peercron.core.queries.flows.packed_flows import KnownFlow, find_flow, flow_of_slot
from peercron.core.queries.flows.unrepaired_flows import is_repeated_by_queue
from peercron.core.queries.jobs.revisions import find_revision
from peercron.core.queries.runs.lookups import find_entry, find_run, live_runs
from peercron.core.queries.runs.packed_runs import slot_ms_of, unpack_entry
from peercron.core.queries.slots.outcomes import live_slots
from peercron.system.service_steps import JOIN_ANEW, RESTART, advised
from peercron.views.jobs.job_nodes import lacks_node
from peercron.views.json_rows import instant
from peercron.views.problems.open_slots import recent_slots
from peercron.views.problems.problem import NOT_MADE_UP, RUNS_AGAIN, STOPPED, ListedProblem, Standing
from peercron.views.problems.problem_list import problem_of_alert, problem_of_time, with_time_ahead
from peercron.views.problems.repair_notes import with_note
from peercron.views.problems.repairs import (
    Backfill,
    Look,
    ReplaceMember,
    ReplayQueue,
    RestoreRevision,
    SuggestedRepair,
)
from peercron.views.problems.repeating_nodes import repair_of_node
from peercron.views.problems.run_repairs import (
    allows_backfill,
    dead_letters_of,
    repair_of_flow,
    repair_of_open_slots,
    repair_of_run,
    repair_of_step,
    scheduled_slots,
)
from peercron.views.problems.stuck_calls import OF_CALLS, repair_of_calls
from peercron.views.problems.team_repairs import CROSSES, within_sight
from peercron.views.problems.unrepaired_flows import repair_of_limit, repair_of_unrepaired, unrepaired_flows_of
from peercron.views.runs.error_lines import FAILURES

#: The period of the list in all views that let the user choose none.
PERIOD_MS: Final = 24 * 3_600_000


class Advice(NamedTuple):
    #: None: nothing is left to do, or the repair is under way.
    repair: SuggestedRepair | None = None
    #: Number of the slots whose work is undone, as far as the ledger has them.
    open_slots: int = 0


def advice_for(state: ClusterState, problem: ListedProblem, since_ms: int) -> Advice:
    """Return the next step for a problem, as the state is now. `since_ms`: the start of the list's period."""
    if problem.covered_by is not None:
        return advice_for(state, problem.covered_by, since_ms)
    repair, open_slots = _advice(state, problem, since_ms)
    job_key = problem.subject if problem.is_of_job else ""
    return Advice(repair and within_sight(state, with_note(state, repair), job_key), open_slots)


def _advice(state: ClusterState, problem: ListedProblem, since_ms: int) -> Advice:
    if problem.standing is Standing.OVER or problem.known_repair is not None:
        return Advice(problem.known_repair)
    if problem.kind == ProblemKind.REPEATS:
        return Advice(repair_of_node(state, problem.subject))
    if problem.kind in OF_CALLS:
        return Advice(repair_of_calls(state, problem.kind, problem.subject))
    if not problem.is_of_job:
        return Advice(_repair_without_job(problem))
    job = _job(state, problem.subject)
    if job is None:
        return Advice()
    if problem.kind == ProblemKind.ERROR_OUTPUT:
        return Advice(look_at_error_output(problem.run_id))
    unrepaired = unrepaired_flows_of(state, job, problem)
    if problem.kind == ProblemKind.FLOW_LIMIT and problem.alert is not None:
        return Advice(repair_of_limit(state, problem.alert, unrepaired))
    if unrepaired:
        return Advice(repair_of_unrepaired(state, unrepaired), len(unrepaired))
    if problem.kind in (ProblemKind.FAILED, ProblemKind.MISSED):
        return _advice_for_slots(state, job, problem, since_ms)
    if problem.kind in (ProblemKind.FLOW, ProblemKind.UNFINISHED, STOPPED):
        return Advice(_repair_of_flow(state, job, problem))
    if problem.kind == ProblemKind.FLOW_LATE and problem.run_id:
        return Advice(Look(flow=problem.run_id))
    if problem.kind in (ProblemKind.LONG, ProblemKind.FLAPPING) and problem.run_id:
        return Advice(Look(run=problem.run_id))
    return Advice(Look(job=job.key))


def look_at_error_output(run_id: str) -> Look:
    return Look(run=run_id, note="if it is harmless, begin the command with `exec 2>&1;`")


def repair_of_alert(state: ClusterState, kind: ProblemKind, subject: str, now_ms: int) -> SuggestedRepair | None:
    """Return the repair that the list has for an alert. None: the alert has ended, or its repair is under way."""
    alert = problem_of(state, kind, subject)
    if alert is None or (kind is ProblemKind.DEAD_LETTERS and not dead_letters_of(state, subject)):
        return None
    # The alert now describes a step of the flow in a namespace that the reader may not see.
    if not sight_of(state).alert(alert) and kind in OF_JOBS:
        return Look(job=subject, note=CROSSES)
    problem = problem_of_alert(state, alert, {})
    if (ahead_ms := state.now_ms - now_ms) > TIME_AHEAD_MS_MAX:
        problem = with_time_ahead(problem, problem_of_time("", ahead_ms, now_ms), now_ms)
    return advice_for(state, problem, now_ms - PERIOD_MS).repair


def with_unrepaired_flows(state: ClusterState, told: OpenAlert) -> tuple[OpenAlert, int]:
    """Return an alert for its message, and how many unrepaired flows without a schedule stand behind it now.

    The flow that opened the alert may be repaired by now. So if unrepaired flows remain, return the current alert
    instead of `told`, and the message names the current run.
    """
    alert, job = problem_of(state, told.kind, told.subject), _job(state, told.subject)
    if alert is None or job is None or told.kind not in OF_JOBS or alert.since_ms != told.since_ms:
        return told, 0
    if not sight_of(state).alert(alert):
        return told, 0
    flows = len(unrepaired_flows_of(state, job, problem_of_alert(state, alert, {})))
    return alert if flows else told, flows


def _job(state: ClusterState, key: str) -> Job | None:
    return state.jobs.get(state.job_uids.get(key, ""))


def _repair_without_job(problem: ListedProblem) -> SuggestedRepair:
    if problem.kind == ProblemKind.DEAD_LETTERS:
        return ReplayQueue(problem.subject)
    if problem.kind == ProblemKind.DIVERGED:
        note = advised(f"once {problem.subject} is removed, start it with --join and an empty --data-dir", JOIN_ANEW)
        return ReplaceMember(problem.subject, note=note)
    if problem.kind == ProblemKind.STATES_DIFFER:
        note = "start all missing members; if none is missing, choose one state and replace the other members"
        return Look(note=advised(note, RESTART))
    if problem.kind == ProblemKind.TOKEN_EXPIRES:
        name = problem.subject.rpartition("/")[2]
        return Look(note=f"create a new token, and then revoke {name}")
    if problem.kind == ProblemKind.OLD_CODE:
        return Look(note=f"install the new code on {problem.subject}; then reload the node, or restart its application")
    if problem.kind == ProblemKind.DISK_FULL:
        return Look(note="make space on this disk")
    if problem.kind == ProblemKind.WORKERS_LOST:
        return Look(group=problem.subject)
    if problem.kind == ProblemKind.WORKERS_FAULTY:
        return Look(group=problem.subject, faulty=True)
    return Look(node=problem.subject) if problem.kind == ProblemKind.NODE_LOST else Look()


def _advice_for_slots(state: ClusterState, job: Job, problem: ListedProblem, since_ms: int) -> Advice:
    slots = recent_slots(state, job, since_ms)
    is_missed = problem.kind == ProblemKind.MISSED
    entry = find_entry(state, problem.run_id)
    slot_ms = entry.slot_ms if entry is not None else problem.row.slot_ms if problem.row is not None else None
    wanted = [slot for slot in slots.open if slot.is_missed == is_missed]
    wanted = wanted or [slot for slot in slots.open if slot.slot_ms == slot_ms]  # the retry of a missed slot has failed
    if not wanted and slot_ms in slots.live:
        return Advice()
    if any(lacks_node(state, run) for run in live_runs(state, job.uid)[:1]):
        return Advice(Look(job=job.key), len(wanted))  # no node could take another run either
    has_item = not (wanted[0].is_missed if wanted else is_missed)
    if has_item and is_repeated_by_queue(job, manual=entry is not None and entry.manual):
        return Advice(repair_of_run(state, job, problem.run_id))
    if wanted:
        return Advice(repair_of_open_slots(state, job, slots, wanted), len(wanted))
    if entry is None and slot_ms is not None and (repair := _repair_beyond_ledger(state, job, problem, slot_ms)):
        return Advice(repair, problem.times)
    # A repeated run of a slot that had succeeded has failed, the ledger has forgotten the slot, or two events share it.
    is_undone = problem.is_open or NOT_MADE_UP in problem.notes
    return Advice(repair_of_run(state, job, _run_of_newest_slot(state, job, problem)) if is_undone else None)


def _run_of_newest_slot(state: ClusterState, job: Job, problem: ListedProblem) -> str:
    """Return the run whose retry can end the problem. An alert names its last failure, but ends with this slot."""
    slot_ms = problem.alert.slot_ms if problem.alert is not None and problem.kind == ProblemKind.FAILED else 0
    entries = [unpack_entry(job.uid, each) for each in state.ledger.get(job.uid, ()) if slot_ms_of(each) == slot_ms]
    return next((each.run_id for each in reversed(entries) if each.outcome in FAILURES), problem.run_id)


def _repair_beyond_ledger(
    state: ClusterState, job: Job, problem: ListedProblem, slot_ms: int
) -> SuggestedRepair | None:
    """Return the repair of slots that only the history still has."""
    if job.definition.mode is Mode.PARALLEL and problem.kind == ProblemKind.FAILED:
        return Look(run=problem.run_id)  # the history does not know which shards have succeeded
    if job.definition.after:
        if state.generation > 1 and slot_ms in outcomes_by_slot(state, job.key):  # this cluster has skipped the step
            return repair_of_step(state, job.key, slot_ms)
        return Look(run=problem.run_id)  # a backfill would repeat the steps before it
    if allows_backfill(job):
        # Only an unbroken series is safe: the slots in between are unknown.
        series = scheduled_slots(state, job, problem.since_ms, slot_ms)
        if series := series if len(series) == problem.times else scheduled_slots(state, job, slot_ms, slot_ms):
            return Backfill(job.key, instant(series[0]), instant(series[-1]))
    return None if problem.is_open else Look(run=problem.run_id)


def _repair_of_flow(state: ClusterState, job: Job, problem: ListedProblem) -> SuggestedRepair | None:
    """Return the repair of a flow that has not reached its end, or None if its step runs again now."""
    if RUNS_AGAIN in problem.notes:
        return None
    if problem.row is not None:
        step, slot_ms = job, problem.row.slot_ms
    else:
        assert problem.alert is not None, "a problem comes from the history or from an alert"
        step = _job(state, problem.alert.step) or state.jobs.get(problem.run_id.partition("/")[0]) or job
        slot_ms = problem.alert.slot_ms
    known = find_flow(state, flow_of_slot(state, step, problem.run_id))
    is_live = known is not None and step.key in known.steps and known.steps[step.key].state in LIVE_RUN_STATES
    if is_live or slot_ms in live_slots(state, [step]):
        return None
    if problem.kind == ProblemKind.FLOW and find_run(state, problem.run_id) is not None:
        return repair_of_run(state, step, problem.run_id)
    return repair_of_step(state, step.key, slot_ms) if slot_ms else Look(job=job.key)


def repair_of_ended_run(state: ClusterState, run_id: str) -> SuggestedRepair | None:
    """Return the repair of one run, for its page. None: it has left no work undone, or its slot runs again now."""
    job = state.jobs.get(run_id.partition("/")[0])
    entry = find_entry(state, run_id) if job is not None else None
    if job is None or entry is None or entry.outcome is RunState.SUCCEEDED:
        return None
    slots = recent_slots(state, job, entry.slot_ms)
    wanted = [slot for slot in slots.open if slot.slot_ms == entry.slot_ms]
    if not wanted:
        return None
    return within_sight(state, with_note(state, repair_of_open_slots(state, job, slots, wanted)), job.key)


def repair_of_kept_flow(state: ClusterState, known: KnownFlow) -> SuggestedRepair:
    """Return the repair of a flow that has steps to retry, for its own views."""
    return with_note(state, repair_of_flow(state, known))


def repair_of_edit(state: ClusterState, job: Job) -> RestoreRevision | None:
    """Return the request that undoes the last edit of a job. None: that revision is gone, or the edit was a restore."""
    before = find_revision(state, job, job.revision_number - 1)
    return RestoreRevision(job.key, before.number) if before is not None and not job.restored else None
