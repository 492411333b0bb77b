"""Writes ended runs, slots without a run, and incidents to this node's history file.

The rows come from the log entries that the node applies. After a crash the node applies the log again from its last
snapshot, and ignores rows that are already in the file.

If a snapshot has replaced log entries whose rows are not in the file, these rows come from the ledger. The ledger is a
part of the state and has only the newest rows of each job, so there may be a gap in the file. Then
`daemon.background.history_copier` copies the missing rows from another node.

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
from functools import partial
from pathlib import Path
from typing import Final, Protocol

from peercron.clock import SystemClock
from peercron.core import rules
from peercron.core.apply.ledger import entries_kept
from peercron.core.cluster_state import ClusterState
from peercron.core.limits import DELETED_JOBS_KEPT
from peercron.core.model.history_rows import HistoryRow, Incident, Unwritten
from peercron.core.model.rewinds import Rewind
from peercron.core.queries.history_rows import known_moves, known_rows
from peercron.errors import Refused
from peercron.node.history.damage import Loss, aside_path, damage_of, delete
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
from peercron.system.background_tasks import Tasks
from peercron.system.host.file_status import exists
from peercron.system.host.full_disk_errors import free_space
from peercron.system.host.retention_clock import RetentionClock

log = logging.getLogger(__name__)

#: New rows are collected for this long, so that one transaction can write many of them.
BATCH_S: Final = 0.5
#: Pause after a failed write.
RETRY_S: Final = 30.0
#: How often the file is trimmed to its limits for age and size.
TRIM_EVERY_S: Final = 600.0
#: How long a query waits for rows that are not written yet, and how long a stopping node waits for its last rows.
SETTLE_S: Final = 2.0
#: A thread that reads the ledgers of many jobs pauses for REST_S after every ROWS_PER_REST rows. The pauses leave time
#: for the rest of the node.
REST_S: Final = 0.01
ROWS_PER_REST: Final = 500


class StateHolder(Protocol):
    """The interface that `History` needs from the state machine."""

    state: ClusterState
    generation: int


class History:
    """The history that one node keeps: ended runs, slots without a run, and incidents.

    Args:
        machine: the state machine, which collects the rows to write.
        file: the history file. None: this node keeps no history.
        wall_ms: returns the time of this host. Default: the system's clock.
    """

    def __init__(
        self, machine: StateHolder, file: HistoryFile | None, wall_ms: Callable[[], int] | None = None
    ) -> None:
        self._machine, self._file, self._wall_ms = machine, file, wall_ms or SystemClock().wall_ms
        #: True: the node starts from a snapshot, so it has written a history before.
        self._had_file = machine.state.level in rules.HISTORY_FILE
        #: The gaps of the file, as of its last change.
        self.gaps: Sequence[Gap] = ()
        #: Damage that was found in the file, which is not replaced yet. Empty: none.
        self._damage = ""
        self._generation = machine.generation
        #: Why the file cannot be written. Empty: no problem.
        self.problem = ""
        #: True during the pause after a failed write. Queries then do not wait for the pending rows.
        self._is_pausing = False
        #: Rows that are not written yet.
        self._waiting: list[Unwritten] = []
        #: How many rows were taken from the state so far, and how many of those were written or dropped.
        self._taken = self._settled = 0
        #: Runs that ended up to this time may be missing from both the file and `_waiting`. None: no rows are missing.
        self._behind_to_ms = machine.state.now_ms if file is not None else None
        self._wake, self._progress = asyncio.Event(), asyncio.Event()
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
        rows = self._machine.state.unwritten
        if self._generation != self._machine.generation and rows is not None:
            self._generation = self._machine.generation
            self._behind_to_ms = _applied_ms(rows) or self._machine.state.now_ms
            self._wake.set()
        if not rows:
            return
        self._waiting += rows
        self._taken += len(rows)
        rows.clear()
        if len(self._waiting) > WAITING_MAX:
            self._settled += len(self._waiting)
            self._behind_to_ms, self._waiting = self._machine.state.now_ms, []
        self._wake.set()

    @property
    def is_behind(self) -> bool:
        """True: the file may lack runs that the state knows. The next successful write adds them."""
        return self._behind_to_ms is not None or bool(self._damage)

    @property
    def is_written(self) -> bool:
        """True: the file has the rows of all entries that this node has applied."""
        return not (self.is_behind or self._waiting or self._machine.state.unwritten)

    async def flush(self) -> bool:
        """Wait up to SETTLE_S until the rows that are pending now are in the file. Returns whether they are."""
        taken = self._taken
        await self._settle(taken)
        return self._settled >= taken and not self.is_behind

    @property
    def loss(self) -> Loss | None:
        """Return when and why the file was last lost. None: it never was."""
        return self._file.loss if self._file is not None else None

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
        await self._settle(self._taken)
        async with self._questions:
            with self._noting_damage(file):
                return await asyncio.to_thread(file.read, question)

    @contextmanager
    def _noting_damage(self, file: HistoryFile) -> Iterator[None]:
        """If the block raises an error that proves damage, let the writing task replace the file."""
        epoch = file.epoch
        try:
            yield
        except sqlite3.Error as error:
            # The error of a file that was replaced meanwhile says nothing about the new one.
            if file.is_open and epoch == file.epoch and not epoch % 2 and (damage := damage_of(error)):
                self._damage = damage
                self._wake.set()
            raise

    async def add_copies(self, rows: Sequence[HistoryRow | Incident], gap: Gap, left: Sequence[Gap]) -> None:
        """Add rows from another node, and replace `gap` by `left`: the parts of the gap that are still missing.

        Raises sqlite3.Error or OSError.
        """
        assert self._file is not None, "a node without a history has no gaps"
        file, loop = self._file, asyncio.get_running_loop()
        await loop.run_in_executor(self._writer, _check_room, file.path.parent)
        with self._noting_damage(file):
            await loop.run_in_executor(self._writer, _add_copies, file, rows, gap, left)
            await self._read_gaps(file)

    async def _read_gaps(self, file: HistoryFile) -> None:
        self.gaps = await asyncio.get_running_loop().run_in_executor(self._writer, file.read, _all_gaps)

    async def close(self) -> None:
        """Write the last rows, and close the file."""
        if self._is_started and self._file is not None:
            self.after_turn()
            await self._settle(self._taken)
            self._closing.set()
            self._tasks.cancel()
            await self._tasks.wait()
            await asyncio.get_running_loop().run_in_executor(self._writer, self._file.close)
            self._is_started = False
        self._writer.shutdown(wait=False)

    async def _settle(self, taken: int) -> None:
        """Wait until the first `taken` rows from the state are written. Give up after SETTLE_S, or if a write fails."""
        with suppress(TimeoutError):
            async with asyncio.timeout(SETTLE_S):
                while (self._settled < taken or self.is_behind) and not self._is_pausing:
                    self._progress.clear()
                    await self._progress.wait()

    async def _keep_checking(self, file: HistoryFile) -> None:
        while True:
            while self.is_behind:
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
        loop = asyncio.get_running_loop()
        trimmed_s = loop.time() - TRIM_EVERY_S
        clock = RetentionClock(file.path.with_name("time"), self._wall_ms(), loop.time())
        while True:
            with suppress(TimeoutError):
                async with asyncio.timeout(TRIM_EVERY_S):
                    if not self.is_behind:
                        await self._wake.wait()
                        await asyncio.sleep(BATCH_S)
            self._wake.clear()
            was_damaged = bool(self._damage)
            try:
                await self._prepare(file)
                with self._noting_damage(file):
                    await self._write(file)
                    if loop.time() - trimmed_s >= TRIM_EVERY_S:
                        trimmed_s = loop.time()
                        keep_ms_of = partial(_keep_ms, self._machine.state)
                        now_ms = await loop.run_in_executor(self._writer, clock.now_ms, self._wall_ms(), trimmed_s)
                        now_ms = min(now_ms, self._machine.state.now_ms)
                        await loop.run_in_executor(self._writer, file.trim, now_ms, keep_ms_of)
                        await self._read_gaps(file)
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

    async def _prepare(self, file: HistoryFile) -> None:
        """Open the file, or replace it if it is damaged. Raises OSError if the disk has no room for it."""
        loop, known = asyncio.get_running_loop(), file.loss
        await loop.run_in_executor(self._writer, _make_room, file.path)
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
        loop = asyncio.get_running_loop()
        while (until_ms := self._behind_to_ms) is not None:
            state = self._machine.state
            if state.rewind is not None and state.rewind not in self._waiting:  # a snapshot may have brought it
                await loop.run_in_executor(self._writer, _follow_rewind, file, state.rewind)
            await loop.run_in_executor(self._writer, self._catch_up, file, state, tuple(state.ledger), until_ms)
            await self._read_gaps(file)
            if self._behind_to_ms == until_ms:
                self._behind_to_ms = None
        while self._waiting:
            batch = self._waiting[:ROWS_PER_WRITE_MAX]
            await loop.run_in_executor(self._writer, file.add, batch, _applied_ms(reversed(batch)))
            if self._waiting[: len(batch)] == batch:  # `_waiting` may have overflowed and been cleared meanwhile
                del self._waiting[: len(batch)]
                self._settled += len(batch)
            self._progress.set()

    def _catch_up(self, file: HistoryFile, state: ClusterState, uids: Sequence[str], until_ms: int) -> None:
        """Add the rows of the state that are newer than those in the file. Runs in the writer's thread.

        If the cluster was restored or recovered since the last call, all rows of its ledger count as new.
        """
        since_ms, gap_to_ms = file.through_ms, until_ms
        if file.generation not in (0, state.generation):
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


def _follow_rewind(file: HistoryFile, rewind: Rewind) -> None:
    if not file.read(partial(has_rewound, rewind=rewind)):
        file.add([rewind])


def _all_gaps(connection: sqlite3.Connection) -> list[Gap]:
    return gaps(connection, 0, 1 << 60)


def _add_copies(file: HistoryFile, rows: Sequence[HistoryRow | Incident], gap: Gap, left: Sequence[Gap]) -> None:
    if not file.is_open:
        raise OSError("the history file is not open")
    file.add(rows)
    file.settle_gap(gap, left)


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
        raise OSError(f"no room for the history: {free_space(existing)}")
