"""Snapshot: a whole ClusterState as a stream of blocks, which can be written and read one at a time.

A block is a length and a msgpack array. The first block holds the format. Each later block holds the name of a field of
ClusterState, and the field's value or, if the field is a table, some of its rows. Rows never change, so a snapshot can
share them with the live state, and blocks can be written while the state changes.
"""

from __future__ import annotations

import dataclasses
import gc
import struct
import typing
from collections.abc import Callable, Iterable, Iterator
from functools import cache
from hashlib import blake2b
from typing import Any, Final

import msgpack

from peercron.core import rules
from peercron.core.cluster_state import ClusterState
from peercron.core.copy_on_write_table import Table, View
from peercron.core.feature_level import default_of, late_fields
from peercron.errors import TooOld
from peercron.formats.wire.codec import UnknownRow, decoder, encoder, from_plain, to_plain
from peercron.formats.wire.shared_definitions import SharedDefinitions
from peercron.units import counted

#: The newest format. Format 2 has `shared_definitions`, and is written from `rules.SHARED_DEFINITIONS` on.
FORMAT: Final = 2
DIGEST_BYTES: Final = 16
#: A block ends when it reaches BLOCK_ROWS rows or BLOCK_BYTES bytes. Small blocks let the event loop do other work in
#: between.
BLOCK_ROWS: Final = 200
BLOCK_BYTES: Final = 64 << 10
#: A table with at most this many rows is copied for a snapshot, because that is quicker than making a view.
COPIED_ROWS_MAX: Final = 100
_LENGTH: Final = struct.Struct(">I")
#: Marks a ClusterState field that is not replicated data.
TRANSIENT: Final = "transient"


class SnapshotUnreadable(Exception):
    """The bytes are not a complete snapshot in a format that this version reads. The message says why."""


def freeze(state: ClusterState) -> dict[str, Any]:
    """Return the replicated tables as they are now, for `blocks`. Later changes of the state do not affect them.

    Small tables are copied. For large ones, this returns a view (see `core.copy_on_write_table`).
    """
    was_enabled = gc.isenabled()
    gc.disable()  # otherwise the collector scans the copies of many small tables once for each generation
    try:
        return {name: _copy(annotation, getattr(state, name)) for name, annotation in replicated_fields()}
    finally:
        if was_enabled:
            gc.enable()


def blocks(frozen: dict[str, Any]) -> Iterator[bytes]:
    """Return the frozen tables as bytes, block by block."""
    yield _block(("peercron", FORMAT if frozen["level"] in rules.SHARED_DEFINITIONS else 1))
    for head, rows in _tables(frozen):
        yield from [_block(head)] if rows is None else _group(head, rows)


def content(frozen: dict[str, Any]) -> Iterator[bytes]:
    """Return the bytes that `digest` hashes: all tables, row by row. The block size does not affect these bytes."""
    for head, rows in _tables(frozen):
        yield _pack(head)
        yield from rows or ()


def digest(state: ClusterState) -> str:
    """Return a digest of the replicated data. At the same `state.index`, all members have the same digest."""
    result = blake2b(digest_size=DIGEST_BYTES)
    for piece in content(freeze(state)):
        result.update(piece)
    return result.hexdigest()


def read_snapshot(chunks: Iterable[bytes]) -> ClusterState:
    """Return the state in these bytes.

    Raises:
        TooOld: a newer version wrote the snapshot. Its format, a table, a row or an enum value is unknown here.
        SnapshotUnreadable: the bytes are not a snapshot, or only a part of one.
    """
    reader = SnapshotReader()
    for chunk in chunks:
        reader.feed(chunk)
    return reader.finish()


class SnapshotReader:
    """Reads a snapshot piece by piece, so that the event loop can do other work in between.

    `feed` and `finish` raise the same errors as `read_snapshot`. If the bytes are not a snapshot, `feed` may also raise
    ValueError, TypeError and similar errors.

    Args:
        current: the state that the snapshot will replace. The new state shares all equal rows with it, so that these
            are in memory only once. The reader never changes this state, and others may change it between two chunks.
    """

    def __init__(self, current: ClusterState | None = None) -> None:
        self._state, self._current = ClusterState(), current
        self._annotations = dict(replicated_fields())
        self._definitions = SharedDefinitions()
        self._rest = b""
        self._begun = False
        #: The fields that every snapshot has, but that have not arrived yet.
        self._awaited = set(_always_written())

    def feed(self, chunk: bytes) -> None:
        data, start = self._rest + chunk, 0
        while len(data) - start >= _LENGTH.size:
            (length,) = _LENGTH.unpack_from(data, start)
            end = start + _LENGTH.size + length
            if len(data) < end:
                break
            block = msgpack.unpackb(data[start + _LENGTH.size : end], use_list=False, strict_map_key=False)
            if self._begun:
                self._take(*block)
            else:
                _check_format(block)
            self._begun, start = True, end
        self._rest = data[start:]

    def finish(self) -> ClusterState:
        """Return the state. Call this after the last `feed`."""
        if not self._begun:
            _check_format(None)
        if self._rest:
            left = len(self._rest)
            raise SnapshotUnreadable(f"it ends within a block, {counted(left, 'byte')} after the last complete one")
        if self._awaited:
            raise SnapshotUnreadable(f"a part is missing: the field {min(self._awaited)!r}")
        self._current = None
        return self._state

    def _take(self, name: str, *rest: Any) -> None:
        if name not in self._annotations:
            raise TooOld(f"the snapshot holds a table {name!r}, which this version does not know")
        try:
            if name == "runs":
                self._take_runs(rest[-1])
            else:
                _fill(self._state, name, self._annotations[name], rest, self._current)
        except UnknownRow as unknown:
            what = f"the snapshot holds {unknown} in its table {name!r}"
            raise TooOld(f"{what}, which this version does not know") from None
        self._awaited.discard(name)

    def _take_runs(self, rows: Iterable[tuple[str, Any]]) -> None:
        known = self._current.runs if self._current is not None else {}
        for key, plain in rows:
            run = self._definitions.decode(plain, self._state.jobs)
            if run is None:
                raise SnapshotUnreadable(f"a part is missing: the definition of run {key!r}")
            self._state.runs[key] = _shared(run, known.get(key))


class SnapshotChecker(SnapshotReader):
    """Reads a snapshot to find out whether it is readable. Keeps only its feature level, tokens and live attempts."""

    def __init__(self) -> None:
        super().__init__()
        #: The uid and the time of creation of each job. Other clusters use the same uids.
        self.jobs: set[tuple[str, int]] = set()

    def _take(self, name: str, *rest: Any) -> None:
        super()._take(name, *rest)
        read = self._state
        self.jobs.update((job.uid, job.created_ms) for job in read.jobs.values())
        self._state = ClusterState(level=read.level, tokens=read.tokens, live_attempts=read.live_attempts)


class TablesReader(SnapshotReader):
    """Reads only the named fields of a snapshot. All others keep their defaults."""

    def __init__(self, names: frozenset[str], current: ClusterState | None = None) -> None:
        super().__init__(current)
        self._names = names
        self._awaited &= names

    def _take(self, name: str, *rest: Any) -> None:
        if name in self._names:
            super()._take(name, *rest)


def _check_format(first: tuple[Any, ...] | None) -> None:
    if first in [("peercron", version) for version in range(1, FORMAT + 1)]:
        return
    version = first[1] if first is not None and first[:1] == ("peercron",) and len(first) > 1 else None
    if isinstance(version, int) and version > FORMAT:
        raise TooOld(f"the snapshot is of format {version}, but this version reads format {FORMAT}")
    raise SnapshotUnreadable("it does not begin with a format that this version reads")


@cache
def replicated_fields() -> tuple[tuple[str, Any], ...]:
    """Return the name and the annotation of each field of ClusterState that all members share."""
    hints = typing.get_type_hints(ClusterState)
    return tuple((f.name, hints[f.name]) for f in dataclasses.fields(ClusterState) if not f.metadata.get(TRANSIENT))


@cache
def _always_written() -> frozenset[str]:
    """Return the names of the ClusterState fields that every snapshot must contain.

    A snapshot may lack the other fields: tables, which can be empty, and fields that were added after feature level 1.
    """
    late = {field.name for field in late_fields(ClusterState)}
    return frozenset(
        name for name, kind in replicated_fields() if name not in late and typing.get_origin(kind) is not dict
    )


def _copy(annotation: Any, value: Any) -> Any:
    if not isinstance(value, dict):
        return value
    if typing.get_origin(typing.get_args(annotation)[1]) is dict:
        return {key: inner.copy() if len(inner) <= COPIED_ROWS_MAX else _view(inner) for key, inner in value.items()}
    return _view(value)


def _view(table: dict[Any, Any]) -> dict[Any, Any] | View[Any, Any]:
    return table.snapshot() if len(table) > COPIED_ROWS_MAX and isinstance(table, Table) else table.copy()


def _tables(frozen: dict[str, Any]) -> Iterator[tuple[tuple[Any, ...], Iterator[bytes] | None]]:
    """Yield (head, rows) for each table of the state, and for each field that is not a table.

    `head` holds the values with which each block begins. The three cases are:

    - a table: ((field name,), packed rows)
    - one of several tables in a field: ((field name, key of the table), packed rows)
    - any other field: ((field name, value), None)
    """
    late_defaults = {field.name: default_of(field) for field in late_fields(ClusterState)}
    for name, annotation in replicated_fields():
        value = frozen[name]
        is_table = isinstance(value, dict | View)
        if name in late_defaults and (not value if is_table else value == late_defaults[name]):
            continue  # older members do not know this field, so it is left out while it has its default
        if not is_table:
            yield (name, to_plain(annotation, value)), None
            continue
        of_rows = typing.get_args(annotation)[1]
        if typing.get_origin(of_rows) is dict:
            row = typing.get_args(of_rows)[1]
            for key, table in value.items():
                yield (name, key), _rows(table, encoder(row))
        elif name == "runs" and frozen["level"] in rules.SHARED_DEFINITIONS:
            yield (name,), _rows(value, SharedDefinitions().encode)
        else:
            yield (name,), _rows(value, encoder(of_rows))


def _rows(table: dict[Any, Any] | View[Any, Any], encode: Callable[[Any], Any]) -> Iterator[bytes]:
    return (_pack((key, encode(value))) for key, value in table.items())


def _group(head: tuple[Any, ...], rows: Iterator[bytes]) -> Iterator[bytes]:
    """Group rows into blocks of up to BLOCK_ROWS rows and about BLOCK_BYTES."""
    taken: list[bytes] = []
    size = 0
    for row in rows:
        taken.append(row)
        size += len(row)
        if size >= BLOCK_BYTES or len(taken) == BLOCK_ROWS:
            yield _block(head, taken)
            taken, size = [], 0
    if taken:
        yield _block(head, taken)


def _fill(state: ClusterState, name: str, annotation: Any, rest: tuple[Any, ...], current: ClusterState | None) -> None:
    if typing.get_origin(annotation) is not dict:
        setattr(state, name, from_plain(annotation, rest[0]))
        return
    table, known = getattr(state, name), getattr(current, name) if current is not None else {}
    of_rows = typing.get_args(annotation)[1]
    if typing.get_origin(of_rows) is dict:
        table, known = table.setdefault(rest[0], Table()), known.get(rest[0])
        of_rows = typing.get_args(of_rows)[1]
    decode = decoder(of_rows)
    if known:
        for key, plain in rest[-1]:
            table[key] = _shared(plain if decode is None else decode(plain), known.get(key))
    elif decode is None:
        table.update(rest[-1])  # plain rows need no decoding
    else:
        for key, plain in rest[-1]:
            table[key] = decode(plain)


def _shared(row: Any, known: Any) -> Any:
    """Return a row that equals `row`, and that consists of the objects of `known` as far as possible.

    A job's ledger is a tuple of packed entries. After a few more runs, most of its entries are still the same.
    """
    if row == known:
        return known
    if type(row) is tuple and type(known) is tuple and known and type(known[0]) is bytes:
        entries = {entry: entry for entry in known}
        return tuple([entries.get(entry, entry) for entry in row])
    return row


def _pack(value: Any) -> bytes:
    return bytes(msgpack.packb(value))


def _block(head: tuple[Any, ...], rows: list[bytes] | None = None) -> bytes:
    """Return a block: the values of `head`, then the rows, if given. The rows are packed already."""
    payload = [_array(len(head) + (rows is not None)), *map(_pack, head)]
    if rows is not None:
        payload += [_array(len(rows)), *rows]
    whole = b"".join(payload)
    return _LENGTH.pack(len(whole)) + whole


def _array(length: int) -> bytes:
    return bytes(msgpack.Packer().pack_array_header(length))
