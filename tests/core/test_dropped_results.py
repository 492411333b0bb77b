"""A cluster at level 7 gets a dropped result in the words of release 0.7.0."""

import pytest

from peercron.core.dropped_results import split_dropped, with_dropped


@pytest.mark.parametrize(
    ("reason", "why", "text"),
    [("", "no JSON", "result dropped: no JSON"), ("a", "no JSON", "a; result dropped: no JSON"), ("a", "", "a")],
)
def test_the_cause_goes_into_the_reason_and_comes_out_again(reason, why, text):
    assert (with_dropped(reason, why), split_dropped(text)) == (text, (reason, why))
