"""Keeps the lines of a crontab together on the node that is their old host. That node may have another name."""

from __future__ import annotations

import re
import socket
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass

from peercron.cli.jobs.crontab.reimport import Row, Source, hosts_in_words, is_same_host
from peercron.core.limits import NAME_LENGTH_MAX
from peercron.errors import PeercronError
from peercron.system.net.address import is_ip_address, is_local, is_loopback, split_address


@dataclass(frozen=True, slots=True)
class Placement:
    """The options of an import that say where its jobs run."""

    nodes: tuple[str, ...] = ()
    workers: tuple[str, ...] = ()
    on_all: bool = False
    any_node: bool = False

    @property
    def is_together(self) -> bool:
        """Whether the jobs need `together_on`."""
        return not self.on_all and not self.any_node and len(self.nodes) != 1

    def in_words(self, source: Source, together_on: str, nodes: Sequence[Row] | None) -> str:
        """Say where the jobs run. `nodes` are those of the right kind in the cluster; None: they are not known."""
        kind, named = "worker" if self.workers else "node", ", ".join(self.nodes)
        if self.on_all:
            return f"The jobs run on {f'each of {named}' if named else hosts_in_words(source.host)}."
        if len(self.nodes) == 1:
            return f"The jobs run only on {kind} {named}; if it is lost, no other {kind} takes over."
        if self.any_node:
            return f"Each run starts on any {f'of {named}' if named else kind}, so the jobs share no files."
        if nodes is None:
            where = f"on {together_on}, if that is a {kind}, or else on one other"
        elif together_on in [row["name"] for row in nodes if row["name"] in (self.nodes or [row["name"]])]:
            where = f"on {kind} {together_on}"
        else:
            where = f"on one {kind}, because {together_on} is no eligible {kind}"
        return f"The jobs run together {where}; if it is lost, another {kind} takes over."


def earlier_value(source: Source, kept: Sequence[Row], existing: Sequence[Row]) -> str:
    """Return the `together_on` that earlier imports gave this crontab's jobs, or else others of its host, or ""."""
    of_host = [row for row in existing if source.has_host_of(row.get("owner", ""))]
    for rows in (kept, of_host):
        if values := [row["together_on"] for row in rows if "together_on" in row]:
            return str(max(sorted(set(values)), key=values.count))  # somebody may have edited a single job
    return ""


def node_of_host(host: str, nodes: Sequence[Row] | None, *, is_worker: bool) -> str:
    """Return the name of the node on a host, or else the host's name as a valid name. May block in the resolver.

    `nodes` are the members or the workers of the cluster; None: no cluster has answered.
    """
    is_here = is_same_host(host, socket.gethostname())
    installed = _installed_name(is_worker=is_worker) if is_here else ""
    addresses = {row["name"]: split_address(row["address"])[0] if row.get("address") else "" for row in nodes or ()}
    if installed and (nodes is None or installed in addresses):
        return installed
    found = next(filter(None, _matches(host.lower().strip("[]"), addresses, is_here=is_here)), None)
    return min(found) if found else re.sub(r"[^A-Za-z0-9._]+", "-", host).strip(".-")[:NAME_LENGTH_MAX] or "host"


def _matches(host: str, addresses: Mapping[str, str], *, is_here: bool) -> Iterator[list[str]]:
    """Yield the nodes that each kind of fact names, the most certain first. The resolver is asked last."""
    yield [name for name in addresses if name.lower() == host]
    yield [name for name, address in addresses.items() if address == host]
    numeric = {name: address for name, address in addresses.items() if is_ip_address(address)}
    yield [name for name, address in numeric.items() if is_here and is_local(address)]
    similar = [name for name, address in addresses.items() if is_same_host(host, name) or is_same_host(host, address)]
    yield similar if len(similar) == 1 else []
    named = {name: address for name, address in addresses.items() if address and name not in numeric}
    if is_here:
        yield [name for name, address in named.items() if is_local(address)]
    elif (remote := {name: each for name, each in (numeric | named).items() if not is_loopback(each)}) and (
        own := _resolved(host)
    ):
        yield [name for name, address in remote.items() if own & ({address} if name in numeric else _resolved(address))]


def _resolved(host: str) -> set[str]:
    try:
        return {str(address[0]) for *_, address in socket.getaddrinfo(host, 0, type=socket.SOCK_DGRAM)}
    except (OSError, UnicodeError):
        return set()


def _installed_name(*, is_worker: bool) -> str:
    """Return the name that the service of this host gives its member or its worker, or ""."""
    from peercron.cli.service import host as hosts
    from peercron.cli.service import installed_node
    from peercron.cli.service.unit_files import WORKER, environment, installed_services

    if not is_worker:
        return node.name if (node := installed_node.installed_node()) else ""
    host = hosts.this_host()
    try:
        return environment(host, WORKER).get("PEERCRON_NAME", "") if WORKER in installed_services(host) else ""
    except (OSError, PeercronError):
        return ""
