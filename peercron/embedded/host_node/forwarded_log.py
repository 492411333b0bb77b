"""Sends the node's log to an attached process. The node outlives its starter, and so cannot share a log with it."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable
from contextlib import suppress
from typing import Final

from peercron.clock import SystemClock
from peercron.execution.attached.messages import LogLine
from peercron.system.telemetry.logging_setup import JsonFormatter, RepeatFilter, TextFormatter
from peercron.system.telemetry.recent_warnings import PROBLEMS

#: A longer line is cut, so that it fits into a message.
LINE_CHARS_MAX: Final = 100_000


class _Handler(logging.Handler):
    def __init__(self, send: Callable[[LogLine], None]) -> None:
        super().__init__()
        self._send, self._loop = send, asyncio.get_running_loop()

    def emit(self, record: logging.LogRecord) -> None:
        line, is_json = self.format(record)[:LINE_CHARS_MAX], isinstance(self.formatter, JsonFormatter)
        # The application's handlers add the time and the level themselves.
        text = line if is_json else line.split(maxsplit=2)[2]
        message = LogLine(record.levelno, line=line, text=text, is_json=is_json)
        with suppress(RuntimeError):  # the loop is closed
            self._loop.call_soon_threadsafe(self._send, message)


def forward_log(send: Callable[[LogLine], None], name: str, log_format: str, level: str) -> None:
    """Pass each line of this process's log to `send`, in the event loop. `name` is that of the node."""
    handler = _Handler(send)
    handler.setFormatter(JsonFormatter(name) if log_format == "json" else TextFormatter(name))
    handler.addFilter(RepeatFilter(SystemClock()))
    logging.basicConfig(level=level.upper(), handlers=[handler, PROBLEMS], force=True)
