"""Rows of the history: what is kept of a run, and of a slot without one."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest

from peercron.core.cluster_state import ClusterState
from peercron.core.commands.jobs import DeleteJob, MoveJob, PauseJob, ResumeJob
from peercron.core.model.history_rows import HistoryRow
from peercron.core.model.runs import Attempt, AttemptState, LedgerEntry, Run, RunState, Shard
from peercron.core.model.triggers import EveryTrigger
from peercron.core.queries.runs.history_rows import known_moves, marks_of_node, row_of_entry
from peercron.views.runs.history import LAST_LINE_LENGTH_MAX, known_rows, row_of_run
from tests.core.builders import HOUR, NOW, SECOND, cluster, done, finished, fired, job, only_run, put
from tests.core.worker_builders import with_workers

FIRST = Attempt(1, "id-a", 1, 5, AttemptState.LOST, NOW, cpu_ms=10, peak_bytes=900)
SECOND_ONE = Attempt(
    2, "id-b", 1, 6, AttemptState.FAILED, NOW + 3, started_ms=NOW + 4, finished_ms=NOW + 9, exit_code=2
)
LAST = Attempt(
    3,
    "id-a",
    1,
    7,
    AttemptState.FAILED,
    NOW + 10,
    started_ms=NOW + 11,
    finished_ms=NOW + 20,
    exit_code=3,
    output_tail="first\n  out of disk \n\ncleaning up\n",
    cpu_ms=5,
    peak_bytes=100,
)
SUCCESS: dict[str, Any] = {"token": 8, "state": AttemptState.SUCCEEDED, "exit_code": 0, "output_tail": "all is well"}
RUN = Run(
    "1/1",
    "1",
    "default/job",
    1,
    False,
    RunState.FAILED,
    NOW,
    attempts=(FIRST, SECOND_ONE, LAST),
    finished_ms=NOW + 20,
    reason="exit code 3",
    flow="1/1",
)
ROW = HistoryRow(
    run_id="1/1",
    job_uid="1",
    job_key="default/job",
    slot_ms=1,
    manual=False,
    outcome="failed",
    reason="exit code 3",
    attempts=3,
    nodes="a,b",
    started_ms=NOW + 4,
    ended_ms=NOW + 20,
    exit_code=3,
    flow="1/1",
    last_line="out of disk",
    cpu_ms=15,
    peak_bytes=900,
    token=7,
)


@pytest.mark.parametrize(
    ("run", "row"),
    [
        ({}, {}),
        ({"state": RunState.SUCCEEDED}, {"outcome": "succeeded", "last_line": ""}),
        (
            {"attempts": (FIRST,), "finished_ms": None},
            {"attempts": 1, "nodes": "a", "started_ms": None, "ended_ms": NOW, "exit_code": None, "last_line": ""}
            | {"cpu_ms": 10, "token": FIRST.token},
        ),
        (  # the last attempt of another shard has succeeded
            {"ended": (Shard(1, "id-b", RunState.SUCCEEDED, (replace(SECOND_ONE, **SUCCESS),), NOW + 30, ""),)},
            {"attempts": 4},
        ),
        (
            {"attempts": ()},
            {"attempts": 0, "nodes": "", "started_ms": None, "exit_code": None, "last_line": ""}
            | {"cpu_ms": None, "peak_bytes": None, "token": 0, "outputs": 0},
        ),
        (
            {"attempts": (replace(LAST, output_tail="x" * (LAST_LINE_LENGTH_MAX + 1)),)},
            {"attempts": 1, "nodes": "a", "started_ms": NOW + 11, "last_line": "x" * 100 + "…" + "x" * 99}
            | {"cpu_ms": 5, "peak_bytes": 100, "outputs": 1},
        ),
    ],
)
def test_the_row_of_a_run_sums_up_its_attempts(run: dict[str, Any], row: dict[str, Any]) -> None:
    assert row_of_run(cluster("a", "b"), replace(RUN, **run)) == replace(ROW, **row)


@pytest.mark.parametrize(("member", "nodes"), [("id-a", "a"), ("", "")])
def test_the_row_of_a_slot_says_why_it_got_no_run(member: str, nodes: str) -> None:
    entry = LedgerEntry("1/5", 5, False, RunState.SKIPPED, "paused", 0, member, 0, NOW + 7)
    assert row_of_entry(cluster("a"), "1", "default/job", entry, "1/1") == HistoryRow(
        "1/5", "1", "default/job", 5, False, "skipped", "paused", 0, nodes, None, NOW + 7, flow="1/1"
    )


def with_history() -> tuple[ClusterState, str]:
    """Return a state, and the uid of its job. The job has a run 1 s after NOW, a skipped slot after 2 s,
    and another run after 3 s.
    """
    state = cluster("a")
    uid = put(state, trigger=EveryTrigger(SECOND)).uid
    fired(state, NOW + SECOND)
    done(state, finished(only_run(state)), NOW + SECOND)
    done(state, PauseJob("default/job"), NOW + SECOND)
    fired(state, NOW + 2 * SECOND)
    done(state, ResumeJob("default/job"), NOW + 2 * SECOND)
    fired(state, NOW + 3 * SECOND)
    done(state, finished(only_run(state)), NOW + 3 * SECOND)
    return state, uid


def test_known_rows_are_those_between_two_instants() -> None:
    state, uid = with_history()
    slots = [NOW + SECOND, NOW + 2 * SECOND, NOW + 3 * SECOND]
    for since_ms, until_ms, first, last in (
        (0, NOW + HOUR, 0, 3),
        (slots[0], slots[2], 0, 3),
        (slots[0] + 1, slots[2], 1, 3),
        (slots[0], slots[2] - 1, 0, 2),
        (NOW + HOUR, NOW + HOUR, 3, 3),
    ):
        rows, is_whole = known_rows(state, uid, since_ms, until_ms, kept=99)
        assert ([row.slot_ms for row in rows], is_whole) == (slots[first:last], True)
    rows, _ = known_rows(state, uid, 0, NOW + HOUR, kept=99)
    assert [(row.outcome, row.attempts, row.nodes) for row in rows] == [
        ("succeeded", 1, "a"), ("skipped", 0, ""), ("succeeded", 1, "a"),
    ]  # fmt: skip


def test_rows_are_not_complete_if_the_state_has_dropped_some_or_their_details() -> None:
    state, uid = with_history()
    assert known_rows(state, uid, 0, NOW + HOUR, kept=3)[1] is False, "older entries may have been dropped"
    assert known_rows(state, uid, NOW + 2 * SECOND, NOW + HOUR, kept=2)[1] is True, "an older entry is still kept"
    state.ended_runs[uid] = state.ended_runs[uid][1:]
    rows, is_whole = known_rows(state, uid, 0, NOW + HOUR, kept=99)
    assert ([row.started_ms for row in rows], is_whole) == ([None, None, None], False)


def test_the_rows_of_a_deleted_job_keep_its_name() -> None:
    state, uid = with_history()
    assert job(state).uid == uid
    done(state, DeleteJob("default/job"))
    assert {row.job_key for row in known_rows(state, uid, 0, NOW + HOUR, kept=99)[0]} == {"default/job"}


def test_a_moved_job_has_a_move_from_its_former_key() -> None:
    state = cluster("a")
    uid = put(state).uid
    assert known_moves(state, uid) == known_moves(state, "unknown") == []
    done(state, MoveJob("default/job", "default", "new"), NOW + HOUR)
    (move,) = known_moves(state, uid)
    assert (move.at_ms, move.job_uid, move.old_key, move.key) == (NOW + HOUR, uid, "default/job", "default/new")


def test_the_runs_of_a_worker_are_also_found_by_its_group() -> None:
    state = with_workers("w")
    assert [marks_of_node(state, name) for name in ("w", "a", "")] == [("w", "@web"), ("a",), ()]
