"""Leadership and sessions in a simulated cluster: transfers, lost and hung nodes, and restarts."""

from __future__ import annotations

import pytest

from peercron.errors import Refused
from peercron.node import NodeApi
from tests.sim.nodes.faultless_cluster import QuietCluster
from tests.sim.nodes.host import Host

#: Written out instead of imported, so that these tests fail if the code changes a value.
WARN_AFTER_S = 3.0
WARN_EVERY_S = 30.0

# A killed node leaves coroutines that are never awaited.
pytestmark = pytest.mark.filterwarnings(
    "ignore:coroutine .* was never awaited", "ignore::pytest.PytestUnraisableExceptionWarning"
)


def session(quiet: QuietCluster, host: Host) -> tuple[int, bool]:
    """Return the number of the node's last session and whether this session is open, from the state of the leader."""
    member = quiet.api(quiet.leader).state.members[host.address]
    return member.session, member.open


@pytest.mark.parametrize("through_leader", [True, False])
def test_leadership_moves_to_the_chosen_member_and_no_slot_is_lost(*, through_leader: bool) -> None:
    quiet = QuietCluster()
    quiet.put_job()
    quiet.run(3)
    before, (chosen, other) = quiet.leader, quiet.followers
    asked = before if through_leader else other

    async def transfer(node: NodeApi) -> None:
        await node.transfer_leadership(chosen.name)
        assert node.leader() == chosen.name, "the request ends when the new leader is known"

    quiet.ask(asked, transfer)
    assert quiet.leader is chosen
    quiet.run(5)
    assert quiet.api(before).gauges().due_ms is None, "a former leader must plan nothing"
    assert quiet.api(chosen).gauges().due_ms is not None
    changes = [quiet.api(host).gauges().leader_changes for host in (chosen, other)]
    assert changes == [3, 3], "the first leader was elected, then lost, and then replaced"
    slots = quiet.slots()
    assert set(slots.values()) == {"succeeded"}
    assert list(slots) == list(range(min(slots), max(slots) + 1, 1_000))
    quiet.ask(asked, transfer)
    assert quiet.api(chosen).term == quiet.api(other).term == 2, "the chosen member already leads"


def test_leadership_cannot_move_to_a_member_that_is_unknown_or_gone() -> None:
    quiet = QuietCluster()
    gone, other = quiet.followers
    for name, code in ((gone.name, "not_ready"), ("n9", "not_found")):
        gone.kill()

        async def transfer(node: NodeApi, name: str = name) -> None:
            await node.transfer_leadership(name)

        with pytest.raises(Refused, match=name) as refused:
            quiet.ask(other, transfer)
        assert refused.value.code == code
    assert quiet.api(quiet.leader).term == 1


def test_a_node_says_every_half_minute_that_there_is_no_leader(caplog: pytest.LogCaptureFixture) -> None:
    quiet = QuietCluster()
    alone, other = quiet.followers
    caplog.clear()
    quiet.leader.kill()
    other.kill()
    quiet.run(WARN_AFTER_S + 2 * WARN_EVERY_S + 10)
    reasons = [record.reason for record in caplog.records if record.message == "no_leader"]  # type: ignore[attr-defined]
    assert len(reasons) == 3
    assert all("reaches 1 of 3 voters" in reason for reason in reasons)
    assert alone.up


def test_the_session_of_a_killed_node_ends_after_its_lease() -> None:
    quiet = QuietCluster()
    follower = quiet.followers[0]
    number, _ = session(quiet, follower)
    lease_s = quiet.cluster.plan.timers.lease_ms / 1_000
    follower.kill()
    quiet.run(lease_s - 1)
    assert session(quiet, follower) == (number, True), "the attempts of the killed node may still be alive"
    quiet.run(2)
    assert session(quiet, follower) == (number, False)
    follower.start()
    quiet.run(10)
    newer, is_open = session(quiet, follower)
    assert newer > number
    assert is_open


def test_sessions_survive_a_new_leader() -> None:
    quiet = QuietCluster()
    hosts = quiet.followers
    before = [session(quiet, host) for host in hosts]
    quiet.leader.kill()
    quiet.run(60)
    assert [session(quiet, host) for host in hosts] == before


def test_a_node_that_hung_for_longer_than_its_lease_gets_a_new_session() -> None:
    quiet = QuietCluster()
    follower = quiet.followers[0]
    number, _ = session(quiet, follower)
    follower.pause(quiet.cluster.plan.timers.lease_ms / 1_000 + 2)
    quiet.run(quiet.cluster.plan.timers.lease_ms / 1_000 + 1.5)
    assert session(quiet, follower) == (number, False)
    quiet.run(10)
    newer, is_open = session(quiet, follower)
    assert newer > number
    assert is_open
    assert quiet.api(follower).ready()[2][1]


def test_a_node_that_is_stopped_ends_its_session_at_once() -> None:
    quiet = QuietCluster()
    follower = quiet.followers[0]
    quiet.stop(follower)
    quiet.run(1)
    assert not session(quiet, follower)[1]
    assert not follower.up


def test_a_leader_that_is_stopped_passes_leadership_on_first() -> None:
    """Without a transfer, the cluster would have no leader for a while."""
    quiet = QuietCluster()
    before = quiet.leader
    quiet.stop(before)
    while quiet.cluster.leader() is before:
        quiet.run(0.01)
    assert before.up, "the node stops only when there is another leader"


def test_a_leader_whose_clock_becomes_wrong_passes_leadership_on(caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level("INFO", "peercron.node.leader.leadership")
    quiet = QuietCluster()
    before = quiet.leader
    before.wall_offset_ms += 5_000
    quiet.run(10)
    assert quiet.leader is not before
    before.wall_offset_ms -= 5_000
    quiet.run(20)
    events = [record.message for record in caplog.records if record.message in ("clock_wrong", "clock_right")]
    assert events == ["clock_wrong", "clock_right"]


class NamedFounders(QuietCluster):
    """The founders have other names than those that come from their addresses."""

    def prepare(self) -> None:
        for host in self.cluster.hosts.values():
            host.node_name = f"named-{host.name}"


@pytest.mark.parametrize("members", [1, 3])
def test_the_first_log_lines_of_founders_have_the_leaders_own_name(caplog: pytest.LogCaptureFixture, members) -> None:
    with caplog.at_level("DEBUG"):
        name = NamedFounders(members).leader.node_name
    assert [vars(each)["leader"] for each in caplog.records if each.msg == "leader_changed"] == [name] * members
    changes = [vars(each)["seats"] for each in caplog.records if each.msg == "members_changing"]
    assert [f"{name} voter" in seats for seats in changes] == [True] * members, changes
