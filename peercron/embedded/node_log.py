"""Passes the lines of the node to the log of this process, without waiting for the reader of that log.

A line is written only when its stream has room. A thread would not help: while it waits, it holds the locks of the
stream and of the handler, which the application and its exit need too.
"""

from __future__ import annotations

import asyncio
import fcntl
import logging
import select
import sys
import termios
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from typing import Any, Final

from peercron.execution.attached.messages import LogLine, Message, PauseLog

#: While this many characters wait, the node is asked to keep further lines.
PAUSE_CHARS: Final = 64 << 10
#: Further lines are dropped. This holds all that the node may have sent before it has paused.
WAITING_CHARS_MAX: Final = 4 << 20
#: The node's lines fill only this share of a pipe, so that the application's own lines find room.
PIPE_SHARE: Final = 1 / 3
#: How often a full stream is checked, and how many lines are written in one turn of the event loop.
RETRY_S: Final = 0.01
LINES_PER_TURN_MAX: Final = 100
#: How long a process that leaves waits for the reader.
CLOSE_S: Final = 2.0

log = logging.getLogger(__name__)
node_log = logging.getLogger("peercron.node")


class NodeLog:
    """The lines of the node that wait in this process. `send` sends a message to the node."""

    def __init__(self, send: Callable[[Message], None]) -> None:
        self._send, self._loop = send, asyncio.get_running_loop()
        self._waiting: deque[LogLine] = deque()
        self._waiting_chars = self._dropped = 0
        self._is_paused = False
        self._timer: asyncio.TimerHandle | None = None

    def connected(self) -> None:
        """Note that another node sends the lines from now on."""
        if self._is_paused:
            self._send(PauseLog(is_paused=True))

    def add(self, message: LogLine) -> None:
        """Log the line now, or as soon as there is room."""
        if self._waiting_chars + len(message.line) > WAITING_CHARS_MAX:
            self._dropped += 1
            return
        self._waiting.append(message)
        self._waiting_chars += len(message.line)
        if self._timer is None:
            self._write()
        self._set_paused(self._is_paused or self._waiting_chars >= PAUSE_CHARS)

    async def close(self) -> None:
        """Wait for at most CLOSE_S until the lines are written, and write none after that."""
        until_s = self._loop.time() + CLOSE_S
        try:
            while self._waiting and self._loop.time() < until_s:  # noqa: ASYNC110 - the stream is polled anyway
                await asyncio.sleep(RETRY_S)
        finally:
            if self._timer is not None:
                self._timer.cancel()

    def _write(self) -> None:
        self._timer, count = None, 0
        try:
            while self._waiting and count < LINES_PER_TURN_MAX and _has_room_for(self._waiting[0]):
                message, count = self._waiting.popleft(), count + 1
                self._waiting_chars -= len(message.line)
                _log(message)
        except Exception:  # a handler or a filter of the application has failed
            log.exception("this process could not log a line of its node")
        if self._waiting:
            self._timer = self._loop.call_later(0 if count else RETRY_S, self._write)
            return
        self._set_paused(False)
        if self._dropped:
            log.warning("%d lines of the node are dropped: the log of this process is read too slowly", self._dropped)
            self._dropped = 0

    def _set_paused(self, is_paused: bool) -> None:
        if is_paused != self._is_paused:
            self._is_paused = is_paused
            self._send(PauseLog(is_paused))


def _goes_to_stderr(message: LogLine) -> bool:
    return message.is_json or not node_log.hasHandlers()


def _log(message: LogLine) -> None:
    """Pass a line to the application's handlers, whatever the level of its loggers is: --log-level has chosen it."""
    if _goes_to_stderr(message):
        with suppress(OSError, ValueError, AttributeError):  # the program has no standard error
            sys.stderr.write(f"{message.line}\n")
            sys.stderr.flush()
    elif message.level >= node_log.level:
        node_log.handle(node_log.makeRecord(node_log.name, message.level, "node", 0, message.text, (), None))


def _has_room_for(message: LogLine) -> bool:
    streams: list[Any] = [sys.stderr] if _goes_to_stderr(message) else []
    logger = None if streams else node_log
    while logger is not None:
        # A handler that names no stream, such as that of rich or loguru, most likely writes to stderr.
        streams += [getattr(each, "stream", sys.stderr) for each in logger.handlers if message.level >= each.level]
        logger = logger.parent if logger.propagate else None
    size = len(message.line.encode(errors="replace"))
    return all(_has_room(stream, size) for stream in streams)


def _has_room(stream: Any, size: int) -> bool:
    """Return whether a write of this many bytes would return at once, with or without an error."""
    with suppress(OSError, ValueError, AttributeError, TypeError):  # the stream has no descriptor, or is no pipe
        number, poll = stream.fileno(), select.poll()
        poll.register(number, select.POLLOUT)
        if (events := poll.poll(0)) != [(number, select.POLLOUT)]:
            return bool(events)
        capacity = fcntl.fcntl(number, fcntl.F_GETPIPE_SZ)
        unread = int.from_bytes(fcntl.ioctl(number, termios.FIONREAD, bytes(4)), sys.byteorder)
        return not unread or unread + size <= capacity * PIPE_SHARE
    return True
