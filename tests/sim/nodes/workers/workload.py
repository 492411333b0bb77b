"""Clients whose jobs run on workers, and the check that all goes on when the faults have ended."""

from __future__ import annotations

import asyncio
from dataclasses import replace
from typing import Any

from peercron.core.cluster_state import ClusterState
from peercron.core.commands.jobs import ResumeJob
from peercron.core.commands.tokens import CreateToken
from peercron.core.model.alerts import ProblemKind
from peercron.core.model.jobs import Definition
from peercron.core.model.policies import Concurrency, Guarantee, MaxFailures, Mode
from peercron.core.model.triggers import EveryTrigger, ManualTrigger
from peercron.node import NodeApi
from tests.sim.nodes.clients import Clients, Request, commit, write
from tests.sim.nodes.modes.jobs import NEVER_OF_TERM, chance
from tests.sim.nodes.workers.faults import WorkerFaults
from tests.sim.nodes.workers.hosts import APP, CREATE_TOKENS, WEB, Fleet
from tests.sim.nodes.workers.watch import WorkerWatch
from tests.sim.nodes.workload import NAMESPACE, JobRecord, Work

#: After the last fault, all workers must be back within this many leases. A copy needs two of them to give up.
RECOVERY_LEASES = 4


class WorkersWork(Work):
    """Jobs in the modes single, queue and parallel, and a flow, on two groups of workers."""

    seconds = 30.0

    def __init__(self, clients: Clients, until_s: float) -> None:
        super().__init__(clients, until_s)
        self.fleet = Fleet(self.cluster)
        self._watch, self._faults = WorkerWatch(self.fleet), WorkerFaults(self, self.fleet)

    def start(self) -> None:
        self.go(self._begin())

    def end_faults(self) -> None:
        self._faults.end()
        self.go(self._recover())

    @property
    def settled(self) -> bool:
        """Whether the ephemeral workers that are gone have no row any more, and no worker is missed."""
        state = self._state()
        if state is None:
            return False
        running = {host.process.worker.id for host in self.fleet.active if host.up and host.process.worker}
        has_row = any(row.ephemeral or row.removed for id_, row in state.workers.items() if id_ not in running)
        return not has_row and all(each.kind is not ProblemKind.WORKERS_LOST for each in state.problems.values())

    def _state(self) -> ClusterState | None:
        leader = self.cluster.leader()
        return None if leader is None else leader.node.machine.state

    async def _begin(self) -> None:
        for command in CREATE_TOKENS:
            await self.repeat(_create_token(command))
        self.go(self._faults.inject())
        for job in self._jobs():
            # The first step of the flow waits until the second one exists.
            record = await self._create(job, paused=job.name == "first" or None)
            if record is None:
                return
            self.records.append(record)
            if job.after:
                await self.repeat(write(ResumeJob(job.after[0])))
            elif job.name in ("short", "long"):
                self.go(self._cancel_some(record))

    async def _cancel_some(self, record: JobRecord) -> None:
        while not self.over:
            await asyncio.sleep(self.rng.uniform(5, 40))
            if self.rng.random() < 0.3:
                await self._cancel(record)

    async def _recover(self) -> None:
        """Wait until each worker is served, and until only one of two copies is left."""
        limit_s = RECOVERY_LEASES * self.fleet.lease_s
        until_s = self.now_s + limit_s
        while away := [host.name for host in self.fleet.active if not (host.up and host.process.serves)]:
            if self.now_s > until_s:
                self.cluster.violation("no progress", f"{limit_s:g}s after the last fault, no voter serves {away}")
                break
            await asyncio.sleep(0.5)
        self.tally["expired_sessions"] = self._watch.expiries

    def _jobs(self) -> list[Definition]:
        rng, job, once = self.rng, self._job, Guarantee.AT_MOST_ONCE
        window = Concurrency(per_job=rng.choice((1, 2)))
        budget = rng.choice((None, MaxFailures(0), MaxFailures(1), MaxFailures(1)))
        sharded = {"mode": Mode.PARALLEL, "shards": rng.choice((2, 5)), "guarantee": rng.choice(list(Guarantee))}
        return [
            job("short", 9, 0.01, 3),
            job("long", 11, 12, 30, lost_after_ms=rng.choice((None, 0, 3_000, 10_000))),
            job("steady", 10, 20, 29, workers=(WEB,), lost_after_ms=rng.choice((0, 3_000))),
            job("once", 14, 0.1, 15, guarantee=once, lost_after_ms=rng.choice((0, 10_000))),
            job("queued", 13, 0.1, 8, mode=Mode.QUEUE, queue=f"{NAMESPACE}/work", concurrency=Concurrency(1)),
            job("rolling", 15, 0.5, 6, mode=Mode.PARALLEL, workers=(WEB,), concurrency=window, max_failures=budget),
            job("sharded", 20, 0.5, 9, concurrency=Concurrency(per_job=3), lost_after_ms=0, **sharded),
            job("first", 17, 0.1, 3),
            replace(job("second", 1, 0.1, 3), trigger=ManualTrigger(), after=(f"{NAMESPACE}/first",)),
        ]

    def _job(self, name: str, every_s: int, low_s: float, high_s: float, **keys: Any) -> Definition:
        fails = 0.0 if name == "queued" else 0.3 if name == "rolling" else 0.1
        task = chance(low_s, high_s, fails=fails, term_s=self.rng.choice((0.1, NEVER_OF_TERM, NEVER_OF_TERM)))
        groups = self.rng.choice(((WEB,), (APP,), (APP, WEB)))
        return Definition(name, EveryTrigger(every_s * 1_000), task, **{"workers": groups} | keys)


def _create_token(command: CreateToken) -> Request:
    async def request(node: NodeApi) -> bool:
        await node.read_barrier(5.0)
        if all(token.name != command.name for token in node.state.tokens.values()):
            await commit(node, command)
        return True

    return request
