"""A test network of network namespaces: one host per namespace, connected by a bridge in a namespace of its own.

Faults are applied at the bridge, where the hosts cannot see them. A disconnected host gets no RST and no FIN. Packets
between two hosts can be dropped in one or both directions. The module needs root, a kernel with bridges, veth and
traffic control, and the commands `ip` and `tc` (Debian: iproute2).

The name of each namespace contains the pid of the process that created it. Parallel runs therefore don't collide, and
the next run finds and removes the namespaces of a killed run.
"""

from __future__ import annotations

import ctypes
import os
import secrets
import shutil
import signal
import subprocess
from collections.abc import Iterable, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from functools import cache
from pathlib import Path

#: Debian installs `ip` and `tc` in directories that only root has in PATH.
_PATH = f"{os.environ.get('PATH', os.defpath)}:/usr/sbin:/sbin"
_NAMED = Path("/run/netns")
_PREFIX = "pctest"
_CLONE_NEWNET = 0x40000000
#: Rate limit of a throttled link, per direction. Packets that would wait longer than the latency are dropped.
_THROTTLE = "tbf rate 256kbit burst 4kb latency 300ms"
#: A network device that is never up: packets redirected to it are dropped.
_NOWHERE = "nowhere"
_libc = ctypes.CDLL(None, use_errno=True)


class NetworkUnavailable(Exception):
    """This machine cannot create network namespaces; the message says why."""


@dataclass(frozen=True, slots=True)
class Host:
    """A host in the test network; `number` counts from 1."""

    number: int
    namespace: str

    @property
    def address(self) -> str:
        return f"10.99.0.{self.number}"

    @property
    def mac(self) -> str:
        return f"02:70:63:00:00:{self.number:02x}"

    @property
    def port(self) -> str:
        """The bridge port that the host is connected to."""
        return f"port{self.number}"


#: (sender, receiver) of packets.
Direction = tuple[Host, Host]


class Network:
    """`size` hosts that can reach each other. Raises NetworkUnavailable if the machine cannot create them.

    >>> with Network(3) as network:                                 # doctest: +SKIP
    ...     one, two, three = network.hosts                         # doctest: +SKIP
    ...     network.cut({(one, two)})     # packets from one to two are dropped, those from two to one are not
    """

    def __init__(self, size: int) -> None:
        if reason := unavailable_reason():
            raise NetworkUnavailable(reason)
        remove_stale()
        self._names = f"{_PREFIX}-{os.getpid()}-{started_at(os.getpid())}-{secrets.token_hex(3)}"
        self._switch = f"{self._names}-switch"
        self.hosts = tuple(Host(n, f"{self._names}-h{n}") for n in range(1, size + 1))
        self._cut: frozenset[Direction] = frozenset()
        self._disconnected: frozenset[Host] = frozenset()
        self._throttled: frozenset[Host] = frozenset()
        try:
            self._build()
        except BaseException:
            self.close()
            raise

    def __enter__(self) -> Network:
        return self

    def __exit__(self, *error: object) -> None:
        self.close()

    def _build(self) -> None:
        _ip([f"netns add {self._switch}", *(f"netns add {host.namespace}" for host in self.hosts)])
        _ip(
            [
                "link add name hub type bridge stp_state 0 mcast_snooping 0",
                "link set hub up",
                f"link add name {_NOWHERE} type veth peer name {_NOWHERE}2",
                *(
                    line
                    for host in self.hosts
                    for line in (
                        f"link add name {host.port} type veth peer name eth0 address {host.mac} netns {host.namespace}",
                        f"link set {host.port} master hub up",
                    )
                ),
            ],
            within=self._switch,
        )
        for host in self.hosts:
            # The ARP entries are permanent. Otherwise a cut in one direction would stop ARP, and so all packets.
            neighbours = (
                f"neigh add {other.address} lladdr {other.mac} dev eth0 nud permanent"
                for other in self.hosts
                if other != host
            )
            lines = ["link set lo up", f"addr add {host.address}/24 dev eth0", "link set eth0 up", *neighbours]
            _ip(lines, within=host.namespace)
        _tc([f"qdisc add dev {host.port} clsact" for host in self.hosts], within=self._switch)

    def cut(self, directions: Iterable[Direction]) -> None:
        """From now on, drop packets in these directions, and in no others."""
        expected = frozenset(directions)
        lines = [f"filter del dev {a.port} ingress pref {b.number}" for a, b in self._cut - expected]
        lines += [
            f"filter add dev {a.port} ingress pref {b.number} protocol ip u32 match ip dst {b.address}/32"
            f" action mirred egress redirect dev {_NOWHERE}"
            for a, b in expected - self._cut
        ]
        _tc(lines, within=self._switch)
        self._cut = expected

    def disconnect(self, hosts: Iterable[Host]) -> None:
        """Take the links of these hosts down, and those of all other hosts up."""
        expected = frozenset(hosts)
        lines = [f"link set {host.port} up" for host in self._disconnected - expected]
        lines += [f"link set {host.port} down" for host in expected - self._disconnected]
        _ip(lines, within=self._switch)
        self._disconnected = expected

    def throttle(self, hosts: Iterable[Host]) -> None:
        """From now on, limit the rate of these hosts' links, and of no others. Packets arrive late or are dropped."""
        expected = frozenset(hosts)
        for host, add in [
            *((host, False) for host in self._throttled - expected),
            *((h, True) for h in expected - self._throttled),
        ]:
            for within, device in ((self._switch, host.port), (host.namespace, "eth0")):
                _tc([f"qdisc {'add' if add else 'del'} dev {device} root {_THROTTLE if add else ''}"], within)
        self._throttled = expected

    def heal(self) -> None:
        self.cut(())
        self.disconnect(())
        self.throttle(())

    def close(self) -> None:
        """End all processes in the namespaces, and remove the namespaces."""
        for namespace in (self._switch, *(host.namespace for host in self.hosts)):
            _remove(namespace)


@contextmanager
def named_hosts(names: str) -> Iterator[Network]:
    """Yield a host for each letter. As on Debian, a host's own name is 127.0.1.1 in its /etc/hosts.

    `ip netns exec` shows /etc/netns/NAMESPACE/hosts as /etc/hosts.
    """
    with Network(len(names)) as network, ExitStack() as stack:
        addresses = {name: host.address for host, name in zip(network.hosts, names, strict=True)}
        for host, own in zip(network.hosts, names, strict=True):
            folder = Path("/etc/netns", host.namespace)
            folder.mkdir(parents=True)
            stack.callback(shutil.rmtree, folder)
            known = {"localhost": "127.0.0.1", **addresses, own: "127.0.1.1"}
            (folder / "hosts").write_text("".join(f"{address} {name}\n" for name, address in known.items()))
        yield network


def between(some: Iterable[Host], others: Iterable[Host]) -> set[Direction]:
    """Return both directions between each host of `some` and each host of `others`.

    >>> a, b = Host(1, ""), Host(2, "")
    >>> between([a], [b]) == {(a, b), (b, a)}
    True
    """
    rest = list(others)
    return {direction for a in some for b in rest if a != b for direction in ((a, b), (b, a))}


@contextmanager
def in_namespace(namespace: str) -> Iterator[None]:
    """Move this thread to a namespace for the `with` block. Sockets opened in the block stay in the namespace."""
    with open("/proc/thread-self/ns/net", "rb") as home, (_NAMED / namespace).open("rb") as there:
        _enter(there.fileno())
        try:
            yield
        finally:
            _enter(home.fileno())


def _enter(namespace: int) -> None:
    if _libc.setns(namespace, _CLONE_NEWNET):
        raise OSError(ctypes.get_errno(), "setns")


def namespace_command(namespace: str) -> list[str]:
    """Return the prefix that runs a command in a namespace. `ip` replaces itself with the command, so the pid stays."""
    return [_path_of("ip"), "netns", "exec", namespace]


@cache
def unavailable_reason() -> str:
    """Return why this machine cannot create network namespaces, or an empty string if it can."""
    if os.geteuid() != 0:
        return "needs root to create network namespaces"
    if missing := [name for name in ("ip", "tc") if not shutil.which(name, path=_PATH)]:
        return f"needs {' and '.join(missing)} (Debian: apt-get install iproute2)"
    namespace = f"{_PREFIX}-{os.getpid()}-{started_at(os.getpid())}-{secrets.token_hex(3)}-trial"
    try:
        _ip([f"netns add {namespace}"])
        trial = ["link add name hub type bridge", "link add name a type veth peer name b"]
        _ip(trial, within=namespace)
        action = "action mirred egress redirect dev b"
        _tc(["qdisc add dev a clsact", f"filter add dev a ingress protocol ip u32 match u32 0 0 {action}"], namespace)
        _tc([f"qdisc add dev a root {_THROTTLE}"], namespace)
    except NetworkUnavailable as error:
        return f"cannot create network namespaces with a bridge and filters: {error}"
    finally:
        _remove(namespace)
    return ""


def remove_stale() -> None:
    """Remove the namespaces whose test process has ended, and kill the nodes that still run in them."""
    for path in _NAMED.glob(f"{_PREFIX}-*") if _NAMED.is_dir() else ():
        _, pid, started, *_ = path.name.split("-")
        if started_at(int(pid)) != int(started):
            _remove(path.name)


def _remove(namespace: str) -> None:
    if not (_NAMED / namespace).exists():
        return
    listed = subprocess.run([_path_of("ip"), "netns", "pids", namespace], capture_output=True, text=True, check=False)
    for pid in map(int, listed.stdout.split()):
        if pid != os.getpid():
            _kill(pid)
    subprocess.run([_path_of("ip"), "netns", "delete", namespace], capture_output=True, check=False)


def started_at(pid: int) -> int:
    """Return the start time of a process in ticks since boot, or 0 if it has ended. Pid and start time identify it."""
    try:
        stat = Path(f"/proc/{pid}/stat").read_text(encoding="utf-8")
    except (FileNotFoundError, ProcessLookupError):  # the latter if it ends between opening and reading
        return 0
    return int(stat.rpartition(")")[2].split()[19])


def _kill(pid: int) -> None:
    try:
        os.kill(pid, signal.SIGKILL)
    except ProcessLookupError:  # the process has just ended
        return


def _ip(lines: list[str], within: str = "") -> None:
    _batch("ip", lines, within)


def _tc(lines: list[str], within: str = "") -> None:
    _batch("tc", lines, within)


def _batch(tool: str, lines: list[str], within: str) -> None:
    """Run a tool with one command per line of its standard input; raise NetworkUnavailable with its error output."""
    command = [_path_of(tool), *(["-n", within] if within else []), "-batch", "-"]
    if not lines:
        return
    result = subprocess.run(command, input="\n".join(lines), capture_output=True, text=True, check=False)
    if result.returncode:
        raise NetworkUnavailable(f"{tool}: {' '.join(result.stderr.split())}")


def _path_of(tool: str) -> str:
    return shutil.which(tool, path=_PATH) or tool
