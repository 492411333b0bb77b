"""Reads what is left of a log that a node refuses to start from. It changes no segment and no snapshot."""

from __future__ import annotations

import errno
from collections.abc import Iterator
from contextlib import suppress
from typing import Any, Final

from peercron.consensus.configurations import decode
from peercron.consensus.file_operations import Disk
from peercron.consensus.journal import CUT, ENTRY, SEGMENT, TERM
from peercron.consensus.journal_frames import HEADER, MAGIC, frame_at
from peercron.consensus.log_entry import CONFIGURATION, NO_OP, Entry
from peercron.consensus.snapshot_store import SnapshotDamaged, SnapshotInfo, SnapshotStore, split_header
from peercron.core.model.members import Configuration, Seat
from peercron.errors import TooOld
from peercron.first_use import dataclass
from peercron.formats.wire.codec import to_plain
from peercron.formats.wire.untyped_msgpack import pack, unpack

#: Replaces the no-op command of a segment's first entry, because that no-op may be only a placeholder for the last
#: entry of a snapshot.
_UNKNOWN: Final = b""


@dataclass(frozen=True, slots=True)
class IntactPart:
    """A snapshot, and the entries that follow it without a gap. Without a snapshot, they begin with the first one."""

    snapshot: SnapshotInfo | None
    entries: tuple[Entry, ...]

    @property
    def last_index(self) -> int:
        return self.entries[-1][1] if self.entries else self.snapshot.index if self.snapshot else 0


class DamagedLog:
    """The readable frames and the intact snapshots on a disk.

    Args:
        disk: where the segments and the snapshots are.
        first_entry: the first entry of a founder's log, which can be made again. None: it is unknown.
    """

    def __init__(self, disk: Disk, first_entry: Entry | None = None) -> None:
        self._disk, self.store = disk, SnapshotStore(disk)
        #: The readable entries in the order of their writing. An unreadable frame ends a chain.
        self._chains: list[list[Entry]] = [[first_entry] if first_entry else [], []]
        #: The highest term that the journal names.
        self._term = 0
        #: True: entries may have followed the last readable one.
        self.has_unreadable_end = True
        for name in disk.names():
            if name.startswith("wal-") and name.endswith(".log"):
                self._read_segment(name)
        self._chains = [chain for chain in self._chains if chain]
        self._snapshots = self.store.all()
        self._intact = [info for info in self._snapshots if self._is_intact(info)]

    @property
    def last_index(self) -> int:
        """The highest index of which there is a trace."""
        return max((*(chain[-1][1] for chain in self._chains), *(info.index for info in self._snapshots)), default=0)

    @property
    def term(self) -> int:
        """The highest term of which there is a trace."""
        return max((self._term, *(chain[-1][2] for chain in self._chains), *(info.term for info in self._snapshots)))

    def entries_after(self, index: int) -> list[Entry]:
        """Return the readable entries after an index, each once. There may be gaps between them."""
        found = {entry[1]: entry for chain in self._chains for entry in chain if entry[1] > index}
        return [found[each] for each in sorted(found)]

    def configuration(self) -> tuple[int, Configuration] | None:
        """Return the newest readable configuration with its index."""
        entries = self.entries_after(0)
        found = [(index, decode(command)) for command, index, _ in entries if command[:1] == CONFIGURATION]
        found += [(info.index, each) for info in self._snapshots if (each := self._configuration_of(info))]
        return max(found, key=lambda each: each[0], default=None)

    def intact_part(self, *, was_alone: bool) -> IntactPart | None:
        """Return the longest beginning of the log that is intact, or None if there is none.

        `was_alone`: no other leader can have replaced entries. Otherwise an unreadable frame may have cut the log, so
        the entries before and after it may not belong together.
        """
        parts = [
            IntactPart(info, self._following(info.index, info.term, joins_chains=was_alone)) for info in self._intact
        ]
        starts = [chain[0] for chain in self._chains if chain[0][1] == 1 and chain[0][0][:1] == CONFIGURATION]
        if starts and (following := self._following(1, 0, joins_chains=was_alone)):
            parts.append(IntactPart(None, (starts[-1], *following)))
        return max(parts, key=lambda part: part.last_index, default=None)

    def _following(self, index: int, term: int, *, joins_chains: bool) -> tuple[Entry, ...]:
        entries: list[Entry] = []
        while more := max((_after(chain, index, term) for chain in self._chains), key=len, default=[]):
            entries += more
            _, index, term = more[-1]
            if not joins_chains:
                break
        return tuple(entries)

    def _configuration_of(self, info: SnapshotInfo) -> Configuration | None:
        """Return the configuration in a snapshot's header, or None if the header is unreadable or cannot be trusted.

        The header of a damaged snapshot is trusted only if each of its seats also occurs in the snapshot's state.
        """
        with suppress(SnapshotDamaged, OSError, TooOld, ValueError, TypeError, LookupError):
            header, state = split_header(self.store.contents(info))
            configuration = decode(header)
            if info in self._intact:
                return configuration
            raw = b"".join(state)
            if configuration.seats and all(pack(to_plain(Seat, seat)) in raw for seat in configuration.seats):
                return configuration
        return None

    def _is_intact(self, info: SnapshotInfo) -> bool:
        try:
            self.store.verify(info)
        except SnapshotDamaged:
            return False
        except OSError as error:
            if error.errno != errno.EIO:
                raise
            return False
        return True

    def _read_segment(self, name: str) -> None:
        self.has_unreadable_end = True
        for payload in _frames(self._disk.read(name)):
            self.has_unreadable_end = payload is None
            if payload is None:
                self._chains.append([])
                continue
            for record in unpack(payload):
                self._take(record)

    def _take(self, record: tuple[Any, ...]) -> None:
        kind, chain = record[0], self._chains[-1]
        if kind == ENTRY:
            _, index, term, command = record
            if chain and chain[-1][1] + 1 != index:
                self._chains.append([])
            self._chains[-1].append((command, index, term))
        elif kind == CUT:
            for each in self._chains:
                del each[max(0, record[1] - each[0][1]) if each else 0 :]
        elif kind == TERM:
            self._term = max(self._term, record[1])
        elif kind == SEGMENT:
            _, _, index, term, command, current_term, *_ = record
            self._term = max(self._term, current_term)
            if _term_at(chain, index) == term:
                del chain[index - chain[0][1] + 1 :]
            else:
                self._chains.append([(_UNKNOWN if command == NO_OP else command, index, term)])


def _frames(raw: bytes) -> Iterator[bytes | None]:
    """Return the payloads of a segment, and None for each unreadable place."""
    offset = 0
    while 0 <= offset < len(raw):
        yield (payload := frame_at(raw, offset))
        offset = raw.find(MAGIC, offset + 1) if payload is None else offset + HEADER.size + len(payload)


def _term_at(chain: list[Entry], index: int) -> int | None:
    return chain[index - chain[0][1]][2] if chain and chain[0][1] <= index <= chain[-1][1] else None


def _after(chain: list[Entry], index: int, term: int) -> list[Entry]:
    """Return the entries of a chain that continue a log which ends at this index and term."""
    if chain[0][1] == index + 1:
        return chain if chain[0][2] >= term and chain[0][0] != _UNKNOWN else []
    return chain[index + 1 - chain[0][1] :] if _term_at(chain, index) == term else []
