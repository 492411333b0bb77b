"""A node that is paused again and again makes a job begin several times, and the commands say so."""

import signal
import subprocess

import pytest

from peercron.core.feature_level import LEVEL
from tests.e2e.processes import PEERCRON, cluster_in, wait_for

pytestmark = pytest.mark.processes


def test_report_status_and_metrics_tell_of_a_run_that_began_several_times(tmp_path) -> None:
    starts, release = tmp_path / "starts", tmp_path / "release"
    starts.touch()
    with cluster_in(tmp_path, flags=("--lost-after-max", "0s")) as cluster:
        leader = cluster.leader()
        paused = cluster.others(leader)[0]

        def peercron(*words):
            command = [*PEERCRON, *words, "--addr", f"{leader.host}:{leader.http_port}"]
            return subprocess.run(command, capture_output=True, text=True, check=False).stdout

        def attempts(state):
            return sum(each["state"] == state for each in leader.get(f"/v1/runs/{run_id}")["attempts"])

        wait_for(lambda: leader.status().get("level") == LEVEL, "the feature level")
        # The line comes so late that the pauses count as separate interruptions.
        shell = f"test -e {release} && exit; sleep 5; echo >> {starts}; sleep 600"
        cluster.add_job({"name": "invoices", "nodes": [paused.name], "lost_after": "0s", "shell": shell})
        run_id = cluster.request("POST", "/v1/jobs/invoices:run")["id"]
        for n in (1, 2, 3):
            wait_for(lambda n=n: starts.stat().st_size >= n and attempts("started"), "the job to begin")
            paused.signal(signal.SIGSTOP)
            try:
                wait_for(lambda: not attempts("started"), "the loss of the attempt")
                if n == 3:
                    release.touch()
            finally:
                paused.signal(signal.SIGCONT)
        wait_for(lambda: attempts("succeeded"), "the run to succeed")

        report, status = peercron("report"), peercron("status")
        assert "1 succeeded.\n1 run began more than once.\n" in report, report + status
        for text in (report, status):
            assert "its runs had to begin again" in text
            assert f"check the load, disk and network of {paused.name}" in text
        assert b'peercron_runs_repeated_total{certainty="certain"} 1.0' in leader.request("GET", "/metrics")[1]
