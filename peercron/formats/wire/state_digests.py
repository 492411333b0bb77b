"""A digest of each table of a state, with which members compare their copies.

A table's digest is the sum of the hashes of its rows. So it depends neither on their order nor on empty inner tables,
which a snapshot leaves out. An order that matters soon leads to different rows.
"""

from __future__ import annotations

import typing
from collections.abc import Callable, Iterator
from hashlib import blake2b
from typing import Any, Final

import msgpack

from peercron.core.model.jobs import Definition
from peercron.core.model.runs import Run
from peercron.core.row_copies import replace
from peercron.formats.wire.codec import encoder, to_plain
from peercron.formats.wire.snapshot import BLOCK_BYTES, replicated_fields

HASH_BYTES: Final = 8
#: A step hashes about BLOCK_BYTES. Each row counts as this much longer, because many small rows are more work.
ROW_COST_BYTES: Final = 1_000

#: Name of a field of ClusterState -> its digest. Empty tables are absent.
Digests = dict[str, int]


def fill_digests(digests: Digests, frozen: dict[str, Any]) -> Iterator[None]:
    """Put the digests of a state from `snapshot.freeze` into `digests`. Yields after each short step.

    Each table is taken out of `frozen`, so that the tables are not all freed in one step.
    """
    pack, size = msgpack.Packer().pack, 0
    for name, annotation in replicated_fields():
        total = 0
        for row in _rows(annotation, frozen.pop(name)):
            packed = pack(row)
            total += _hash(packed)
            size += len(packed) + ROW_COST_BYTES
            if size >= BLOCK_BYTES:
                size = 0
                yield
        if total:
            digests[name] = total % (1 << 8 * HASH_BYTES)


def _hash(packed: bytes) -> int:
    return int.from_bytes(blake2b(packed, digest_size=HASH_BYTES).digest())


def _rows(annotation: Any, value: Any) -> Iterator[Any]:
    if typing.get_origin(annotation) is not dict:
        return iter([to_plain(annotation, value)])
    of_rows = typing.get_args(annotation)[1]
    if typing.get_origin(of_rows) is dict:
        encode = encoder(typing.get_args(of_rows)[1])
        return ((outer, key, encode(row)) for outer, table in value.items() for key, row in table.items())
    encode = _run_encoder() if of_rows is Run else encoder(of_rows)
    return ((key, encode(row)) for key, row in value.items())


def _run_encoder() -> Callable[[Any], Any]:
    """Return an encoder that hashes a definition only once. Thousands of runs can share a large one."""
    last: dict[str, tuple[Definition, int]] = {}

    def encode(run: Run) -> Any:
        if run.definition is None:
            return to_plain(Run, run)
        if run.job_uid not in last or last[run.job_uid][0] is not run.definition:
            last[run.job_uid] = run.definition, _hash(msgpack.packb(to_plain(Definition, run.definition)))
        return last[run.job_uid][1], to_plain(Run, replace(run, definition=None))

    return encode
