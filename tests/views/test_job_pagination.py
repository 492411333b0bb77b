"""Pages of jobs: the order of the jobs, and where the next page begins."""

from __future__ import annotations

import pytest

from peercron.core.commands.jobs import DeleteJob
from peercron.views.pagination import is_uid, place_after, uids_in_order
from tests.core.builders import cluster, done, job, put


def test_a_page_can_begin_after_a_job_that_was_deleted() -> None:
    state = cluster("a")
    for name in "wxyz":
        put(state, name)
    first, deleted, *rest = (job(state, name).uid for name in "wxyz")
    assert uids_in_order(state) == [first, deleted, *rest]
    done(state, DeleteJob("default/x"))
    assert uids_in_order(state) == [first, *rest]
    assert [place_after(uids_in_order(state), uid) for uid in (first, deleted, rest[-1])] == [1, 1, 3]


def test_jobs_of_one_file_are_in_the_order_of_the_file() -> None:
    uids = ["ff", "100", "100-1", "100-2", "100-10"]
    assert [place_after(uids, uid) for uid in uids] == [1, 2, 3, 4, 5]


@pytest.mark.parametrize(
    ("text", "expected"), [("ff", True), ("ff-12", True), ("", False), ("g", False), ("-1", False)]
)
def test_only_a_valid_uid_is_recognized(text: str, expected: bool) -> None:
    assert is_uid(text) is expected


def test_a_new_job_comes_last() -> None:
    state = cluster("a")
    first = put(state, "x").uid
    assert uids_in_order(state) == [first]
    assert uids_in_order(state) == [first, put(state, "y").uid]
