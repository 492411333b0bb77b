"""A failure stays a problem of a flow only if its run was in a flow that a schedule began."""

from __future__ import annotations

import pytest

from peercron.node.history.slot_outcomes import unfinished_slots
from tests.node.history.rows import MINUTE, MONDAY, open_file, row

BY_HAND = {"run_id": "uid-a/m7", "manual": True}


def unfinished(folder, **ended):
    """The job `a` begins flows now. Its later slot has succeeded."""
    file = open_file(folder)
    file.add([row(MONDAY, **ended), row(MONDAY + 5 * MINUTE)])
    return file.read(lambda connection: unfinished_slots(connection, MONDAY, MONDAY + 9 * MINUTE, ["default/a"], 9))


@pytest.mark.parametrize("outcome", ["failed", "timed_out", "lost"])
@pytest.mark.parametrize("start", [BY_HAND, BY_HAND | {"started_ms": None}, {}])
def test_a_run_that_failed_before_its_job_got_a_step_is_no_failed_flow(tmp_path, outcome, start):
    assert unfinished(tmp_path, outcome=outcome, **start).failed == set()


@pytest.mark.parametrize("start", [BY_HAND, {}])
def test_a_run_that_was_cancelled_before_its_job_got_a_step_is_no_unfinished_flow(tmp_path, start):
    assert unfinished(tmp_path, outcome="cancelled", **start).skipped == []


@pytest.mark.parametrize(
    "ended",
    [
        {"outcome": "failed", "flow": f"uid-a/{MONDAY}"},
        {"outcome": "failed", "started_ms": None},  # a row from the ledger, which knows neither start nor flow
        {"outcome": "missed", "started_ms": None},
    ],
)
def test_a_scheduled_slot_stays_undone_if_it_may_have_had_a_flow(tmp_path, ended):
    assert unfinished(tmp_path, **ended).failed == {"default/a"}
