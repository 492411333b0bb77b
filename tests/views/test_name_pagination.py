"""Pages of names have `next` only if more names follow."""

from __future__ import annotations

import pytest

from peercron.views.pagination import page_of_names, page_of_sorted


@pytest.mark.parametrize(
    ("after", "limit", "expected"),
    [
        ("", 2, (["a", "b"], {"next": "b"})),
        ("b", 2, (["c", "d"], {})),
        ("bb", 1, (["c"], {"next": "c"})),
        ("", 9, (["a", "b", "c", "d"], {})),
        ("d", 2, ([], {})),
        ("", 0, ([], {})),
    ],
)
def test_a_page_has_the_first_names_after_the_given_one(after, limit, expected):
    assert page_of_names(["c", "a", "d", "b"], after, limit) == expected


def test_a_page_of_sorted_names_reads_only_one_name_more():
    names = iter("abcde")
    assert page_of_sorted(names, 2) == (["a", "b"], {"next": "b"})
    assert list(names) == ["d", "e"]
