"""Journal: term, vote and log entries on disk, with the methods that pysyncobj calls on a log.

A segment is a file of frames. A frame consists of magic, length, CRC-32 and a msgpack array of records. `flush`
writes one frame, and waits until the disk has it. So only the last frame can be torn:

- A bad frame with no good frame after it is a torn tail. The journal cuts it off and reports it.
- A bad frame with a good frame after it is damage. The node stops, because a cut would lose acknowledged entries.

Each snapshot begins a new segment, which repeats the part of the log that is still needed. So the older segments can be
removed as soon as the snapshot is durable.

The newest segment has a `Reserve`. On a full disk the journal stays in that segment, and opens without a new file.

With --durability memory, `flush` waits for the disk only if it writes a term, a vote, a cut or a configuration. A power
failure can then tear any later frame. The file UNSYNCED_MARK tells the next start to cut the journal there.

The checksum is the CRC-32 of zlib, because CRC-32C would need another package.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import suppress
from typing import Any, Final, overload

import msgpack

from peercron.consensus.file_operations import UNFINISHED, Disk
from peercron.consensus.journal_frames import (
    FRAME_BYTES_MAX,
    HEADER,
    frame,
    frame_at,
    has_flipped_bit,
    has_frame_after,
    split_records,
)
from peercron.consensus.log_entry import CONFIGURATION, NO_OP, Entry
from peercron.consensus.reserve import Reserve
from peercron.errors import TooOld
from peercron.system.host.full_disk_errors import is_no_room
from peercron.system.host.machine import boot_id

FORMAT: Final = 2
#: Each snapshot begins a new segment. The last entries that the snapshot covers are copied into this segment, for
#: followers that lag a little. This is the maximum number of such entries.
TAIL_ENTRIES_MAX: Final = 2_000
#: Once the copied entries (see TAIL_ENTRIES_MAX) add up to this many bytes, no more are copied.
TAIL_BYTES_MAX: Final = 1 << 20
#: The reserve of the newest segment: about 100,000 runs with a line of output, so a day with a run each second.
RESERVE_BYTES: Final = 32 << 20
#: Name of a file that marks the journal as incomplete. Releases up to 0.6.0 leave it if they die while they cut a tail.
INCOMPLETE_MARK: Final = "wal-in-doubt"
#: Name of a file that exists while the newest segment may end with unsynced frames. It has the id of the boot.
UNSYNCED_MARK: Final = "unsynced"
#: The newest segment is copied in parts of this many bytes when the journal is opened.
COPIED_AT_ONCE: Final = 1 << 20
#: The most padding that fits into a frame beside its record.
_PADDING_BYTES_MAX: Final = FRAME_BYTES_MAX - 16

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
        #: How many bytes `flush` has written.
        self.flushed_bytes = 0
        self.reserve = Reserve(disk, RESERVE_BYTES)
        #: Where the last intact frame of the newest segment began when the journal was opened.
        self._last_frame_offset = 0
        #: True: the previous process did not sync all frames. And: the machine has restarted since then.
        self._was_unsynced = self._has_rebooted = False
        self._recover()
        self._is_marked = not durable and self._mark_unsynced()
        if not self._is_marked and UNSYNCED_MARK in disk.names():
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
            data = _frame_of(self._pending)
            try:
                self._disk.append(name, data)
            except OSError:
                # Remove the partly written frame. It was never acknowledged, but a restart would take it for a torn
                # tail and assume that acknowledged entries may be lost.
                with suppress(OSError):
                    self._disk.truncate(name, self.bytes)
                raise
            self.bytes += len(data)
            self.flushed_bytes += len(data)
            self._disk.sync(name)
            if not self._durable and (not self._is_marked or any(map(_must_outlive_power, self._pending))):
                self._write_through()
            self._pending = []
            self.reserve.use(name, len(data))

    def refill_reserve(self) -> None:
        """Reserve the space that is missing, if the disk has room for it."""
        self.reserve.refill(self._segments[-1])

    def begin_segment(self, index: int, term: int, *, keeps_reserve: bool = False) -> None:
        """Begin the segment in which the log continues after a snapshot.

        Call `drop_old_segments` once the snapshot is durable.

        `index` and `term` are those of the last entry that the snapshot covers. If the log holds this entry, the later
        entries stay. Otherwise the snapshot replaces the whole log.

        Raises:
            OSError: the segment cannot be written. With `keeps_reserve`, also if it would get a smaller reserve.
        """
        kept = self.term_at(index) == term
        tail = self._entries[self._tail_position(index) :] if kept else [(NO_OP, index, term)]
        if not self._durable:
            self._write_through()  # the old segment is needed until the snapshot is durable
        old, old_bytes, has_reserve = self._segments[-1], self.bytes, self.reserve.left_bytes > 0
        self._create_segment(tail, keeps_reserve=keeps_reserve)
        self._pending = []  # the new segment repeats the records that are still needed
        if not kept:
            self._entries = list(tail)
        if has_reserve:  # if snapshots fail, the reserves of old segments must not pile up
            with suppress(OSError):
                self._disk.truncate(old, old_bytes)
        self.refill_reserve()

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
        """Wait until the disk has the newest segment, even if its `sync` does not wait."""
        self._disk.overwrite(self._segments[-1], self.bytes, b"")

    def _tail_position(self, index: int) -> int:
        position = index - self._entries[0][1]
        budget = TAIL_BYTES_MAX
        first = max(0, position - self._tail_entries)
        while position > first and budget > 0:
            position -= 1
            budget -= len(self._entries[position][0])
        return position

    def _create_segment(self, tail: Sequence[Entry], *, keeps_reserve: bool = False) -> None:
        number = int(self._segments[-1][4:-4]) + 1 if self._segments else 1
        name = f"wal-{number:016d}.log"
        command, index, term = tail[0]
        records: list[tuple[Any, ...]] = [
            (SEGMENT, FORMAT, index, term, command, self._term, self._vote, self.incomplete),
            *((ENTRY, i, t, c) for c, i, t in tail[1:]),
        ]
        size = self.reserve.write_successor(name, map(_frame_of, split_records(records)), keeps_reserve=keeps_reserve)
        self.has_failed_to_publish = True
        self._disk.publish(name + UNFINISHED, name)
        self.has_failed_to_publish = False
        self._segments.append(name)
        self._segment_base, self.bytes = index, size

    def _mark_unsynced(self) -> bool:
        """Create UNSYNCED_MARK. Returns False if the disk has no room for it. Then each flush must sync."""
        unfinished = UNSYNCED_MARK + UNFINISHED
        if unfinished in self._disk.names():
            self._disk.remove(unfinished)
        try:
            self._disk.append(unfinished, boot_id().encode())
            self._disk.sync(unfinished)
        except OSError as error:
            if not is_no_room(error):
                raise
            return False
        self._disk.publish(unfinished, UNSYNCED_MARK)
        return True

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
            self.refill_reserve()
            return
        if UNSYNCED_MARK in self._disk.names():
            self._was_unsynced = True
            self._has_rebooted = not boot_id() or self._disk.read(UNSYNCED_MARK) != boot_id().encode()
        for name in self._segments:
            self._replay(name, newest=name == self._segments[-1])
        self._commit = self._entries[0][1]
        has_old_mark = INCOMPLETE_MARK in self._disk.names()
        # After a reboot, whole unsynced frames may be missing even if the segment has no torn tail.
        has_lost = bool(self.cut_bytes) or self._has_rebooted or has_old_mark
        self._write_again(self._segments[-1], has_lost=has_lost)
        self.incomplete = self.incomplete or has_lost
        if has_old_mark:
            self._disk.remove(INCOMPLETE_MARK)

    def _write_again(self, name: str, *, has_lost: bool) -> None:
        """Make the intact frames of a segment durable. With `has_lost`, an INCOMPLETE record replaces its torn tail.

        The previous process may have been killed before its sync, or its sync may have failed. Then the end of the
        segment is only in the page cache. Another sync is not enough: after a failed sync, Linux does not write these
        pages again. So a copy replaces the segment. If the disk has no room for that, its end is written in place.
        """
        self.refill_reserve()
        try:
            size = self.reserve.write_successor(name, self._parts(name, 0, padding=0 if has_lost else None))
        except OSError as error:
            if not is_no_room(error):
                raise
            size = 0 if self._was_unsynced else self._last_frame_offset
            for part in self._parts(name, size, padding=self.cut_bytes if has_lost else None):
                self._disk.overwrite(name, size, part)
                size += len(part)
        else:
            self._disk.publish(name + UNFINISHED, name)
        self.bytes = size
        self.refill_reserve()

    def _parts(self, name: str, begin: int, *, padding: int | None) -> Iterator[bytes]:
        """Yield the intact bytes of a segment from the offset `begin` on.

        Unless `padding` is None, then yield INCOMPLETE records that hold `padding` zero bytes in total.
        """
        for offset in range(begin, self.bytes, COPIED_AT_ONCE):
            yield self._disk.read(name, offset, min(COPIED_AT_ONCE, self.bytes - offset))
        if padding is not None:
            for offset in range(0, padding or 1, _PADDING_BYTES_MAX):
                yield _frame_of([(INCOMPLETE, True, bytes(min(_PADDING_BYTES_MAX, padding - offset)))])

    def _replay(self, name: str, *, newest: bool) -> None:
        raw = self._disk.read(name)
        offset = 0
        while offset < len(raw):
            payload = frame_at(raw, offset)
            if payload is None:
                self._note_torn_tail(name, raw, offset, newest=newest)
                break
            self._last_frame_offset = offset
            for record in msgpack.unpackb(payload, use_list=False):
                self._redo(name, record)
            offset += HEADER.size + len(payload)
        if offset == 0:
            raise JournalDamaged(f"{name} has no readable first frame")
        self.bytes = offset

    def _note_torn_tail(self, name: str, raw: bytes, offset: int, *, newest: bool) -> None:
        # Pages that have not reached the disk read as zeros. A killed process leaves no such hole.
        may_have_hole = self._was_unsynced and (self._has_rebooted or raw.find(bytes(HEADER.size), offset) >= 0)
        is_last = may_have_hole or not has_frame_after(raw, offset + 1)
        if not newest or offset == 0 or not is_last or (self._is_alone and has_flipped_bit(raw[offset:])):
            raise JournalDamaged(f"{name} is unreadable at byte {offset} of {len(raw)}")
        self.cut_bytes = len(raw) - offset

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


def _frame_of(records: Sequence[tuple[Any, ...]]) -> bytes:
    return frame(msgpack.packb(records))


def _must_outlive_power(record: tuple[Any, ...]) -> bool:
    """Return whether a record must be synced even with --durability memory: any record but an ordinary log entry.

    The loss of such a record could give a term two leaders, or leave the cluster without a leader.
    """
    return bool(record[0] != ENTRY or record[3][:1] == CONFIGURATION)
