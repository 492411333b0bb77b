"""A leader whose syncs are slow hands over to a voter that does better, and only to such a voter."""

from __future__ import annotations

from collections.abc import Callable

import pytest

from peercron.consensus.leadership_transfer import LeadershipTransfer
from peercron.consensus.replica import Replica
from peercron.consensus.sync_times import SyncTimes
from peercron.core.commands.jobs import PauseJob
from tests.sim.nodes.clients import write
from tests.sim.nodes.faultless_cluster import QuietCluster
from tests.sim.nodes.host import Host, Process
from tests.sim.nodes.mutants import Broken, instead

# A killed node leaves coroutines that are never awaited.
pytestmark = pytest.mark.filterwarnings(
    "ignore:coroutine .* was never awaited", "ignore::pytest.PytestUnraisableExceptionWarning"
)

#: Syncs of this length cause no election by themselves.
SLOW_S = 0.2


@pytest.fixture(autouse=True)
def syncs_of_equal_length(monkeypatch: pytest.MonkeyPatch) -> None:
    def wait_for_disk(self: Process) -> None:
        if self.loop.is_running():
            self.loop.ahead_s += self.host.slow_s

    monkeypatch.setattr(Process, "wait_for_disk", wait_for_disk)


def replica_of(host: Host) -> Replica:
    return host.process.node.driver.replica


class Scene(QuietCluster):
    """A cluster with a job in each second. `first` leads, and `second` would campaign before `third`."""

    def __init__(self) -> None:
        super().__init__(profile="lan")
        self.put_job()
        self.first = self.leader
        self.second, self.third = sorted(self.followers, key=lambda host: replica_of(host).me)
        self._term = replica_of(self.first).kernel.term

    def after(self, seconds: float, *, syncs_s: tuple[float, float, float] | None = None) -> tuple[Host, int]:
        """Let time pass. Return the leader, and the number of all elections since the first one."""
        if syncs_s:
            self.first.slow_s, self.second.slow_s, self.third.slow_s = syncs_s
        self.run(seconds)
        assert not self.cluster.findings
        return self.leader, replica_of(self.leader).kernel.term - self._term


def test_a_slow_leader_hands_over_before_others_lose_their_sessions() -> None:
    scene = Scene()
    scene.first.pause(0.18)  # after one late heartbeat, the followers wait 0.6 s for the next
    scene.run(1)
    nodes = [host.process.node for host in scene.followers]
    sessions = [node.sessions.identity.session for node in nodes]
    leader, elections = scene.after(4, syncs_s=(0.45, 0, 0))
    assert (leader is scene.first, elections) == (False, 1)
    assert scene.after(12) == (leader, 1)
    assert [node.sessions.identity.session for node in nodes] == sessions


def test_it_hands_over_to_the_voter_that_does_better(caplog: pytest.LogCaptureFixture) -> None:
    scene = Scene()
    assert scene.after(5, syncs_s=(SLOW_S, SLOW_S / 2, 0)) == (scene.third, 1)
    assert [record.sync_ms for record in caplog.records if record.message == "leader_disk_slow"] == [200]


def test_the_leader_stays_while_all_are_slow() -> None:
    scene = Scene()
    assert scene.after(12, syncs_s=(SLOW_S, SLOW_S, SLOW_S / 2)) == (scene.first, 0)
    assert scene.after(8, syncs_s=(SLOW_S, SLOW_S, 0)) == (scene.third, 1)


def test_a_slow_voter_leaves_the_election_to_a_faster_one() -> None:
    scene = Scene()
    scene.after(4, syncs_s=(0, 0.15, 0))
    scene.ask(scene.first, write(PauseJob("default/job")))
    scene.run(2)  # the logs become equal
    scene.first.kill()
    assert scene.after(2) == (scene.third, 1)


def test_slow_voters_do_not_wait_for_each_other_or_for_a_leader_that_hangs() -> None:
    scene = Scene()
    scene.after(4, syncs_s=(0, 0.13, 0.13))
    scene.first.pause(10)
    scene.run(1.2)
    assert any(replica_of(host).kernel.is_leader for host in (scene.second, scene.third))


def test_leadership_does_not_return_at_once_to_the_voter_that_gave_it_up() -> None:
    scene = Scene()
    scene.after(4, syncs_s=(0, 0.13, 0.13))
    scene.first.process.node.leadership.begin_hand_over(replica_of(scene.second).me)
    assert scene.after(8) == (scene.second, 1)
    assert scene.after(26) == (scene.first, 2)


MUTANTS = {
    "never finds itself slow": (
        instead(SyncTimes, "record", lambda *_: False),
        test_a_slow_leader_hands_over_before_others_lose_their_sessions,
    ),
    "ignores the syncs of others": (
        instead(SyncTimes, "on_report", lambda *_: None),
        test_the_leader_stays_while_all_are_slow,
    ),
    "campaigns although it is slow": (
        instead(LeadershipTransfer, "should_not_lead", lambda _: False),
        test_a_slow_voter_leaves_the_election_to_a_faster_one,
    ),
    "waits for the lost leader": (
        instead(LeadershipTransfer, "_has_just_led", lambda *_: False),
        test_slow_voters_do_not_wait_for_each_other_or_for_a_leader_that_hangs,
    ),
}


@pytest.mark.parametrize(("mutant", "test"), MUTANTS.values(), ids=MUTANTS)
@pytest.mark.usefixtures("any_seed")
def test_a_broken_rule_is_noticed(mutant: Broken, test: Callable[[], None]) -> None:
    with mutant(), pytest.raises(AssertionError):
        test()
