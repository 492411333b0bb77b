"""The notices that wait for each channel: adds them, and withdraws those that need not be sent any more."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from peercron.core import rules
from peercron.core.cluster_state import ClusterState
from peercron.core.limits import INCIDENT_ENDS_MAX
from peercron.core.model.alerts import ChannelKind, Notice, NoticeKind, OpenAlert, ProblemKind, incident_of, problem_id
from peercron.core.queries.alerts.recipients import has_room, kinds_open
from peercron.core.queries.alerts.teams import alias_for
from peercron.core.reasons import coded
from peercron.core.row_copies import replace

#: Identifies a problem: its kind, its subject, and the time at which it opened.
Begin = tuple[ProblemKind, str, int]


def add_notices(
    state: ClusterState, kind: NoticeKind, problem: OpenAlert, channels: Sequence[str], why: str = ""
) -> None:
    """Add a notice for each of these channels that still exists and has room.

    The end of error output is no news, as under cron. Only PagerDuty gets it, which must resolve its incident.
    """
    is_no_news = problem.kind is ProblemKind.ERROR_OUTPUT and kind not in (NoticeKind.OPENED, NoticeKind.REMINDER)
    for name in channels:
        channel = state.channels.get(name)
        if channel is None or (is_no_news and channel.kind is not ChannelKind.PAGERDUTY):
            continue
        if not has_room_for(state, name, kind):
            # If there is no room to report the end of a problem, do not report its beginning either.
            begun = waiting_notices(state, name).get(_begin_of(problem), ()) if kind is not NoticeKind.REMINDER else ()
            for number in begun:
                drop_notice(state, name, number)
            if not begun:
                note_drop(state, name, 1, coded("dropped_too_many"))
            continue
        waiting = state.notices.setdefault(name, {})
        # `channel.told` is the highest number of a sent or discarded notice. A new notice must not reuse such a number.
        number = max(channel.told, next(reversed(waiting), 0)) + 1
        waiting[number] = Notice(kind, problem, state.now_ms, str(why), dict(problem.aliases).get(name, ""))


def with_alias(problem: OpenAlert, channel: str, alias: str) -> OpenAlert:
    others = tuple([each for each in problem.aliases if each[0] != channel])
    aliases = (*others, (channel, alias)) if alias else others
    return problem if aliases == problem.aliases else replace(problem, aliases=aliases)


def settle_aliases(state: ClusterState, channel: str) -> None:
    """Settle the names under which a channel knows the problems that its new message opens.

    The channel or the subject may change hands later. The receiver must still get the end under the same name.
    """
    waiting, aliases = state.notices.get(channel, {}), {}
    for number, notice in waiting.items():
        incident = incident_of(notice.problem)
        if notice.kind is NoticeKind.OPENED and number <= state.channels[channel].sending:
            aliases[incident] = alias_for(state, channel, notice.problem)
            name = problem_id(notice.problem.kind, notice.problem.subject)
            if name in state.problems and incident_of(state.problems[name]) == incident:
                state.problems[name] = with_alias(state.problems[name], channel, aliases[incident])
        if aliases.get(incident, notice.alias) != notice.alias:
            waiting[number] = replace(notice, alias=aliases[incident])


def has_room_for(state: ClusterState, name: str, kind: NoticeKind) -> bool:
    """Return whether a channel takes a notice. The end of an incident at PagerDuty may exceed NOTICES_MAX."""
    if has_room(state, name):
        return True
    if state.level not in rules.ALERT_OUTCOMES or kind in (NoticeKind.OPENED, NoticeKind.REMINDER):
        return False
    return state.channels[name].kind is ChannelKind.PAGERDUTY and len(state.notices[name]) < INCIDENT_ENDS_MAX


def ending(state: ClusterState, problem: OpenAlert, why: str, *, is_well: bool) -> tuple[NoticeKind, str]:
    """Return the kind and the `why` of the notice about a problem that is over.

    It is an all-clear only if `is_well` is set and the subject has no other open problem.
    """
    others = kinds_open(state, problem)
    if others:
        why = why or coded("over_node_back" if problem.kind is ProblemKind.NODE_LOST else "over_gone")
        return NoticeKind.ENDED, coded("over_but_open", why, ", ".join(others))
    return (NoticeKind.RECOVERED if is_well else NoticeKind.ENDED), why


def revoke_all_clears(state: ClusterState, channel: str) -> None:
    """Take the all-clear out of each waiting notice whose subject has a new problem, also one that is not told."""
    waiting = state.notices.get(channel, {})
    for number, notice in waiting.items():
        if notice.kind is NoticeKind.RECOVERED and kinds_open(state, notice.problem):
            kind, why = ending(state, notice.problem, notice.why, is_well=True)
            waiting[number] = replace(notice, kind=kind, why=str(why))


def _begin_of(problem: OpenAlert) -> Begin:
    return problem.kind, problem.subject, problem.since_ms


def waiting_notices(state: ClusterState, channel: str) -> dict[Begin, list[int]]:
    """Return problem -> numbers of its waiting notices. Lists only problems whose OPENED notice is still waiting."""
    found: dict[Begin, list[int]] = {}
    for number, notice in state.notices.get(channel, {}).items():
        begin = _begin_of(notice.problem)
        if number > state.channels[channel].sending and (notice.kind is NoticeKind.OPENED or begin in found):
            found.setdefault(begin, []).append(number)
    return found


def withdraw(
    state: ClusterState, problem: OpenAlert, waiting: Mapping[str, Mapping[Begin, Sequence[int]]] | None = None
) -> bool:
    """Remove the waiting notices of a problem. If one was sent or is being sent, remove none and return False.

    `waiting`: the result of `waiting_notices` for each channel. A caller that withdraws the notices of many problems
    passes it, so that it is computed only once.
    """
    channels = [name for name in problem.told if name in state.channels]
    waiting = waiting if waiting is not None else {name: waiting_notices(state, name) for name in channels}
    found = {name: waiting[name].get(_begin_of(problem), ()) for name in channels}
    if not all(found.values()):
        return False
    for name, numbers in found.items():
        for number in numbers:
            drop_notice(state, name, number)
    return True


def withdraw_past_failures(state: ClusterState, channel: str, job_key: str) -> None:
    """Remove the unsent notices about failures of a job that are over. The notice that it is flapping says it all."""
    for (kind, subject, since_ms), numbers in waiting_notices(state, channel).items():
        if subject == job_key and kind in (ProblemKind.FAILED, ProblemKind.FLOW, ProblemKind.UNFINISHED):
            known = state.problems.get(problem_id(kind, subject))
            for number in numbers if known is None or known.since_ms != since_ms else ():
                drop_notice(state, channel, number)


def forget_told(state: ClusterState, channel: str, notice: Notice) -> None:
    """If the unsent `notice` is an OPENED notice, mark the channel as not yet notified of the problem."""
    name = problem_id(notice.problem.kind, notice.problem.subject)
    problem = state.problems.get(name)
    if problem is None or problem.since_ms != notice.problem.since_ms:
        return  # the problem of the notice has ended
    if notice.kind is NoticeKind.OPENED:
        told = tuple([each for each in problem.told if each != channel])
        state.problems[name] = replace(problem, told=told, told_ms=problem.told_ms if told else 0)


def note_drop(state: ClusterState, name: str, count: int, reason: str) -> None:
    """Record that a channel has lost `count` notices. The count is 0 for a digest."""
    channel = replace(state.channels[name], dropped=state.channels[name].dropped + count)
    has_reason = state.level in rules.ALERT_OUTCOMES
    state.channels[name] = replace(channel, dropped_ms=state.now_ms, drop_reason=str(reason)) if has_reason else channel


def note_rejection(state: ClusterState, channel: str, notice: Notice) -> None:
    """Record that a channel has not heard of an open problem, because it has rejected this notice."""
    name = problem_id(notice.problem.kind, notice.problem.subject)
    problem = state.problems.get(name)
    if problem is not None and problem.since_ms == notice.problem.since_ms and notice.kind is NoticeKind.OPENED:
        state.problems[name] = replace(problem, rejected_by=tuple(dict.fromkeys((*problem.rejected_by, channel))))


def forget_rejections(state: ClusterState, channel: str) -> None:
    """Mark a channel as not yet notified of the open problems whose notices it has rejected."""
    for name, problem in state.problems.items():
        if channel in problem.rejected_by:
            told = tuple([each for each in problem.told if each != channel])
            others = tuple([each for each in problem.rejected_by if each != channel])
            state.problems[name] = replace(problem, told=told, told_ms=problem.told_ms * bool(told), rejected_by=others)


def drop_notice(state: ClusterState, name: str, number: int) -> None:
    """Remove a notice from the queue of channel `name`, because the notice was sent or discarded."""
    waiting = state.notices[name]
    del waiting[number]
    state.channels[name] = replace(state.channels[name], told=max(number, state.channels[name].told))
    if not waiting:
        del state.notices[name]
