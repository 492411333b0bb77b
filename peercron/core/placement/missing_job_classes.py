"""Missing classes: which nodes have reported that they lack the Python class of a job.

A node without the class refuses the attempt, which does not count as a failure. Later runs of the job avoid this
node. If all nodes lack the class, later runs try them anyway, because the class may have been installed meanwhile.
The mark ends with the node's session, when the node imports its modules again, and when a run of the class
succeeds there.

Once a node has refused a run, it gets that same run again only in a new session.

A missing container engine is treated like a missing class.
"""

from __future__ import annotations

from collections.abc import Sequence

from peercron.core.cluster_state import ClusterState
from peercron.core.limits import LACKING_KEPT
from peercron.core.model.jobs import Definition
from peercron.core.model.members import Member
from peercron.core.model.runs import AttemptState, Run
from peercron.core.model.task_kinds import ClassTask, CommandTask, Engine
from peercron.core.placement.edited_jobs import definition_for_placement
from peercron.core.placement.eligibility import is_candidate
from peercron.core.queries.nodes.member_names_and_sessions import find_node
from peercron.core.queries.nodes.workers import each_node_for
from peercron.core.reasons import coded, joined


def target_of(definition: Definition) -> str:
    """Return what a node needs for the job: its class as "module:Class", its container engine, or ""."""
    task = definition.task
    if isinstance(task, CommandTask) and task.container is not None:
        return "podman or docker" if task.container.engine is Engine.ANY else task.container.engine.value
    return task.target if isinstance(task, ClassTask) else ""


def lacks(state: ClusterState, definition: Definition, member: Member) -> bool:
    """Return whether the member has reported in its open session that it lacks the job's class."""
    return target_of(definition) in state.lacking.get(member.info.id, ())


def add_missing_class(reports: Sequence[str], target: str) -> tuple[str, ...]:
    """Add `target` to the classes that a member has reported as missing. Only the last LACKING_KEPT are kept."""
    return (*[each for each in reports if each != target], target)[-LACKING_KEPT:]


def refused(run: Run, member: Member) -> bool:
    """Return whether the member, in its current session, has refused the run."""
    return any(
        attempt.state is AttemptState.REFUSED and (attempt.member, attempt.session) == (member.info.id, member.session)
        for attempt in run.attempts
    )


def untried_members(
    state: ClusterState, definition: Definition, run: Run, candidates: Sequence[Member]
) -> Sequence[Member]:
    """Return the candidates that have not refused the run.

    Candidates that are known to lack the job's class are left out too, unless that would leave no candidate.
    """
    if not run.attempts and not state.lacking:
        return candidates
    untried = [member for member in candidates if not refused(run, member)]
    return [member for member in untried if not lacks(state, definition, member)] or untried


def class_missing_everywhere(state: ClusterState, definition: Definition, run: Run) -> str:
    """Return the reason for failing the run if all candidates have refused it. Otherwise return an empty string.

    Drained and offline members count as candidates, so the run does not fail before they have refused it too.
    """
    last = run.attempts[-1] if run.attempts else None
    if last is None or last.state is not AttemptState.REFUSED:
        return ""
    now = definition_for_placement(state, state.jobs[run.job_uid], run)
    pinned = find_node(state, run.member)
    nodes = [pinned] if pinned is not None and is_candidate(state, now, pinned) else each_node_for(state, now)
    if not all(refused(run, member) for member in nodes if is_candidate(state, now, member)):
        return ""
    reports = {attempt.member: attempt.reason for attempt in run.attempts if attempt.state is AttemptState.REFUSED}
    names = {member_id: node.info.name for member_id in reports if (node := find_node(state, member_id))}
    each = joined(coded("labelled", names.get(member_id, member_id), reason) for member_id, reason in reports.items())
    target = target_of(definition)
    return coded("class_missing", target, each) if target else coded("task_missing", each)
