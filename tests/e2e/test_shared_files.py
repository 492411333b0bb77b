"""A file that three real nodes see starts its job once, and a file on each of them starts it three times."""

from __future__ import annotations

import json
import shutil

import pytest

from tests.e2e.processes import cluster_in, entries, running, wait_for
from tests.e2e.test_health import IsolatedCluster
from tests.e2e.worker_processes import fleet_in, wait_connected


def watch(cluster, name, path, **more):
    cluster.add_job({"name": name, "shell": "true", "on": {"file": str(path), "interval": "200ms", **more}})


def wait_until_seen(cluster, nodes, *, exists, jobs=1):
    """Wait until the cluster has this result from each of the nodes, and all runs have ended."""
    wanted = "good" if exists else "bad"

    def has_arrived():
        lines = cluster.request("GET", "/v1/events?kind=health&follow=0&last=100").splitlines()
        events = [json.loads(line[6:]) for line in lines if line.startswith(b"data: ")]
        last = {(each["name"], each["job"]): each["what"] for each in events if "kind" in each}
        seen = [name for (name, _), what in last.items() if what == wanted]
        return all(seen.count(node.name) == jobs for node in nodes)

    wait_for(has_arrived, f"the results of the probes: {wanted}")
    wait_for(lambda: all(run["state"] == "succeeded" for run in cluster.request("GET", "/v1/runs")["runs"]), "the ends")


def test_a_shared_file_starts_its_job_once_even_if_a_node_sees_it_after_the_run_and_an_election(tmp_path):
    with cluster_in(tmp_path) as cluster:
        (tmp_path / "share").mkdir()
        file, late = tmp_path / "share/orders.csv", cluster.leader()
        watch(cluster, "comes", file)
        watch(cluster, "goes", file, event="disappears")
        wait_until_seen(cluster, cluster.nodes, exists=False, jobs=2)

        late.stop()
        file.write_text("1\n")
        wait_until_seen(cluster, cluster.others(late), exists=True, jobs=2)
        cluster.leader().kill()
        for node in cluster.nodes:
            if not node.alive:
                node.spawn()
        cluster.wait_ready()
        wait_until_seen(cluster, cluster.nodes, exists=True, jobs=2)
        assert len(cluster.runs("comes")) == 1

        file.unlink()
        wait_until_seen(cluster, cluster.nodes, exists=False, jobs=2)
        file.write_text("1\n2\n")
        wait_until_seen(cluster, cluster.nodes, exists=True, jobs=2)
        assert [each["outcome"] for each in cluster.ledger("comes")] == ["succeeded"] * 2
        assert [each["outcome"] for each in cluster.ledger("goes")] == ["succeeded"]


def test_equal_files_of_three_hosts_each_start_the_job(tmp_path):
    cluster = IsolatedCluster(tmp_path)
    cluster.create_working_directories()
    (tmp_path / "original").write_text("1\n")
    with running(cluster):
        watch(cluster, "comes", "/proc/self/cwd/orders.csv")
        wait_until_seen(cluster, cluster.nodes, exists=False)
        for node in cluster.nodes:
            shutil.copy2(tmp_path / "original", tmp_path / f"{node.name}-cwd/orders.csv")
            wait_until_seen(cluster, [node], exists=True)
        assert len(cluster.runs("comes")) == 3


def test_workers_that_share_a_file_start_its_job_once(tmp_path):
    with fleet_in(tmp_path) as fleet:
        workers, file = [fleet.spawn(name) for name in ("one", "two")], tmp_path / "orders.csv"
        for worker in workers:
            wait_connected(worker)
        fleet.add_job("comes", shell="true", on={"file": str(file), "interval": "200ms"})
        wait_until_seen(fleet, workers, exists=False)
        file.touch()
        wait_until_seen(fleet, workers, exists=True)
        assert len(entries(fleet.request("GET", "/v1/jobs/comes/ledger"))) == 1


@pytest.mark.parametrize("on_worker", [False, True])
def test_a_run_that_has_waited_for_a_pause_reads_no_part_of_the_next_upload(tmp_path, on_worker):
    with fleet_in(tmp_path) as fleet:
        file, copy, nodes = tmp_path / "orders.csv", tmp_path / "copy", fleet.cluster.nodes[:1]
        keys = {"name": "comes", "shell": f"cp -n {file} {copy}", "on": {"file": str(file), "interval": "200ms"}}
        if on_worker:
            wait_connected((nodes := [fleet.spawn("one")])[0])
        fleet.request(
            "PUT", "/v1/jobs/comes", keys | ({"workers": ["web"]} if on_worker else {"nodes": [nodes[0].name]})
        )
        wait_until_seen(fleet, nodes, exists=False)
        fleet.request("POST", "/v1/cluster:pause", {})
        file.write_text("first\n")
        (run,) = wait_for(lambda: fleet.request("GET", "/v1/runs")["runs"], "the run that waits")
        with file.open("w", buffering=1) as upload:
            upload.write("head\n")
            fleet.request("POST", "/v1/cluster:resume", {})
            wait_for(lambda: fleet.run(run["id"])["attempts"], "the attempt")
            for _ in range(50):
                fleet.run(run["id"])
                upload.write("row\n")
        assert (fleet.ended(run["id"])["state"], copy.read_text()) == ("succeeded", "head\n" + "row\n" * 50)
