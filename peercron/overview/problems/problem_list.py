"""Makes the one list of problems from a node's state and history. See `peercron.views.problems`."""

from __future__ import annotations

import sqlite3
from collections.abc import Sequence
from typing import Final, NamedTuple

from peercron.access.sight import sight_of
from peercron.core.cluster_state import ClusterState
from peercron.core.model.alerts import ProblemKind
from peercron.doctor.cluster.members import lacks_spare
from peercron.errors import Refused
from peercron.formats.api.repairs import ClusterVerdict
from peercron.formats.wire.secret_keys import has_scrypt
from peercron.node.assignments.secrets import unreadable_secrets
from peercron.node.history.queries import incidents
from peercron.node.history.slot_outcomes import open_troubles, unfinished_slots
from peercron.node.membership.cluster_status import HEALTHY
from peercron.node.port import NodePort
from peercron.system.cooperative_iteration import in_parts, iterate_cooperatively
from peercron.views.problems.problem import ListedProblem, verdict_of
from peercron.views.problems.problem_list import (
    Past,
    list_problems,
    problem_of_planning,
    problem_of_time,
    with_running_members,
    with_time_ahead,
)
from peercron.views.problems.unreadable_secrets import problem_of_secrets

#: Maximum number of problems of failed and missed slots that the history gives, and of those of unfinished flows.
TROUBLES_MAX: Final = 200
#: Maximum number of incidents that the list takes into account.
INCIDENTS_MAX: Final = 1_000


class ProblemList(NamedTuple):
    problems: list[ListedProblem]
    #: The start of the period whose slots the list has. Open alerts are in the list however old they are.
    since_ms: int
    #: True: the history has more than TROUBLES_MAX.
    is_cut: bool = False
    #: Why the node cannot read its history. Then the list has only what the state knows.
    history_error: str = ""


async def problems_of(node: NodePort, slow: Sequence[str], since_ms: int, now_ms: int) -> ProblemList:
    """Return all problems. `slow`: ids of the runs that take much longer than usual."""
    in_flows = await _jobs_in_flows(node.state)

    def question(connection: sqlite3.Connection) -> tuple[Past, bool]:
        troubles = open_troubles(connection, since_ms, now_ms, TROUBLES_MAX + 1)
        skipped, failed = unfinished_slots(connection, since_ms, now_ms, in_flows, TROUBLES_MAX + 1)
        happened = incidents(connection, since_ms, now_ms, INCIDENTS_MAX)[::-1]
        past = Past(troubles[:TROUBLES_MAX], skipped[:TROUBLES_MAX], failed, happened, slow)
        return past, max(len(troubles), len(skipped)) > TROUBLES_MAX

    try:
        (past, is_cut), history_error = await node.history.ask(question), ""
    except Refused as refused:
        past, is_cut, history_error = Past(slow_runs=slow), False, str(refused)
    status = node.status()
    ahead_ms = status.get("time_ahead_ms", 0)
    clock_ms = node.state.now_ms - ahead_ms if ahead_ms else now_ms
    found = iterate_cooperatively(list_problems(node.state, past, now_ms, now_ms - clock_ms))
    running = {member["name"] for member in status["members"] if member["state"] in HEALTHY}
    # The alert ends only when its cause has been gone for a while. Until then it would contradict the status.
    over = () if status["leader"] is None or lacks_spare(status) else (ProblemKind.NO_SPARE,)
    problems = [
        with_running_members(each, running) async for each in found if each is not None and each.kind not in over
    ]
    if unreadable := await unreadable_secrets(node.state, node.settings.secrets):
        problems.append(problem_of_secrets(node.settings.cluster, unreadable, now_ms, has_scrypt=has_scrypt()))
    if stop := node.planning_stop():
        problems.append(problem_of_planning(node.settings.cluster, stop, now_ms))
    if ahead_ms:
        of_time = problem_of_time(node.settings.cluster, ahead_ms, now_ms)
        problems = [with_time_ahead(each, of_time, clock_ms) async for each in iterate_cooperatively(problems)]
        problems.append(of_time)
    return ProblemList(problems, since_ms, is_cut, history_error)


async def verdict_for(node: NodePort, found: ProblemList) -> ClusterVerdict:
    """Return how the cluster is doing, as this node sees it."""
    samples = {
        each.kind: each async for each in iterate_cooperatively(found.problems) if each.is_open and not each.is_mild
    }
    status = node.status()
    are_well = status["healthy"] and not node.state.awaited_grace_ms
    return verdict_of(samples.values(), has_leader=status["leader"] is not None, members_are_well=are_well)


async def _jobs_in_flows(state: ClusterState) -> list[str]:
    """Return the keys of the jobs that run before or after other jobs."""
    keys = dict[str, None]()
    async for part in iterate_cooperatively(in_parts(state.followers)):
        keys |= dict.fromkeys(part)
        keys |= dict.fromkeys([state.jobs[uid].key for key in part for uid in state.followers.get(key, ())])
    if not sight_of(state).is_whole:  # the job before one of them may be foreign
        keys |= {
            job.key: None async for job in iterate_cooperatively(list(state.jobs.values())) if job.definition.after
        }
    return list(keys)
