"""Formats the log on stderr: one line per event, as text for people or as JSON for log collectors.

A log call passes a short event name (`leader_changed`) and its fields (`extra={"leader": "n2"}`):

    2026-11-23T12:00:00.123Z info    n1 leader_changed leader=n2 term=7
    {"time":"2026-11-23T12:00:00.123Z","level":"info","node":"n1","event":"leader_changed","leader":"n2","term":7}
"""

from __future__ import annotations

import atexit
import json
import logging
import os
import re
import sys
from typing import Any, Final, TextIO

from peercron.clock import Clock, SystemClock
from peercron.system.config.settings import Settings
from peercron.system.config.worker_settings import WorkerSettings
from peercron.system.telemetry.job_lines import JobLineFormatter, log_time
from peercron.system.telemetry.job_log import JOB_LOG, JobLog
from peercron.system.telemetry.log_writer import Descriptor, LogWriter
from peercron.system.telemetry.recent_warnings import PROBLEMS, extra_fields
from peercron.system.text.control_characters import printable

log = logging.getLogger(__name__)

#: With --log-job-output: how long a process that exits waits for the reader of its log.
EXIT_WAIT_S = 2.0
#: Minimum time between two log lines with the same message, if clients can trigger the message again and again.
REPEAT_S = 60.0
#: All loggers in _REPEATING together write at most this many messages within REPEAT_S. Further ones are dropped.
REMEMBERED_MAX = 256
#: Loggers of messages that clients and peers can trigger.
_REPEATING = (
    "aiohttp.server",
    "aiohttp.access",
    "asyncio",
    "peercron.system.net.acceptor",
    "peercron.consensus.transport",
    "peercron.outputs.reading.of_members",
    "peercron.http_api.server.connection_limits",
)
_NEEDS_QUOTES = re.compile('[ "=\n]')

#: The lowest level of Python that has this priority of syslog, in descending order.
_PRIORITIES: Final = ((logging.CRITICAL, 2), (logging.ERROR, 3), (logging.WARNING, 4), (logging.INFO, 6))
_DEBUG: Final = 7


class JournalHandler(logging.StreamHandler[TextIO]):
    """Puts the level before each line of a record, because journald makes an entry of each."""

    def format(self, record: logging.LogRecord) -> str:
        prefix = level_prefix(record.levelno)
        return prefix + super().format(record).replace("\n", f"\n{prefix}")


class _LineFormatter(logging.Formatter):
    def __init__(self, node: str) -> None:
        super().__init__()
        self.node = node

    def fields(self, record: logging.LogRecord) -> dict[str, Any]:
        """Return the fields of a log line, in order."""
        fields = {
            "time": log_time(int(record.created * 1_000)),
            "level": record.levelname.lower(),
            "node": self.node,
            "event": record.getMessage(),
            **extra_fields(record),
        }
        if record.exc_info and record.exc_info[0] is not None:
            fields["exception"] = self.formatException(record.exc_info)
        return fields


class JsonFormatter(_LineFormatter):
    """Writes one JSON object per line. Values that JSON cannot represent become text."""

    def format(self, record: logging.LogRecord) -> str:
        return json.dumps(self.fields(record), default=str, separators=(",", ":"), ensure_ascii=False)


class TextFormatter(_LineFormatter):
    """Writes time, level, node and event, then key=value. The traceback of an exception follows on separate lines."""

    def format(self, record: logging.LogRecord) -> str:
        fields = self.fields(record)
        time, level, node, event = map(fields.pop, ("time", "level", "node", "event"))
        exception = fields.pop("exception", "")
        rest = "".join([f" {key}={_text(value)}" for key, value in fields.items()])
        # Escape control characters, so that logged input cannot forge another line or control a terminal.
        line = printable(f"{time} {level:<7} {node} {event}{rest}")
        return line + printable(f"\n{exception}", keep="\n") if exception else line


def _text(value: object) -> str:
    text = str(value)
    return json.dumps(text, ensure_ascii=False) if not text or _NEEDS_QUOTES.search(text) else text


class RepeatFilter(logging.Filter):
    """Drops repeated messages. A logger in _REPEATING may log the same message only once in REPEAT_S seconds."""

    def __init__(self, clock: Clock) -> None:
        super().__init__()
        self._clock = clock
        self._logged_s: dict[tuple[str, str, str], float] = {}

    def filter(self, record: logging.LogRecord) -> bool:
        if record.name not in _REPEATING:
            return True
        key, now_s = (record.name, str(record.msg), repr(extra_fields(record))), self._clock.monotonic()
        while self._logged_s and now_s - next(iter(self._logged_s.values())) >= REPEAT_S:
            del self._logged_s[next(iter(self._logged_s))]
        if key in self._logged_s or len(self._logged_s) >= REMEMBERED_MAX:
            return False
        self._logged_s[key] = now_s
        return True


def configure(settings: Settings | WorkerSettings, stream: TextIO | None = None, clock: Clock | None = None) -> None:
    """Send all logs of this process to `stream` (default: stderr) in the format of the settings."""
    to_journal = is_journal(stream or sys.stderr)
    if settings.log_job_output and stream is None:
        # Jobs can fill the pipe of stderr. So no write to it may block, not even that of the last error message.
        writer = LogWriter(Descriptor(sys.stderr.fileno()), _report_dropped)
        atexit.register(writer.stop, EXIT_WAIT_S)
        sys.stderr = writer
        prefix = level_prefix(logging.INFO) if to_journal else ""
        formatter = JobLineFormatter(settings.name, is_json=settings.log_format == "json", prefix=prefix)
        JOB_LOG.log = JobLog(formatter, writer)
    handler = (JournalHandler if to_journal else logging.StreamHandler)(stream or sys.stderr)
    handler.setFormatter(
        JsonFormatter(settings.name) if settings.log_format == "json" else TextFormatter(settings.name)
    )
    handler.addFilter(RepeatFilter(clock or SystemClock()))
    logging.basicConfig(level=settings.log_level.upper(), handlers=[handler, PROBLEMS], force=True)


def _report_dropped(count: int) -> None:
    log.warning("log_lines_dropped", extra={"lines": count})


def rename_node(name: str) -> None:
    """Use this node name in all further log lines. The cluster may rename a node that was started without --name."""
    for handler in logging.getLogger().handlers:
        if isinstance(handler.formatter, _LineFormatter):
            handler.formatter.node = name
    if JOB_LOG.log is not None:
        JOB_LOG.log.formatter.node = name


def is_journal(stream: TextIO) -> bool:
    """Return whether journald reads this stream. A process with another stderr may have inherited the variable."""
    try:
        status = os.fstat(stream.fileno())
    except (OSError, ValueError):
        return False
    return os.environ.get("JOURNAL_STREAM") == f"{status.st_dev}:{status.st_ino}"


def level_prefix(severity: int) -> str:
    """Return the start of a line with this level of Python. journald removes it.

    >>> level_prefix(logging.WARNING)
    '<4>'
    """
    return f"<{next((priority for least, priority in _PRIORITIES if severity >= least), _DEBUG)}>"
