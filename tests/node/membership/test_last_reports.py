"""A removed node that is alive reports the end of its attempts, so its jobs go on. A silent one is waited for."""

from __future__ import annotations

import gc
from dataclasses import replace

import pytest

from peercron.core.commands.workers import RemoveWorker
from peercron.core.model.policies import Guarantee
from tests.sim.nodes.clients import write
from tests.sim.nodes.workers.scene import WorkerScene
from tests.sim.test_long_runs import Scene

# A killed node leaves coroutines that are never awaited.
pytestmark = pytest.mark.filterwarnings(
    "ignore:coroutine .* was never awaited", "ignore::pytest.PytestUnraisableExceptionWarning"
)
HOUR_MS = 3_600_000


@pytest.fixture(scope="module", autouse=True)
def _collect_killed_nodes():
    """Finalize their coroutines while the warnings are ignored, and not during another test."""
    yield
    gc.collect()


def remove_holder(scene: Scene) -> None:
    scene.cluster.copies.add(scene.holder.name)  # so that its expulsion is no violation
    scene.ask(scene.other, lambda node: node.remove_member(scene.holder.address, 10))


@pytest.mark.parametrize("leads", [False, True])
@pytest.mark.parametrize(
    ("keys", "states"),
    [({"lost_after_ms": HOUR_MS}, ["lost", "started"]), ({"guarantee": Guarantee.AT_MOST_ONCE}, ["lost"])],
)
def test_the_run_of_a_removed_member_goes_on_at_once(keys, states, leads) -> None:
    scene = Scene(**keys)
    scene.run(2)
    if leads:
        scene.ask(scene.leader, lambda node: node.transfer_leadership(scene.holder.name))
    remove_holder(scene)
    scene.run(12)
    assert (scene.states, scene.findings) == (states, set())
    assert scene.holder.address not in scene.api(scene.leader).state.members


def test_a_member_that_is_removed_while_cut_off_is_waited_for_and_reports_its_result_when_it_returns() -> None:
    scene = Scene(20, lost_after_ms=HOUR_MS)
    scene.run(2)
    scene.isolate(scene.holder)
    remove_holder(scene)
    scene.run(25)
    assert scene.states == ["started"]
    scene.cluster.network.heal()
    scene.run(15)
    assert (scene.states, scene.findings) == (["succeeded"], set())
    assert scene.holder.address not in scene.api(scene.leader).state.members


def test_a_member_that_is_removed_during_a_reboot_reports_that_its_attempts_are_gone() -> None:
    scene = Scene(lost_after_ms=HOUR_MS)
    scene.run(2)
    scene.holder.kill(power=True)
    scene.run(10)
    remove_holder(scene)
    scene.holder.start()
    scene.run(15)
    assert (scene.states, scene.findings) == (["lost", "started"], set())


def remove_worker(scene: WorkerScene) -> str:
    scene.host.may_be_removed = True
    worker_id = scene.host.process.worker.id
    scene.ask(scene.leader, write(RemoveWorker(worker_id)))
    return worker_id


def test_the_pinned_run_of_a_removed_worker_ends_at_once() -> None:
    scene = WorkerScene()
    run_id = scene.begin_run(nodes=(scene.host.name,), guarantee=Guarantee.AT_MOST_ONCE)
    scene.run(2)
    worker_id = remove_worker(scene)
    scene.run(8)
    assert (scene.states(run_id), scene.findings) == (["lost"], set())
    assert worker_id not in scene.state.workers


def test_a_worker_that_is_removed_while_cut_off_is_waited_for_until_it_returns() -> None:
    scene = WorkerScene()
    run_id = scene.begin_run(lost_after_ms=HOUR_MS)
    scene.run(2)
    scene.cut(scene.host, scene.cluster.up)
    worker_id = remove_worker(scene)
    scene.run(60)
    assert scene.states(run_id) == ["started"]
    scene.cluster.network.heal()
    scene.until(lambda: scene.states(run_id)[0] == "lost", 60)
    scene.run(1)
    assert (worker_id in scene.state.workers, scene.findings) == (False, set())


def test_a_worker_that_is_removed_during_a_reboot_reports_that_its_attempts_are_gone() -> None:
    scene = WorkerScene()
    run_id = scene.begin_run(lost_after_ms=HOUR_MS)
    scene.run(2)
    scene.host.may_be_removed, worker_id = True, scene.host.process.worker.id
    scene.host.kill(power=True)
    scene.ask(scene.leader, write(RemoveWorker(worker_id)))
    scene.run(60)
    scene.host.start()
    scene.run(10)
    assert (scene.states(run_id)[0], worker_id in scene.state.workers, scene.findings) == ("lost", False, set())


@pytest.mark.parametrize("wait_s", [0, 60], ids=["open", "expired"])
def test_a_copy_of_a_removed_worker_cannot_end_the_attempts_of_its_original(wait_s) -> None:
    """The copy chooses the same number for its session as the original has chosen at its restart."""
    scene = WorkerScene()
    twin = scene.fleet.copy_of(scene.host)
    run_id = scene.begin_run(lost_after_ms=HOUR_MS)
    scene.run(2)
    scene.cut(scene.host, scene.cluster.up)
    session = scene.host.process.worker._file.identity.session
    remove_worker(scene)
    scene.run(wait_s)
    twin.may_be_removed = True
    twin.start()
    scene.run(0.001)
    file = twin.process.worker._file
    file.identity = replace(file.identity, session=session)
    scene.run(5)
    assert (scene.states(run_id), scene.findings) == (["started"], set())
