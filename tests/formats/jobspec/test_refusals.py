"""A refusal of the cluster gets the key path of the job that it is about."""

from __future__ import annotations

import pytest

from peercron.core.reasons import coded
from peercron.errors import Refused
from peercron.formats.jobspec.parse import read_document
from peercron.formats.jobspec.refusals import problem_of_refusal, refuse_cycle

JOBS = [
    {"name": "a", "shell": "true", "after": ["b"]},
    {"name": "b", "shell": "true", "every": "1h", "calendar": {"exclude": ["free"]}, "moved_from": "old"},
]


@pytest.mark.parametrize(
    ("reason", "path"),
    [
        (coded("after_unknown_job", "default/old", "default/a"), "jobs[0].after"),
        (coded("unknown_calendar", "free"), "jobs[1].calendar"),
        (coded("move_live_runs", "default/old"), "jobs[1].moved_from"),
        (coded("invalid_job", "default/b", coded("chars_max", "pause.why", 9)), "jobs[1].pause.why"),
        (coded("move_live_runs", "default/ab"), None),
        ("", None),  # a node of release 0.7.0 sends no reason
    ],
)
def test_a_refusal_belongs_to_the_job_that_it_is_about(reason: str, path: str | None) -> None:
    problem = problem_of_refusal({"jobs": JOBS}, reason)
    assert (problem and problem.path) == path
    assert problem_of_refusal({"jobs": JOBS, "newer": 1}, reason) is None


def test_a_cycle_needs_no_cluster() -> None:
    refuse_cycle(read_document({"jobs": JOBS[:1]}))
    jobs = [JOBS[0], {"name": "b", "shell": "true", "after": ["a"]}]
    with pytest.raises(Refused, match=r"default/a after default/b after default/a$") as refused:
        refuse_cycle(read_document({"jobs": jobs}))
    problem = problem_of_refusal({"jobs": jobs}, refused.value.reason)
    assert (problem and problem.path) == "jobs[0].after"
