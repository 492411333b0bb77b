"""Lets a node whose data was given up (`peercron recover --from-peers`) join in the place of its old member.

The old member has forgotten its votes and its log, so it must never take part again. The node asks under a new id, and
the cluster removes the old member at its address first.
"""

from __future__ import annotations

from typing import Final

import msgspec

from peercron.core.row_copies import replace
from peercron.errors import ConfigError, Problem
from peercron.node.data_dir.data_dir import DataDir
from peercron.system.config.settings import Settings

#: Name of the file in the data directory that describes the old member. It exists until the node has joined.
PREDECESSOR: Final = "predecessor.json"


class Predecessor(msgspec.Struct, frozen=True):
    """The old member, as far as its data could be read."""

    name: str = ""
    role: str = ""
    #: The addresses of the other members.
    peers: tuple[str, ...] = ()
    #: The cluster corrects this, if it still has the old member; see `inherited_drains`.
    drained: bool = False


def predecessor_text(predecessor: Predecessor) -> str:
    return msgspec.json.encode(predecessor).decode()


def read_predecessor(data_dir: DataDir) -> Predecessor | None:
    """Return the old member, or None if the node replaces none."""
    if (text := data_dir.read_note(PREDECESSOR)) is None:
        return None
    try:
        return msgspec.json.decode(text, type=Predecessor)
    except msgspec.DecodeError:
        return Predecessor()


def as_successor(settings: Settings, data_dir: DataDir) -> Settings:
    """Return settings that make the node join in the place of its old member, if it has yet to do so.

    Raises:
        ConfigError: the node knows no other member.
    """
    if (old := read_predecessor(data_dir)) is None:
        return settings
    if (identity := data_dir.read()) is None or identity.cluster:
        data_dir.remove_note(PREDECESSOR)
        return settings
    if old.name and not settings.name_given:
        settings = replace(settings, name=old.name, name_given=True)
    settings = replace(settings, role=settings.role or old.role, rejoin=True)
    if settings.expect:  # DNS has the other members
        return settings
    known = dict.fromkeys((*settings.join, *old.peers, *settings.peers))  # the old peers may be another cluster now
    if not (others := tuple(address for address in known if address != settings.self_address)):
        what = "this node must get its data from another member, but knows none; give its address instead of --peers"
        raise ConfigError([Problem("--join", what)])
    return replace(settings, peers=(), join=others)
