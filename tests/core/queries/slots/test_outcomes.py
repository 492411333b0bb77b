"""Whether a past slot has succeeded, together with the later steps of its flow."""

from __future__ import annotations

import pytest

from peercron.core.limits import LEDGER_KEPT_PER_JOB
from peercron.core.model.dependencies import NOT_NEEDED
from peercron.core.model.runs import LedgerEntry, RunState
from peercron.core.model.triggers import ManualTrigger
from peercron.core.queries.runs.packed_runs import pack_entry
from peercron.core.queries.slots.outcomes import (
    Outcome,
    has_succeeded,
    jobs_of_slot,
    ledger_lacks_through_ms,
    live_slots,
)
from tests.core.builders import NOW, SECOND, cluster, fired, put

ENDS = {
    "ok": (RunState.SUCCEEDED, ""),
    "failed": (RunState.FAILED, ""),
    "skipped": (RunState.SKIPPED, ""),
    "needless": (RunState.SKIPPED, NOT_NEEDED),
}


@pytest.mark.parametrize(
    ("ends", "expected"),
    [
        ({}, False),
        ({"1/5": "ok"}, True),
        ({"2/e7": "ok"}, False),
        ({"1/5": "ok", "2/e7": "failed"}, False),
        ({"1/5": "ok", "2/e7": "skipped"}, False),
        ({"1/5": "ok", "2/e7": "needless"}, True),
        ({"1/5": "ok", "2/e9": "failed", "2/m10": "ok"}, True),
        ({"1/5": "ok", "1/m9": "failed"}, True),
        ({"1/5": "ok", "2/e7": "failed", "1/m8": "skipped", "2/m9": "ok"}, True),
        ({"1/5": "ok", "2/e7": "failed", "1/m8": "failed", "2/m9": "ok"}, False),
    ],
)
def test_a_slot_has_succeeded_if_all_its_steps_were_well_at_one_time(ends, expected):
    outcomes = [Outcome(run_id, *ENDS[end]) for run_id, end in ends.items()]
    assert has_succeeded("1", outcomes) is expected
    assert has_succeeded("1", outcomes[::-1]) is expected


def test_the_jobs_of_a_slot_are_the_job_and_its_later_steps():
    state = cluster("a")
    first, other = put(state), put(state, "other")
    step = put(state, "step", trigger=ManualTrigger(), after=(first.key,))
    assert [each.key for each in jobs_of_slot(state, first)] == [first.key, step.key]
    fired(state, NOW + SECOND)
    assert live_slots(state, [first, step]) == {NOW + SECOND}
    assert live_slots(state, [other]) == set()


@pytest.mark.parametrize(("count", "expected"), [(0, -1), (LEDGER_KEPT_PER_JOB - 1, -1), (LEDGER_KEPT_PER_JOB, NOW)])
def test_only_a_full_ledger_may_lack_entries(count, expected):
    state = cluster("a")
    uid = put(state).uid
    entries = [LedgerEntry(f"{uid}/{n}", n, False, RunState.SKIPPED, "", 0, "", 0, NOW + n) for n in range(count)]
    state.ledger[uid] = tuple(map(pack_entry, entries))
    assert ledger_lacks_through_ms(state, uid) == expected
