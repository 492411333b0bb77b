"""Findings on open problems, and on alert channels that fail or do not exist."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Final

from peercron.core.cluster_state import ClusterState
from peercron.core.model.alerts import Problem, ProblemKind
from peercron.core.model.jobs import Job
from peercron.core.names import short_name
from peercron.core.queries.runs import find_run
from peercron.core.queries.stalled_jobs import is_by_calendar
from peercron.core.reasons import words
from peercron.units import counted, span
from peercron.views.doctor.finding import Finding, warning
from peercron.views.flow_repairs import repair_of_slot

#: A dropped alert is reported for this long, so that it is still seen after a weekend.
DROP_SHOWN_MS: Final = 3 * 86_400_000
#: The kinds of job problems that this module reports, each with its value for `Finding.check`. `doctor.jobs` and
#: `doctor.flows` report the remaining kinds.
_CHECKS: Final = {
    ProblemKind.FLOW: "flow_failed",
    ProblemKind.LATE: "run_late",
    ProblemKind.LONG: "run_long",
    ProblemKind.NO_SUCCESS: "job_without_success",
    ProblemKind.STALLED: "job_stalled",
    ProblemKind.FLAPPING: "job_flapping",
    ProblemKind.UNFINISHED: "flow_unfinished",
}


#: Kind of host problem -> its `Finding.check`. Only the node on that host can detect such a problem.
_CHECKS_OF_HOSTS: Final = {
    ProblemKind.CLOCK: "clock_off",
    ProblemKind.DISK: "disk_full",
    ProblemKind.CERTIFICATE: "certificate_expires",
}


def of_problems(state: ClusterState, problems: Iterable[Problem], here: str, now_ms: int) -> Iterator[Finding]:
    """Yield findings on open problems of jobs and of other nodes' hosts.

    `here` is the name of this node. Problems of its own host are left out, because they are checked elsewhere.
    """
    for problem in problems:
        job = state.jobs.get(state.job_uids.get(problem.subject, ""))
        if problem.kind in _CHECKS_OF_HOSTS and problem.subject != here:
            name = problem.subject
            advice = f"run `peercron doctor --addr` with the address of {name}"
            yield warning(_CHECKS_OF_HOSTS[problem.kind], f"node {name}", words(problem.reason), advice)
        if problem.kind in _CHECKS and job is not None and not is_by_calendar(problem.reason):  # see `calendars`
            run = find_run(state, problem.run_id) if problem.kind is ProblemKind.FLOW else None
            step = f"the flow failed in {short_name(run.job_key)}: " if run is not None else ""
            what = f"{step}{words(problem.reason)}, first noticed {span(now_ms - problem.since_ms)} ago"
            yield warning(_CHECKS[problem.kind], f"job {job.key}", what, _advice(state, job, problem))


def _advice(state: ClusterState, job: Job, problem: Problem) -> str:
    """Return the command that repairs or explains a problem."""
    run = find_run(state, problem.run_id) if problem.kind is ProblemKind.FLOW else None
    if run is not None:
        return f"peercron flow retry {run.flow}"
    if problem.kind is ProblemKind.UNFINISHED and problem.step in state.job_uids:
        return repair_of_slot(state, problem.step, problem.slot_ms)
    if problem.kind is ProblemKind.FLAPPING:
        return f"peercron run show {problem.run_id}"
    return f"peercron job explain {short_name(job.key)}"


def of_channels(state: ClusterState, now_ms: int) -> Iterator[Finding]:
    """Yield a finding for each channel whose last message could not be sent, or that has lately dropped one."""
    for name, channel in tuple(state.channels.items()):
        advice = f"peercron channel test {name} sends a test message and shows the answer"
        if channel.failing_since_ms:
            waiting, failing = len(state.notices.get(name, {})), span(now_ms - channel.failing_since_ms)
            dropped = f", {channel.dropped} dropped" if channel.dropped else ""
            what = f"not reached for {failing}, {counted(waiting, 'notice')} waiting{dropped}: {channel.error}"
            yield warning("channel_failing", f"channel {name}", what, advice)
        elif channel.dropped_ms and now_ms - channel.dropped_ms < DROP_SHOWN_MS:
            ago, in_all = span(now_ms - channel.dropped_ms), f" ({counted(channel.dropped, 'notice')} in all)"
            what = f"an alert was dropped {ago} ago{in_all * bool(channel.dropped)}: {words(channel.drop_reason)}"
            advice = f"peercron alert list shows the open problems; after `peercron channel set {name} …` it gets them"
            yield warning("alerts_dropped", f"channel {name}", what, advice)


def of_missing_channels(state: ClusterState) -> Iterator[Finding | None]:
    """Yield a finding for each channel that jobs use although it does not exist.

    Also yields None once per job, so that the caller can let other work run during a long search.
    """
    jobs: dict[str, list[str]] = {}
    for job in tuple(state.jobs.values()):
        yield None
        for name in job.definition.notify.to:
            if name not in state.channels:
                jobs.setdefault(name, []).append(short_name(job.key))
    for name, users in jobs.items():
        more = f" and {counted(len(users) - 1, 'more job')}" if len(users) > 1 else ""
        what = f"this channel does not exist, so alerts about {users[0]}{more} are not sent there"
        yield warning("channel_missing", f"channel {name}", what, f"peercron channel set {name} creates it")
