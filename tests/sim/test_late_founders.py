"""A majority of the founders is a working cluster. A late founder comes to the same state, or stops."""

from __future__ import annotations

from unittest.mock import patch

import pytest

from peercron.core import feature_level
from peercron.core.commands.message_queues import PutItem
from peercron.core.commands.shared_state import PutKey
from peercron.core.commands.snapshot_restore import BeginRestore
from peercron.core.feature_level import LEVEL
from peercron.errors import Refused
from tests.sim.nodes.clients import write
from tests.sim.nodes.faultless_cluster import QuietCluster
from tests.sim.nodes.previous_release import PREVIOUS, install_previous, install_this_version

# A killed node leaves coroutines that are never awaited.
pytestmark = pytest.mark.filterwarnings(
    "ignore:coroutine .* was never awaited", "ignore::pytest.PytestUnraisableExceptionWarning"
)
#: Level 1 has no queues.
PUT_ITEM = PutItem("default", "calls", b"1")


@pytest.fixture(autouse=True)
def _compare_states_after_each_entry(monkeypatch) -> None:
    monkeypatch.setattr("tests.sim.nodes.cluster.DIGEST_EVERY", 1)


class Founding(QuietCluster):
    """A new cluster whose first founder has just joined. n3 is off. The hosts in `old` run the previous release."""

    def __init__(self, *old: str, second_name: str = "n2") -> None:
        super().__init__(profile="lan")
        self.first, self.second, self.late = self.cluster.hosts.values()
        for name in old:
            install_previous(self.cluster.hosts[name])
        self.second.node_name = second_name
        self.first.switch_on()
        self.second.switch_on()
        for _ in range(100):
            self.run(0.05)
            if self.first.api.state.members:
                break

    def prepare(self) -> None:
        for host in self.cluster.hosts.values():
            host.retired = True

    def seconds_of(self, host, request) -> float:
        began_s = self.cluster.time.now_s
        self.ask(host, request)
        return self.cluster.time.now_s - began_s

    def upgrade(self, host) -> None:
        host.kill()
        install_this_version(host)
        host.start()
        self.run(5)

    def check_all_agree(self, level: int) -> None:
        self.run(3)
        assert {(host.process.serves, host.api.state.level) for host in self.cluster.up} == {(True, level)}
        assert len({host.process.digest(host.api.state) for host in self.cluster.up}) == 1
        assert self.cluster.findings == []


@pytest.mark.parametrize("who", ["leader", "follower"])
def test_two_of_three_founders_take_the_first_write_and_the_third_joins_later(who) -> None:
    scene = Founding()
    assert scene.seconds_of(scene.leader if who == "leader" else scene.followers[0], write(PUT_ITEM)) < 2
    scene.late.switch_on()
    scene.check_all_agree(LEVEL)
    assert scene.late.api.state.item_count == 1


def test_the_first_read_sees_the_new_level() -> None:
    scene = Founding()
    scene.ask(scene.first, lambda node: node.read_barrier(5.0))
    assert scene.first.api.state.level == LEVEL


def test_founders_of_two_releases_that_start_together_agree_on_the_older_level() -> None:
    scene = Founding("n3")
    scene.cluster.time.after(0.3, scene.late.switch_on)
    scene.ask(scene.first, write(PUT_ITEM))
    scene.check_all_agree(PREVIOUS.level)


def late_founder_of_the_previous_release() -> Founding:
    scene = Founding("n3")
    scene.ask(scene.first, write(PUT_ITEM))
    scene.late.halted = lambda *_: None  # such a node stays up, and says why it has stopped
    scene.late.switch_on()
    scene.run(3)
    return scene


def test_a_late_founder_of_the_previous_release_stops_and_goes_on_after_its_upgrade() -> None:
    scene = late_founder_of_the_previous_release()
    assert "upgrade it" in scene.late.api.status()["halted"]
    assert scene.late.api.state.level == 1
    scene.ask(scene.first, write(PUT_ITEM))
    scene.upgrade(scene.late)
    scene.check_all_agree(LEVEL)


def test_mutant_a_level_that_rises_without_the_command_lets_that_founder_diverge() -> None:
    def missing_unless_majority(state):
        return [] if feature_level.can_skip_founders(state) else feature_level.missing_seats(state)

    with patch("peercron.core.apply.feature_level.missing_seats", missing_unless_majority):
        scene = late_founder_of_the_previous_release()
    assert {finding.kind for finding in scene.cluster.findings} == {"state machine safety"}


@pytest.mark.parametrize("command", [PUT_ITEM, BeginRestore("a" * 32, 1, 10, False, LEVEL)])
def test_beside_a_founder_of_the_previous_release_a_new_feature_is_refused_at_once_with_the_address(command) -> None:
    scene = Founding("n2")
    began_s = scene.cluster.time.now_s
    with pytest.raises(Refused, match="start the missing member at n3:7400"):
        scene.ask(scene.first, write(command))
    assert scene.cluster.time.now_s < began_s + 0.6
    scene.check_all_agree(1)


def test_the_log_of_two_old_founders_gives_the_same_state_and_their_upgrade_raises_the_level() -> None:
    scene = Founding("n1", "n2")
    scene.upgrade(scene.first)
    scene.check_all_agree(1)
    scene.upgrade(scene.second)
    scene.check_all_agree(LEVEL)


def test_requests_wait_only_once_for_a_level_that_does_not_rise() -> None:
    scene = Founding(second_name="n1")  # the cluster refuses one of the two sessions
    scene.run(8)
    (host,) = [host for host in scene.cluster.up if host.node.sessions.is_open]
    put = write(PutKey("default", "k", b"1"))
    assert scene.seconds_of(host, put) < 3
    assert scene.seconds_of(host, put) < 0.5
    assert host.api.state.level == 1
