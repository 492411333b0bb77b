"""A change of a job wakes only a few of its blocked shards."""

from __future__ import annotations

from dataclasses import replace

from peercron.core.model.runs import Run, RunState, ShardCounts
from peercron.core.planner.blocked_shards import BlockedShards
from tests.core.builders import NOW, cluster, put


def test_the_first_shard_is_woken_and_one_more_for_each_that_has_ended():
    state = cluster("a")
    row = put(state)
    run = Run(f"{row.uid}/m9", row.uid, row.key, NOW, True, RunState.RUNNING, NOW, definition=row.definition, shards=5)
    state.runs[run.id], state.shard_counts[run.id] = run, ShardCounts()
    blocked = BlockedShards(state)
    assert blocked.woken(run, lambda _: True) == []
    ids = [f"{run.id}#{n}" for n in range(4)]
    for n, shard_id in enumerate(ids):
        state.runs[shard_id] = replace(run, id=shard_id, parent=run.id, shard=n, state=RunState.QUEUED)
        state.unplaced[shard_id] = None
        blocked.add(shard_id)
    assert blocked.woken(run, lambda _: False) == []
    assert blocked.woken(run, lambda _: True) == ids[:1]
    state.changed_shards[f"{run.id}#4"] = None
    assert blocked.changed() == [f"{run.id}#4"]
    assert blocked.woken(run, lambda _: True) == ids[1:3]
