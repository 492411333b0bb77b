"""Chooses the address and the directory of the node, and builds its command line."""

from __future__ import annotations

import errno
import json
import socket
from collections.abc import Container, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from peercron.client.launcher.node_spec import NodeSpec
from peercron.client.node_directory import NodeRecord, reserve_port
from peercron.embedded.peers import HTTP_OFFSET, option_values
from peercron.errors import ConfigError, Problem
from peercron.system.config.fields import FIELDS, Kind, Value
from peercron.system.config.settings import Settings
from peercron.system.host.file_status import exists
from peercron.system.net.address import (
    PEER_PORT,
    beside,
    is_local,
    is_loopback,
    join_address,
    own_address,
    split_address,
    with_port,
)

#: Without `peers`, the node tries this many ports. They stay below the first HTTP port.
PORTS_MAX: Final = HTTP_OFFSET
#: Default settings of an application's node, where they differ from a daemon's. The node waits for its runs within the
#: application's `shutdown_timeout`, so its `stop_wait` is only a minimum.
DEFAULTS: Final = {"log_level": "warning", "stop_wait": "1s"}


@dataclass(frozen=True, slots=True)
class Member:
    """The identity in a node's data directory."""

    id: str
    address: str
    #: Empty: the node has not joined a cluster yet.
    cluster: str


def read_member(directory: Path) -> Member | None:
    """Return None if the directory has no identity, or a damaged one. Its node reports that when it starts."""
    try:
        found = json.loads((directory / "identity.json").read_bytes())
        return Member(found["member"], found["address"], found["cluster"])
    except (OSError, ValueError, KeyError, TypeError):
        return None


def own_addresses(spec: NodeSpec) -> list[str]:
    """Return the addresses in `peers` that belong to this host. May block in the resolver.

    With `expect`, `peers` holds DNS names, not addresses. Then return at most one address: that of this host.
    """
    if spec["expect"]:
        return [address for address in map(own_address, spec["peers"]) if address][:1]
    return [peer for peer in spec["peers"] if is_local(split_address(peer)[0])]


def directory_of(folder: Path, spec: NodeSpec, address: str) -> Path:
    """Return the directory for an address of `peers`. With `expect`, a replica may keep its data at a new address."""
    return folder / (str(split_address(address)[1]) if spec["expect"] else address.replace(":", "-"))


def own_directory(folder: Path, spec: NodeSpec, first: str, last: NodeRecord) -> Path:
    """Return the node's directory. The cluster of one host keeps its data when its ports or its `peers` change."""
    named = directory_of(folder, spec, first)
    if spec["is_one_host"] and last.directory and not exists(named):
        return folder / last.directory if exists(folder / last.directory) else named
    return named


class Ports:
    """The ports that this node has reserved. They are reserved until the process ends."""

    def __init__(self) -> None:
        self._marks: dict[str, socket.socket] = {}

    def reserve(self, address: str) -> bool:
        """Return False if the demo or the node of another application has the address."""
        host, port = split_address(address)
        if address in self._marks or not is_loopback(host):
            return True
        mark = reserve_port(port + HTTP_OFFSET, host)
        if mark is not None:
            self._marks[address] = mark
        return mark is not None

    def release(self, address: str) -> None:
        if (mark := self._marks.pop(address, None)) is not None:
            mark.close()

    def first_free(self, first: str, recorded: str) -> str:
        """Reserve and return the recorded address, or else the first free one. Raises OSError if there is none."""
        host, port = split_address(first)
        candidates = (join_address(host, each) for each in range(port, port + PORTS_MAX))
        for address in (*filter(None, [recorded]), *candidates):
            if self.reserve(address) and can_listen(address) and can_listen(beside(address, HTTP_OFFSET)):
                return address
            self.release(address)
        raise OSError(errno.EADDRINUSE, f"{PORTS_MAX} ports from {first} on are in use; name a free one in peers")


def can_listen(address: str) -> bool:
    """Return whether the port is free."""
    host, port = split_address(address)
    try:
        socket.create_server((host, port), family=socket.AF_INET6 if ":" in host else socket.AF_INET).close()
    except OSError:
        return False
    return True


def command_line(
    spec: NodeSpec, address: str, directory: Path, members_here: Sequence[str], written: Container[str] = ()
) -> list[str]:
    """Return the options of `peercron node` for the node at this address.

    `members_here` has the addresses of the other members that release 0.3.0 has left on this host. `written` has the
    keys of the user's settings, which a default must not override.
    """
    words = ["--data-dir", str(directory), *["--rejoin"] * ("rejoin" not in written)]
    if spec["expect"]:
        words += ["--peers", ",".join(spec["peers"]), "--expect", str(spec["expect"])]
    elif not spec["is_one_host"]:
        words += ["--peers", ",".join(spec["peers"])]
    elif members_here:
        words += ["--join", ",".join(members_here)]
    else:
        words += ["--peers", address]
    # Without `remove_dead_after`, members that never return would pile up.
    for key, value in (DEFAULTS | {"self": address, "remove_dead_after": "5m"}).items():
        if key not in written:
            words += [f"--{key.replace('_', '-')}", value]
    return [*words, *(["--leave-on-terminate"] if spec["leaves"] else []), *spec["options"]]


def own_flags(words: Sequence[str]) -> dict[str, object]:
    """Read a `command_line` that has none of the user's options. The parser of those would cost a node 1.6 MiB.

    >>> own_flags(["--self", "a:1", "--rejoin", "--peers", "a:1,b:1"])
    {'self': 'a:1', 'rejoin': True, 'peers': ('a:1,b:1',)}
    """
    flags: dict[str, object] = {}
    for flag in (rest := iter(words)):
        field = next(each for each in FIELDS if each.flag == flag)
        flags[field.key] = field.kind is Kind.SWITCH or ((next(rest),) if field.kind is Kind.LIST else next(rest))
    return flags


def refuse_open_ports(spec: NodeSpec, written: Mapping[str, Value]) -> None:
    """Raise ConfigError if a setting that may be meant for a daemon, as in peercron's image, leads off loopback."""
    for key, port in (("http", PEER_PORT + HTTP_OFFSET), ("self", PEER_PORT)):
        given = written.get(key)
        if given is None or f"--{key}" in option_values(spec["options"]):
            continue
        with suppress(ValueError):  # reading the settings reports it
            address = with_port(given.value, port)
            is_chosen = address in spec["peers"] if key == "self" else given.origin.startswith("file")
            if given.value and not is_chosen and not is_loopback(split_address(address)[0]):
                advice = f"set it to the empty text, or give --{key} in options if the application needs that"
                raise ConfigError([Problem(given.label, f"would open {address} to other hosts; {advice}")])


def check_founder(spec: NodeSpec, settings: Settings) -> None:
    """Raise ConfigError if --self gives the new node of one host an address at which it cannot found its cluster."""
    address = settings.self_address
    if not spec["is_one_host"] or settings.join or address in settings.peers or read_member(settings.data_dir):
        return
    reason = "peers has only loopback addresses, so the application has one node, at the first of them"
    raise ConfigError([Problem("--self", f"{reason}; leave out this setting, and make {address} the first of peers")])
