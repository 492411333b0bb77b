"""The test network drops exactly the packets that it must drop, and removes its namespaces."""

from __future__ import annotations

import os
import socket
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.e2e.netns import (
    Host,
    Network,
    between,
    in_namespace,
    namespace_command,
    remove_stale,
    started_at,
    unavailable_reason,
)
from tests.e2e.processes import wait_for

pytestmark = [
    pytest.mark.root,
    pytest.mark.skipif(bool(unavailable_reason()), reason=unavailable_reason()),
]

PORT = 7000
#: A packet that has not arrived after this time was dropped. Others arrive at once, because both hosts are on this
#: machine.
SILENCE_S = 0.1


@pytest.fixture
def network() -> Iterator[Network]:
    with Network(3) as network:
        yield network


class UdpSockets:
    """One UDP socket on each host."""

    def __init__(self, network: Network) -> None:
        self._sockets: dict[Host, socket.socket] = {}
        for host in network.hosts:
            with in_namespace(host.namespace):
                self._sockets[host] = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
            self._sockets[host].bind((host.address, PORT))
            self._sockets[host].settimeout(SILENCE_S)

    def __enter__(self) -> UdpSockets:
        return self

    def __exit__(self, *error: object) -> None:
        for one in self._sockets.values():
            one.close()

    def delivers(self, a: Host, b: Host) -> bool:
        """Return whether a packet from a arrives at b."""
        return self.count(a, b, 1, 1) == 1

    def count(self, a: Host, b: Host, number: int, size: int) -> int:
        """Send `number` packets of `size` bytes from a to b at once, and return how many arrive."""
        for _ in range(number):
            self._sockets[a].sendto(bytes(size), (b.address, PORT))
        return sum(self._arrived(b) for _ in range(number))

    def _arrived(self, b: Host) -> bool:
        try:
            self._sockets[b].recv(10)
        except TimeoutError:
            return False
        return True

    def working_directions(self) -> set[tuple[int, int]]:
        """Return the pairs (sender, receiver) of host numbers between which packets arrive."""
        hosts = list(self._sockets)
        return {(a.number, b.number) for a in hosts for b in hosts if a != b and self.delivers(a, b)}


ALL = {(1, 2), (1, 3), (2, 1), (2, 3), (3, 1), (3, 2)}


def test_only_the_cut_directions_drop_packets(network: Network) -> None:
    one, two, three = network.hosts
    with UdpSockets(network) as sockets:
        assert sockets.working_directions() == ALL
        network.cut({(one, two)})
        assert sockets.working_directions() == ALL - {(1, 2)}
        network.cut(between([three], [one, two]))
        assert sockets.working_directions() == {(1, 2), (2, 1)}
        network.disconnect([one])
        assert sockets.working_directions() == set()
        network.heal()
        wait_for(lambda: sockets.working_directions() == ALL, "all directions to work again")


def test_a_disconnected_host_times_out_instead_of_refusing(network: Network) -> None:
    """A disconnected host behaves like a crashed machine: nothing responds."""
    one, two, _ = network.hosts
    with in_namespace(two.namespace):
        server = socket.create_server((two.address, PORT))
    with in_namespace(one.namespace):
        client = socket.create_connection((two.address, PORT), timeout=SILENCE_S)
    accepted, _ = server.accept()
    network.disconnect([two])
    client.sendall(b"hello")
    with pytest.raises(TimeoutError):
        client.recv(1)
    accepted.settimeout(5)
    network.heal()
    assert accepted.recv(10) == b"hello"
    for one_socket in (server, client, accepted):
        one_socket.close()


def test_a_throttled_link_drops_what_exceeds_its_rate(network: Network) -> None:
    """The test sends 30 kB at once. A throttled link can neither transmit nor buffer that much in either direction."""
    one, two, _ = network.hosts
    with UdpSockets(network) as sockets:
        assert sockets.count(one, two, 30, 1_000) == 30
        for host in (one, two):
            network.throttle([host])
            assert 3 < sockets.count(one, two, 30, 1_000) < 30
        network.heal()
        assert sockets.count(one, two, 30, 1_000) == 30


def test_two_networks_are_isolated(network: Network) -> None:
    with Network(2) as other, UdpSockets(network) as here, UdpSockets(other) as there:
        other.disconnect(other.hosts)
        assert here.working_directions() == ALL
        assert there.working_directions() == set()


def test_closing_a_network_removes_its_namespaces_and_ends_their_processes() -> None:
    with Network(1) as network:
        namespace = network.hosts[0].namespace
        sleeper = subprocess.Popen([*namespace_command(namespace), "sleep", "100"])
        wait_for(lambda: Path(f"/proc/{sleeper.pid}/comm").read_text() == "sleep\n", "the process to run")
    assert sleeper.wait(5) < 0
    assert not Path("/run/netns", namespace).exists()


def test_the_next_run_removes_the_namespaces_of_a_killed_run() -> None:
    program = f"""
import os, sys
sys.path[:0] = {sys.path!r}
from tests.e2e.netns import Network
network = Network(2)
print(*(host.namespace for host in network.hosts), flush=True)
os.kill(os.getpid(), 9)
"""
    result = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=False)
    left = [Path("/run/netns", name) for name in result.stdout.split()]
    assert len(left) == 2, result.stderr
    with Network(1) as mine:
        assert not any(path.exists() for path in left)
        remove_stale()
        assert Path("/run/netns", mine.hosts[0].namespace).exists(), (
            "the process that created this namespace still runs"
        )


def test_an_ended_process_has_no_start_time() -> None:
    assert started_at(os.getpid()) > 0
    assert started_at(2**22 + 1) == 0
