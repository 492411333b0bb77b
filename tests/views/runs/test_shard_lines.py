"""The summary of a run with many shards as lines."""

from __future__ import annotations

from peercron.views.runs.shard_lines import group_lines


def test_shards_and_nodes_outside_the_groups_are_counted():
    summary = {
        "states": {"succeeded": 9, "timed_out": 1, "failed": 2, "lost": 1},
        "failures": [
            {"count": 1, "state": "timed_out", "reason": "slow", "error": "", "nodes": ["a"], "node_count": 1}
        ],
        "left_out": 5,
        "left_out_reasons": [{"count": 1, "reason": "drained", "nodes": ["b"]}],
    }
    assert list(group_lines(summary)) == [
        ("1 timed out", "slow", "a"),
        ("3 more", "failed for other reasons", ""),
        ("1 left out", "drained", "b"),
        ("4 left out", "for other reasons", ""),
    ]
