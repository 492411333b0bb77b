"""Real workers and real voters on the simulator: under random faults, and in scenes for the rules with tight times."""

from __future__ import annotations

import pytest

from peercron.consensus.snapshot_store import SnapshotStore
from peercron.core.commands.shared_state import PutKey
from peercron.core.model.policies import Mode
from peercron.node.restores.snapshot_restore import restore_snapshot
from tests.sim.nodes.clients import write
from tests.sim.nodes.recovery import recover, save
from tests.sim.nodes.run import plan_of, run
from tests.sim.nodes.workers.hosts import WEB
from tests.sim.nodes.workers.mutants import MUTANTS
from tests.sim.nodes.workers.scene import WorkerScene
from tests.sim.nodes.workers.workload import WorkersWork

# A killed node leaves coroutines that are never awaited.
pytestmark = pytest.mark.filterwarnings(
    "ignore:coroutine .* was never awaited", "ignore::pytest.PytestUnraisableExceptionWarning"
)
#: The lease of a worker in the profile wan, which the scenes have.
LEASE_S = 30


def simulate(seed):
    return run(plan_of(seed, seconds=WorkersWork.seconds, work="workers"))


@pytest.mark.parametrize("seed", [2, *(pytest.param(seed, marks=pytest.mark.exhaustive) for seed in (0, 1, 3, 4))])
def test_workers_keep_their_rules_under_random_faults(seed) -> None:
    result = simulate(seed)
    assert result.findings == []
    assert min(result.attempts, result.slots) > 15
    assert min(result.faults, result.tally["faults_of_workers"]) > 0


def test_the_same_seed_gives_the_same_history() -> None:
    assert simulate(2).trace == simulate(2).trace


# Scenes, each of which ends well unless its rule is broken.


def replaced_leader_hears_a_heartbeat() -> WorkerScene:
    """The clock of the leader stands nearly still, as in a frozen virtual machine. So it does not step down in time."""
    scene = WorkerScene(at_leader=True)
    scene.begin_run(lost_after_ms=0)
    scene.cut(scene.host, scene.others)
    scene.cut(scene.voter, scene.others)
    scene.voter.set_rate(0.1)
    scene.run(1.5 * LEASE_S)
    assert scene.leader is not scene.voter
    return scene


def heartbeat_overtakes_a_confirmation() -> WorkerScene:
    scene = WorkerScene()
    leader, network, lease = scene.leader, scene.cluster.network, scene.host.process.worker.session._lease
    # A heartbeat is held up, so that the next one arrives while the answer to its batch is held up.
    network.block(scene.host.name, scene.voter.name)
    scene.until(lambda: lease.unconfirmed, 5)
    scene.run(2.4)
    network.heal()
    scene.run(0.7)
    network.block(leader.name, scene.voter.name)
    scene.run(1.0)
    network.heal()
    scene.run(5)
    return scene


def voter_restarts_from_an_old_state() -> WorkerScene:
    scene = WorkerScene()
    scene.until(lambda: has_snapshot_with_worker(scene), 120)
    run_id = scene.begin_run(lost_after_ms=60_000)
    scene.run(1)
    scene.cut(scene.voter, scene.others)
    scene.cut(scene.host, scene.others)
    scene.voter.kill()
    scene.voter.start()
    scene.run(45)  # long enough for the worker to give up on the two other voters, and to return to this one
    scene.cluster.network.heal()
    scene.run(10)
    assert scene.states(run_id) == ["started"] or scene.findings
    return scene


def has_snapshot_with_worker(scene) -> bool:
    """Write something, and return whether the voter has saved a snapshot since the worker has joined."""
    before = SnapshotStore(scene.voter.disk).all()
    scene.ask(scene.leader, write(PutKey("default", "k", bytes(500))))
    scene.run(0.1)
    return SnapshotStore(scene.voter.disk).all() != before


def voter_dies_with_a_report() -> WorkerScene:
    scene = WorkerScene()
    run_id = scene.begin_run(2)
    scene.run(1)
    scene.cut(scene.host, scene.others)
    scene.voter.pause(100)
    scene.run(7)
    scene.voter.kill()
    scene.cluster.network.heal()
    scene.run(15)
    if scene.states(run_id) != ["succeeded"]:
        scene.cluster.violation("end not reported", run_id)
    return scene


def new_leader_while_the_worker_is_cut_off() -> WorkerScene:
    scene = WorkerScene()
    scene.begin_run(lost_after_ms=0)
    scene.run(LEASE_S)
    scene.cut(scene.host, scene.cluster.up)
    scene.leader.kill()
    scene.run(LEASE_S + 12)
    assert scene.watch.expiries == 1
    return scene


def restart_without_return() -> WorkerScene:
    scene = WorkerScene()
    run_id = scene.begin_run(lost_after_ms=10_000)
    scene.host.signal(1_000, restart=True)
    scene.until(lambda: scene.states(run_id) == ["lost"], 3 * LEASE_S)
    return scene


def copy_starts_beside_its_original() -> WorkerScene:
    scene = WorkerScene()
    scene.begin_run(lost_after_ms=0)
    twin = scene.fleet.copy_of(scene.host)
    twin.start()
    scene.until(lambda: twin.retired or scene.findings, 3 * LEASE_S)
    assert [one.host for one in scene.cluster.alive.values()] == [scene.host.name] or scene.findings
    return scene


#: Mutant -> its scene, and the violation that it causes there.
SCENES = {
    "confirms without a barrier": (replaced_leader_hears_a_heartbeat, "confirmed unheard"),
    "confirms a later heartbeat": (heartbeat_overtakes_a_confirmation, "confirmed unheard"),
    "acts on an older state index": (voter_restarts_from_an_old_state, "stopped without cause"),
    "gives up a report without a verdict": (voter_dies_with_a_report, "end not reported"),
    "does not restart the leases as a new leader": (new_leader_while_the_worker_is_cut_off, "expired within its lease"),
    "expires an attempt after a member's lease": (restart_without_return, "lost while alive"),
    "lets a copy take the session": (copy_starts_beside_its_original, "session taken"),
}


@pytest.mark.parametrize("name", MUTANTS)
@pytest.mark.usefixtures("any_seed")
def test_a_scene_ends_well_unless_its_rule_is_broken(name) -> None:
    play, violation = SCENES[name]
    assert play().findings == set()
    with MUTANTS[name]():
        assert violation in play().findings


def test_a_rebooted_worker_is_no_copy_while_the_leader_cannot_expire_its_old_session() -> None:
    scene = WorkerScene()
    voters = scene.cluster.up

    def restart_voters(names) -> None:
        for host, name in zip(voters, names, strict=True):
            host.kill()
            host.node_name = name
            host.start()

    restart_voters(["n2", "n3", "n1"])
    scene.host.kill(power=True)
    scene.host.start()
    scene.run(3 * LEASE_S)
    assert scene.findings == set()
    restart_voters(["n1", "n2", "n3"])
    scene.until(lambda: scene.host.process.serves, 2 * LEASE_S)


def test_idle_workers_cause_no_log_entry() -> None:
    scene = WorkerScene()
    before = scene.state.index
    scene.run(2 * LEASE_S)
    assert (scene.state.index, scene.host.process.serves) == (before, True)


@pytest.mark.parametrize("at_leader", [False, True], ids=["follower", "leader"])
def test_the_loss_of_a_voter_with_many_workers_ends_no_run_and_causes_no_further_election(at_leader) -> None:
    """The simulator has neither TLS nor the cost of work, so this tests only the protocol."""
    scene = WorkerScene(at_leader=at_leader)
    hosts = [scene.host, *(scene.fleet.add(WEB) for _ in range(49))]
    for host in hosts:
        scene.cut(host, scene.others)
        host.start()
    scene.until(lambda: all(host.process.serves for host in hosts), 60)
    scene.cluster.network.heal()
    scene.begin_run(mode=Mode.PARALLEL, lost_after_ms=0)
    scene.until(lambda: len(scene.cluster.alive) == len(hosts), 5)
    elections = len(scene.cluster.leaders)
    scene.voter.kill(power=True)
    scene.run(LEASE_S + 5)
    assert (len(scene.cluster.alive), len(scene.cluster.ran), scene.findings) == (len(hosts), len(hosts), set())
    assert len(scene.cluster.leaders) == elections + at_leader


# A restore and a forced recovery, while a worker has runs.


def test_a_restore_ends_the_runs_of_a_worker_first_and_gives_it_those_of_the_snapshot() -> None:
    scene = WorkerScene()
    saved = scene.begin_run(25, "saved")
    upload = scene.ask(scene.leader, save)
    later = scene.begin_run(10_000, "later")
    scene.ask(scene.voter, lambda node: restore_snapshot(node, upload, force=True))
    scene.run(30)
    assert [(one.run_id, one.succeeded) for one in scene.cluster.ran] == [(saved, False), (later, False), (saved, True)]
    assert (scene.states(saved), scene.cluster.alive, scene.findings) == (["lost", "succeeded"], {}, set())


@pytest.mark.parametrize("down_s", [1, 2 * LEASE_S])
def test_after_a_forced_recovery_a_worker_keeps_the_known_run_and_ends_the_unknown_one(down_s) -> None:
    scene = WorkerScene(at_leader=True)
    survivor = scene.others[0]
    known = scene.begin_run(100, "known", lost_after_ms=300_000)
    scene.run(2)
    survivor.kill()
    scene.begin_run(10_000, "unknown", lost_after_ms=300_000)
    scene.run(2)
    for host in scene.cluster.up:
        host.kill(power=True)
    scene.run(down_s)
    recover(survivor)
    unknown = scene.cluster.alive.pop(scene.cluster.ran[1].token)  # the new log never had it
    survivor.start()
    scene.run(100 - down_s + LEASE_S)
    assert unknown.end_s < scene.cluster.time.now_s
    assert (scene.states(known), len(scene.cluster.ran)) == (["succeeded"], 2)
    fresh = scene.begin_run(1, "fresh")
    scene.run(3)
    assert (scene.states(fresh), scene.findings) == (["succeeded"], set())
