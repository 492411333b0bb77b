"""Writes ended runs, slots without a run, and incidents to this node's history file.

The rows come from the log entries that the node applies. After a crash the node applies the log again from its last
snapshot, and ignores rows that are already in the file.

If a snapshot has replaced log entries whose rows are not in the file, these rows come from the ledger. The ledger is a
part of the state and has only the newest rows of each job, so there may be a gap in the file. Then
`http.background.history_copier` copies the missing rows from another node.
"""

from __future__ import annotations

import asyncio
import logging
import os
import sqlite3
import threading
from collections.abc import Iterable, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path
from typing import Final, Protocol

from peercron.core.apply.ledger import entries_kept
from peercron.core.cluster_state import ClusterState
from peercron.core.model.history_rows import HistoryRow, Incident, Unwritten
from peercron.core.queries.history_rows import known_rows
from peercron.errors import Refused
from peercron.history.history_file import Answer, Gap, HistoryFile, Question
from peercron.history.limits import (
    FREE_BYTES_MIN,
    FREE_SHARE_MIN,
    QUESTION_S_MAX,
    QUESTIONS_MAX,
    ROWS_PER_WRITE_MAX,
    WAITING_MAX,
)
from peercron.host.full_disk_errors import free_space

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
    """

    def __init__(self, machine: StateHolder, file: HistoryFile | None) -> None:
        self._machine, self._file = machine, file
        self._generation = machine.generation
        #: Why the file cannot be written. Empty: no problem.
        self.problem = ""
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
        self._task: asyncio.Task[None] | None = None
        if file is not None:
            machine.state.unwritten = []

    def start(self) -> None:
        """Start the task that writes the rows."""
        if self._file is not None:
            self._task = asyncio.get_running_loop().create_task(self._keep_writing(self._file))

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
        return self._behind_to_ms is not None

    async def ask(self, question: Question[Answer]) -> Answer:
        """Call a function that reads from the file, and return its result.

        Before the call, wait up to SETTLE_S until the pending rows are in the file.

        Raises:
            Refused: this node keeps no history, the file cannot be read, or the function takes too long.
        """
        if self._file is None:
            raise Refused("not_found", "this node keeps no history", 0)
        await self._settle(self._taken)
        async with self._questions:
            try:
                return await asyncio.to_thread(self._file.read, question)
            except TimeoutError:
                message = f"the query took longer than {QUESTION_S_MAX:.0f} s; choose a shorter period"
                raise Refused("limit", message, 0) from None
            except sqlite3.Error as error:
                raise Refused("not_ready", f"the history file cannot be read: {error}", 0) from None

    async def add_copies(self, rows: Sequence[HistoryRow | Incident], gap: Gap, left: Sequence[Gap]) -> None:
        """Add rows from another node, and replace `gap` by `left`: the parts of the gap that are still missing.

        Raises sqlite3.Error or OSError.
        """
        assert self._file is not None, "a node without a history has no gaps"
        file, loop = self._file, asyncio.get_running_loop()
        await loop.run_in_executor(self._writer, _check_room, file.path.parent)
        await loop.run_in_executor(self._writer, file.add, rows)
        await loop.run_in_executor(self._writer, file.settle_gap, gap, left)

    async def close(self) -> None:
        """Write the last rows, and close the file."""
        if self._task is not None and self._file is not None:
            await self._settle(self._taken)
            self._closing.set()
            self._task.cancel()
            await asyncio.wait([self._task])
            await asyncio.get_running_loop().run_in_executor(self._writer, self._file.close)
            self._task = None
        self._writer.shutdown(wait=False)

    async def _settle(self, taken: int) -> None:
        """Wait until the first `taken` rows from the state are written. Give up after SETTLE_S, or if a write fails."""
        with suppress(TimeoutError):
            async with asyncio.timeout(SETTLE_S):
                while (self._settled < taken or self._behind_to_ms is not None) and not self.problem:
                    self._progress.clear()
                    await self._progress.wait()

    async def _keep_writing(self, file: HistoryFile) -> None:
        loop = asyncio.get_running_loop()
        trimmed_s = loop.time() - TRIM_EVERY_S
        while True:
            with suppress(TimeoutError):
                async with asyncio.timeout(TRIM_EVERY_S):
                    if self._behind_to_ms is None:
                        await self._wake.wait()
                        await asyncio.sleep(BATCH_S)
            self._wake.clear()
            try:
                await self._write(file)
                if loop.time() - trimmed_s >= TRIM_EVERY_S:
                    trimmed_s = loop.time()
                    state = self._machine.state
                    await loop.run_in_executor(
                        self._writer, file.trim, state.now_ms, lambda key, state=state: _keep_ms(state, key)
                    )
            except Exception as error:  # noqa: BLE001 - a node must also work without its history
                is_expected = isinstance(error, sqlite3.Error | OSError)
                self.problem = str(error) if is_expected else f"{type(error).__name__}: {error}"
                log.warning("history_not_written", extra={"reason": self.problem})
                self._progress.set()
                await asyncio.sleep(RETRY_S)
                self._wake.set()
            else:
                self.problem = ""
                self._progress.set()

    async def _write(self, file: HistoryFile) -> None:
        """Write the pending rows. If the file lacks earlier rows, first copy those from the ledger in the state."""
        loop = asyncio.get_running_loop()
        await loop.run_in_executor(self._writer, _check_room, file.path.parent)
        if not file.is_open:
            await loop.run_in_executor(self._writer, file.open)
        while (until_ms := self._behind_to_ms) is not None:
            state = self._machine.state
            await loop.run_in_executor(self._writer, self._catch_up, file, state, tuple(state.ledger), until_ms)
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
        kept, is_whole = entries_kept(state), True
        rows: list[Unwritten] = []
        since_rest = 0
        for uid in uids:
            found, is_all = known_rows(state, uid, since_ms, until_ms, kept)
            is_whole = is_whole and is_all
            rows += found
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
        if not isinstance(row, Incident):
            return row.ended_ms
        if row.kind != "leader":
            return row.at_ms
    return None


def _check_room(folder: Path) -> None:
    """Raise OSError if the disk is almost full. The remaining space is reserved for the Raft log."""
    existing = folder if folder.exists() else folder.parent
    disk = os.statvfs(existing)
    free, size = disk.f_bavail * disk.f_frsize, disk.f_blocks * disk.f_frsize
    if free < min(FREE_BYTES_MIN, size * FREE_SHARE_MIN):
        raise OSError(f"no room for the history: {free_space(existing)}")
