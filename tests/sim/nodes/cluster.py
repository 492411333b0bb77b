"""A simulated cluster: its hosts, their network, the trace of events, and violations of safety."""

from __future__ import annotations

import hashlib
import random
import struct
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

from peercron.consensus.step_output import Output
from peercron.core.cluster_state import ClusterState
from peercron.node import Node
from peercron.node.replication.state_machine import StateMachine
from peercron.system.config.settings import Timers
from tests.sim.nodes.event_loop import SimulationTime
from tests.sim.nodes.guardian import AttemptRecord, PreparedAttempt
from tests.sim.nodes.host import Host, Process, SimDependencies
from tests.sim.nodes.network import SimNetwork

#: The members' states are compared after each block of this many log entries, and after each installed snapshot.
DIGEST_EVERY = 500


@dataclass(frozen=True)
class Plan:
    """The parameters of one simulation."""

    seed: int
    members: int
    timers: Timers
    journal_bytes_max: int
    tail_entries: int
    latency_s: tuple[float, float]
    #: The kinds of faults, as letters that `faults.py` explains.
    faults: str
    seconds: float = 600.0
    #: True: the leader sends a log entry only after the answer to the previous entry.
    narrow: bool = False
    #: True: many jobs take long and ignore SIGTERM.
    ignores_term: bool = False
    #: The kind of work that the clients do: a key of `run.WORKS`.
    work: str = "plain"
    #: For `--work modes`: names of the job families (`modes/jobs.py`) and client programs (`modes/workload.py`)
    #: that run. For `--work operator`: names of mistakes (`operator/mistakes.py`). For `--work days`: names of
    #: troubles (`days/troubles.py`). For `--work control`: actions (`control/users.py`). Empty: the seed chooses.
    families: tuple[str, ...] = ()


@dataclass(frozen=True)
class Finding:
    """A violation: something that must never happen."""

    kind: str
    detail: str
    at_s: float

    def __str__(self) -> str:
        return f"{self.at_s:9.3f}s  {self.kind}: {self.detail}"


class WatchedNode(Node):
    """A node that reports to the simulation when it halts and when it leads."""

    process: Process

    def halted(self, reason: str) -> None:
        super().halted(reason)
        self.process.halt(reason)

    def after_turn(self, out: Output) -> None:
        super().after_turn(out)
        kernel = self.driver.replica.kernel
        if kernel.is_leader:
            self.process.host.leads(kernel.term)


class Cluster:
    """All hosts of one simulation. The same seed gives the same history.

    Args:
        plan: the parameters.
        tell: called with every event, for a readable trace. None: no trace.
    """

    def __init__(self, plan: Plan, tell: Callable[[float, str, tuple[object, ...]], None] | None = None) -> None:
        self.plan, self._tell = plan, tell
        self.rng = random.Random(plan.seed)
        self.time = SimulationTime()
        self.network = SimNetwork(self.time, self.rng)
        #: Called with (host, message type) after a node has sent a message. May raise Crash.
        self.after_send: Callable[[str, str], None] | None = None
        self.network.latency_s = plan.latency_s
        self.findings: list[Finding] = []
        self.dead_processes: list[Process] = []
        #: Called with each process that died, and whether its machine lost power.
        self.on_death: Callable[[Process, bool], None] = lambda *_: None
        self._sum = hashlib.blake2b(digest_size=16)
        self.ran: list[AttemptRecord] = []
        #: Token -> attempt that is alive, and that the log must not end meanwhile.
        self.alive: dict[int, AttemptRecord] = {}
        #: Called with the state after each log entry, when the first member has applied it.
        self.on_commit: Callable[[ClusterState], None] = lambda _: None
        #: Called in the same way after each command, with the state, the command and its verdict.
        self.on_command: Callable[[ClusterState, Any, Any], None] | None = None
        #: The log index of the entry for which `on_commit` was called last.
        self.commit_index = 0
        #: Called with each attempt that starts.
        self.on_begin: Callable[[AttemptRecord], None] = lambda _: None
        self.held: list[PreparedAttempt] = []
        #: Ids of runs with an attempt that a node received but did not start.
        self.unstarted: list[str] = []
        #: Called with every noted event.
        self.on_note: Callable[[float, str, tuple[object, ...]], None] = lambda *_: None
        #: Log index -> what was applied there.
        self._entries: dict[int, Any] = {}
        #: Log index -> digest of the whole state.
        self._digests: dict[int, str] = {}
        #: Called with each host that becomes the leader of a term.
        self.on_election: Callable[[Host], None] = lambda _: None
        #: Called with the process of each member that has started.
        self.on_start: list[Callable[[Process], None]] = []
        #: The secret of the members. Only workers need one.
        self.secret: bytes | None = None
        self.leaders: dict[int, str] = {}
        self.entries_applied = self.restored = 0
        names = [f"n{i + 1}" for i in range(plan.members)]
        self.addresses = tuple(f"{name}:7400" for name in names)
        self.hosts = {name: Host(self, name) for name in names}
        #: Names of the hosts whose data directory was copied, and of the hosts that run the copies.
        self.copies: set[str] = set()
        self.node_type: type[WatchedNode] = WatchedNode

    # Methods that record the events of the simulation.

    def note(self, what: str, *details: object) -> None:
        self._sum.update(f"{self.time.now_s!r} {what} {details!r}".encode())
        self.on_note(self.time.now_s, what, details)
        if self._tell is not None:
            self._tell(self.time.now_s, what, details)

    def said(self, a: str, b: str, raw: bytes) -> None:
        """Record a message between nodes."""
        self._sum.update(struct.pack("<d", self.time.now_s))
        self._sum.update(raw)
        if self._tell is not None:
            self._tell(self.time.now_s, "send", (a, b, raw))

    def said_to_or_by_worker(self, a: str, b: str, raw: bytes) -> None:
        """Record a message between a worker and a voter."""
        self._sum.update(struct.pack("<d", self.time.now_s) + raw)
        if self._tell is not None:
            self._tell(self.time.now_s, "send row", (a, b, raw))

    @property
    def trace(self) -> str:
        """A digest of all messages, applied entries, attempts, requests and answers with their times."""
        return self._sum.hexdigest()

    def violation(self, kind: str, detail: str) -> None:
        finding = Finding(kind, detail, self.time.now_s)
        self.note("VIOLATION", kind, detail)
        self.findings.append(finding)

    # Nodes.

    def make_node(self, process: Process, dependencies: SimDependencies) -> Node:
        node = (process.node_type or self.node_type)(process.settings, dependencies)
        node.process = process
        name = process.host.name
        self._watch(name, node.machine, node.driver.replica)
        if self.on_command is not None:
            self._watch_commands(node.machine)
        return node

    def _watch_commands(self, machine: StateMachine) -> None:
        apply = machine._apply

        def watched(index: int, proposal: Any, now_ms: int) -> Any:
            verdict = apply(index, proposal, now_ms)
            if index not in self._entries:
                self.on_command(machine.state, proposal.command, verdict)
            return verdict

        machine._apply = watched  # type: ignore[method-assign]

    def _watch(self, name: str, machine: StateMachine, replica: Any) -> None:
        """Observe what a node applies. An installed snapshot must equal the state of other nodes at the same index."""
        apply, take_over = machine.apply, machine.take_over

        def watched_apply(index: int, now_ms: int, payloads: tuple[bytes, ...]) -> None:
            apply(index, now_ms, payloads)
            self.entries_applied += 1
            state = machine.state
            seen = (now_ms, hash_of(payloads), state.index, state.last_token)
            if index not in self._entries:
                self.commit_index = index
                self._check_alive(state)
                self.on_commit(state)
            if self._entries.setdefault(index, seen) != seen:
                self.violation("state machine safety", f"{name} applied a different entry than others at {index}")
            self._sum.update(struct.pack("<q", index))
            if index % DIGEST_EVERY == 0:
                self._compare(name, machine, index)

        def watched_take_over(state: ClusterState) -> None:
            take_over(state)
            self.restored += 1
            index = replica.storage.snapshots.all()[0].index
            self._compare(name, machine, index, restored=True)

        machine.apply, machine.take_over = watched_apply, watched_take_over  # type: ignore[method-assign]

    def _check_alive(self, state: ClusterState) -> None:
        """The end of an attempt frees its locks. So it must be dead by then, not only when its successor starts."""
        live = {token for tokens in state.live_attempts.values() for token in tokens.values()}
        for token in [token for token in self.alive if token not in live and token <= state.index]:
            self.violation("lost while alive", f"the log has ended {self.alive.pop(token)}")

    def _compare(self, name: str, machine: StateMachine, index: int, *, restored: bool = False) -> None:
        process = self.hosts[name].process if name in self.hosts else None
        found = (process or Process).digest(machine.state)
        if self._digests.setdefault(index, found) != found:
            self.violation(
                "state machine safety", f"{name} and others differ in their states at {index} (restored: {restored})"
            )

    def forget_log(self, after: int) -> None:
        """Forget the entries after this index, and all leaders. A forced recovery uses their numbers again."""
        self._entries = {index: seen for index, seen in self._entries.items() if index <= after}
        self._digests = {index: seen for index, seen in self._digests.items() if index <= after}
        self.leaders.clear()

    def frozen(self, index: int, machine: StateMachine) -> None:
        self._compare("snapshot", machine, index)

    # Attempts.

    def task(self, argv: list[str]) -> tuple[float, int, float]:
        """Return how a job's command behaves: (duration in seconds, exit code, seconds from SIGTERM to its end)."""
        program, low, high, code, term, *_ = argv
        duration_s = self.rng.uniform(float(low), float(high))
        if program == "chance":
            return duration_s, int(self.rng.random() < float(code)), float(term)
        return duration_s, int(code), float(term)

    def refuses(self, argv: list[str]) -> bool:
        """Return whether the command fails to start. Only commands of the program `chance` can fail to start."""
        return argv[0] == "chance" and self.rng.random() < float(argv[5])

    def prepared(self, held: PreparedAttempt) -> None:
        self.held.append(held)
        self.note("attempt held", held.host, held.run_id, held.token)

    def began(self, ran: AttemptRecord) -> None:
        self.ran.append(ran)
        if not ran.keep and not ran.is_slice:
            self.alive[ran.token] = ran
        self.note("attempt starts", ran.host, ran.run_id, ran.token)
        self.on_begin(ran)

    def not_started(self, host: str, run_id: str, reason: str) -> None:
        self.unstarted.append(run_id)
        self.note("attempt not started", host, run_id, reason)

    def ended(self, ran: AttemptRecord) -> None:
        self.alive.pop(ran.token, None)
        self.note("attempt ends", ran.host, ran.run_id, ran.token, ran.succeeded)

    # Hosts.

    @property
    def up(self) -> list[Host]:
        return [host for host in self.hosts.values() if host.up]

    def leader(self) -> Host | None:
        """Return the leader of the newest term."""
        found: tuple[int, Host] | None = None
        for host in self.hosts.values():
            node = host.node
            if node is not None and host.process is not None and host.process.halted is None:
                kernel = node.driver.replica.kernel
                if kernel.is_leader and (found is None or kernel.term > found[0]):
                    found = (kernel.term, host)
        return found[1] if found else None


def hash_of(payloads: tuple[bytes, ...]) -> bytes:
    found = hashlib.blake2b(digest_size=8)
    for payload in payloads:
        found.update(payload)
    return found.digest()
