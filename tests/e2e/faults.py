"""Random network partitions and process faults, and the injector that applies them to a cluster."""

from __future__ import annotations

import signal
from collections.abc import Callable
from dataclasses import dataclass
from itertools import combinations
from random import Random

from tests.e2e.netns import Direction, Host, Network, between
from tests.e2e.processes import Cluster, Node


@dataclass(frozen=True, slots=True)
class Fault:
    """A network fault, a process fault, or both. `kind` groups faults in the report, `name` describes this fault."""

    kind: str
    name: str
    cut: frozenset[Direction] = frozenset()
    disconnected: frozenset[Host] = frozenset()
    throttled: frozenset[Host] = frozenset()
    killed: Node | None = None
    stopped: Node | None = None


#: Creates a fault. The list has the hosts in random order. The last argument is the leader's host, or any host if there
#: is no leader.
FaultFactory = Callable[[Random, list[Host], Host], Fault]


def one_host(_: Random, hosts: list[Host], __: Host) -> Fault:
    return Fault("one host", f"host {hosts[0].number} is disconnected", disconnected=frozenset(hosts[:1]))


def leader_host(_: Random, hosts: list[Host], leader: Host) -> Fault:
    return Fault("leader", f"the leader's host {leader.number} is disconnected", disconnected=frozenset([leader]))


def halves(rng: Random, hosts: list[Host], _: Host) -> Fault:
    size = rng.randint(1, len(hosts) // 2)
    cut = frozenset(between(hosts[:size], hosts[size:]))
    return Fault("halves", f"hosts {numbers(hosts[:size])} are separated from the others", cut=cut)


def no_sending(rng: Random, hosts: list[Host], leader: Host) -> Fault:
    """A host receives everything, but its packets to some or all others are dropped."""
    host = rng.choice([leader, hosts[0]])
    others = [other for other in hosts if other != host][rng.choice([0, 0, 1, 2]) :]
    cut = frozenset((host, other) for other in others)
    return Fault("no sending", f"host {host.number} cannot send to {numbers(others)}", cut=cut)


def no_receiving(rng: Random, hosts: list[Host], leader: Host) -> Fault:
    """A host can send to everyone, but packets from some or all others to it are dropped."""
    host = rng.choice([leader, hosts[0]])
    others = [other for other in hosts if other != host][rng.choice([0, 0, 1, 2]) :]
    cut = frozenset((other, host) for other in others)
    return Fault("no receiving", f"host {host.number} cannot receive from {numbers(others)}", cut=cut)


def bridge(_: Random, hosts: list[Host], __: Host) -> Fault:
    """Two sides that cannot reach each other, and one host that reaches both."""
    middle, half = hosts[0], len(hosts) // 2 + 1
    sides = hosts[1:half], hosts[half:]
    name = f"only host {middle.number} connects {numbers(sides[0])} and {numbers(sides[1])}"
    return Fault("bridge", name, cut=frozenset(between(*sides)))


def ring(_: Random, hosts: list[Host], __: Host) -> Fault:
    """Each host reaches only its two neighbours. With five hosts, each host reaches a majority, but no two hosts reach
    the same majority.
    """
    near = {frozenset(pair) for pair in zip(hosts, [*hosts[1:], hosts[0]], strict=True)}
    cut = {link for a, b in combinations(hosts, 2) if frozenset((a, b)) not in near for link in between([a], [b])}
    return Fault("ring", f"ring of hosts {' '.join(str(host.number) for host in hosts)}", cut=frozenset(cut))


def random_links(rng: Random, hosts: list[Host], _: Host) -> Fault:
    pairs = [pair for pair in combinations(hosts, 2) if rng.random() < 0.4]
    cut = {link for a, b in pairs for link in (between([a], [b]) if rng.random() < 0.7 else {(a, b)})}
    name = f"{len(cut)} of {len(hosts) * (len(hosts) - 1)} directions are cut"
    return Fault("random links", name, cut=frozenset(cut))


def all_links(_: Random, hosts: list[Host], __: Host) -> Fault:
    return Fault("all links", "no host reaches another", cut=frozenset(between(hosts, hosts)))


def slow_links(rng: Random, hosts: list[Host], leader: Host) -> Fault:
    """No partition: packets of some hosts arrive late or are dropped."""
    slow = frozenset([leader, *hosts[:2]] if rng.random() < 0.5 else hosts[:1])
    return Fault("slow links", f"the links of hosts {numbers(list(slow))} are throttled", throttled=slow)


NETWORK_FAULTS: tuple[FaultFactory, ...] = (
    one_host,
    leader_host,
    halves,
    no_sending,
    no_receiving,
    bridge,
    ring,
    random_links,
    all_links,
    slow_links,
)


@dataclass(slots=True)
class FaultInjector:
    """Chooses random faults and applies them. At most one process is down at a time."""

    cluster: Cluster
    network: Network
    random: Random
    kills: bool = False
    stops: bool = False

    def next(self) -> Fault:
        """Choose the next fault. A process fault comes with a partition in half of the cases."""
        leader = self._leader()
        factories = [
            *NETWORK_FAULTS,
            *([self._killed] if self.kills else []),
            *([self._stopped] if self.stops else []),
        ]
        hosts = list(self.network.hosts[: self.cluster.size])
        self.random.shuffle(hosts)
        return self.random.choice(factories)(self.random, hosts, leader)

    def begin(self, fault: Fault) -> None:
        self.network.cut(fault.cut)
        self.network.disconnect(fault.disconnected)
        self.network.throttle(fault.throttled)
        if fault.killed:
            fault.killed.kill()
        if fault.stopped:
            fault.stopped.signal(signal.SIGSTOP)

    def end(self, fault: Fault) -> None:
        """Restart the node that was killed, or continue the node that was stopped. Repair the whole network."""
        self.network.heal()
        if fault.killed:
            fault.killed.spawn()
        if fault.stopped:
            fault.stopped.signal(signal.SIGCONT)

    def _leader(self) -> Host:
        """Return the host of the node that most nodes name as leader, or the first host if none is named."""
        named = [node.status().get("leader") for node in self.cluster.alive_nodes]
        leader = max(sorted({name for name in named if name}), key=named.count, default="")
        found = [node for node in self.cluster.nodes if node.name == leader] or [self.cluster.nodes[0]]
        return self._host(found[0])

    def _host(self, node: Node) -> Host:
        return next(host for host in self.network.hosts if host.namespace == node.namespace)

    def _node(self, host: Host) -> Node:
        return next(node for node in self.cluster.nodes if node.namespace == host.namespace)

    def _killed(self, rng: Random, hosts: list[Host], leader: Host) -> Fault:
        node = self._node(rng.choice([leader, hosts[0]]))
        return Fault("kill", f"{node.name} is killed", killed=node, cut=self._partition(rng, hosts, leader))

    def _stopped(self, rng: Random, hosts: list[Host], leader: Host) -> Fault:
        node = self._node(rng.choice([leader, hosts[0]]))
        return Fault("stop", f"{node.name} is stopped", stopped=node, cut=self._partition(rng, hosts, leader))

    def _partition(self, rng: Random, hosts: list[Host], leader: Host) -> frozenset[Direction]:
        """Return a random partition to combine with a process fault. In half of the cases it is empty."""
        return random_links(rng, hosts, leader).cut if rng.random() < 0.5 else frozenset()


def numbers(hosts: list[Host]) -> str:
    return " ".join(str(host.number) for host in sorted(hosts, key=lambda host: host.number))
