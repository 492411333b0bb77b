"""Nodes, workers and clients of the last release and of this version read each other's outputs."""

import subprocess
from contextlib import ExitStack

import pytest

from tests.e2e.followers import Checked, Follower, writer
from tests.e2e.processes import PEERCRON, Cluster, wait_for
from tests.e2e.worker_processes import Fleet, wait_connected
from tests.upgrade.releases import WITH_WHEEL
from tests.upgrade.with_token import SECRET

pytestmark = pytest.mark.processes

SIZE = 3 << 20


@pytest.mark.timeout(300)
def test_each_release_reads_the_outputs_of_the_other(tmp_path, environment_of):
    release = WITH_WHEEL[-1]
    as_old = ["env", *(f"{name}={value}" for name, value in environment_of(release).items())]
    (tmp_path / "secret").write_text(SECRET)
    cluster = Cluster(tmp_path, flags=("--secret-file", str(tmp_path / "secret")))
    old, new, other = cluster.nodes
    old.command[:0] = as_old
    with ExitStack() as stack:
        stack.callback(cluster.close)
        cluster.start()
        fleet, go = Fleet(cluster), tmp_path / "go"
        (tmp_path / "admin").write_text(fleet._headers["Authorization"].split()[1])

        def logs(node, *more):
            address = f"{node.host}:{node.http_port}"
            return [*PEERCRON, "run", "logs", "--addr", address, "--token-file", str(tmp_path / "admin"), *more]

        def kept(command):
            checked = Checked().read(subprocess.check_output(command).splitlines(keepends=True))
            assert (checked.offset, checked.wrong) == (SIZE, [])
            return SIZE - sum(checked.gaps)

        try:
            fleet.spawn("new-at-old", via=old)
            fleet.spawn("new-at-new", via=new)
            old_worker = fleet.spawn("old-at-new", via=new, forked=False)
            old_worker.kill()
            old_worker.command[:0] = as_old
            old_worker.spawn()
            for worker in fleet.workers:
                wait_connected(worker)
            runs = {}
            for host in (old, new, *fleet.workers):
                job = {"nodes": [host.name], "command": writer(SIZE, 0, go)}
                job |= {"workers": ["web"]} if host in fleet.workers else {}
                fleet.request("PUT", f"/v1/jobs/{host.name}", {"name": host.name, **job})
                runs[host.name] = fleet.start_run(host.name)
            followers = [Follower(logs(node, "-f", run)) for run in runs.values() for node in (old, other)]
            try:
                wait_for(lambda: all(each.checked.offset > 900_000 for each in followers), "the beginnings", 120)
            finally:
                go.touch()
                ends = [(each.wait(60), each.checked.offset, each.checked.wrong) for each in followers]
            assert ends == [(0, SIZE, [])] * len(followers)
            whole = {name for name, run in runs.items() if kept([*as_old, *logs(other, run)]) == SIZE}
            assert whole == runs.keys()
            for worker in fleet.workers:
                wait_for(lambda worker=worker: not list((worker.data_dir / "unsent-outputs").iterdir()), "the upload")
                worker.stop()
                assert min(kept(logs(node, runs[worker.name])) for node in (old, other)) == SIZE
        finally:
            for worker in fleet.workers:
                if worker.alive:
                    worker.stop()


@pytest.mark.timeout(300)
def test_each_release_finds_a_line_of_a_worker_once(tmp_path, environment_of):
    release = WITH_WHEEL[-1]
    (tmp_path / "secret").write_text(SECRET)
    cluster = Cluster(tmp_path, flags=("--secret-file", str(tmp_path / "secret"), "--profile", "wan"))
    old, *new = cluster.nodes
    old.command[:0] = ["env", *(f"{name}={value}" for name, value in environment_of(release).items())]
    with ExitStack() as stack:
        stack.callback(cluster.close)
        cluster.start()
        fleet = Fleet(cluster)
        stack.callback((worker := fleet.spawn("one", via=new[0])).stop)
        wait_connected(worker)
        fleet.add_job("say", shell="echo needle")
        runs = sorted(fleet.ended(fleet.start_run("say"))["id"] for _ in range(20))

        def is_copied():
            at_old, *at_new = ({path.name for path in node.data_dir.glob("output-copies/*.gz")} for node in (old, *new))
            return len(at_old.union(*at_new)) == len(runs) and at_new[0] ^ at_new[1] <= at_old

        wait_for(is_copied, "the second copies", 90)
        for node in cluster.nodes:
            _, found = node.request("GET", "/v1/logs?text=needle", headers=fleet._headers)
            assert (sorted(line["run"] for line in found["lines"]), found["unsearched"]) == (runs, [])
