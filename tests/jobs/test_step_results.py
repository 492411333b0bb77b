"""No way to read `ctx.results` passes a dropped result off as a missing one."""

import json

import pytest

from peercron.core.names import RESULTS_DROPPED
from peercron.errors import ResultDropped
from peercron.jobs.step_results import results_for_run


@pytest.mark.parametrize("read", [list, lambda p: p.copy(), lambda p: p + [], lambda p: p.pop()])  # noqa: RUF005
def test_a_dropped_result_of_a_part_is_no_none(read):
    told = {RESULTS_DROPPED: json.dumps({"parts": {"ship": "too long"}})}
    with pytest.raises(ResultDropped, match="too long"):
        read(results_for_run({"ship": {"parts": [1, None]}}, told)["ship"]["parts"])


def test_merged_results_lack_no_dropped_one_in_silence():
    with pytest.raises(ResultDropped, match="too long"):
        results_for_run({}, {RESULTS_DROPPED: json.dumps({"objects": {"ship": "too long"}})}) | {}
