"""Computes the digest of the whole replicated state, with which members can compare their states."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import fields, is_dataclass
from enum import Enum
from functools import cache
from hashlib import blake2b
from operator import attrgetter
from typing import Any

from peercron.core.cluster_state import ClusterState
from peercron.core.feature_level import default_of, late_fields
from tests.upgrade.fingerprints import first_name


def digest_rows(state: ClusterState) -> Iterator[tuple[Any, ...]]:
    """Yield each row of each replicated table as (table name, *keys, row as `plain` returns it).

    The rows come in the order of their table, and the digest depends on this order. That is intended: commands iterate
    over the rows, so members with different orders could diverge later.

    Fields of newer feature levels are left out while they have their default values, so that members of older releases
    compute the same digest.
    """
    for name in _replicated():
        value = getattr(state, name)
        if name not in _late_tables() or value != _late_tables()[name]:
            yield from _rows((name,), value)


def digest(state: ClusterState) -> str:
    """Return a digest of the replicated data. At the same `state.index`, all members have the same digest."""
    hasher = blake2b(digest_size=16)
    for row in digest_rows(state):
        hasher.update(repr(row).encode())
    return hasher.hexdigest()


@cache
def _replicated() -> tuple[str, ...]:
    return tuple(field.name for field in fields(ClusterState) if not field.metadata.get("transient"))


@cache
def _late_tables() -> dict[str, Any]:
    """Return the default value of each ClusterState field that was added after feature level 1, by field name."""
    return {field.name: default_of(field) for field in late_fields(ClusterState)}


def _rows(key: tuple[Any, ...], value: Any) -> Iterator[tuple[Any, ...]]:
    if isinstance(value, dict):
        for name, inner in value.items():
            yield from _rows((*key, name), inner)
    else:
        yield (*key, plain(value))


def plain(value: Any) -> Any:
    """Return replicated data in plain types. A row becomes a tuple that begins with the name of the row's type."""
    kind: type = type(value)
    return _plain_of(kind)(value)


@cache
def _plain_of(kind: type) -> Callable[[Any], Any]:
    """Return the function that converts values of this type to plain types."""
    if issubclass(kind, tuple):
        return lambda items: tuple([plain(item) for item in items])
    if issubclass(kind, Enum):
        return attrgetter("value")
    if is_dataclass(kind):
        return _plain_row(kind)
    assert kind in {int, str, bytes, bool, type(None)}, f"{kind.__name__} is not replicated data"
    return lambda value: value


def _plain_row(kind: type) -> Callable[[Any], Any]:
    name, columns = first_name(kind), tuple(field.name for field in fields(kind))
    late = [(field.name, default_of(field)) for field in late_fields(kind)]

    def plain_row(row: Any) -> Any:
        length = len(columns)
        for column, default in reversed(late):
            if getattr(row, column) != default:
                break
            length -= 1
        return (name, *[plain(getattr(row, column)) for column in columns[:length]])

    return plain_row
