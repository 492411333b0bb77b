"""A majority is a working cluster, whoever is absent: a founder, or a member with an old release."""

from __future__ import annotations

from unittest.mock import Mock, patch

import pytest

from peercron.core.commands.jobs import PutJob
from peercron.core.commands.members import DrainMember
from peercron.core.commands.message_queues import PutItem
from peercron.core.commands.runs import RunJob
from peercron.core.commands.snapshot_restore import BeginRestore
from peercron.core.commands.tokens import CreateToken, RevokeToken
from peercron.core.feature_level import LEVEL, SERVED_LEVEL
from peercron.core.model.jobs import Definition
from peercron.core.model.task_kinds import CommandTask
from peercron.core.model.tokens import Scope
from peercron.core.model.triggers import ManualTrigger
from peercron.core.queries.nodes.late_founders import real_problems
from peercron.errors import NoLeader, Refused
from peercron.formats.wire.codec import pack_proposal
from peercron.node.membership.late_founders import placeholder_proposals
from peercron.node.tokens.first_token import FirstToken
from tests.sim.nodes.clients import write
from tests.sim.nodes.faultless_cluster import EVERY_SECOND, QuietCluster
from tests.sim.nodes.previous_release import PREVIOUS, command_for, install_previous, install_this_version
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


def late_founder_of_the_previous_release() -> Founding:
    scene = Founding("n3")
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
    with patch("peercron.node.membership.late_founders.SERVED_LEVEL", LEVEL):
        scene = late_founder_of_the_previous_release()
    assert "upgrade it" in scene.late.api.status()["halted"]


@pytest.mark.parametrize(("old", "new"), [("n1", "n2"), ("n2", "n1")])
def test_a_majority_with_the_previous_release_reaches_its_level_and_refuses_newer_commands(old, new) -> None:
    scene = Founding(old)
    host = scene.cluster.hosts[new]
    scene.ask(host, write(PUT_ITEM))
    with pytest.raises(Refused, match=r"yet.*start the missing member at n3:7400"):
        scene.ask(host, write(BeginRestore("a" * 32, 1, 10, False, LEVEL)))
    scene.check_all_agree(PREVIOUS.level)
    scene.late.switch_on()
    scene.check_all_agree(PREVIOUS.level)


def test_the_first_upgraded_node_raises_the_level_of_a_placeholder_of_the_previous_release() -> None:
    scene = Founding("n1", "n2")
    scene.check_all_agree(PREVIOUS.level - 1)
    for host in scene.first, scene.second:
        scene.upgrade(host)
        scene.check_all_agree(PREVIOUS.level)
    scene.late.switch_on()
    scene.check_all_agree(LEVEL)


def old_cluster(name: str) -> Founding:
    """Return a cluster whose three members run this release."""
    scene = Founding("n1", "n2", "n3", release=next(each for each in WITH_WHEEL if each.name == name))
    scene.late.switch_on()
    scene.run(3)
    return scene


def restart_upgraded(scene: Founding, *hosts) -> None:
    for host in hosts:
        host.kill()
        install_this_version(host)
    for host in hosts:
        host.start()


@pytest.mark.parametrize("release", ["0.5.0", "0.6.0"])
def test_an_old_cluster_plans_and_serves_only_from_the_served_level_on_and_its_absent_member_can_return(
    release,
) -> None:
    scene = old_cluster(release)
    scene.ask(scene.first, write(command_for(scene.first, PutJob(EVERY_SECOND))))
    scene.late.kill()
    restart_upgraded(scene, scene.first, scene.second)
    scene.until(lambda: scene.first.process.api and scene.first.node.sessions.is_open, 10, 0.01)
    slots = scene.slots()
    with pytest.raises(NoLeader, match="the cluster is starting: it waits a moment for"):
        scene.ask(scene.first, lambda node: node.propose(PUT_ITEM, 0.2))
    with pytest.raises(NoLeader, match="the cluster is starting"):
        scene.ask(scene.first, lambda node: node.read_barrier(0.2))
    assert [name for name, is_ok, _ in scene.first.api.ready() if not is_ok] == ["planning"]
    assert (list(scene.slots()), scene.first.api.state.item_count) == (list(slots), 0)
    scene.until(lambda: scene.first.api.state.level == SERVED_LEVEL, 10)
    scene.ask(scene.first, write(PUT_ITEM))
    scene.check_all_agree(SERVED_LEVEL)
    assert len(scene.slots()) > len(slots)
    install_this_version(scene.late)
    scene.late.start()
    scene.check_all_agree(LEVEL)
    assert scene.late.node.sessions.is_open


def test_a_node_of_the_previous_release_stays_when_the_level_rises_without_an_old_member() -> None:
    scene = old_cluster("0.6.0")
    scene.late.kill()
    scene.second.kill()
    install_previous(scene.second)
    scene.second.start()
    restart_upgraded(scene, scene.first)
    scene.run(10)
    scene.ask(scene.first, write(PUT_ITEM))
    scene.check_all_agree(SERVED_LEVEL)


def test_the_attempt_of_an_absent_old_member_is_not_given_up_before_its_time() -> None:
    scene = old_cluster("0.6.0")
    task = CommandTask(("work", "1000", "1000", "0", "1e9"))
    job = Definition("long", ManualTrigger(), task, nodes=("n3",), lost_after_ms=60_000)
    for command in PutJob(job), RunJob("default/long"):
        scene.ask(scene.first, write(command_for(scene.first, command)))
    scene.run(3)
    scene.cut(scene.late, [scene.first, scene.second])
    restart_upgraded(scene, scene.first, scene.second)
    scene.run(15)
    state = scene.first.api.state
    assert (state.level, len(state.live_attempts["n3:7400"])) == (SERVED_LEVEL, 1)
    scene.run(70)
    assert not state.live_attempts.get("n3:7400")
    assert scene.cluster.findings == []


def test_a_running_old_member_is_refused_holds_no_level_down_and_joins_after_its_upgrade(caplog) -> None:
    scene = old_cluster("0.6.0")
    restart_upgraded(scene, scene.first, scene.second)
    scene.run(20)
    scene.ask(scene.first, write(PUT_ITEM))
    reasons = {getattr(record, "reason", "") for record in caplog.records if record.msg == "rejected_by_member"}
    assert reasons == {"n3 runs peercron 0.6.0, but 0.8.0 works only with 0.7.0 or newer; upgrade n3"}
    scene.upgrade(scene.late)
    scene.check_all_agree(LEVEL)


def test_an_old_majority_goes_on_without_a_node_that_has_skipped_a_release() -> None:
    scene = old_cluster("0.6.0")
    restart_upgraded(scene, scene.late)
    scene.run(20)
    scene.ask(scene.first, write(command_for(scene.first, PUT_ITEM)))
    assert (scene.first.api.state.level, scene.late.api.state.item_count) == (6, 0)
    restart_upgraded(scene, scene.first, scene.second)
    scene.run(5)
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


def by_first(command):
    return lambda node: node.propose(command, 5.0, None, "first")


def test_a_founder_whose_session_is_refused_holds_no_level_down() -> None:
    scene = Founding(second_name="n1")  # the cluster refuses one of the two sessions
    scene.run(8)
    (host,) = [host for host in scene.cluster.up if host.node.sessions.is_open]
    scene.ask(host, by_first(DrainMember(host.address)))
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
