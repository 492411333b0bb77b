"""Measures how fast a cluster with a witness continues after it loses a node or a whole site.

    python -m tests.e2e.site_loss --rounds 3

Each member of a cluster of two nodes and a witness is killed, stopped and cut off. In a cluster of two sites with two
nodes each and a witness elsewhere, the site with the leader and the site without the leader are cut off in turn.
(Cutting off needs root, for network namespaces.) The program measures the time from the fault until every survivor has
acknowledged a new write, and until a job has started on a survivor. The exit status is 0 if no time is longer than one
second.
"""

from __future__ import annotations

import argparse
import signal
import sys
import tempfile
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path

from tests.e2e.ledger_checker import read_recorder_log
from tests.e2e.netns import Host, Network, between, unavailable_reason
from tests.e2e.processes import Cluster, Node, running, wait_for
from tests.e2e.soak import recorder_command

#: After a fault, each survivor must acknowledge a write within this time, and one of them must start the job. Otherwise
#: the exit status is 1.
TAKEOVER_MAX_S = 1.0
#: The program waits this long for the writes, and then as long for the start of the job. After that it aborts.
TIMEOUT_S = 15.0
RETRY_DELAY_S = 0.01
#: Interval and run time of the job.
EVERY_MS, RUN_S = 100, 0.02
FAULTS = ("killed", "stopped", "cut off")


@dataclass(frozen=True, slots=True)
class Outage:
    """The times that the survivors needed, in seconds since the fault."""

    what: str
    #: Survivor -> time until it acknowledged a write that was sent after the fault.
    writes_s: dict[str, float]
    #: Time until a job started on a survivor.
    job_s: float

    @property
    def longest_s(self) -> float:
        return max(self.job_s, *self.writes_s.values())

    def __str__(self) -> str:
        writes = ", ".join(f"{name} {seconds * 1e3:.0f} ms" for name, seconds in self.writes_s.items())
        return f"{self.what:<44} first write: {writes}; first job: {self.job_s * 1e3:.0f} ms"


@dataclass(slots=True)
class ClusterWithWitness:
    """A running cluster with a witness and a frequent job, and the faults that can be applied to it."""

    cluster: Cluster
    network: Network | None
    voters: list[Node] = field(init=False)

    def __post_init__(self) -> None:
        wait_for(lambda: list(self._roles().values()).count("witness") == 1, "the last node to become a witness")
        roles = self._roles()
        self.voters = [node for node in self.cluster.nodes if roles[node.name] == "voter"]
        command = recorder_command(self.cluster.folder, RUN_S)
        self.cluster.add_job({"name": "tick", "every": f"{EVERY_MS}ms", "command": command, "overlap": "allow"})
        wait_for(lambda: len(self._starts()) > 5, "jobs to run")

    def _roles(self) -> dict[str, str]:
        return {row["name"]: row["role"] for row in self.cluster.leader().status().get("members", ())}

    def node_with_role(self, role: str) -> Node:
        """Return the `leader`, the `other` voter, or the `witness`."""
        if role == "witness":
            return next(node for node in self.cluster.nodes if node not in self.voters)
        leader = wait_for(self._voting_leader, "a leader that is no witness")
        assert isinstance(leader, Node)
        return leader if role == "leader" else next(node for node in self.voters if node is not leader)

    def measure_outage(self, victims: Sequence[Node], fault: str, what: str) -> Outage:
        """Apply the fault to all victims at once, measure the outage, and repair everything."""
        survivors = [node for node in self.cluster.nodes if node not in victims]
        self._begin(victims, fault)
        begun_s = time.monotonic()
        try:
            writes_s = self._first_writes(survivors, begun_s)
            names = {node.name for node in survivors}
            starts = wait_for(lambda: self._starts(begun_s, names), "a job on a survivor", TIMEOUT_S)
            return Outage(what, writes_s, min(starts) - begun_s)
        finally:
            self._end(victims, fault)
            self.cluster.wait_ready()

    def _begin(self, victims: Sequence[Node], fault: str) -> None:
        if fault == "cut off":
            assert self.network is not None
            hosts = [self._host(node) for node in victims]
            self.network.cut(between(hosts, [host for host in self.network.hosts if host not in hosts]))
        for node in victims:
            if fault == "killed":
                node.signal(signal.SIGKILL)
            elif fault == "stopped":
                node.signal(signal.SIGSTOP)

    def _end(self, victims: Sequence[Node], fault: str) -> None:
        if self.network is not None:
            self.network.heal()
        for node in victims:
            if fault == "killed":
                node.kill()
                node.spawn()
            elif fault == "stopped":
                node.signal(signal.SIGCONT)

    def _first_writes(self, survivors: Sequence[Node], begun_s: float) -> dict[str, float]:
        """Repeat a write at each survivor until it succeeds, in parallel. Returns node -> seconds since the fault."""
        done_s: dict[str, float] = {}

        def write(node: Node) -> None:
            connection = node.http_client(TIMEOUT_S)
            while node.name not in done_s and time.monotonic() < begun_s + TIMEOUT_S:
                if connection.request("PUT", f"/v1/state/sites/{node.name}", b"x").ok:
                    done_s[node.name] = time.monotonic() - begun_s
                else:
                    time.sleep(RETRY_DELAY_S)
            connection.close()

        threads = [threading.Thread(target=write, args=(node,)) for node in survivors]
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join()
        assert len(done_s) == len(survivors), f"only {sorted(done_s)} accepted a write within {TIMEOUT_S:g} s"
        return dict(sorted(done_s.items()))

    def _starts(self, after_s: float = 0.0, nodes: set[str] | None = None) -> list[float]:
        """Return the start times of attempts, in seconds of CLOCK_MONOTONIC."""
        lines = read_recorder_log(self.cluster.folder / "attempts.log")
        starts = [line for line in lines if line.event == "start" and (nodes is None or line.node in nodes)]
        return [line.at_ns / 1e9 for line in starts if line.at_ns / 1e9 > after_s]

    def _voting_leader(self) -> Node | None:
        leader = self.cluster.leader()
        return leader if leader in self.voters else None

    def _host(self, node: Node) -> Host:
        assert self.network is not None
        return next(host for host in self.network.hosts if host.namespace == node.namespace)


@contextmanager
def cluster_with_witness(folder: Path, size: int, *, namespaces: bool) -> Iterator[ClusterWithWitness]:
    """Run a cluster whose last member is a witness, optionally with one network namespace per node."""
    network = Network(size) if namespaces else None
    try:
        with running(Cluster(folder, size, own_flags={size - 1: ("--role", "witness")}, network=network)) as cluster:
            yield ClusterWithWitness(cluster, network)
    finally:
        if network is not None:
            network.close()


def lose_each_member(folder: Path, fault: str, rounds: int = 1) -> Iterator[Outage]:
    """Let a cluster of two nodes and a witness lose each member in turn."""
    with cluster_with_witness(folder, 3, namespaces=fault == "cut off") as three:
        for _ in range(rounds):
            for role in ("leader", "other", "witness"):
                victim = three.node_with_role(role)
                yield three.measure_outage([victim], fault, f"{victim.name} ({role}) is {fault}")


def lose_each_site(folder: Path, rounds: int = 1) -> Iterator[Outage]:
    """Cut off the site with the leader, the same site again (now without the leader), and then the other site.

    Each site has two nodes. While the first site is cut off, the other site elects a leader.
    """
    with cluster_with_witness(folder, 5, namespaces=True) as five:
        for _ in range(rounds):
            for which in ("with the leader", "without the leader", "with the leader"):
                leader = five.node_with_role("leader")
                sites = (five.voters[:2], five.voters[2:])
                site = next(site for site in sites if (leader in site) == (which == "with the leader"))
                names = " and ".join(node.name for node in site)
                yield five.measure_outage(site, "cut off", f"the site {which} ({names}) is cut off")


def main(arguments: list[str]) -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--rounds", type=int, default=3, help="how often each fault occurs")
    options = parser.parse_args(arguments)
    folder = Path(tempfile.mkdtemp(prefix="peercron-sites-"))
    trials: list[Callable[[Path], Iterator[Outage]]] = [
        lambda path, fault=fault: lose_each_member(path, fault, options.rounds)  # type: ignore[misc]
        for fault in FAULTS
        if fault != "cut off" or not unavailable_reason()
    ]
    if not unavailable_reason():
        trials.append(lambda path: lose_each_site(path, options.rounds))
    outages = []
    for number, trial in enumerate(trials):
        (folder / str(number)).mkdir()
        for outage in trial(folder / str(number)):
            print(outage, flush=True)
            outages.append(outage)
    if reason := unavailable_reason():
        print(f"SKIPPED: all faults that cut nodes off: {reason}")
    longest_s = max(outage.longest_s for outage in outages)
    print(f"{len(outages)} faults; the survivors continued within {longest_s * 1e3:.0f} ms")
    return 0 if longest_s <= TAKEOVER_MAX_S else 1


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
