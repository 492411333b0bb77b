"""Real nodes repair a history file that is damaged or deleted, and say so."""

from __future__ import annotations

import json
import secrets
import shutil
import subprocess
from pathlib import Path

import pytest

from tests.e2e.processes import PEERCRON, Cluster, Node, cluster_in, wait_for
from tests.node.history.test_lost_history import HARMS, flush

RUNS = 30
REPAIR_S = 60


def path_of(node: Node) -> Path:
    return node.data_dir / "history" / "runs.db"


def runs_of(node: Node) -> list[tuple[str, bool]] | None:
    """Return the ended runs and whether each has its start, or None if the node says that some may be missing."""
    answer = node.get("/v1/history?since=1h&state=succeeded")
    return None if answer["missing"] else sorted((run["id"], bool(run["started_at"])) for run in answer["runs"])


def ask(node: Node, *words: str) -> tuple[int, dict]:
    done = subprocess.run(
        [*PEERCRON, "--addr", f"http://127.0.0.1:{node.http_port}", *words, "-o", "json"],
        capture_output=True,
        timeout=REPAIR_S,
        check=False,
    )
    return done.returncode, json.loads(done.stdout)


def checks(node: Node) -> list[str]:
    return sorted(each["check"] for each in ask(node, "doctor")[1]["findings"] if "history" in each["check"])


def run_often(cluster: Cluster) -> list[tuple[str, bool]]:
    """Let a job run more often than the state keeps whole runs. Returns the runs."""
    cluster.start()
    cluster.add_job({"name": "tick", "shell": "true", "overlap": "allow"})
    for _ in range(RUNS):
        cluster.request("POST", "/v1/jobs/tick:run", {})
    for node in cluster.nodes:
        wait_for(lambda node=node: len(runs_of(node) or ()) == RUNS, "all runs in the history")
    return runs_of(cluster.nodes[0])


@pytest.mark.long
def test_a_node_copies_a_lost_history_from_another_one(tmp_path: Path) -> None:
    with cluster_in(tmp_path, size=3) as cluster:
        expected, node = run_often(cluster), cluster.nodes[1]
        while not any(node.data_dir.rglob("snapshot-*.pcs")):  # after a snapshot, the log cannot give the runs again
            cluster.request("PUT", "/v1/state/default/ballast", secrets.token_hex(100_000))
        for harm in ("zeroed page", "truncated", "emptied", "deleted", "deleted folder"):
            for is_stopped in (False, True):
                node.stop() if is_stopped else flush(path_of(node))
                HARMS[harm](path_of(node))
                if is_stopped:
                    node.spawn()
                    node.wait_ready()
                wait_for(lambda: runs_of(node) == expected, f"the repair of: {harm}", REPAIR_S)
                assert is_stopped or checks(node) == ["history_repaired"]
        assert ask(node, "report")[0] == 0

        # The second node's damage shows only when the first one copies from it.
        first, second, _ = cluster.nodes
        flush(path_of(second))
        HARMS["zeroed page"](path_of(second))
        shutil.rmtree(path_of(first).parent)
        for each in (first, second):
            wait_for(lambda each=each: runs_of(each) == expected, "the repair of two nodes", REPAIR_S)


def test_a_single_node_goes_on_and_says_from_when_on_its_history_is_known(tmp_path: Path) -> None:
    with cluster_in(tmp_path, size=1) as cluster:
        run_often(cluster)
        (node,) = cluster.nodes
        shutil.rmtree(path_of(node).parent)
        wait_for(lambda: checks(node) == ["history_lost"], "the finding", REPAIR_S)
        code, report = ask(node, "report")
        assert (code, [each["what"] for each in report["troubles"]]) == (5, ["history"])
        cluster.request("POST", "/v1/jobs/tick:run", {})
        wait_for(lambda: ask(node, "report")[1]["counts"]["succeeded"] == RUNS + 1, "a new run in the history")
        assert ask(node, "report", "--since", report["until"])[0] == 0
