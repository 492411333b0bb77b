"""Nodes that break one rule against an operator's mistakes. Each is named after what it does wrong."""

from __future__ import annotations

from typing import Any

from peercron.consensus.replica import Replica
from peercron.core.apply import raft_configuration, snapshot_restore
from peercron.core.cluster_state import ClusterState
from peercron.node import Node
from peercron.node.planning import Planning
from peercron.worker import voter_search, worker
from tests.sim.nodes.mutants import Broken, instead

ask_connected, disconnect_attempts = voter_search.VoterSearch._ask_connected, snapshot_restore.disconnect_attempts


async def says_nothing(*_: Any) -> None:
    """Send no last report."""


async def waits_for_each_address(self: voter_search.VoterSearch, search: Any, _: float | None) -> Any:
    return await ask_connected(self, search, None)


def loses_all(restored: ClusterState, *old_nodes: Any) -> list[str]:
    disconnect_attempts(restored, *old_nodes)
    return [run_id for held in restored.live_attempts.values() for run_id in held]


MUTANTS: dict[str, Broken] = {
    "leads without a session": instead(Replica, "set_unfit", lambda *_: None),
    "is healthy without a session": instead(Planning, "_of_session", lambda _: None),
    "tries dead addresses in turn": instead(voter_search.VoterSearch, "_ask_connected", waits_for_each_address),
    "exits as a member without a report": instead(Node, "_send_last_report", says_nothing),
    "exits as a worker without a report": instead(worker, "send_last_report", says_nothing),
    "awaits no worker after a recovery": instead(raft_configuration, "await_workers", lambda _: None),
    "awaits no worker after a restore": instead(snapshot_restore, "await_workers", lambda _: None),
    "loses the attempts of a snapshot": instead(snapshot_restore, "disconnect_attempts", loses_all),
}
