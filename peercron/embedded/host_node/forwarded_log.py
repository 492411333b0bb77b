"""Sends the node's log to an attached process. The node outlives its starter, and so cannot share a log with it."""

from __future__ import annotations

import asyncio
import logging
import queue
import time
from collections.abc import Callable
from contextlib import suppress
from typing import Final

from peercron.clock import SystemClock
from peercron.embedded.host_node.connections import Connections
from peercron.execution.attached.messages import LogLine
from peercron.system.config.settings import Settings
from peercron.system.config.worker_settings import WorkerSettings
from peercron.system.telemetry.job_lines import JobLineFormatter
from peercron.system.telemetry.job_log import JOB_LOG, JobLog
from peercron.system.telemetry.log_writer import LogWriter
from peercron.system.telemetry.logging_setup import JsonFormatter, RepeatFilter, TextFormatter
from peercron.system.telemetry.recent_warnings import PROBLEMS

#: A longer line is cut, so that it fits into a message.
LINE_CHARS_MAX: Final = 100_000
#: How often the lines of jobs are offered again while no process takes them.
RETRY_S: Final = 0.05


class _Handler(logging.Handler):
    def __init__(self, send: Callable[[LogLine], None]) -> None:
        super().__init__()
        self._send, self._loop = send, asyncio.get_running_loop()

    def emit(self, record: logging.LogRecord) -> None:
        line, is_json = self.format(record)[:LINE_CHARS_MAX], isinstance(self.formatter, JsonFormatter)
        with suppress(RuntimeError):  # the loop is closed
            self._loop.call_soon_threadsafe(self._send, _message(record.levelno, line, is_json=is_json))


class _JobLines:
    """The attached processes as the destination of the lines of jobs; see `log_writer.Destination`."""

    def __init__(self, connections: Connections, *, is_json: bool) -> None:
        self._connections, self._is_json, self._loop = connections, is_json, asyncio.get_running_loop()

    def wait(self) -> None:
        answers: queue.SimpleQueue[bool] = queue.SimpleQueue()
        while True:
            self._in_loop(lambda: answers.put(self._connections.is_log_sent()))
            if answers.get():
                return
            time.sleep(RETRY_S)  # noqa: TID251 - this is the thread of the writer

    def write(self, data: bytes) -> None:
        self._in_loop(lambda: self._send(data))

    def _send(self, data: bytes) -> None:
        for line in data.splitlines():
            self._connections.log(_message(logging.INFO, line.decode(), is_json=self._is_json))

    def _in_loop(self, call: Callable[[], None]) -> None:
        try:
            self._loop.call_soon_threadsafe(call)
        except RuntimeError:
            raise BrokenPipeError("the event loop is closed") from None


def _message(level: int, line: str, *, is_json: bool) -> LogLine:
    # The application's handlers add the time and the level themselves.
    return LogLine(level, line=line, text=line if is_json else line.split(maxsplit=2)[2], is_json=is_json)


def forward_log(send: Callable[[LogLine], None], name: str, log_format: str, level: str) -> None:
    """Pass each line of this process's log to `send`, in the event loop. `name` is that of the node."""
    handler = _Handler(send)
    handler.setFormatter(JsonFormatter(name) if log_format == "json" else TextFormatter(name))
    handler.addFilter(RepeatFilter(SystemClock()))
    logging.basicConfig(level=level.upper(), handlers=[handler, PROBLEMS], force=True)


def forward_job_lines(connections: Connections, settings: Settings | WorkerSettings) -> None:
    """With --log-job-output, pass the lines of jobs to an attached process too. Call this in the event loop."""
    if settings.log_job_output:
        is_json = settings.log_format == "json"
        writer = LogWriter(_JobLines(connections, is_json=is_json))
        JOB_LOG.log = JobLog(JobLineFormatter(settings.name, is_json=is_json), writer)
