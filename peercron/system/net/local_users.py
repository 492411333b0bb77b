"""Asks the kernel whether the other end of a TCP connection is a process of this user. Linux only."""

from __future__ import annotations

import asyncio
import errno
import os
import socket
import struct
from collections.abc import Iterator
from enum import Enum, auto
from ipaddress import IPv4Address, IPv6Address, ip_address
from pathlib import Path
from typing import Final, NamedTuple

from peercron.system.net.address import host_in_proc

_NETLINK_SOCK_DIAG, _SOCK_DIAG_BY_FAMILY, _NLM_F_REQUEST, _NLMSG_ERROR = 4, 20, 1, 2
_LISTENING: Final = 10
_ALL_BITS: Final = 0xFFFFFFFF
_HEADER: Final = struct.Struct("=IHHII")
#: State, uid and inode in a `struct inet_diag_msg`.
_ANSWER: Final = struct.Struct("=xB62xII")


class Sender(Enum):
    OWN_USER = auto()  # The user of this process, or root.
    OTHER_USER = auto()  # Another user of this host, or a process that has closed its socket already.
    OTHER_HOST = auto()


def trusted_senders(*, with_other_hosts: bool) -> frozenset[Sender]:
    """Return the senders that need no credential."""
    return frozenset({Sender.OWN_USER, Sender.OTHER_HOST} if with_other_hosts else {Sender.OWN_USER})


class _End(NamedTuple):
    host: IPv4Address | IPv6Address
    port: int


class _Socket(NamedTuple):
    state: int
    uid: int
    inode: int


def sender_of(transport: asyncio.BaseTransport | None) -> Sender:
    """Return who is at the other end of a connection. Its first bytes must have arrived.

    Only Linux tells the user, so elsewhere each sender counts as another user.
    """
    names = [transport.get_extra_info(name) if transport is not None else None for name in ("peername", "sockname")]
    if not names[0] or not names[1] or not hasattr(socket, "AF_NETLINK"):
        return Sender.OTHER_USER
    theirs, ours = _end(names[0]), _end(names[1])
    try:
        found = _ask_netlink(theirs, ours)
    except OSError:  # some sandboxes have no netlink
        found = next(_read_tables(theirs, ours), None)
    # Without a connected socket, the kernel answers with one that listens on the same port.
    if found is None or found.state == _LISTENING:
        return Sender.OTHER_USER if theirs.host.is_loopback or theirs.host == ours.host else Sender.OTHER_HOST
    # A closed socket has no inode, and the kernel may show it as root's.
    return Sender.OWN_USER if found.inode and found.uid in (0, os.geteuid()) else Sender.OTHER_USER


def _end(name: tuple[str, int]) -> _End:
    host = ip_address(name[0].partition("%")[0])
    return _End((host.ipv4_mapped or host) if isinstance(host, IPv6Address) else host, name[1])


def _ask_netlink(local: _End, remote: _End) -> _Socket | None:
    """Return the socket with these ends; see sock_diag(7). The kernel answers at once, so this does not block."""
    family = socket.AF_INET if local.host.version == 4 else socket.AF_INET6
    request = struct.pack("=BBxxI", family, socket.IPPROTO_TCP, _ALL_BITS)
    request += struct.pack("!HH16s16s", local.port, remote.port, local.host.packed, remote.host.packed)
    request += struct.pack("=III", 0, _ALL_BITS, _ALL_BITS)
    with socket.socket(socket.AF_NETLINK, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK, _NETLINK_SOCK_DIAG) as kernel:
        kernel.send(_HEADER.pack(_HEADER.size + len(request), _SOCK_DIAG_BY_FAMILY, _NLM_F_REQUEST, 0, 0) + request)
        answer = kernel.recv(4_096)
    if _HEADER.unpack_from(answer)[1] != _NLMSG_ERROR:
        return _Socket(*_ANSWER.unpack_from(answer, _HEADER.size))
    code = -struct.unpack_from("=i", answer, _HEADER.size)[0]
    # A kernel without the module tcp_diag says ENOENT for every socket, also for one that is surely on this host.
    if code == errno.ENOENT and not local.host.is_loopback and local.host != remote.host:
        return None
    raise OSError(code, os.strerror(code))


def _read_tables(local: _End, remote: _End) -> Iterator[_Socket]:
    """Yield the socket with these ends from /proc. This reads all sockets of the host, so it is only the fallback."""
    for table in ("tcp", "tcp6"):
        try:
            lines = Path("/proc/net", table).read_text(encoding="ascii").splitlines()[1:]
        except OSError:
            continue
        for words in map(str.split, lines):
            if words[1].endswith(f":{local.port:04X}") and (_listed(words[1]), _listed(words[2])) == (local, remote):
                yield _Socket(int(words[3], 16), int(words[7]), int(words[9]))


def _listed(text: str) -> _End:
    host, _, port = text.partition(":")
    return _end((str(host_in_proc(host)), int(port, 16)))
