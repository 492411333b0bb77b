"""Marks the advice that a team cannot follow with its own scopes."""

from __future__ import annotations

from peercron.core.cluster_state import ClusterState
from peercron.core.queries.namespaces import namespace_of_resource


def whom_to_ask(state: ClusterState, job_key: str, resource: str = "") -> str:
    """Return the end of a sentence that advises a command for this job, or "" if its team needs no help.

    `resource`: the pool or calendar that the command changes; "" for a channel or a token. The job decides, and not the
    reader, because a team's CI plans with fewer scopes than it applies with.
    """
    team = job_key.partition("/")[0]
    return " (ask an administrator)" if team in state.namespaces and namespace_of_resource(resource) != team else ""
