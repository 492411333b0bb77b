"""The texts about processes that a command has left behind."""

from __future__ import annotations

import pytest

from peercron.execution.reasons import process_names


@pytest.mark.parametrize(
    ("names", "text"),
    [
        (["b", "a", "b"], "a, b"),
        (["a\x1b\n"], "a??"),
        (list("abcde"), "a, b, c, d, e"),
        (list("abcdef"), "a, b, c, d, e, …"),
    ],
)
def test_a_reason_names_the_first_five_programs(names: list[str], text: str) -> None:
    assert process_names(names) == text
