"""Parses and writes addresses (host:port), and derives the default names of nodes from them."""

from __future__ import annotations

import ipaddress
import re
from collections import Counter
from collections.abc import Iterator, Sequence
from functools import lru_cache
from typing import Any

from peercron.first_use import lazy_pattern
from peercron.system.redaction.credentials import shown_address

PORT_MAX = 65_535
#: The default port on which the nodes talk to each other.
PEER_PORT = 7_400
#: A node splits its own address for each run.
ADDRESSES_KEPT = 16
LOOPBACK = "127.0.0.1"
NAME_PATTERN = lazy_pattern(r"[A-Za-z0-9][A-Za-z0-9._-]{0,127}")
_HOST_PATTERN = lazy_pattern(r"[a-z0-9_]([a-z0-9_-]*[a-z0-9_])?(\.[a-z0-9_]([a-z0-9_-]*[a-z0-9_])?)*\.?")
_UNSPECIFIED = ("0.0.0.0", "::")  # noqa: S104 - these addresses are only rejected or replaced


@lru_cache(maxsize=ADDRESSES_KEPT)
def split_address(text: str) -> tuple[str, int]:
    """Split "host:port" or "[IPv6]:port". Return the host in lower case without brackets, and the port.

    Raises ValueError with the reason if the text is not an address.

    >>> split_address("[::1]:7400")
    ('::1', 7400)
    """
    if "@" in text:
        raise ValueError(f"{shown_address(text)!r} is not HOST:PORT: it must have no user or password")
    host, colon, port = text.strip().rpartition(":")
    if not colon or not host:
        raise ValueError(f"{text!r} is not HOST:PORT")
    if not (port.isascii() and port.isdigit() and 0 < int(port) <= PORT_MAX):
        raise ValueError(f"{text!r}: the port must be a number from 1 to {PORT_MAX}")
    return _checked_host(text, host), int(port)


def _checked_host(text: str, host: str) -> str:
    if host.startswith("[") and host.endswith("]"):
        try:
            return str(ipaddress.IPv6Address(host[1:-1]))
        except ValueError:
            raise ValueError(f"{text!r}: the brackets must contain a valid IPv6 address") from None
    if ":" in host:
        raise ValueError(f"{text!r}: an IPv6 address must be in brackets, like [::1]:7400")
    host = host.lower()
    if len(host) > 253 or not _HOST_PATTERN.fullmatch(host):
        raise ValueError(f"{text!r}: {host!r} is not a host name or address")
    return host


def join_address(host: str, port: int) -> str:
    """Return the canonical text of an address. `split_address` reverses it."""
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"


def with_port(text: str, port: int) -> str:
    """Add the port to a host that is given alone. Any other text stays as it is.

    >>> [with_port(each, 7400) for each in ("a", "::1", "[::1]", "a:81", "81")]
    ['a:7400', '[::1]:7400', '[::1]:7400', 'a:81', '81']
    """
    text = text.strip()
    if is_ip_address(text):
        return join_address(text, port)
    return text if not text or text.isdigit() or ":" in text.rpartition("]")[2] else f"{text}:{port}"


def beside(address: str, offset: int) -> str:
    """Return an address on the same host, with a port that is higher by `offset`. An empty address stays empty.

    Raises ValueError if the port is out of range.

    >>> beside("a:7400", 1_000)
    'a:8400'
    """
    if not address:
        return ""
    host, port = split_address(address)
    if port + offset > PORT_MAX:
        raise ValueError(f"the port of {address} plus {offset} is greater than {PORT_MAX}")
    return join_address(host, port + offset)


def is_ip_address(host: str) -> bool:
    """Return whether the host is an IP address and not a name. An IPv6 address must have no brackets.

    >>> is_ip_address("::1"), is_ip_address("localhost")
    (True, False)
    """
    try:
        ipaddress.ip_address(host)
    except ValueError:
        return False
    return True


def is_loopback(host: str) -> bool:
    """Return whether only this machine can reach the host. False for every name except localhost and *.localhost."""
    if host == "localhost" or host.endswith(".localhost"):
        return True
    try:
        return ipaddress.ip_address(host).is_loopback
    except ValueError:
        return False


def is_unspecified(host: str) -> bool:
    """Return whether the host is a wildcard address (0.0.0.0 or ::), which means all addresses of this machine."""
    return host in _UNSPECIFIED


def is_local(host: str) -> bool:
    """Return whether `host` resolves to an address of this machine. May block in the resolver."""
    return any(not _binds_any(family) or _sends_from(family, address) for family, address in _bindable(host))


def is_bindable(host: str) -> bool:
    """Return whether this machine can listen at `host`. With ip_nonlocal_bind, it need not have that address now."""
    return any(_bindable(host))


def _bindable(host: str) -> Iterator[tuple[int, Any]]:
    """Yield the family and the socket address of each address of `host` to which a socket can be bound."""
    import socket

    try:
        found = socket.getaddrinfo(host, 0, type=socket.SOCK_DGRAM)
    except OSError:
        return
    for family, kind, _, _, address in found:
        try:
            with socket.socket(family, kind) as trial:
                trial.bind(address)
        except OSError:
            continue
        yield family, address


def _binds_any(family: int) -> bool:
    """Return whether the kernel lets a socket take the address of another host, as keepalived needs it."""
    import socket

    try:
        with open(f"/proc/sys/net/ipv{6 if family == socket.AF_INET6 else 4}/ip_nonlocal_bind", "rb") as setting:
            return setting.read().strip() != b"0"
    except OSError:
        return False


def _sends_from(family: int, address: Any) -> bool:
    """Return whether the kernel has a route from an address to itself, which only its own addresses have.

    IPv4 refuses a foreign source, and would choose the primary address for a secondary one. IPv6 accepts any source,
    but chooses the target itself if it has that.
    """
    import socket

    try:
        with socket.socket(family, socket.SOCK_DGRAM) as probe:
            if family == socket.AF_INET:
                probe.bind(address)
            probe.connect((address[0], 1, *address[2:]))  # for UDP, this only selects a route and sends nothing
            return is_unspecified(address[0]) or bool(probe.getsockname()[0] == address[0])
    except OSError:
        return False


def source_address(family: int, target: Any) -> str:
    """Return the local IP address from which this host sends packets to the socket address `target`.

    Returns "" if there is no route, or if the target is this host.
    """
    import socket

    with socket.socket(family, socket.SOCK_DGRAM) as probe:
        try:
            probe.connect(target)  # for UDP, this only selects a route and sends nothing
        except OSError:
            return ""
        source: str = probe.getsockname()[0]
    return "" if is_loopback(source) or source == target[0] else source


def address_towards(peer: str) -> str:
    """Return this host's own address on the route to a peer, with the peer's port. May block in the resolver.

    Returns "" if the peer is on this host, if its name does not resolve, or if there is no route to it.
    """
    import socket

    host, port = split_address(peer)
    try:
        found = socket.getaddrinfo(host, port, type=socket.SOCK_DGRAM)
    except OSError:
        return ""
    sources = (source_address(family, target) for family, _, _, _, target in found)
    source = next(filter(None, sources), "")
    return join_address(source, port) if source else ""


def own_address(name: str) -> str:
    """Return the address of this host, with the port of `name` (host:port). May block in the resolver.

    `name` is a DNS name that resolves to the nodes of a cluster. If one of its addresses belongs to this host, return
    that address. Otherwise return the local address from which this host reaches the nodes. Return "" if the name does
    not resolve, or if there is no route to the nodes.
    """
    import socket

    host, port = split_address(name)
    try:
        found = socket.getaddrinfo(host, port, type=socket.SOCK_STREAM)
    except OSError:
        return ""
    own = next((address for *_, (address, *_) in found if is_local(str(address))), "")
    return join_address(str(own), port) if own else address_towards(name)


def peer_names(peers: Sequence[str]) -> dict[str, str]:
    """Map each peer's address to its default name. The name is the host, or host-port if peers share the host.

    >>> peer_names(["a:7400", "b:7400", "b:7401"])
    {'a:7400': 'a', 'b:7400': 'b-7400', 'b:7401': 'b-7401'}
    """
    split = {peer: split_address(peer) for peer in peers}
    shared = Counter(host for host, _ in split.values())
    return {peer: default_name(host, port, with_port=shared[host] > 1) for peer, (host, port) in split.items()}


def default_name(host: str, port: int, *, with_port: bool) -> str:
    """Return the default name of a node: its host, or host-port. Invalid characters are replaced by dashes."""
    text = f"{host}-{port}" if with_port else host
    return re.sub(r"[^A-Za-z0-9._-]", "-", text).lstrip("-._")


def host_in_proc(text: str) -> ipaddress.IPv4Address | ipaddress.IPv6Address:
    """Read an address of /proc/net/tcp. The kernel prints each 32-bit word as a number in the machine's byte order."""
    import struct

    words = [int(text[start : start + 8], 16) for start in range(0, len(text), 8)]
    return ipaddress.ip_address(struct.pack(f"={len(words)}I", *words))
