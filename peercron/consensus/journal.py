"""Journal: term, vote and log entries on disk, with the methods that pysyncobj calls on a log.

A segment is a file of frames. A frame consists of magic, length, CRC-32 and a msgpack array of records. `flush`
writes one frame, and waits until the disk has it. So only the last frame can be torn:

- A bad frame with no good frame after it is a torn tail. The journal cuts it off and reports it.
- A bad frame with a good frame after it is damage. The node stops, because a cut would lose acknowledged entries.

Each snapshot begins a new segment, which repeats the part of the log that is still needed. So the older segments can be
removed as soon as the snapshot is durable, and nothing is rewritten in place.

With --durability memory, `flush` waits for the disk only if it writes a term, a vote, a cut or a configuration. A power
failure can then tear any later frame. The file UNSYNCED_MARK tells the next start to cut the journal there.

The checksum is the CRC-32 of zlib, because CRC-32C would need another package.
"""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from typing import Any, Final, overload

import msgpack

from peercron.consensus.file_operations import Disk
from peercron.consensus.journal_frames import (
    HEADER,
    MAGIC,
    frame,
    frame_at,
    has_flipped_bit,
    has_frame_after,
    split_records,
)
from peercron.consensus.log_entry import CONFIGURATION, NO_OP, Entry
from peercron.errors import TooOld
from peercron.system.host.machine import boot_id

FORMAT: Final = 2
#: Each snapshot begins a new segment. The last entries that the snapshot covers are copied into this segment, for
#: followers that lag a little. This is the maximum number of such entries.
TAIL_ENTRIES_MAX: Final = 2_000
#: Once the copied entries (see TAIL_ENTRIES_MAX) add up to this many bytes, no more are copied.
TAIL_BYTES_MAX: Final = 1 << 20
#: Name of a file that marks the journal as incomplete. It is created before a partly written last frame is cut off, and
#: removed once the journal itself holds an INCOMPLETE record.
INCOMPLETE_MARK: Final = "wal-in-doubt"
#: Name of a file that exists while the newest segment may end with unsynced frames. It has the id of the boot.
UNSYNCED_MARK: Final = "unsynced"
#: The newest segment is copied in parts of this many bytes when the journal is opened.
COPIED_AT_ONCE: Final = 1 << 20

#: The kinds of records. The first field of a record is its kind.
SEGMENT, ENTRY, CUT, TERM, INCOMPLETE = range(5)


class JournalDamaged(Exception):
    """The journal is unreadable. `peercron recover` replaces it."""


class Journal:
    """The durable log of one member. Changes are collected as records, and `flush` makes them durable.

    Args:
        disk: where the segments are.
        first_entry: the first entry of a new log: the configuration for a founder, BLANK for a member that joins.
        tail_entries: maximum number of entries that stay in the log although a snapshot covers them.
        durable: False if the `sync` of the disk does not wait for appended frames.
        is_alone: no other member may have the entries. A flipped bit in the last frame is then damage, not a torn tail.

    Raises:
        JournalDamaged: a frame is unreadable and is not a torn tail, or entries are missing.
        TooOld: a newer version wrote the journal.
    """

    def __init__(
        self,
        disk: Disk,
        first_entry: Entry = (NO_OP, 1, 0),
        *,
        tail_entries: int = TAIL_ENTRIES_MAX,
        durable: bool = True,
        is_alone: bool = False,
    ) -> None:
        self._disk, self._first_entry, self._durable = disk, first_entry, durable
        self._tail_entries, self._is_alone = tail_entries, is_alone
        self._entries: list[Entry] = []
        self._pending: list[tuple[Any, ...]] = []
        self._term = 0
        self._vote: str | None = None
        self._commit = first_entry[1]
        self._segments: list[str] = []
        self._segment_base = 1
        #: Size of the torn tail that was cut off when the journal was opened; 0 if there was none.
        self.cut_bytes = 0
        #: True: publishing a segment has failed. The disk may have it, and a restart would then ignore later writes.
        self.has_failed_to_publish = False
        #: True: this member may have forgotten a vote, or an entry that it had acknowledged. Either a torn tail was cut
        #: off, or the disk had no journal and may have been wiped. The flag is cleared when this member has caught up
        #: with a leader, or has become the leader.
        self.incomplete = False
        #: Size of the newest segment in bytes. It decides when a snapshot is due.
        self.bytes = 0
        #: True: the previous process did not sync all frames. And: the machine has restarted since then.
        self._was_unsynced = self._has_rebooted = False
        self._recover()
        self._is_marked = not durable
        if self._is_marked:
            self._create_mark(UNSYNCED_MARK, boot_id().encode())
        elif UNSYNCED_MARK in disk.names():
            disk.remove(UNSYNCED_MARK)

    # Methods that pysyncobj calls, under the names that it expects.

    def add(self, command: bytes, idx: int, term: int) -> None:
        if self._entries:
            assert idx == self._entries[-1][1] + 1, f"entry {idx} after {self._entries[-1][1]}"
        self._entries.append((command, idx, term))
        self._pending.append((ENTRY, idx, term, command))

    def deleteEntriesFrom(self, position: int) -> None:  # noqa: N802 - pysyncobj's name
        cut = self._entries[position][1]
        assert cut > self._commit, f"entry {cut} is committed (commit index {self._commit})"
        del self._entries[position:]
        self._pending.append((CUT, cut))

    def deleteEntriesTo(self, position: int) -> None:  # noqa: N802
        raise AssertionError("pysyncobj must not compact the log; see begin_segment")

    def clear(self) -> None:
        raise AssertionError("pysyncobj must not clear the log; see begin_segment")

    @overload
    def __getitem__(self, item: int) -> Entry: ...
    @overload
    def __getitem__(self, item: slice) -> list[Entry]: ...
    def __getitem__(self, item: int | slice) -> Entry | list[Entry]:
        return self._entries[item]

    def __len__(self) -> int:
        return len(self._entries)

    def _destroy(self) -> None:
        self._disk.close()

    def setRaftCommitIndex(self, index: int) -> None:  # noqa: N802
        # The commit index is not written to the disk, because a member learns it again after a restart.
        self._commit = index

    def getRaftCommitIndex(self) -> int:  # noqa: N802
        return self._commit

    def setCurrentTerm(self, term: int, vote: str | None) -> None:  # noqa: N802
        if (term, vote) != (self._term, self._vote):
            self._term, self._vote = term, vote
            self._pending.append((TERM, term, vote))

    def getCurrentTerm(self) -> int:  # noqa: N802
        return self._term

    def getVotedForNodeId(self) -> str | None:  # noqa: N802
        return self._vote

    def onOneSecondTimer(self) -> None:  # noqa: N802
        """Do nothing: `flush` writes all records."""

    # Called by the replica.

    @property
    def base(self) -> tuple[int, int]:
        """Index and term of the first entry in memory. A snapshot covers all entries before it."""
        return self._entries[0][1], self._entries[0][2]

    @property
    def last(self) -> tuple[int, int]:
        """Index and term of the last entry."""
        return self._entries[-1][1], self._entries[-1][2]

    @property
    def dirty(self) -> bool:
        """True: there are records to flush."""
        return bool(self._pending)

    def term_at(self, index: int) -> int | None:
        """Return the term of the entry at `index`; None if the log does not hold it."""
        position = index - self._entries[0][1]
        return self._entries[position][2] if 0 <= position < len(self._entries) else None

    def mark_complete(self) -> None:
        """Clear `incomplete`, because this member has caught up with a leader or has become the leader.

        In both cases, its log again holds every committed entry that it had lost.
        """
        if self.incomplete:
            self.incomplete = False
            self._pending.append((INCOMPLETE, False))

    def flush(self) -> None:
        """Write the collected records as one frame, and wait until the disk has it.

        Raises:
            OSError: the records may be lost. The caller must stop the node.
        """
        if self._pending:
            name = self._segments[-1]
            try:
                self._append(name, self._pending)
            except OSError:
                # Remove the partly written frame. It was never acknowledged, but a restart would take it for a torn
                # tail and assume that acknowledged entries may be lost.
                with suppress(OSError):
                    self._disk.truncate(name, self.bytes)
                raise
            self._disk.sync(name)
            if not self._durable and any(map(_must_outlive_power, self._pending)):
                self._write_through()
            self._pending = []

    def begin_segment(self, index: int, term: int) -> None:
        """Begin the segment in which the log continues after a snapshot.

        Call `drop_old_segments` once the snapshot is durable.

        `index` and `term` are those of the last entry that the snapshot covers. If the log holds this entry, the later
        entries stay. Otherwise the snapshot replaces the whole log.
        """
        kept = self.term_at(index) == term
        tail = self._entries[self._tail_position(index) :] if kept else [(NO_OP, index, term)]
        if not self._durable:
            self._write_through()  # the old segment is needed until the snapshot is durable
        self._create_segment(tail)
        self._pending = []  # the new segment repeats the records that are still needed
        if not kept:
            self._entries = list(tail)

    def drop_old_segments(self) -> None:
        """Remove all segments except the newest. Drop from memory the entries that only the removed segments held."""
        while len(self._segments) > 1:
            self._disk.remove(self._segments[0])
            del self._segments[0]
        position = self._segment_base - self._entries[0][1]
        if position > 0:
            del self._entries[:position]

    def close(self) -> None:
        if self._is_marked:
            self._is_marked = False
            with suppress(OSError):  # the mark then stays, as after a crash
                self._write_through()
                self._disk.remove(UNSYNCED_MARK)
        self._disk.close()

    # Writing segments.

    def _write_through(self) -> None:
        """Wait until the disk has the newest segment, even if its `sync` does not wait. Nothing is cut off."""
        self._disk.truncate(self._segments[-1], self.bytes)

    def _tail_position(self, index: int) -> int:
        position = index - self._entries[0][1]
        budget = TAIL_BYTES_MAX
        first = max(0, position - self._tail_entries)
        while position > first and budget > 0:
            position -= 1
            budget -= len(self._entries[position][0])
        return position

    def _create_segment(self, tail: Sequence[Entry]) -> None:
        number = int(self._segments[-1][4:-4]) + 1 if self._segments else 1
        name = f"wal-{number:016d}.log"
        command, index, term = tail[0]
        records: list[tuple[Any, ...]] = [
            (SEGMENT, FORMAT, index, term, command, self._term, self._vote, self.incomplete),
            *((ENTRY, i, t, c) for c, i, t in tail[1:]),
        ]
        if name + ".new" in self._disk.names():
            self._disk.remove(name + ".new")  # left over from a call that a disk error has interrupted
        size, self.bytes = self.bytes, 0
        try:
            for part in split_records(records):
                self._append(name + ".new", part)
            self._disk.sync(name + ".new")
            self.has_failed_to_publish = True
            self._disk.publish(name + ".new", name)
        except OSError:
            self.bytes = size
            raise
        self.has_failed_to_publish = False
        self._segments.append(name)
        self._segment_base = index

    def _append(self, name: str, records: Sequence[tuple[Any, ...]]) -> None:
        payload = msgpack.packb(records)
        self._disk.append(name, frame(payload))
        self.bytes += HEADER.size + len(payload)

    # Reading the segments of the previous process.

    def _recover(self) -> None:
        for name in self._disk.names():
            if name.endswith(".log.new"):
                self._disk.remove(name)  # an unfinished segment, or an unfinished copy of one
        self._segments = [n for n in self._disk.names() if n.startswith("wal-") and n.endswith(".log")]
        if not self._segments:
            # This is a first start, or the disk was wiped after the member had voted. The two look the same.
            self.incomplete = True
            self._entries = [self._first_entry]
            self._create_segment(self._entries)
            return
        if UNSYNCED_MARK in self._disk.names():
            self._was_unsynced = True
            self._has_rebooted = not boot_id() or self._disk.read(UNSYNCED_MARK) != boot_id().encode()
        for name in self._segments:
            self._replay(name, newest=name == self._segments[-1])
        self._write_again(self._segments[-1])
        self._commit = self._entries[0][1]
        if self._has_rebooted:  # whole frames may be missing, of which no torn one tells
            self._create_incomplete_mark()
        if INCOMPLETE_MARK in self._disk.names():
            self.incomplete = True
            self._pending.append((INCOMPLETE, True))
            self.flush()
            if self._was_unsynced:
                self._write_through()
            self._disk.remove(INCOMPLETE_MARK)

    def _write_again(self, name: str) -> None:
        """Replace a segment by a copy that is durable.

        The previous process may have been killed before its sync, or its sync may have failed. Then the end of the
        segment is only in the page cache. Another sync is not enough: after a failed sync, Linux does not write these
        pages again.
        """
        unfinished = f"{name}.new"
        for offset in range(0, self.bytes, COPIED_AT_ONCE):
            self._disk.append(unfinished, self._disk.read(name, offset, COPIED_AT_ONCE))
        self._disk.sync(unfinished)
        self._disk.publish(unfinished, name)

    def _replay(self, name: str, *, newest: bool) -> None:
        raw = self._disk.read(name)
        offset = 0
        while offset < len(raw):
            payload = frame_at(raw, offset)
            if payload is None:
                self._cut_tail(name, raw, offset, newest=newest)
                break
            for record in msgpack.unpackb(payload, use_list=False):
                self._redo(name, record)
            offset += HEADER.size + len(payload)
        if offset == 0:
            raise JournalDamaged(f"{name} has no readable first frame")
        self.bytes = offset

    def _cut_tail(self, name: str, raw: bytes, offset: int, *, newest: bool) -> None:
        # Pages that have not reached the disk read as zeros. A killed process leaves no such hole.
        may_have_hole = self._was_unsynced and (self._has_rebooted or raw.find(bytes(HEADER.size), offset) >= 0)
        is_last = may_have_hole or not has_frame_after(raw, offset + 1)
        if not newest or offset == 0 or not is_last or (self._is_alone and has_flipped_bit(raw[offset:])):
            raise JournalDamaged(f"{name} is unreadable at byte {offset} of {len(raw)}")
        self._create_incomplete_mark()
        self._disk.truncate(name, offset)
        self.cut_bytes = len(raw) - offset

    def _create_incomplete_mark(self) -> None:
        """Create the file INCOMPLETE_MARK before the tail is cut.

        If this process is killed right after the cut, the next start still knows that the journal is incomplete.
        """
        self._create_mark(INCOMPLETE_MARK, MAGIC)

    def _create_mark(self, name: str, content: bytes) -> None:
        unfinished = f"{name}.new"
        if unfinished in self._disk.names():
            self._disk.remove(unfinished)
        self._disk.append(unfinished, content)
        self._disk.sync(unfinished)
        self._disk.publish(unfinished, name)

    def _redo(self, name: str, record: tuple[Any, ...]) -> None:
        kind = record[0]
        if kind == ENTRY:
            _, index, term, command = record
            if index != self._entries[-1][1] + 1:
                raise JournalDamaged(f"{name}: entry {index} follows entry {self._entries[-1][1]}")
            self._entries.append((command, index, term))
        elif kind == CUT:
            position = record[1] - self._entries[0][1]
            if position < 1:
                raise JournalDamaged(f"{name}: a record cuts off the whole log, from entry {record[1]} on")
            del self._entries[position:]
        elif kind == TERM:
            self._term, self._vote = record[1], record[2]
        elif kind == INCOMPLETE:
            self.incomplete = record[1]
        elif kind == SEGMENT:
            self._redo_segment(name, record)
        else:
            raise TooOld(f"{name} holds a record of kind {kind}, which this version does not know")

    def _redo_segment(self, name: str, record: tuple[Any, ...]) -> None:
        _, version, *fields = record
        if version > FORMAT:
            raise TooOld(f"{name} is of format {version}, but this version reads format {FORMAT}")
        if version != FORMAT:
            raise JournalDamaged(f"{name} is of format {version}, but this version reads format {FORMAT}")
        index, term, command, self._term, self._vote, self.incomplete = fields
        if self._entries and self.term_at(index) == term:
            del self._entries[index - self._entries[0][1] + 1 :]
        else:
            self._entries = [(command, index, term)]
        self._segment_base = index


def _must_outlive_power(record: tuple[Any, ...]) -> bool:
    """Return whether the loss of a record could give a term two leaders, or leave the members without one."""
    return bool(record[0] != ENTRY or record[3][:1] == CONFIGURATION)
