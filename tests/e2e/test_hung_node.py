"""A node hangs or is killed. Its job processes are dead before another node starts the next attempt."""

from __future__ import annotations

import signal
import time
from pathlib import Path
from typing import Any

import pytest

from tests.e2e.ledger_checker import RecorderLine, check_attempts, read_recorder_log
from tests.e2e.processes import Cluster, Node, cluster_in, wait_for
from tests.e2e.soak import recorder_command


def start_run(cluster: Cluster, job: dict[str, Any]) -> Node:
    """Add a job whose attempts end with the lease, run it manually, and return the node of the first attempt."""
    cluster.add_job(job | {"lost_after": "0s"})
    cluster.request("POST", f"/v1/jobs/{job['name']}:run")
    seen = wait_for(lambda: lines_of(cluster, "start"), "the first attempt")
    return cluster[seen[0].node]


def lines_of(cluster: Cluster, event: str) -> list[RecorderLine]:
    return [line for line in read_recorder_log(cluster.folder / "attempts.log") if line.event == event]


def the_run(cluster: Cluster, job: str) -> dict[str, Any]:
    (run,) = cluster.runs(job)
    return run


def test_processes_of_a_hung_node_are_dead_before_the_next_attempt_starts(tmp_path: Path) -> None:
    """The job's process and its child write lines all the time. The child has called setsid, and ignores SIGTERM."""
    with cluster_in(tmp_path) as cluster:
        command = recorder_command(tmp_path, 3, "--heartbeat", "--ignore-term")
        holder = start_run(cluster, {"name": "long", "command": command, "kill_grace": "100ms"})
        holder.signal(signal.SIGSTOP)
        wait_for(lambda: len(lines_of(cluster, "start")) == 2, "the second attempt")
        first, second = lines_of(cluster, "start")
        assert (first.attempt, second.attempt) == (1, 2)
        assert second.node != first.node
        assert second.token > first.token
        lines = read_recorder_log(tmp_path / "attempts.log")
        last_beat_ns = max(line.at_ns for line in lines if line.attempt == 1)
        assert last_beat_ns < second.at_ns
        holder.signal(signal.SIGCONT)
        holder.wait_ready()
        wait_for(lambda: the_run(cluster, "long")["state"] == "succeeded", "the run to succeed")
        violations: list[str] = []
        check_attempts("long", read_recorder_log(tmp_path / "attempts.log"), violations)
        assert violations == []


def test_a_late_result_of_a_hung_node_is_ignored(tmp_path: Path) -> None:
    """The first attempt succeeds, but its node reports too late. The run gets the result of the second attempt."""
    with cluster_in(tmp_path) as cluster:
        holder = start_run(cluster, {"name": "short", "command": recorder_command(tmp_path, 0.4)})
        holder.signal(signal.SIGSTOP)
        wait_for(lambda: the_run(cluster, "short")["state"] == "succeeded", "the second attempt to succeed")
        decided = the_run(cluster, "short")
        assert [attempt["state"] for attempt in decided["attempts"]] == ["lost", "succeeded"]
        holder.signal(signal.SIGCONT)
        holder.wait_ready()
        # The node reports results as soon as it continues, so one second is enough.
        time.sleep(1.0)
        run, (row,) = the_run(cluster, "short"), cluster.ledger("short")
    assert run["state"] == "succeeded"
    assert run["attempts"][1] == decided["attempts"][1]
    assert row["token"] == decided["attempts"][1]["token"]
    assert row["attempts"] == 2


@pytest.mark.parametrize("number", [signal.SIGKILL, signal.SIGSTOP])
def test_a_run_on_the_leader_moves_when_the_leader_is_killed_or_hangs(tmp_path: Path, number: signal.Signals) -> None:
    """Another node becomes the leader. The run gets a new attempt on one of the nodes that still work."""
    with cluster_in(tmp_path) as cluster:
        leader = cluster.leader()
        start_run(
            cluster, {"name": "long", "command": recorder_command(tmp_path, 3, "--heartbeat"), "nodes": [leader.name]}
        )
        cluster.add_job({"name": "long", "command": recorder_command(tmp_path, 3, "--heartbeat")})
        leader.signal(number)
        wait_for(lambda: len(lines_of(cluster, "start")) == 2, "the second attempt")
        first, second = lines_of(cluster, "start")
        beats = [line.at_ns for line in read_recorder_log(tmp_path / "attempts.log") if line.attempt == 1]
        assert max(beats) < second.at_ns
        assert second.node != first.node == leader.name
