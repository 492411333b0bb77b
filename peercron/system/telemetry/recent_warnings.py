"""Remembers the warnings and errors that this process has logged, so that `peercron doctor` can report them."""

from __future__ import annotations

import logging
from collections.abc import Collection, Mapping
from dataclasses import field
from typing import Any, Final

from peercron.first_use import dataclass

#: Maximum number of different problems that are remembered. A further problem replaces the oldest.
REMEMBERED_MAX: Final = 100
#: Maximum number of remembered problems with the same event name.
REMEMBERED_PER_EVENT_MAX: Final = 20
_STANDARD_FIELDS: Final = frozenset(logging.makeLogRecord({}).__dict__) | {"message", "asctime", "taskName"}


def extra_fields(record: logging.LogRecord) -> dict[str, Any]:
    """Return what the log call passed in `extra`."""
    return {key: value for key, value in record.__dict__.items() if key not in _STANDARD_FIELDS}


@dataclass(frozen=True, slots=True)
class LoggedProblem:
    """One distinct warning or error. Its repetitions only update `count` and `last_ms`."""

    event: str
    fields: Mapping[str, Any] = field(hash=False)
    is_error: bool
    #: How many times this problem was logged. `last_ms` is the time of the latest one (wall clock, UTC).
    count: int
    last_ms: int


class ProblemMemory(logging.Handler):
    """Remembers the warnings and errors that this process logs, and counts the repetitions of each."""

    def __init__(self) -> None:
        super().__init__(logging.WARNING)
        self._problems: dict[tuple[str, str], LoggedProblem] = {}

    def emit(self, record: logging.LogRecord) -> None:
        try:
            self._remember(record)
        except Exception:  # noqa: BLE001 - an invalid log call, such as log.error("%d", "x"), must not raise in the caller
            self.handleError(record)

    def _remember(self, record: logging.LogRecord) -> None:
        fields = extra_fields(record)
        if record.exc_info and record.exc_info[1] is not None and "reason" not in fields:
            fields["reason"] = f"{type(record.exc_info[1]).__name__}: {record.exc_info[1]}"
        event = record.getMessage()
        key = (event, repr(fields))
        before = self._problems.pop(key, None)
        alike = [known for known in self._problems if known[0] == event]
        if len(alike) >= REMEMBERED_PER_EVENT_MAX:
            del self._problems[alike[0]]
        elif len(self._problems) >= REMEMBERED_MAX:
            del self._problems[next(iter(self._problems))]
        count = before.count + 1 if before is not None else 1
        is_error = record.levelno >= logging.ERROR
        self._problems[key] = LoggedProblem(event, fields, is_error, count, int(record.created * 1_000))

    def all(self) -> tuple[LoggedProblem, ...]:
        """Return the problems, in the order in which each was last logged."""
        return tuple(self._problems.values())

    def forget(self, events: Collection[str]) -> None:
        """Forget the problems with these event names. The caller must log a problem again if it still exists."""
        for key, known in tuple(self._problems.items()):
            if known.event in events:
                self._problems.pop(key, None)

    def clear(self) -> None:
        self._problems.clear()


#: Remembers the problems of this process. `logging_setup.configure` adds this handler to the log.
PROBLEMS: Final = ProblemMemory()
