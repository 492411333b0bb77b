"""Runs jobs of all modes on one cluster while nodes fail and come back, then checks what each mode promises.

    python -m tests.e2e.modes_under_faults --nodes 3 --seconds 40

Jobs of every mode fire every 0.5 to 3 seconds. One node after another is killed, hangs, is cut off or gets a wrong
clock, and comes back. Then one process of each job hangs. `modes_checker` compares the promises of the modes with the
recorded data, and the program prints a table with one cell per job and fault. With two nodes, each failure takes away
the majority: slices continue, and all other jobs wait and follow their misfire policy. The exit status is 0 if no cell
is empty or has a violation. Only root (network namespaces) can cut a node off; otherwise that fault is skipped.
"""

from __future__ import annotations

import argparse
import contextlib
import os
import signal
import sys
import tempfile
import threading
import time
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field, replace
from datetime import datetime
from functools import partial
from pathlib import Path
from typing import Any

from tests.e2e.ledger_checker import read_recorder_log
from tests.e2e.modes_checker import (
    PROCESS_HUNG,
    SLACK_MS,
    CheckResult,
    check_modes,
    column,
    has_checked_slot,
    unchecked,
)
from tests.e2e.modes_record import WRONG_CLOCK, ClusterRecord, HungProcess, Job, Phase, attempts_from
from tests.e2e.netns import Network, unavailable_reason
from tests.e2e.processes import Cluster, Node, running, wait_for
from tests.e2e.soak import now_ms, recorder_command, wait_idle
from tests.e2e.wrong_clock import set_clock, use_settable_clock

#: The lease of a node's session in the default timeout profile (docs/guarantees.md).
LEASE_MS = 1_500
#: Time for the cluster to continue without a failed node. It may have to elect a leader, and then waits until the lease
#: of the failed node has ended.
TAKEOVER_MS = 3_000
#: Time from when a node is ready until it takes part in all jobs. In this time it opens a session, and compares clocks
#: before it owns slices.
REJOIN_MS = 2_500
#: Lengths of the phases: without a fault, with a failed node, after its return, with hung processes.
NO_FAULT_S, FAILED_S, BACK_S, HUNG_S = 2.5, 6.0, 5.5, 4.0
FAULTS = ("killed", "hung", "cut off", WRONG_CLOCK)
#: How far a wrong clock is ahead. The cluster tolerates differences of up to one second.
WRONG_BY_MS = 3_000
#: Time that a request to pause a job may take.
PAUSE_MS = 100
POLL_S = 0.01
#: The machine has stalled if a thread wakes up this much later than it should.
STALL_MS = 300


@dataclass(frozen=True, slots=True)
class JobKind:
    """A job as the checker knows it, the run time of its command, and the other keys of its definition."""

    job: Job
    seconds: float
    definition: dict[str, Any]


def job_kinds(nodes: Sequence[str], primary: str) -> list[JobKind]:
    """Return jobs of all modes. `primary` is the first node of the standby job."""
    order = (primary, *(name for name in nodes if name != primary))
    catch_up = {"policy": "all", "window": "1h", "max": 100}
    # On two slow cores, five attempts in a row take up to two seconds beside the other jobs.
    many, every = (1_000, 1_000) if len(nodes) < 5 else (2_800, 3_000)
    return [
        JobKind(Job("single", "single", 1_000, misfire="all"), 0.2, {"overlap": "queue_all", "misfire": catch_up}),
        JobKind(
            Job("standby", "standby", 1_000, misfire="skip", order=order, failback_ms=1_000),
            0.2,
            {"mode": "standby", "nodes": list(order), "failback_after": "1s", "misfire": {"policy": "skip"}},
        ),
        JobKind(Job("turns", "turns", 500), 0.1, {"mode": "turns"}),
        JobKind(Job("slice", "slice", 1_000, slice_ms=5_000), 0.2, {"mode": "slice", "slice": "5s"}),
        JobKind(Job("contend", "contend", every, takes_ms=many), 0.1, {"mode": "contend"}),
        JobKind(Job("contend-skip", "contend-skip", 1_000), 0.1, {"mode": "contend", "losers": "skip"}),
        JobKind(
            Job("queue", "queue", 500, misfire="all"),
            0.1,
            {"mode": "queue", "queue": "items", "overlap": "allow", "misfire": catch_up},
        ),
        JobKind(
            Job("parallel-sync", "sync", every, quorum="majority", takes_ms=many),
            0.3,
            {"mode": "parallel", "sync": True, "quorum": "majority"},
        ),
        JobKind(
            Job("parallel-async", "async", every, quorum="any", takes_ms=many),
            0.1,
            {"mode": "parallel", "sync": False, "quorum": "any"},
        ),
        JobKind(
            Job("parallel-rolling", "rolling", every, order=tuple(nodes), takes_ms=many),
            0.1,
            {"mode": "parallel", "order": list(nodes)},
        ),
    ]


class StallDetector:
    """Records stalls of the machine: periods in which a thread that only sleeps and wakes up got no CPU time."""

    def __init__(self) -> None:
        #: (from, to) of each stall, in ms of UTC.
        self.stalls: list[tuple[float, float]] = []
        self._stopped = threading.Event()
        self._thread = threading.Thread(target=self._watch)

    def __enter__(self) -> StallDetector:
        self._thread.start()
        return self

    def __exit__(self, *error: object) -> None:
        self._stopped.set()
        self._thread.join()

    def _watch(self) -> None:
        before_ms = now_ms()
        while not self._stopped.wait(POLL_S):
            if (at_ms := now_ms()) - before_ms > STALL_MS:
                self.stalls.append((before_ms, at_ms))
            before_ms = at_ms


@dataclass(slots=True)
class ModesUnderFaults:
    """Injects faults into a cluster that runs jobs, and checks what the jobs did."""

    folder: Path
    cluster: Cluster
    network: Network | None
    jobs: list[Job] = field(default_factory=list)
    phases: list[Phase] = field(default_factory=list)
    hung: list[HungProcess] = field(default_factory=list)
    uids: dict[str, str] = field(default_factory=dict)
    stall_detector: StallDetector = field(default_factory=StallDetector)

    def run(self, seconds: float, faults: Sequence[str] = FAULTS) -> tuple[ClusterRecord, CheckResult]:
        """Inject each fault once, and all of them again while there is time left."""
        with self.stall_detector:
            return self._run(seconds, faults)

    def _run(self, seconds: float, faults: Sequence[str]) -> tuple[ClusterRecord, CheckResult]:
        leader = self.cluster.leader()
        for kind in job_kinds([node.name for node in self.cluster.nodes], leader.name):
            self._add_job(kind)
        self._run_without_fault("no fault", now_ms() + REJOIN_MS, NO_FAULT_S + REJOIN_MS / 1_000)
        begun_s, victims = time.monotonic(), [leader, *self.cluster.others(leader)]
        n = 0
        while not n or time.monotonic() - begun_s + len(faults) * (FAILED_S + BACK_S) + HUNG_S < seconds:
            for fault in faults:
                if fault != "cut off" or self.network:
                    victim = self._clock_victim() if fault == WRONG_CLOCK else victims[n % len(victims)]
                    self._run_with_fault(victim, fault)
                n += 1
            self._hang_processes()
        return self._collect_and_check()

    def _add_job(self, kind: JobKind) -> None:
        created_ms, job = now_ms(), kind.job
        common = {"timeout": f"{job.timeout_ms}ms", "kill_grace": f"{job.grace_ms}ms", "every": f"{job.every_ms}ms"}
        exclusive = () if job.mode in {"sync", "async", "queue"} else ("--exclusive",)
        command = recorder_command(self.folder, kind.seconds, "--heartbeat", "--log-process", *exclusive)
        self.cluster.add_job({"name": job.name, "command": command, **common, **kind.definition})
        self.jobs.append(
            replace(job, created_ms=created_ms, from_ms=now_ms() + 1, to_ms=sys.maxsize, paused_ms=sys.maxsize)
        )
        self.uids[job.name] = str(self.cluster.request("GET", f"/v1/jobs/{job.name}")["uid"])

    def _run_without_fault(self, name: str, settled_ms: int, seconds: float, returned: str = "") -> None:
        from_ms = self.phases[-1].to_ms if self.phases else now_ms()
        self._wait(seconds, settled_ms)
        to_ms, joined_ms = now_ms(), self._joined_ms(returned) if returned else 0
        self.phases.append(Phase(name, from_ms, to_ms, settled_ms, joined_ms=joined_ms))

    def _wait(self, seconds: float, settled_ms: int) -> None:
        """Wait this long, plus one second for each node above three, so that every node gets some runs.

        Slots during a stall of the machine are not checked. So go on until each job has had another one.
        """
        time.sleep(seconds + max(0, self.cluster.size - 3))
        wait_for(
            lambda: all(has_checked_slot(job, settled_ms, now_ms(), self.stall_detector.stalls) for job in self.jobs),
            "a slot of each job without a stall of the machine",
        )

    def _joined_ms(self, name: str) -> int:
        """Return the start time of the node's session."""
        rows = self.cluster.request("GET", "/v1/members")["members"]
        since = next(row["since"] for row in rows if row["name"] == name)
        return round(datetime.fromisoformat(since).timestamp() * 1_000)

    def _run_with_fault(self, victim: Node, fault: str) -> None:
        if fault == WRONG_CLOCK:
            # Runs may begin late until the leader has handed over. Let that time end just after a slot, so that they
            # have a whole period before the first slot that is checked.
            every_ms = max(job.every_ms for job in self.jobs)
            time.sleep(-(now_ms() + TAKEOVER_MS) % every_ms / 1_000 + POLL_S)
        from_ms = now_ms()
        self._begin(victim, fault)
        self._wait(FAILED_S, from_ms + TAKEOVER_MS)
        # The phase ends before the repair. The next phase contains the recovery.
        self.phases.append(Phase(fault, from_ms, now_ms(), from_ms + TAKEOVER_MS, victim.name, fault))
        self._end(victim, fault)
        self.cluster.wait_ready()
        # A node whose clock was wrong needs some time until it trusts the corrected clock.
        settled_ms = now_ms() + (WRONG_BY_MS + STALL_MS if fault == WRONG_CLOCK else REJOIN_MS)
        returned = "" if fault == WRONG_CLOCK else victim.name
        self._run_without_fault(f"back ({fault})", settled_ms, BACK_S, returned)

    def _clock_victim(self) -> Node:
        """Return the node that gets the wrong clock: the leader, or in a cluster of two the follower."""
        leader = self.cluster.leader()
        return leader if self.cluster.size > 2 else self.cluster.others(leader)[0]

    def _begin(self, victim: Node, fault: str) -> None:
        if fault == "killed":
            victim.kill()
        elif fault == "hung":
            victim.signal(signal.SIGSTOP)
        elif fault == WRONG_CLOCK:
            set_clock(victim, self.folder, WRONG_BY_MS)
        elif self.network is not None:
            self.network.disconnect([host for host in self.network.hosts if host.namespace == victim.namespace])

    def _end(self, victim: Node, fault: str) -> None:
        if fault == "killed":
            victim.spawn()
        elif fault == "hung":
            victim.signal(signal.SIGCONT)
        elif fault == WRONG_CLOCK:
            set_clock(victim, self.folder, 0)
        elif self.network is not None:
            self.network.heal()

    def _hang_processes(self) -> None:
        """Send SIGSTOP to the next process of each job, and record when it dies."""
        from_ms, old = now_ms(), len(self._processes())
        stopped: list[tuple[str, str, int, int]] = []
        died_ms: dict[int, float] = {}
        until_s = time.monotonic() + HUNG_S
        while time.monotonic() < until_s:
            for run, token, _, pid, _ in self._processes()[old:]:
                job = next((job for job in self.jobs if run.startswith(f"{self.uids[job.name]}/")), None)
                is_first = job is not None and job.name not in {name for name, *_ in stopped}
                if job is not None and is_first and stop(int(pid)):
                    stopped.append((job.name, run.partition("#")[0], int(token), int(pid)))
                    until_s = max(until_s, time.monotonic() + (job.timeout_ms + job.grace_ms + SLACK_MS) / 1_000)
            died_ms |= {pid: now_ms() for *_, pid in stopped if pid not in died_ms and not is_running(pid)}
            time.sleep(POLL_S)
        self.hung += [HungProcess(job, run, token, died_ms.get(pid)) for job, run, token, pid in stopped]
        self.phases.append(Phase(PROCESS_HUNG, from_ms, now_ms(), from_ms))

    def _processes(self) -> list[list[str]]:
        """Return the fields of each line of processes.log."""
        path = self.folder / "processes.log"
        return [line.split() for line in path.read_text().splitlines()] if path.exists() else []

    def _collect_and_check(self) -> tuple[ClusterRecord, CheckResult]:
        """Pause all jobs, wait until nothing runs, collect the recorded data, and check it."""
        for i, job in enumerate(self.jobs):
            if job.name == "queue":
                # A paused job takes no items, so pause the queue job when no item waits and the next slot is not near.
                wait_for(partial(self._is_idle_between_slots, job), "job queue to have nothing to do")
            to_ms = now_ms() - 1
            self.cluster.request("POST", f"/v1/jobs/{job.name}:pause")
            self.jobs[i] = replace(job, to_ms=to_ms, paused_ms=now_ms() + 1)
        for job in self.jobs:
            wait_idle(self.cluster, job.name)
        wait_for(self._slices_are_recorded, "the slices to be in the ledger")
        offset_ms = (time.time_ns() - time.monotonic_ns()) / 1e6
        record = ClusterRecord(
            nodes=tuple(seat["name"] for seat in self.cluster.alive_nodes[0].status()["members"]),
            lease_ms=LEASE_MS,
            phases=self.phases,
            jobs=self.jobs,
            uids=self.uids,
            ledgers={job.name: self.cluster.ledger(job.name) for job in self.jobs},
            attempts=attempts_from(read_recorder_log(self.folder / "attempts.log"), offset_ms),
            shards={run.partition("#")[0]: int(shards) for run, _, _, _, shards in self._processes()},
            hung=self.hung,
            stalls=self.stall_detector.stalls,
        )
        return record, check_modes(record)

    def _is_idle_between_slots(self, job: Job) -> bool:
        """Return whether the latest slot's run has ended, and the job can still be paused before the next slot."""
        latest_ms = now_ms() // job.every_ms * job.every_ms
        is_idle = not [run for run in self.cluster.runs(job.name) if run["state"] in ("queued", "running")]
        is_recorded = latest_ms in {row["slot"] for row in self.cluster.ledger(job.name)}
        return is_recorded and is_idle and now_ms() < latest_ms + job.every_ms - PAUSE_MS

    def _slices_are_recorded(self) -> bool:
        """Return whether the ledger has all due slots of the slice job. The nodes report them with a delay."""
        job = next(job for job in self.jobs if job.mode == "slice")
        slots = {row["slot"] for row in self.cluster.ledger(job.name)}
        first = -(-job.from_ms // job.every_ms) * job.every_ms
        return slots >= set(range(first, job.to_ms + 1, job.every_ms))


def stop(pid: int) -> bool:
    try:
        os.kill(pid, signal.SIGSTOP)
    except ProcessLookupError:  # the process has just ended
        return False
    return True


def is_running(pid: int) -> bool:
    """Return whether the process exists and is no zombie."""
    try:
        return Path(f"/proc/{pid}/stat").read_text(encoding="utf-8").rpartition(")")[2].split()[0] != "Z"
    except OSError:
        return False


@contextlib.contextmanager
def cluster_with_modes(folder: Path, nodes: int) -> Iterator[ModesUnderFaults]:
    """Start a cluster, with one network namespace per node if the machine allows it."""
    network = None if unavailable_reason() else Network(nodes)
    try:
        # The times of the checker are those of LEASE_MS, so one fault must not let a lease grow for the next.
        cluster = Cluster(folder, nodes, flags=("--lost-after-max", "0s"), network=network)
        for node in cluster.nodes:
            use_settable_clock(node, folder)
        with running(cluster):
            yield ModesUnderFaults(folder, cluster, network)
    finally:
        if network is not None:
            network.close()


def table(record: ClusterRecord, result: CheckResult) -> str:
    """Return a table with a row per job and a column per phase: the numbers of checked slots and of violations."""
    columns = [*dict.fromkeys(phase.name for phase in record.phases), "afterwards"]
    lines = [row("", columns)]
    for job in record.jobs:
        cells = []
        for name in columns:
            bad = sum(each.job == job.name and column(record, each.at_ms) == name for each in result.violations)
            checked = result.checked[job.name, name]
            cells.append(f"{bad} BAD of {checked}" if bad else f"ok ({checked})" if checked else "-")
        lines.append(row(job.name, cells))
    return "\n".join(lines)


def row(name: str, cells: Sequence[str]) -> str:
    return "".join([f"{name:<17}", *(f"{cell:>19}" for cell in cells)])


def report(record: ClusterRecord, result: CheckResult) -> str:
    spreads = sorted(result.spreads_ms)
    median_ms = spreads[len(spreads) // 2] if spreads else 0
    together = f"parallel-sync: shards start within {median_ms:.0f} ms (median, {len(spreads)} runs)" if spreads else ""
    slots = sum(len(rows) for rows in record.ledgers.values())
    counts = f"{len(record.nodes)} nodes, {slots} slots, {len(record.attempts)} attempts"
    found = [f"{column(record, v.at_ms)}, {v.job}, at {v.at_ms:.0f}: {v.text}" for v in sorted(result.violations)]
    found += [f"{name}, {job}: nothing was checked" for job, name in unchecked(record, result)]
    total = f"{len(found)} violations" if found else "no violation"
    return "\n".join([table(record, result), counts, together, *found[:60], total])


def main(arguments: list[str]) -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--nodes", type=int, default=3)
    parser.add_argument(
        "--seconds", type=float, default=40, help="approximate run time; each fault occurs at least once"
    )
    options = parser.parse_args(arguments)
    folder = Path(tempfile.mkdtemp(prefix="peercron-modes-"))
    print(f"data and logs are in {folder}", flush=True)
    with cluster_with_modes(folder, options.nodes) as work:
        record, result = work.run(options.seconds)
    print(report(record, result))
    if reason := unavailable_reason():
        print(f"SKIPPED: the fault that cuts a node off: {reason}")
    return 1 if result.violations or unchecked(record, result) else 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
