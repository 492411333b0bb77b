"""Writes a snapshot before the journal is full: when the feature level has risen, and at an orderly stop.

Otherwise a quiet cluster would apply a year of old entries with each new release, and one forgotten rule would change
its state. The node needs neither snapshot to be correct. So each gets one try, and only where it can do no harm.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable
from contextlib import suppress
from operator import attrgetter
from typing import Final

import msgspec

from peercron.consensus.driver import Driver
from peercron.core.model.alerts import ProblemKind
from peercron.core.model.event_log import Event, EventLog, Position
from peercron.core.queries.alerts.streaks import problem_of
from peercron.core.queries.nodes.member_names_and_sessions import name_of
from peercron.errors import DataDirError
from peercron.node.data_dir.data_dir import EVENTS, DataDir
from peercron.node.history.history_writer import History
from peercron.node.membership.disk_use import DiskUse
from peercron.node.replication.state_machine import StateMachine
from peercron.system.background_tasks import Tasks

log = logging.getLogger(__name__)

#: A stopping node writes no snapshot if its last one was larger than this, and gives up after STOP_S.
STOP_BYTES_MAX: Final = 4 << 20
STOP_S: Final = 0.5
#: The disk must have this much room, beyond twice the size of the last snapshot and the journal.
SPARE_BYTES: Final = 64 << 20

_Row = tuple[int, int, int, str, str, str, tuple[tuple[str, str | int | bool], ...]]
_row_of = attrgetter("index", "n", "at_ms", "kind", "what", "name", "facts")


class _Saved(msgspec.Struct, array_like=True):
    index: int
    parts: list[tuple[Position, list[_Row]]]
    #: `floor_ms` and `lost` of the data changes. None: there are no losses, or release 0.6.0 has saved the events.
    losses: tuple[int, dict[str, tuple[Position, int]]] | None = None


class EarlySnapshots:
    """Create this before the node applies its log. Call `check` every few seconds, and `close` at the end."""

    def __init__(
        self,
        machine: StateMachine,
        driver: Driver,
        history: History,
        data_dir: DataDir,
        disk_use: Callable[[], DiskUse | None],
    ) -> None:
        self._machine, self._driver, self._history = machine, driver, history
        self._data_dir, self._disk_use = data_dir, disk_use
        self._tasks = Tasks()
        self._load_events()

    def _load_events(self) -> None:
        """Give the state the events that were saved with its snapshot."""
        with suppress(OSError, UnicodeError):
            if self._driver.counters.snapshot_bytes and (text := self._data_dir.read_note(EVENTS)):
                state = self._machine.state
                state.event_log = events_from(text, state.index, state.event_log)

    def check(self) -> None:
        if self._machine.has_new_level and not self._tasks:
            self._tasks.start(self._write_for_level())

    async def close(self) -> None:
        await self._tasks.close()

    async def write_at_stop(self) -> None:
        """Write a snapshot if that is quick. Call this after `Driver.stop` and `History.close`."""
        if self._driver.counters.snapshot_bytes <= STOP_BYTES_MAX and self._history.is_written and self._is_harmless():
            with suppress(TimeoutError):
                async with asyncio.timeout(STOP_S):
                    await self._write()

    async def _write_for_level(self) -> None:
        # Only the log can give the history the rows that it still lacks.
        if await self._history.flush() and not self._driver.is_busy_for_snapshot and self._is_harmless():
            self._machine.has_new_level = False
            await self._write()

    def _is_harmless(self) -> bool:
        state, replica, use = self._machine.state, self._driver.replica, self._disk_use()
        is_named = problem_of(state, ProblemKind.DIVERGED, name_of(state, replica.me)) is not None
        if is_named or any(problem.kind is ProblemKind.STATES_DIFFER for problem in state.problems.values()):
            return False  # the log may still give the right state
        needed = 2 * (self._driver.counters.snapshot_bytes + replica.journal.bytes) + SPARE_BYTES
        return use is None or use.free_bytes >= needed

    async def _write(self) -> None:
        state, writing = self._machine.state, self._driver.take_snapshot(is_optional=True)
        if writing is None:
            return
        assert state.event_log is not None, "a node records events from its start"
        text = events_text(state.event_log, state.index)
        (failure,) = await asyncio.gather(writing, return_exceptions=True)  # the snapshotter logs it
        if failure is None:
            try:
                self._data_dir.write_note(EVENTS, text)
            except DataDirError as error:
                log.warning("events_not_saved", extra={"reason": str(error)})


def events_text(events: EventLog, index: int) -> str:
    """Return the events of the state with this index as JSON.

    A starting node gets its events by applying the log again, so it would lack all those that its snapshot covers.
    """
    parts = [(part.floor, list(map(_row_of, part.kept_after((0, 0))))) for part in events.parts]
    data = events.audit.data_changes
    losses = [(data.floor_ms, data.lost)] if data.floor[0] or data.lost else []
    return msgspec.json.encode((index, parts, *losses), enc_hook=str).decode()  # a reason is a subclass of str


def events_from(text: str, index: int, empty: EventLog | None = None) -> EventLog:
    """Put the saved events into an empty log, unless they are unreadable or belong to another index."""
    events = empty or EventLog(index)
    try:
        saved = msgspec.json.decode(text, type=_Saved)
    except msgspec.DecodeError:
        return events
    if saved.index == index and len(saved.parts) == len(events.parts):
        for part, (floor, rows) in zip(events.parts, saved.parts, strict=True):
            part.floor = floor
            for row in rows:
                part.append(Event(*row))
        data = events.audit.data_changes
        # Release 0.6.0 saved no `losses`. If it has dropped data changes, their namespaces are unknown.
        if saved.losses is not None or not data.floor[0]:
            data.floor_ms, data.lost = saved.losses or (0, {})
    return events
