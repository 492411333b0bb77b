"""The counts of a report name the runs that have asked for a retry apart from the failures."""

import pytest

from peercron.views.report_texts import ended_counts


@pytest.mark.parametrize(
    ("more", "expected"),
    [
        ({}, {"failed": 3}),
        ({"retries_asked": 1}, {"failed": 2, "asked for a retry": 1}),
        ({"retries_asked": 3}, {"asked for a retry": 3}),
    ],
)
def test_a_run_that_has_asked_for_a_retry_is_no_failure(more, expected):
    report = {"counts": {"succeeded": 0, "failed": 3, "timed_out": 1, "running": 4}} | more
    assert ended_counts(report) == {"timed out": 1} | expected
