"""Finds the address of a node that was given no --self."""

from __future__ import annotations

import json
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import NamedTuple

from peercron.first_use import dataclass
from peercron.system.host.machine import machine_identity
from peercron.system.net.address import address_towards, is_local, is_loopback, own_address, split_address


class NoAddress(ValueError):
    """The address is unknown. `can_pass`: DHCP or DNS may yet bring it."""

    def __init__(self, message: str, *, can_pass: bool) -> None:
        super().__init__(message)
        self.can_pass = can_pass


@dataclass(frozen=True, slots=True)
class AddressFinder:
    """`settings.load` describes the fields. Methods may block in the resolver. Those for an address raise NoAddress."""

    local: Callable[[str], bool] = is_local
    towards: Callable[[str], str] = address_towards
    own: Callable[[str], str] = own_address

    def among_peers(self, peers: Sequence[str]) -> str:
        """Return the one of the founders that is this host."""
        here = [peer for peer in peers if self.local(split_address(peer)[0])]
        if len(here) == 1:
            return here[0]
        found = f"several of --peers are this host ({', '.join(here)})" if here else "none of --peers is this host"
        raise NoAddress(f"{found}: give the address of this node with --self HOST:PORT", can_pass=not here)

    def among_replicas(self, names: Sequence[str]) -> str:
        """Return the address of this host, for names in DNS that resolve to all replicas."""
        if found := next(filter(None, map(self.own, names)), ""):
            return found
        reason = f"{', '.join(names)} does not resolve to an address of this host yet"
        raise NoAddress(f"required because {reason}", can_pass=True)

    def towards_members(self, members: Sequence[str], data_dir: Path | None) -> str:
        """Return the address from which this host reaches the members of --join.

        These may be long gone. A node that has joined then keeps its address, or takes the one towards those left.
        """
        found = {self.towards(member) for member in members}
        if len(found) == 1 and "" not in found:
            return found.pop()
        if last := _last_start(data_dir).address:
            if self.local(split_address(last)[0]):
                return last
            if len(found - {""}) == 1:
                return max(found)
        is_one_machine = any(is_loopback(split_address(member)[0]) for member in members)
        message = "cannot be derived from --join; give the HOST:PORT at which other nodes reach this one"
        raise NoAddress(message, can_pass=len(found - {""}) <= 1 and not is_one_machine)

    def own_folder(self, default: Path, address: str) -> Path:
        """Return the default data directory of the node at `address`. A member that has moved keeps its first one."""
        if _last_start(default).address:
            return default
        try:
            starts = {each: _last_start(each) for each in default.parent.iterdir()}
        except OSError:  # the start creates the folder, or says why it cannot
            return default
        found = [each for each, last in starts.items() if last.address == address]
        found = found or [each for each, last in starts.items() if self._has_moved(last, address)]
        return found[0] if len(found) == 1 else default

    def _has_moved(self, last: _Start, address: str) -> bool:
        """Return whether a member has run on this machine and port, at an address that the machine has lost."""
        if not last.machine or last.machine != machine_identity():  # hosts may share a working directory
            return False
        host, port = split_address(last.address)
        return port == split_address(address)[1] and not self.local(host)


def last_address(data_dir: Path) -> str:
    """Return the address at which the member with this directory ran last, or ""."""
    return _last_start(data_dir).address


class _Start(NamedTuple):
    address: str = ""
    #: As from `machine_identity`.
    machine: str = ""


def _last_start(data_dir: Path | None) -> _Start:
    """Return where the member with this directory ran last. Both fields are empty if there is no such member."""
    try:
        identity = json.loads((data_dir / "identity.json").read_bytes()) if data_dir is not None else {}
        split_address(identity["address"])
        machine = identity.get("machine", "").rpartition(" ")[0]  # the last word tells copies of the directory apart
        return _Start(identity["address"], machine) if identity["cluster"] else _Start()
    except (OSError, ValueError, KeyError, TypeError, AttributeError):
        return _Start()
