"""The course of a simulation with an operator: some mistakes, often beside faults, and the checks of progress."""

from __future__ import annotations

import random
from contextlib import suppress
from types import SimpleNamespace
from typing import Any
from unittest.mock import patch

from peercron.core.model.jobs import Definition
from peercron.core.model.policies import Guarantee, Mode
from peercron.core.model.triggers import EveryTrigger
from peercron.node.membership import join
from tests.sim.nodes.clients import Clients, put_job, write
from tests.sim.nodes.faults import Faults
from tests.sim.nodes.host import Host
from tests.sim.nodes.modes.jobs import NEVER_OF_TERM, chance
from tests.sim.nodes.operator.hosts import serves
from tests.sim.nodes.operator.mistakes import MISTAKES, NEED_WELL_VOTERS, Mistake
from tests.sim.nodes.operator.site import STEP_S, Site, Violated
from tests.sim.nodes.workers.faults import WorkerFaults
from tests.sim.nodes.workers.hosts import CREATE_TOKENS, WEB
from tests.sim.nodes.workload import Work

WORKERS = 3
STEADY = "default/steady"
#: Faults go on for at most this long beside one mistake.
FAULTS_S = 25.0
#: The operator waits for a `lost_after` below this value. For a longer one, he confirms that its host is down.
PATIENCE_MS = 60_000


class OperatorWork(Work):
    """Jobs on voters and on workers, and an operator who begins new mistakes until `until_s`."""

    seconds = 60.0

    def __init__(self, clients: Clients, until_s: float) -> None:
        super().__init__(clients, until_s)
        self.site = Site(self)
        self._worker_faults = WorkerFaults(self, self.site.fleet)
        self._faults_until_s = 0.0

    def flood(self, host: Host) -> None:
        """Do nothing, because this work has no clients that write keys."""

    def play(self, faults: Faults) -> None:
        """Run the whole simulation. The seed's number chooses the first mistake, so that all are equally frequent."""
        plan = self.cluster.plan
        choices = [each for each in MISTAKES if not plan.families or each.__name__ in plan.families]
        seeded = SimpleNamespace(Random=lambda: random.Random(self.rng.random()))
        with patch.object(join, "random", seeded), suppress(Violated):
            self._set_up()
            self._make(choices[plan.seed % len(choices)], faults)
            while not self.over:
                self._make(self.rng.choice(choices), faults)
            self._check_all_jobs_go_on()

    def _set_up(self) -> None:
        site = self.site
        for command in CREATE_TOKENS[:2]:
            site.ask(write(command), f"token create {command.name}", accept=("conflict",))
        for _ in range(WORKERS):
            site.new_worker().switch_on()
        for job in self._jobs():
            site.ask(put_job(job), f"job add {job.name}")
        self._check_all_serve()
        site.wait(self.rng.uniform(8, 20))

    def _jobs(self) -> list[Definition]:
        rng, job, web = self.rng, self._job, {"workers": (WEB,)}
        return [
            Definition("tick", EveryTrigger(5_000), chance(0.1, 0.1)),
            job("long", lost_after_ms=rng.choice((None, 0, 8_000, 20_000))),
            job("once", guarantee=Guarantee.AT_MOST_ONCE, **rng.choice(({}, web))),
            job("pinned", **rng.choice(({"nodes": ("n1",)}, {"nodes": ("web1",), **web}))),
            job("young", lost_after_ms=0, **web),
            job("steady", (90, 150), lost_after_ms=rng.choice((None, 3_000, 20_000, 120_000)), **web),
            job("everywhere", mode=Mode.PARALLEL, lost_after_ms=rng.choice((None, 0, 20_000)), **web),
        ]

    def _job(self, name: str, seconds: tuple[int, int] = (15, 35), **keys: Any) -> Definition:
        task = chance(*seconds, term_s=self.rng.choice((0.1, NEVER_OF_TERM)))
        return Definition(name, EveryTrigger(self.rng.choice((7_000, 10_000))), task, kill_grace_ms=3_000, **keys)

    def _make(self, mistake: Mistake, faults: Faults) -> None:
        """Make and mend one mistake. All nodes must then serve, and slots be planned."""
        site, is_calm = self.site, self.rng.random() < 0.4 or not faults.letters
        self.cluster.note("mistake", mistake.__name__, "calm" if is_calm else "with faults")
        self.tally[mistake.__name__] += 1
        if not is_calm:
            letters = [each for each in faults.letters if faults.has(each) and mistake not in NEED_WELL_VOTERS]
            self._faults_until_s = self.now_s + FAULTS_S
            self._inject(faults, self.rng.sample(letters, min(3, len(letters))), self._faults_until_s)
        mistake(site, is_calm)
        self._end_faults(faults)
        self._check_all_serve()
        mended_s = self.now_s
        site.require(lambda: site.watch.planned_s > mended_s, "a slot after the mistake was mended", 20)

    def _inject(self, faults: Faults, letters: list[str], until_s: float) -> None:
        def next_fault() -> None:
            if until_s != self._faults_until_s:
                return
            if self.now_s >= until_s:
                self._end_faults(faults)
                return
            if letters and self.rng.random() < 0.6:
                faults.inject(self.rng.choice(letters))
            else:
                self._worker_faults.inject_one()
            self._inject(faults, letters, until_s)

        self.cluster.time.after(self.rng.uniform(0.05, 5.0), next_fault)

    def _end_faults(self, faults: Faults) -> None:
        if self._faults_until_s:
            self._faults_until_s = 0.0
            faults.end()
            self._worker_faults.repair()

    def _check_all_serve(self) -> None:
        """Wait until all nodes have served for longer than the last faults can linger."""
        site, since_s = self.site, self.now_s

        def have_served() -> bool:
            nonlocal since_s
            if not all(map(serves, (*site.voters, *site.workers))):
                since_s = self.now_s
            return self.now_s - since_s >= 3.0

        if not site.wait(STEP_S, have_served):
            away = [host.name for host in (*site.voters, *site.workers) if not serves(host)]
            site.fail("no progress", f"{STEP_S:g}s after the mistake was mended, {away} do not serve")

    def _check_all_jobs_go_on(self) -> None:
        """Each job must start a new attempt. The one whose runs outlast all waits may also still be at work."""
        site, since_s = self.site, self.now_s
        idle = set(site.state.job_uids)
        while idle and self.now_s < since_s + 2 * STEP_S:
            site.confirm_dead_hosts(PATIENCE_MS)
            site.wait(2.0)
            idle -= {one.job_key for one in self.cluster.ran if one.start_s > since_s}
            serving = {host.name for host in site.workers if serves(host)}
            idle -= {STEADY} & {one.job_key for one in site.watch.alive if one.host in serving}
        if idle:
            site.fail("no progress", f"{sorted(idle)} have started no attempt since {since_s:.3f}s")
