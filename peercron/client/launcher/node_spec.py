"""The description of the node that a process asks for, and the rule by which it replaces a running node."""

from __future__ import annotations

import hashlib
import json
import os
import sys
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Final, NotRequired, TypedDict

from peercron.clock import SystemClock
from peercron.system.config.fields import CONFIG_VARIABLE, FIELDS
from peercron.system.host import installation
from peercron.version import __version__

if TYPE_CHECKING:
    from packaging.version import Version

#: Variables that a node does not inherit, because its command line has these settings.
OWN_VARIABLES: Final = frozenset(f"PEERCRON_{name}" for name in ("PEERS", "EXPECT", "JOIN", "ROLE", "DATA_DIR"))
#: A node reads these variables only at its start.
_SETTINGS: Final = frozenset(
    {*(field.variable for field in FIELDS), CONFIG_VARIABLE, "PEERCRON_SECRET"}
    | {case(f"{name}_proxy") for name in ("http", "https", "no") for case in (str.lower, str.upper)}
)
_OF_WORKERS: Final = ("PEERCRON_ADDR", "PEERCRON_CACERT", "PEERCRON_TOKEN", "PEERCRON_TOKEN_FILE")
#: A node reads the files of these options only at its start.
_FILES: Final = ("--config", "--secret-file")
#: The folder that contains the package peercron.
INSTALLED_IN: Final = str(Path(__file__).parents[3])


@dataclass(frozen=True, slots=True)
class Peers:
    """The founders of the cluster, or DNS names that resolve to them."""

    addresses: tuple[str, ...]
    #: Number of nodes that start a new cluster together, if `addresses` are DNS names. It is 0 if `addresses` lists the
    #: founders themselves.
    expect: int = 0
    #: True: all addresses are on loopback. The cluster then has one node, at the first address.
    is_one_host: bool = False
    #: False: the addresses are DEFAULT, and the node may take other ports.
    is_given: bool = True


class Identity(TypedDict):
    """The part of a request for a node that each release must understand."""

    version: str
    #: Differs between two requests if a node of the one cannot serve the other.
    digest: str
    #: When the process asked, on the monotonic clock of the host.
    began_s: float


class NodeSpec(TypedDict):
    """The arguments of `Node` that concern the node. The process that starts the node passes them as JSON."""

    identity: Identity
    peers: list[str]
    #: See `Peers`.
    expect: int
    is_one_host: bool
    is_given: bool
    leaves: bool
    #: True: the node is a worker, and the fields about peers mean nothing.
    is_worker: bool
    options: list[str]
    #: True: the node plans no slot and takes no run; see `node_for_calls`.
    only_stores: NotRequired[bool]


def setting_variables() -> list[str]:
    """Return the names of this process's variables that a node would read at its start."""
    return sorted(os.environ.keys() & _SETTINGS - OWN_VARIABLES)


def node_spec(peers: Peers, options: Sequence[str], *, leaves: bool, is_worker: bool = False) -> NodeSpec:
    variables = {name: os.environ[name] for name in setting_variables()}
    if is_worker:
        variables |= {name: os.environ.get(name, "") for name in _OF_WORKERS}
    # A node should not outlive the deployment in which it is installed.
    code = (os.path.realpath(sys.prefix), os.path.realpath(INSTALLED_IN), sys.version, installation.AT_START)
    asked = (peers.addresses, peers.is_given, peers.expect, leaves, list(options), variables, code)
    digest = hashlib.sha256(json.dumps(asked).encode())
    for path in _files(options, os.environ):
        with suppress(OSError):  # the node reports it
            digest.update(Path(path).read_bytes() if os.path.isfile(path) else b"")
    return NodeSpec(
        identity=Identity(version=__version__, digest=digest.hexdigest(), began_s=SystemClock().monotonic()),
        peers=list(peers.addresses),
        expect=peers.expect,
        is_one_host=peers.is_one_host,
        is_given=peers.is_given,
        leaves=leaves,
        is_worker=is_worker,
        options=list(options),
    )


def _files(options: Sequence[str], environ: Mapping[str, str]) -> Iterator[str]:
    words = [part for option in options for part in (option.split("=", 1) if option.startswith("--") else [option])]
    yield from (value for flag, value in zip(words, words[1:], strict=False) if flag in _FILES)  # noqa: RUF007
    yield from filter(None, map(environ.get, (CONFIG_VARIABLE, "PEERCRON_SECRET_FILE")))


def reason_to_replace(running: Identity, asked: Identity) -> str:
    """Return why a process replaces the running node, or "" if it attaches to it.

    `running["began_s"]` is that of the newest process that has asked for this node. Only a newer process replaces it.
    Otherwise the old and the new processes of a deployment would replace each other's nodes for ever.
    """
    theirs, ours = _release(asked["version"]), _release(running["version"])
    if theirs > ours:
        return f"a process has release {asked['version']}"
    if theirs == ours and asked["digest"] != running["digest"] and asked["began_s"] > running["began_s"]:
        return "a new process has other peers, options or PEERCRON_ variables, or another installation of peercron"
    return ""


def _release(version: str) -> Version:
    """Return a key by which releases sort. An invalid version is older than all others."""
    from packaging.version import InvalidVersion, Version  # only a node compares, so an application need not load it

    try:
        return Version(version)
    except InvalidVersion:
        return Version("0.dev0")
