"""Whole nodes that leave their cluster at the same moment, as the old replicas of an update do."""

from __future__ import annotations

from dataclasses import replace

import pytest

from tests.sim.nodes.cluster import Cluster
from tests.sim.nodes.run import plan_of

# A killed node leaves coroutines that are never awaited.
pytestmark = pytest.mark.filterwarnings(
    "ignore:coroutine .* was never awaited", "ignore::pytest.PytestUnraisableExceptionWarning"
)


def started(members):
    cluster = Cluster(replace(plan_of(0, members=members, work="days"), latency_s=(0.0005, 0.0005)))
    for host in cluster.hosts.values():
        host.start()
    cluster.time.run(5)
    return cluster


def leave(host, has_successor=None):
    node = host.node
    host.process.loop.create_task(node._leave_cluster(has_successor))
    return node


@pytest.mark.parametrize("gap_s", [0.0, 0.015, 0.025, 0.035])
@pytest.mark.parametrize(("members", "leaving"), [(2, 2), (3, 3), (3, 2), (5, 5)])
def test_all_but_the_last_voter_are_removed(members, leaving, gap_s):
    """With a gap, each voter asks for its removal just after the one before it has made it the leader."""
    cluster, nodes = started(members), []
    for host in sorted(cluster.hosts.values(), key=lambda host: host is not cluster.leader())[:leaving]:
        nodes.append(leave(host))
        cluster.time.run(gap_s)
    cluster.time.run(10)
    assert sum(bool(node.membership.own.expelled) for node in nodes) == members - 1


def test_a_replica_does_not_give_up_while_the_other_voter_stalls(caplog):
    async def has_successor():
        return True

    cluster = started(2)
    leader = cluster.leader()
    leader.pause(12)
    node = leave(next(host for host in cluster.hosts.values() if host is not leader), has_successor)
    cluster.time.run(25)
    assert node.membership.own.expelled
    assert "cluster_not_left" not in caplog.messages
    assert len(leader.node.status.seats) == 1
