"""Grows a cluster from three members to six and shrinks it to two voters and a witness, while it gets many writes.

    python -m tests.e2e.member_changes_under_load --rate 200 --minutes 1

The writers keep their connections. A write that fails or gets no response is repeated at the next member until it is
acknowledged. The exit status is 0 if every write was acknowledged within one second, and none was lost. The data
directories are in TMPDIR. No write can be faster than the disk of TMPDIR, so the program also reports the longest
fdatasync.
"""

from __future__ import annotations

import argparse
import os
import sys
import tempfile
import threading
import time
from collections.abc import Callable
from dataclasses import dataclass, field
from itertools import pairwise
from pathlib import Path

from tests.e2e.http_client import HttpClient
from tests.e2e.processes import Cluster, Node, cluster_in, wait_for

WRITERS = 8
#: A writer waits this long for a response, then it tries the next member. This is longer than STALL_MAX_S. So if a
#: member hangs, a write takes longer than allowed, and the program reports a failure.
REQUEST_TIMEOUT_S = 2.0
RETRY_DELAY_S = 0.01
#: Longest allowed time until a write is acknowledged.
STALL_MAX_S = 1.0
#: A write, a member change or a change of leader that takes longer than this counts as failed.
GIVE_UP_S = 60.0
LISTED_MAX = 10_000
DISK_EVERY_S = 0.05


@dataclass(slots=True)
class Write:
    """One acknowledged write: when it was first sent and when it was acknowledged, in seconds of CLOCK_MONOTONIC."""

    key: str
    sent_s: float
    done_s: float
    revision: int
    tries: int

    @property
    def took_s(self) -> float:
        return self.done_s - self.sent_s


class DiskMonitor:
    """While its `with` block runs, measures repeatedly how long the disk of a folder takes to sync a few bytes."""

    def __init__(self, folder: Path) -> None:
        self.longest_s = 0.0
        self._file = folder / "disk"
        self._stopped = threading.Event()
        self._thread = threading.Thread(target=self._measure)

    def __enter__(self) -> DiskMonitor:
        self._thread.start()
        return self

    def __exit__(self, *error: object) -> None:
        self._stopped.set()
        self._thread.join()

    def _measure(self) -> None:
        with self._file.open("ab", buffering=0) as file:
            while not self._stopped.wait(DISK_EVERY_S):
                begun_s = time.monotonic()
                file.write(b"." * 64)
                os.fdatasync(file.fileno())
                self.longest_s = max(self.longest_s, time.monotonic() - begun_s)


class WriteLoad:
    """Writes `rate` new keys per second to the current members while its `with` block runs."""

    def __init__(self, members: list[Node], rate: float, writers: int = WRITERS) -> None:
        #: The nodes that the writers use. Replace the tuple to change them.
        self.members = tuple(members)
        self.writes: list[Write] = []
        #: Keys of writes that were not acknowledged within GIVE_UP_S.
        self.failed: list[str] = []
        self._period_s = writers / rate
        self._stopped = threading.Event()
        self._threads = [threading.Thread(target=self._write_all, args=(i,)) for i in range(writers)]

    def __enter__(self) -> WriteLoad:
        for thread in self._threads:
            thread.start()
        return self

    def __exit__(self, *error: object) -> None:
        self._stopped.set()
        for thread in self._threads:
            thread.join()

    def since(self, moment_s: float) -> list[Write]:
        return [write for write in self.writes if write.sent_s >= moment_s]

    def _write_all(self, number: int) -> None:
        connections: dict[str, HttpClient] = {}
        due_s, count = time.monotonic(), 0
        while not self._stopped.is_set():
            count += 1
            self._write(number, f"w{number}-{count}", connections)
            due_s = max(due_s + self._period_s, time.monotonic() - self._period_s)
            self._stopped.wait(max(0.0, due_s - time.monotonic()))
        for connection in connections.values():
            connection.close()

    def _write(self, number: int, key: str, connections: dict[str, HttpClient]) -> None:
        sent_s, tries = time.monotonic(), 0
        while time.monotonic() < sent_s + GIVE_UP_S:
            members = self.members
            node = members[(number + tries) % len(members)]
            tries += 1
            connection = connections.setdefault(node.name, node.http_client(REQUEST_TIMEOUT_S))
            response = connection.request("PUT", f"/v1/state/growth/{key}", key.encode())
            if response.ok and response.etag:
                self.writes.append(Write(key, sent_s, time.monotonic(), response.etag, tries))
                return
            time.sleep(RETRY_DELAY_S)
        self.failed.append(key)

    def missing(self, node: Node) -> list[str]:
        """Return the keys of acknowledged writes that are missing, or have an older revision."""
        found: dict[str, int] = {}
        for number in range(len(self._threads)):
            # Read the keys in parts, by the first digit of their number, because a list response has a limited length.
            for digit in range(1, 10):
                rows = node.get(f"/v1/state/growth/?prefix=w{number}-{digit}&limit={LISTED_MAX}", timeout=30.0)["keys"]
                assert len(rows) < LISTED_MAX
                found |= {row["key"]: row["revision"] for row in rows}
        return [write.key for write in self.writes if found.get(write.key, 0) < write.revision]


@dataclass(slots=True)
class Step:
    """One change of the members, and the slowest write from just before it until the next change."""

    name: str
    took_s: float
    slowest: Write


@dataclass(slots=True)
class Report:
    steps: list[Step] = field(default_factory=list)
    writes: int = 0
    seconds: float = 0.0
    #: Number of writes that were sent more than once.
    retried: int = 0
    #: Longest time until a write was acknowledged.
    slowest_s: float = 0.0
    #: Longest time without any acknowledgement.
    gap_s: float = 0.0
    #: Longest time that the disk took to sync a few bytes.
    disk_s: float = 0.0
    missing: list[str] = field(default_factory=list)
    failed: list[str] = field(default_factory=list)

    @property
    def lost_nothing(self) -> bool:
        return not self.missing and not self.failed

    def __str__(self) -> str:
        lines = [
            f"{step.name:<28} {step.took_s:6.2f} s; slowest write {step.slowest.took_s * 1e3:6.1f} ms"
            f" in {step.slowest.tries} tries"
            for step in self.steps
        ]
        lines.append(
            f"{self.writes} writes in {self.seconds:.1f} s ({self.writes / self.seconds:.0f} per second),"
            f" {self.retried} of them retried; slowest write {self.slowest_s * 1e3:.0f} ms,"
            f" longest time without an acknowledgement {self.gap_s * 1e3:.0f} ms,"
            f" slowest fdatasync {self.disk_s * 1e3:.0f} ms;"
            f" {len(self.missing)} lost, {len(self.failed)} failed"
        )
        return "\n".join(lines)


@dataclass(slots=True)
class MemberChanges:
    """Changes the members of a running cluster of three, step by step. `pause_s` is the pause after each step."""

    cluster: Cluster
    load: WriteLoad
    pause_s: float
    log: Callable[[str], None] = print
    report: Report = field(default_factory=Report)

    def run(self) -> Report:
        begun_s = time.monotonic()
        self._step("no change", lambda: None)
        self._step("n4 joins", self._join)
        self._step("n5 joins", self._join)
        self._step("a witness joins", lambda: self._join("--role", "witness"))
        founders = self.cluster.nodes[:3]
        leader = self.cluster.leader()
        # If the leader is one of the founders, remove it first, so that leadership changes under load.
        for node in sorted(founders, key=lambda node: node is not leader):
            role = ", the leader," if node is self.cluster.leader() else ""
            self._step(f"{node.name}{role} is removed", self._removal(node))
        leader = self.cluster.leader()
        self._step(f"{leader.name} transfers leadership", lambda: self._transfer_leadership(leader))
        self.report.seconds = time.monotonic() - begun_s
        return self.report

    def evaluate_writes(self) -> None:
        """Add the results of all writes to the report. Call this after the load has stopped."""
        report, writes = self.report, sorted(self.load.writes, key=lambda write: write.done_s)
        report.writes, report.failed = len(writes), self.load.failed
        report.retried = sum(write.tries > 1 for write in writes)
        report.slowest_s = max(write.took_s for write in writes)
        report.gap_s = max(b.done_s - a.done_s for a, b in pairwise(writes))
        report.missing = self.load.missing(self.cluster.alive_nodes[0])

    def _step(self, name: str, change: Callable[[], None]) -> None:
        begun_s = time.monotonic()
        change()
        took_s = time.monotonic() - begun_s
        time.sleep(self.pause_s)
        # Include writes that were in flight when the change began.
        slowest = max(self.load.since(begun_s - STALL_MAX_S), key=lambda write: write.took_s)
        self.report.steps.append(Step(name, took_s, slowest))
        self.log(f"{name}: {took_s:.2f} s, slowest write {slowest.took_s * 1e3:.1f} ms")

    def _join(self, *flags: str) -> None:
        node = self.cluster.add_node(*flags)
        node.spawn()
        wait_for(lambda: self._is_full_member(node.name), f"{node.name} to become a voter or witness", GIVE_UP_S)
        node.wait_ready()
        self.load.members = tuple(self.cluster.nodes)

    def _is_full_member(self, name: str) -> bool:
        rows = {row["name"]: row for row in self.cluster.leader().status().get("members", ())}
        return name in rows and rows[name]["role"] in ("voter", "witness")

    def _removal(self, node: Node) -> Callable[[], None]:
        def change() -> None:
            rest = self.cluster.others(node)
            status, body = rest[0].request("DELETE", f"/v1/members/{node.name}", timeout=GIVE_UP_S)
            assert status == 200, f"{node.name} was not removed: {status} {body}"
            wait_for(lambda: not node.alive, f"{node.name} to stop")
            self.load.members = tuple(rest)
            self.cluster.remove_node(node)

        return change

    def _transfer_leadership(self, leader: Node) -> None:
        status, body = leader.request("POST", "/v1/leader:transfer", {}, timeout=GIVE_UP_S)
        assert status == 200, f"{leader.name} did not transfer leadership: {status} {body}"


def grow_and_shrink(folder: Path, *, rate: float, pause_s: float, log: Callable[[str], None] = print) -> Report:
    """Start a cluster, run all changes under load, and check the members at the end."""
    with cluster_in(folder) as cluster:
        with WriteLoad(cluster.nodes, rate) as load, DiskMonitor(folder) as disk:
            changes = MemberChanges(cluster, load, pause_s, log)
            changes.run()
        changes.evaluate_writes()
        changes.report.disk_s = disk.longest_s
        # A removed member stays in the list until its processes have surely ended.
        rows = [row for row in cluster.leader().status()["members"] if row["state"] != "removed"]
        assert sorted(row["role"] for row in rows) == ["voter", "voter", "witness"], rows
        return changes.report


def main(arguments: list[str]) -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--rate", type=float, default=200, metavar="WRITES", help="writes per second")
    parser.add_argument("--minutes", type=float, default=1, help="approximate run time")
    options = parser.parse_args(arguments)
    folder = Path(tempfile.mkdtemp(prefix="peercron-members-"))
    print(f"data and logs are in {folder}", flush=True)
    report = grow_and_shrink(folder, rate=options.rate, pause_s=options.minutes * 60 / 8)
    print(report)
    good = report.lost_nothing and report.slowest_s <= STALL_MAX_S
    print("all writes were acknowledged within a second, and none was lost" if good else "FAILED")
    return 0 if good else 1


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
