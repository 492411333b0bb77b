"""Fixed jobs and faults for the mutants of the modes. The checks are those of `--work modes`."""

from __future__ import annotations

import math
from collections.abc import Callable
from itertools import chain, repeat

from peercron.core.commands.jobs import PauseJob
from peercron.core.commands.message_queues import AckItems, PutItem, PutQueue
from peercron.core.commands.pools import SetPool
from peercron.core.commands.runs import RunJob
from peercron.core.commands.shared_state import PutKey
from peercron.core.model.health_checks import Check, CommandProbe
from peercron.core.model.jobs import Definition
from peercron.core.model.locks import Claim
from peercron.core.model.policies import Concurrency, Failback, Losers, Mode, Overlap, Quorum, Retry
from peercron.core.model.triggers import ConditionTrigger, EveryTrigger, ManualTrigger
from tests.sim.nodes.checker import MARGIN_MS, wall_ms
from tests.sim.nodes.clients import write
from tests.sim.nodes.faultless_cluster import QuietCluster
from tests.sim.nodes.modes import checker, jobs
from tests.sim.nodes.modes.client_programs import KINDS, QUEUE, VISIBILITY_MS, Hold
from tests.sim.nodes.modes.fault_times import SETTLE_S
from tests.sim.nodes.modes.jobs import NAMESPACE
from tests.sim.nodes.modes.mode_checks import FLAPS_AT_MOST, VERDICT_S
from tests.sim.nodes.modes.workload import SERVICE, ModesWork, Outage
from tests.sim.nodes.run import _ledgers, _upto

NAMES = ("n1", "n2", "n3")
SLICE_S = 8


class Scene(QuietCluster):
    def prepare(self) -> None:
        self.work = ModesWork(self.clients, math.inf)

    def do(self, command):
        return self.ask(self.leader, write(command))

    def add(self, name: str, seconds: float = 0.1, trigger=None, **keys) -> None:
        """Add a job whose attempts take this long, and ignore TERM."""
        task = jobs.chance(seconds, seconds, term_s=jobs.NEVER_OF_TERM)
        definition = Definition(name, trigger or ManualTrigger(), task, **keys)
        self.work.records.append(self.finish(self.work._create(definition)))

    def begin_runs(self) -> None:
        """Run each job that follows no other, once the checks count the cluster as calm."""
        self.run(max(0, SETTLE_S + 2 - self.work.now_s))
        for record in self.work.records:
            if not record.definitions[0].what.after:
                record.manual.append(self.do(RunJob(record.key)))

    def fail_next_attempt(self) -> None:
        codes, task = chain([1], repeat(0)), self.cluster.task
        self.cluster.task = lambda argv: task(["work", *argv[1:3], next(codes), *argv[4:]])

    def violations(self) -> set[str]:
        work = self.work
        end_s = work.until_s = work.now_s
        for record in work.records:
            if isinstance(record.definitions[0].what.trigger, EveryTrigger):
                self.do(PauseJob(record.key))
        self.until(lambda: work.settled and not self.leader.api.state.live_runs, 60)
        self.run(5)
        ledgers = _upto(self.ask(self.leader, _ledgers), wall_ms(work.now_s) - MARGIN_MS)
        found = checker.violations_of(work, ledgers, self.cluster.ran, end_s, work.now_s)
        return {kind for kind, _ in found} | {finding.kind for finding in self.cluster.findings}


def play(scene: Callable[[Scene], None]) -> set[str]:
    """Return the kinds of violations in a scene."""
    scene(cluster := Scene())
    return cluster.violations()


def nodes_take_turns(scene: Scene) -> None:
    scene.add("turns", trigger=EveryTrigger(1_000), mode=Mode.TURNS)
    scene.run(12)


def nodes_contend(scene: Scene) -> None:
    scene.add("contend", 2, mode=Mode.CONTEND, losers=Losers.WAIT)
    scene.begin_runs()


def one_shard_is_late(scene: Scene) -> None:
    scene.add("together", mode=Mode.PARALLEL, sync=True, quorum=Quorum.ALL)
    scene.run(SETTLE_S)
    scene.followers[0].pause(1.2)
    scene.begin_runs()


def the_first_shard_fails(scene: Scene, order: tuple[str, ...] = ()) -> None:
    scene.add("shards", mode=Mode.PARALLEL, quorum=Quorum.ALL, order=order)
    scene.fail_next_attempt()
    scene.begin_runs()


def the_first_shard_of_an_order_fails(scene: Scene) -> None:
    the_first_shard_fails(scene, NAMES)


def _add_slices(scene: Scene, seconds: float, every_s: int) -> None:
    scene.add("slices", seconds, EveryTrigger(every_s * 1_000), mode=Mode.SLICE, slice_ms=SLICE_S * 1_000, nodes=NAMES)


def an_owner_of_slices_is_cut_off(scene: Scene) -> None:
    _add_slices(scene, 0.1, 1)
    scene.run(SLICE_S)
    scene.cluster.note("part")
    scene.cut(scene.followers[0], scene.cluster.up)
    scene.run(4 * SLICE_S)
    scene.cluster.network.heal()
    scene.run(SETTLE_S)


def slices_are_used_up_while_clocks_differ(scene: Scene) -> None:
    for host, offset_ms in zip(scene.cluster.up, (-400, 400, 0), strict=True):
        host.wall_offset_ms = offset_ms
    _add_slices(scene, 60, SLICE_S)
    scene.run(5 * SLICE_S)


def an_owner_restarts_before_it_reports(scene: Scene) -> None:
    host = scene.followers[0]
    _add_slices(scene, 0.1, 1)
    scene.run(2)
    scene.cluster.note("part")
    scene.cut(host, scene.cluster.up)
    scene.run(3 * SLICE_S)
    host.kill()
    host.start()
    scene.cluster.network.heal()
    scene.run(SETTLE_S)


def a_condition_stays_true(scene: Scene) -> None:
    scene.add("low-stock", trigger=ConditionTrigger(jobs.CONDITION))
    for value in (30, 9, 3):
        revision = scene.do(PutKey(NAMESPACE, jobs.STOCK, b"%d" % value))
        scene.work.condition_writer.written.append((revision, value))
        scene.run(1)


def a_first_step_fails(scene: Scene) -> None:
    scene.add("first", trigger=EveryTrigger(60_000, scene.leader.wall_ms() + 4_000))
    scene.add("after", after=(f"{NAMESPACE}/first",))
    scene.fail_next_attempt()
    scene.until(lambda: scene.cluster.ran, 25)


def three_jobs_share_a_pool(scene: Scene) -> None:
    scene.do(SetPool(jobs.POOL, jobs.POOL_SIZE))
    for number in range(jobs.POOL_SIZE + 1):
        scene.add(f"pooled{number}", 3, pool=jobs.POOL)
    scene.begin_runs()


def a_job_with_one_place_runs_twice(scene: Scene) -> None:
    scene.add("crowd", 3, overlap=Overlap.ALLOW, concurrency=Concurrency(per_job=1))
    scene.begin_runs()
    scene.begin_runs()


def two_jobs_share_a_lock(scene: Scene) -> None:
    for name in ("one", "other"):
        scene.add(name, 3, lock=jobs.LOCK)
    scene.begin_runs()


def a_lock_is_asked_for_late_in_its_lease(scene: Scene) -> None:
    work, mutex = scene.work, KINDS[0]
    for client in ("one", "other"):
        asked_s, claim = work.now_s, Claim(client, 10_000, client, delay_ms=0)
        if got := scene.finish(work.lock_programs._acquire(mutex, claim, wait=False)):
            work.lock_programs.holds.append(Hold(mutex.name, got[0], client, asked_s, work.now_s, got[1]))
        scene.run(8)


def a_job_with_retries_fails(scene: Scene) -> None:
    scene.add("retried", retry=Retry(max=1, base_ms=4_000, jitter=False))
    scene.fail_next_attempt()
    scene.begin_runs()


def the_run_of_an_item_fails(scene: Scene) -> None:
    scene.do(PutQueue(NAMESPACE, jobs.FED_QUEUE, 30_000, 0))
    scene.add("fed", concurrency=Concurrency(per_node=1), queue=f"{NAMESPACE}/{jobs.FED_QUEUE}")
    scene.fail_next_attempt()
    scene.do(PutItem(NAMESPACE, jobs.FED_QUEUE, b"{}"))
    scene.work.queue_feeder.count = 1
    scene.until(lambda: not scene.leader.api.state.items.get(f"{NAMESPACE}/{jobs.FED_QUEUE}"), 60)


def two_consumers_ask_for_one_group(scene: Scene) -> None:
    programs = scene.work.queue_programs
    scene.do(PutQueue(NAMESPACE, QUEUE, VISIBILITY_MS, 0))
    programs.put["g0"] = ["first", "second"]
    for item in programs.put["g0"]:
        scene.do(PutItem(NAMESPACE, QUEUE, item.encode(), binary=True, group="g0"))
    for _ in range(2):
        for delivery in scene.finish(programs._receive()) + scene.finish(programs._receive()):
            delivery.ack_call_s, delivery.acked = scene.work.now_s, True
            scene.do(AckItems(delivery.token, (programs._ids[delivery.item],)))


def all_standby_nodes_are_well(scene: Scene) -> None:
    keys = {"nodes": NAMES, "failback": Failback.AUTO, "failback_after_ms": 1_000}
    scene.add("standby", trigger=EveryTrigger(4_000), mode=Mode.STANDBY, **keys)
    scene.run(SETTLE_S + FLAPS_AT_MOST)


def the_node_of_colocated_jobs_is_cut_off(scene: Scene) -> None:
    """The long run outlives the cut, and the slots of the other job come due meanwhile."""
    home = scene.followers[0]
    keys = {"mode": Mode.STANDBY, "together_on": home.name}
    scene.add("dump", 80, lost_after_ms=60_000, **keys)
    scene.add("upload", trigger=EveryTrigger(4_000), **keys)
    scene.begin_runs()
    scene.run(12)
    scene.cluster.note("part")
    scene.cut(home, scene.cluster.up)
    scene.run(45)
    scene.cluster.network.heal()
    scene.run(SETTLE_S)


def colocated_jobs_run_when_their_home_returns(scene: Scene) -> None:
    home = scene.followers[0]
    keys = {"mode": Mode.STANDBY, "together_on": home.name, "lost_after_ms": 0, "failback_after_ms": 0}
    scene.add("dump", 30, **keys)
    scene.add("upload", trigger=EveryTrigger(4_000), **keys)
    scene.cluster.note("part")
    scene.cut(home, scene.cluster.up)
    scene.begin_runs()
    scene.run(10)
    scene.cluster.network.heal()
    scene.run(30 + SETTLE_S)


def the_service_of_the_active_node_breaks(scene: Scene) -> None:
    check = Check("service", CommandProbe(("service", SERVICE)), interval_ms=1_000, timeout_ms=1_000, rise=2, fall=2)
    scene.add("checked", trigger=EveryTrigger(2_000), mode=Mode.STANDBY, nodes=NAMES, checks=(check,))
    scene.run(6)
    host = scene.cluster.ran[-1].host
    scene.cluster.hosts[host].broken.add(SERVICE)
    scene.work.outages.append(Outage(host, scene.work.now_s, math.inf))
    scene.run(VERDICT_S + 5)
