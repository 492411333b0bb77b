"""After a recovery, or a restore into a new cluster, no run starts again beside an attempt of the old cluster."""

from __future__ import annotations

from unittest.mock import patch

import pytest

from peercron.core.commands.members import ConfirmDown, DrainMember
from peercron.core.commands.runs import RunJob
from peercron.core.feature_level import LEVEL
from peercron.core.model.jobs import Definition
from peercron.core.model.task_kinds import CommandTask
from peercron.core.model.triggers import EveryTrigger, ManualTrigger
from peercron.node.restores.snapshot_restore import restore_snapshot
from tests.sim.nodes.clients import write
from tests.sim.nodes.recovery import recover, save
from tests.sim.nodes.workers.hosts import WEB
from tests.sim.nodes.workers.scene import WorkerScene
from tests.sim.simulated_disk import SimDisk
from tests.sim.test_ordinary_days import Day

# A killed node leaves coroutines that are never awaited.
pytestmark = pytest.mark.filterwarnings(
    "ignore:coroutine .* was never awaited", "ignore::pytest.PytestUnraisableExceptionWarning"
)
LEASE_S = 30
IGNORES_TERM = CommandTask(("work", "10000", "10000", "0", "1e9"))


class TwoWorkers(WorkerScene):
    """The second worker, `spare`, starts when the test says so, and can take over the runs of the first."""

    def add_spare(self) -> None:
        self.spare = self.fleet.add(WEB)
        self.spare.start()
        self.until(lambda: self.spare.process.serves, 60)

    def lose_voters(self) -> None:
        """From now on the test itself compares the attempts, because the new log may lack them."""
        for host in self.cluster.up:
            host.kill(power=True)
        self.cluster.alive.clear()

    def restore(self, upload) -> None:
        """Found a new cluster at the same addresses, and restore the snapshot into it."""
        self.lose_voters()
        self.cluster.forget_log(after=0)
        for host in self.cluster.hosts.values():
            host.disk = SimDisk(self.cluster.rng)
            host.start()
        self.run(10)
        self.ask(self.leader, lambda node: restore_snapshot(node, upload, force=False))

    @property
    def overlaps(self) -> list[tuple[str, str]]:
        """The hosts of each two attempts of one job that were alive together."""
        ran = self.cluster.ran
        pairs = [(a, b) for at, a in enumerate(ran) for b in ran[at + 1 :] if a.job_key == b.job_key]
        return [(a.host, b.host) for a, b in pairs if a.end_s is None or b.start_s < a.end_s]


def test_a_worker_that_returns_after_a_restore_is_adopted() -> None:
    scene = TwoWorkers()
    run_id = scene.begin_run(120, lost_after_ms=300_000)
    scene.add_spare()
    scene.run(2)
    scene.restore(scene.ask(scene.leader, save))
    scene.run(120)
    assert (scene.states(run_id), len(scene.cluster.ran)) == (["succeeded"], 1)


def attempt_has_aged_since_the_snapshot(how: str) -> TwoWorkers:
    """The cluster knows the attempt without a lost_after. It has 2 min by now, and its worker is cut off."""
    scene = TwoWorkers()
    run_id = scene.begin_run()
    upload, survivor = scene.ask(scene.leader, save), scene.others[0]
    scene.add_spare()
    survivor.kill()
    scene.run(125)
    scene.cut(scene.host, scene.cluster.hosts.values())
    if how == "restore":
        scene.restore(upload)
        scene.spare.kill()
        scene.spare.disk = SimDisk(scene.cluster.rng)
        scene.spare.start()
    else:
        scene.lose_voters()
        recover(survivor)
        survivor.start()
        scene.run(7)
    scene.until(lambda: len(scene.cluster.ran) == 2, 400)
    assert scene.states(run_id)[0] == "lost"
    return scene


def attempt_has_begun_after_the_snapshot(how: str) -> TwoWorkers:
    """The slot is planned again. The worker that runs it returns late, and needs 10 s to end the attempt."""
    scene = TwoWorkers()
    scene.add_spare()
    scene.ask(scene.leader, write(DrainMember(scene.spare.process.worker.id)))
    scene.put_job(Definition("job", EveryTrigger(200_000), IGNORES_TERM, workers=(WEB,), lost_after_ms=300_000))
    upload, survivor = scene.ask(scene.leader, save), scene.others[0]
    survivor.kill()
    scene.until(lambda: scene.cluster.ran, 210)
    scene.run(2)
    scene.cut(scene.host, scene.cluster.hosts.values())
    if how == "restore":
        scene.restore(upload)
    else:
        scene.lose_voters()
        recover(survivor)
        survivor.start()
        scene.run(7)
    scene.ask(scene.leader, write(DrainMember(scene.spare.process.worker.id, False)))
    scene.ask(scene.leader, write(DrainMember(scene.host.process.worker.id)))
    scene.run(LEASE_S - 10)
    scene.cluster.network.heal()
    scene.until(lambda: len(scene.cluster.ran) == 2, 5 * LEASE_S)
    return scene


def test_an_attempt_that_the_survivor_knows_as_disconnected_may_have_been_adopted_and_extended() -> None:
    scene = TwoWorkers()
    scene.begin_run()
    scene.add_spare()
    scene.run(35)
    scene.cut(scene.host, scene.cluster.hosts.values())
    scene.until(lambda: not scene.state.workers[scene.host.process.worker.id].open, 2 * LEASE_S)
    scene.run(1)
    (survivor := scene.others[0]).kill()
    scene.cluster.network.heal()
    scene.run(90)
    scene.cut(scene.host, scene.cluster.hosts.values())
    scene.lose_voters()
    recover(survivor)
    survivor.start()
    scene.until(lambda: len(scene.cluster.ran) == 2, 400)
    assert scene.overlaps == []


@pytest.mark.parametrize("returns", [True, False])
def test_a_snapshot_that_is_newer_than_the_survivor_brings_attempts_that_may_still_run(returns) -> None:
    scene = TwoWorkers()
    scene.add_spare()
    scene.ask(scene.leader, write(DrainMember(scene.spare.process.worker.id)))
    scene.run(1)
    (survivor := scene.others[0]).kill()
    scene.run(5)
    run_id = scene.begin_run(lost_after_ms=150_000)
    scene.run(2)
    upload = scene.ask(scene.leader, save)
    scene.cut(scene.host, scene.cluster.hosts.values())
    scene.lose_voters()
    recover(survivor)
    survivor.start()
    scene.run(10)
    scene.ask(scene.leader, lambda node: restore_snapshot(node, upload, force=True))
    scene.ask(scene.leader, write(DrainMember(scene.spare.process.worker.id, False)))
    if returns:
        scene.cluster.network.heal()
    scene.run(220)
    assert (scene.states(run_id), scene.overlaps) == (["started"] if returns else ["lost", "started"], [])


@pytest.mark.parametrize("how", ["recover", "restore"])
@pytest.mark.parametrize("play", [attempt_has_aged_since_the_snapshot, attempt_has_begun_after_the_snapshot])
def test_no_attempt_starts_beside_one_of_the_old_cluster(play, how) -> None:
    assert play(how).overlaps == []


@pytest.mark.parametrize(
    ("play", "rule", "broken"),
    [
        (attempt_has_aged_since_the_snapshot, "apply.runs.disconnected_attempts.possible_lost_after_ms", lambda *_: 0),
        (attempt_has_begun_after_the_snapshot, "apply.members.raft_configuration.await_workers", lambda *_: None),
    ],
)
def test_each_rule_is_needed(play, rule, broken) -> None:
    with patch(f"peercron.core.{rule}", broken):
        assert play("recover").overlaps


def test_the_wait_for_unknown_attempts_of_members_is_needed() -> None:
    with patch("peercron.core.queries.attempts.uncertain_attempts.WAIT_PERCENT", 50):
        assert guardian_of_an_old_member_holds_an_attempt("recover").overlaps


def guardian_of_an_old_member_holds_an_attempt(how):
    """Only the member's process is killed, and the new cluster is there at once. It does not know the attempt."""
    scene = TwoWorkers()
    scene.put_job(Definition("job", EveryTrigger(200_000), IGNORES_TERM))
    upload, survivor = scene.ask(scene.leader, save), scene.others[0]
    survivor.kill()
    scene.until(lambda: scene.cluster.ran, 210)
    scene.run(2)
    for host in scene.cluster.up:
        host.kill()
    scene.cluster.alive.clear()
    if how == "recover":
        recover(survivor)
        survivor.start()
    else:
        scene.cluster.forget_log(after=0)
        survivor.disk, scene.cluster.addresses = SimDisk(scene.cluster.rng), (survivor.address,)
        survivor.start()
        scene.until(lambda: survivor.node and survivor.node.machine.state.level == LEVEL, 5)
        scene.ask(survivor, lambda node: restore_snapshot(node, upload, force=False))
    scene.until(lambda: len(scene.cluster.ran) == 2, 40)
    return scene


@pytest.mark.parametrize("how", ["recover", "restore"])
def test_no_attempt_starts_while_the_guardian_of_an_old_member_holds_one(how) -> None:
    assert guardian_of_an_old_member_holds_an_attempt(how).overlaps == []


def overlaps_after_a_lease_has_grown_in_lost_writes():
    """The survivor knows the attempt, but not the longer lease with which its guardian keeps it."""
    day = Day(5)
    day.begin(lost_after_ms=10_000)
    day.run(1)
    (survivor := day.followers[1]).kill()
    day.stall(12)
    for host in day.cluster.up:
        host.kill()
    day.cluster.alive.clear()
    recover(survivor)
    survivor.start()
    day.run_until(lambda: len(day.cluster.ran) == 2, 120)
    first, second = day.cluster.ran
    return first.end_s is None or second.start_s < first.end_s


@pytest.mark.parametrize("is_broken", [False, True])
def test_an_attempt_of_the_old_cluster_counts_with_the_longest_lease(is_broken, monkeypatch) -> None:
    if is_broken:
        monkeypatch.setattr("peercron.node.leader.attempt_expiry.is_of_old_cluster", lambda *_: False)
    assert overlaps_after_a_lease_has_grown_in_lost_writes() is is_broken


def test_after_a_restore_the_attempt_of_an_old_member_waits_for_confirm_down_but_other_jobs_do_not() -> None:
    """The new member has the id of the old one, because it has its address."""
    scene = TwoWorkers()
    for name in ("old", "new"):
        scene.put_job(Definition(name, ManualTrigger(), IGNORES_TERM, lost_after_ms=300_000))
    run_id = scene.ask(scene.leader, write(RunJob("default/old")))
    scene.run(2)
    scene.restore(scene.ask(scene.leader, save))
    other = scene.ask(scene.leader, write(RunJob("default/new")))
    scene.run(5)
    assert (scene.states(run_id), scene.states(other)) == (["started"], ["started"])
    scene.ask(scene.leader, write(ConfirmDown(scene.state.runs[run_id].attempts[0].member)))
    scene.run(5)
    assert scene.states(run_id) == ["lost", "started"]
