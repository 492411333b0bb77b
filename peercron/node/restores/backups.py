"""Saves this member's state as a dated snapshot file whenever one is due. This needs no leader and no log entry."""

from __future__ import annotations

import asyncio
import errno
import logging
from collections.abc import Callable
from typing import Any, Final, TypeVar

from peercron.alerts.daemon_threads import in_daemon_thread
from peercron.client.backup_files import backup_folder, origin_of
from peercron.clock import Clock
from peercron.core.limits import RESTORE_BYTES_MAX
from peercron.errors import SnapshotDamaged
from peercron.formats.wire import snapshot
from peercron.formats.wire.snapshot_file import Header
from peercron.node.port import NodePort
from peercron.node.restores.backup_store import BackupStore, Last
from peercron.node.restores.snapshot_content import content_digest, file_pieces, has_data, header_of
from peercron.system.background_tasks import Tasks
from peercron.system.cooperative_iteration import iterate_cooperatively
from peercron.system.host.systems import is_linux
from peercron.units import format_size

log = logging.getLogger(__name__)

Result = TypeVar("Result")

LOOK_EVERY_S: Final = 2.0
#: The pause after a backup. A new member starts with PAUSE_S_MIN and doubles the pause after each backup, because the
#: state changes often while a cluster is being set up.
PAUSE_S_MAX: Final = 3_600.0
#: Also the pause after a failure, and after a comparison that has found no change.
PAUSE_S_MIN: Final = 60.0
#: A disk that needs longer for one step counts as failed.
DISK_S: Final = 300.0
#: At most this many threads wait for the backup folder. Otherwise a dead network disk could block the whole thread
#: pool, which also sends the alerts.
THREADS_MAX: Final = 4


class Backups:
    """The backups of this member. The time of the newest and the last failure are in the node's counters."""

    def __init__(self, node: NodePort, clock: Clock) -> None:
        self._node, self._clock = node, clock
        self.folder = backup_folder(node.settings.data_dir, node.settings.backup_dir)
        #: The folders with this member's backups. The default folder keeps those from before `--backup-dir` was set.
        self.folders = tuple(dict.fromkeys((backup_folder(node.settings.data_dir, None), self.folder)))
        self._store = BackupStore(self.folder, node.settings.data_dir)
        self._threads, self._calls = asyncio.Semaphore(THREADS_MAX), Tasks()
        self._last: Last | None = None
        #: Monotonic times: of the next check, and of the next look at the folder. None: this process has had none.
        self._due_s = clock.monotonic()
        self._read_again_s: float | None = None
        self._pause_s = PAUSE_S_MIN
        self._origin = ""
        #: The state had the content of the last backup at this index.
        self._saved_index = -1
        #: The index of the last recovery for which a backup was brought forward.
        self._recovered_at = 0

    async def look(self) -> None:
        """Save a backup if one is due, and the state has changed."""
        self._follow_recovery()
        if self._clock.monotonic() < self._due_s or not is_linux():  # the scheduler for development keeps nothing
            return
        counters = self._node.counters
        try:
            await self._check()
        except (OSError, SnapshotDamaged) as error:
            reason = f"cannot save a backup in {self.folder}: {getattr(error, 'strerror', None) or error}"
            if reason != counters.backup_problem:
                log.warning("backup_failed", extra={"reason": reason})
            counters.backup_problem, self._saved_index = reason, -1
            self._due_s = self._read_again_s = self._clock.monotonic() + PAUSE_S_MIN

    async def in_thread(self, timeout_s: float, function: Callable[..., Result], *args: Any) -> Result:
        """Call a function that uses the folder. Raises OSError, also if that takes too long."""

        def free(done: asyncio.Task[Any]) -> None:
            self._threads.release()
            if not done.cancelled():
                done.exception()  # the caller may have given up

        try:
            async with asyncio.timeout(timeout_s):
                await self._threads.acquire()
                call: asyncio.Task[Any] = asyncio.create_task(in_daemon_thread(function, *args))
                call.add_done_callback(free)
                self._calls.keep(call)
                result: Result = await asyncio.shield(call)
                return result
        except TimeoutError:
            raise OSError(errno.ETIMEDOUT, f"the disk has not answered within {timeout_s:g} s") from None

    async def close(self) -> None:
        await self._calls.close()

    async def _check(self) -> None:
        node, now_s = self._node, self._clock.monotonic()
        if self._read_again_s is None or now_s >= self._read_again_s:
            await self._read_folder()
        state, last = node.state, self._last
        if not self._origin or now_s < self._due_s or state.index == self._saved_index or state.stage is not None:
            return
        if last is None and not has_data(state):
            node.counters.backup_problem = ""
            return
        if last is not None and state.index <= last.backup.header.index and self._is_catching_up():
            return
        header, frozen = header_of(node, self._clock.wall_ms()), snapshot.freeze(state)
        digest = await content_digest(frozen)
        if last is None or digest != last.digest:
            await self._save(header, frozen, digest)
        else:
            self._due_s = now_s + PAUSE_S_MIN
        node.counters.backup_problem, self._saved_index = "", header.index

    def _follow_recovery(self) -> None:
        """Make a backup due now if the last backup is older than the last forced recovery.

        A restore does not make a backup due, because the new backup could displace a better one.
        """
        index = max((recovery.last_index for recovery in self._node.state.last_recoveries), default=0)
        if self._last is not None and max(self._last.backup.header.index, self._recovered_at) < index:
            self._due_s, self._recovered_at = self._clock.monotonic(), index

    def _is_catching_up(self) -> bool:
        gauges = self._node.gauges()
        return self._node.leader() is None or gauges.applied < gauges.last

    async def _read_folder(self) -> None:
        """Find the last backup. It may have been deleted or damaged since this process has saved it."""
        is_start, before = self._read_again_s is None, self._last
        self._origin = await self.in_thread(DISK_S, self._store.origin)
        self._set_last(await self.in_thread(DISK_S, self._store.last, self._origin) if self._origin else None)
        now_s = self._clock.monotonic()
        self._read_again_s = now_s + PAUSE_S_MAX
        if self._last != before:
            self._saved_index = -1
        if is_start and self._last is not None:
            age_s = (self._clock.wall_ms() - self._last.backup.saved_ms) / 1_000
            self._pause_s = PAUSE_S_MAX
            self._due_s = now_s + PAUSE_S_MAX - age_s if age_s >= 0 else now_s  # the clock was wrong then, or is now

    async def _save(self, header: Header, frozen: dict[str, Any], digest: str) -> None:
        node, store, origin = self._node, self._store, self._origin
        await self.in_thread(DISK_S, store.prepare, origin, 0)  # fails before the work below
        pieces, size = [], 0
        async for piece in iterate_cooperatively(file_pieces(header, snapshot.blocks(frozen))):
            pieces.append(piece)
            if (size := size + len(piece)) > RESTORE_BYTES_MAX:
                limit = format_size(RESTORE_BYTES_MAX)
                raise OSError(errno.EFBIG, f"it would be larger than {limit}, which no cluster can restore")
        last = await self.in_thread(DISK_S, store.save, origin, node.name, header, pieces, digest)
        self._set_last(last)
        log.info("backup_saved", extra={"file": str(last.backup.path), "bytes": size})
        self._due_s, self._pause_s = self._clock.monotonic() + self._pause_s, min(2 * self._pause_s, PAUSE_S_MAX)
        # Also thin out the backups of removed members. A member that has joined has its incarnation as its id, so the
        # id gives the origin of its files. A founder's id is an address, which matches no file.
        adopted = {origin_of(member_id) for member_id in node.state.removed}
        await self.in_thread(DISK_S, store.thin_out, last.backup, adopted)

    def _set_last(self, last: Last | None) -> None:
        self._last, self._node.counters.backup_ms = last, None if last is None else last.backup.saved_ms
