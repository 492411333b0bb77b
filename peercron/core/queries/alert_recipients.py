"""Rules of alerts: which channels get notices of a problem, and when."""

from __future__ import annotations

from peercron.core.cluster_state import ClusterState
from peercron.core.limits import NOTICES_MAX
from peercron.core.model.alerts import OF_JOBS, Problem, ProblemKind
from peercron.core.model.policies import NOBODY, Notify
from peercron.core.names import matches


def notify_of(state: ClusterState, kind: ProblemKind, subject: str) -> Notify:
    """Return the `notify` setting of the job that has the problem.

    If the problem is not about a job, return a setting with the channels of the cluster.
    """
    if kind not in OF_JOBS:
        return Notify(state.cluster_alerts)
    job = state.jobs.get(state.job_uids.get(subject, ""))
    return job.definition.notify if job is not None else NOBODY


def untold_channels(state: ClusterState, problem: Problem, now_ms: int) -> tuple[str, ...]:
    """Return the channels that should get their first notice of a problem now.

    A channel that already has NOTICES_MAX pending notices is left out.
    """
    notify = notify_of(state, problem.kind, problem.subject)
    needed = notify.after if problem.kind is ProblemKind.FAILED else 1
    if problem.count < needed or is_silenced(state, problem.subject, now_ms):
        return ()
    return tuple(
        [
            name
            for name in dict.fromkeys(notify.to)
            if name in state.channels and name not in problem.told and has_room(state, name)
        ]
    )


def is_reminder_due(state: ClusterState, problem: Problem, now_ms: int) -> bool:
    """Return whether the channels that got a notice of a problem should get a reminder now."""
    remind_ms = notify_of(state, problem.kind, problem.subject).remind_ms
    is_due = bool(problem.told and remind_ms) and now_ms - problem.told_ms >= remind_ms
    return is_due and not is_silenced(state, problem.subject, now_ms)


def is_silenced(state: ClusterState, subject: str, now_ms: int) -> bool:
    """Return whether a silence stops the notices about this job, node or queue now."""
    return any(silence.until_ms > now_ms and matches(pattern, subject) for pattern, silence in state.silences.items())


def has_room(state: ClusterState, channel: str) -> bool:
    return len(state.notices.get(channel, ())) < NOTICES_MAX
