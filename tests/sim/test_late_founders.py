"""A majority of the founders is a working cluster. A late founder joins with this release or the previous one."""

from __future__ import annotations

from unittest.mock import Mock, patch

import pytest

from peercron.core import rules
from peercron.core.commands.members import DrainMember
from peercron.core.commands.message_queues import PutItem
from peercron.core.commands.rewinds import RewindTime
from peercron.core.commands.shared_state import PutKey
from peercron.core.commands.snapshot_restore import BeginRestore
from peercron.core.commands.tokens import CreateToken, RevokeToken
from peercron.core.feature_level import LEVEL
from peercron.core.model.tokens import Scope
from peercron.core.queries.nodes.late_founders import real_problems
from peercron.errors import NoLeader, Refused
from peercron.formats.wire.codec import pack_proposal
from peercron.node.first_token import FirstToken
from peercron.node.late_founders import placeholder_proposals
from tests.sim.nodes.clients import write
from tests.sim.nodes.faultless_cluster import QuietCluster
from tests.sim.nodes.previous_release import PREVIOUS, install_previous, install_this_version
from tests.upgrade.releases import WITH_WHEEL, Release

# A killed node leaves coroutines that are never awaited.
pytestmark = pytest.mark.filterwarnings(
    "ignore:coroutine .* was never awaited", "ignore::pytest.PytestUnraisableExceptionWarning"
)
#: Level 1 has no queues.
PUT_ITEM = PutItem("default", "calls", b"1")


@pytest.fixture(autouse=True)
def _compare_states_after_each_entry(monkeypatch) -> None:
    monkeypatch.setattr("tests.sim.nodes.cluster.DIGEST_EVERY", 1)


@pytest.fixture
def without_placeholders(monkeypatch) -> Release:
    """Return the last release that knows no placeholders, and let this version treat it as its previous release."""
    (release,) = (each for each in WITH_WHEEL if each.name == "0.5.0")
    for module in "core.feature_level", "node.late_founders":
        monkeypatch.setattr(f"peercron.{module}.LATE_FOUNDER_LEVEL", release.level)
    return release


class Founding(QuietCluster):
    """A new cluster whose first founder has just joined. n3 is off. The hosts in `old` run `release`."""

    def __init__(self, *old: str, second_name: str = "n2", release: Release = PREVIOUS) -> None:
        super().__init__(profile="lan")
        self.first, self.second, self.late = self.cluster.hosts.values()
        for name in old:
            install_previous(self.cluster.hosts[name], release)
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
    assert scene.first.api.state.level == PREVIOUS.level


def test_founders_of_two_releases_that_start_together_agree_on_the_older_level() -> None:
    scene = Founding("n3")
    scene.cluster.time.after(0.3, scene.late.switch_on)
    scene.ask(scene.first, write(PUT_ITEM))
    scene.check_all_agree(PREVIOUS.level)


def late_founder_of_the_previous_release(release: Release = PREVIOUS) -> Founding:
    scene = Founding("n3", release=release)
    scene.ask(scene.first, write(PUT_ITEM))
    scene.late.halted = lambda *_: None  # such a node stays up, and says why it has stopped
    scene.late.switch_on()
    scene.run(3)
    return scene


def test_a_late_founder_of_the_previous_release_joins_and_its_upgrade_raises_the_level() -> None:
    scene = late_founder_of_the_previous_release()
    scene.check_all_agree(PREVIOUS.level)
    scene.upgrade(scene.late)
    scene.check_all_agree(LEVEL)


@pytest.mark.usefixtures("any_seed")
def test_mutant_a_placeholder_with_the_newest_level_locks_that_founder_out() -> None:
    with patch("peercron.node.late_founders.LATE_FOUNDER_LEVEL", LEVEL):
        scene = late_founder_of_the_previous_release()
    assert "upgrade it" in scene.late.api.status()["halted"]


def test_a_late_founder_that_knows_no_placeholders_keeps_the_same_state(without_placeholders) -> None:
    late_founder_of_the_previous_release(without_placeholders).check_all_agree(without_placeholders.level)


@pytest.mark.usefixtures("any_seed")
def test_mutant_a_rule_for_placeholders_at_the_older_level_lets_that_founder_diverge(without_placeholders) -> None:
    with patch.object(rules, "LATE_FOUNDER_HEALTH", rules.from_level(without_placeholders.level)):
        scene = late_founder_of_the_previous_release(without_placeholders)
    assert {finding.kind for finding in scene.cluster.findings} == {"state machine safety"}


@pytest.mark.parametrize(("old", "new"), [("n1", "n2"), ("n2", "n1")])
def test_a_mixed_majority_has_the_older_features_and_refuses_new_ones_at_once_with_the_address(
    old, new, without_placeholders
) -> None:
    scene = Founding(old, release=without_placeholders)
    host = scene.cluster.hosts[new]
    scene.ask(host, write(PUT_ITEM))
    for command in RewindTime(2, 1), BeginRestore("a" * 32, 1, 10, False, LEVEL):
        began_s = scene.cluster.time.now_s
        with pytest.raises(Refused, match=r"yet.*start the missing member at n3:7400"):
            scene.ask(host, write(command))
        assert scene.cluster.time.now_s < began_s + 0.6
    scene.check_all_agree(without_placeholders.level)


@pytest.mark.parametrize(("old", "new"), [("n1", "n2"), ("n2", "n1")])
def test_a_majority_with_the_previous_release_agrees_on_the_placeholder_of_either_release(old, new) -> None:
    scene = Founding(old)
    host = scene.cluster.hosts[new]
    scene.ask(host, write(PUT_ITEM))
    level = host.api.state.level
    assert level in (PREVIOUS.level - 1, PREVIOUS.level)
    with pytest.raises(Refused, match=r"yet.*start the missing member at n3:7400"):
        scene.ask(host, write(BeginRestore("a" * 32, 1, 10, False, LEVEL)))
    scene.check_all_agree(level)
    scene.late.switch_on()
    scene.check_all_agree(PREVIOUS.level)


def test_the_upgrade_of_one_of_two_old_founders_raises_the_level(without_placeholders) -> None:
    scene = Founding("n1", "n2", release=without_placeholders)
    scene.upgrade(scene.first)
    scene.check_all_agree(without_placeholders.level)


def test_a_placeholder_of_the_previous_release_keeps_its_level_until_its_founder_joins() -> None:
    scene = Founding("n1", "n2")
    scene.check_all_agree(PREVIOUS.level - 1)
    for host in scene.first, scene.second:
        scene.upgrade(host)
    scene.check_all_agree(PREVIOUS.level - 1)
    scene.late.switch_on()
    scene.check_all_agree(LEVEL)


def test_the_status_names_a_missing_founder_and_its_removal_raises_the_level() -> None:
    scene = Founding()
    scene.check_all_agree(PREVIOUS.level)
    status = scene.first.api.status()
    assert [status["members"][2][key] for key in ("http", "session", "version", "level")] == [None] * 4
    assert "n3 has not joined yet; start the missing member at n3:7400" in "\n".join(status["notes"])
    assert real_problems(scene.first.api.state) == []
    scene.ask(scene.leader, lambda node: node.remove_member("n3:7400", 5.0))
    scene.check_all_agree(LEVEL)
    assert not scene.first.api.state.problems


@pytest.mark.parametrize(("second", "late"), [("n2", "n3"), ("n2", "own"), ("n3", "own")])
def test_a_late_founder_joins_under_its_own_name_and_has_never_failed(second, late) -> None:
    scene = Founding(second_name=second)
    scene.check_all_agree(PREVIOUS.level)
    scene.late.node_name = late
    scene.late.switch_on()
    scene.check_all_agree(LEVEL)
    state = scene.first.api.state
    assert (state.members["n3:7400"].info.name, state.wellness["n3:7400"].falls, state.problems) == (late, 0, {})


def test_a_placeholder_that_comes_after_its_founder_changes_nothing() -> None:
    scene = Founding("n3")
    delayed = [(0, pack_proposal(each)) for each in placeholder_proposals(scene.first.api.state)]
    scene.late.switch_on()
    scene.check_all_agree(PREVIOUS.level)
    before = dict(scene.first.api.state.members)
    scene.leader.node.driver.replica.propose(delayed)
    scene.check_all_agree(PREVIOUS.level)
    assert delayed
    assert scene.first.api.state.members == before


def test_requests_wait_only_once_for_a_level_that_does_not_rise() -> None:
    scene = Founding(second_name="n1")  # the cluster refuses one of the two sessions
    scene.run(8)
    (host,) = [host for host in scene.cluster.up if host.node.sessions.is_open]
    put = write(PutKey("default", "k", b"1"))
    assert scene.seconds_of(host, put) < 3
    assert scene.seconds_of(host, put) < 0.5
    assert host.api.state.level == 1


def by_first(command):
    return lambda node: node.propose(command, 5.0, None, "first")


def test_a_named_caller_is_audited_although_earlier_requests_have_waited_in_vain() -> None:
    scene = Founding(second_name="n1")  # the cluster refuses one of the two sessions
    scene.run(8)
    (host,) = [host for host in scene.cluster.up if host.node.sessions.is_open]
    scene.ask(host, write(PutKey("default", "k", b"1")))
    drain = by_first(DrainMember(host.address))
    with pytest.raises(NoLeader, match=r"waits for its founders.* start the missing member at "):
        scene.ask(host, drain)
    assert not host.api.state.drained
    scene.late.switch_on()
    scene.run(1)
    assert host.api.state.level == 1
    scene.ask(host, drain)
    assert [dict(event.facts)["by"] for event in host.api.state.event_log.audit.changes.last(9)] == ["first"]


@pytest.mark.parametrize(
    ("asked", "names"),
    [
        (by_first(CreateToken("ci", bytes(32), (Scope.READ,))), {"first", "ci"}),
        (by_first(CreateToken("ops", bytes(32), (Scope.ADMIN,))), {"first", "ops"}),
        (by_first(RevokeToken("first", True)), set()),
        (lambda node: node.read_barrier(5.0), {"first"}),
    ],
)
def test_the_first_token_is_stored_before_the_first_request_and_only_once(asked, names) -> None:
    scene = Founding()
    for host in scene.first, scene.second:
        host.node.first_token = FirstToken(Mock(), "pcr_" + "0" * 40, 0)
    scene.ask(scene.first, asked)
    assert {token.name for token in scene.first.api.state.tokens.values()} == names
    scene.ask(scene.second, lambda node: node.read_barrier(5.0))
    assert {token.name for token in scene.second.api.state.tokens.values()} == names


def test_a_request_gives_no_first_token_to_a_cluster_that_ran_without_one() -> None:
    scene = Founding()
    node = scene.first.node
    node.first_token = FirstToken(Mock(), "pcr_" + "0" * 40, node.clock.wall_ms() + 3_600_000)
    scene.ask(scene.first, by_first(PUT_ITEM))
    assert not scene.first.api.state.tokens
