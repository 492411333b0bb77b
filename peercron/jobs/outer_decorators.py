"""Finds a decorator above peercron's. A run calls the function that peercron has got, and so would skip it."""

from __future__ import annotations

import gc
import sys
from contextlib import suppress
from operator import attrgetter
from types import FunctionType, ModuleType
from typing import Final

SKIPS_DECORATOR: Final = (
    "its runs would skip the decorator above peercron's; put the decorator of peercron on top, "
    "or give the wrapper a name of its own, as in cached = cache(job)"
)
#: At most this many objects of a wrapper are searched for the job.
OBJECTS_MAX: Final = 1_000


def is_wrapped(kind: type) -> bool:
    """Return whether the module has another object under the job's name, and this holds the job. A mock does not."""
    found: list[object] = []
    with suppress(KeyError, AttributeError):
        found.append(attrgetter(kind.__qualname__)(sys.modules[kind.__module__]))
    for each in found:
        parts = _parts(each)
        if any(part is kind for part in parts):
            return True
        found += parts[: OBJECTS_MAX - len(found)]
    return False


def _parts(value: object) -> list[object]:
    """Return the objects that a wrapper holds itself. The globals of a function are not among them."""
    if type(value) is FunctionType:
        return [value.__closure__, value.__defaults__, value.__kwdefaults__, vars(value)]
    is_mock = type(value).__module__ == "unittest.mock"
    return [] if is_mock or issubclass(type(value), type | ModuleType) else gc.get_referents(value)
