"""Copied data directories: a node is started a second time from a copy of its data. One of the two must stop."""

from __future__ import annotations

from collections.abc import Callable

from tests.sim.nodes.cluster import Cluster
from tests.sim.nodes.host import Host

#: The original node or the node with the copied data must stop within this time. It covers the longest lease and an
#: election.
STOPS_S = 40.0
#: After one node has stopped, the other node must stay up for this long.
STAYS_S = 8.0
#: Number of connections that `_break_connections` breaks.
BREAKS = 12
#: Possible delays before the node with the copied data starts, and before a stopped or killed original starts again.
GAPS_S = (0.0, 0.05, 1.0, 6.0)


def copy_of(original: Host) -> Host:
    """Add a host with a copy of this host's data directory to the cluster, and return it. Its node is not started."""
    cluster = original.cluster
    twin = Host(cluster, f"{original.name}b", original.node_name)
    twin.disk.files = {name: bytearray(content) for name, content in original.disk.files.items()}
    twin.disk.synced = {name: len(content) for name, content in twin.disk.files.items()}
    twin.rate, twin.wall_offset_ms = original.rate, original.wall_offset_ms
    cluster.copies |= {original.name, twin.name}
    cluster.hosts[twin.name] = twin
    return twin


class CopiedData:
    """Starts second nodes from copied data directories. Call `copy_one` only while the cluster has no other faults."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster, self._rng, self._time = cluster, cluster.rng, cluster.time

    def copy_one(self) -> None:
        """Start a second node from a copy of a data directory, and check that exactly one of the two stays up."""
        original = self._rng.choice(list(self._cluster.hosts.values()))
        # Never copy the data of a running leader. The copy would lack the writes that this leader acknowledges later.
        # During a partition that outlasts COPY_S, it could help to elect a leader without them. Raft does not tolerate
        # that: see "What the cluster cannot survive" in docs/recovery.md. test_copied_data.py copies a leader.
        ways = [self._stopped, self._killed, *([] if original is self._cluster.leader() else [self._running])]
        begin = self._rng.choice(ways)
        self._cluster.note("data directory copied", original.name, begin.__name__)
        twin = begin(original)
        both = (original, twin)
        if self._rng.random() < 0.5:
            self._break_connections(both)
        self._run_until(lambda: any(host.retired for host in both), STOPS_S)
        self._time.run(STAYS_S)
        left = [host.name for host in both if not host.retired]
        if len(left) != 1:
            who = " and ".join(left) or "none"
            self._cluster.violation(
                "copied",
                f"exactly one of {original.name} and {twin.name} must keep running, but {who} did ({begin.__name__})",
            )
            return
        (gone,) = (host for host in both if host.retired)
        self._run_until(lambda: gone.process is None, STOPS_S)
        del self._cluster.hosts[gone.name]

    def _break_connections(self, both: tuple[Host, Host]) -> None:
        """Break connections to other nodes while the two nodes start, so that requests for a session may get lost."""
        others = [host.name for host in self._cluster.hosts.values() if host not in both]
        for _ in range(BREAKS):
            self._time.run(self._rng.uniform(0.05, 0.5))
            self._cluster.network.reset(self._rng.choice(both).name, self._rng.choice(others))

    def _stopped(self, original: Host) -> Host:
        """Shut the original down, copy its directory, and start both the original and the copy."""
        process = original.process
        assert process is not None
        process.loop.call_soon(lambda: process.loop.create_task(original.stop(process, self._rng.choice(GAPS_S))))
        self._run_until(lambda: original.process is None, STOPS_S)
        return self._start_copy(original)

    def _killed(self, original: Host) -> Host:
        """Kill the original, copy its directory, and start both the original and the copy."""
        original.kill()
        self._time.after(self._rng.choice(GAPS_S), original.start)
        return self._start_copy(original)

    def _running(self, original: Host) -> Host:
        """Copy the directory while the original runs, and start the copy."""
        return self._start_copy(original)

    def _start_copy(self, original: Host) -> Host:
        twin = copy_of(original)
        self._time.after(self._rng.choice(GAPS_S), twin.start)
        return twin

    def _run_until(self, condition: Callable[[], bool], seconds: float) -> None:
        end_s = self._time.now_s + seconds
        while not condition() and self._time.now_s < end_s:
            self._time.run(0.25)
