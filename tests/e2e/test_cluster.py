"""Three nodes run jobs, record every slot in the ledger, and lose no acknowledged write when nodes are killed."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.e2e.acknowledged_writes import Writers
from tests.e2e.processes import cluster_in, wait_for
from tests.e2e.soak import recorder_command, soak

#: The default tier must pass on a machine that stalls. These timeouts then end no session and begin no election.
PATIENT = ("--profile", "wan")


@pytest.mark.default
def test_a_job_runs_and_its_ledger_is_complete(tmp_path: Path) -> None:
    with cluster_in(tmp_path, flags=PATIENT) as cluster:
        each_slot = {"every": "500ms", "overlap": "queue_all", "misfire": {"policy": "all", "window": "1h"}}
        cluster.add_job({"name": "hello", "command": recorder_command(tmp_path, 0.05), **each_slot})
        wait_for(lambda: len(cluster.ledger("hello")) >= 6, "six slots")
        rows = cluster.ledger("hello")
    slots = sorted(row["slot"] for row in rows)
    assert slots == list(range(slots[0], slots[-1] + 1, 500))
    assert {row["outcome"] for row in rows} == {"succeeded"}
    assert len({row["token"] for row in rows}) == len(rows)


@pytest.mark.default
def test_runs_are_spread_over_all_nodes(tmp_path: Path) -> None:
    with cluster_in(tmp_path, flags=PATIENT) as cluster:
        for i in range(6):
            cluster.add_job({"name": f"j{i}", "every": "1s", "command": recorder_command(tmp_path, 0.6)})

        def nodes_used() -> set[str]:
            return {row["node"] for i in range(6) for row in cluster.ledger(f"j{i}")}

        wait_for(lambda: nodes_used() >= {"n1", "n2", "n3"}, "a run on every node")


@pytest.mark.default
def test_killing_the_leader_under_load_loses_no_acknowledged_write(tmp_path: Path) -> None:
    with cluster_in(tmp_path, flags=PATIENT) as cluster:
        leader = cluster.leader()
        hooked = {"name": "hooked", "webhook": True, "shell": "wc -c", "nodes": [cluster.others(leader)[0].name]}
        cluster.add_job(hooked | {"params": {"ref": ""}})
        with Writers(cluster.nodes) as writers:
            wait_for(lambda: len(writers.acknowledged) > 200, "writes")
            payload = {"text": "x" * 1_000_000}
            assert leader.request("POST", "/v1/hooks/hooked", payload)[0] == 202
            leader.kill()
            before = len(writers.acknowledged)
            assert cluster.leader() is not leader
            wait_for(lambda: len(writers.acknowledged) > before + 200, "writes through the new leader")
        assert writers.missing(cluster) == []
        wait_for(lambda: [run["output_tail"] for run in cluster.runs("hooked")] == ["1000012\n"], "the webhook's run")
        leader.spawn()
        leader.wait_ready()
        assert len(set(cluster.digests().values())) == 1


@pytest.mark.timeout(180)
def test_random_kills_neither_lose_nor_repeat_runs(tmp_path: Path) -> None:
    result, kills = soak(tmp_path, jobs=9, seconds=26, kill_every=6, seed=20261123)
    assert kills >= 2
    assert result.violations == [], str(result)
    assert result.attempts > 100
