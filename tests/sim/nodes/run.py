"""Runs one simulation: alternating bursts of faults and calm periods, then recovery, then all checks."""

from __future__ import annotations

import asyncio
import gc
import random
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import nullcontext
from dataclasses import dataclass, field
from itertools import chain
from typing import Any
from unittest.mock import patch

from peercron.consensus import raft
from peercron.core.commands.jobs import PauseJob
from peercron.core.queries.runs.lookups import entries_of
from peercron.node import NodeApi
from peercron.system.config.settings import PROFILES, Timers
from tests.sim.check_fault_letters import check_letters
from tests.sim.nodes.checker import MARGIN_MS, HistoryEntry, Ledgers, violations_of, wall_ms
from tests.sim.nodes.clients import Clients, commit
from tests.sim.nodes.cluster import Cluster, Finding, Plan
from tests.sim.nodes.control.course import ControlWork
from tests.sim.nodes.copied_data import CopiedData
from tests.sim.nodes.days.course import DaysWork
from tests.sim.nodes.faults import EVERYTHING, Faults
from tests.sim.nodes.host import Host
from tests.sim.nodes.job_bursts import LEAD_S, PREFIX, JobBurst, JobBursts, check_bursts
from tests.sim.nodes.lock_clients import LockClients
from tests.sim.nodes.long_runs import LongWork
from tests.sim.nodes.modes import checker
from tests.sim.nodes.modes.workload import ModesWork
from tests.sim.nodes.operator.course import OperatorWork
from tests.sim.nodes.progress import FlowsWork, ProgressWatch
from tests.sim.nodes.trace import silence
from tests.sim.nodes.workers import checker as workers_checker
from tests.sim.nodes.workers.workload import WorkersWork
from tests.sim.nodes.workload import NAMESPACE, Work

#: Duration of a simulation, in virtual seconds.
SECONDS = Work.seconds
#: After the last fault, all nodes must be ready again within this time.
RECOVERY_S = 40.0
#: Once all jobs are paused, all runs must end within this time. The longest run takes 32 seconds and may have to wait
#: in a queue. The runs of a burst of jobs have the same limit.
DRAIN_S = 400.0
#: In some bursts of faults, the clients send requests faster by this factor, and in others by twice this factor.
BURST_SPEED = 4.0

#: The timeouts from which the seed chooses.
TIMERS = (
    PROFILES["wan"],
    PROFILES["wan"],
    Timers(200, 800, 1_600, 4_000, 800, 2_400, 3_400),
    Timers(200, 700, 3_000, 3_500, 700, 2_200, 3_000),
    Timers(400, 2_000, 3_500, 8_000, 1_600, 4_800, 7_000),
)

#: The same for `--work workers`. Raft's heartbeats are rare, because they take most of the time of a simulation.
WORKERS_TIMERS = (
    Timers(700, 2_200, 3_200, 6_000, 1_500, 3_600, 5_200, worker_lease_ms=15_000),
    Timers(600, 1_900, 2_600, 5_500, 1_200, 3_400, 4_800, worker_lease_ms=10_000),
)
#: The same for `--work control`. With the first, a new leader can come within the period of a rate.
CONTROL_TIMERS = (Timers(250, 800, 1_600, 4_000, 800, 2_400, 3_400, worker_lease_ms=8_000), *WORKERS_TIMERS)

#: Pairs of the shortest and the longest latency of the network. The seed chooses one pair.
LATENCIES_S = ((0.000_1, 0.001), (0.000_5, 0.01), (0.01, 0.06))
#: (journal size in bytes at which a snapshot is taken, number of older log entries that the journal then keeps)
JOURNALS = ((12_000, 0), (20_000, 10), (40_000, 50))

Tell = Callable[[float, str, tuple[object, ...]], None]


@dataclass
class Result:
    seed: int
    findings: list[Finding] = field(default_factory=list)
    trace: str = ""
    answered: int = 0
    unknown: int = 0
    attempts: int = 0
    slots: int = 0
    faults: int = 0
    entries: int = 0
    snapshots_taken_over: int = 0
    terms: int = 0
    #: How many events of each kind were checked.
    tally: Counter[str] = field(default_factory=Counter)
    seconds: float = 0.0

    @property
    def sound(self) -> bool:
        return not self.findings


#: Cluster sizes that `--work modes` chooses from. Unlike `--work plain`, this work is also simulated with two nodes.
MODES_MEMBERS = (2, 3, 3, 3, 5)
#: Only `--work plain` has these faults: bursts of jobs (j), copied nodes (y) and stalled connections of clients (v).
#: The clients of `--work modes` have no connections, and its checks must know all jobs and hosts from the beginning.
ONLY_PLAIN = "jyv"
#: `--work long` and `--work flows` leave out the faults that are about load and clients.
NOT_LONG = "jv"
#: `--work operator` also leaves out the faults that need a quiet cluster, and those that its operator causes.
NOT_OPERATOR = ONLY_PLAIN + "zDXYEO"
#: Value of `--work` -> what the clients do.
WORKS: dict[str, type[Work]] = {
    "plain": Work,
    "modes": ModesWork,
    "long": LongWork,
    "flows": FlowsWork,
    "workers": WorkersWork,
    "operator": OperatorWork,
    "days": DaysWork,
    "control": ControlWork,
}


def plan_of(
    seed: int, faults: str = EVERYTHING, seconds: float = SECONDS, members: int | None = None, work: str = "plain"
) -> Plan:
    """Return the plan of a seed. Raises ValueError if a letter in `faults` stands for no fault."""
    check_letters(faults, EVERYTHING)
    rng = random.Random(f"plan {seed}")
    journal_bytes_max, tail_entries = rng.choice(JOURNALS)
    if work == "days":  # the default profile, on a network that fits it; the work has its own troubles
        members, latency_s = members or rng.choice((1, 3, 3)), rng.choice(LATENCIES_S[:2])
        journal = rng.choice(((3_000, 0), *JOURNALS))  # a short seed needs the first one to send snapshots
        return Plan(seed, members, PROFILES["lan"], *journal, latency_s, "", seconds, work=work)
    if work == "control":  # this work has its own troubles too, unless `faults` is empty
        timers, latency_s = rng.choice(CONTROL_TIMERS), rng.choice(LATENCIES_S)
        return Plan(seed, members or 3, timers, journal_bytes_max, tail_entries, latency_s, faults, seconds, work=work)
    narrow = rng.random() < 0.25
    if work == "modes":
        members = members or random.Random(f"modes members {seed}").choice(MODES_MEMBERS)
        faults = "".join(letter for letter in faults if letter not in ONLY_PLAIN)
    if work == "workers":
        members = members or 3
        faults = "".join(letter for letter in faults if letter not in ONLY_PLAIN)
    if work == "operator":
        members = members or 3
        faults = "".join(letter for letter in faults if letter not in NOT_OPERATOR)
    if work in ("long", "flows"):
        faults = "".join(letter for letter in faults if letter not in NOT_LONG)
    return Plan(
        seed=seed,
        members=members or rng.choice((3, 3, 3, 3, 5)),
        timers=rng.choice(WORKERS_TIMERS if work in ("workers", "operator") else TIMERS),
        journal_bytes_max=journal_bytes_max,
        tail_entries=tail_entries,
        latency_s=rng.choice(LATENCIES_S[:2] if narrow else LATENCIES_S),
        faults=faults,
        seconds=seconds,
        narrow=narrow,
        ignores_term=rng.random() < 0.3,
        work=work,
    )


def run(plan: Plan, tell: Tell | None = None, prepare: Callable[[Cluster], None] | None = None) -> Result:
    """Run a simulation. `prepare` is called with the cluster before the start, and may change it."""
    gc.disable()
    bytes_max = 1 if plan.narrow else raft.APPEND_BYTES_MAX
    window = 1 if plan.narrow else raft.WINDOW_BYTES_MAX
    try:
        with (
            silence() if tell is None else nullcontext(),
            patch.multiple(raft, APPEND_BYTES_MAX=bytes_max, WINDOW_BYTES_MAX=window),
        ):
            return Simulation(plan, tell, prepare).run()
    finally:
        gc.enable()


class Simulation:
    """The course of one simulation."""

    def __init__(self, plan: Plan, tell: Tell | None, prepare: Callable[[Cluster], None] | None) -> None:
        self.plan = plan
        self.cluster = Cluster(plan, tell)
        if prepare is not None:
            prepare(self.cluster)
        self.clients = Clients(self.cluster)
        self.work = WORKS[plan.work](self.clients, plan.seconds)
        self.bursts = JobBursts(self.work)
        self.lock_clients = LockClients(self.work)
        more = {"j": self.bursts.begin, "v": self.lock_clients.stall}
        self.faults = Faults(self.cluster, plan.faults, self.work.flood, more)
        self.copied_data = CopiedData(self.cluster)
        self.ledgers: Ledgers = {}

    def run(self) -> Result:
        cluster, time, rng = self.cluster, self.cluster.time, self.cluster.rng
        self.faults.settle_hosts()
        for host in cluster.hosts.values():
            time.at(rng.uniform(0, 2), host.start)
        if isinstance(self.work, OperatorWork | DaysWork | ControlWork):
            self.work.play(self.faults)
            return self._result()
        self.work.start()
        if "v" in self.plan.faults:
            self.lock_clients.start()
        time.run(10)
        while time.now_s < self.plan.seconds:
            self._calm(rng.uniform(5, 40))
            if self._is_turn_of("z", 0.15):
                self.faults.clock_trouble()
            elif self._is_turn_of("j", 0.3):
                self._burst_of_jobs()
            elif self._is_turn_of("y", 0.15):
                self.faults.count += 1
                self.copied_data.copy_one()
            else:
                self.work.speed = rng.choice((1.0, BURST_SPEED, 2 * BURST_SPEED))
                self.faults.burst(rng.uniform(4, 25))
                self.work.speed = 1.0
            if cluster.findings:
                break
        self._end()
        return self._result()

    def _is_turn_of(self, letter: str, chance: float) -> bool:
        """Return whether a fault that needs a healthy cluster comes now.

        The only fault of a plan comes each time, unless bursts contain it. The plan might otherwise have no fault.
        """
        if letter not in self.plan.faults:
            return False
        is_only = self.plan.faults == letter and not self.faults.has(letter)
        return (self.cluster.rng.random() < chance or is_only) and self._all_well()

    def _calm(self, seconds: float) -> None:
        self.cluster.time.run(seconds)

    def _burst_of_jobs(self) -> None:
        """Create many jobs that are due at one instant, while there are no faults. Wait until they have run."""
        before = max(self.cluster.leaders)
        burst = self.bursts.begin(alone=True)
        if burst is not None:
            self.faults.count += 1
            self.cluster.time.run(LEAD_S + 1.0)
            self._until(lambda: self._has_run(burst), DRAIN_S)
            burst.terms = before, max(self.cluster.leaders)

    def _has_run(self, burst: JobBurst) -> bool:
        leader = self.cluster.leader()
        if leader is None or leader.node is None:
            return False
        live = leader.node.machine.state.live_runs
        return not any(record.uid in live for record in burst.records)

    def _all_well(self) -> bool:
        hosts = self.cluster.hosts.values()
        return all(host.process is not None and host.process.started for host in hosts) and all(
            len(host.node.driver.connected) == len(hosts) - 1 for host in hosts if host.node is not None
        )

    def _end(self) -> None:
        """Stop all faults. Check that all nodes recover and all runs end, then check everything that was recorded."""
        time, cluster = self.cluster.time, self.cluster
        self.faults.end()
        if cluster.findings:
            return
        self.work.end_faults()
        healed_s = time.now_s
        unserved = {host.name for host in cluster.hosts.values()}
        for host in cluster.hosts.values():
            self.clients.start(self._write_until_taken(host, unserved))
        if not self._until(lambda: not unserved and self._serving(), RECOVERY_S):
            where = ", ".join(sorted(unserved))
            cluster.violation(
                "no progress",
                f"{RECOVERY_S:g}s after the last fault: writes failed at {where or 'no node'}; {self._standing()}",
            )
            return
        cluster.note("recovered", time.now_s - healed_s)
        ProgressWatch(cluster).look()
        if not self._until(lambda: self.work.busy == 0, 150.0):
            cluster.violation("no progress", f"clients have not finished: {self._standing()}")
            return
        if self.work.epilogue_s:
            time.run(self.work.epilogue_s)
        # A backfill waits while its job is paused, so it must have ended before.
        if not self._until(self._repairs_have_ended, DRAIN_S + self.work.longest_s):
            cluster.violation("no progress", f"backfills and retries do not end: {self._standing()}")
            return
        end_s = time.now_s
        self._pause_all()
        if cluster.findings:
            return
        if not self._until(self._idle, DRAIN_S + self.work.longest_s):
            cluster.violation("no progress", f"runs do not end: {self._standing()}")
            return
        time.run(5)
        self._read_ledgers()
        self._compare_members()
        read_s = time.now_s
        found = self._verdicts(end_s, read_s)
        for kind, detail in chain(found, check_bursts(self.bursts.bursts, self.ledgers, cluster.unstarted)):
            cluster.violation(kind, detail)

    def _verdicts(self, end_s: float, read_s: float) -> Iterator[tuple[str, str]]:
        work, ledgers, ran = self.work, self.ledgers, self.cluster.ran
        if isinstance(work, ModesWork):
            return checker.violations_of(work, ledgers, ran, end_s, read_s)
        if isinstance(work, WorkersWork):
            return workers_checker.violations_of(work.records, ledgers, ran, end_s, read_s)
        return violations_of(work.history, work.records, ledgers, ran, end_s, read_s)

    async def _write_until_taken(self, host: Host, unserved: set[str]) -> None:
        while not await self.work.operate(f"end-{host.name}", host, "k0", "put"):
            await asyncio.sleep(0.2)
        unserved.discard(host.name)

    def _until(self, condition: Callable[[], bool], seconds: float) -> bool:
        end_s = self.cluster.time.now_s + seconds
        while not condition():
            if self.cluster.time.now_s >= end_s:
                return False
            self.cluster.time.run(0.5)
        return True

    def _serving(self) -> bool:
        """Return whether all nodes are ready."""
        return all(host.process is not None and host.process.serves for host in self.cluster.hosts.values())

    def _repairs_have_ended(self) -> bool:
        states = [host.node.machine.state for host in self.cluster.hosts.values() if host.node is not None]
        return not any(
            state.runs[run_id].is_repair for state in states for ids in state.live_runs.values() for run_id in ids
        )

    def _idle(self) -> bool:
        hosts = self.cluster.hosts.values()
        return self.work.settled and all(
            host.node is not None and not host.node.machine.state.live_runs for host in hosts
        )

    def _standing(self) -> str:
        words = []
        for host in self.cluster.hosts.values():
            if host.api is None:
                words.append(f"{host.name} is down")
                continue
            missing = ", ".join(f"{name}: {word}" for name, well, word in host.api.ready() if not well)
            words.append(f"{host.name} {missing or 'is ready'}; {len(host.api.state.live_runs)} jobs run")
        return "; ".join(words)

    def _ask(self, host: Host, request: Any, what: str) -> Any:
        """Send a request that must succeed, and return its answer."""
        found: list[Any] = []

        async def ask() -> None:
            try:
                found.append(await self.clients.ask(host, request))
            except Exception as error:
                found.append(error)

        self.clients.start(ask())
        self._until(lambda: bool(found), 10.0)
        if not found or isinstance(found[0], Exception):
            self.cluster.violation("no progress", f"{what}: {found[0] if found else 'no answer'!r}")
            return None
        return found[0]

    def _pause_all(self) -> None:
        host = next(iter(self.cluster.hosts.values()))
        for key in self._ask(host, _job_keys, "the list of jobs") or ():
            self._ask(host, _pause(key), f"a pause of {key}")

    def _read_ledgers(self) -> None:
        """Read the history of all jobs from every node. All nodes must return the same."""
        answers = {}
        upto_ms = wall_ms(self.cluster.time.now_s) - MARGIN_MS
        for host in self.cluster.hosts.values():
            answers[host.name] = self._ask(host, _ledgers, f"the ledger at {host.name}") or {}
        first = _upto(next(iter(answers.values())), upto_ms)
        for name, ledgers in answers.items():
            if _upto(ledgers, upto_ms) != first:
                self.cluster.violation("ledgers differ", f"{name} and the first node have different job histories")
        self.ledgers = first

    def _compare_members(self) -> None:
        for host in self.cluster.hosts.values():
            if host.node is not None:
                kernel = host.node.driver.replica.kernel
                self.cluster._compare(host.name, host.node.machine, kernel.applied)

    def _result(self) -> Result:
        cluster, history = self.cluster, self.work.history
        answered = sum(operation.ret is not None for operation in history)
        nodes = [host.node for host in cluster.hosts.values() if host.node is not None]
        return Result(
            seed=self.plan.seed,
            findings=list(cluster.findings),  # later ones come from the garbage collector, which ends the tasks
            trace=cluster.trace,
            answered=answered,
            unknown=len(history) - answered,
            attempts=len(cluster.ran),
            slots=sum(map(len, self.ledgers.values())),
            faults=self.faults.count,
            entries=cluster.entries_applied,
            snapshots_taken_over=cluster.restored,
            tally=self.work.tally,
            terms=max((node.driver.replica.kernel.term for node in nodes), default=0),
            seconds=cluster.time.now_s,
        )


async def _job_keys(node: NodeApi) -> tuple[str, ...]:
    await node.read_barrier(5.0)
    # The jobs of a `JobBurst` are due only once in a simulation, so they need not be paused.
    return tuple(key for key in node.state.job_uids if not key.startswith(f"{NAMESPACE}/{PREFIX}"))


def _pause(key: str) -> Any:
    async def request(node: NodeApi) -> Any:
        return (await commit(node, PauseJob(key))).value

    return request


def _upto(ledgers: Ledgers, instant_ms: float) -> Ledgers:
    """Return the ledgers without the slots after an instant.

    The nodes are asked one after another. Meanwhile, even paused jobs get new slots, so later answers can have more.
    """
    return {uid: [line for line in lines if line.slot_ms <= instant_ms] for uid, lines in ledgers.items()}


async def _ledgers(node: NodeApi) -> dict[str, list[HistoryEntry]]:
    await node.read_barrier(5.0)
    return {
        uid: [
            HistoryEntry(e.run_id, e.slot_ms, e.manual, e.outcome.value, e.reason, e.attempts, e.token)
            for e in entries_of(node.state, uid)
        ]
        for uid in node.state.ledger
    }
