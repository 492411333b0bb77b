"""Leases in a simulated cluster: they end in time, but only when their holders already count them as lost."""

from __future__ import annotations

import pytest

from peercron.core.commands.leases import OpenClient
from peercron.core.commands.shared_state import PutKey
from peercron.errors import NoLeader, Refused
from peercron.node import NodeApi
from tests.sim.nodes.clients import Request, write
from tests.sim.nodes.faultless_cluster import QuietCluster

# A killed node leaves coroutines that are never awaited.
pytestmark = pytest.mark.filterwarnings(
    "ignore:coroutine .* was never awaited", "ignore::pytest.PytestUnraisableExceptionWarning"
)
TTL_S = 5
#: The leader ends a lease up to this much later than the holder gives it up. The leader waits a little longer because
#: clocks may run at different speeds, and it checks the leases only at intervals.
LATE_S = 0.5


def renewal(lease: int) -> Request:
    async def renew(node: NodeApi) -> int:
        return await node.renew(lease, 3.0)

    return renew


def test_a_lease_that_is_not_renewed_ends_after_its_lifetime() -> None:
    quiet = QuietCluster()
    client = quiet.ask(quiet.followers[0], write(OpenClient("worker", TTL_S * 1_000)))
    granted_s = quiet.cluster.time.now_s
    state = quiet.api(quiet.leader).state
    quiet.run(TTL_S - 1)
    assert client in state.leases
    assert quiet.ask(quiet.followers[1], renewal(client)) == TTL_S * 1_000
    renewed_s = quiet.cluster.time.now_s
    quiet.run(TTL_S - 0.2)
    assert client in state.leases, f"granted at {granted_s}, and renewed at {renewed_s}"
    quiet.run(LATE_S)
    assert client not in state.leases
    with pytest.raises(Refused, match="has ended") as refused:
        quiet.ask(quiet.followers[0], renewal(client))
    assert refused.value.code == "stale_token"


def test_a_new_leader_gives_each_lease_its_whole_lifetime() -> None:
    """The new leader may not know the renewals that the former leader confirmed."""
    quiet = QuietCluster()
    quiet.ask(quiet.leader, write(PutKey("default", "k", b"1", ttl_ms=TTL_S * 1_000)))
    quiet.run(TTL_S - 1)
    quiet.leader.kill()
    while quiet.cluster.leader() is None:
        quiet.run(0.1)
    state = quiet.api(quiet.leader).state
    quiet.run(TTL_S - 0.2)
    assert len(state.keys["default"]) == 1
    quiet.run(2 * LATE_S)
    assert len(state.keys.get("default", {})) == 0


def test_without_a_leader_no_lease_is_renewed() -> None:
    quiet = QuietCluster()
    alone, other = quiet.followers
    client = quiet.ask(alone, write(OpenClient("worker", 60_000)))
    quiet.leader.kill()
    other.kill()
    quiet.run(10)
    with pytest.raises(NoLeader):
        quiet.ask(alone, renewal(client))
