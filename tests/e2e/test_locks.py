"""Locks on real nodes: with a stopped holder, with a leader that dies, and with jobs that share a lock."""

from __future__ import annotations

import os
import signal
import subprocess
import sys
import time
from concurrent.futures import Future, ThreadPoolExecutor
from pathlib import Path
from typing import Any

from tests.e2e.processes import Cluster, Node, cluster_in, wait_for

LOCK = "/v1/locks/reports/db"


def acquire(node: Node, owner: str, *, wait_s: float = 0, ttl: str = "30s") -> dict[str, Any]:
    body = {"owner": owner, "ttl": ttl, "wait": wait_s, "request": f"request-{owner}"}
    status, grant = node.request("POST", f"{LOCK}:acquire", body, timeout=wait_s + 10)
    assert status == 200, grant
    return dict(grant)


def view(node: Node) -> dict[str, Any]:
    return dict(node.get(LOCK))


def run_with_lock(cluster: Cluster, *command: str, ttl: str) -> subprocess.Popen[bytes]:
    """Start `peercron lock acquire`, which runs the command while it holds the lock."""
    addresses = ",".join(f"http://{node.host}:{node.http_port}" for node in cluster.nodes)
    line = [sys.executable, "-m", "peercron", "lock", "acquire", "reports/db", "--ttl", ttl, "--wait", "5s", "--"]
    environ = os.environ | {"PEERCRON_ADDR": addresses}
    return subprocess.Popen([*line, *command], env=environ, start_new_session=True)


def test_a_holder_that_was_stopped_past_its_lease_has_a_stale_token(tmp_path: Path) -> None:
    """The next holder gets a larger token, and `GET /v1/fence` reports the old token as stale."""
    with cluster_in(tmp_path) as cluster:
        node, token_file = cluster.leader(), tmp_path / "token"
        script = f"echo $PEERCRON_FENCING_TOKEN > {token_file}; exec sleep 60"
        holder = run_with_lock(cluster, "sh", "-c", script, ttl="1s")
        try:
            stale = int(
                wait_for(lambda: token_file.exists() and token_file.read_text().strip(), "the command to start")
            )
            os.kill(holder.pid, signal.SIGSTOP)
            began_s = time.monotonic()
            token = acquire(node, "B", wait_s=20)["token"]
            assert time.monotonic() - began_s < 5
            assert token > stale
            os.kill(holder.pid, signal.SIGCONT)
            assert holder.wait(20) == 1, "`lock acquire` must end its command and report the lost lock"
            fence = node.get(f"/v1/fence/reports/db?token={stale}")
            assert (fence["stale"], fence["current"]) == (True, token)
            status, answer = node.request("POST", f"{LOCK}:release", {"token": stale})
            assert (status, answer["code"]) == (409, "stale_token")
            assert [row["token"] for row in view(node)["holders"]] == [token]
        finally:
            if holder.poll() is None:
                holder.kill()
                holder.wait()


def test_the_lock_queue_keeps_its_order_when_the_leader_dies(tmp_path: Path) -> None:
    """Ten clients wait at followers. After the leader is killed, they get the lock in the order of the queue."""
    with cluster_in(tmp_path) as cluster, ThreadPoolExecutor(12) as pool:
        leader = cluster.leader()
        followers = cluster.others(leader)
        token = acquire(followers[0], "first")["token"]
        waiting: list[Future[dict[str, Any]]] = []
        for number in range(10):
            node = followers[number % 2]
            waiting.append(pool.submit(acquire, node, f"o{number}", wait_s=60))
            wait_for(lambda: view(followers[0])["waiting"] == len(waiting), "the client to join the queue")
        leader.kill()
        for number, turn in enumerate(waiting):
            cluster.request("POST", f"{LOCK}:release", {"token": token})
            answer = turn.result(30)
            assert answer["token"] > token, number
            token = answer["token"]
            assert not any(other.done() for other in waiting[number + 1 :])


def test_jobs_with_one_lock_never_run_together(tmp_path: Path) -> None:
    """Three jobs share a lock and start at the same time. Their processes run one after another."""
    with cluster_in(tmp_path) as cluster:
        marks = tmp_path / "marks"
        script = f"echo + >> {marks}; sleep 0.3; echo - >> {marks}"
        for name in "abc":
            cluster.add_job({"name": name, "shell": script, "lock": "reports/db"})
            cluster.request("POST", f"/v1/jobs/{name}:run")
        wait_for(lambda: all(r["state"] == "succeeded" for n in "abc" for r in cluster.runs(n)), "all runs to end")
        assert marks.read_text().split() == ["+", "-"] * 3
        assert cluster.leader().get("/v1/locks")["locks"] == []
