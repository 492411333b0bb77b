"""`peercron run logs --lines` and `--grep`, for outputs on a worker, in shards, and on a node of the last release."""

import subprocess
import zipfile

from tests.e2e.processes import PEERCRON, Cluster, running, wait_for
from tests.e2e.worker_processes import fleet_in, wait_connected
from tests.upgrade.releases import WITH_WHEEL

SHELL = r"seq 100000; printf '\033[31mdisk\033[m full\n'"


def logs(node, run_id, *flags):
    command = [*PEERCRON, "run", "logs", run_id, "--addr", f"{node.host}:{node.http_port}", *flags]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    return done.returncode, done.stdout


def reads_and_finds(node, run_id):
    assert logs(node, run_id, "--lines", "38-39") == (0, "38\n39\n")
    assert logs(node, run_id, "--grep", "DISK F") == (0, "100001:disk full\n")


def test_the_output_of_a_worker(tmp_path, monkeypatch):
    with fleet_in(tmp_path, 3) as fleet:
        wait_connected(worker := fleet.spawn("one"))
        monkeypatch.setenv("PEERCRON_TOKEN", fleet._headers["Authorization"].removeprefix("Bearer "))
        fleet.add_job("big", nodes=["one"], shell=SHELL)
        run_id = fleet.ended(fleet.start_run("big"))["id"]
        for node in fleet.cluster.nodes[:2]:
            reads_and_finds(node, run_id)
        wait_for(lambda: not list((worker.data_dir / "unsent-outputs").iterdir()), "the upload")
        worker.stop()
        for copy in tmp_path.glob("*/output-copies/*"):
            copy.unlink()
        assert logs(fleet.cluster.nodes[2], run_id, "--lines", "38") == (5, "")


def test_the_output_of_a_shard_on_a_node_of_the_last_release(tmp_path):
    with zipfile.ZipFile(WITH_WHEEL[-1].wheel) as wheel:
        wheel.extractall(tmp_path / "old")
    cluster = Cluster(tmp_path, size=2)
    old, new = cluster.nodes
    old.command[:1] = ["env", "PYTHONSAFEPATH=1", f"PYTHONPATH={tmp_path / 'old'}", *old.command[:1]]
    with running(cluster):
        cluster.add_job({"name": "big", "shell": SHELL, "webhook": True, "mode": "parallel"})
        path = f"/v1/runs/{cluster.request('POST', '/v1/jobs/big:run')['id']}"
        wait_for(lambda: new.get(path)["finished_at"], "the end of the run")
        (shard,) = [each["id"] for each in new.get(path)["shards"] if each["node"] == old.name]
        reads_and_finds(new, shard)
        assert logs(new, shard, "--lines", "97001-100000") == (0, "".join(f"{n}\n" for n in range(97_001, 100_001)))
        many = "".join(f"{n}:{n}\n" for n in range(50, 30_001) if "77" in str(n))
        assert logs(new, shard, "--grep", "77", "--lines", "50-30000") == (0, many)
        for flags, code in ((("--grep", "31m"), 3), (("--lines", "100002-"), 3), (("--lines", "9-8"), 2)):
            assert logs(new, shard, *flags) == (code, "")
