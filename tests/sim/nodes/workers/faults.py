"""Injects the faults of workers. They come at their own times, so also in the calm periods of the members.

- Processes: K = killed worker, T = SIGTERM, R = SIGUSR2, B = reboot, S = paused worker, G = dead guardian.
- Network: P = cut off from all voters, A = the same in one direction, M = cut off from its voter, N = slow links.
- Operations: D = drain, X = removal, Y = copied data directory, E = all ephemeral workers are replaced at once.
- O = a voter restarts from its last snapshot, and reaches workers but no other voter.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable
from functools import partial
from urllib.parse import urlsplit

from peercron.core.commands.members import DrainMember
from peercron.core.commands.workers import RemoveWorker
from tests.sim.nodes.clients import write
from tests.sim.nodes.faults import SPREAD_MS
from tests.sim.nodes.workers.hosts import APP, WEB, Fleet, WorkerHost
from tests.sim.nodes.workload import Work

#: Group -> the number of its workers.
SIZES = {WEB: 3, APP: 2}
#: Speeds of the monotonic clocks. The first and the last are 2 % apart, as those of members can be.
RATES = (0.9902, 1.0, 1.0098)
#: A fault lasts at most one of these numbers of leases.
LEASES = (0.01, 0.5, 1.2, 3.0)


class WorkerFaults:
    """Starts the workers, and injects the faults of the plan until `end`."""

    def __init__(self, work: Work, fleet: Fleet) -> None:
        self._work, self._fleet, self._cluster = work, fleet, fleet.cluster
        self._rng, self._time, self._network = work.rng, fleet.cluster.time, fleet.cluster.network
        self._is_over = False
        self._cuts: set[tuple[str, str]] = set()
        faults: dict[str, Callable[[WorkerHost], object]] = {
            "K": self._kill,
            "T": lambda host: host.signal(self._duration_s()),
            "R": lambda host: host.signal(self._duration_s(), restart=True),
            "B": partial(self._kill, power=True),
            "S": lambda host: host.pause(self._duration_s()),
            "G": WorkerHost.kill_guardian,
            "P": lambda host: self._cut(host.name, self._cluster.hosts),
            "A": lambda host: self._cut(host.name, self._cluster.hosts, (self._rng.choice((1, -1)),)),
            "M": self._cut_from_voter,
            "N": self._delay_packets,
            "D": lambda host: work.go(self._drain(host)),
            "X": self._remove,
            "Y": self._copy,
            "E": self._replace_ephemeral,
            "O": self._restart_voter,
        }
        self._faults = [fault for letter, fault in faults.items() if letter in self._cluster.plan.faults]

    async def inject(self) -> None:
        pace_s = self._rng.choice((1.5, 3.0, 6.0))
        while not self._is_over:
            self._fill_groups()
            await asyncio.sleep(self._rng.uniform(0.2, 1.8) * pace_s)
            if not self._is_over:
                self.inject_one()

    def inject_one(self) -> None:
        up = [host for host in self._fleet.active if host.process is not None and host.process.started]
        if up and self._faults:
            self._work.tally["faults_of_workers"] += 1
            self._rng.choice(self._faults)(self._rng.choice(up))

    def end(self) -> None:
        self._is_over = True
        self._network.lasting.clear()
        self._network.heal()
        self._fill_groups()
        self._resume()

    def repair(self) -> None:
        """End the faults so far, but keep the cuts that others have made."""
        for way in self._cuts:
            self._network.lasting.discard(way)
        self._cuts.clear()
        self._network.heal()
        self._resume()

    def _resume(self) -> None:
        for host in self._fleet.active:
            host.start()
            host.process.loop.go_on()

    def _duration_s(self) -> float:
        return self._rng.uniform(0.5, 1) * self._rng.choice(LEASES) * self._fleet.lease_s

    def _fill_groups(self) -> None:
        for group, size in SIZES.items():
            hosts = [host for host in self._fleet.active if host.group == group]
            staying = [host for host in hosts if not (host.is_ephemeral and host.up and host.process.stopping)]
            for _ in range(size - len(staying)):
                host = self._fleet.add(group)
                host.rate, host.wall_offset_ms = self._rng.choice(RATES), self._rng.randint(-SPREAD_MS, SPREAD_MS)
                host.start()

    def _kill(self, host: WorkerHost, *, power: bool = False) -> None:
        host.kill(power=power)
        self._time.after(self._duration_s(), host.start)

    def _cut(self, name: str, others: Iterable[str], directions: tuple[int, ...] = (1, -1)) -> None:
        ways = [(name, other)[::step] for other in others for step in directions]
        self._cluster.note("cut", *map(">".join, ways))
        for way in ways:
            self._network.block(*way)
            self._network.lasting.add(way)
            self._cuts.add(way)

        def heal() -> None:
            self._cluster.note("heal", *map(">".join, ways))
            for way in ways:
                self._network.lasting.discard(way)
                self._network.unblock(*way)

        self._time.after(self._duration_s(), heal)

    def _cut_from_voter(self, host: WorkerHost) -> None:
        self._cut(host.name, [urlsplit(host.process.worker.session.url).hostname or "n1"])

    def _delay_packets(self, host: WorkerHost) -> None:
        late = (self._rng.choice((0.2, 1.0)), self._rng.choice((0.5, 2.0, 8.0)))
        self._cluster.note("late packets", host.name, late)
        for voter in self._cluster.hosts:
            for way in ((host.name, voter), (voter, host.name)):
                self._network.late[way] = late
                self._time.after(self._duration_s(), partial(self._network.late.pop, way, None))

    async def _drain(self, host: WorkerHost) -> None:
        worker_id = host.process.worker.id if host.up else None
        if worker_id is not None and not host.is_ephemeral:
            self._cluster.note("drain", host.name)
            await self._work.repeat(write(DrainMember(worker_id)))
            await asyncio.sleep(self._duration_s())
            await self._work.repeat(write(DrainMember(worker_id, drained=False)))

    def _remove(self, host: WorkerHost) -> None:
        if not host.is_ephemeral and host.name not in self._cluster.copies:
            self._cluster.note("remove", host.name)
            host.may_be_removed = True
            self._work.go(self._work.repeat(write(RemoveWorker(host.process.worker.id))))

    def _copy(self, host: WorkerHost) -> None:
        if not (host.is_ephemeral or host.may_be_removed or host.name in self._cluster.copies):
            self._time.after(self._duration_s(), self._fleet.copy_of(host).start)

    def _replace_ephemeral(self, _: WorkerHost) -> None:
        is_orderly = self._rng.random() < 0.6
        for host in self._fleet.active:
            if host.is_ephemeral:
                host.signal(0) if is_orderly else host.kill(power=True)
        self._fill_groups()

    def _restart_voter(self, _: WorkerHost) -> None:
        voter = self._work.any_host()
        voter.kill()
        voter.start()
        others = [name for name in self._cluster.hosts if name != voter.name]
        self._cut(voter.name, others)
        for host in self._fleet.active:
            for other in others:
                self._time.after(1.0, partial(self._network.reset, host.name, other))
