"""Runs the work of `--work modes`: job families (`jobs`) and client programs (`client_programs`).

Meanwhile, it pauses and deletes some of the jobs, and starts and cancels some of their runs.
"""

from __future__ import annotations

import asyncio
import random
from dataclasses import dataclass
from typing import Any

from peercron.core.commands.jobs import PauseJob, ResumeJob
from peercron.core.commands.message_queues import PutQueue
from peercron.core.commands.pools import SetPool
from peercron.core.model.idempotency import Once
from peercron.core.model.jobs import Definition
from peercron.errors import OutcomeUnknown, Refused
from peercron.node import NodeApi
from peercron.node.replication.commit import TIMEOUT_S
from tests.sim.nodes.clients import Clients, Request, write
from tests.sim.nodes.modes import jobs
from tests.sim.nodes.modes.client_programs import ConditionWriter, LockPrograms, QueueFeeder, QueuePrograms
from tests.sim.nodes.modes.fault_times import FaultTimes
from tests.sim.nodes.workload import JobRecord, Work

#: The programs that a seed can choose besides job families: `mail` uses a queue, and `places` uses locks.
PROGRAMS = ("mail", "places")
#: How many families and programs a seed chooses.
FAMILIES_DRAWN = 6
#: Family -> actions on its jobs, chosen at random. An action that is listed twice is chosen twice as often. "delete":
#: after a while, all jobs of the family are deleted and created again. Actions that would weaken a check are left out.
CHANGES: dict[str, tuple[str, ...]] = {
    "turns": ("pause", "run", "run"),
    "contend": ("pause", "run", "run", "delete"),
    "parallel": ("pause", "run", "cancel", "cancel", "delete"),
    "slices": ("delete",),
    "standby": ("pause", "run"),
    "colocated": ("pause", "run", "cancel", "delete"),
    "retried": ("pause", "run", "cancel"),
    "bounded": ("pause", "run", "cancel", "delete"),
    "exclusive": ("pause", "run", "cancel", "delete"),
}
#: Health checks probe this service.
SERVICE = "web"
#: How long jobs still run after all faults and clients have ended.
EPILOGUE_S = 60.0


@dataclass(frozen=True, slots=True)
class Outage:
    """A period in which SERVICE was broken on a host."""

    host: str
    from_s: float
    to_s: float


def _has_rebooted(host, member) -> bool:
    return host.node is not None and member.info.place != host.node.describe().place


class ModesWork(Work):
    epilogue_s = EPILOGUE_S

    def __init__(self, clients: Clients, until_s: float) -> None:
        super().__init__(clients, until_s)
        self.rng = random.Random(f"modes {self.cluster.plan.seed}")
        self.fault_times = FaultTimes()
        #: The times for the check of missed slots. One member without a wait is enough to plan them.
        self.planning_fault_times = FaultTimes()
        self.cluster.on_note, self.cluster.on_commit = self._hear, self._note_leases
        drawn = self.rng.sample((*jobs.FAMILIES, *PROGRAMS), FAMILIES_DRAWN)
        self.families = self.cluster.plan.families or tuple(drawn)
        self.outages: list[Outage] = []
        self.condition_writer, self.queue_feeder = ConditionWriter(self), QueueFeeder(self)
        self.queue_programs, self.lock_programs = QueuePrograms(self), LockPrograms(self)
        self._asked = 0

    def _hear(self, *event) -> None:
        self.fault_times.hear(*event)
        self.planning_fault_times.hear(*event)

    def _note_leases(self, state) -> None:
        waits_s = [self._awaited_growth_s(host, state.members.get(host.address)) for host in self.cluster.up]
        self.fault_times.wait_for_lease(max(waits_s, default=0))
        self.planning_fault_times.wait_for_lease(min(waits_s, default=0))

    def _awaited_growth_s(self, host, member) -> float:
        if not (member and member.open and member.info.lease_ms and _has_rebooted(host, member)):
            return 0
        return (member.info.lease_ms - self.cluster.plan.timers.lease_ms) / 1000

    def start(self) -> None:
        self.cluster.note("families", *self.families)
        self.go(self._write_and_read("c0"))
        for name in self.families:
            if name in jobs.FAMILIES:
                self.go(self._keep_family(name))
        if "mail" in self.families:
            self.queue_programs.start()
        if "places" in self.families:
            self.lock_programs.start()

    @property
    def settled(self) -> bool:
        """Whether all attempts have ended. The cluster does not see attempts of mode slice, but the guardians do."""
        hosts = self.cluster.hosts.values()
        return all(not guardian.attempts for host in hosts for guardian in host.guardians)

    # Methods that the classes in `client_programs` call.

    async def repeat(self, request: Request) -> Any:
        return await super().repeat(_when_all_can(request))

    def once(self, command: Any) -> Request:
        """Return a request that the cluster applies only once, even if it is sent to several nodes."""
        self._asked += 1
        key = f"o{self._asked}"

        async def request(node: NodeApi) -> Any:
            done = await node.propose(command, TIMEOUT_S, Once(key, key.encode()))
            await node.wait_changed(done.index - 1, TIMEOUT_S)
            return done.value

        return request

    # Families.

    async def _keep_family(self, name: str) -> None:
        await asyncio.sleep(self.rng.uniform(5, 15))
        names = tuple(self.cluster.hosts)
        while not self.over:
            records = await self._create_jobs(name, jobs.FAMILIES[name](self.rng, names))
            if not records or name not in CHANGES:
                return
            if not await self._change_jobs(name, records):
                return
            await asyncio.sleep(self.rng.uniform(0, 10))

    async def _create_jobs(self, name: str, definitions: list[Definition]) -> list[JobRecord]:
        """Create the jobs of a family (see `jobs.FAMILIES`), with their pool or queue.

        Then start what makes these jobs run or move: writes to the key of a condition, new queue items, or outages.
        """
        if name == "bounded":
            await self.repeat(write(SetPool(jobs.POOL, jobs.POOL_SIZE)))
        if name == "fed":
            await self.repeat(write(PutQueue(jobs.NAMESPACE, jobs.FED_QUEUE, 30_000, 0)))
        begins = [definition for definition in definitions if name == "chain" and not definition.after]
        records = []
        for definition in definitions:
            record = await self._create(definition, paused=True if definition in begins else None)
            if record is None:
                return []
            records.append(record)
        self.records += records
        for definition in begins:  # they start only now, when all downstream jobs exist
            await self.repeat(write(ResumeJob(f"{jobs.NAMESPACE}/{definition.name}")))
        if name == "condition":
            self.condition_writer.start()
        if name == "fed":
            self.queue_feeder.start()
        if name == "standby":
            self.go(self._break_services())
        return records

    async def _change_jobs(self, name: str, records: list[JobRecord]) -> bool:
        """Change the jobs until they are deleted or the time is over. Returns whether they were deleted."""
        ends_s = self.now_s + self.rng.uniform(80, 250) if "delete" in CHANGES[name] else float("inf")
        while not self.over:
            await asyncio.sleep(self.rng.uniform(5, 40))
            if self.over:
                return False
            if self.now_s > ends_s:
                for record in reversed(records):
                    await self._delete(record)
                return True
            action = self.rng.choice(CHANGES[name])
            if action != "delete":
                await self._do(action, self.rng.choice(records))
        return False

    async def _do(self, action: str, record: JobRecord) -> None:
        if action == "pause":
            await self._change(record.pauses, write(PauseJob(record.key)), True)
            await asyncio.sleep(self.rng.uniform(1, 15))
            await self._change(record.pauses, write(ResumeJob(record.key)), False)
        elif action == "run":
            await self._run(record)
        else:
            await self._cancel(record)

    async def _break_services(self) -> None:
        while not self.over:
            await asyncio.sleep(self.rng.uniform(5, 40))
            if self.over:
                return
            host = self.any_host()
            self.cluster.note("breaks", host.name)
            from_s = self.now_s
            host.broken.add(SERVICE)
            await asyncio.sleep(self.rng.uniform(2, 30))
            host.broken.discard(SERVICE)
            self.cluster.note("mended", host.name)
            self.outages.append(Outage(host.name, from_s, self.now_s))


def _when_all_can(request: Request) -> Request:
    """Return a request that `repeat` sends again and again until all members support its command."""

    async def patient(node: NodeApi) -> Any:
        try:
            return await request(node)
        except Refused as error:
            if error.code != "unsupported":
                raise
            raise OutcomeUnknown("not all members support this yet") from None

    return patient
