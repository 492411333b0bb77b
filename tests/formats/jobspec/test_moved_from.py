"""`moved_from` gives the former keys of a job, and is no part of its definition."""

from __future__ import annotations

import pytest

from peercron.core.limits import MOVED_FROM_MAX
from peercron.errors import ConfigError
from peercron.formats.jobspec.parse import read_document

JOB = {"name": "new", "namespace": "ops", "shell": "true"}


def test_a_former_name_without_a_namespace_is_in_that_of_the_job() -> None:
    document = read_document({"jobs": [JOB | {"moved_from": ["old", "web/older", " ops/old "]}]})
    assert document.moves == (("ops/old", "ops/new"), ("web/older", "ops/new"))
    assert document.definitions == read_document({"jobs": [JOB]}).definitions


@pytest.mark.parametrize(
    ("names", "message"),
    [
        ("a/b/c", "must be the name of a job"),
        ("no good/old", "must be the name of a job"),
        ([f"old-{n}" for n in range(MOVED_FROM_MAX + 1)], f"at most {MOVED_FROM_MAX} names"),
        ("new", "ops/new is still a job"),
    ],
)
def test_an_invalid_former_name_is_a_problem_of_its_job(names: object, message: str) -> None:
    with pytest.raises(ConfigError, match=message) as raised:
        read_document({"jobs": [JOB | {"moved_from": names}]})
    assert [problem.path for problem in raised.value.problems] == ["jobs[0].moved_from"]


def test_a_caller_that_moves_no_job_refuses_the_key() -> None:
    with pytest.raises(ConfigError, match="allowed only in a file"):
        read_document({"jobs": [JOB | {"moved_from": "old"}]}, may_move=False)
