"""Which version of a Python module defines its jobs: the newest one that any node has, also a node that is down.

Code carries no date, so versions are ordered by their deployment. A version is deployed when the cluster first sees it.
A known version is deployed again, as a rollback, when a node gives up a newer one for it, or when no node has a newer
one any more. A node that merely starts does neither.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from itertools import islice

from peercron.core import rules
from peercron.core.cluster_state import ClusterState
from peercron.core.commands.members import ReportCode
from peercron.core.limits import NODE_MODULES_MAX
from peercron.core.queries.nodes.member_names_and_sessions import find_node


def version_key(owner: str, digest: str) -> str:
    return f"{owner} {digest}"


def code_report(
    state: ClusterState, node_id: str, digests: Mapping[str, str], undeployed: Collection[str] = ()
) -> ReportCode | None:
    """Return the command that tells the cluster about a node's modules, or None if it knows all.

    `digests` has the digest of each module by the owner of its jobs, or "" if the import has failed. The versions of
    the owners in `undeployed` are not deployed, even if the cluster has never seen them.
    """
    if state.level not in rules.CODE_VERSIONS or find_node(state, node_id) is None:
        return None
    before = dict(state.node_code.get(node_id, ()))
    found = ((owner, digest or before.get(owner, "")) for owner, digest in digests.items())
    modules = dict(islice(((owner, digest) for owner, digest in found if digest), NODE_MODULES_MAX))
    deployed = [
        owner
        for owner, digest in modules.items()
        if digests[owner] and owner not in undeployed and _is_deployed(state, node_id, owner, digest)
    ]
    return ReportCode(node_id, tuple(modules.items()), tuple(deployed)) if deployed or modules != before else None


def _is_deployed(state: ClusterState, node_id: str, owner: str, digest: str) -> bool:
    earlier, rank = _digest_on(state, node_id, owner), _rank(state, owner, digest)
    if rank and rank == _newest_rank(state, owner):
        return False
    if earlier != digest and (not rank or _rank(state, owner, earlier) > rank):
        return True
    return not _nodes_above(state, node_id, owner, rank)


def newer_nodes(state: ClusterState, node_id: str, owner: str, other: str = "") -> list[str]:
    """Return the names of the nodes with a newer version of a module than this node has. Empty: its version counts.

    With `other`, return those whose version of that module is newer than this node's version of the first one.
    """
    if not (digest := _digest_on(state, node_id, owner)):
        return []
    rank = _rank(state, owner, digest)
    return _nodes_above(state, node_id, other or owner, rank) if rank < _newest_rank(state, other or owner) else []


def _nodes_above(state: ClusterState, node_id: str, owner: str, rank: int) -> list[str]:
    above = (each for each in state.node_code if _rank(state, owner, _digest_on(state, each, owner)) > rank)
    return sorted(node.info.name for each in above if each != node_id and (node := find_node(state, each)))


def _digest_on(state: ClusterState, node_id: str, owner: str) -> str:
    return next((digest for each, digest in state.node_code.get(node_id, ()) if each == owner), "")


def _rank(state: ClusterState, owner: str, digest: str) -> int:
    """Return a number that is higher for a newer version. 0: the version was never deployed."""
    return state.code_versions.get(version_key(owner, digest), 0)


def _newest_rank(state: ClusterState, owner: str) -> int:
    prefix = version_key(owner, "")
    return max([rank for key, rank in state.code_versions.items() if key.startswith(prefix)], default=0)
