"""Records of the slice journal are read as they were written. Malformed records are refused."""

from __future__ import annotations

from dataclasses import replace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from peercron.core.model.jobs import Cursor, Job
from peercron.core.model.slice_mode import Share, SliceEntry, Slices
from peercron.core.reconciler.slice_mode import SlicePlan
from peercron.formats.wire.slice_mode_journal import (
    PlanRecord,
    Record,
    SlotEndRecord,
    SlotsReportedRecord,
    SlotStartRecord,
    pack_records,
    unpack_records,
)
from peercron.formats.wire.untyped_msgpack import pack, unpack
from tests.formats.wire.random_rows import DEFINITION, SLICED, values

JOB = Job("3", SLICED, revision=7, created_ms=1, updated_ms=2)
PLAN = SlicePlan(JOB, Cursor(5), Slices((Share(4, 10_000, ("a", "b")),)))

UIDS, INSTANTS = st.text(max_size=9), st.integers(0, 2**53)
RECORDS: st.SearchStrategy[Record] = st.one_of(
    st.builds(PlanRecord, UIDS, INSTANTS, st.none() | st.just(PLAN)),
    st.builds(SlotStartRecord, UIDS, INSTANTS),
    st.builds(SlotEndRecord, UIDS, values(SliceEntry), INSTANTS),
    st.builds(SlotsReportedRecord, UIDS, INSTANTS),
)


@given(st.lists(RECORDS, max_size=5))
def test_slice_records_survive_a_round_trip(records: list[Record]) -> None:
    assert unpack_records(pack_records(records)) == records


def test_a_plan_record_keeps_the_whole_job() -> None:
    whole = PlanRecord("3", 9, replace(PLAN, job=replace(JOB, definition=DEFINITION)))
    assert unpack_records(pack_records([whole])) == [whole]


def test_a_plan_has_the_three_fields_of_release_0_2_0_unless_it_names_a_pause_of_the_cluster() -> None:
    ((_, (_, _, fields)),) = unpack(pack_records([PlanRecord("3", 9, PLAN)]))
    assert len(fields) == 3
    paused = PlanRecord("3", 9, replace(PLAN, cluster_pause_after_ms=0))
    assert unpack_records(pack_records([paused])) == [paused]


@pytest.mark.parametrize(
    "strange",
    [
        b"",
        b"\xc1",
        pack(7),
        pack([7]),
        pack([(4, ())]),  # a record of a newer version
        pack([(1, ("3",))]),
        pack([(0, ("3", 9, ("a row", ())))]),
    ],
)
def test_malformed_records_are_refused(strange: bytes) -> None:
    with pytest.raises(ValueError):  # noqa: PT011 - any message will do
        unpack_records(strange)


@given(st.binary(max_size=60))
def test_random_bytes_are_read_as_records_or_refused(data: bytes) -> None:
    try:
        unpack_records(data)
    except ValueError:
        return
