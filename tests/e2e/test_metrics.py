"""All nodes report the same cluster metrics, and a restarted node counts nothing twice."""

from __future__ import annotations

import urllib.request
from pathlib import Path

from prometheus_client.parser import text_string_to_metric_families

from tests.e2e.processes import Node, cluster_in, wait_for

RUNS = 4


def scraped(node: Node) -> dict[str, float]:
    """Return metric name -> the sum of its samples."""
    with urllib.request.urlopen(f"http://{node.host}:{node.http_port}/metrics", timeout=5) as response:
        text = response.read().decode()
    found: dict[str, float] = {}
    for family in text_string_to_metric_families(text):
        for sample in family.samples:
            found[sample.name] = found.get(sample.name, 0) + sample.value
    return found


def test_all_nodes_count_the_same_and_a_restart_counts_nothing_twice(tmp_path: Path) -> None:
    with cluster_in(tmp_path, own_flags={1: ("--runs-max", "40")}) as cluster:
        cluster.add_job({"name": "hello", "at": "2030-01-01T00:00:00Z", "command": ["true"]})
        for _ in range(RUNS):
            cluster.request("POST", "/v1/jobs/hello:run")
            wait_for(lambda: not cluster.request("GET", "/v1/runs?state=running")["runs"], "the run to end")
        wait_for(
            lambda: all(scraped(node)["peercron_attempts_finished_total"] == RUNS for node in cluster.nodes),
            "all nodes to have counted the runs",
        )
        # The nodes learn each other's --runs-max only after the new cluster has raised its feature level.
        wait_for(
            lambda: {scraped(node)["peercron_attempts_max"] for node in cluster.nodes} == {512 + 40 + 512},
            "all nodes to know the setting of the second one",
        )
        metrics = [scraped(node) for node in cluster.nodes]
        assert [each["peercron_runs_finished_total"] for each in metrics] == [RUNS] * 3
        assert sum(each["peercron_is_leader"] for each in metrics) == 1
        assert sum(each["peercron_elections_total"] for each in metrics) >= 1
        assert all(each["peercron_log_fsync_duration_seconds_count"] > 0 for each in metrics)
        wait_for(
            lambda: all(scraped(node)["peercron_survives_members"] == 1 for node in cluster.nodes),
            "all nodes to report that one may fail",
        )
        restarted = cluster.others(cluster.leader())[0]
        restarted.kill()
        restarted.spawn()
        cluster.wait_ready()
        cluster.request("POST", "/v1/jobs/hello:run")
        wait_for(lambda: scraped(restarted).get("peercron_attempts_finished_total"), "the run to be counted")
        assert scraped(restarted)["peercron_attempts_finished_total"] == 1
        assert scraped(cluster.leader())["peercron_attempts_finished_total"] == RUNS + 1
