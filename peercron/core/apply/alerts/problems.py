"""Opens and closes problems, such as a failing job or a lost node, and queues notices about them for alert channels."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from peercron.core import rules
from peercron.core.apply.alerts.notices import (
    add_notices,
    ending,
    has_room_for,
    waiting_notices,
    with_alias,
    withdraw,
    withdraw_past_failures,
)
from peercron.core.apply.declaration import applies
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Done, Refusal, Verdict, refuse
from peercron.core.commands.alerts import SilenceAlerts
from peercron.core.limits import INSTANT_MS_MAX, KEY_BYTES_MAX, REASON_LENGTH_MAX, RUNS_OF_LOST_NODE_KEPT, SILENCES_MAX
from peercron.core.model.alerts import OF_JOBS, OF_NODES, NoticeKind, OpenAlert, ProblemKind, Silence
from peercron.core.model.alerts import problem_id as problem_id
from peercron.core.model.runs import RunState
from peercron.core.names import matches
from peercron.core.portable_text import is_printable
from peercron.core.queries.alerts.recipients import (
    channels_to_remind,
    silenced_by_teams,
    times_in_a_row,
    untold_channels,
)
from peercron.core.queries.alerts.teams import alias_for
from peercron.core.queries.slots.rewinds import set_now_ms
from peercron.core.reasons import coded, coded_again, shortened
from peercron.core.row_copies import replace

#: Outcomes of runs that open a problem. CANCELLED is not included, because somebody wanted the run to end.
FAILURES = frozenset({RunState.FAILED, RunState.TIMED_OUT, RunState.LOST})
#: A problem is brief if it ends within this time and its kind is in _CAN_BE_BRIEF. The notices of a brief problem are
#: withdrawn, unless one was sent already.
BRIEF_MS = 60_000
#: Kinds of problems to which BRIEF_MS applies: MISSED, and all kinds that are not about a job.
_CAN_BE_BRIEF = frozenset(ProblemKind) - (OF_JOBS - {ProblemKind.MISSED})


def note_missed_slot(state: ClusterState, job_uid: str, run_id: str, reason: str) -> None:
    """Open a MISSED problem for the job, because one of its slots got no run."""
    job, slot = state.jobs.get(job_uid), run_id.partition("/")[2]
    if job is not None and state.level in rules.ALERTS:
        slot_ms = int(slot) if slot.isdecimal() else 0
        open_problem(state, ProblemKind.MISSED, job.key, run_id=run_id, reason=reason, slot_ms=slot_ms)


def note_node(state: ClusterState, name: str, *, lost: bool) -> None:
    """Open a NODE_LOST problem for the node, or close that problem when the node has a session again.

    For a lost node, call this before its attempts end, so that the problem can name their runs.
    """
    if state.level not in rules.ALERTS:
        return
    if not lost:
        close_problem(state, ProblemKind.NODE_LOST, name)
        return
    problem = counted(state, ProblemKind.NODE_LOST, name)
    if state.level in rules.ALERT_OUTCOMES:
        ids = [member_id for member_id, member in state.members.items() if member.info.name == name]
        held = [run_id for member_id in ids for run_id in state.live_attempts.get(member_id, ())]
        hit = tuple(dict.fromkeys([state.runs[run_id].parent or run_id for run_id in held]))
        problem = replace(problem, runs=hit[:RUNS_OF_LOST_NODE_KEPT], runs_count=len(hit))
    tell_what_is_due(state, problem)


@applies(SilenceAlerts)
def silence_alerts(state: ClusterState, command: SilenceAlerts) -> Verdict:
    """During the next `for_ms`, send no notices about jobs, nodes and queues whose names match a pattern.

    If `for_ms` is 0, end the silence. Returns when the silence ends: a longer one of the same pattern stays.
    """
    pattern, until_ms = command.pattern, min(state.now_ms + command.for_ms, INSTANT_MS_MAX)
    if not is_printable(pattern, state.level) or not pattern or len(pattern) > KEY_BYTES_MAX or command.for_ms < 0:
        return refuse(state.index, Refusal.INVALID, "invalid_silence", KEY_BYTES_MAX)
    silences = {each: silence for each, silence in state.silences.items() if silence.until_ms > state.now_ms}
    present = silences.pop(pattern, None)
    if len(command.why) > REASON_LENGTH_MAX:
        return refuse(state.index, Refusal.INVALID, "chars_max", "why", REASON_LENGTH_MAX)
    if command.for_ms:
        if len(silences) >= SILENCES_MAX:
            return refuse(state.index, Refusal.LIMIT, "too_many_silences", SILENCES_MAX)
        silences[pattern] = Silence(until_ms, command.why, set_now_ms(state))
        if present is not None and present.until_ms > until_ms and state.level in rules.LONGEST_SILENCE:
            silences[pattern] = present
        waiting = {name: waiting_notices(state, name) for name in state.channels}
        for name, problem in state.problems.items():
            if problem.told and matches(pattern, problem.subject) and withdraw(state, problem, waiting):
                state.problems[name] = replace(problem, told=(), told_ms=0)
    state.silences = silences
    if command.for_ms and "/" in pattern and state.namespaces:
        _withdraw_from_teams(state)
    return Done(state.index, silences[pattern].until_ms if command.for_ms else 0)


def _withdraw_from_teams(state: ClusterState) -> None:
    """Remove the waiting notices about groups and workers from the channels of the teams that have silenced them."""
    for name, problem in state.problems.items():
        silenced = silenced_by_teams(state, problem, state.now_ms)
        withdrawn = [
            each for each in problem.told if each in silenced and withdraw(state, replace(problem, told=(each,)))
        ]
        if withdrawn:
            told = tuple([each for each in problem.told if each not in withdrawn])
            state.problems[name] = replace(problem, told=told, told_ms=problem.told_ms * bool(told))


def open_problem(
    state: ClusterState,
    kind: ProblemKind,
    subject: str,
    *,
    run_id: str = "",
    reason: str = "",
    slot_ms: int = 0,
    step: str = "",
) -> None:
    """Open a problem. If it is open already, count one more failure. `slot_ms`, `step`: see `OpenAlert`.

    The problem of a flow stays that of its newest slot, because only that slot's step can end it.
    """
    problem = counted(state, kind, subject)
    if not (state.level in rules.REPAIRS and problem.step and 0 < slot_ms < problem.slot_ms):
        problem = replace(problem, run_id=run_id, reason=str(shortened(coded_again(reason), REASON_LENGTH_MAX)))
        if state.level in rules.ALERT_OUTCOMES:
            problem = replace(problem, slot_ms=max(problem.slot_ms, slot_ms), step=step)
    tell_what_is_due(state, problem)


def counted(state: ClusterState, kind: ProblemKind, subject: str) -> OpenAlert:
    """Return the open problem or a new one, with one more failure."""
    known = state.problems.get(problem_id(kind, subject)) or OpenAlert(kind, subject, state.now_ms, state.now_ms, 0)
    return replace(known, last_ms=state.now_ms, count=known.count + 1)


def tell_what_is_due(state: ClusterState, problem: OpenAlert) -> None:
    """Store the problem, and add a notice for each channel that should hear of it now."""
    if (count := times_in_a_row(state, problem, state.now_ms)) != problem.count:
        problem = replace(problem, count=count)
    if channels := untold_channels(state, problem, state.now_ms):
        told = (*problem.told, *channels)
        begins_pause = not problem.told_ms or problem.kind is ProblemKind.ERROR_OUTPUT
        problem = replace(problem, told=told, told_ms=state.now_ms if begins_pause else problem.told_ms)
        for name in channels if state.level in rules.TEAM_ALERTS else ():  # in case the first notice is dropped
            problem = with_alias(problem, name, alias_for(state, name, problem))
        for name in channels if problem.kind is ProblemKind.FLAPPING else ():
            withdraw_past_failures(state, name, problem.subject)
        add_notices(state, NoticeKind.OPENED, problem, channels)
    elif channels := channels_to_remind(state, problem, state.now_ms):
        problem = replace(problem, told_ms=state.now_ms)
        add_notices(state, NoticeKind.REMINDER, problem, channels)
    state.problems[problem_id(problem.kind, problem.subject)] = problem


def close_problem(state: ClusterState, kind: ProblemKind, subject: str, *, why: str = "") -> None:
    """Close a problem. `why`: the reason, if the end is no all-clear. See `close_problems`."""
    if (problem := state.problems.get(problem_id(kind, subject))) is not None:
        close_problems(state, [problem], why, is_well=not why)


def close_problems(state: ClusterState, problems: Sequence[OpenAlert], why: str, *, is_well: bool) -> None:
    """Close problems of one subject together, and tell the channels that were notified of them.

    The notices are an all-clear only if `is_well` is set and the subject has no other problem. If a problem was brief
    (see BRIEF_MS) and none of its notices was sent yet, withdraw its notices instead.
    """
    for problem in problems:
        del state.problems[problem_id(problem.kind, problem.subject)]
    for problem in problems:
        is_brief = problem.kind in _CAN_BE_BRIEF and state.now_ms - problem.since_ms < BRIEF_MS
        if not problem.told or (is_brief and withdraw(state, problem)):
            continue
        if state.level not in rules.ALERT_OUTCOMES:
            add_notices(state, NoticeKind.RECOVERED, problem, problem.told)
        else:
            kind, reason = ending(state, problem, why, is_well=is_well)
            add_notices(state, kind, problem, problem.told, reason)


def forget_problems(state: ClusterState, job_key: str) -> None:
    """Drop the problems of a deleted job, and notify the channels that got notices of them."""
    _forget(state, sorted(OF_JOBS) if state.problems else (), job_key)  # the order of a set differs between members


def forget_node(state: ClusterState, name: str) -> None:
    """Drop the problems of a removed or renamed node, and notify the channels that got notices of them."""
    _forget(state, OF_NODES if state.problems else (), name)


def _forget(state: ClusterState, kinds: Iterable[ProblemKind], subject: str) -> None:
    for kind in kinds:
        problem = state.problems.pop(problem_id(kind, subject), None)
        if problem is not None and problem.told and not withdraw(state, problem):
            add_notices(state, NoticeKind.GONE, problem, problem.told)


def end_replaced_problems(state: ClusterState, restored: ClusterState) -> None:
    """Add notices to `restored` that end the problems which `state` has told, and which the snapshot does not have."""
    if state.level not in rules.ALERT_OUTCOMES:
        return
    told = [(problem, problem.told) for problem in state.problems.values()]
    for name, waiting in state.notices.items():  # the restore drops these notices
        over = [each for each in waiting.values() if each.kind not in (NoticeKind.OPENED, NoticeKind.REMINDER)]
        told += [(notice.problem, (name,)) for notice in over]
    for problem, channels in told:
        kept = restored.problems.get(problem_id(problem.kind, problem.subject))
        if kept is None or kept.since_ms != problem.since_ms:
            # Full channels are left out here, because `add_notices` would search their notices for each problem.
            with_room = [
                name
                for name in channels
                if name in restored.channels and has_room_for(restored, name, NoticeKind.ENDED)
            ]
            add_notices(restored, NoticeKind.ENDED, problem, with_room, coded("over_restored"))
