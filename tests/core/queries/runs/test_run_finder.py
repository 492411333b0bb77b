"""The finder answers as `find_run` does, and unpacks an ended run only once."""

from __future__ import annotations

from dataclasses import replace

from peercron.core.commands.runs import RunJob
from peercron.core.model.runs import Run, RunState, Shard
from peercron.core.queries.runs.lookups import find_run
from peercron.core.queries.runs.packed_runs import pack_run
from peercron.core.queries.runs.run_finder import UNPACKED_MAX, RunFinder
from tests.core.builders import NOW, cluster, done, put


def with_ended_runs(count):
    state = cluster("a")
    row = put(state)
    shards = (Shard(0, "id-a", RunState.SUCCEEDED, (), NOW, ""), Shard(1, "id-a", RunState.FAILED, (), NOW, "why"))
    runs = [
        Run(
            f"{row.uid}/m{100 + n}",
            row.uid,
            row.key,
            NOW,
            True,
            RunState.FAILED,
            NOW,
            finished_ms=NOW,
            shards=2,
            ended=shards,
        )
        for n in range(count)
    ]
    state.ended_runs[row.uid] = tuple(map(pack_run, runs))
    return state, runs


def test_ended_runs_and_their_shards_are_found():
    state, (run,) = with_ended_runs(1)
    finder = RunFinder()
    shard = finder.find(state, f"{run.id}#1")
    assert (shard.parent, shard.shard, shard.state, shard.reason) == (run.id, 1, RunState.FAILED, "why")
    for suffix in ("", "#0", "#1"):
        assert finder.find(state, run.id + suffix) == find_run(state, run.id + suffix) is not None
    for suffix in ("0", "#2", "#", "#x"):
        assert finder.find(state, run.id + suffix) is None


def test_a_live_run_is_found():
    state, _ = with_ended_runs(0)
    run_id = done(state, RunJob("default/job")).value
    assert RunFinder().find(state, run_id) is state.runs[run_id]


def test_the_run_that_was_used_least_recently_is_forgotten():
    state, runs = with_ended_runs(UNPACKED_MAX + 1)
    finder = RunFinder()
    first, second, *_ = [finder.find(state, run.id) for run in runs[:-1]]
    assert finder.find(state, first.id) is first
    finder.find(state, runs[-1].id)
    assert finder.find(state, first.id) is first
    again = finder.find(state, second.id)
    assert again == second
    assert again is not second


def test_a_changed_or_dropped_run_is_not_answered_from_memory():
    state, (run,) = with_ended_runs(1)
    finder = RunFinder()
    assert finder.find(state, run.id).reason == ""
    state.ended_runs[run.job_uid] = (pack_run(replace(run, reason="changed")),)
    assert finder.find(state, run.id).reason == "changed"
    del state.ended_runs[run.job_uid]
    assert finder.find(state, run.id) is None
