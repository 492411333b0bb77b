"""A replica calls the new replicas and waits for a successor, so that its cluster outlives an update."""

import asyncio
from types import SimpleNamespace

import pytest

from peercron.core.cluster_state import ClusterState
from peercron.core.model.members import Role, Seat
from peercron.daemon.recovery import replicas
from peercron.node.membership.bootstrap import Member, Waiting


def replica_of(*voters, leader="a"):
    node = SimpleNamespace(
        member_id="a",
        settings=SimpleNamespace(self_address="a:1", data_dir="data"),
        status=SimpleNamespace(seats=[Seat(name, name, f"{name}:1", Role.VOTER) for name in voters]),
        leadership=SimpleNamespace(leader=leader),
        machine=SimpleNamespace(state=ClusterState()),
        clock=SimpleNamespace(monotonic=lambda: 100.0),
        hurry=asyncio.Event(),
    )
    return replicas.Replica(node, ("app:1",), None)


async def test_a_replica_whose_jobs_took_all_its_time_still_tries_once_to_leave(caplog):
    replica = replica_of("a", "b")
    assert await replica.wait_for_successor(began_s=0)
    assert not await replica.wait_for_successor(began_s=0)
    assert caplog.messages == []


async def test_only_the_last_voter_says_that_data_is_lost(caplog):
    assert not await replica_of("a").wait_for_successor(began_s=0)
    assert caplog.messages == ["cluster_not_handed_over"]


@pytest.mark.parametrize(
    ("leader", "listed", "expected"),
    [
        ("a", ["new:1"], ["new:1"] * 3),
        (None, ["new:1"], []),
        ("b", ["new:1"], []),
        ("a", ["b:1", "new:1"], []),
        ("a", ["alias:1"], ["alias:1"]),
    ],
)
async def test_new_replicas_are_called_only_while_dns_shows_them_no_member(monkeypatch, leader, listed, expected):
    called = []

    async def listed_addresses(_):
        return listed

    async def look_at(addresses, *_):
        called.extend(addresses)
        return {each: Waiting(1) if each == "new:1" else Member((), had_leader=True) for each in addresses}

    monkeypatch.setattr(replicas, "listed_addresses", listed_addresses)
    monkeypatch.setattr(replicas, "look_at", look_at)
    replica = replica_of("a", "b", leader=leader)
    for _ in range(3):
        await replica._call_if_hidden()
        replica._node.leadership.leader = None
    assert called == expected
