"""Names and versions of jobs: they must be equal in all processes that have the same job, and differ otherwise."""

from __future__ import annotations

import inspect
import re
from contextlib import suppress
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from enum import Enum
from functools import partial
from hashlib import sha256
from pathlib import PurePath
from typing import Any, Final
from unicodedata import is_normalized
from uuid import UUID

from apscheduler.triggers.combining import BaseCombiningTrigger
from apscheduler.triggers.date import DateTrigger

from peercron.core.limits import TARGET_LENGTH_MAX
from peercron.core.names import is_valid_job_name

#: Types whose `repr` has the whole value, and is the same in all processes.
_PLAIN: Final = (str, bytes, int, float, type(None), date, time, timedelta, Decimal, UUID, PurePath, Enum)
#: Deeper values count as objects. This also ends the walk through a list that contains itself.
_DEPTH_MAX: Final = 8
_SLUG_LENGTH_MAX: Final = 80


def digest(*parts: object) -> str:
    return sha256(ascii(parts).encode()).hexdigest()[:16]


def name_of_id(alias: str, job_id: str) -> str:
    """Return the name in the cluster of the job with this id in this store.

    >>> name_of_id("default", "report"), name_of_id("mail", "report"), name_of_id("default", "user 7")[:7]
    ('report', 'mail.report', 'user-7-')
    """
    name = job_id if alias == "default" else f"{alias}.{job_id}"
    return name if is_valid_job_name(name) and is_normalized("NFC", name) else f"{slug(name)}-{digest(alias, job_id)}"


def slug(text: str) -> str:
    return re.sub(r"[^A-Za-z0-9_.]+", "-", text)[:_SLUG_LENGTH_MAX].strip(".-") or "job"


def printable(text: str) -> str:
    """Return the text as one line that the cluster accepts. A longer text ends with a digest of the whole."""
    line = "".join(each if each.isprintable() else " " for each in text)
    return line if len(line) <= TARGET_LENGTH_MAX else f"{line[: TARGET_LENGTH_MAX - 18]}… {digest(text)}"


def function_text(function: Any) -> str:
    """Return "module:function". `multiprocessing` gives the main module another name, which is undone."""
    while isinstance(function, partial):
        function = function.func
    named = function if hasattr(function, "__qualname__") else type(function)
    module = str(getattr(named, "__module__", "")).replace("__mp_main__", "__main__")
    return f"{module}:{named.__qualname__}"


def schedule_text(trigger: Any, *, exact: bool) -> str:
    """Describe a trigger without what each process computes from its own clock.

    A date with microseconds comes from `datetime.now()`. With `exact`, such a `run_date` is kept.
    """
    if isinstance(trigger, DateTrigger):
        return f"date[{trigger.run_date.isoformat()}]" if exact or not trigger.run_date.microsecond else "date"
    if isinstance(trigger, BaseCombiningTrigger):
        inner = ", ".join(schedule_text(each, exact=exact) for each in trigger.triggers)
        parts = [f"{str(trigger).partition('[')[0]}[{inner}]"]
    else:
        parts = [re.sub(r" at 0x[0-9a-fA-F]+", "", str(trigger))]
    if not hasattr(trigger, "interval") and (zone := getattr(trigger, "timezone", None)):
        parts.append(str(zone))
    for word, attribute in (("from", "start_date"), ("until", "end_date")):
        if isinstance(at := getattr(trigger, attribute, None), datetime) and not at.microsecond:
            parts.append(f"{word} {at.isoformat()}")
    if jitter := getattr(trigger, "jitter", None):
        parts.append(f"jitter {jitter}s")
    return printable(" ".join(parts))


class Call:
    """The function and the arguments of a job, as far as two processes can compare them."""

    def __init__(self, job: Any) -> None:
        #: False: the call has a lambda, a bound method or an object. Equal digests may then mean different work.
        self.is_plain = True
        self.digest = digest(self._shape([job.func, list(job.args), dict(job.kwargs)], 0))

    def _shape(self, value: Any, depth: int) -> object:
        if isinstance(value, _PLAIN):
            return repr(value)
        if depth < _DEPTH_MAX:
            if isinstance(value, list | tuple):
                return [self._shape(each, depth + 1) for each in value]
            if isinstance(value, dict | set | frozenset):
                items = value.items() if isinstance(value, dict) else value
                return sorted(repr(self._shape(each, depth + 1)) for each in items)
            if isinstance(value, partial):
                return self._shape([value.func, value.args, value.keywords], depth + 1)
        if inspect.isclass(value) or inspect.isroutine(value):
            return self._shape_of_function(value, depth)
        self.is_plain = False
        return function_text(type(value))

    def _shape_of_function(self, function: Any, depth: int) -> object:
        text, owner = function_text(function), getattr(function, "__self__", None)
        if owner is not None and not inspect.ismodule(owner):
            return [text, self._shape(owner, depth + 1)]
        if "<" not in text:
            return text
        self.is_plain = False
        # These tell apart the lambdas of one function, and those that a loop makes.
        captured = list(getattr(function, "__defaults__", None) or ())
        for cell in getattr(function, "__closure__", None) or ():
            with suppress(ValueError):  # the variable has no value yet
                captured.append(cell.cell_contents)
        code = getattr(function, "__code__", None)
        values = [*code.co_names, *code.co_consts, *captured] if code is not None else captured
        return [text, [each for each in values if isinstance(each, str | int)]]
