"""The machines of an operator, and the single steps on them. Each step lets time pass until it is done."""

from __future__ import annotations

from collections.abc import Callable
from itertools import count
from typing import Any

from peercron.core.cluster_state import ClusterState
from peercron.core.commands.members import ConfirmDown
from peercron.core.commands.workers import RemoveWorker
from peercron.core.queries.attempts.uncertain_attempts import all_disconnected
from peercron.errors import PeercronError, Refused
from peercron.node import NodeApi
from peercron.node.replication.commit import TIMEOUT_S
from tests.sim.nodes.clients import Clients, Request, write
from tests.sim.nodes.faults import SPREAD_MS
from tests.sim.nodes.operator.hosts import AnyHost, MemberHost, OperatedWorkerHost
from tests.sim.nodes.operator.watch import OperatorWatch
from tests.sim.nodes.workers.faults import RATES
from tests.sim.nodes.workers.hosts import Fleet
from tests.sim.nodes.workload import Work

#: A step of the operator must succeed within this time. The faults beside it end much earlier.
STEP_S = 120.0
POLL_S = 0.25


class Violated(Exception):
    """The simulation has found a violation, and ends."""


class Site:
    """Voters and workers. Create it before the voters start, because it replaces their hosts."""

    def __init__(self, work: Work) -> None:
        self.cluster, self.rng, self.tally = work.cluster, work.rng, work.tally
        self._clients: Clients = work.clients
        self.cluster.hosts = {name: MemberHost(self.cluster, name) for name in self.cluster.hosts}
        self.fleet = Fleet(self.cluster)
        self.watch = OperatorWatch(self.fleet, work.tally)
        self._numbers = count(len(self.cluster.hosts) + 1)

    @property
    def now_s(self) -> float:
        return self.cluster.time.now_s

    @property
    def voters(self) -> list[MemberHost]:
        return [host for host in self.cluster.hosts.values() if not host.retired]

    @property
    def workers(self) -> list[OperatedWorkerHost]:
        return self.fleet.active

    @property
    def state(self) -> ClusterState:
        """The state of the leader, once there is one."""
        self.require(self.cluster.leader, "a leader")
        return self.cluster.leader().node.machine.state

    # Time.

    def wait(self, seconds: float, until: Callable[[], object] = bool) -> bool:
        """Let time pass, and return whether `until` has become true. Raises Violated after any violation."""
        end_s = self.now_s + seconds
        while not self.cluster.findings:
            if until():
                return True
            if self.now_s >= end_s:
                return False
            self.cluster.time.run(min(POLL_S, end_s - self.now_s + 1e-6))
        raise Violated

    def require(self, condition: Callable[[], object], what: str, seconds: float = STEP_S) -> None:
        if not self.wait(seconds, condition):
            self.fail("no progress", f"not within {seconds:g}s: {what}")

    def fail(self, kind: str, detail: str) -> None:
        self.cluster.violation(kind, detail)
        raise Violated

    # Requests.

    def ask(
        self,
        request: Request,
        what: str,
        *,
        accept: tuple[str, ...] = (),
        patience_s: float = 20.0,
        after_failure: Callable[[], object] = bool,
    ) -> Any:
        """Repeat a request at any voter until it succeeds. Returns None after a refusal with a code in `accept`."""
        self.cluster.note("operator", what)
        end_s, answers = self.now_s + STEP_S + patience_s, []

        async def ask() -> None:
            try:
                answers.append(await self._clients.ask(self.rng.choice(self.voters), request, patience_s))
            except PeercronError as error:
                answers.append(error)

        while self.now_s < end_s:
            answers.clear()
            self._clients.start(ask())
            self.wait(STEP_S, lambda: answers)
            if not isinstance(answers[0], PeercronError):
                return answers[0]
            if isinstance(answers[0], Refused) and answers[0].code in accept:
                return None
            after_failure()
            self.wait(1.0)
        return self.fail("no progress", f"{what}: {answers[0]!r}")

    def remove(self, host: AnyHost, node_id: str, after_failure: Callable[[], object] = bool) -> None:
        """Run `member remove` or `worker remove`."""

        async def remove_member(node: NodeApi) -> None:
            await node.remove_member(node_id, TIMEOUT_S)

        host.may_exit = True
        request = remove_member if isinstance(host, MemberHost) else write(RemoveWorker(node_id))
        self.ask(request, f"remove {node_id}", accept=("not_found",), after_failure=after_failure)

    def needs_all_voters(self) -> bool:
        """Return whether the status of a voter says that it cannot vote, because a crash has torn its log."""
        notes = [
            note for host in self.voters if host.up and host.process.started for note in host.api.status()["notes"]
        ]
        return any("cannot vote before it reaches all voters" in note for note in notes)

    def confirm_down(self, node_id: str) -> None:
        self.ask(write(ConfirmDown(node_id)), f"confirm-down {node_id}", accept=("not_found", "conflict"))

    def confirm_dead_hosts(self, lost_after_ms_min: int) -> None:
        """Run `confirm-down` for each node with such a disconnected attempt, if none of its attempts is alive.

        A node that is back with its own directory must settle its attempts itself, unless a copy has had its session.
        """
        back = {host.machine for host in (*self.voters, *self.workers) if host.name not in self.cluster.copies}
        alive, waiting = {one.token for one in self.watch.alive}, list(all_disconnected(self.state))
        in_use = {
            each.member for _, each in waiting if each.token in alive or self.watch.machines.get(each.token) in back
        }
        for node_id in sorted({each.member for _, each in waiting if each.lost_after_ms >= lost_after_ms_min} - in_use):
            self.confirm_down(node_id)

    # Hosts.

    def new_voter(self, node_name: str) -> MemberHost:
        """Add a machine that is off, and whose unit has --join with the addresses of the voters."""
        host = MemberHost(self.cluster, f"n{next(self._numbers)}", node_name)
        host.peers, host.join = (), tuple(each.address for each in self.voters)
        self.cluster.hosts[host.name] = self._new(host)
        return host

    def new_worker(self, node_name: str = "") -> OperatedWorkerHost:
        """Add a machine that is off, and whose unit has --addr with the addresses of the voters."""
        host = OperatedWorkerHost(self.fleet, f"web{len(self.fleet.hosts) + 1}", node_name)
        host.voters = tuple(each.name for each in self.voters)
        self.fleet.hosts[host.name] = self._new(host)
        return host

    def _new(self, host: Any) -> Any:
        host.rate, host.wall_offset_ms = self.rng.choice(RATES), self.rng.randint(-SPREAD_MS, SPREAD_MS)
        host.switch_off()
        return host

    def stop(self, host: AnyHost, *, restart: bool = False) -> None:
        """Stop the unit of this host with SIGTERM or SIGUSR2. It stays stopped until `switch_on`."""
        host.retired, process = True, host.process
        if process is None or not process.started:
            host.kill()
        elif isinstance(host, OperatedWorkerHost):
            host.signal(0, restart=restart)
        elif not process.stopping:
            self.cluster.note("restart" if restart else "stop", host.name)
            process.loop.call_soon(lambda: process.loop.create_task(host.stop(process, 0, restart=restart)))
        self.require(lambda: not host.up, f"the exit of {host.name}")

    def end_process(self, host: AnyHost) -> None:
        """End the process of this host in any way. It stays stopped until `switch_on`."""
        match self.rng.choice(("stop", "restart", "kill", "power")):
            case "kill":
                host.retired = True
                host.kill()
            case "power":
                host.switch_off()
            case way:
                self.stop(host, restart=way == "restart")

    def rename(self, host: AnyHost, node_name: str) -> None:
        """Start the node of this host again with another --name."""
        self.end_process(host)
        self.cluster.note("operator", f"{host.name} gets --name {node_name}")
        host.node_name = node_name
        host.switch_on()

    def replace(self, old: AnyHost) -> None:
        """Start a node with an empty directory under the name of a removed one, on its machine or on another."""
        is_voter = isinstance(old, MemberHost)
        if self.rng.random() < 0.5:
            old.retired = True
            (self.new_voter if is_voter else self.new_worker)(old.node_name).switch_on()
            return
        self.end_process(old)
        self.install(old)

    def install(self, host: AnyHost) -> None:
        """Start the stopped node of this host with an empty directory, and with the addresses of the voters."""
        host.empty_directory()
        if isinstance(host, MemberHost):
            host.peers, host.join = (), tuple(each.address for each in self.voters)
        else:
            host.voters = tuple(each.name for each in self.voters)
        host.may_exit = False
        host.switch_on()
