"""Writes ended runs, slots without a run, incidents and the audit log to this node's history file.

The rows come from the log entries that the node applies. After a crash the node applies the log again from its last
snapshot, and ignores rows that are already in the file. The file is synced before each snapshot is published, so a
power failure takes only rows that the log brings back.

If a snapshot has replaced log entries whose rows are not in the file, these rows come from the ledger. The ledger is a
part of the state and has only the newest rows of each job, so there may be a gap in the file. Then
`node.history.copies.history_copier` copies the missing rows from another node.

A file that is damaged or was deleted is replaced by a new one, which has a gap up to that moment.
"""

from __future__ import annotations

import asyncio
import logging
import shutil
import sqlite3
import threading
from collections.abc import Callable, Iterable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from functools import cache, partial
from pathlib import Path
from typing import Final, Protocol

from peercron.clock import SystemClock
from peercron.core.apply.slots.ledger import entries_kept
from peercron.core.cluster_state import ClusterState
from peercron.core.feature_level import has_history_files
from peercron.core.limits import DELETED_JOBS_KEPT, GENERATION_SHIFT
from peercron.core.model.history_rows import AuditEntry, HistoryRow, Incident, Unwritten
from peercron.core.model.rewinds import Rewind
from peercron.core.queries.runs.history_rows import known_moves
from peercron.errors import Refused
from peercron.node.history.audit_backlog import AuditBacklog
from peercron.node.history.audit_table import AuditGap, audit_gaps
from peercron.node.history.damage import Loss, aside_path, change_marks, damage_of, delete
from peercron.node.history.forks import Author, Fork, fork_of
from peercron.node.history.history_file import Answer, Gap, HistoryFile, Question
from peercron.node.history.limits import (
    CHECK_EVERY_S,
    FREE_BYTES_MIN,
    FREE_SHARE_MIN,
    QUESTION_S_MAX,
    QUESTIONS_MAX,
    ROWS_PER_WRITE_MAX,
    WAITING_MAX,
)
from peercron.node.history.queries import gaps
from peercron.node.history.rewinds import has_rewound
from peercron.node.history.trimming import Unfinished
from peercron.system.background_tasks import Tasks
from peercron.system.host.file_status import exists
from peercron.system.host.full_disk_errors import free_space
from peercron.system.host.retention_clock import RetentionClock
from peercron.views.runs.history import known_rows, with_last_line

log = logging.getLogger(__name__)

#: New rows are collected for this long, so that one transaction can write many of them.
BATCH_S: Final = 0.5
#: Pause after a failed write.
RETRY_S: Final = 30.0
#: How often the file is trimmed to its limits for age and size.
TRIM_EVERY_S: Final = 600.0
#: Trimming pauses after TRIM_S, for TRIM_REST_S, so that new rows are written meanwhile.
TRIM_S: Final = 2.0
TRIM_REST_S: Final = 0.1
#: How long a snapshot waits for the file to be synced. Then it goes on, because the log must not fill the disk.
SYNC_S: Final = 30.0
#: How long a query waits for rows that are not written yet, and how long a stopping node waits for its last rows.
SETTLE_S: Final = 2.0
#: A thread that reads the ledgers of many jobs pauses for REST_S after every ROWS_PER_REST rows. The pauses leave time
#: for the rest of the node.
REST_S: Final = 0.01
ROWS_PER_REST: Final = 500


class NoRoom(OSError):
    """The disk is almost full."""


class StateHolder(Protocol):
    """The interface that `History` needs from the state machine."""

    state: ClusterState
    generation: int


class History:
    """The history that one node keeps: ended runs, slots without a run, incidents and the audit log.

    Args:
        machine: the state machine, which collects the rows to write.
        file: the history file. None: this node keeps no history.
        wall_ms: returns the time of this host. Default: the system's clock.
        author: this node's cluster and member. It matters only if the file is that of an earlier member.
    """

    def __init__(
        self,
        machine: StateHolder,
        file: HistoryFile | None,
        wall_ms: Callable[[], int] | None = None,
        author: Author | None = None,
    ) -> None:
        self._author = author
        self._machine, self._file, self._wall_ms = machine, file, wall_ms or SystemClock().wall_ms
        #: True: the node starts from a snapshot, so it has written a history before.
        self._had_file = has_history_files(machine.state)
        #: The gaps of the file, as of its last change.
        self.gaps: Sequence[Gap] = ()
        self.audit_gaps: Sequence[AuditGap] = ()
        #: Damage that was found in the file, which is not replaced yet. Empty: none.
        self._damage = ""
        self._generation = machine.generation
        #: Why the file cannot be written. Empty: no problem.
        self.problem = ""
        #: See `HistoryPort`.
        self.copy_problem = ""
        #: True during the pause after a failed write, and while `_take_over` waits. Queries then do not wait.
        self._is_pausing = False
        #: The state as of the last turn. A snapshot from the leader replaces this object.
        self._state = machine.state
        #: True: the node has not applied a part of the log, and other nodes may have rows of it that the state lacks.
        self._has_skipped = False
        self._audit = AuditBacklog(machine.state)
        #: The index and the time of the snapshot from which the node starts. None: the file was compared with them.
        self._start: tuple[int, int] | None = machine.state.index, machine.state.now_ms
        #: How many syncs were asked for, and how many of those are done.
        self._syncs_asked = self._syncs_done = 0
        #: When the file is trimmed next. It is trimmed earlier if it is too large, unless that has not helped before.
        self._trim_at_s, self._trimming_helps, self._is_trimmed = 0.0, True, False
        self._retention_clock: RetentionClock | None = None
        #: Rows that are not written yet.
        self._waiting: list[Unwritten] = []
        #: How many rows were taken from the state so far, and how many of those were written or dropped.
        self._taken = self._settled = 0
        #: Runs that ended up to this time may be missing from both the file and `_waiting`. None: no rows are missing.
        self._behind_to_ms = machine.state.now_ms if file is not None else None
        self._wake, self._progress = asyncio.Event(), asyncio.Event()
        #: Set while somebody waits for the pending rows.
        self._hurry = asyncio.Event()
        self._closing = threading.Event()
        self._writer = ThreadPoolExecutor(1, "history")
        self._questions = asyncio.Semaphore(QUESTIONS_MAX)
        self._tasks = Tasks()
        self._is_started = False
        if file is not None:
            machine.state.unwritten = []

    def start(self) -> None:
        """Start the tasks that write the rows and check the file."""
        if self._file is not None:
            self._is_started = True
            self._tasks.start(self._keep_writing(self._file))
            self._tasks.start(self._keep_checking(self._file))

    def after_turn(self) -> None:
        """Take the new rows from the state. Called after each turn of the consensus loop."""
        state = self._machine.state
        if (rows := state.unwritten) is None:
            return
        if self._generation != self._machine.generation:
            self._generation = self._machine.generation
            self._behind_to_ms = _applied_ms(rows) or state.now_ms
            if state is not self._state and state.event_log is not None:
                self._audit.skip_to(state.event_log.audit.floor[0], self._behind_to_ms)
                self._has_skipped = True
            self._state = state
            self._wake.set()
        if not rows:
            self._audit.add((), state)
            if self._audit:
                self._wake.set()
            return
        entries = [row for row in rows if type(row) is AuditEntry]
        self._audit.add(entries, state)
        others = [row for row in rows if type(row) is not AuditEntry] if entries else rows
        self._waiting += map(with_last_line, others)
        self._taken += len(others)
        rows.clear()
        if len(self._waiting) > WAITING_MAX:
            self._settled += len(self._waiting)
            self._behind_to_ms, self._waiting = state.now_ms, []
        self._wake.set()

    @property
    def is_behind(self) -> bool:
        """True: the file may lack runs that the state knows. The next successful write adds them."""
        return self._behind_to_ms is not None or bool(self._damage)

    @property
    def is_written(self) -> bool:
        """True: the file has the rows of all entries that this node has applied."""
        return not (self.is_behind or self._waiting or self._audit or self._machine.state.unwritten)

    async def flush(self) -> bool:
        """Wait up to SETTLE_S until the rows that are pending now are in the file. Returns whether they are."""
        self.after_turn()
        return await self._settle(SETTLE_S)

    async def sync(self) -> None:
        """Wait until the rows of all applied entries survive a power failure. Give up if the file cannot be written.

        The file then still knows how far it is complete. So rows that are lost nevertheless become a gap.
        """
        if self._is_started and not self._closing.is_set():
            self.after_turn()
            self._syncs_asked += 1
            await self._settle(SYNC_S, self._syncs_asked)

    @property
    def loss(self) -> Loss | None:
        """Return when and why the file was last lost. None: it never was."""
        return self._file.loss if self._file is not None else None

    def file_marks(self) -> object:
        """Return a value that differs after each change of the file, also by another program. This does not open it."""
        return self._file and change_marks(self._file.path)

    async def ask(self, question: Question[Answer]) -> Answer:
        """Call a function that reads from the file, and return its result.

        Before the call, wait up to SETTLE_S until the pending rows are in the file. If the file turns out to be
        damaged, call the function again with the file that replaces it.

        Raises:
            Refused: this node keeps no history, the file cannot be read, or the function takes too long.
        """
        if self._file is None:
            raise Refused("not_found", "this node keeps no history", 0)
        try:
            try:
                return await self._read(self._file, question)
            except sqlite3.Error:
                if not self.is_behind and self._file.loss is None:
                    raise
                return await self._read(self._file, question)
        except TimeoutError:
            message = f"the query took longer than {QUESTION_S_MAX:.0f} s; choose a shorter period"
            raise Refused("limit", message, 0) from None
        except (sqlite3.Error, OSError) as error:
            raise Refused("not_ready", f"the history file cannot be read: {self.problem or error}", 0) from None

    async def _read(self, file: HistoryFile, question: Question[Answer]) -> Answer:
        await self._settle(SETTLE_S)
        async with self._questions:
            with self._noting_damage(file):
                return await asyncio.to_thread(file.read, question)

    @contextmanager
    def _noting_damage(self, file: HistoryFile) -> Iterator[None]:
        """If the block raises an error that proves damage, let the writing task replace the file."""
        epoch, was_open = file.epoch, file.is_open
        try:
            yield
        except sqlite3.Error as error:
            # The error of a file that was replaced meanwhile says nothing about the new one.
            if was_open and file.is_open and epoch == file.epoch and not epoch % 2 and (damage := damage_of(error)):
                self._damage = damage
                self._wake.set()
            raise

    async def fill(self, change: Callable[[HistoryFile], None]) -> None:
        """Call a function that adds rows from another node to the file.

        Raises sqlite3.Error or OSError, and Refused once the node has begun to close the file.
        """
        assert self._file is not None, "a node without a history has no gaps"
        if self._closing.is_set():
            raise Refused("not_ready", "the history file is closed, because the node stops", 0)
        file, loop = self._file, asyncio.get_running_loop()
        with self._noting_damage(file):
            if await loop.run_in_executor(self._writer, _fill, file, change):
                self._wake.set()
            if not self._closing.is_set():
                await self._read_gaps(file)

    async def _read_gaps(self, file: HistoryFile) -> None:
        loop = asyncio.get_running_loop()
        self.gaps, self.audit_gaps = await loop.run_in_executor(self._writer, file.read, _all_gaps)

    async def close(self) -> None:
        """Write the last rows, and sync and close the file."""
        if self._is_started and self._file is not None:
            self.after_turn()
            self._syncs_asked += 1
            await self._settle(SETTLE_S, self._syncs_asked)
            self._closing.set()
            self._tasks.cancel()
            await self._tasks.wait()
            await asyncio.get_running_loop().run_in_executor(self._writer, self._file.close)
            self._is_started = False
        self._writer.shutdown(wait=False)

    async def _settle(self, timeout_s: float, syncs: int = 0) -> bool:
        """Wait until the pending rows are written, and this many syncs are done. Returns whether they are.

        Gives up after the timeout, or if a write fails.
        """
        taken, index = self._taken, self._audit.last_index
        if syncs:
            self._wake.set()

        def is_done() -> bool:
            is_pending = self._settled < taken or self._audit.lacks(index) or self._syncs_done < syncs
            return not (is_pending or self.is_behind)

        with suppress(TimeoutError):
            async with asyncio.timeout(timeout_s):
                while not is_done() and not self._is_pausing:
                    self._hurry.set()
                    self._progress.clear()
                    await self._progress.wait()
        return is_done()

    async def _keep_checking(self, file: HistoryFile) -> None:
        while True:
            while self.is_behind or not self._is_trimmed:  # the file cannot shrink while it is read
                self._progress.clear()
                await self._progress.wait()
            checking = asyncio.get_running_loop().run_in_executor(None, file.check, self._closing.is_set)
            try:
                with suppress(sqlite3.Error, OSError), self._noting_damage(file):
                    await asyncio.shield(checking)
            finally:  # a cancel does not stop the thread, which has the file open until it sees `_closing`
                with suppress(sqlite3.Error, OSError):
                    await checking
            await asyncio.sleep(CHECK_EVERY_S)

    async def _keep_writing(self, file: HistoryFile) -> None:
        while True:
            await self._wait_for_work()
            was_damaged = bool(self._damage)
            try:
                try:
                    await self._prepare(file)
                except NoRoom:
                    if await self._free_space(file):
                        continue
                    raise
                with self._noting_damage(file):
                    await self._write(file)
                    await self._trim_if_due(file)
            except Exception as error:  # noqa: BLE001 - a node must also work without its history
                if self._damage and not was_damaged:
                    continue  # replace the file at once; if the new one fails too, pause
                is_expected = isinstance(error, sqlite3.Error | OSError)
                self.problem = str(error) if is_expected else f"{type(error).__name__}: {error}"
                log.warning("history_not_written", extra={"reason": self.problem})
                self._is_pausing = True
                self._progress.set()
                await asyncio.sleep(RETRY_S)
                self._is_pausing = False
                self._wake.set()
            else:
                self.problem = ""
                self._progress.set()

    async def _wait_for_work(self) -> None:
        """Wait until there are new rows, and then for more of them. Return earlier if the file must be trimmed."""
        with suppress(TimeoutError):
            async with asyncio.timeout_at(self._trim_at_s):
                if not self.is_behind:
                    await self._wake.wait()
                    async with asyncio.timeout(BATCH_S):
                        await self._hurry.wait()
        self._wake.clear()
        self._hurry.clear()

    async def _trim_if_due(self, file: HistoryFile) -> None:
        loop = asyncio.get_running_loop()
        in_thread, now_s = partial(loop.run_in_executor, self._writer), loop.time()
        if now_s < self._trim_at_s and not (self._trimming_helps and await in_thread(file.is_too_large)):
            return
        self._trim_at_s, self._trimming_helps = now_s + TRIM_EVERY_S, False
        if self._retention_clock is None:
            path = file.path.with_name("time")
            self._retention_clock = await loop.run_in_executor(
                self._writer, RetentionClock, path, self._wall_ms(), now_s
            )
        now_ms = await loop.run_in_executor(self._writer, self._retention_clock.now_ms, self._wall_ms(), now_s)
        state, must_stop = self._machine.state, _stopper(self._closing)
        try:
            await loop.run_in_executor(
                self._writer, file.trim, min(now_ms, state.now_ms), partial(_keep_ms, state), must_stop
            )
        except Unfinished:
            self._trim_at_s, self._is_trimmed = loop.time() + TRIM_REST_S, False
        else:
            self._trimming_helps, self._is_trimmed = not await in_thread(file.is_too_large), True
        await self._read_gaps(file)

    async def _free_space(self, file: HistoryFile) -> bool:
        """Trim a file that is too large, although the disk has no room for new rows. Returns whether it has tried."""
        loop = asyncio.get_running_loop()
        is_due = self._trimming_helps or not self._is_trimmed
        if self._damage or not is_due or not await loop.run_in_executor(self._writer, file.is_too_large):
            return False
        await self._open(file)
        await asyncio.sleep(TRIM_REST_S)
        with self._noting_damage(file):
            await self._trim_if_due(file)
        self._wake.set()
        return True

    async def _prepare(self, file: HistoryFile) -> None:
        """Open the file, or replace it if it is damaged. Raises OSError if the disk has no room for it."""
        await asyncio.get_running_loop().run_in_executor(self._writer, _make_room, file.path)
        await self._open(file)

    async def _open(self, file: HistoryFile) -> None:
        loop, known = asyncio.get_running_loop(), file.loss
        if self._damage:
            self._behind_to_ms = written_ms = self._machine.state.now_ms
            await loop.run_in_executor(self._writer, file.replace, Loss(self._wall_ms(), self._damage), written_ms)
            self._damage = ""
        elif not file.is_open:
            opening = partial(file.open, self._wall_ms(), self._behind_to_ms or 0, is_expected=self._had_file)
            await loop.run_in_executor(self._writer, opening)
        if file.loss is not None and file.loss != known and not file.through_ms:
            log.warning("history_replaced", extra={"reason": f"the history file {file.loss.why}"})

    async def _write(self, file: HistoryFile) -> None:
        """Write the pending rows. If the file lacks earlier rows, first copy those from the ledger in the state."""
        loop, syncs = asyncio.get_running_loop(), self._syncs_asked
        if file.old_author is not None:
            await self._take_over(file, file.old_author)
        if self._start is not None:
            await loop.run_in_executor(self._writer, _note_lost_log, file, *self._start)
            self._start = None
        await self._write_audit(file, is_forced=self.is_behind or syncs > self._syncs_done)
        while (until_ms := self._behind_to_ms) is not None:
            state = self._machine.state
            # The ledger lacks the runs of deleted jobs and those from before a restore, even if it looks complete.
            is_new = not file.through_ms and self._had_file and len(state.seats) > 1
            if until_ms > file.through_ms and (self._has_skipped or is_new):
                await loop.run_in_executor(self._writer, file.add_gap, file.through_ms, until_ms)
            if state.rewind is not None and state.rewind not in self._waiting:  # a snapshot may have brought it
                await loop.run_in_executor(self._writer, _follow_rewind, file, state.rewind)
            await loop.run_in_executor(self._writer, self._catch_up, file, state, tuple(state.ledger), until_ms)
            await self._write_audit(file, is_forced=True)
            await self._read_gaps(file)
            if self._behind_to_ms == until_ms:
                self._behind_to_ms, self._has_skipped = None, False
        taken = self._taken
        while self._settled < taken and self._behind_to_ms is None:
            batch = self._waiting[:ROWS_PER_WRITE_MAX]
            await loop.run_in_executor(self._writer, file.add, batch, _applied_ms(reversed(batch)))
            if self._waiting[: len(batch)] == batch:  # `_waiting` may have overflowed and been cleared meanwhile
                del self._waiting[: len(batch)]
                self._settled += len(batch)
            self._progress.set()
        if syncs > self._syncs_done and self._behind_to_ms is None:
            await loop.run_in_executor(self._writer, file.sync)
            self._syncs_done = syncs
            self._progress.set()

    async def _take_over(self, file: HistoryFile, old: Author) -> None:
        """Take over the file of an earlier member. If that was in another cluster, its rows become a fork."""
        loop, own = asyncio.get_running_loop(), self._author
        if own is None or own.cluster == old.cluster or own.member == old.member:
            await loop.run_in_executor(self._writer, file.stay)
            return
        # The state knows all recoveries once it has this member. Until then the file counts as behind.
        self._is_pausing = True
        self._progress.set()
        while own.member not in (state := self._machine.state).seats and own.member not in state.removed:
            self._wake.clear()
            await self._wake.wait()  # the admission is an incident, or comes with a snapshot
        self._is_pausing = False
        fork = fork_of(own.member, file.through_ms, file.audit_through, state.last_recoveries)
        await loop.run_in_executor(
            self._writer, file.join, fork, self._behind_to_ms or 0, partial(_key_of, state, fork)
        )

    async def _write_audit(self, file: HistoryFile, *, is_forced: bool) -> None:
        """Write the pending entries of the audit log.

        `is_forced`: write even without entries, so that the file records up to which index its audit log is complete.
        """
        if self._audit or is_forced:
            state = self._machine.state
            batch, now_ms = self._audit.batch(state, file.audit_through), state.now_ms
            await asyncio.get_running_loop().run_in_executor(self._writer, file.add_audit, batch)
            self._audit.written(batch, now_ms)

    def _catch_up(self, file: HistoryFile, state: ClusterState, uids: Sequence[str], until_ms: int) -> None:
        """Add the rows of the state that are newer than those in the file. Runs in the writer's thread.

        If the cluster was restored or recovered since the last call, all rows of its ledger count as new.
        """
        since_ms, gap_to_ms = file.through_ms, until_ms
        if file.generation and not state.takeover_generation <= file.generation <= state.generation:
            since_ms, gap_to_ms = 0, file.first_ms() or until_ms
        # The ledgers of deleted jobs are dropped too. Then a file that has no rows yet cannot get all from the state.
        kept, is_whole = entries_kept(state), bool(since_ms) or len(state.deleted_jobs) < DELETED_JOBS_KEPT
        rows: list[Unwritten] = []
        since_rest = 0
        for uid in uids:
            found, is_all = known_rows(state, uid, since_ms, until_ms, kept)
            is_whole = is_whole and is_all
            rows += (*known_moves(state, uid), *found)
            since_rest += len(found)
            if len(rows) >= ROWS_PER_WRITE_MAX:
                file.add(rows)
                rows = []
            if since_rest >= ROWS_PER_REST:
                since_rest = 0
                if self._closing.wait(REST_S):
                    return
        if not is_whole:
            file.add_gap(since_ms, gap_to_ms)
        file.add(rows, until_ms)
        file.begin_generation(state.generation)


def _note_lost_log(file: HistoryFile, index: int, now_ms: int) -> None:
    """Add a gap if the snapshot with this index and time begins a generation that the file has not seen.

    Such a snapshot replaces a damaged log. Other members may have runs from the entries that were lost.
    """
    if index % (1 << GENERATION_SHIFT) == 0 and file.audit_through < index and file.through_ms < now_ms:
        file.add_gap(file.through_ms, now_ms)


def _follow_rewind(file: HistoryFile, rewind: Rewind) -> None:
    if not file.read(partial(has_rewound, rewind=rewind)):
        file.add([rewind])


def _all_gaps(connection: sqlite3.Connection) -> tuple[list[Gap], list[AuditGap]]:
    return gaps(connection, 0, 1 << 60), audit_gaps(connection)


def _fill(file: HistoryFile, change: Callable[[HistoryFile], None]) -> bool:
    """Change the file if the disk has room. Returns whether the file is too large then."""
    _check_room(file.path.parent)
    if not file.is_open:
        raise OSError("the history file is not open")
    change(file)
    return file.is_too_large()


def _stopper(closing: threading.Event) -> Callable[[], bool]:
    """Return a function that says whether the node stops, or TRIM_S have passed since its first call."""
    monotonic = SystemClock().monotonic
    began_s = cache(monotonic)
    return lambda: closing.is_set() or began_s() + TRIM_S < monotonic()


def _key_of(state: ClusterState, fork: Fork, uid: str) -> str | None:
    """Return the current key of a job that was created before a recovery or a restore, or None.

    A uid from after that point gets None, because it may mean a different job in each of the two clusters.
    """
    if int(uid.partition("-")[0], 16) >> GENERATION_SHIFT >= max(state.takeover_generation, fork.generation) - 1:
        return None
    job = state.jobs.get(uid)
    return job.key if job is not None else state.deleted_jobs.get(uid)


def _keep_ms(state: ClusterState, key: str) -> int:
    """Return the job's own limit for the age of its rows, in ms, or 0 if the job has no limit or was deleted."""
    job = state.jobs.get(state.job_uids.get(key, ""))
    return job.definition.keep.history_ms if job is not None else 0


def _applied_ms(rows: Iterable[Unwritten]) -> int | None:
    """Return the time of the first row that was produced by a log entry, or None if there is no such row.

    Rows about a change of leader are skipped, because their time comes from this node's clock. Such a time does not
    show how far the node has applied the log.
    """
    for row in rows:
        if isinstance(row, HistoryRow):
            return row.ended_ms
        if isinstance(row, Rewind):
            return row.to_ms
        if not isinstance(row, Incident) or row.kind != "leader":
            return row.at_ms
    return None


def _make_room(path: Path) -> None:
    """Raise OSError if the disk is almost full even without the damaged file that was set aside."""
    try:
        _check_room(path.parent)
    except OSError:
        if not exists(aside_path(path)):
            raise
        delete(aside_path(path))
        _check_room(path.parent)


def _check_room(folder: Path) -> None:
    """Raise OSError if the disk is almost full. The remaining space is reserved for the Raft log."""
    existing = folder if exists(folder) else folder.parent
    size, _, free = shutil.disk_usage(existing)
    if free < min(FREE_BYTES_MIN, size * FREE_SHARE_MIN):
        raise NoRoom(f"no room for the history: {free_space(existing)}")
