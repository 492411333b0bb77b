"""Names, and patterns that choose jobs by name."""

from __future__ import annotations

import re
from itertools import product

import pytest

from peercron.core import rules
from peercron.core.limits import NAME_LENGTH_MAX
from peercron.core.names import is_valid_job_name, is_valid_name, matches


def test_a_pattern_matches_what_a_regular_expression_matches() -> None:
    texts = ["".join(letters) for size in range(5) for letters in product("ab", repeat=size)]
    for size in range(5):
        for signs in product("ab*", repeat=size):
            expected = re.compile("".join(signs).replace("*", ".*"))
            assert [text for text in texts if matches("".join(signs), text)] == list(filter(expected.fullmatch, texts))


def test_a_pattern_without_a_namespace_matches_jobs_of_the_default_namespace() -> None:
    keys = ("default/report", "ops/report", "default/report-2")
    assert [key for key in keys if matches("report", key)] == ["default/report"]
    assert [key for key in keys if matches("*/report", key)] == ["default/report", "ops/report"]
    assert [key for key in keys if matches("rep*", key)] == ["default/report", "default/report-2"]


@pytest.mark.parametrize(
    ("name", "valid", "for_jobs"),
    [
        ("a" * NAME_LENGTH_MAX, True, True),
        ("a" * (NAME_LENGTH_MAX + 1), False, False),
        ("", False, False),
        ("täglich", False, True),
        ("two words", False, False),
        ("a/b", False, False),
    ],
)
def test_only_names_of_jobs_may_have_letters_of_all_languages(name: str, valid: bool, for_jobs: bool) -> None:
    assert (is_valid_name(name), is_valid_job_name(name)) == (valid, for_jobs)
    assert is_valid_job_name(name, rules.first_level(rules.UNICODE_JOB_NAMES)) is for_jobs
    assert is_valid_job_name(name, rules.first_level(rules.UNICODE_JOB_NAMES) - 1) is valid
