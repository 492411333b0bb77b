"""The nodes of a simulated cluster report their state, and answer requests while there is no leader."""

from __future__ import annotations

import pytest

from peercron.core.commands.shared_state import PutKey
from peercron.errors import NoLeader
from peercron.node import NodeApi
from tests.sim.nodes.clients import write
from tests.sim.nodes.faultless_cluster import QuietCluster

#: Written out instead of imported, so that these tests fail if the code changes a value.
SEND_EVERY_S = 2.0

# A killed node leaves coroutines that are never awaited.
pytestmark = pytest.mark.filterwarnings(
    "ignore:coroutine .* was never awaited", "ignore::pytest.PytestUnraisableExceptionWarning"
)


def test_the_nodes_of_a_healthy_cluster_are_ready() -> None:
    quiet = QuietCluster()
    quiet.put_job()
    quiet.run(5)
    leader = quiet.api(quiet.leader)
    for host in quiet.cluster.up:
        api, leads = quiet.api(host), host is quiet.leader
        session = api.state.members[host.address].session
        off_ms = api.gauges().deviation_ms
        assert abs(off_ms) <= 1  # clocks are read in whole milliseconds
        assert api.ready() == [
            ("consensus", True, "ok"),
            ("leader", True, leader.name),
            ("session", True, f"number {session}"),
            ("clock", True, f"{off_ms} ms off the median of all clocks"),
            ("caught_up", True, "0 entries to apply"),
            ("planning", True, "ok"),
        ]
        assert (api.alive(), api.leader(), api.term) == (True, leader.name, 1)
        gauges = api.gauges()
        assert (gauges.leads, gauges.campaigns, gauges.leader_changes) == (leads, int(leads), 1)
        assert gauges.commit == gauges.applied == gauges.last == leader.gauges().last
        assert set(gauges.offsets_ms) == {"n1", "n2", "n3"} - {api.name}
        assert max(map(abs, gauges.offsets_ms.values())) < 50
        next_slot_ms = host.wall_ms() // 1_000 * 1_000 + 1_000
        assert gauges.due_ms == (next_slot_ms if leads else None)
        assert gauges.pending == 0
        assert api.slices() == {"node": api.name, "doubt": None, "jobs": []}
        states = {member["name"]: member["state"] for member in api.status()["members"]}
        assert states == dict.fromkeys(("n1", "n2", "n3"), "follower") | {leader.name: "leader"}


def test_a_node_without_the_others_is_not_ready_and_changes_nothing() -> None:
    quiet = QuietCluster()
    alone, *others = quiet.followers
    for host in (quiet.leader, *others):
        host.kill()
    quiet.run(30)
    api = quiet.api(alone)
    ready = {name: (well, detail) for name, well, detail in api.ready()}
    assert ready["leader"] == (False, "no leader is known")
    assert ready["consensus"] == (True, "ok")
    assert (api.alive(), api.leader(), api.gauges().leads) == (True, None, False)

    election_s = 2 * quiet.cluster.plan.timers.election_max_ms / 1_000
    for timeout_s, waits_s in ((1.0, 1.0), (50.0, election_s)):

        async def put(node: NodeApi, timeout_s: float = timeout_s) -> None:
            await node.propose(PutKey("default", "k", b"1"), timeout_s)

        before_s = quiet.cluster.time.now_s
        with pytest.raises(NoLeader, match="this node knows no leader: this node reaches 1 of 3 voters"):
            quiet.ask(alone, put)
        assert waits_s <= quiet.cluster.time.now_s - before_s < waits_s + 0.5
    for host in quiet.cluster.hosts.values():
        if host is not alone:
            host.start()
    quiet.run(20)
    assert api.state.keys == {}, "a command that was refused must not be applied later"
    quiet.ask(alone, write(PutKey("default", "k", b"2")))
    assert [row.value for row in api.state.keys["default"].values()] == [b"2"]


def test_a_node_waits_for_its_new_session_before_it_submits_a_command() -> None:
    quiet = QuietCluster()
    follower = quiet.followers[0]
    follower.kill()
    quiet.run(1)
    follower.start()
    while follower.process is None or not follower.process.started:
        quiet.run(0.01)
    api = quiet.api(follower)
    assert not api.ready()[2][1], "the session of the new process is not open yet"
    assert quiet.ask(follower, write(PutKey("default", "k", b"1"))) is not None
    assert api.ready()[2][1]


def test_every_node_shows_the_modules_that_another_node_cannot_import() -> None:
    quiet = QuietCluster()
    node = quiet.followers[0].node
    assert node is not None
    node.import_problems.set({"shop": "ValueError: no database"})
    quiet.run(SEND_EVERY_S + 0.5)
    for host in quiet.cluster.up:
        notes = quiet.api(host).status()["notes"]
        assert f"{node.settings.name} cannot import the jobs of shop: ValueError: no database" in notes
