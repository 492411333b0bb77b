"""Finds the problems of a cluster in its state and its history, and decides which problem covers which."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from itertools import chain, islice
from typing import Final, Protocol

from peercron.core.cluster_state import ClusterState
from peercron.core.model.alerts import COUNTED, OF_QUEUES, OpenAlert, ProblemKind
from peercron.core.model.history_rows import HistoryRow, Incident
from peercron.core.model.jobs import Job
from peercron.core.model.one_off_jobs import is_one_off
from peercron.core.model.runs import Run
from peercron.core.queries.alerts.streaks import problem_of
from peercron.core.queries.flows.joins import has_schedule
from peercron.core.queries.flows.unrepaired_flows import is_repeated_by_queue
from peercron.core.queries.nodes.late_founders import joined_members
from peercron.core.queries.nodes.member_names_and_sessions import node_of
from peercron.core.queries.nodes.workers import workers_of
from peercron.core.queries.runs.own_input import can_repeat_input, is_input_undone
from peercron.core.queries.slots.outcomes import live_slots
from peercron.core.reasons import words
from peercron.core.struct_rows import as_struct
from peercron.units import counted, span
from peercron.views.jobs.job_nodes import lacks_node
from peercron.views.name_lists import first_names
from peercron.views.problems.old_code import members_with_old_code
from peercron.views.problems.open_slots import recent_slots
from peercron.views.problems.paused_slots import paused_slots
from peercron.views.problems.problem import (
    AWAY,
    DISCONNECTED,
    LATER_SUCCESS,
    NONE_SINCE,
    NOT_MADE_UP,
    RUNS_AGAIN,
    STOPPED,
    WAITING,
    ListedProblem,
    PlanningStop,
    Standing,
)
from peercron.views.problems.repairs import ConfirmDown, Look, Rewind
from peercron.views.problems.repeating_nodes import repeating_nodes
from peercron.views.problems.run_repairs import dead_letters_of, takes_requests
from peercron.views.problems.stuck_calls import stuck_calls
from peercron.views.problems.unfinished_flows import Unfinished, lacking_partner, unfinished_problems
from peercron.views.problems.unrepaired_flows import unrepaired_problems
from peercron.views.runs.capacity_shortages import due_ms
from peercron.views.runs.disconnected_attempts import member_disconnection, visible_disconnected
from peercron.views.runs.long_runs import started_ms
from peercron.views.workers.workers import fault_lines, missed_workers

#: At most this many of the runs that wait for a node are examined, the oldest first.
WAITING_EXAMINED: Final = 1_000
#: A run that no online node may run is a problem after this time. The node may be back sooner.
WAITING_MS_MIN: Final = 60_000
#: Alerts that a job has because it fails. They are no problems of their own while it does.
FOLLOW_FROM_FAILURES: Final = (ProblemKind.FLAPPING, ProblemKind.NO_SUCCESS)

#: (kind, subject) -> an open problem.
Open = Mapping[tuple[str, str], ListedProblem]


class Trouble(Protocol):
    """The failed slots of one job, or its missed slots. See `peercron.node.history.slot_outcomes`."""

    @property
    def newest(self) -> HistoryRow: ...
    @property
    def is_missed(self) -> bool: ...
    @property
    def slots(self) -> int: ...
    @property
    def first_slot_ms(self) -> int: ...
    @property
    def recovered(self) -> bool: ...
    @property
    def by_hand(self) -> bool: ...


@as_struct
class Past:
    """What a node's history says about a period. Without it, the list has the problems that the state knows."""

    troubles: Sequence[Trouble] = ()
    unfinished: Collection[Unfinished] = ()
    #: The jobs with a failed or missed slot in a flow that no user has started.
    failed_in_flows: Collection[str] = ()
    #: The oldest first.
    incidents: Sequence[Incident] = ()
    #: Ids of the live runs that take much longer than usual.
    slow_runs: Sequence[str] = ()


def list_problems(state: ClusterState, past: Past, now_ms: int, ahead_ms: int = 0) -> Iterator[ListedProblem | None]:
    """Yield all problems, and None where the caller can let other tasks run. The state may change at each yield.

    `ahead_ms`: how far `now_ms` is ahead of most clocks.
    """
    found: list[ListedProblem] = []
    for problem in unrepaired_problems(state):
        found += [problem] if problem is not None else []
        yield problem
    of_flows = {(problem.kind, problem.subject) for problem in found}
    of_history = chain(
        (_problem_of_slots(state, trouble, past.failed_in_flows) for trouble in past.troubles),
        unfinished_problems(state, past.unfinished, found),
    )
    for problem in chain(
        (None if each is None or (each.kind, each.subject) in of_flows else each for each in of_history),
        (lacking_partner(state, uid, now_ms) for uid in tuple(state.upstream_ends)),
        _waiting(state, now_ms),
        _slow(state, past.slow_runs),
    ):
        found += [problem] if problem is not None else []
        yield problem
    known = {(problem.kind, problem.subject): problem for problem in found if problem.is_open}
    consumers = {queue: problem for problem in found if (queue := _queue_of_failure(state, problem))}
    for alert in tuple(state.problems.values()):
        problem = None if _is_found_otherwise(alert, known) else problem_of_alert(state, alert, known)
        if problem is not None and (queue := _queue_of_failure(state, problem)):
            consumers[queue] = problem
        yield problem
    yield from (_dead_letters(state, key, consumers.get(key)) for key in tuple(state.queues))
    named = {problem.subject for problem in found if problem.kind == STOPPED}
    yield from (None if each is None or each.subject in named else each for each in paused_slots(state))
    yield from stuck_calls(state, now_ms - ahead_ms)
    yield from list(_lost_members(state))
    yield from (_disconnected(state, node_id) for node_id in tuple(state.live_attempts))
    yield from repeating_nodes(state, now_ms - ahead_ms)
    yield from members_with_old_code(state, now_ms - ahead_ms)
    yield from _absences(past.incidents)


def problem_of_planning(cluster: str, stop: PlanningStop, now_ms: int) -> ListedProblem:
    """Return the problem without the advice of its reason, which the status and the doctor give."""
    reason = stop.reason.rpartition("; ")[0] or stop.reason  # a leader of release 0.7.0 sends both in one text
    return ListedProblem(ProblemKind.NOT_PLANNING.value, cluster, now_ms - stop.lasts_ms, now_ms, reason)


def problem_of_time(cluster: str, ahead_ms: int, now_ms: int) -> ListedProblem:
    """Return the problem of a cluster whose time is ahead of most clocks. Nobody knows when it began."""
    reason = f"the cluster's time is {span(ahead_ms)} ahead of most clocks, so no slot comes due"
    repair = Rewind(note="first check that the clocks are right")
    return ListedProblem(ProblemKind.TIME_AHEAD.value, cluster, now_ms, now_ms, reason, known_repair=repair)


def with_time_ahead(problem: ListedProblem, of_time: ListedProblem, clock_ms: int) -> ListedProblem:
    """Return the problem, marked as covered by `of_time` if the cluster's wrong time has caused it.

    That applies to a missed slot or a node's absence that is dated after the real time, `clock_ms`.
    """
    is_false = problem.kind in (ProblemKind.MISSED, AWAY) and problem.last_ms > clock_ms
    if problem.covered_by is not None:
        return problem._replace(covered_by=with_time_ahead(problem.covered_by, of_time, clock_ms))
    return problem._replace(covered_by=of_time) if is_false else problem


def with_running_members(problem: ListedProblem, running: Collection[str]) -> ListedProblem:
    """Return the problem, reworded if it is about a lost member that runs. `running`: names of those that answer."""
    if problem.kind != ProblemKind.NODE_LOST or problem.subject not in running:
        return problem
    return problem._replace(reason="the node runs, but has no session", known_repair=Look())


def _problem_of_slots(state: ClusterState, trouble: Trouble, failed_in_flows: Collection[str]) -> ListedProblem | None:
    """Return the problem of a job's failed slots, or of its missed slots. None: its dead letters say it all."""
    row, kind = trouble.newest, ProblemKind.MISSED if trouble.is_missed else ProblemKind.FAILED
    job = state.jobs.get(row.job_uid) if state.job_uids.get(row.job_key) == row.job_uid else None
    is_live = job is not None and row.slot_ms in live_slots(state, [job])
    notes = (
        *[LATER_SUCCESS] * trouble.recovered,
        *[RUNS_AGAIN] * is_live,
        *["the job has been deleted"] * (row.job_key not in state.job_uids or row.job_uid not in state.jobs),
    )
    problem = ListedProblem(kind.value, row.job_key, trouble.first_slot_ms, row.ended_ms, _reason(row.reason))
    problem = problem._replace(times=trouble.slots, run_id=row.run_id, notes=notes, row=row)
    if job is None or is_one_off(job.definition):
        return problem._replace(standing=Standing.OVER)
    if (alert := problem_of(state, kind, job.key)) is not None:
        of_alert = problem_of_alert(state, alert, {})
        return of_alert._replace(times=max(of_alert.times, trouble.slots), notes=notes, row=row)
    if is_repeated_by_queue(job, manual=row.manual) and not trouble.is_missed:  # a missed slot has no item
        return None if dead_letters_of(state, job.definition.queue) else problem._replace(standing=Standing.OVER)
    if is_live and trouble.slots == 1:
        return problem._replace(standing=Standing.EXPECTED)
    # Each slot of a scheduled flow must reach its end, so a later success does not make up for it.
    if not trouble.recovered or (job.key in failed_in_flows and has_schedule(state, job.key)):
        return problem
    if undone := _undone_inputs(state, job, trouble):
        # A user sees a run by hand fail, and may have mistyped its params. And no exit code may lack a remedy.
        awaits_retry = any(can_repeat_input(state, each) for each, is_due in undone.items() if is_due)
        notes = tuple([NOT_MADE_UP if note == LATER_SUCCESS else note for note in notes])
        return problem._replace(standing=Standing.RECOVERED, notes=notes, awaits_retry=awaits_retry)
    by_hand = trouble.by_hand or (bool(job.definition.after) and job.key not in failed_in_flows)
    return problem._replace(standing=Standing.OVER if by_hand or not takes_requests(job) else Standing.RECOVERED)


def _undone_inputs(state: ClusterState, job: Job, trouble: Trouble) -> dict[str, bool]:
    """Return run id -> `OpenSlot.is_due`, for the failed runs whose params or payloads no other run has had."""
    if trouble.is_missed or not takes_requests(job) or trouble.newest.run_id.partition("/")[2].isdecimal():
        return {}
    slots = [
        each for each in recent_slots(state, job, trouble.first_slot_ms).open if each.slot_ms >= trouble.first_slot_ms
    ]
    failed = {slot.run_id: slot.is_due for slot in slots} or {trouble.newest.run_id: not trouble.by_hand}
    return {run_id: is_due for run_id, is_due in failed.items() if is_input_undone(state, job, run_id)}


def _reason(reason: str) -> str:
    return words(reason).removeprefix("missed: ")  # the kind says that already


def _is_found_otherwise(alert: OpenAlert, known: Open) -> bool:
    """Return whether the history or another table of the state gives this problem, and knows more about it."""
    if alert.kind in (ProblemKind.FAILED, ProblemKind.MISSED):
        return (alert.kind, alert.subject) in known
    return alert.kind in (ProblemKind.NODE_LOST, ProblemKind.REPEATS, ProblemKind.OLD_CODE, *OF_QUEUES)


def problem_of_alert(state: ClusterState, alert: OpenAlert, known: Open) -> ListedProblem:
    """Return the problem of an open alert. `known`: the open problems that the history has given."""
    kind, times = alert.kind, alert.count if alert.kind in COUNTED else 1
    reason = _lost_workers(state, alert.subject) if kind is ProblemKind.WORKERS_LOST else _reason(alert.reason)
    if kind is ProblemKind.WORKERS_FAULTY:
        reason = ". ".join(fault_lines(state, alert.subject))
    return ListedProblem(
        kind=kind.value,
        subject=alert.subject,
        since_ms=alert.since_ms,
        last_ms=alert.last_ms,
        reason=reason,
        standing=Standing.OVER if alert.is_past else Standing.OPEN,
        times=times,
        run_id=alert.run_id,
        notes=(NONE_SINCE,) * alert.is_past,
        covered_by=_covering(state, alert, known),
        alert=alert,
    )


def _covering(state: ClusterState, alert: OpenAlert, known: Open) -> ListedProblem | None:
    """Return the problem that says all about an alert: the failure of the same job, the step that ended a flow, or
    the full disk of the same node.
    """
    if alert.kind is ProblemKind.DISK:
        full = problem_of(state, ProblemKind.DISK_FULL, alert.subject)
        return None if full is None else problem_of_alert(state, full, known)
    if alert.kind is ProblemKind.UNFINISHED:
        return known.get((ProblemKind.UNFINISHED, alert.step))
    if alert.kind is ProblemKind.FLOW:
        step = state.jobs.get(alert.run_id.partition("/")[0])
        key = alert.step or (step.key if step is not None else "")
    elif alert.kind in (*FOLLOW_FROM_FAILURES, ProblemKind.ERROR_OUTPUT):
        key = alert.subject
    else:
        return None
    failed = problem_of(state, ProblemKind.FAILED, key)
    return known.get((ProblemKind.FAILED, key)) or (None if failed is None else problem_of_alert(state, failed, known))


def _lost_workers(state: ClusterState, group: str) -> str:
    lost, total = missed_workers(state, group), sum(not each.removed for each in workers_of(state, (group,)))
    names = first_names([each.info.name for each in lost])
    return f"{len(lost):,} of {counted(total, 'worker')} {'is' if len(lost) == 1 else 'are'} lost: {names}"


def _queue_of_failure(state: ClusterState, problem: ListedProblem) -> str:
    """Return the queue that has the work of a failing job, or "" if the problem is another one."""
    is_failure = problem.kind == ProblemKind.FAILED and problem.is_open
    job = state.jobs.get(state.job_uids.get(problem.subject, "")) if is_failure else None
    if job is None or not job.definition.queue:
        return ""
    manual = problem.run_id.partition("/")[2].startswith("m")
    return job.definition.queue if is_repeated_by_queue(job, manual=manual) else ""


def _dead_letters(state: ClusterState, queue_key: str, failing: ListedProblem | None) -> ListedProblem | None:
    """Return the problem of a queue with dead letters. `failing`: that of the job that takes its items."""
    dead = dead_letters_of(state, queue_key)
    if not dead:
        return None
    alert = problem_of(state, ProblemKind.DEAD_LETTERS, queue_key)
    why = words(dead[-1].reason) or "too many deliveries"
    reason = f"{counted(len(dead), 'item')} in the dead-letter queue; the last one: {why}"
    since_ms, last_ms = (alert.since_ms, alert.last_ms) if alert is not None else (dead[0].put_ms, dead[-1].put_ms)
    return ListedProblem(
        ProblemKind.DEAD_LETTERS.value, queue_key, since_ms, last_ms, reason, covered_by=failing, alert=alert
    )


def _waiting(state: ClusterState, now_ms: int) -> Iterator[ListedProblem | None]:
    """Yield a problem for each job with runs that have waited for WAITING_MS_MIN because no node may run them."""
    waiting: dict[str, list[Run]] = {}
    for run_id in tuple(islice(state.unplaced, WAITING_EXAMINED)):
        run = state.runs.get(run_id)
        if run is not None and now_ms - due_ms(run) >= WAITING_MS_MIN and lacks_node(state, run):
            waiting.setdefault(run.job_key, []).append(run)
        yield None
    for key, runs in waiting.items():
        oldest = min(runs, key=lambda run: run.slot_ms)
        why = f"not started for {span(now_ms - due_ms(oldest))}: {words(oldest.reason) or 'no eligible node is online'}"
        yield ListedProblem(WAITING, key, oldest.slot_ms, oldest.slot_ms, why, times=len(runs), run_id=oldest.id)


def _slow(state: ClusterState, run_ids: Iterable[str]) -> Iterator[ListedProblem]:
    """Yield a problem for the first slow run of each job, unless the job has the alert LONG."""
    seen = set[str]()
    for run in filter(None, map(state.runs.get, run_ids)):
        if run.job_key not in seen and problem_of(state, ProblemKind.LONG, run.job_key) is None:
            seen.add(run.job_key)
            since_ms, reason = started_ms(state, run), "the run takes much longer than usual"
            yield ListedProblem(ProblemKind.LONG.value, run.job_key, since_ms, since_ms, reason, run_id=run.id)


def _lost_members(state: ClusterState) -> Iterator[ListedProblem]:
    kind = ProblemKind.NODE_LOST
    offline = {member.info.name: member for member in joined_members(state).values() if not member.open}
    for name, member in offline.items():
        at_ms = member.expired_ms
        assert at_ms is not None, "the session of an offline member has an end"
        # A removed member is listed only for its attempts. Nobody can start it or remove it again.
        id_, alert = member.info.id, problem_of(state, kind, name)
        repair = ConfirmDown.of(state, id_) if state.seats and id_ not in state.seats else None
        yield ListedProblem(kind.value, name, at_ms, at_ms, "the node is offline", alert=alert, known_repair=repair)


def _disconnected(state: ClusterState, node_id: str) -> ListedProblem | None:
    held = visible_disconnected(state, node_id)
    if not held:
        return None
    node, run = node_of(state, node_id), held[0][0]
    at_ms = node.opened_ms if node.expired_ms is None else node.expired_ms
    problem = ListedProblem(DISCONNECTED, node.info.name, at_ms, at_ms, member_disconnection(state, node_id))
    return problem._replace(run_id=run.parent or run.id, known_repair=ConfirmDown.of(state, node_id))


def _absences(incidents: Iterable[Incident]) -> Iterator[ListedProblem]:
    """Yield each absence of a node, or of workers of a group, that has ended.

    A member that stops after its removal is not absent, even if a new member gets its name.
    """
    ends = {"up": "down", "complete": "incomplete"}
    began_ms: dict[tuple[str, str], int] = {}
    removed_ms: dict[str, int] = {}
    for incident in incidents:
        if incident.what == "left":
            removed_ms[incident.name] = incident.at_ms
        elif incident.name in removed_ms:
            if incident.what == "down":
                continue
            # Below level 6, a removal can have the same time as the last start before it.
            if incident.what == "up" and incident.at_ms > removed_ms[incident.name]:
                del removed_ms[incident.name]
        start = ends.get(incident.what, "")
        if (since_ms := began_ms.pop((start, incident.name), None)) is not None:
            reason = _absence(start, incident.at_ms - since_ms)
            yield ListedProblem(AWAY, incident.name, since_ms, incident.at_ms, reason, Standing.OVER)
        began_ms[incident.what, incident.name] = incident.at_ms


def _absence(start: str, took_ms: int) -> str:
    if start == "incomplete":
        return f"workers of the group were lost for {span(took_ms)}"
    # The history does not know when the node fell silent. That can be a whole lease earlier.
    return f"the node was away, and came back {span(took_ms) if took_ms >= 1_000 else 'just'} after its lease had ended"
