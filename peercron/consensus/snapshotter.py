"""Snapshotter: writes this node's own snapshots in the background."""

from __future__ import annotations

import asyncio
import logging
import threading
from collections.abc import Awaitable, Callable, Iterator
from contextlib import suppress
from functools import partial
from typing import Final, TypeVar

from peercron.clock import Clock
from peercron.consensus.replica import Replica
from peercron.consensus.snapshot_store import SnapshotWriter
from peercron.system.host.full_disk_errors import is_no_room
from peercron.system.telemetry.counters import Counters

log = logging.getLogger(__name__)

T = TypeVar("T")

#: Default of the journal limit: a snapshot is due when the newest segment of the journal has more bytes than this. The
#: limit keeps restarts short.
SNAPSHOT_JOURNAL_BYTES: Final = 16 << 20
#: While the disk has no room for a snapshot, the newest segment grows up to this size. Then the node halts, because it
#: also keeps these entries in memory.
SEGMENT_BYTES_MAX: Final = 512 << 20
#: The journal limit grows with the state: it is at least the size of the last snapshot divided by this number. With a
#: larger number, a large state would be written too often, although little of it has changed. With a smaller number,
#: restarts would be slower, because a restart replays the whole segment.
SNAPSHOT_PER_JOURNAL: Final = 16
#: A member is catching up if it still has to apply more than this many committed entries. It should apply them before
#: it writes a snapshot: the snapshot does not cover them, so they would be written to the journal a second time.
BEHIND_MAX: Final = 16
#: The journal limit is multiplied by this factor to delay the next snapshot. This happens while a member is catching
#: up, and while a leader sends a snapshot to a follower. If the leader wrote a new snapshot during the download, the
#: follower would have to start over, and a slow follower might never catch up.
BEHIND_FACTOR: Final = 4
#: A leader counts as sending a snapshot (see BEHIND_FACTOR) if it has sent a chunk within this time.
INSTALL_S: Final = 10.0
#: The journal limit of a leader with followers is multiplied by this factor. So the leader writes its snapshot later
#: than the followers, which helps if the members share a disk.
LEADER_FACTOR: Final = 1.5
#: The state is encoded for a snapshot in slices, so that the event loop can do other work between them. A slice ends
#: after SLICE_S seconds or SLICE_BYTES bytes, whichever comes first.
SLICE_S: Final = 0.002
SLICE_BYTES: Final = 256 << 10
#: Pause before a failed snapshot is tried again. Without it, journal segments would pile up: each try adds one, and the
#: old ones can be removed only after a snapshot has succeeded.
RETRY_S: Final = 5.0


class Snapshotter:
    """Writes one snapshot at a time.

    Args:
        replica: the replica whose state and log are saved.
        clock: measures the time.
        snapshot_blocks: returns the state as it is now, as blocks of a snapshot.
        journal_bytes_max: a snapshot is due when the newest segment of the journal has more bytes than this. The
            constants of this module say when the limit is higher.
        counters: record the number, size and duration of the snapshots.
    """

    def __init__(
        self,
        replica: Replica,
        clock: Clock,
        snapshot_blocks: Callable[[], Iterator[bytes]],
        journal_bytes_max: int,
        counters: Counters | None = None,
    ) -> None:
        self._replica, self._clock, self._snapshot_blocks = replica, clock, snapshot_blocks
        self._journal_bytes_max = journal_bytes_max
        self._counters = counters or Counters()
        self._note_size()
        replica.storage.after_install = self._note_size
        self._loop = asyncio.get_running_loop()
        self._task: asyncio.Task[None] | None = None
        self._not_before_s = float("-inf")
        #: True: the last snapshot has failed for a lack of room.
        self._lacks_room = False
        #: Awaited before a snapshot is published. From then on, a restart no longer applies the entries that it covers.
        self.before_publishing: Callable[[], Awaitable[None]] | None = None

    @property
    def is_due(self) -> bool:
        """True: a snapshot should be written now."""
        storage, kernel = self._replica.storage, self._replica.kernel
        if self._task is not None or kernel.applied <= storage.snapshot_index:
            return False
        now_s = self._clock.monotonic()
        if now_s < self._not_before_s:
            return False
        bytes_max = max(self._journal_bytes_max, self._counters.snapshot_bytes // SNAPSHOT_PER_JOURNAL)
        if self.is_busy:
            bytes_max *= BEHIND_FACTOR
        if kernel.is_leader and kernel.followers:
            bytes_max = int(bytes_max * LEADER_FACTOR)
        return storage.journal.bytes > bytes_max or storage.snapshot_wanted

    @property
    def is_busy(self) -> bool:
        """True: this member writes a snapshot, sends one, or is catching up."""
        storage, kernel = self._replica.storage, self._replica.kernel
        is_sending = self._clock.monotonic() - storage.snapshot_sent_s < INSTALL_S
        return self._task is not None or is_sending or kernel.commit - kernel.applied > BEHIND_MAX

    def begin(self) -> asyncio.Task[None]:
        """Start to write the state as it is now, unless a snapshot is being written already. Returns the writing task.

        Raises:
            OSError: the journal could not begin a segment.
        """
        if self._task is None:
            writer = self._replica.begin_snapshot()
            self._task = self._loop.create_task(self._write(writer, self._snapshot_blocks()))
            self._task.add_done_callback(self._done)
        return self._task

    def postpone(self, error: OSError) -> None:
        """Log the error that prevented a snapshot, such as a lack of memory. `is_due` stays False for RETRY_S."""
        self._failed(error)

    async def close(self) -> None:
        """Cancel the snapshot that is being written, and wait until no thread writes it any more."""
        if self._task is not None:
            self._task.cancel()
            await asyncio.gather(self._task, return_exceptions=True)

    def _note_size(self) -> None:
        self._counters.snapshot_bytes = next((info.size for info in self._replica.storage.snapshots.all()), 0)

    async def _write(self, writer: SnapshotWriter, blocks: Iterator[bytes]) -> None:
        """Write the blocks. The event loop encodes them in short slices; a thread hashes and writes them."""
        started_s = self._clock.monotonic()
        try:
            while piece := self._next_piece(blocks):
                await self._in_thread(partial(writer.write, piece))
                await asyncio.sleep(0)  # waiting for a thread that is done already does not pause
            if self.before_publishing is not None:
                await self.before_publishing()
            info = await self._in_thread(writer.finish)
        except Exception:  # for example an OSError, or the RuntimeError of a system that allows no more threads
            with suppress(OSError):
                writer.discard()  # the unfinished file must not keep the disk full
            raise
        self._counters.snapshot_bytes = info.size
        self._counters.snapshot_s.observe(self._clock.monotonic() - started_s)
        self._counters.snapshots["written"] += 1
        self._lacks_room = False
        self._replica.storage.snapshot_published(info.index)
        log.info("snapshot_written", extra={"index": info.index, "bytes": info.size})

    def _next_piece(self, blocks: Iterator[bytes]) -> bytes:
        """Take blocks until SLICE_S or SLICE_BYTES is reached, and return them joined. Returns b"" if none are left."""
        pieces: list[bytes] = []
        size, until_s = 0, self._clock.monotonic() + SLICE_S
        for block in blocks:  # always take at least one block, because an empty result ends the snapshot
            pieces.append(block)
            size += len(block)
            if size >= SLICE_BYTES or self._clock.monotonic() > until_s:
                break
        return b"".join(pieces)

    async def _in_thread(self, work: Callable[[], T]) -> T:
        """Run `work` in a thread and return its result. If this task is cancelled, wait until `work` has ended.

        Raises RuntimeError if the system allows no more threads.
        """
        lock, dropped = threading.Lock(), False

        def work_unless_dropped() -> T:
            with lock:
                if dropped:
                    raise RuntimeError("the work was dropped, because there was no thread for it")
                return work()

        try:
            future = self._loop.run_in_executor(None, work_unless_dropped)
        except RuntimeError:
            # No thread could be started, but the executor keeps the work for its next free thread. By then the file may
            # be removed, or belong to a later snapshot. So mark the work as dropped, which makes it do nothing.
            with lock:
                dropped = True
            raise
        try:
            return await asyncio.shield(future)
        except asyncio.CancelledError:
            await asyncio.wait([future])
            raise

    def _done(self, task: asyncio.Task[None]) -> None:
        self._task = None
        if not task.cancelled() and task.exception() is not None:
            self._failed(task.exception())

    def _failed(self, error: BaseException | None) -> None:
        self._not_before_s = self._clock.monotonic() + RETRY_S
        lacked_room, self._lacks_room = self._lacks_room, error is not None and is_no_room(error)
        if not (lacked_room and self._lacks_room):  # a disk may be full for a day
            self._counters.snapshots["failed"] += 1
            log.error("snapshot_failed", extra={"reason": str(error)})
