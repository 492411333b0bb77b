"""Keeps on disk what this node did in its slices, until the cluster's history has it.

The node records that a slot has begun before it starts anything for the slot. So a restarted node does not start the
slot again. If no end is recorded, the slot's attempt was lost with the previous process.

The journal also records the jobs. A node that restarts without a quorum does not know how much of its log is committed,
so it runs the jobs from the journal.

A torn record at the end of the file was never completely written, so nothing was started for it. Unreadable records
before the end, for example after damage to the disk, are skipped and logged. A slot whose records were lost in this way
may start a second time.

The file has a `Reserve`. While the disk has no room for a rewrite, the records are appended.

The journal keeps at most GAP_SLOTS_MAX entries of each job, and at most KEPT_MAX in total. If there are more, it drops
the oldest entry of the job with the most entries. The next entry of this job then says how many were dropped before it.
"""

from __future__ import annotations

import logging
from collections.abc import Iterator
from dataclasses import replace
from typing import Final

from peercron.consensus.file_operations import UNFINISHED, Disk
from peercron.consensus.journal_frames import HEADER, MAGIC, frame, frame_at
from peercron.consensus.reserve import Reserve
from peercron.core.limits import GAP_SLOTS_MAX, SLICE_TAIL_BYTES_MAX
from peercron.core.model.runs import RunState
from peercron.core.model.slice_mode import SliceEntry
from peercron.core.reasons import code_of, coded
from peercron.core.reconciler.slice_mode import SlicePlan
from peercron.execution.outputs.output import shorten_tail
from peercron.formats.wire.slice_mode_journal import (
    PlanRecord,
    Record,
    SlotEndRecord,
    SlotsReportedRecord,
    SlotStartRecord,
    pack_records,
    unpack_records,
)
from peercron.system.host.full_disk_errors import is_no_room
from peercron.views.runs.error_lines import FAILURES

log = logging.getLogger(__name__)

NAME: Final = "slices.log"
#: Maximum number of entries that this node has not yet reported to the cluster, for all jobs together.
KEPT_MAX: Final = 10_000
#: A rewrite removes the obsolete records from the file. It happens when the file is larger than REWRITE_BYTES and would
#: shrink by an estimated factor of more than REWRITE_FACTOR.
REWRITE_BYTES: Final = 256 << 10
REWRITE_FACTOR: Final = 4
#: The reserve of the file. It lasts for about 30,000 slots.
RESERVE_BYTES: Final = 8 << 20
#: Maximum number of records that are buffered while the disk cannot be written. If there are more, the buffer is
#: dropped, and the next `flush` rewrites the whole file from memory.
PENDING_MAX: Final = 2_000
#: Maximum number of records in one frame of the file.
FRAME_RECORDS_MAX: Final = 500


class SliceJournal:
    """Collects records in memory. `flush` makes them durable.

    Args:
        disk: the disk that holds the file.
    """

    def __init__(self, disk: Disk) -> None:
        self._disk = disk
        #: Job uid -> the job as this node last knew it.
        self.plans: dict[str, SlicePlan] = {}
        #: The highest state index that `set_plan` has recorded with a job, or -1 if no job was ever recorded. It shows
        #: whether the journal is newer than the replicated state.
        self.index = -1
        #: Job uid -> the latest slot that was begun, ended or reported.
        self._latest: dict[str, int] = {}
        #: Job uid -> slots that were begun and have not ended.
        self._begun: dict[str, dict[int, None]] = {}
        #: Job uid -> slot -> entry to report.
        self._entries: dict[str, dict[int, SliceEntry]] = {}
        #: Job uid -> how many of its unreported entries were dropped, because the journal had too many.
        self._dropped: dict[str, int] = {}
        self._count = 0
        self._pending: list[Record] = []
        self._must_rewrite = False
        #: True: the file and `_pending` together may lack records, so that only a rewrite will do.
        self._has_gap = False
        #: True: the end of the file may be only in the page cache.
        self._is_inherited = True
        self._reserve = Reserve(disk, RESERVE_BYTES)
        self._bytes = 0
        #: `cut_bytes`: length of the torn tail that is dropped. `bad_bytes`: number of unreadable bytes that were
        #: skipped before the tail.
        self.cut_bytes, self.bad_bytes = self._recover()
        # If a sync failed in the previous process, the end of the file may exist only in the page cache, and later
        # syncs would not write it to disk. So the first flush writes everything to a new file.
        self._must_rewrite = self._bytes > 0
        if self._bytes:
            self._reserve.refill(NAME)

    # Methods that read the journal in memory.

    def latest(self, uid: str) -> int:
        """Return the job's latest slot that was begun, ended or reported, or -1 if there is none."""
        return self._latest.get(uid, -1)

    def jobs(self) -> Iterator[str]:
        """Return the uids of the jobs that have entries to report."""
        return iter(tuple(self._entries))

    def to_report(self, uid: str, limit: int) -> tuple[SliceEntry, ...]:
        """Return up to `limit` of the job's entries, oldest first. Stops before the first slot that still runs."""
        first_begun = min(self._begun.get(uid, ()), default=None)
        slots = sorted(self._entries.get(uid, ()))
        ready = [slot for slot in slots if first_begun is None or slot < first_begun][:limit]
        entries = [self._entries[uid][slot] for slot in ready]
        if entries and (dropped := self._dropped.get(uid, 0)):
            more = f"{dropped} earlier slots are not listed: this node had no room to keep more"
            reason = entries[0].reason
            # At feature level 2, `reason` is plain text without a code. `more` is then appended as plain text.
            both = str(coded("and", reason, more)) if code_of(reason) else "; ".join(filter(None, (reason, more)))
            entries[0] = replace(entries[0], reason=both)
        return tuple(entries)

    def begun(self) -> list[tuple[str, int]]:
        """Return (job uid, slot) of all slots that have begun and not ended."""
        return [(uid, slot_ms) for uid, slots in self._begun.items() for slot_ms in slots]

    def entries(self, uid: str) -> tuple[SliceEntry, ...]:
        """Return all unreported entries of the job, oldest first."""
        return tuple(entry for _, entry in sorted(self._entries.get(uid, {}).items()))

    # Methods that record what happens.

    def set_plan(self, uid: str, index: int, plan: SlicePlan | None) -> None:
        """Record the job's plan as of state index `index`. Pass None if this node no longer starts the job's slots."""
        if self.plans.get(uid) != plan:
            self._add(PlanRecord(uid, index, plan))

    def begin(self, uid: str, slot_ms: int) -> None:
        """Record that the slot is about to be started."""
        self._add(SlotStartRecord(uid, slot_ms))

    def end(self, uid: str, entry: SliceEntry) -> None:
        """Record the result of a slot."""
        tail = shorten_tail(entry.output_tail, SLICE_TAIL_BYTES_MAX, has_failed=entry.outcome in FAILURES)
        self._add(SlotEndRecord(uid, replace(entry, output_tail=tail)))

    def reported(self, uid: str, through_ms: int) -> None:
        """Forget the job's entries up to slot `through_ms`, because the cluster has them or does not need them."""
        if any(slot <= through_ms for slot in self._entries.get(uid, ())) or through_ms > self.latest(uid):
            self._add(SlotsReportedRecord(uid, through_ms))

    def rewind(self, uid: str, through_ms: int) -> bool:
        """Take the job's latest slot back. Returns False, and does nothing, while a slot of it is not reported."""
        if uid in self._begun or uid in self._entries:
            return False
        self._latest[uid], self._must_rewrite = through_ms, True
        return True

    def end_lost(self, reason: str) -> None:
        """Record the outcome LOST for every slot that has begun but not ended. Called after a restart of the node."""
        for uid, slot_ms in self.begun():
            self.end(uid, SliceEntry(slot_ms, RunState.LOST, reason, started_ms=slot_ms))

    def flush(self) -> None:
        """Write the collected records to disk. If this raises OSError, they are kept for the next call."""
        if not self._pending and not self._must_rewrite:
            return
        rewrites = self._must_rewrite or not self._bytes  # a rewrite also makes the name of a new file durable
        rewrites = rewrites or (self._bytes > REWRITE_BYTES and self._bytes > REWRITE_FACTOR * self._size())
        can_append, must_rewrite = self._bytes > 0 and not self._has_gap, self._must_rewrite
        self._must_rewrite = self._has_gap = True  # if this call fails, the next one rewrites the file
        if rewrites and self._rewrite(may_wait=can_append):
            must_rewrite = False
        else:
            self._append()
        self._pending, self._must_rewrite = [], must_rewrite
        self._has_gap = self._is_inherited = False

    def close(self) -> None:
        self._disk.close()

    def _add(self, record: Record) -> None:
        self._apply(record)
        if len(self._pending) < PENDING_MAX:
            self._pending.append(record)
        else:
            self._pending, self._must_rewrite, self._has_gap = [], True, True

    def _apply(self, record: Record) -> None:
        match record:
            case PlanRecord(uid, index, plan):
                self.index = max(self.index, index)
                if plan is None:
                    self.plans.pop(uid, None)
                else:
                    self.plans[uid] = plan
            case SlotStartRecord(uid, slot_ms):
                self._begun.setdefault(uid, {})[slot_ms] = None
                self._latest[uid] = max(self.latest(uid), slot_ms)
            case SlotEndRecord(uid, entry, dropped):
                self._remove(self._begun, uid, [entry.slot_ms])
                self._latest[uid] = max(self.latest(uid), entry.slot_ms)
                self._add_entry(uid, entry, dropped)
            case SlotsReportedRecord(uid, through_ms):
                self._latest[uid] = max(self.latest(uid), through_ms)
                gone = [slot for slot in self._entries.get(uid, ()) if slot <= through_ms]
                self._count -= len(gone)
                self._remove(self._entries, uid, gone)
                self._dropped.pop(uid, None)

    def _add_entry(self, uid: str, entry: SliceEntry, dropped: int) -> None:
        table = self._entries.setdefault(uid, {})
        self._count += entry.slot_ms not in table
        table[entry.slot_ms] = entry
        if dropped:
            self._dropped[uid] = dropped
        while len(table) > GAP_SLOTS_MAX or self._count > KEPT_MAX:
            fullest = uid if len(table) > GAP_SLOTS_MAX else max(self._entries, key=lambda u: len(self._entries[u]))
            self._remove(self._entries, fullest, [min(self._entries[fullest])])
            self._dropped[fullest] = self._dropped.get(fullest, 0) + 1
            self._count -= 1

    @staticmethod
    def _remove(
        table: dict[str, dict[int, None]] | dict[str, dict[int, SliceEntry]], uid: str, slots: list[int]
    ) -> None:
        inner = table.get(uid)
        if inner is None:
            return
        for slot_ms in slots:
            inner.pop(slot_ms, None)
        if not inner:
            del table[uid]

    # Methods that read and write the file.

    def _recover(self) -> tuple[int, int]:
        raw = self._disk.read(NAME) if NAME in self._disk.names() else b""
        offset = sound = bad = 0
        while offset < len(raw):
            payload = frame_at(raw, offset)
            if payload is None:
                following = raw.find(MAGIC, offset + 1)
                offset = following if following >= 0 else len(raw)
                continue
            bad += offset - sound
            offset += HEADER.size + len(payload)
            sound = offset
            bad += self._read(payload)
        self._bytes = sound and len(raw)  # a cut would free the reserve, and the first rewrite drops the tail
        return len(raw) - sound, bad

    def _read(self, payload: bytes) -> int:
        """Apply the records in a frame's payload. Return the number of unreadable bytes: 0, or the payload's size."""
        try:
            records = unpack_records(payload)
        except ValueError as error:
            log.warning("slice_record_unreadable", extra={"reason": str(error)})
            return len(payload)
        for record in records:
            self._apply(record)
        return 0

    def _append(self) -> None:
        if self._is_inherited:
            self._disk.overwrite(NAME, 0, self._disk.read(NAME))
        if data := b"".join(_frames(self._pending)):
            self._disk.append(NAME, data)
            self._bytes += len(data)
            self._disk.sync(NAME)
            self._reserve.use(NAME, len(data))

    def _rewrite(self, *, may_wait: bool) -> bool:
        """Replace the file atomically by one with the whole content.

        With `may_wait`, return False if the disk has no room for the new file and its reserve.
        """
        try:
            size = self._reserve.write_successor(NAME, _frames(self._records()), keeps_reserve=may_wait)
        except OSError as error:
            if may_wait and is_no_room(error):
                return False
            raise
        self._disk.publish(NAME + UNFINISHED, NAME)
        self._bytes = size
        self._reserve.refill(NAME)
        return True

    def _records(self) -> list[Record]:
        # The first record stores `self.index`, even if there are no jobs. After a restart, the runner needs the index
        # to recognize an outdated replicated state. Otherwise it would copy deleted jobs back from that state.
        records: list[Record] = [PlanRecord("", self.index, None)]
        records += [PlanRecord(uid, self.index, plan) for uid, plan in self.plans.items()]
        records += [SlotsReportedRecord(uid, latest_ms) for uid, latest_ms in self._latest.items() if uid in self.plans]
        records += [SlotStartRecord(uid, slot_ms) for uid, slot_ms in self.begun()]
        for uid, table in self._entries.items():
            dropped = self._dropped.get(uid, 0)
            records += [
                SlotEndRecord(uid, table[slot_ms], dropped if not n else 0) for n, slot_ms in enumerate(sorted(table))
            ]
        return records

    def _size(self) -> int:
        """Estimate the size of a rewritten file: entries take a few hundred bytes, jobs about a thousand."""
        return 300 * (self._count + len(self._latest)) + 1_000 * len(self.plans)


def _frames(records: list[Record]) -> Iterator[bytes]:
    for first in range(0, len(records), FRAME_RECORDS_MAX):
        yield frame(pack_records(records[first : first + FRAME_RECORDS_MAX]))
