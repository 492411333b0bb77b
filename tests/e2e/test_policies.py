"""Policies on real nodes: parameters, retries, jobs that run after others, pools, TCP jobs, and a paused cluster."""

from __future__ import annotations

from pathlib import Path
from typing import Any

from tests.e2e.processes import Cluster, cluster_in, wait_for


def run_manually(cluster: Cluster, job: str, **params: str) -> str:
    return str(cluster.request("POST", f"/v1/jobs/{job}:run", {"params": params})["id"])


def ended(cluster: Cluster, job: str, count: int = 1) -> list[dict[str, Any]]:
    def found() -> list[dict[str, Any]]:
        rows = [run for run in cluster.runs(job) if run["finished_at"]]
        return rows if len(rows) >= count else []

    rows: list[dict[str, Any]] = wait_for(found, f"{count} runs of {job}")
    return rows


def test_policies_hold_on_real_nodes(tmp_path: Path) -> None:
    """All checks share one cluster, because starting nodes takes most of the time."""
    with cluster_in(tmp_path) as cluster:
        _check_params_and_retries(cluster, tmp_path)
        _check_jobs_after_others(cluster)
        _check_pools(cluster, tmp_path)
        _check_tcp_jobs(cluster)
        held = _begin_flow(cluster, tmp_path)
        _check_pause(cluster)
        held.unlink()
        _check_end_of_flow(cluster)


def _check_params_and_retries(cluster: Cluster, folder: Path) -> None:
    """The first attempt fails. After the backoff the second one succeeds on another node with the same parameters."""
    seen = folder / "seen"
    script = f'echo "$PEERCRON_PARAM_DAY $PEERCRON_ATTEMPT $PEERCRON_NODE" >> {seen}; test "$PEERCRON_ATTEMPT" = 2'
    retry = {"max": 2, "backoff": "fixed", "base": "300ms", "jitter": False}
    cluster.add_job({"name": "flaky", "shell": script, "retry": retry})
    run_manually(cluster, "flaky", day="mon")
    (run,) = ended(cluster, "flaky")
    assert (run["state"], run["params"]) == ("succeeded", {"day": "mon"})
    first, second = (line.split() for line in seen.read_text().splitlines())
    assert (first[:2], second[:2]) == (["mon", "1"], ["mon", "2"])
    assert first[2] != second[2]


def _check_jobs_after_others(cluster: Cluster) -> None:
    cluster.add_job({"name": "ingest", "shell": "true"})
    cluster.add_job({"name": "check", "shell": "true"})
    cluster.add_job({"name": "report", "shell": "true", "after": ["ingest", "check"]})
    run_manually(cluster, "ingest")
    ended(cluster, "ingest")
    assert cluster.runs("report") == []
    run_manually(cluster, "check")
    (run,) = ended(cluster, "report")
    assert (run["state"], run["manual"]) == ("succeeded", False)


def _check_pools(cluster: Cluster, folder: Path) -> None:
    """Six runs of two jobs share a pool of size 1 and never overlap."""
    mark = folder / "busy"
    cluster.request("PUT", "/v1/pools/db", {"size": 1})
    for name in ("left", "right"):
        shell = f"mkdir {mark} || exit 9; sleep 0.1; rmdir {mark}"
        cluster.add_job({"name": name, "shell": shell, "pool": "db", "overlap": "allow"})
    for _ in range(3):
        run_manually(cluster, "left")
        run_manually(cluster, "right")
    runs = ended(cluster, "left", 3) + ended(cluster, "right", 3)
    assert {run["state"] for run in runs} == {"succeeded"}


def _check_tcp_jobs(cluster: Cluster) -> None:
    """The job sends an HTTP request over plain TCP."""
    node = cluster.alive_nodes[0]
    tcp = {"host": node.host, "port": node.http_port, "send": "GET /livez HTTP/1.0\r\n\r\n", "expect": "200 OK"}
    cluster.add_job({"name": "port", "tcp": tcp, "timeout": "5s"})
    run_manually(cluster, "port")
    (run,) = ended(cluster, "port")
    assert run["state"] == "succeeded", run


def _check_pause(cluster: Cluster) -> None:
    """A paused cluster stays paused when its leader dies."""
    cluster.request("POST", "/v1/cluster:pause")
    cluster.add_job({"name": "beat", "every": "200ms", "shell": "true"})
    leader = cluster.leader()
    leader.kill()
    assert cluster.leader() is not leader
    wait_for(lambda: len(cluster.ledger("beat")) >= 5, "slots of the pause")
    assert {(row["outcome"], row["reason"]) for row in cluster.ledger("beat")} == {
        ("skipped", "the cluster was paused")
    }
    cluster.request("POST", "/v1/cluster:resume")
    wait_for(lambda: any(row["outcome"] == "succeeded" for row in cluster.ledger("beat")), "a run after the pause")


def _begin_flow(cluster: Cluster, folder: Path) -> Path:
    """Begin a flow whose middle step runs as long as the returned file exists."""
    held = folder / "held"
    held.touch()
    cluster.add_job({"name": "extract", "shell": "true"})
    cluster.add_job({"name": "clean", "shell": f"while test -e {held}; do sleep 0.05; done", "after": ["extract"]})
    cluster.add_job({"name": "load", "shell": "true", "after": ["clean"]})
    run_manually(cluster, "extract", day="mon")
    wait_for(lambda: [run["state"] for run in cluster.runs("clean")] == ["running"], "the middle step")
    return held


def _check_end_of_flow(cluster: Cluster) -> None:
    """The flow continues with the same slot and params under another leader."""
    (run,) = ended(cluster, "load")
    (flow,) = cluster.request("GET", "/v1/flows?job=extract")["flows"]
    assert (flow["state"], run["flow"], run["params"]) == ("succeeded", flow["id"], {"day": "mon"})
    assert run["slot"] == flow["slot"]
