"""Hosts that are alike share a row, and a rolling run tells its outcome on each host."""

from __future__ import annotations

from dataclasses import replace

import pytest

from peercron.core.commands.members import DrainMember
from peercron.core.commands.runs import AttemptStarted, CancelRun, RunJob
from peercron.core.model.policies import Concurrency, MaxFailures, Mode, Overlap
from peercron.core.model.runs import AttemptState
from peercron.views.json_rows import instant
from peercron.views.workers.hosts import equal_workers, is_rolling, newest_run, run_hosts
from tests.core.builders import (
    NOW,
    SECOND,
    attempt_of,
    cluster,
    definition,
    done,
    finished,
    fired,
    job,
    only_run,
    outcomes,
    place,
    put,
    run_row,
    started,
)
from tests.core.worker_builders import expiry, opening, run_on_workers, with_workers


def roll(state, **keys):
    run_id = run_on_workers(state, mode=Mode.PARALLEL, **keys)
    place(state)
    return run_id


def end(state, run_id, outcome=AttemptState.SUCCEEDED, *, from_ms=NOW, to_ms=NOW, **report):
    run = state.runs[run_id]
    done(state, AttemptStarted(run_id, attempt_of(run).token, from_ms), from_ms)
    done(state, finished(run, outcome, finished_ms=to_ms, **report), to_ms)
    place(state)


def view_of(state, run_id):
    return run_hosts(state, run_row(state, run_id))


def names_by_outcome(view):
    return {each["outcome"]: each["names"] for each in view["hosts"]}


@pytest.mark.parametrize(
    ("keys", "expected"),
    [
        ({"mode": Mode.PARALLEL}, False),
        ({"mode": Mode.PARALLEL, "max_failures": MaxFailures(0)}, True),
        ({"mode": Mode.PARALLEL, "concurrency": Concurrency(per_job=2)}, True),
        ({"mode": Mode.PARALLEL, "concurrency": Concurrency(per_node=2)}, False),
        ({"mode": Mode.PARALLEL, "concurrency": Concurrency(per_job=2), "shards": 4}, False),
        ({"concurrency": Concurrency(per_job=2)}, False),
    ],
)
def test_a_job_rolls_if_it_runs_on_each_host_with_a_window_or_a_budget(keys, expected):
    assert is_rolling(definition(**keys)) is expected


def test_the_newest_run_is_the_running_one_or_else_the_last_ended_one():
    state = with_workers("w")
    assert newest_run(state, put(state, "idle")) is None
    first = run_on_workers(state, overlap=Overlap.ALLOW)
    second = done(state, RunJob("default/job"), NOW + 5).value
    common = {"job": "default/job", "groups": ["web"]}
    assert newest_run(state, job(state)) == {"id": second, "state": "running", "at": instant(NOW + 5), **common}
    done(state, finished(state.runs[second]), NOW + 6)
    assert newest_run(state, job(state)) == {"id": first, "state": "running", "at": instant(NOW), **common}
    end(state, first, AttemptState.FAILED, from_ms=NOW + 7, to_ms=NOW + 9)
    assert newest_run(state, job(state)) == {"id": first, "state": "failed", "at": instant(NOW + 9), **common}


def test_neither_a_waiting_run_nor_a_skipped_slot_is_the_newest_run():
    state = cluster("a")
    put(state, overlap=Overlap.FORBID)
    fired(state, NOW + SECOND)
    first = only_run(state)
    done(state, finished(first), NOW + SECOND)
    done(state, DrainMember("id-a"))
    fired(state, NOW + 2 * SECOND)
    fired(state, NOW + 3 * SECOND)
    assert (only_run(state).state, outcomes(state)[NOW + 3 * SECOND]) == ("queued", "skipped")
    assert newest_run(state, job(state))["id"] == first.id


def test_equal_workers_share_a_row_in_the_order_of_their_names():
    state = with_workers("w2", "w1", "w3", "w4", "w5", runs_max=4, version="1.0")
    done(state, opening("w6", runs_max=4, version="2.0"))
    done(state, opening("other", group="db"))
    run_on_workers(state, nodes=("w3",))
    done(state, DrainMember("w4.1"))
    done(state, expiry(state, "w5.1"))
    idle = {"state": "online", "drained": False, "running": 0, "runs_max": 4, "version": "1.0"}
    assert equal_workers(state, "web") == [
        idle | {"names": ["w1", "w2"]},
        idle | {"names": ["w3"], "running": 1},
        idle | {"names": ["w4"], "drained": True},
        idle | {"names": ["w5"], "state": "lost"},
        idle | {"names": ["w6"], "version": "2.0"},
    ]
    assert equal_workers(state, "unknown") == []


def test_a_rolling_run_tells_its_window_its_budget_and_its_expected_end():
    state = with_workers("w0", "w1", "w2", "w3", "w4", "w5", "w6")
    done(state, DrainMember("w6.1"))
    run_id = roll(state, concurrency=Concurrency(per_job=2), max_failures=MaxFailures(3))
    before = view_of(state, run_id)
    assert (before["started_at"], before["expected_end"]) == (None, None)
    end(state, f"{run_id}#0", from_ms=NOW + SECOND, to_ms=NOW + 11 * SECOND)
    view = view_of(state, run_id)
    assert view["hosts"] == [
        {"outcome": "succeeded", "names": ["w0"], "shards": [0]},
        {"outcome": "running", "names": ["w1", "w2"], "shards": [1, 2]},
        {"outcome": "waiting", "names": ["w3", "w4", "w5"], "shards": [3, 4, 5]},
    ]
    assert (view["id"], view["job"], view["state"], view["left_out"]) == (run_id, "default/job", "running", ["w6"])
    assert (view["total"], view["window"], view["failures_allowed"], view["failures_counted"]) == (6, 2, 3, 0)
    done(state, AttemptStarted(f"{run_id}#2", attempt_of(state.runs[f"{run_id}#2"]).token, NOW + 11 * SECOND))
    view = view_of(state, run_id)
    assert (view["started_at"], view["finished_at"]) == (instant(NOW + SECOND), None)
    # The running hosts take 10 s, and the three waiting ones two more rounds of 10 s.
    assert view["expected_end"] == instant(NOW + 41 * SECOND)


def test_failures_are_grouped_by_error_line_whatever_the_exit_code_or_else_by_reason():
    state = with_workers("w0", "w1", "w2", "w3")
    run_id = roll(state, max_failures=MaxFailures(9))
    end(state, f"{run_id}#0")
    for n, tail in ((1, "disk full\n"), (2, "disk full\n"), (3, "")):
        end(state, f"{run_id}#{n}", AttemptState.FAILED, exit_code=n, reason=f"exit code {n}", output_tail=tail)
    view = view_of(state, run_id)
    assert [(each["error"], each["reason"], each["nodes"]) for each in view["failures"]] == [
        ("disk full", "", ["w1", "w2"]),
        ("", "exit code 3", ["w3"]),
    ]
    assert (view["failures_counted"], view["finished_at"]) == (3, instant(NOW))
    assert (view["window"], view["failures_allowed"], view["expected_end"]) == (None, None, None)


def test_an_offline_host_counts_as_failed_and_a_disconnected_one_does_not():
    state = with_workers("w0", "w1", "w2")
    done(state, expiry(state, "w0.1"))
    run_id = roll(state, max_failures=MaxFailures(9))
    done(state, replace(started(state.runs[f"{run_id}#1"]), lost_after_ms=60 * SECOND))
    done(state, expiry(state, "w1.1"))
    view = view_of(state, run_id)
    assert names_by_outcome(view) == {"offline": ["w0"], "disconnected": ["w1"], "running": ["w2"]}
    assert (view["failures_counted"], view["failures"]) == (1, [])


def test_a_cancelled_host_counts_as_failed():
    state = with_workers("w0", "w1")
    run_id = roll(state, concurrency=Concurrency(per_job=1))
    done(state, CancelRun(run_id))
    view = view_of(state, run_id)
    assert names_by_outcome(view) == {"running": ["w0"], "cancelled": ["w1"]}
    assert (view["cancel_requested"], view["failures_counted"]) == (True, 1)


def test_a_shard_has_no_hosts_of_its_own():
    state = with_workers("w")
    view = view_of(state, f"{roll(state)}#0")
    assert (view["total"], view["hosts"]) == (0, [])
