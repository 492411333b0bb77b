"""Configurations: the lists of members in the log, and the rules for a new list.

A configuration holds the seats of all members: their ids, names, addresses and roles. A member uses the newest
configuration in its log, committed or not. This one is called the acting configuration. If it is removed from the log,
the previous configuration is the acting one again.

Each change adds or removes at most one voter. Before a change, the previous change and an entry of the leader's own
term must be committed. So every majority of the old voters overlaps every majority of the new voters (Raft
dissertation, section 4.1, with the correction of 2015).
"""

from __future__ import annotations

from collections.abc import Iterable

from peercron.consensus.log_entry import CONFIGURATION, Entry
from peercron.core.limits import MEMBERS_MAX
from peercron.core.model.members import Configuration, Role, Seat
from peercron.errors import TooOld
from peercron.formats.wire.codec import UnknownRow, from_plain, to_plain
from peercron.formats.wire.untyped_msgpack import pack, unpack

FORMAT = 1


def encode(configuration: Configuration) -> bytes:
    """Return the configuration as the bytes of a log entry."""
    return CONFIGURATION + pack((FORMAT, to_plain(Configuration, configuration)))


def decode(command: bytes) -> Configuration:
    """Return the configuration in a log entry.

    Raises:
        TooOld: a newer version wrote the entry. This node must stop, because it no longer knows the members.
    """
    version, plain = unpack(command[len(CONFIGURATION) :])
    if version != FORMAT:
        raise TooOld(f"the configuration of the members is of format {version}, but this version reads format {FORMAT}")
    try:
        configuration: Configuration = from_plain(Configuration, plain)
    except UnknownRow as unknown:
        raise TooOld(f"the configuration of the members holds {unknown}, which this version does not know") from None
    return configuration


def founding(configuration: Configuration) -> Entry:
    """Return the first log entry of a new cluster. It is the same on all founders, so they form one cluster."""
    return encode(configuration), 1, 0


class Configurations:
    """The configurations in the log of one member.

    Args:
        index: the log index of `configuration`. After a snapshot, this is the last index that the snapshot covers.
            Without a snapshot, it is 1 for a founder and 0 for a member that joins.
        configuration: the members as of that index.
    """

    def __init__(self, index: int, configuration: Configuration) -> None:
        #: (log index, configuration), oldest first.
        self._known = [(index, configuration)]

    @property
    def acting(self) -> Configuration:
        """The newest configuration, committed or not."""
        return self._known[-1][1]

    @property
    def acting_index(self) -> int:
        return self._known[-1][0]

    def at(self, index: int) -> Configuration:
        """Return the newest configuration at or before a committed log index."""
        return next(c for i, c in reversed(self._known) if i <= index)

    def index_at(self, index: int) -> int:
        """Return the log index of the configuration that `at` returns."""
        return next(i for i, _ in reversed(self._known) if i <= index)

    def append(self, entries: Iterable[Entry]) -> bool:
        """Add the configurations from new log entries. Returns whether the entries held any."""
        found = [(index, decode(command)) for command, index, _ in entries if command[:1] == CONFIGURATION]
        self._known += found
        return bool(found)

    def cut(self, after: int) -> bool:
        """Drop the configurations after an index, because the log was cut there. Returns whether there were any."""
        kept = [known for known in self._known if known[0] <= after]
        assert kept, "the oldest known configuration is committed, so the log must not be cut before it"
        before, self._known = self._known, kept
        return len(kept) < len(before)

    def forget_before(self, index: int) -> None:
        """Drop the configurations that were replaced at or before `index`. The entry at this index must be committed.

        Committed entries are never cut off the log, so the dropped configurations are never needed again.
        """
        first = self.index_at(index)
        self._known = [known for known in self._known if known[0] >= first]


def objection(before: Configuration, seats: tuple[Seat, ...], leader: str) -> str | None:
    """Return why this leader must not change the members from `before` to `seats`, or None if it may."""
    after = Configuration(seats)
    if len(seats) > MEMBERS_MAX:
        return f"a cluster has at most {MEMBERS_MAX} members"
    for what, values in (
        ("id", [seat.id for seat in seats]),
        ("name", [seat.name for seat in seats]),
        ("address", [seat.address for seat in seats]),
    ):
        repeated = next((value for value in values if values.count(value) > 1), None)
        if repeated is not None:
            return f"two members would have the {what} {repeated}"
    if not any(seat.role is Role.VOTER for seat in seats):
        return "the cluster would have no voter that runs jobs"
    if leader not in after.voters:
        return "the leader would lose its vote: transfer the leadership first"
    if len(set(before.voters) ^ set(after.voters)) > 1:
        return "more than one voter would change; change the voters one at a time"
    if demoted := set(before.voters) & set(after.learners):
        # A learner does not campaign. If only the demoted member had the newest entries, nobody could be elected.
        return f"{min(demoted)} would lose its vote but stay a member: remove it, and let it join again"
    return None
