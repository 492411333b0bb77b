"""Health checks: which of them this member must run, on itself and on its peers."""

from __future__ import annotations

from peercron.core.cluster_state import ClusterState
from peercron.core.model.health_checks import TRIGGER_CHECK, Check
from peercron.core.placement.eligibility import may_probe
from peercron.core.queries.jobs.jobs_by_topic import CHECKED
from peercron.core.struct_rows import as_struct


@as_struct
class AssignedCheck:
    """One check of a job, against one node."""

    job_uid: str
    check: Check
    #: Member id and address ("host:port") of the node to check.
    subject: str
    address: str
    #: See `Definition.awaits_file`.
    awaits_file: bool = False


def assigned_checks(state: ClusterState, me: str) -> list[AssignedCheck]:
    """Return the checks that this member runs.

    Every member that may run a job runs the job's checks on itself. If a check is by peers (`Check.by_peers`), every
    member also runs this check on all other members that may run the job. For a job with `workers`, the members only
    probe the endpoint or the URL of its trigger.
    """
    found: list[AssignedCheck] = []
    for uid in state.listening.get(CHECKED, ()):
        definition = state.jobs[uid].definition
        subjects = [member for member in state.members.values() if may_probe(state, member, definition)]
        checks = [check for check in definition.watched if check.name == TRIGGER_CHECK or not definition.workers]
        found += [
            AssignedCheck(uid, check, member.info.id, member.info.address, definition.awaits_file(check))
            for check in checks
            for member in subjects
            if check.by_peers or member.info.id == me
        ]
    return found
