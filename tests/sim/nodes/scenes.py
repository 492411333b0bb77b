"""Fixed scenes for the mutants of whole nodes. The checks are those of the random simulations."""

from __future__ import annotations

import asyncio
import math
from contextlib import suppress
from itertools import chain
from unittest.mock import patch

from peercron.core.commands.runs import AttemptFinished, Backfill, RunJob
from peercron.core.commands.shared_state import PutKey
from peercron.core.model.jobs import Definition
from peercron.core.model.policies import Overlap, Retry
from peercron.core.model.runs import AttemptState
from peercron.core.model.task_kinds import CommandTask
from peercron.core.model.triggers import EveryTrigger, ManualTrigger
from peercron.errors import PeercronError
from tests.sim.nodes import checker, job_bursts
from tests.sim.nodes.clients import commit, write
from tests.sim.nodes.faultless_cluster import QuietCluster
from tests.sim.nodes.guardian import PLACES
from tests.sim.nodes.host import Host
from tests.sim.nodes.job_bursts import JobBursts, check_bursts
from tests.sim.nodes.lock_clients import LockClients
from tests.sim.nodes.progress import LOOK_EVERY_S, LOOKS_MAX, ProgressWatch
from tests.sim.nodes.workload import NAMESPACE, Work


class Scene(QuietCluster):
    def prepare(self) -> None:
        self.work = Work(self.clients, math.inf)
        self.bursts = JobBursts(self.work)

    def add(self, name: str, seconds: float, code: int = 0, trigger=None, **keys) -> str:
        """Add a job whose attempts take this long and ignore TERM, and return its key."""
        task = CommandTask(("work", str(seconds), str(seconds), str(code), "1e9"))
        record = self.finish(self.work._create(Definition(name, trigger or ManualTrigger(), task, **keys)))
        self.work.records.append(record)
        return record.key

    def begin_run_without_patience(self, host: Host) -> None:
        self.ask(self.leader, write(RunJob(self.add("job", 1_000, nodes=(host.name,), lost_after_ms=0))))
        self.run(1)

    def operate(self, host: Host, kind: str) -> None:
        self.finish(self.work.operate("client", host, "k0", kind))

    def violations(self) -> set[str]:
        ran, work = self.cluster.ran, self.work
        for host in self.cluster.up:
            self.cluster._compare(host.name, host.node.machine, host.node.driver.replica.kernel.applied)
        found = chain(
            checker.check_keys(work.history),
            checker.check_tokens(ran),
            check_bursts(self.bursts.bursts, {}, self.cluster.unstarted),
            *[checker.check_serial(record, ran) for record in work.records],
        )
        return {kind for kind, _ in found} | {finding.kind for finding in self.cluster.findings}


def write_at_an_isolated_leader() -> Scene:
    scene = Scene()
    leader, other = scene.leader, scene.followers[0]
    scene.cut(leader, scene.followers)
    scene.operate(leader, "put")
    scene.run(10)
    scene.operate(other, "get")
    return scene


def power_fails_everywhere_after_a_write() -> Scene:
    scene = Scene()
    scene.operate(scene.leader, "put")
    for host in scene.cluster.up:
        host.disk.lose_all_unsynced()
        host.kill(power=True)
        host.start()
    scene.run(20)
    scene.operate(scene.leader, "get")
    return scene


def a_follower_dies_before_it_writes() -> Scene:
    scene = Scene()
    leader, (dying, behind) = scene.leader, scene.followers
    behind.kill()
    scene.run(10)  # its session ends, so that the next entry is the write
    dying.disk.before = lambda _: dying.process.crash_here()
    scene.operate(leader, "put")
    leader.kill()
    dying.start()
    behind.start()
    scene.run(20)
    scene.operate(scene.leader, "get")
    return scene


def two_writes_share_an_entry() -> Scene:
    scene, writes = Scene(), [PutKey(NAMESPACE, "k0", value) for value in (b"1", b"2")]
    host = scene.cluster.hosts["n1"]
    scene.ask(host, lambda node: asyncio.gather(*[commit(node, each) for each in writes]))
    scene.run(1)
    return scene


def a_proposal_is_sent_again() -> Scene:
    scene = Scene()
    leader, host = scene.leader, scene.followers[0]
    queue = host.node.driver.replica._proposals
    with patch.object(queue, "propose", wraps=queue.propose) as propose:
        scene.operate(host, "put")
    scene.operate(leader, "put")
    for call in propose.call_args_list:
        queue.propose(*call.args)
    scene.run(2)
    scene.operate(leader, "get")
    return scene


def a_result_is_repeated_during_the_retry() -> Scene:
    scene = Scene()
    key = scene.add("job", 3, code=1, retry=Retry(max=1, base_ms=1_000, jitter=False))
    run_id = scene.ask(scene.leader, write(RunJob(key)))
    scene.run(5.5)
    report = AttemptFinished(run_id, scene.cluster.ran[0].token, AttemptState.FAILED, scene.leader.wall_ms(), 1)
    with suppress(PeercronError):
        scene.ask(scene.leader, write(report))
    return scene


def a_busy_follower_is_cut_off() -> Scene:
    scene = Scene()
    scene.begin_run_without_patience(host := scene.followers[0])
    scene.cut(host, scene.cluster.up)
    scene.run(8)
    return scene


def the_last_confirmation_is_late() -> Scene:
    scene = Scene()
    network, leader, host = scene.cluster.network, scene.leader, scene.followers[0]
    scene.begin_run_without_patience(host)
    lease = host.node.sessions.lease
    scene.until(lambda: not lease._unconfirmed, 5, step_s=0.001)
    scene.until(lambda: lease._unconfirmed, 5, step_s=0.000_1)
    network.block(leader.name, host.name)
    scene.run(0.2)
    network.block(host.name, leader.name)
    scene.run(1.5)
    network.unblock(leader.name, host.name)
    scene.run(0.2)
    scene.cut(host, scene.cluster.up)
    scene.run(8)
    return scene


def a_replaced_leader_keeps_a_busy_follower() -> Scene:
    """The leader's clock stands nearly still, as in a frozen virtual machine. So it does not step down in time."""
    scene = Scene(members=5)
    leader, (host, *others) = scene.leader, scene.followers
    scene.begin_run_without_patience(host)
    scene.cut(leader, others)
    scene.cut(host, others)
    leader.set_rate(0.2)
    scene.run(20)
    return scene


def a_run_outlasts_the_next_slot() -> Scene:
    scene = Scene()
    scene.add("job", 3, trigger=EveryTrigger(1_000), overlap=Overlap.FORBID)
    scene.run(4)
    return scene


def more_jobs_are_due_than_fit() -> Scene:
    scene = Scene(members=1)
    with patch.object(job_bursts, "JOBS", (2 * PLACES, 2 * PLACES)):
        scene.bursts.begin(alone=True)
        scene.run(10)
    assert len(scene.work.records) > PLACES
    return scene


def flows_of_a_backfill_wait() -> Scene:
    scene = Scene()
    first = scene.add("first", 0.2)
    scene.add("second", 2, after=(first,), overlap=Overlap.QUEUE_ALL)
    scene.ask(scene.leader, write(Backfill(first, (1, 2, 3), at_once=2)))
    ProgressWatch(scene.cluster).look()
    scene.run(8 + LOOKS_MAX * LOOK_EVERY_S)
    return scene


def a_grant_arrives_after_its_lease() -> Scene:
    scene = Scene()
    clients = LockClients(scene.work)
    late, other, *_ = clients.connections
    scene.clients.start(clients.hold(late, "1s", 1))
    scene.run(0.000_1)
    late.stalled_until_s = scene.work.now_s + 9
    scene.run(1)
    scene.finish(clients.hold(other, "4s", 12))
    return scene
