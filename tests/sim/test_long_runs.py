"""Long runs on simulated nodes: they outlive an outage, and they are dead before the cluster gives them up.

Most rules matter only for one order of faults with tight times. So each has its scene, beside the random faults.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from dataclasses import replace

import pytest

from peercron.core.commands.members import ConfirmDown
from peercron.core.commands.runs import CancelRun, ExpireAttempt, RunJob
from peercron.core.commands.shared_state import PutKey
from peercron.core.model.jobs import Definition
from peercron.core.model.runs import Attempt
from peercron.core.model.task_kinds import CommandTask
from peercron.core.model.triggers import ManualTrigger
from peercron.core.queries.runs.lookups import find_run
from peercron.errors import Refused
from tests.sim.nodes import host as hosts
from tests.sim.nodes.clients import write
from tests.sim.nodes.copied_data import copy_of
from tests.sim.nodes.faultless_cluster import QuietCluster
from tests.sim.nodes.host import Host
from tests.sim.nodes.long_run_mutants import MUTANTS
from tests.sim.nodes.run import plan_of, run

# A killed node leaves coroutines that are never awaited.
pytestmark = pytest.mark.filterwarnings(
    "ignore:coroutine .* was never awaited", "ignore::pytest.PytestUnraisableExceptionWarning"
)


class Scene(QuietCluster):
    """A cluster in which one run has just begun on a follower, `holder`. The run ignores TERM."""

    def __init__(self, seconds: float = 10_000, rates: tuple[float, float] = (1, 1), **keys: object) -> None:
        super().__init__()
        self.holder, self.other = self.followers
        job = Definition("long", ManualTrigger(), CommandTask(("work", str(seconds), str(seconds), "0", "1e9")))
        for host in self.cluster.hosts.values():
            host.set_rate(rates[host is not self.holder])
        # The job is pinned only to choose the first node. The lock keeps it from getting the value of a pinned job.
        self.put_job(replace(job, nodes=(self.holder.name,), lock="default/db", **keys))
        self.run_id = self.ask(self.leader, write(RunJob("default/long")))
        self.put_job(replace(job, lock="default/db", **keys))
        self.timers = self.cluster.plan.timers

    @property
    def attempts(self) -> tuple[Attempt, ...]:
        return find_run(self.api(self.leader).state, self.run_id).attempts

    @property
    def states(self) -> list[str]:
        return [attempt.state.value for attempt in self.attempts]

    @property
    def findings(self) -> set[str]:
        return {finding.kind for finding in self.cluster.findings}

    def isolate(self, *some: Host) -> None:
        for host in some:
            for other in self.cluster.hosts.keys() - {host.name}:
                self.cluster.network.block(host.name, other)
                self.cluster.network.block(other, host.name)

    def outage(self, seconds: float, *some: Host) -> None:
        self.isolate(*some)
        self.run(seconds)
        self.cluster.network.heal()

    def run_until(self, condition: Callable[[], object], most_s: float) -> float:
        """Returns how long it took."""
        begun_s = self.cluster.time.now_s
        while not condition():
            assert self.cluster.time.now_s < begun_s + most_s
            self.run(0.1)
        return self.cluster.time.now_s - begun_s

    def restart(self) -> None:
        """Send SIGUSR2 to the holder, and wait until its process has ended."""
        self.stop(self.holder, restart=True)
        self.run_until(lambda: not self.holder.up, 30)


# A node that returns in time.


def partition(scene: Scene) -> None:
    scene.outage(20, scene.holder)


def lost_majority(scene: Scene) -> None:
    scene.outage(20, scene.leader, scene.other)


def stall(scene: Scene) -> None:
    scene.holder.pause(20)


def slow_disk(host: Host, scene: Scene) -> None:
    host.slow_s = 15
    scene.clients.start(write_quietly(scene, host))
    scene.run(0.5)
    host.slow_s = 0


async def write_quietly(scene: Scene, host: Host) -> None:
    with suppress(Exception):
        await scene.clients.ask(host, write(PutKey("default", "k", b"v")))


def kill(scene: Scene) -> None:
    scene.holder.kill()
    scene.cluster.time.after(20, scene.holder.start)


def kill_and_start_at_once(scene: Scene) -> None:
    scene.holder.kill()
    scene.holder.start()


def kill_all(scene: Scene) -> None:
    for host in scene.cluster.hosts.values():
        host.kill()
        scene.cluster.time.after(10, host.start)


def restart(scene: Scene) -> None:
    scene.restart()
    scene.cluster.time.after(20, scene.holder.start)


TROUBLES = {
    **{each.__name__: each for each in (partition, lost_majority, stall, kill, kill_and_start_at_once, kill_all)},
    "restart": restart,
    "slow disk": lambda scene: slow_disk(scene.holder, scene),
    "slow disk of the leader": lambda scene: slow_disk(scene.leader, scene),
}


@pytest.mark.parametrize("seconds", [10, 65], ids=["ends meanwhile", "goes on"])
@pytest.mark.parametrize("trouble", TROUBLES)
def test_a_run_outlives_a_trouble_of_20_s(trouble: str, seconds: int) -> None:
    scene = Scene(seconds)
    TROUBLES[trouble](scene)
    scene.run(seconds + 30)
    assert (scene.states, len(scene.cluster.ran), scene.findings) == (["succeeded"], 1, set())
    assert not any(guardian.results for guardian in scene.holder.guardians), "the node has forgotten the result"


def test_a_young_run_outlives_a_restart_and_can_be_cancelled_afterwards() -> None:
    scene = Scene()
    scene.run(0.1)
    scene.restart()
    scene.ask(scene.leader, write(CancelRun(scene.run_id)))
    scene.run(40)
    assert (scene.states, scene.attempts[0].lost_after_ms, len(scene.cluster.alive)) == (["started"], 60_000, 1)
    scene.holder.start()
    scene.run(20)
    assert (scene.states, scene.findings) == (["cancelled"], set())


def test_an_adopted_attempt_gets_larger_values_as_it_grows_older() -> None:
    scene = Scene()
    scene.run(100)
    kill_and_start_at_once(scene)
    scene.run(22)
    assert scene.attempts[0].lost_after_ms == 120_000


def test_a_run_of_less_than_10_s_adds_no_command() -> None:
    indexes = []
    for keys in ({}, {"lost_after_ms": 0}):
        scene = Scene(9.5, **keys)
        scene.run(15)
        indexes.append(scene.api(scene.leader).state.index)
    assert (indexes[0], scene.states) == (indexes[1], ["succeeded"])


# A node that stays away.


@pytest.mark.parametrize(("age_s", "value_s"), [(0, 30), (35, 30), (125, 120)])
def test_a_run_moves_after_its_lost_after(age_s: int, value_s: int) -> None:
    scene = Scene()
    scene.run(age_s)
    scene.holder.kill(power=True)
    lease_s = scene.timers.lease_ms / 1000
    most_s = 1.02 * (lease_s + lease_s + value_s) + 2
    assert scene.run_until(lambda: len(scene.attempts) == 2, most_s) > value_s


def test_a_node_can_limit_the_value_to_0(monkeypatch: pytest.MonkeyPatch) -> None:
    settings = hosts.SimSettings
    monkeypatch.setattr(hosts, "SimSettings", lambda **given: settings(**given, lost_after_max_ms=0))
    scene = Scene(lost_after_ms=60_000)
    scene.run(15)
    scene.restart()
    scene.run(1)
    assert (scene.states[0], scene.attempts[0].lost_after_ms, scene.findings) == ("lost", 0, set())


@pytest.mark.parametrize("proof", ["reboot", "confirm-down"])
def test_a_run_moves_at_once_when_its_attempt_is_known_to_be_dead(proof: str) -> None:
    scene = Scene(lost_after_ms=3_600_000)
    scene.run(2)
    scene.holder.kill(power=True)
    scene.run(15)
    assert scene.states == ["started"]
    if proof == "reboot":
        scene.holder.start()
    else:
        scene.ask(scene.leader, write(ConfirmDown(scene.holder.address)))
    scene.run_until(lambda: scene.states[0] == "lost", 3)


def test_a_node_that_is_stopped_leaves_no_attempt() -> None:
    scene = Scene(lost_after_ms=3_600_000)
    scene.run(2)
    scene.stop(scene.holder)
    scene.run_until(lambda: not scene.holder.up, 30)
    assert (scene.states[0], scene.findings) == ("lost", set())


def cut_off_just_before_a_step() -> Scene:
    scene = Scene()
    scene.run(119)
    scene.isolate(scene.holder)
    scene.run(55)
    return scene


def restart_without_return() -> Scene:
    scene = Scene(lost_after_ms=10_000)
    scene.run(2)
    scene.restart()
    scene.run(25)
    return scene


def restart_without_return_and_a_slow_clock() -> Scene:
    scene = Scene(lost_after_ms=300_000, rates=(1, 1.02))
    scene.run(2)
    scene.restart()
    scene.run(320)
    return scene


def new_leader_after_the_clocks_were_set() -> Scene:
    scene = Scene(lost_after_ms=40_000)
    scene.run(2)
    scene.isolate(scene.holder)
    scene.run(10)
    for host in scene.cluster.hosts.values():
        host.wall_offset_ms += 60_000
    scene.run(5)
    scene.ask(scene.other, write(PutKey("default", "k", b"v")))
    leader = scene.leader
    leader.process.loop.call_soon(leader.node.leadership.begin_hand_over, scene.other.address)
    scene.run_until(lambda: scene.cluster.leader() is scene.other, 10)
    scene.run(55)
    return scene


def disconnected_twice(*, late_expiry: bool = False) -> Scene:
    scene = Scene(lost_after_ms=40_000)
    scene.run(2)
    first = scene.attempts[0]
    scene.outage(20, scene.holder)
    scene.run_until(lambda: scene.attempts[0].session != first.session, 15)
    scene.run(2)
    scene.isolate(scene.holder)
    scene.run_until(lambda: not scene.api(scene.leader).state.members[scene.holder.address].open, 35)
    if late_expiry:
        with suppress(Refused):
            scene.ask(scene.leader, write(ExpireAttempt(scene.run_id, first.token, first.session)))
    scene.run(80)  # the first outage has let the lease grow
    return scene


def late_expiry_of_an_earlier_session() -> Scene:
    """No leader forwards this command to another one, so the scene itself must send it."""
    return disconnected_twice(late_expiry=True)


def clone_whose_original_is_cut_off() -> Scene:
    scene = Scene(lost_after_ms=60_000)
    scene.run(2)
    clone = copy_of(scene.holder)
    scene.isolate(scene.holder)
    for _ in range(2):
        clone.kill()
        clone.start()
        scene.run_until(lambda: clone.process.serves, 25)
    scene.run(70)
    return scene


#: Mutant -> a scene in which it loses an attempt that is alive, or starts it twice.
SCENES = {
    "relies on an uncommitted value": cut_off_just_before_a_step,
    "leaves out the 2 %": restart_without_return_and_a_slow_clock,
    "leaves out the lease": restart_without_return,
    "counts by wall time": new_leader_after_the_clocks_were_set,
    "keeps an old count": disconnected_twice,
    "expires an attempt of any session": late_expiry_of_an_earlier_session,
    "believes a clone": clone_whose_original_is_cut_off,
    "believes the second session of a clone": clone_whose_original_is_cut_off,
    "starts the attempts of other sessions": clone_whose_original_is_cut_off,
}


@pytest.mark.parametrize("play", dict.fromkeys(SCENES.values()))
def test_an_attempt_is_dead_when_the_log_loses_it(play: Callable[[], Scene]) -> None:
    scene = play()
    first, second = scene.cluster.ran
    assert (scene.states, scene.findings) == (["lost", "started"], set())
    assert first.end_s < second.start_s


@pytest.mark.parametrize("name", SCENES)
@pytest.mark.usefixtures("any_seed")
def test_a_rule_that_protects_against_two_attempts_is_needed(name: str) -> None:
    with MUTANTS[name]():
        scene = SCENES[name]()
    tokens = [ran.token for ran in scene.cluster.ran]
    assert "lost while alive" in scene.findings or len(set(tokens)) < len(tokens)


def outage_of_an_old_run(scene: Scene) -> None:
    """The outage is longer than the value of the grant."""
    scene.run(125)
    scene.outage(70, scene.holder)


#: Mutant -> a trouble in which it loses a run, although the node returns in time.
LOST_IN = {
    "loses all attempts with the session": partition,
    "ends its attempts when it returns": partition,
    "adopts nothing of an earlier process": kill_and_start_at_once,
    "never extends an attempt": outage_of_an_old_run,
}


@pytest.mark.usefixtures("any_seed")
@pytest.mark.parametrize("name", [name for name in MUTANTS if name not in SCENES])
def test_a_run_outlives_a_trouble_unless_its_rule_is_broken(name: str) -> None:
    def first_attempt() -> str:
        LOST_IN[name](scene := Scene())
        scene.run(25)
        return scene.states[0]

    assert first_attempt() == "started"
    with MUTANTS[name]():
        assert first_attempt() == "lost"


# Random faults.

FAULTS, SECONDS = "pqskr", 150.0


@pytest.mark.parametrize("seed", range(2))
def test_no_long_run_is_lost_while_its_lost_after_lasts(seed: int) -> None:
    result = run(plan_of(seed, FAULTS, SECONDS, 3, "long"))
    assert result.findings == []
    assert min(result.tally["adoptions"], result.tally["long_runs_kept"]) > 0
