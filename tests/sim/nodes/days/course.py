"""The course of `--work days`: jobs, a few troubles, and in some seeds an upgrade between them."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from contextlib import suppress
from typing import Any

from peercron.core.commands import Command
from peercron.core.commands.jobs import PutJob
from peercron.core.commands.rewinds import RewindTime
from peercron.core.commands.runs import RunJob
from peercron.core.feature_level import LEVEL
from peercron.core.model.jobs import Definition
from peercron.core.model.policies import Guarantee, Overlap
from peercron.core.model.task_kinds import CommandTask
from peercron.core.model.triggers import EveryTrigger, ManualTrigger
from peercron.errors import OutcomeUnknown
from tests.sim.nodes.clients import NO_EFFECT, Clients, write
from tests.sim.nodes.days.hosts import StallingHost
from tests.sim.nodes.days.troubles import possible_troubles
from tests.sim.nodes.days.watch import TICK, TICK_MS, DayWatch, answers
from tests.sim.nodes.faults import Faults
from tests.sim.nodes.host import Host
from tests.sim.nodes.operator.site import Violated
from tests.sim.nodes.previous_release import command_for, install_previous, install_this_version, runs_previous
from tests.sim.nodes.workload import Work

#: The cluster must work again within this time after a trouble.
RECOVERY_S = 40.0
#: One in this many seeds begins with the previous release.
UPGRADE_EVERY = 4
#: A grown lease begins to shrink within this time without troubles.
QUIET_S = 125.0
BY_HAND = "default/by-hand"


class DaysWork(Work):
    """Jobs on one member or three. New troubles begin until `until_s`, each when the cluster has got over the last."""

    seconds = 10.0

    def __init__(self, clients: Clients, until_s: float) -> None:
        super().__init__(clients, until_s)
        self.hosts = [StallingHost(self.cluster, name) for name in self.cluster.hosts]
        self.cluster.hosts = {host.name: host for host in self.hosts}
        self.is_lone = len(self.hosts) == 1
        self.watch = DayWatch(self.cluster, self.tally)
        if self.cluster.plan.seed % UPGRADE_EVERY == UPGRADE_EVERY - 1:
            for host in self.rng.sample(self.hosts, self.rng.randint(1, len(self.hosts))):
                install_previous(host)

    def play(self, faults: Faults) -> None:
        """Run the whole simulation."""
        with suppress(Violated):
            self._set_up()
            old = list(filter(runs_previous, self.hosts))
            for host in old:
                if host is old[-1]:
                    self._trouble(faults)
                self._upgrade(host)
            self._require(lambda: self.watch.level == LEVEL, "the newest feature level")
            self._trouble(faults)
            while not self.over:
                self._trouble(faults)
            if self.tally["leases_grown"] and self.rng.random() < 0.05:
                self.wait(QUIET_S - self.rng.uniform(0, 10))
                self._trouble(faults)
            self._check_runs_end()
        self.watch.check_attempts()

    def wait(self, seconds: float) -> None:
        self.cluster.time.run(seconds)

    def rewind_if_advised(self) -> None:
        """Do what `peercron rewind` does, if the status says that the cluster's time is ahead."""
        # A restarted node connects only after the grace period of the attempts that it cannot adopt.
        self._require(self._all_serve, "all nodes to serve")
        self.wait(8.0)
        host = self.any_host()
        if ahead_ms := host.api.status().get("time_ahead_ms"):
            self.tally["rewinds_by_hand"] += 1
            self.go(self._send(RewindTime(host.api.state.now_ms, host.api.state.now_ms - ahead_ms)))

    def _require(self, condition: Callable[[], object], what: str, seconds: float = RECOVERY_S) -> None:
        end_s = self.now_s + seconds
        while not self.cluster.findings:
            if condition():
                return
            if self.now_s >= end_s:
                self.cluster.violation("no progress", f"waited {seconds:g}s for {what}")
            self.wait(0.2)
        raise Violated

    def _set_up(self) -> None:
        self._require(self._all_serve, "a new cluster")
        self.tally["lone_members"] += self.is_lone
        jobs = self._jobs()
        for job in jobs:
            self.go(self._send(PutJob(job)))
        self._require(lambda: all(len(host.api.state.jobs) == len(jobs) for host in self.hosts), "the jobs")

    def _jobs(self) -> list[Definition]:
        def job(name: str, longest_s: int, every_ms: int = 30_000, **keys: Any) -> Definition:
            task = CommandTask(("work", "0.1", str(longest_s), "0", self.rng.choice(("0.1", "1e9", "1e9"))))
            trigger = EveryTrigger(every_ms, self.rng.randrange(0, every_ms, 1_000)) if every_ms else ManualTrigger()
            return Definition(name, trigger, task, **keys)

        return [
            job("tick", 1, TICK_MS, overlap=Overlap.ALLOW),
            job("hasty", 15, 5_000, lost_after_ms=0),
            job("by-hand", 10, 0, overlap=Overlap.ALLOW),
            job("long", 90, 0, overlap=Overlap.ALLOW),
            job("once", 10, guarantee=Guarantee.AT_MOST_ONCE),
            *[job(f"usual{number}", 15) for number in range(3)],
        ]

    async def _send(self, command: Command, delay_s: float = 0.0) -> None:
        await asyncio.sleep(delay_s)
        host = self.any_host()
        with suppress(*NO_EFFECT, OutcomeUnknown):
            await self.clients.ask(host, write(command_for(host, command)))

    def _trouble(self, faults: Faults) -> None:
        """Cause one trouble. Runs begin shortly before it, within a few messages of its start, and during it."""
        rng, calm_s = self.rng, self.rng.uniform(0.5, 2.5)
        way_s = self.cluster.plan.latency_s[1]
        self.go(self._send(RunJob("default/long")))
        for before_s in (rng.uniform(0, calm_s), *[rng.uniform(0, 5 * way_s) for _ in range(3)], -rng.uniform(0, 1)):
            self.go(self._send(RunJob(BY_HAND), calm_s - before_s))
        self.wait(calm_s)
        if choices := possible_troubles(self):
            trouble = rng.choice(choices)
            self.cluster.note("trouble", trouble.__name__)
            self.tally[trouble.__name__] += 1
            self.tally["troubles_with_both_releases"] += len(set(map(runs_previous, self.hosts))) == 2
            faults.count += 1
            trouble(self)
            self._recover()

    def _upgrade(self, host: Host) -> None:
        self.cluster.note("upgrade", host.name)
        self.tally["upgrades"] += 1
        process = host.process
        process.loop.call_soon(lambda: process.loop.create_task(host.stop(process, 0.5, restart=True)))
        self._require(lambda: not host.up, f"{host.name} to stop")
        install_this_version(host)
        self._require(self._all_serve, "the upgraded node")

    def _recover(self) -> None:
        """Wait until all nodes serve and slots run. All nodes must then have the same state."""
        ended_s = self.now_s
        self.wait(1.0)

        def works() -> bool:
            return self._all_serve() and any(r.job_key == TICK and r.start_s > ended_s + 1 for r in self.cluster.ran)

        self._require(works, "all nodes to serve, and a slot to run")
        for host in self.hosts:
            self.cluster._compare(host.name, host.node.machine, host.node.driver.replica.kernel.applied)

    def _all_serve(self) -> bool:
        return all(answers(host) and host.process.serves for host in self.hosts)

    def _check_runs_end(self) -> None:
        """Each run that the troubles have left must end, or be at work."""

        def idle_runs() -> set[str]:
            live = {run_id for ids in self.hosts[0].api.state.live_runs.values() for run_id in ids}
            return live - {ran.run_id for ran in self.cluster.alive.values()}

        left = idle_runs()
        self._require(lambda: not left & idle_runs(), f"one of the runs {sorted(left)}")
