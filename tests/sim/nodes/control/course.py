"""The course of `--work control`: users and faults at the same time, and then all work must end."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from contextlib import suppress

from peercron.core.cluster_state import ClusterState
from peercron.core.commands import Command
from peercron.core.commands.pools import SetPool
from peercron.core.feature_level import LEVEL
from peercron.errors import OutcomeUnknown, Refused
from tests.sim.nodes.clients import NO_EFFECT, Clients, write
from tests.sim.nodes.control.users import POOLS, Users
from tests.sim.nodes.control.watch import ControlWatch
from tests.sim.nodes.faults import Faults
from tests.sim.nodes.host import Host
from tests.sim.nodes.operator.site import Violated
from tests.sim.nodes.workers.hosts import CREATE_TOKENS, WEB, Fleet, WorkerHost
from tests.sim.nodes.workload import Work

RECOVERY_S = 60.0
DRAIN_S = 300.0


class ControlWork(Work):
    """Three members, and two workers in every second seed. The users act for `until_s` after the set-up."""

    seconds = 8.0

    def __init__(self, clients: Clients, until_s: float) -> None:
        super().__init__(clients, until_s)
        self.watch, fleet = ControlWatch(self.cluster, self.tally), Fleet(self.cluster)
        self._members = list(self.cluster.hosts.values())
        self._workers = [fleet.add(WEB) for _ in range(self.cluster.plan.seed % 2 * 2)]
        self._users = Users(self.rng, (WEB,) if self._workers else ())
        self._set_up_index = 0

    def play(self, faults: Faults) -> None:
        """Run the whole simulation."""
        if self.rng.random() < 0.75:  # only equal clocks let the check of the rate be exact
            for host in self._members:
                host.wall_offset_ms = 0
        with suppress(Violated):
            self._set_up()
            self.until_s += self.now_s
            self.go(self._act())
            while not self.over:
                self.cluster.time.run(self.rng.uniform(0.5, 3))
                if self.cluster.plan.faults:
                    faults.count += 1
                    self._trouble()
            self._require(lambda: not self.busy and self._all_serve(), "all nodes to serve")
            self._send_in_order(self._openings())
            self._drain()
            for _ in range(2):
                self._do(self._users.flow_repairs)
                self._drain()
            self.watch.check_items_done()
            for host in self._members:
                self.cluster._compare(host.name, host.node.machine, host.node.driver.replica.kernel.applied)
        self.watch.check_starts()

    @property
    def _state(self) -> ClusterState:
        """The newest state that a running member has."""
        states = [host.node.machine.state for host in self._members if host.node is not None]
        return max(states, key=lambda state: state.index) if states else ClusterState()

    def _all_serve(self) -> bool:
        return all(map(_serves, (*self._members, *self._workers)))

    def _require(self, condition: Callable[[], object], what: str, seconds: float = RECOVERY_S) -> None:
        end_s = self.now_s + seconds
        while not self.cluster.findings:
            if condition():
                return
            if self.now_s >= end_s:
                live = {run.id: run.reason for run in self._state.runs.values()}
                self.cluster.violation("no progress", f"waited {seconds:g}s for {what}; live runs: {live}")
            self.cluster.time.run(0.5)
        raise Violated

    def _set_up(self) -> None:
        self._require(lambda: all(map(_serves, self._members)) and self._state.level == LEVEL, "a new cluster")
        self._send_in_order([*CREATE_TOKENS, *self._users.set_up()])
        self._set_up_index = self._state.index
        for host in self._workers:
            host.start()
        self._require(self._all_serve, "the workers")

    def _send_in_order(self, commands: list[Command]) -> None:
        async def send() -> None:
            for command in commands:
                await self.repeat(write(command))
            commands.clear()

        self.go(send())
        self._require(lambda: not commands, "answers")

    def _openings(self) -> list[Command]:
        """Return the commands that open the pools which users have closed."""
        return [SetPool(name, 2) for name in POOLS if not self._state.pools[name]]

    def _drain(self) -> None:
        healthy_since_s = self.now_s

        def has_ended() -> bool:
            nonlocal healthy_since_s
            if not self._all_serve():
                healthy_since_s = self.now_s
            self.watch.order.check_progress(healthy_since_s)
            for command in [] if self.busy else self._openings():  # a write with an unknown outcome can come late
                self.go(self._send(command, "late_openings"))
            state = self._state
            return not (self.busy or state.runs or state.flows or any(state.items.values()))

        self.cluster.time.run(0.1)
        self._require(has_ended, "all work to end", DRAIN_S)

    async def _act(self) -> None:
        only = self.cluster.plan.families
        actions = {each: weight for each, weight in self._users.actions.items() if not only or each.__name__ in only}
        while not self.over:
            if self._state.index >= self._set_up_index:
                self._do(self.rng.choices(list(actions), list(actions.values()))[0])
            await asyncio.sleep(self.rng.expovariate(2.5))

    def _do(self, action: Callable[[ClusterState], list[Command]]) -> None:
        for command in action(self._state):
            self.go(self._send(command, action.__name__))

    async def _send(self, command: Command, kind: str) -> None:
        try:
            with suppress(*NO_EFFECT, OutcomeUnknown):
                await self.clients.ask(self.any_host(), write(command))
                self.tally[kind] += 1
        except Refused as error:
            if error.code not in ("conflict", "not_found", "unsupported"):
                self.cluster.violation("refused", f"{command}: {error.code}: {error}")

    # Troubles. Some are shorter than a lease, and some are longer.

    def _trouble(self) -> None:
        rng, timers = self.rng, self.cluster.plan.timers
        host = rng.choice((self.cluster.leader(), None)) or rng.choice((*self._members, *self._workers))
        lease_ms = timers.worker_lease_ms if host in self._workers else timers.lease_ms
        seconds = rng.choice((rng.uniform(0.05, 0.5), rng.uniform(0.5, 1.8))) * lease_ms / 1000
        trouble = rng.choices((self._stalls, self._kills, self._restarts, self._cuts, self._outages), (5, 3, 3, 1, 1))[
            0
        ]
        self.tally[trouble.__name__.lstrip("_")] += 1
        trouble(host, seconds)
        self.cluster.time.run(seconds)
        self.cluster.network.heal()

    def _stalls(self, host: Host, seconds: float) -> None:
        host.pause(seconds)

    def _kills(self, host: Host, seconds: float) -> None:
        host.kill(power=self.rng.random() < 0.3)
        self.cluster.time.after(seconds, host.start)

    def _restarts(self, host: Host, seconds: float) -> None:
        process, restart = host.process, self.rng.random() < 0.5
        if isinstance(host, WorkerHost):
            host.signal(seconds, restart=restart)
        elif _serves(host):
            process.loop.call_soon(lambda: process.loop.create_task(host.stop(process, seconds, restart=restart)))

    def _cuts(self, host: Host, _: float) -> None:
        self.cluster.note("cut off", host.name)
        for other in self._members:
            self.cluster.network.block(host.name, other.name)
            self.cluster.network.block(other.name, host.name)

    def _outages(self, _: Host, seconds: float) -> None:
        for host in self._members:
            self._kills(host, seconds / 10)


def _serves(host: Host) -> bool:
    return host.up and host.process.serves
