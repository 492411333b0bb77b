"""The teams to which channels and problems belong. A team is a namespace with a row."""

from __future__ import annotations

from hashlib import blake2b

from peercron.core import rules
from peercron.core.cluster_state import ClusterState
from peercron.core.model.alerts import OF_GROUPS, OF_JOBS, OF_QUEUES, OpenAlert, ProblemKind
from peercron.core.model.jobs import Definition
from peercron.core.queries.namespaces import teams_of_group
from peercron.core.queries.nodes.workers import worker_named


def teams_of_channel(state: ClusterState, channel: str) -> frozenset[str]:
    return frozenset(name for name, row in state.namespaces.items() if channel in row.channels)


def channels_of_job(state: ClusterState, definition: Definition) -> tuple[str, ...]:
    """Return the channels that hear of a job's problems: its own if one exists, else its team's, else the cluster's."""
    own = definition.notify.to
    if state.level not in rules.DEFAULT_CHANNELS or definition.notify.is_quiet:
        return own
    team = state.namespaces.get(definition.namespace)
    for names in (own, team.channels if team is not None else ()):
        if any(name in state.channels for name in names):
            return names
    return state.cluster_alerts


def teams_of_problem(state: ClusterState, kind: ProblemKind, subject: str) -> list[str]:
    """Return the teams whose job, queue, token, group or worker has the problem, in the order of their names."""
    if kind in OF_JOBS or kind in OF_QUEUES or (kind is ProblemKind.TOKEN_EXPIRES and "/" in subject):
        namespace = subject.partition("/")[0]
        return [namespace] if namespace in state.namespaces else []
    if kind in OF_GROUPS:
        return teams_of_group(state, subject)
    worker = worker_named(state, subject) if kind is ProblemKind.REPEATS else None
    return teams_of_group(state, worker.group) if worker is not None else []


def alias_for(state: ClusterState, channel: str, problem: OpenAlert) -> str:
    """Return the name that a channel gets in place of the problem's first subject, or "" if it may see that."""
    teams, names = teams_of_channel(state, channel), (problem.first_subject or problem.subject, problem.subject)
    if not teams:
        return ""
    first, present = [teams_of_problem(state, problem.kind, name) for name in names]
    if teams.intersection(first) or not (first or present):
        return ""
    is_seen = teams.intersection(present) or not present
    return problem.subject if is_seen else blake2b(names[0].encode(), digest_size=8).hexdigest()
