"""Nodes that break one rule against an operator's mistakes. Each is named after what it does wrong."""

from __future__ import annotations

from typing import Any

from peercron.consensus.replica import Replica
from peercron.core.apply.members import raft_configuration
from peercron.core.apply.restores import snapshot_restore
from peercron.core.cluster_state import ClusterState
from peercron.node import Node
from peercron.node.leader.planning import Planning
from peercron.worker import voter_search, worker
from tests.sim.nodes.mutants import Mutant, instead
from tests.sim.nodes.operator import scenes

ask_connected, disconnect_attempts = voter_search.VoterSearch._ask_connected, snapshot_restore.disconnect_attempts


async def says_nothing(*_: Any) -> None:
    """Send no last report."""


async def waits_for_each_address(self: voter_search.VoterSearch, search: Any, _: float | None) -> Any:
    return await ask_connected(self, search, None)


def loses_all(restored: ClusterState, *old_nodes: Any) -> list[str]:
    disconnect_attempts(restored, *old_nodes)
    return [run_id for held in restored.live_attempts.values() for run_id in held]


MUTANTS: dict[str, Mutant] = {
    "leads without a session": Mutant(
        instead(Replica, "set_unfit", lambda *_: None), scenes.a_voter_with_a_copied_name_is_made_leader, "no progress"
    ),
    "is healthy without a session": Mutant(
        instead(Planning, "_of_session", lambda _: None), scenes.all_voters_get_other_names, "healthy without planning"
    ),
    "tries dead addresses in turn": Mutant(
        instead(voter_search.VoterSearch, "_ask_connected", waits_for_each_address),
        scenes.a_voter_stops_behind_dead_addresses,
        "ended by a stop",
    ),
    "exits as a member without a report": Mutant(
        instead(Node, "_send_last_report", says_nothing), scenes.a_busy_voter_is_removed, "blocked by a removal"
    ),
    "exits as a worker without a report": Mutant(
        instead(worker, "send_last_report", says_nothing), scenes.a_busy_worker_is_removed, "blocked by a removal"
    ),
    "awaits no worker after a recovery": Mutant(
        instead(raft_configuration, "await_workers", lambda _: None), scenes.a_survivor_has_missed_a_run, "overlap"
    ),
    "awaits no worker after a restore": Mutant(
        instead(snapshot_restore, "await_workers", lambda _: None), scenes.a_backup_has_missed_a_run, "overlap"
    ),
    "loses the attempts of a snapshot": Mutant(
        instead(snapshot_restore, "disconnect_attempts", loses_all), scenes.a_backup_has_a_patient_run, "two attempts"
    ),
}
