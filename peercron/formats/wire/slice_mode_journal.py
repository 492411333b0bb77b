"""Slice journal: what a node records on disk about its slots in mode slice, to continue after a restart."""

from __future__ import annotations

from typing import Any, Final

from peercron.core.model.slice_mode import SliceEntry
from peercron.core.reconciler.slice_mode import SlicePlan
from peercron.core.struct_rows import as_struct
from peercron.formats.wire.codec import UnknownRow, from_plain, to_plain
from peercron.formats.wire.untyped_msgpack import pack, unpack


@as_struct
class PlanRecord:
    """The plan of a job as of state index `index`. `plan` is None if the node no longer starts the job's slots."""

    uid: str
    index: int
    plan: SlicePlan | None


@as_struct
class SlotStartRecord:
    """The node starts a run for this slot. The record is written before the run starts."""

    uid: str
    slot_ms: int


@as_struct
class SlotEndRecord:
    """The result of a slot. `folded` counts the job's older results that were dropped for lack of room."""

    uid: str
    entry: SliceEntry
    folded: int = 0


@as_struct
class SlotsReportedRecord:
    """The cluster has the results of the job's slots up to `through_ms`, or does not need them.

    This record covers only the results that precede it in the journal. Results that are recorded after it must still be
    reported, even if their slots are not later than `through_ms`.
    """

    uid: str
    through_ms: int


Record = PlanRecord | SlotStartRecord | SlotEndRecord | SlotsReportedRecord
_KINDS: Final[tuple[type[Any], ...]] = (PlanRecord, SlotStartRecord, SlotEndRecord, SlotsReportedRecord)


def pack_records(records: list[Record]) -> bytes:
    """Return records as bytes.

    >>> unpack_records(pack_records([SlotStartRecord("1", 5_000)]))
    [SlotStartRecord(uid='1', slot_ms=5000)]
    """
    return pack([(_KINDS.index(type(record)), to_plain(type(record), record)) for record in records])


def unpack_records(data: bytes) -> list[Record]:
    """Return the records in these bytes. Raises ValueError if they are malformed, or of a newer version."""
    try:
        return [from_plain(_KINDS[kind], plain) for kind, plain in unpack(data)]
    except (TypeError, IndexError, UnknownRow) as error:
        raise ValueError(str(error)) from None
