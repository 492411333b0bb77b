"""A stopping node waits for its runs, and a host that is off gives them up as soon as somebody confirms it."""

from __future__ import annotations

import json
import secrets
import shutil
import signal
from pathlib import Path

from tests.e2e.processes import Cluster, Node, cluster_in, wait_for
from tests.e2e.test_tokens import peercron


def start_run(cluster: Cluster, **keys: object) -> Node:
    """Run a job that works until the file `go` exists. Returns its node, once the cluster knows of the start."""
    script = f"until [ -e {cluster.folder}/go ]; do sleep 0.1; done"
    cluster.add_job({"name": "long", "shell": script, "kill_grace": "100ms", **keys})
    cluster.request("POST", "/v1/jobs/long:run")
    (attempt,) = wait_for(lambda: [each for each in attempts(cluster) if each["state"] == "started"], "the start")
    return cluster[attempt["node"]]


def attempts(cluster: Cluster) -> list[dict]:
    (run,) = cluster.runs("long")
    return run["attempts"]


def stop_signal(cluster: Cluster, node: Node) -> None:
    """Send SIGTERM, and wait until the cluster knows."""
    other = cluster.others(node)[0]
    node.signal(signal.SIGTERM)
    wait_for(lambda: any(row["stopping"] for row in other.status()["members"]), "the mark")


def test_a_stopping_node_finishes_its_run_and_gets_no_other(tmp_path: Path) -> None:
    with cluster_in(tmp_path, flags=("--stop-wait", "5m")) as cluster:
        node = start_run(cluster)
        stop_signal(cluster, node)
        cluster.add_job({"name": "pinned", "shell": "true", "nodes": [node.name]})
        assert cluster.request("POST", "/v1/jobs/pinned:run")["attempts"] == []
        (cluster.folder / "go").touch()
        wait_for(lambda: not node.alive, "the end of the node")
        assert [each["state"] for each in attempts(cluster)] == ["succeeded"]
        assert cluster.runs("pinned")[0]["attempts"] == []


def test_a_second_signal_ends_the_wait(tmp_path: Path) -> None:
    with cluster_in(tmp_path, flags=("--stop-wait", "5m")) as cluster:
        node = start_run(cluster)
        stop_signal(cluster, node)
        assert node.stop() == 0
        wait_for(lambda: [each["state"] for each in attempts(cluster)] == ["lost", "started"], "the second attempt")


def test_confirm_down_moves_a_disconnected_attempt_and_is_audited(tmp_path: Path) -> None:
    (tmp_path / "secret").write_text(secrets.token_hex(32))
    root = "--secret-file", str(tmp_path / "secret")
    with cluster_in(tmp_path, flags=root) as cluster:
        node = start_run(cluster, lost_after="1h")
        other = cluster.others(node)[0]
        node.kill()
        wait_for(lambda: attempts(cluster)[0].get("disconnected"), "the end of the session")
        assert "attempts_disconnected" in other.status()["note_codes"]
        (cluster.folder / "go").touch()
        token = peercron(cluster, "token", "create", "ops", "--scope", "admin", *root).strip()
        (tmp_path / "token").write_text(token)
        ops = "--token-file", str(tmp_path / "token")
        answer = peercron(cluster, "member", "confirm-down", node.name, *ops)
        assert answer == f"{node.name} is confirmed down: 1 attempt lost\n"
        again = json.loads(peercron(cluster, "member", "confirm-down", node.name, "-o", "json", *ops))
        assert (again["name"], again["lost"]) == (node.name, 0)
        wait_for(lambda: "succeeded" in peercron(cluster, "run", "list", *ops), "the second attempt")
        assert "confirm_down" in peercron(cluster, "events", "--kind", "audit", *ops)


def test_the_successor_of_a_node_with_a_disconnected_attempt_can_lead(tmp_path: Path) -> None:
    with cluster_in(tmp_path) as cluster:
        node = start_run(cluster, lost_after="1h")
        node.kill()
        cluster.remove_node(node)
        wait_for(lambda: attempts(cluster)[0].get("disconnected"), "the end of the session")
        cluster.request("DELETE", f"/v1/members/{node.name}")
        shutil.rmtree(node.data_dir)
        successor = cluster.add_node(name=node.name)
        cluster.start()
        wait_for(lambda: successor.request("POST", "/v1/leader:transfer", {"to": node.name})[0] == 200, "the transfer")
        cluster.add_job({"name": "tick", "shell": "true", "every": "1s"})
        wait_for(lambda: "succeeded" in [run["state"] for run in cluster.runs("tick")], "a slot")
        assert successor.request("POST", f"/v1/members/{node.name}:confirm-down")[0] == 409
        assert cluster.request("POST", f"/v1/members/{attempts(cluster)[0]['node']}:confirm-down")["lost"] == 1
        assert attempts(cluster)[0]["node"] == node.name
