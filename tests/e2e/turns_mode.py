"""Checks that the mode "turns" is fair on five nodes, and that a node that comes back joins at the end of the queue.

    python -m tests.e2e.turns_mode --slots 1000 --losses 2

A job has a slot every 100 ms. The cluster's events show which node got each turn. Without failures, the counts of all
nodes may differ by at most one. Then a follower is killed, and after it the leader. A killed node must get no turn from
the moment when the cluster declares it down. When it is back, every other node must get a turn before it does. The
exit status is 0 if all of this is true.
"""

from __future__ import annotations

import argparse
import json
import random
import signal
import sys
import tempfile
import time
from collections import Counter
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from tests.e2e.processes import Cluster, Node, cluster_in, wait_for

NODES = 5
#: The shortest interval that a job may have.
EVERY = "100ms"
POLL_S = 0.5
#: Number of turns to observe while a node is down.
TURNS_WITHOUT = 12
#: Number of turns to observe after the node is back.
TURNS_AFTER = 2 * NODES

#: An event of the cluster.
Row = dict[str, Any]


@dataclass(slots=True)
class Report:
    """The number of turns per node, and the violations that were found."""

    #: Node -> turns before any node was killed.
    counts: Counter[str] = field(default_factory=Counter)
    #: Number of retries among the turns in `counts`.
    retries: int = 0
    #: One line for each node that was killed.
    losses: list[str] = field(default_factory=list)
    violations: list[str] = field(default_factory=list)

    @property
    def good(self) -> bool:
        return not self.violations

    def __str__(self) -> str:
        counts = ", ".join(f"{name} {count}" for name, count in sorted(self.counts.items()))
        retries = f" ({self.retries} of them retries)" if self.retries else ""
        violations = [f"VIOLATION: {violation}" for violation in self.violations]
        return "\n".join([f"{self.counts.total()} slots{retries}: {counts}", *self.losses, *violations])

    def check_fairness(self, nodes: Sequence[str], turns: Sequence[Row]) -> None:
        """Check the turns of a period without failures."""
        self.counts = Counter(dict.fromkeys(nodes, 0))
        self.counts.update(nodes_with_turns(turns))
        self.retries = sum(row["attempt"] > 1 for row in turns)
        if max(self.counts.values()) - min(self.counts.values()) > 1:
            self.violations.append("the numbers of turns differ by more than one")

    def check_loss(self, victim: str, others: Sequence[str], without: Sequence[str], after: Sequence[str]) -> None:
        """Check which nodes got turns while the victim was down (`without`), and after its restart (`after`)."""
        until = next((n for n, name in enumerate(after) if name not in others), len(after))
        wrong = sum(name not in others for name in without)
        summary = f"{victim} was killed, and got {wrong} of {len(without)} turns while it was down."
        self.losses.append(f"{summary} After its restart, other nodes had a turn first: {' '.join(after[:until])}")
        if wrong:
            self.violations.append(f"{victim} got a turn while it was down")
        if until == len(after):
            self.violations.append(f"{victim} got no turn after it was back")
        if sorted(after[:until]) != sorted(others):
            self.violations.append(f"{victim} did not join at the end of the queue")


def turns_in(events: Sequence[Row]) -> list[Row]:
    return [row for row in events if (row["kind"], row["what"]) == ("run", "assigned")]


def nodes_with_turns(events: Sequence[Row]) -> list[str]:
    """Return the nodes that got the turns, in order."""
    return [row["node"] for row in turns_in(events)]


@dataclass(slots=True)
class TurnsMode:
    """Checks the mode "turns" on one cluster."""

    cluster: Cluster
    rng: random.Random
    report: Report = field(default_factory=Report)
    #: All events in order. The ledger may have another order, because it records each run when the run ends.
    events: list[Row] = field(default_factory=list)

    def run(self, slots: int, losses: int) -> Report:
        wait_for(self._all_are_members, "all nodes to be members")
        self.cluster.add_job({"name": "turns", "mode": "turns", "every": EVERY, "shell": "true", "overlap": "allow"})
        self._read_until(lambda: len(turns_in(self.events)) >= slots)
        self.report.check_fairness([node.name for node in self.cluster.nodes], turns_in(self.events)[:slots])
        for n in range(losses):
            leader = self.cluster.leader()
            if n % 2:
                self._lose(leader, "leader")
            else:
                self._lose(self.rng.choice(self.cluster.others(leader)), "follower")
        failed = [row for row in self.events if row["what"] in ("failed", "lost")]
        self.report.violations += [f"{row['run']} {row['what']}" for row in failed]
        return self.report

    def _all_are_members(self) -> bool:
        rows = self.cluster.request("GET", "/v1/members")["members"]
        return len(rows) == NODES and all(row["open"] for row in rows)

    def _lose(self, victim: Node, role: str) -> None:
        killed = len(self.events)
        victim.kill()
        down = self._member_event("down", victim, killed)
        self._read_until(lambda: len(turns_in(self.events[down:])) >= TURNS_WITHOUT)
        victim.spawn()
        up = self._member_event("up", victim, down)
        self._read_until(lambda: len(turns_in(self.events[up:])) >= TURNS_AFTER)
        self.cluster.wait_ready()
        others = [node.name for node in self.cluster.others(victim)]
        without, after = nodes_with_turns(self.events[down:up]), nodes_with_turns(self.events[up:])
        self.report.check_loss(f"{victim.name} ({role})", others, without, after)

    def _member_event(self, what: str, node: Node, since: int) -> int:
        """Wait for the event `what` ("up" or "down") of this node. Returns its index, which is at least `since`."""

        def indexes() -> list[int]:
            expected = "member", what, node.name
            rows = enumerate(self.events[since:], since)
            return [n for n, row in rows if (row["kind"], row["what"], row["name"]) == expected]

        self._read_until(lambda: bool(indexes()))
        return indexes()[0]

    def _read_until(self, enough: Callable[[], bool]) -> None:
        """Read events until `enough` is true; raise WaitTimedOut if no new event comes."""
        while not enough():
            known = len(self.events)
            time.sleep(POLL_S)
            wait_for(lambda: any(map(self._read, self.cluster.alive_nodes)) and len(self.events) > known, "new events")  # noqa: B023

    def _read(self, node: Node) -> bool:
        """Read the cluster's new events from this node. Returns False if the node did not send all of them."""
        after = f"&from={self.events[-1]['id']}" if self.events else ""
        status, body = node.request("GET", f"/v1/events?kind=run,member&follow=0{after}")
        if status != 200 or not isinstance(body, bytes):
            return False
        rows = [json.loads(line[6:]) for line in body.splitlines() if line.startswith(b"data: ")]
        if any("error" in row for row in rows):
            return False
        self.events += [row for row in rows if "kind" in row]
        return True


def main(arguments: Sequence[str] | None = None) -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--slots", type=int, default=1_000, help="number of slots before the first kill")
    parser.add_argument("--losses", type=int, default=2, help="number of kills: a follower, the leader, and so on")
    parser.add_argument("--seed", type=int, default=1)
    options = parser.parse_args(arguments)
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))  # leaves the `with` block, which ends the nodes
    with (
        tempfile.TemporaryDirectory(prefix="peercron-turns-") as folder,
        cluster_in(Path(folder), size=NODES) as cluster,
    ):
        report = TurnsMode(cluster, random.Random(options.seed)).run(options.slots, options.losses)
    print(report)
    return 0 if report.good else 1


if __name__ == "__main__":
    sys.exit(main())
