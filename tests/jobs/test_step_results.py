"""No way to read `ctx.results` passes a dropped result off as a missing one."""

import json

import msgspec
import pytest

from peercron.core.names import RESULTS_DROPPED
from peercron.errors import ResultDropped
from peercron.jobs.step_results import expect_gaps, results_for_run


@pytest.mark.parametrize("read", [list, lambda p: p.copy(), lambda p: p + [], lambda p: [] + p, lambda p: p.pop()])  # noqa: RUF005
def test_a_dropped_result_of_a_part_is_no_none(read):
    told = {RESULTS_DROPPED: json.dumps({"parts": {"ship": "too long"}})}
    with pytest.raises(ResultDropped, match="too long"):
        read(results_for_run({"ship": {"parts": [1, None]}}, told)["ship"]["parts"])


def test_merged_results_lack_no_dropped_one_in_silence():
    with pytest.raises(ResultDropped, match="too long"):
        results_for_run({}, {RESULTS_DROPPED: json.dumps({"objects": {"ship": "too long"}})}) | {}


def without_ship(found):
    return results_for_run(found, {RESULTS_DROPPED: json.dumps({"objects": {"ship": "too long"}})})


WHOLE_READS = [json.dumps, dict, lambda r: {**r}, lambda r: r == {}, lambda r: r != {}, lambda r: [*reversed(r)]]


@pytest.mark.parametrize("found", [{}, {"split": {"rows": 1}}])
@pytest.mark.parametrize("read", [*WHOLE_READS, msgspec.json.encode])
def test_a_read_of_all_results_fails_unless_the_step_expects_gaps(read, found):
    results = without_ship(found)
    with pytest.raises(ResultDropped if read in WHOLE_READS else TypeError):
        read(results)
    expect_gaps(results)
    assert read(results) == read(found)


def test_printed_results_show_the_gap():
    assert "dropped" in repr(without_ship({}))
