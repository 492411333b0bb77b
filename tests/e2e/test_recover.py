"""`peercron recover` turns one survivor into a new cluster, which refuses the old nodes until they are wiped."""

from __future__ import annotations

import shutil
import subprocess
import sys
from pathlib import Path

from tests.e2e.processes import Cluster, Node, running, wait_for

#: With the default `lost_after`, a run that is live at the loss would hold up the job for over a minute.
BEAT = {"name": "beat", "every": "500ms", "shell": "echo $PEERCRON_FENCING_TOKEN", "lost_after": "0s"}
GENERATION = 1 << 40


def recover(node: Node, *more: str) -> subprocess.CompletedProcess[str]:
    command = [sys.executable, "-m", "peercron", "recover", "--data-dir", str(node.data_dir), *more]
    return subprocess.run(command, capture_output=True, text=True, timeout=60, stdin=subprocess.DEVNULL, check=False)


def tokens(cluster: Cluster) -> list[int]:
    return [attempt["token"] for run in cluster.runs("beat") for attempt in run["attempts"]]


def test_a_survivor_becomes_a_new_cluster_with_all_data(tmp_path: Path) -> None:
    with running(Cluster(tmp_path)) as cluster:
        cluster.add_job(BEAT)
        for n in range(30):
            cluster.request("PUT", f"/v1/state/pay/roll-{n}", b"%d" % n)
        wait_for(lambda: len(tokens(cluster)) > 2, "some runs")
        before = max(tokens(cluster))
        survivor, *lost = cluster.nodes
        for node in cluster.nodes:
            node.kill()

        # The command fails if the confirmation is missing, or if the node is running.
        assert recover(survivor, "--force-new-cluster").returncode == 2
        survivor.spawn()
        wait_for(lambda: survivor.status() != {}, "the survivor to respond")
        while_running = recover(survivor, "--force-new-cluster", "--confirm", "peercron")
        assert while_running.returncode != 0
        assert "in use" in while_running.stderr
        assert survivor.status()["leader"] is None
        survivor.kill()

        result = recover(survivor, "--force-new-cluster", "--confirm", "peercron")
        assert result.returncode == 0, result.stderr
        survivor.spawn()
        survivor.wait_ready()
        status = survivor.status()
        assert (status["voters"], status["leader"]) == (1, "n1")
        for n in range(30):
            assert survivor.get(f"/v1/state/pay/roll-{n}") == n
        wait_for(lambda: max(tokens(cluster)) > GENERATION, "a run of the new cluster")
        assert before < GENERATION

        # The other two nodes come back. These two are a majority of the old cluster, which continues beside the new
        # one.
        for node in lost:
            node.spawn()
        wait_for(lambda: "another cluster" in survivor.log_text(), "the old nodes to be refused")
        assert survivor.status()["voters"] == 1
        wait_for(lambda: any(node.status().get("leader") for node in lost), "the old nodes to elect a leader")
        for node in lost:
            node.kill()
            shutil.rmtree(node.data_dir)
            cluster.remove_node(node)

        # With empty data directories, n2 and n3 can join the new cluster.
        for name in ("n2", "n3"):
            cluster.add_node(via=survivor, name=name).spawn()
        wait_for(lambda: survivor.status().get("voters") == 3, "three voters")
        cluster.wait_ready()
        survivor.kill()
        cluster.request("PUT", "/v1/state/pay/after", b"1")
        assert cluster.request("GET", "/v1/state/pay/roll-7") == 7
