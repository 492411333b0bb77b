"""Decides whether a node is healthy for a job, from the results of the job's checks."""

from __future__ import annotations

from peercron.core.cluster_state import ClusterState
from peercron.core.model.health_checks import Check, FileProbe, Opinion
from peercron.core.model.jobs import Definition
from peercron.core.model.members import Member
from peercron.core.model.triggers import ProbeTrigger
from peercron.core.reasons import coded


def health_problem(state: ClusterState, definition: Definition, member: Member) -> str:
    """Return why the node is not healthy for the job, or "" if it is healthy.

    A node is healthy only after each check has its first result.
    """
    if not definition.checks:
        return ""
    uid = state.job_uids.get(definition.key, "")
    return next((reason for check in definition.checks if (reason := check_problem(state, uid, check, member))), "")


def check_problem(state: ClusterState, job_uid: str, check: Check, member: Member) -> str:
    """Return why the node does not pass the check, or "" if it passes."""
    results = results_of(state, job_uid, check, member.info.id)
    if not results:
        return coded("check_pending", check.name, member.info.name)
    against = {observer: opinion for observer, opinion in results.items() if not opinion.well}
    needed = 1 if not check.by_peers else failures_needed(check, len(results))
    if len(against) < needed:
        return ""
    detail = next(iter(against.values())).detail
    if check.by_peers:
        return coded("check_failed_for_peers", check.name, detail, len(against), len(results))
    return coded("check_failed", check.name, detail)


def failures_needed(check: Check, reporting: int) -> int:
    """Return how many observers must report a failure before the check fails.

    `reporting`: the number of observers that have a result.
    """
    return max(1, min(check.observers or reporting // 2 + 1, reporting))


def results_of(state: ClusterState, job_uid: str, check: Check, subject: str) -> dict[str, Opinion]:
    """Return each observer's result of the check. `subject` is the id of the member that is checked.

    In a check by peers, all members are observers. In other checks, the member checks itself. Observers without a
    result are left out.
    """
    results = state.health.get(job_uid, {})
    observers = state.members if check.by_peers else (subject,)
    found = ((observer, results.get((check.name, subject, observer))) for observer in observers)
    return {observer: opinion for observer, opinion in found if opinion is not None}


def is_probed_by_members(definition: Definition) -> bool:
    """Return whether the members probe the trigger of a job for workers. Only a file is probed on the workers."""
    trigger = definition.trigger
    return (
        bool(definition.workers)
        and isinstance(trigger, ProbeTrigger)
        and not isinstance(trigger.check.probe, FileProbe)
    )
