"""Rules of alerts: which channels get notices of a problem, and when."""

from __future__ import annotations

from typing import Final

from peercron.core import rules
from peercron.core.cluster_state import ClusterState
from peercron.core.limits import NOTICES_MAX
from peercron.core.model.alerts import FAILURE, OF_JOBS, OF_NODES, REPORTED, TOO_SLOW, OpenAlert, ProblemKind, Streak
from peercron.core.model.policies import Notify
from peercron.core.names import matches
from peercron.core.queries.alerts.error_output import has_news
from peercron.core.queries.alerts.expectations import breaches_in_a_row
from peercron.core.queries.alerts.stalled_jobs import WAITS_MS_MAX, held_up, is_by_calendar
from peercron.core.queries.alerts.streaks import problem_of
from peercron.core.queries.alerts.teams import channels_of_job, teams_of_problem
from peercron.core.queries.flows.jobs_of_flow import first_job
from peercron.core.row_copies import replace

#: Kinds of problems that stand for failures of runs. A channel hears of one failure through only one of them.
_OF_FAILURES: Final = (ProblemKind.FAILED, ProblemKind.FLOW, ProblemKind.FLAPPING)
#: Further kinds of problems of which a channel does not hear once it knows that the job is flapping.
_PART_OF_FLAPPING: Final = (ProblemKind.UNFINISHED, ProblemKind.LATE, ProblemKind.LONG, ProblemKind.FLOW_LATE)


def notify_of(state: ClusterState, kind: ProblemKind, subject: str) -> Notify:
    """Return the `notify` setting of the job that has the problem, with the channels that it stands for.

    If the problem is not about a job, return a setting with the channels of the cluster and of the problem's teams.
    """
    if kind not in OF_JOBS:
        teams = teams_of_problem(state, kind, subject) if state.level in rules.TEAM_ALERTS else ()
        of_teams = [name for team in teams for name in state.namespaces[team].channels]
        return Notify(tuple(dict.fromkeys((*state.cluster_alerts, *of_teams))))
    job = state.jobs.get(state.job_uids.get(subject, ""))
    return replace(job.definition.notify, to=channels_of_job(state, job.definition)) if job is not None else Notify()


def untold_channels(state: ClusterState, problem: OpenAlert, now_ms: int) -> tuple[str, ...]:
    """Return the channels that should get their first notice of a problem now.

    A channel that already has NOTICES_MAX pending notices is left out.
    """
    notify = notify_of(state, problem.kind, problem.subject)
    untold = [name for name in dict.fromkeys(notify.to) if name not in problem.told and name in state.channels]
    if not untold or problem.is_past or not _has_lasted(state, problem, notify.after, now_ms):
        return ()
    if is_silenced(state, problem.subject, now_ms):
        return ()
    informed = [*_informed_otherwise(state, problem), *silenced_by_teams(state, problem, now_ms)]
    return tuple([name for name in untold if name not in informed and has_room(state, name)])


def _has_lasted(state: ClusterState, problem: OpenAlert, after: int, now_ms: int) -> bool:
    """Return whether a problem has reached `notify.after`."""
    if state.level not in rules.ALERT_OUTCOMES:
        return problem.kind is not ProblemKind.FAILED or problem.count >= after
    if after == 1 or is_by_calendar(problem.reason):  # no slot will ever end such a stall
        return True
    if problem.kind is ProblemKind.FLAPPING:
        streak = state.streaks.get(state.job_uids[problem.subject]) or Streak()
        return any(FAILURE * after in each.replace(TOO_SLOW, FAILURE) for each in (streak.runs, streak.flows))
    return times_in_a_row(state, problem, now_ms) >= after


def times_in_a_row(state: ClusterState, problem: OpenAlert, now_ms: int) -> int:
    """Return how many runs, flows or slots in a row have had the problem.

    For the problems that the leader reports, the number grows without a command, so `OpenAlert.count` can be behind.
    """
    if state.level not in rules.ALERT_OUTCOMES or problem.kind not in REPORTED or problem.kind not in OF_JOBS:
        return problem.count
    job = state.jobs.get(state.job_uids.get(problem.subject, ""))
    if job is None:
        return problem.count
    if problem.kind is ProblemKind.STALLED:
        slots = held_up(state, job)[0] + (job.uid in state.live_runs)
        return max(problem.count, slots, 1 + (now_ms - problem.since_ms) // WAITS_MS_MAX)
    return max(problem.count, breaches_in_a_row(state, job, problem.kind, now_ms))


def _informed_otherwise(state: ClusterState, problem: OpenAlert) -> list[str]:
    """Return the channels that know of these failures through another problem.

    That is the flapping of the same job, the problem of the step that has failed a flow, or the problem of that flow.
    """
    if problem.kind in _PART_OF_FLAPPING:
        flapping = problem_of(state, ProblemKind.FLAPPING, problem.subject)
        return list(flapping.told) if flapping is not None else []
    if (
        state.level not in rules.ALERT_OUTCOMES
        or problem.kind not in _OF_FAILURES
        or problem.subject not in state.job_uids
    ):
        return []
    key, step = problem.subject, problem.step
    others = [problem_of(state, ProblemKind.FLAPPING, key)]
    if step:
        others += [problem_of(state, kind, step) for kind in (ProblemKind.FAILED, ProblemKind.FLAPPING)]
        if problem.kind is ProblemKind.FLAPPING and others[2] is None:
            others[1] = None  # a single failure of the step does not say that the flows are flapping
    elif state.jobs[state.job_uids[key]].definition.after:
        of_flows = [problem_of(state, kind, first_job(state, key)) for kind in _OF_FAILURES[1:]]
        others += [
            each
            for each in of_flows
            if each is not None and each.step == key and problem.kind in (ProblemKind.FAILED, each.kind)
        ]
    informed = [name for other in others if other is not None for name in other.told]
    if step and not problem_of(state, ProblemKind.FAILED, step) and state.job_uids[key] in state.live_flows:
        # The step has succeeded again, and its channels know. The flow that is under way will probably end the problem.
        informed += notify_of(state, ProblemKind.FAILED, step).to
    return informed


def channels_to_remind(state: ClusterState, problem: OpenAlert, now_ms: int) -> tuple[str, ...]:
    """Return the channels that should get a reminder of a problem now."""
    notify = notify_of(state, problem.kind, problem.subject)
    is_due = bool(problem.told and notify.remind_ms) and now_ms - problem.told_ms >= notify.remind_ms
    if problem.kind is ProblemKind.ERROR_OUTPUT:
        is_due = has_news(problem, now_ms)
    if not is_due or is_silenced(state, problem.subject, now_ms):
        return ()
    return tuple([name for name in problem.told if name in notify.to or state.level not in rules.ALERT_OUTCOMES])


def kinds_open(state: ClusterState, problem: OpenAlert) -> list[ProblemKind]:
    """Return the kinds of the open problems of the job, node, queue or cluster that has or had this problem."""
    kinds = sorted(OF_JOBS) if problem.kind in OF_JOBS else OF_NODES if problem.kind in OF_NODES else (problem.kind,)
    return [kind for kind in kinds if (found := problem_of(state, kind, problem.subject)) and not found.is_past]


def is_silenced(state: ClusterState, subject: str, now_ms: int) -> bool:
    """Return whether a silence stops the notices about this job, node or queue now."""
    return any(silence.until_ms > now_ms and matches(pattern, subject) for pattern, silence in state.silences.items())


def teams_that_silence(state: ClusterState, kind: ProblemKind, subject: str, now_ms: int) -> dict[str, int]:
    """Return the teams that have silenced their group or worker, as `shop/*` does, and until when."""
    found: dict[str, int] = {}
    for team in teams_of_problem(state, kind, subject) if state.silences and "/" not in subject else ():
        for pattern, silence in state.silences.items():
            if silence.until_ms > now_ms and pattern.startswith(f"{team}/") and matches(pattern, f"{team}/{subject}"):
                found[team] = max(found.get(team, 0), silence.until_ms)
    return found


def silenced_by_teams(state: ClusterState, problem: OpenAlert, now_ms: int) -> list[str]:
    """Return the channels of the teams that have silenced the problem, but none that others still need."""
    if state.level not in rules.TEAM_ALERTS:
        return []
    teams = teams_that_silence(state, problem.kind, problem.subject, now_ms)
    if not teams:
        return []
    others = [each for each in teams_of_problem(state, problem.kind, problem.subject) if each not in teams]
    needed = set(state.cluster_alerts).union(*[state.namespaces[team].channels for team in others])
    return [name for team in teams for name in state.namespaces[team].channels if name not in needed]


def has_room(state: ClusterState, channel: str) -> bool:
    return len(state.notices.get(channel, ())) < NOTICES_MAX
