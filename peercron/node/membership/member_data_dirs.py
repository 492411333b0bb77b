"""Finds the id of each member's data directory in the uncommitted log.

After a restart, a node has only the state of its last snapshot, until a leader says how far the log is committed.
Suppose that the other members have lost their data meanwhile. Then their majority can begin a new log under the same
cluster id. Members compare logs only by index and term, so the node could mistake the new log for its old one.

To prevent this, the node rejects members whose data directory was replaced. For that it needs the id of each member's
old directory. The state may not contain this id yet, so the node also looks for it in the uncommitted log.
"""

from __future__ import annotations

from collections.abc import Iterable

from peercron.consensus.configurations import decode
from peercron.consensus.log_entry import BATCH, CONFIGURATION, Entry
from peercron.core.commands.members import OpenSession
from peercron.core.stored_format import TAGS
from peercron.errors import TooOld
from peercron.formats.wire.codec import UnknownRow, unpack_proposal
from peercron.formats.wire.untyped_msgpack import unpack

#: Every command that opens a session contains these bytes, so log entries without them need not be decoded.
_MARK = TAGS[OpenSession].encode()


def incarnations(entries: Iterable[Entry], recoveries: int) -> dict[str, str]:
    """Return member id -> incarnation, which is the id of the member's data directory.

    The incarnation is taken from the first entry that opens a session of the member. If the entries contain a recovery
    of the cluster, only the sessions after it count.

    Args:
        entries: the log entries that have not been applied to the state yet.
        recoveries: how often the cluster had been recovered before the first of these entries.
    """
    found: dict[str, str] = {}
    for command, _, _ in entries:
        try:
            if command[:1] == CONFIGURATION and (after := decode(command).recoveries) != recoveries:
                recoveries = after
                found.clear()
            elif command[:1] == BATCH and _MARK in command:
                for member, incarnation in _opened(command):
                    found.setdefault(member, incarnation)
        except (TooOld, UnknownRow, ValueError, TypeError):
            continue  # the state machine reports unreadable entries when it applies them
    return found


def _opened(command: bytes) -> Iterable[tuple[str, str]]:
    _, _, payloads = unpack(command[len(BATCH) :])
    opened = (unpack_proposal(payload).command for payload in payloads if _MARK in payload)
    return [(c.info.id, c.info.incarnation) for c in opened if isinstance(c, OpenSession) and c.info.incarnation]
