"""The sentence about repeated runs calls unknown what is unknown."""

import pytest

from peercron.views.report_texts import repeats_text


@pytest.mark.parametrize(
    ("certain", "possible", "text"),
    [
        (0, 0, ""),
        (1, 0, "1 run began more than once."),
        (0, 2, "2 runs may have begun more than once."),
        (3, 1_200, "3 runs began more than once, and 1,200 more may have."),
    ],
)
def test_certain_and_possible_repeats_are_told_apart(certain, possible, text):
    assert repeats_text({"certain": certain, "possible": possible}) == text
