"""A failure stays a problem of a flow only if a schedule has made its slot."""

from __future__ import annotations

import pytest

from peercron.node.history.unfinished_slots import unfinished_slots
from tests.node.history.rows import MINUTE, MONDAY, open_file, row

BY_HAND = {"run_id": "uid-a/m7", "manual": True}


def unfinished(folder, **ended):
    """The job `a` begins flows now. Its later slot has succeeded."""
    file = open_file(folder)
    file.add([row(MONDAY, **ended), row(MONDAY + 5 * MINUTE)])
    return file.read(lambda connection: unfinished_slots(connection, MONDAY, MONDAY + 9 * MINUTE, ["default/a"], 9))


@pytest.mark.parametrize("outcome", ["failed", "timed_out", "lost"])
def test_a_run_by_hand_that_failed_before_its_job_got_a_step_is_no_failed_flow(tmp_path, outcome):
    assert unfinished(tmp_path, outcome=outcome, **BY_HAND).failed == set()


def test_a_run_by_hand_that_was_cancelled_before_its_job_got_a_step_was_not_due(tmp_path):
    assert [each.by_hand for each in unfinished(tmp_path, outcome="cancelled", **BY_HAND).skipped] == [True]


@pytest.mark.parametrize(("outcome", "flow"), [("failed", f"uid-a/{MONDAY}"), ("failed", ""), ("missed", "")])
def test_a_scheduled_slot_stays_undone_even_if_its_row_names_no_flow(tmp_path, outcome, flow):
    assert unfinished(tmp_path, outcome=outcome, flow=flow).failed == {"default/a"}
