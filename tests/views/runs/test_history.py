"""Rows of the history as JSON, and as runs."""

from __future__ import annotations

from dataclasses import replace

from peercron.core.commands.runs import RunJob
from peercron.core.model.flows import ALONE
from peercron.core.model.history_rows import HistoryRow
from peercron.core.model.runs import AttemptState, Run, RunState
from peercron.core.queries.runs.lookups import find_entry
from peercron.views.json_rows import instant
from peercron.views.runs.history import any_ledger_view, any_run_view, history_view, row_of_run, run_of_row
from tests.core.builders import NOW, cluster, done, finished, only_run, put, run_row, started

ROW = HistoryRow(
    "1/1",
    "1",
    "default/job",
    NOW,
    False,
    "failed",
    "exit code 1",
    2,
    "a,b",
    NOW + 5,
    NOW + 9,
    1,
    "1/1",
    "boom",
    cpu_ms=7,
    peak_bytes=8,
)


def test_the_view_of_a_row_has_all_its_data() -> None:
    assert history_view(ROW, NOW + 99) == {
        "id": "1/1",
        "job": "default/job",
        "slot": NOW,
        "scheduled_for": instant(NOW),
        "manual": False,
        "state": "failed",
        "reason": "exit code 1",
        "reason_code": "exit_code",
        "attempts": 2,
        "nodes": ["a", "b"],
        "exit_code": 1,
        "started_at": instant(NOW + 5),
        "finished_at": instant(NOW + 9),
        "took_ms": 4,
        "flow": "1/1",
        "last_line": "boom",
        "cpu_ms": 7,
        "peak_bytes": 8,
    }


def test_a_live_run_has_taken_the_time_up_to_now_and_an_unstarted_one_none() -> None:
    live = history_view(replace(ROW, outcome="running"), NOW + 99)
    assert (live["took_ms"], live["finished_at"]) == (94, None)
    assert history_view(replace(ROW, outcome="running"), NOW)["took_ms"] == 0
    unstarted = history_view(replace(ROW, started_ms=None, nodes=""), NOW)
    assert (unstarted["took_ms"], unstarted["nodes"]) == (None, [])


def test_a_run_that_was_started_alone_belongs_to_no_flow() -> None:
    assert history_view(replace(ROW, flow=ALONE), NOW)["flow"] == ""


def test_a_dropped_run_is_restored_from_its_row_without_its_attempts() -> None:
    assert run_of_row(ROW) == Run(
        "1/1",
        "1",
        "default/job",
        NOW,
        False,
        RunState.FAILED,
        NOW,
        finished_ms=NOW + 9,
        reason="exit code 1",
        flow="1/1",
    )


def test_the_view_has_the_revision_number_of_a_row_that_knows_it() -> None:
    assert history_view(replace(ROW, revision_number=3), NOW)["revision_number"] == 3


def test_a_row_of_the_history_looks_like_its_run_and_its_ledger_entry() -> None:
    state = cluster("db.example.org")
    done(state, RunJob(put(state).key))
    done(state, started(run := only_run(state)))
    done(state, finished(run, AttemptState.FAILED, exit_code=3, output_tail="error: no disk\n"))
    kept = row_of_run(state, run := run_row(state, run.id))
    assert any_ledger_view(state, kept) == any_ledger_view(state, find_entry(state, run.id))
    whole, old = any_run_view(state, run), any_run_view(state, kept)
    assert old == whole | {
        "attempts": [],
        "output_tail": "",
        "attempt_summary": {"attempts": 1, "nodes": ["db.example.org"], "exit_code": 3},
        "started_at": whole["attempts"][0]["started_at"],
    }
    assert not {"attempt_summary", "error"} & any_run_view(state, replace(kept, outcome="missed", attempts=0)).keys()
