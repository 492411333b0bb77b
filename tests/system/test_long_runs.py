"""A run with a `lost_after` outlives an outage: it ends with one attempt, its whole output and its lock."""

from __future__ import annotations

import signal
import time
from pathlib import Path
from urllib.parse import quote

import pytest

from tests.system.processes import Cluster, Node, cluster_in, wait_for

#: Longer than the lease of a session.
OUTAGE_S = 3.0


def start_run(cluster: Cluster, **keys: object) -> Node:
    """Run a job that works until the file `go` exists. Returns its node, once the cluster knows of the start."""
    script = f"echo one; until [ -e {cluster.folder}/go ]; do sleep 0.1; done; echo two"
    cluster.add_job({"name": "long", "shell": script, "lock": "db", "kill_grace": "100ms", **keys})
    cluster.request("POST", "/v1/jobs/long:run")
    (attempt,) = wait_for(lambda: [each for each in attempts(cluster) if each["state"] == "started"], "the start")
    return cluster[attempt["node"]]


def attempts(cluster: Cluster) -> list[dict]:
    (run,) = cluster.runs("long")
    return run["attempts"]


def pause(*nodes: Node) -> None:
    for node in nodes:
        node.signal(signal.SIGSTOP)
    time.sleep(OUTAGE_S)
    for node in nodes:
        node.signal(signal.SIGCONT)


def assert_ends_with_one_attempt(cluster: Cluster) -> None:
    cluster.wait_ready()
    (cluster.folder / "go").touch()
    wait_for(lambda: cluster.runs("long")[0]["state"] == "succeeded", "the run to succeed")
    assert [each["state"] for each in attempts(cluster)] == ["succeeded"]
    output = cluster.request("GET", f"/v1/runs/{quote(cluster.runs('long')[0]['id'], safe='')}/log")
    assert output == b"one\ntwo\n"


def test_a_run_outlives_a_stall_of_its_node_and_a_lost_majority(tmp_path: Path) -> None:
    with cluster_in(tmp_path) as cluster:
        node = start_run(cluster, lost_after="30s")
        pause(node)
        wait_for(lambda: node.log_text().count("session_opened") > 1, "the node's next session")
        pause(*cluster.others(node))
        assert_ends_with_one_attempt(cluster)


@pytest.mark.slow  # the first value comes at an age of 10 s
def test_a_run_gets_its_lost_after_without_any_setting(tmp_path: Path) -> None:
    with cluster_in(tmp_path) as cluster:
        node = start_run(cluster)
        time.sleep(11)
        pause(node)
        assert_ends_with_one_attempt(cluster)


@pytest.mark.slow  # the simulator tests this too
def test_a_run_moves_when_its_lost_after_is_over(tmp_path: Path) -> None:
    with cluster_in(tmp_path) as cluster:
        node = start_run(cluster, lost_after="1s")
        node.kill()
        wait_for(lambda: len(attempts(cluster)) == 2, "the second attempt")
        assert attempts(cluster)[0]["reason_code"] == "lost_after_over"
        (tmp_path / "go").touch()
