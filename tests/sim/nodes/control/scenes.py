"""Fixed scenes under the checks of `--work control`."""

from __future__ import annotations

import asyncio
from collections import Counter
from typing import Any

from peercron.core.cluster_state import ClusterState
from peercron.core.commands import Command
from peercron.core.commands.pools import SetPool
from peercron.core.commands.runs import AttemptStarted, Backfill, RetryFlow, RunJob
from peercron.core.model.jobs import Definition
from peercron.core.model.policies import Concurrency, Guarantee, Overlap
from peercron.core.model.pools import Rate
from peercron.core.model.triggers import ManualTrigger
from tests.sim.nodes.clients import write
from tests.sim.nodes.control.part_watch import CONVERT, LIST
from tests.sim.nodes.control.users import FOR_EACH_FILE, QUEUE, item
from tests.sim.nodes.control.watch import ControlWatch
from tests.sim.nodes.faultless_cluster import QuietCluster
from tests.sim.nodes.modes.jobs import chance
from tests.sim.nodes.workers.hosts import CREATE_TOKENS, WEB, Fleet

CONSUMER = {"queue": f"default/{QUEUE}", "concurrency": Concurrency(per_node=8)}
RUN = RunJob("default/job")


class Scene(QuietCluster):
    """Three members in one data centre, and the pool `api`."""

    def __init__(self, size: int, rate: Rate | None = None) -> None:
        super().__init__()
        self.send(SetPool("api", size, rate=rate))

    def prepare(self) -> None:
        self.cluster.network.latency_s = (0.000_5, 0.005)
        self.watch, self._fleet = ControlWatch(self.cluster, Counter()), Fleet(self.cluster)

    def add_workers(self) -> None:
        self.send(*CREATE_TOKENS)
        for _ in range(2):
            self._fleet.add(WEB).start()
        self.until(lambda: all(host.process.serves for host in self._fleet.active), 30)

    def job(self, name: str = "job", seconds: float = 0.05, **keys: Any) -> None:
        usual = {"overlap": Overlap.ALLOW, "pool": "api"}
        self.put_job(Definition(name, ManualTrigger(), chance(seconds, seconds), **usual | keys))

    def send(self, *commands: Command) -> None:
        for command in commands:
            self.ask(self.leader, write(command))

    def send_together(self, commands: list[Command]) -> None:
        async def send() -> None:
            await asyncio.gather(*[self.clients.ask(self.leader, write(command)) for command in commands])

        self.finish(send())

    def drain(self) -> None:
        """Let time pass until all work has ended, or a check has failed."""
        since_s = self.cluster.time.now_s

        def has_ended() -> bool:
            self.watch.order.check_progress(since_s)
            state = self.api(self.leader).state
            return bool(self.cluster.findings) or not (state.runs or state.flows or any(state.items.values()))

        self.until(has_ended, 120)

    def violations(self) -> set[str]:
        self.drain()
        self.watch.check_starts()
        return {finding.kind for finding in self.cluster.findings}


def a_backlog(kind: str = "runs", count: int = 30, *, on_workers: bool = False) -> Scene:
    """So many runs, items or parts wait for the rate 14/s."""
    scene, keys = Scene(10, Rate(14, 1_000)), {"workers": (WEB,) if on_workers else ()}
    if on_workers:
        scene.add_workers()
    if kind == "parts":
        _begin_flow(scene, count, **keys)
    else:
        scene.job(**keys, **(CONSUMER if kind == "items" else {}))
        scene.send_together([item() if kind == "items" else RUN] * count)
    return scene


def a_node_stalls_for_several_periods() -> Scene:
    scene = Scene(10, Rate(2, 300))
    scene.job(nodes=(scene.followers[0].name,))
    scene.followers[0].pause(1.2)
    scene.send_together([RUN] * 8)
    return scene


def a_node_stalls_after_it_has_announced_a_start() -> Scene:
    scene = Scene(10, Rate(1, 1_000))
    slow, follow = scene.followers[0], scene.cluster.on_command
    scene.job("once", nodes=(slow.name,), guarantee=Guarantee.AT_MOST_ONCE)
    scene.job(nodes=(scene.leader.name,))

    def stall(state: ClusterState, command: Command, verdict: object) -> None:
        follow(state, command, verdict)
        if isinstance(command, AttemptStarted) and not scene.cluster.ran:
            slow.pause(0.8)

    scene.cluster.on_command = stall
    scene.send(RunJob("default/once"), RUN)
    return scene


def the_leader_dies_within_a_period() -> Scene:
    scene = Scene(10, Rate(2, 20_000))
    scene.job()
    scene.send(RUN, RUN, RUN)
    scene.run(1)
    scene.leader.kill()
    scene.run(15)
    scene.send(RUN)
    return scene


def a_pool_is_resized_within_a_period() -> Scene:
    scene = Scene(10, Rate(2, 3_000))
    scene.job()
    scene.send(RUN, RUN, RUN, SetPool("api", 5))
    return scene


def runs_of_all_ranks_wait() -> Scene:
    scene = Scene(1)
    scene.job(seconds=1)
    scene.job("urgent", priority=10)
    scene.job("repaired", priority=20)
    scene.send(RUN, Backfill("default/repaired", (1,)), RUN, RUN, RunJob("default/urgent"))
    return scene


def an_urgent_item_comes_last() -> Scene:
    scene = Scene(1)
    scene.job(seconds=1, **CONSUMER)
    scene.send(*[item()] * 4, item(priority=10))
    return scene


def an_urgent_item_waits_with_runs_of_another_job() -> Scene:
    scene = Scene(1)
    scene.job(seconds=1, **CONSUMER)
    scene.job("other", seconds=1)
    scene.send(*[RunJob("default/other")] * 3, item(priority=10))
    return scene


def two_sites_are_deployed() -> Scene:
    scene = Scene(10)
    for name in ("job", "other"):
        scene.job(name, seconds=5, lock="default/deploy", lock_per="site", params=(("site", "a"),))
    scene.send(RUN, RunJob("default/other"), RunJob("default/job", (("site", "b"),)))
    return scene


def a_group_has_several_items() -> Scene:
    scene = Scene(10)
    scene.job(seconds=1, **CONSUMER)
    scene.send(item("a"), item("a"), item("b"))
    return scene


def a_failed_part_is_retried() -> Scene:
    """The parts end in reverse order, and the second one fails."""
    scene = Scene(10)
    script = iter([(0.1, 0), *[(2 - n / 5, int(n == 1)) for n in range(8)]])
    scene.cluster.task = lambda _: (*next(script, (0.1, 0)), 0.1)
    flow_id = _begin_flow(scene, 8)
    scene.drain()
    if not scene.cluster.findings:
        scene.send(RetryFlow(flow_id))
    return scene


def _begin_flow(scene: Scene, elements: int, **keys: Any) -> str:
    scene.watch.parts.lengths = (elements,)
    scene.job("list")
    scene.job("convert", **FOR_EACH_FILE, **keys)
    scene.job("publish", after=(CONVERT,))
    return scene.ask(scene.leader, write(RunJob(LIST)))
