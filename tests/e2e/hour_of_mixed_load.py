"""Runs 1,000 jobs, and clients of locks and queues, for an hour while nodes are killed, then checks the results.

    python -m tests.e2e.hour_of_mixed_load --minutes 60

Nearly all jobs are due at the beginning of each minute. Every five minutes a random node is killed and restarted. The
exit status is 0 if

* every slot is in the ledger exactly once with an allowed outcome, and the recorded attempts agree with the ledgers,
* no lock had two holders, and every item of the queue was acknowledged once, in the order of its group,
* memory usage of the nodes hardly grew, and no log exceeded its size limit. Both are checked only in a run of at least
  20 minutes, because the nodes fill their history first.
"""

from __future__ import annotations

import argparse
import asyncio
import contextlib
import os
import random
import sys
import tempfile
import threading
import time
from collections import Counter
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field, replace
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from statistics import median
from typing import Any, Final

from peercron import Client
from peercron.consensus.snapshotter import BEHIND_FACTOR, SNAPSHOT_JOURNAL_BYTES
from peercron.errors import LeaseLost, PeercronError
from tests.e2e.ledger_checker import NEVER_STARTED, ExpectedJob, check_ledgers, check_slots, read_recorder_log
from tests.e2e.processes import Cluster, Node, cluster_in, wait_for
from tests.e2e.queue_load import QUEUE, VISIBILITY, Consumer, Deliveries, Producer
from tests.e2e.soak import CATCH_UP, now_ms, wait_idle

MINUTE_MS: Final = 60_000
KILL_EVERY_S: Final = 300.0
DOWNTIME_MAX_S: Final = 3.0
#: How long a restarted node may take until it is ready. On a busy machine, nodes start slowly.
READY_S: Final = 120.0
#: After the run, the producers have this time to end. Then the consumers have the same time to empty the queue.
DRAIN_S: Final = 120.0
LOCKS: Final = 4
LOCK_CLIENTS: Final = 12
CONSUMERS: Final = 3
GROUPS_PER_MINUTE: Final = 10
ITEMS_PER_GROUP: Final = 5
#: How long a client holds a lock.
HOLD_S: Final = 0.05
#: `to_ms` and `paused_ms` of a job that has not been paused: a time that never comes.
FAR_MS: Final = sys.maxsize
#: A slot may be fired this long after its time. If the job is paused in the meantime, the slot is skipped.
FIRED_LATE_MS: Final = 2_000
#: Longest run of the program. The ledger keeps 1,000 slots of a job, and some jobs run every ten seconds.
MINUTES_MAX: Final = 160.0
#: Number of violations that are printed.
SHOWN_MAX: Final = 50
#: Memory may grow by this factor from the second quarter of the run to the last one.
GROWTH_MAX: Final = 1.25
#: Number of snapshots in a node's log: the node keeps two, and may be writing a third.
SNAPSHOTS_MAX: Final = 3
#: Maximum size of a node's journal, as a multiple of SNAPSHOT_JOURNAL_BYTES. The journal may have one segment of the
#: usual size, and one that is BEHIND_FACTOR times as large, because the node was catching up.
JOURNALS_MAX: Final = 1 + BEHIND_FACTOR
#: Memory and disk usage are checked only in runs of at least this length.
LEVEL_AFTER_MINUTES: Final = 20

#: A job's command. It records attempts in the same format as attempt_recorder.py, but needs less CPU time.
RECORDER: Final = """
say() { read -r up _ < /proc/uptime; printf '%s %s %s %s %s %s%s0000000\\n' "$1" "$PEERCRON_RUN_ID" \
"$PEERCRON_ATTEMPT" "$PEERCRON_FENCING_TOKEN" "$PEERCRON_NODE" "${up%.*}" "${up#*.}" >> FOLDER/attempts.log; }
say start; SLEEP say end
"""
SUCCEEDED: Final = frozenset({"succeeded"})
#: Allowed outcomes of jobs that may skip slots, because their runs must not overlap or because a node was killed.
MAY_SKIP: Final = SUCCEEDED | NEVER_STARTED


@dataclass(frozen=True, slots=True)
class Kind:
    """Jobs of one kind. `share` is their part of all jobs, in thousandths."""

    name: str
    share: int
    definition: Mapping[str, Any]
    every_ms: int = MINUTE_MS
    outcomes: frozenset[str] = SUCCEEDED
    serial: bool = False
    #: True: the job records its attempts, and these records are checked too. This needs runs with one attempt at a
    #: time. False: only the job's ledger is checked.
    recorded: bool = True


ALL: Final = {"overlap": "allow", "misfire": CATCH_UP}
KINDS: Final = (
    Kind("shell", 400, {"schedule": "* * * * *", **ALL}),
    Kind("http", 300, {"schedule": "* * * * *", **ALL}),
    Kind("tcp", 50, {"schedule": "* * * * *", **ALL}, recorded=False),
    Kind("often", 40, {"every": "10s"}, every_ms=10_000, outcomes=MAY_SKIP, serial=True),
    Kind("turns", 60, {"every": "1m", "mode": "turns"}, outcomes=MAY_SKIP, serial=True),
    Kind("standby", 60, {"every": "1m", "mode": "standby"}, outcomes=MAY_SKIP, serial=True),
    Kind("pooled", 50, {"schedule": "* * * * *", "pool": "mixed", **ALL}),
    Kind("parallel", 20, {"every": "1m", "mode": "parallel", "quorum": "any"}, outcomes=MAY_SKIP, recorded=False),
    Kind("contend", 20, {"every": "1m", "mode": "contend", "losers": "skip"}, outcomes=MAY_SKIP, recorded=False),
)


class HttpRecorder(BaseHTTPRequestHandler):
    """Records each call of an HTTP job in the format of attempt_recorder.py."""

    log: int

    def do_GET(self) -> None:
        names = "Run-Id", "Attempt", "Fencing-Token", "Node"
        attempt = " ".join(self.headers[f"Peercron-{name}"] for name in names)
        os.write(self.log, f"start {attempt} {time.monotonic_ns()}\nend {attempt} {time.monotonic_ns()}\n".encode())
        self.send_response(204)
        self.end_headers()

    def log_message(self, *_: object) -> None:
        """Write nothing to stderr."""


class Server(ThreadingHTTPServer):
    daemon_threads = True
    request_queue_size = 2_048


class LockClients:
    """Clients that acquire locks again and again, and hold each briefly. A lock with two holders is a violation."""

    def __init__(self, url: str) -> None:
        self._url = url
        self._stopped = threading.Event()
        self._thread = threading.Thread(target=lambda: asyncio.run(self._run()), daemon=True)
        self._holders: dict[str, str] = {}
        self.violations: list[str] = []
        self.counts = Counter[str]()

    def start(self) -> None:
        self._thread.start()

    def stop(self) -> None:
        self._stopped.set()
        self._thread.join()

    async def _run(self) -> None:
        async with Client(self._url) as client, asyncio.TaskGroup() as tasks:
            for number in range(LOCK_CLIENTS):
                tasks.create_task(self._use(client, f"c{number}", f"mixed/{number % LOCKS}"))

    async def _use(self, client: Client, name: str, lock: str) -> None:
        while not self._stopped.is_set():
            try:
                async with client.lock(lock, ttl="5s", wait="20s", owner=name):
                    if lock in self._holders:
                        self.violations.append(f"lock {lock} was held by {self._holders[lock]} and {name}")
                    self._holders[lock] = name
                    try:
                        await asyncio.sleep(HOLD_S)
                    finally:
                        self._holders.pop(lock, None)
                self.counts["holds of locks"] += 1
            except LeaseLost:
                self.counts["lost locks"] += 1
            except PeercronError:
                self.counts["refused or unanswered locks"] += 1


@dataclass(slots=True)
class Usage:
    """The total memory and disk usage of all nodes in bytes, with one value per sample."""

    memory: list[int] = field(default_factory=list)
    disk: list[int] = field(default_factory=list)
    too_large: list[str] = field(default_factory=list)

    def sample(self, cluster: Cluster) -> None:
        self.memory.append(sum(map(memory_of, cluster.alive_nodes)))
        self.disk.append(sum(disk_of(node.data_dir) for node in cluster.nodes))
        for node in cluster.nodes:
            snapshots = [disk_of(path) for path in (node.data_dir / "log").glob("snapshot-*")]
            most = SNAPSHOTS_MAX * max(snapshots, default=0) + JOURNALS_MAX * SNAPSHOT_JOURNAL_BYTES
            if (used := disk_of(node.data_dir / "log")) > most:
                self.too_large.append(f"the log of {node.name} has {used / 1e6:.0f} MB, more than {most / 1e6:.0f} MB")

    def violations(self) -> Iterator[str]:
        quarter = len(self.memory) // 4
        before, after = median(self.memory[quarter : 2 * quarter]), median(self.memory[-quarter:])
        if after > before * GROWTH_MAX:
            yield f"memory usage grew from {before / 1e6:.0f} to {after / 1e6:.0f} MB"
        yield from self.too_large

    def __str__(self) -> str:
        return ", ".join(
            f"{what} {values[0] / 1e6:.0f} to {values[-1] / 1e6:.0f} MB, at most {max(values) / 1e6:.0f}"
            for what, values in (("memory", self.memory), ("disk", self.disk))
        )


def memory_of(node: Node) -> int:
    """Return the bytes of memory that the process of a node uses."""
    pages = int(Path(f"/proc/{node.pid}/statm").read_text(encoding="ascii").split()[1])
    return pages * os.sysconf("SC_PAGE_SIZE")


def disk_of(folder: Path) -> int:
    """Return the bytes of disk space that a file or a folder uses. Files may vanish meanwhile."""
    total = 0
    for path in [folder, *folder.rglob("*")]:
        with contextlib.suppress(FileNotFoundError):
            total += path.stat().st_blocks * 512
    return total


@dataclass(slots=True)
class MixedHour:
    """One run of the program."""

    cluster: Cluster
    folder: Path
    random: random.Random
    port: int
    jobs: dict[str, tuple[Kind, ExpectedJob]] = field(default_factory=dict)
    usage: Usage = field(default_factory=Usage)
    deliveries: Deliveries = field(default_factory=Deliveries)
    groups: list[str] = field(default_factory=list)
    kills: int = 0

    def add_jobs(self, count: int) -> None:
        self.cluster.request("PUT", "/v1/pools/mixed", {"size": 10})
        for kind in KINDS:
            for number in range(max(1, count * kind.share // 1_000)):
                name, created_ms = f"{kind.name}-{number}", now_ms()
                self.cluster.add_job({"name": name, **kind.definition, **self._task(kind)})
                expected = ExpectedJob(
                    name, kind.every_ms, created_ms, now_ms() + 1, FAR_MS, FAR_MS, kind.outcomes, serial=kind.serial
                )
                self.jobs[name] = kind, expected

    def _task(self, kind: Kind) -> dict[str, Any]:
        if kind.name == "http":
            return {"http": {"url": f"http://127.0.0.1:{self.port}/"}}
        if kind.name == "tcp":
            return {"tcp": {"host": "127.0.0.1", "port": self.port}}
        if not kind.recorded:
            return {"command": ["true"]}
        sleep = "sleep 1;" if kind.serial else ""
        return {"shell": RECORDER.replace("FOLDER", str(self.folder)).replace("SLEEP", sleep)}

    def run(self, seconds: float, kill_every_s: float) -> list[str]:
        """Run the jobs and the clients for this time, and return the violations."""
        urls = ",".join(f"http://{node.host}:{node.http_port}" for node in self.cluster.nodes)
        locks, stopped = LockClients(urls), threading.Event()
        self.cluster.request("PUT", QUEUE, {"visibility": VISIBILITY, "max_attempts": 0})
        consumers = [Consumer(self.cluster.nodes, i, self.deliveries, stopped) for i in range(CONSUMERS)]
        locks.start()
        for consumer in consumers:
            consumer.start()
        producers = self._pass_time(seconds, kill_every_s)
        self.cluster.wait_ready()
        locks.stop()
        for producer in producers:
            producer.join(DRAIN_S)
        expected = len(self.groups) * ITEMS_PER_GROUP
        wait_for(
            lambda: len(self.deliveries.acked) + len(self.deliveries.unknown) >= expected,
            "the queue to be empty",
            DRAIN_S,
        )
        stopped.set()
        say(", ".join(f"{count} {name}" for name, count in locks.counts.items()) + f", {expected} items of a queue")
        found = [*locks.violations, *self.deliveries.violations(self.groups, ITEMS_PER_GROUP), *self._check_jobs()]
        say(str(self.usage))
        return found + (list(self.usage.violations()) if seconds >= LEVEL_AFTER_MINUTES * 60 else [])

    def _pass_time(self, seconds: float, kill_every_s: float) -> list[Producer]:
        """Put items and measure the usage every minute, and kill a node every `kill_every_s`. Returns the producers."""
        producers: list[Producer] = []
        begun_s = time.monotonic()
        kill_at_s, next_s = begun_s + kill_every_s / 2, begun_s
        while (now_s := time.monotonic()) < begun_s + seconds:
            if now_s >= next_s:
                next_s += MINUTE_MS / 1_000
                self.usage.sample(self.cluster)
                groups = [f"m{len(producers)}-{number}" for number in range(GROUPS_PER_MINUTE)]
                self.groups += groups
                producers.append(Producer(self.cluster.nodes, len(producers), groups, ITEMS_PER_GROUP))
                producers[-1].start()
            if now_s >= kill_at_s:
                kill_at_s += kill_every_s
                self._kill_one()
            time.sleep(0.5)
        return producers

    def _kill_one(self) -> None:
        node = self.random.choice(self.cluster.nodes)
        node.kill()
        self.kills += 1
        time.sleep(self.random.uniform(0, DOWNTIME_MAX_S))
        node.spawn()
        node.wait_ready(READY_S)
        say(f"{node.name} was killed and is back")

    def _check_jobs(self) -> list[str]:
        """Pause all jobs, wait until nothing runs, and check the ledgers."""
        for name, (kind, job) in self.jobs.items():
            to_ms = now_ms() - FIRED_LATE_MS
            self.cluster.request("POST", f"/v1/jobs/{name}:pause")
            self.jobs[name] = kind, replace(job, to_ms=to_ms, paused_ms=now_ms() + 1)
        for name in self.jobs:
            wait_idle(self.cluster, name)
        ledgers = {name: self.cluster.ledger(name) for name in self.jobs}
        recorded = [job for kind, job in self.jobs.values() if kind.recorded]
        result = check_ledgers(recorded, ledgers, read_recorder_log(self.folder / "attempts.log"))
        say(str(result).partition("\n")[0])
        for kind, job in self.jobs.values():
            if not kind.recorded:
                check_slots(job, ledgers[job.name], result.violations)
                result.violations += [
                    f"{row['run']} of {job.name}: {row['outcome']} ({row.get('reason', '')})"
                    for row in ledgers[job.name]
                    if row["outcome"] not in kind.outcomes and row["slot"] <= job.to_ms
                ]
        if len(digests := set(self.cluster.digests().values())) != 1:
            result.violations.append(f"the nodes have different states: {digests}")
        return result.violations


def say(text: str) -> None:
    print(f"{time.strftime('%H:%M:%S')}  {text}", flush=True)


def mixed_hour(folder: Path, *, jobs: int, seconds: float, kill_every_s: float, seed: int) -> tuple[list[str], int]:
    """Start a cluster, put it under load while nodes are killed, and check the results.

    Returns the violations and the number of kills.
    """
    HttpRecorder.log = os.open(folder / "attempts.log", os.O_WRONLY | os.O_APPEND | os.O_CREAT, 0o644)
    with Server(("127.0.0.1", 0), HttpRecorder) as server, cluster_in(folder) as cluster:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        work = MixedHour(cluster, folder, random.Random(seed), server.server_address[1])
        work.add_jobs(jobs)
        say(f"{len(work.jobs)} jobs")
        violations = work.run(seconds, kill_every_s)
        server.shutdown()
    return violations, work.kills


def main(arguments: list[str]) -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--minutes", type=float, default=60, help=f"run time in minutes, at most {MINUTES_MAX:g}")
    parser.add_argument("--jobs", type=int, default=1_000)
    parser.add_argument("--kill-every", type=float, default=KILL_EVERY_S, metavar="SECONDS")
    parser.add_argument("--seed", type=int, default=random.randrange(2**32))
    options = parser.parse_args(arguments)
    if not 0 < options.minutes <= MINUTES_MAX:
        parser.error(f"--minutes: must be more than 0 and at most {MINUTES_MAX:g}")
    folder = Path(tempfile.mkdtemp(prefix="peercron-mixed-"))
    say(f"seed {options.seed}, data and logs are in {folder}")
    violations, kills = mixed_hour(
        folder, jobs=options.jobs, seconds=options.minutes * 60, kill_every_s=options.kill_every, seed=options.seed
    )
    for violation in violations[:SHOWN_MAX]:
        say(violation)
    say(
        f"{options.minutes:g} minutes, {kills} kills: "
        + (f"{len(violations)} VIOLATIONS" if violations else "no violation")
    )
    return 1 if violations else 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
