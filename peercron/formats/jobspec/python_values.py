"""Tells by its value whether an attribute of a job class is meant as a key.

A class that is older than a key may use an attribute of that name for something else. Each attempt of a Python job
loads this module, so it must not import the schema.
"""

from __future__ import annotations

from collections.abc import Callable
from datetime import date, timedelta
from typing import Any, NamedTuple

from peercron.core.limits import TIMEOUT_MS_MAX
from peercron.first_use import lazy_pattern
from peercron.units import parse_duration_ms

Test = Callable[[Any], bool]

_OVERLAPS = ("forbid", "allow", "queue_one", "queue_all", "replace")
_YEAR = lazy_pattern(r"\d{4}")


class LaterKey(NamedTuple):
    """The values with which an attribute means a key that came after release 0.2.0."""

    fits: Test
    #: What to write instead of another value. It follows "it must be".
    form: str
    #: Further values that count in a decorator, which has no attributes of its own.
    fits_keyword: Test | None = None


def is_text(value: object) -> bool:
    return isinstance(value, str)


def is_boolean(value: object) -> bool:
    return isinstance(value, bool)


def is_integer(value: object) -> bool:
    return isinstance(value, int) and not isinstance(value, bool)


def is_plain_integer(value: object) -> bool:
    return type(value) is int


def is_seconds(value: object) -> bool:
    """A number that is no allowed duration is an ordinary attribute, and does not get its job refused."""
    try:
        return type(value) in (int, float) and parse_duration_ms(f"{value}s") <= TIMEOUT_MS_MAX
    except ValueError:
        return False


def is_duration(value: object) -> bool:
    return isinstance(value, str | timedelta)


def is_text_or_list(value: object) -> bool:
    return isinstance(value, str | list | tuple)


def is_set(value: object) -> bool:
    return isinstance(value, set | frozenset)


def is_one_of(*choices: str) -> Test:
    return lambda value: isinstance(value, str) and value in choices


def is_table_with(*keys: str) -> Test:
    """Return the test for a table that has at least one of these keys."""
    return lambda value: isinstance(value, dict) and not value.keys().isdisjoint(keys)


def is_table_of_tables(value: object) -> bool:
    return isinstance(value, dict) and all(isinstance(each, dict) for each in value.values())


def is_reference(value: object) -> bool:
    """An older class may have a table like {"url": …, "secret": …}, or the path of a file that it reads itself."""
    if not isinstance(value, dict):
        return False
    has_source = not value.keys().isdisjoint(("file", "env", "credential"))
    return has_source or value.keys() - {"prefix", "mask", "mask_only"} == {"secret"}


def is_absolute_path(value: object) -> bool:
    return isinstance(value, str) and value.startswith("/")


def is_url_or_reference(value: object) -> bool:
    return is_reference(value) or (isinstance(value, str) and value.startswith(("http://", "https://")))


def has_year(value: object) -> bool:
    """An older class may have a time of day."""
    return isinstance(value, str | date) and bool(_YEAR.search(str(value)))


def is_count_or_share(value: object) -> bool:
    return type(value) is int or (isinstance(value, str) and value.endswith("%"))


def is_flow(value: object) -> bool:
    return not value.keys().isdisjoint(("overlap", "within")) if isinstance(value, dict) else value in _OVERLAPS


def names_channels(value: object) -> bool:
    return isinstance(value, str | list | tuple | dict)


def names_signals(value: object) -> bool:
    return isinstance(value, list | tuple) and all(each in ("start", "fail") for each in value)


def names_groups(value: object) -> bool:
    """An older class may have a number of workers."""
    if isinstance(value, str):
        return not value.isdecimal()
    return isinstance(value, list | tuple) and all(isinstance(each, str) for each in value)
