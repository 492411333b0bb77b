"""Breaks the network of a cluster at random while clients and jobs use it, then checks all histories.

    python -m tests.e2e.chaos --minutes 5 --nodes 5 --kills --stops

Each node runs in a network namespace. Sixteen clients send HTTP requests for state (get, put, cas, incr, delete), locks
and semaphores (with a TTL or a client session, waiting or not, renewed or left to expire) and queues (put, receive,
ack, nack, extend). Jobs fire every second. Meanwhile the network is partitioned: single hosts, halves, one direction
only, bridges, rings. With --kills and --stops, nodes are also killed or stopped. After the last fault the program
checks that

* all responses about each key, lock, semaphore and queue are linearizable (tests/linearizable), and no lease ended
  earlier than the nodes had guaranteed,
* every slot of every job is in the ledger exactly once, no runs or attempts overlapped against the rules, and fencing
  tokens grew (tests/e2e/ledger_checker.py),
* all nodes accept writes again within 15 s and have the same state.

The exit status is 0 if all of this is true. The program needs root and iproute2.
"""

from __future__ import annotations

import argparse
import random
import sys
import tempfile
import time
from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path

from rich.progress import BarColumn, Progress, TextColumn, TimeRemainingColumn

from tests.e2e.faults import FaultInjector
from tests.e2e.ledger_checker import CheckResult
from tests.e2e.mixed_load import MODELS, MixedLoad
from tests.e2e.netns import Network, unavailable_reason
from tests.e2e.processes import Cluster, Node, WaitTimedOut, running, wait_for
from tests.e2e.recorded_clients import History, Outcome
from tests.e2e.soak import KINDS, LONG, Soak
from tests.linearizable import Model, Operation, Undecided, check

#: Shortest and longest time of a fault.
FAULT_S = 0.5, 6.0
#: Shortest and longest pause after a fault.
PAUSE_S = 0.5, 4.0
#: After the last fault every node must accept a write within this time.
RECOVER_S = 15.0
#: Longest run of the program. The ledger keeps 1,000 slots of a job, and jobs fire every second.
MINUTES_MAX = 15.0


@dataclass(slots=True)
class Report:
    """The faults that were injected, the recorded operations, and the results of all checks."""

    seed: int
    seconds: float
    history: History
    ledgers: CheckResult
    faults: Counter[str] = field(default_factory=Counter)
    #: Time from the end of the last fault until every node had accepted a write.
    recovered_s: float = 0.0
    problems: list[str] = field(default_factory=list)

    @property
    def good(self) -> bool:
        return not self.problems and not self.ledgers.violations

    def _logs(self) -> str:
        """Return the numbers of operations, such as "120 on 8 locks (3 unknown)". The outcome of those 3 is unknown."""
        return ", ".join(
            f"{len(log)} on {len({o.key for o in log})} {name}s ({sum(o.ret is None for o in log)} unknown)"
            for name, log in self.history.logs.items()
        )

    def __str__(self) -> str:
        requests, ledgers = self.history.outcomes, self.ledgers
        outcomes = ", ".join(f"{n} {name}" for name, n in sorted(ledgers.outcomes.items()))
        lines = [
            f"seed {self.seed}, {self.seconds:.0f} s, {self.faults.total()} faults:"
            f" {', '.join(f'{n} {name}' for name, n in sorted(self.faults.items()))};"
            f" {self.history.size} operations: {self._logs()};"
            f" requests: {requests[Outcome.UNKNOWN]} with unknown outcome, {requests[Outcome.NOT_EXECUTED]} refused;"
            f" {ledgers.slots} slots ({outcomes}), {ledgers.attempts} attempts, {ledgers.second_attempts} of them"
            f" retries; recovered in {self.recovered_s:.2f} s",
            *self.problems,
            *ledgers.violations[:50],
        ]
        lines.append("all checks passed" if self.good else "FAILED")
        return "\n".join(lines)


@dataclass(slots=True)
class Chaos:
    """One run of the program."""

    folder: Path
    nodes: int
    seed: int
    kills: bool = False
    stops: bool = False
    jobs: int = 8
    #: Called with the current action and the elapsed share of the time (0 to 1).
    show_progress: Callable[[str, float], None] = lambda action, share: None

    def run(self, seconds: float) -> Report:
        with Network(self.nodes) as network:
            cluster = Cluster(self.folder, self.nodes, network=network)
            self.show_progress("starting the nodes", 0)
            with running(cluster):
                return self._run_under_load(cluster, network, seconds)

    def _run_under_load(self, cluster: Cluster, network: Network, seconds: float) -> Report:
        rng = random.Random(self.seed)
        soak = Soak(cluster, self.folder, rng)
        soak.add_jobs(self.jobs, (*KINDS, LONG))
        injector = FaultInjector(cluster, network, rng, self.kills, self.stops)
        with MixedLoad(cluster.nodes) as load:
            report = Report(self.seed, seconds, load.history, CheckResult())
            self._inject_faults(injector, seconds, report)
            report.recovered_s = self._recovery(cluster, report)
            # Let requests in flight finish, because their responses are part of the history.
            time.sleep(1.0)
        self.show_progress("checking", 1)
        soak.pause()
        report.ledgers = soak.check()
        report.problems += [f"unexpected response: {each}" for each in load.history.unexpected_responses[:20]]
        for log, model in MODELS.items():
            operations = load.history.operations(log)
            if problems := check_history(operations, model):
                path = self.folder / f"{log}-history.txt"
                path.write_text("".join(f"{each!r}\n" for each in operations))
                report.problems += [*problems, f"the whole history is in {path}"]
        return report

    def _inject_faults(self, injector: FaultInjector, seconds: float, report: Report) -> None:
        begun = time.monotonic()
        while (elapsed := time.monotonic() - begun) < seconds:
            fault = injector.next()
            self.show_progress(fault.name, elapsed / seconds)
            injector.begin(fault)
            time.sleep(min(injector.random.uniform(*FAULT_S), max(0.0, seconds - elapsed)))
            injector.end(fault)
            report.faults[fault.kind] += 1
            elapsed = time.monotonic() - begun
            self.show_progress("no fault", elapsed / seconds)
            time.sleep(min(injector.random.uniform(*PAUSE_S), max(0.0, seconds - elapsed)))

    def _recovery(self, cluster: Cluster, report: Report) -> float:
        """Wait until every node has accepted a write, and return the seconds. Report the nodes that take too long."""
        begun = time.monotonic()
        for node in cluster.nodes:
            try:
                wait_for(lambda node=node: accepts_a_write(node), f"{node.name} to accept a write", RECOVER_S)  # type: ignore[misc]
            except WaitTimedOut as error:
                report.problems.append(f"after the last fault: {error}")
        return time.monotonic() - begun


def accepts_a_write(node: Node) -> bool:
    return 200 <= node.request("PUT", f"/v1/state/recovered/{node.name}", b"yes", timeout=2.0)[0] < 300


def check_history(history: list[Operation], model: Model) -> list[str]:
    """Return what is wrong with a history; an empty list means that it is linearizable."""
    try:
        violation = check(history, model)
    except Undecided as error:
        return [f"UNDECIDED: {error}"]
    return [] if violation is None else [f"NOT LINEARIZABLE: {violation}"]


class ProgressDisplay:
    """A progress bar on a terminal, or one line per action on stderr otherwise."""

    def __init__(self) -> None:
        columns = (
            BarColumn(),
            TextColumn("{task.percentage:>3.0f} %"),
            TimeRemainingColumn(),
            TextColumn("{task.description}"),
        )
        self._bar = Progress(*columns, disable=not sys.stderr.isatty())
        self._task = self._bar.add_task("", total=1)
        self._begun = time.monotonic()

    def __enter__(self) -> ProgressDisplay:
        self._bar.start()
        return self

    def __exit__(self, *error: object) -> None:
        self._bar.stop()

    def __call__(self, action: str, share: float) -> None:
        self._bar.update(self._task, description=action, completed=share)
        if self._bar.disable:
            print(f"{time.monotonic() - self._begun:7.1f} s  {action}", file=sys.stderr, flush=True)


def main(arguments: list[str]) -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--minutes", type=float, default=5, help=f"minutes, at most {MINUTES_MAX:g} (default: 5)")
    parser.add_argument("--nodes", type=int, default=5)
    parser.add_argument("--jobs", type=int, default=8)
    parser.add_argument("--seed", type=int, default=random.randrange(2**32))
    parser.add_argument("--kills", action="store_true", help="also kill and restart nodes")
    parser.add_argument("--stops", action="store_true", help="also stop and continue nodes (SIGSTOP, SIGCONT)")
    options = parser.parse_args(arguments)
    if options.minutes > MINUTES_MAX:
        parser.error(f"--minutes: must be at most {MINUTES_MAX:g}, because the ledger keeps 1,000 slots of a job")
    if reason := unavailable_reason():
        parser.error(reason)
    folder = Path(tempfile.mkdtemp(prefix="peercron-chaos-"))
    print(f"seed {options.seed}, data and logs are in {folder}", flush=True)
    with ProgressDisplay() as progress:
        chaos = Chaos(folder, options.nodes, options.seed, options.kills, options.stops, options.jobs, progress)
        report = chaos.run(options.minutes * 60)
    print(report)
    return 0 if report.good else 1


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
