"""A digest of each table of a state, with which members compare their copies.

A table's digest is the sum of the hashes of its rows. So it depends neither on their order nor on empty inner tables,
which a snapshot leaves out. An order that matters soon leads to different rows.

msgspec encodes the rows, because that is three times as fast as `codec`. The bytes have the names of the fields, so
only digests of one release can be compared.
"""

from __future__ import annotations

import typing
from collections.abc import Iterable, Iterator
from hashlib import blake2b
from typing import Any, Final

import msgspec

from peercron.core.model.jobs import Definition, Job
from peercron.core.model.runs import Run
from peercron.core.row_copies import replace
from peercron.formats.wire.snapshot import BLOCK_BYTES, replicated_fields

HASH_BYTES: Final = 8
#: A step hashes about BLOCK_BYTES. Each row counts as this much longer, because many small rows are more work.
ROW_COST_BYTES: Final = 1_000

#: Name of a field of ClusterState -> its digest. Empty tables are absent.
Digests = dict[str, int]

_pack = msgspec.msgpack.Encoder(enc_hook=str).encode  # a reason can be a subclass of str


def fill_digests(digests: Digests, frozen: dict[str, Any]) -> Iterator[None]:
    """Put the digests of a state from `snapshot.freeze` into `digests`. Yields after each short step.

    Each table is taken out of `frozen`, so that the tables are not all freed in one step.
    """
    size = 0
    for name, annotation in replicated_fields():
        total = 0
        for row in _rows(annotation, frozen.pop(name)):
            packed = _pack(row)
            total += _hash(packed)
            size += len(packed) + ROW_COST_BYTES
            if size >= BLOCK_BYTES:
                size = 0
                yield
        if total:
            digests[name] = total % (1 << 8 * HASH_BYTES)


def _hash(packed: bytes) -> int:
    return int.from_bytes(blake2b(packed, digest_size=HASH_BYTES).digest())


def _rows(annotation: Any, value: Any) -> Iterable[Any]:
    if typing.get_origin(annotation) is not dict:
        return [value]
    of_rows, rows = typing.get_args(annotation)[1], value.items()
    if typing.get_origin(of_rows) is dict:
        return ((outer, row) for outer, table in rows for row in table.items())
    if of_rows is Job:
        return ((key, job, _type_of_trigger(job.definition)) for key, job in rows)
    return _runs(rows) if of_rows is Run else iter(rows)


def _type_of_trigger(definition: Definition | None) -> str:
    """The bytes lack the type of a row, and two types of trigger have the same fields."""
    return "" if definition is None else type(definition.trigger).__name__


def _runs(rows: Iterable[tuple[str, Run]]) -> Iterator[Any]:
    """Yield the runs with a hash for their definition. Thousands of runs can share a large one."""
    last: dict[str, tuple[Definition | None, int]] = {}
    for key, run in rows:
        if run.job_uid not in last or last[run.job_uid][0] is not run.definition:
            last[run.job_uid] = run.definition, _hash(_pack((run.definition, _type_of_trigger(run.definition))))
        yield key, last[run.job_uid][1], replace(run, definition=None)
