"""Collects the output of an in-process job: what the job prints, and its log records.

Output of other parts of the application is not collected. The application's own streams and log get a job's output with
its secrets masked.
"""

from __future__ import annotations

import io
import logging
import sys
from collections import deque
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager, suppress
from contextvars import ContextVar
from functools import cache
from typing import Any, Final

from peercron.system.redaction.masking import NO_MASK, Mask

#: Receives what the current task or thread prints. None: the task belongs to no run.
_RECEIVER: ContextVar[Callable[[str], None] | None] = ContextVar("peercron_run_output", default=None)
#: The secrets of the run to which the current task or thread belongs.
_MASK: ContextVar[Mask] = ContextVar("peercron_run_mask", default=NO_MASK)
#: The logger of `ctx.log`. By default, many applications log only warnings. So this logger gets the level INFO, unless
#: the application has set a level for it.
_JOB_LOGGER: Final = "peercron.job"


class _Nowhere(io.TextIOBase):
    """Drops all output. Used in place of sys.stdout or sys.stderr if that stream is None."""

    def write(self, text: str) -> int:
        return len(text)


class _Stream:
    """Replaces sys.stdout or sys.stderr. The original stream gets the output of no run, or with `echo` all output."""

    def __init__(self, original: Any, *, echo: bool) -> None:
        self.original, self.echo = original, echo
        self._stream: Any = _Nowhere() if original is None else original

    def write(self, text: str) -> Any:
        if (receive := _RECEIVER.get()) is not None:
            receive(text)
            if not self.echo:
                return len(text)
        if not (mask := _MASK.get()):
            return self._stream.write(text)
        self._stream.write(mask.text(text))
        return len(text)

    def writelines(self, texts: Iterable[str]) -> None:
        for text in texts:
            self.write(text)

    def __getattr__(self, name: str) -> Any:
        return getattr(self._stream, name)


#: The latest replacements. Python 3.11's `print` holds no reference to its stream, so it crashes the process if another
#: thread frees that stream meanwhile.
_STREAMS: Final[deque[_Stream]] = deque(maxlen=16)


def _replacement(original: Any, *, echo: bool) -> _Stream:
    stream = next((each for each in list(_STREAMS) if each.original is original and each.echo == echo), None)
    if stream is None:
        _STREAMS.append(stream := _Stream(original, echo=echo))
    return stream


class _LogHandler(logging.Handler):
    """Adds the log records of a run to the run's output."""

    def __init__(self) -> None:
        super().__init__()
        self.setFormatter(logging.Formatter("%(asctime)s %(levelname)s %(name)s: %(message)s"))

    def emit(self, record: logging.LogRecord) -> None:
        if (receive := _RECEIVER.get()) is not None:
            try:
                receive(f"{self.format(record)}\n")
            except Exception:  # noqa: BLE001 - as in the standard handlers, a bad logging call must not end the job
                self.handleError(record)


@cache
def _collect_log_records() -> None:
    """Give each run the records that it sends to the root logger, from now on.

    A handler at the root logger would make the application's log look configured, and `logging.basicConfig` would do
    nothing. So this wraps `Logger.callHandlers`, as Sentry does.
    """
    handler, call_handlers = _LogHandler(), logging.Logger.callHandlers

    def call_all_handlers(self: logging.Logger, record: logging.LogRecord) -> None:
        if mask := _MASK.get():
            with suppress(Exception):  # the handlers report a bad logging call
                _mask_record(record, mask)
        if _RECEIVER.get() is None or not _reaches_root(self):
            call_handlers(self, record)
            return
        handler.emit(record)
        token = _RECEIVER.set(None)  # a handler that writes to sys.stderr must not add the record again
        try:
            call_handlers(self, record)
        finally:
            _RECEIVER.reset(token)

    logging.Logger.callHandlers = call_all_handlers  # type: ignore[method-assign]


def _mask_record(record: logging.LogRecord, mask: Mask) -> None:
    """Replace the message and the exception of a record with masked text, if they have a secret."""
    message = record.getMessage()
    traceback = logging.Formatter().formatException(record.exc_info) if record.exc_info else ""
    if mask.text(traceback) != traceback:
        message, record.exc_info, record.exc_text = f"{message}\n{traceback}", None, None
    if (masked := mask.text(message)) != message:
        record.msg, record.args = masked, ()


def _reaches_root(logger: logging.Logger) -> bool:
    while logger.propagate and logger.parent is not None:
        logger = logger.parent
    return logger is logging.root


class RunOutput:
    """Replaces sys.stdout and sys.stderr while in-process jobs run, and restores them afterwards.

    `echo`: text that a job prints also goes to the original streams.
    """

    def __init__(self, *, echo: bool = False) -> None:
        self._runs, self._echo = 0, echo

    @contextmanager
    def sent_to(self, receive: Callable[[str], None], mask: Mask = NO_MASK) -> Iterator[None]:
        """Pass all output and log records of the current task to `receive`.

        This includes the tasks that it starts, and the functions that it runs with `asyncio.to_thread`. `mask` hides
        secrets from the application's streams and log.
        """
        if self._runs == 0:
            self._begin()
        self._runs += 1
        token, mask_token = _RECEIVER.set(receive), _MASK.set(mask)
        try:
            yield
        finally:
            with suppress(ValueError):  # the garbage collector closes an unfinished job in another context
                _RECEIVER.reset(token)
                _MASK.reset(mask_token)
            self._runs -= 1
            if self._runs == 0:
                self._end()

    def _begin(self) -> None:
        sys.stdout, sys.stderr = _replacement(sys.stdout, echo=self._echo), _replacement(sys.stderr, echo=self._echo)
        _collect_log_records()
        logger = logging.getLogger(_JOB_LOGGER)
        if logger.level == logging.NOTSET:
            logger.setLevel(logging.INFO)

    def _end(self) -> None:
        # The application may have replaced the streams meanwhile.
        if isinstance(sys.stdout, _Stream):
            sys.stdout = sys.stdout.original
        if isinstance(sys.stderr, _Stream):
            sys.stderr = sys.stderr.original
