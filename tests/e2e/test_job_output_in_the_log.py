"""--log-job-output on real nodes and workers: all kinds of attempts, restarts, and a reader that is stuck."""

import fcntl
import json
import os
import re
import signal
import subprocess
import sys
import termios
from urllib.request import ProxyHandler, build_opener

import pytest

from peercron.execution.outputs.forwarder import BACKLOG_BYTES_MAX
from tests.e2e.processes import Cluster, cluster_in, wait_for
from tests.e2e.test_jobs_in_applications import HEAD, MAIN, Shop
from tests.e2e.worker_processes import fleet_in, wait_connected

FLAGS = ("--log-job-output", "--log-format", "json")
CLASS = "import peercron\n@peercron.job()\ndef greet(ctx):\n    print('from a class')\n"


def records(text, event="job_output", **fields):
    found = map(json.loads, text.split("\n")[:-1])
    return [each for each in found if each["event"] == event and fields.items() <= each.items()]


def lines(process, job):
    return [each.get("line", each.get("json")) for each in records(process.log_text(), job=f"default/{job}")]


def unread_bytes(pipe):
    return int.from_bytes(fcntl.ioctl(pipe, termios.FIONREAD, bytes(4)), sys.byteorder)


def run(cluster, name, **keys):
    cluster.add_job({"name": name, **keys})
    return cluster.request("POST", f"/v1/jobs/{name}:run")["id"]


def test_a_node_logs_the_masked_lines_of_all_kinds_of_attempts(tmp_path, monkeypatch):
    (tmp_path / "password").write_text("hunter2-hunter2")
    (tmp_path / "greeting.py").write_text(CLASS)
    monkeypatch.setenv("PYTHONPATH", str(tmp_path), prepend=os.pathsep)
    flags = (*FLAGS, "--import", "greeting", "--log-level", "error")
    with cluster_in(tmp_path, size=1, flags=flags, forked=False) as cluster:
        (node,) = cluster.nodes
        shell = """echo "a $P" >&2; echo '{"node": "n9"}'; printf last"""
        run_id = run(cluster, "shell", shell=shell, env={"P": {"file": str(tmp_path / "password")}})
        run(cluster, "call", http={"url": f"http://{node.host}:{node.http_port}/livez"})
        wait_for(lambda: node.request("POST", "/v1/jobs/greet:run")[0] < 300, "the job of the module")
        wait_for(lambda: "last" in lines(node, "shell") and lines(node, "call") and lines(node, "greet"), "the lines")
        assert (lines(node, "shell"), lines(node, "greet")) == (["a ***", {"node": "n9"}, "last"], ["from a class"])
        assert len(records(node.log_text(), node="n1", run=run_id, attempt=1)) == 3


def test_the_node_of_an_application_logs_through_its_process(tmp_path):
    with Shop(tmp_path) as shop:
        shop.deploy("@peercron.job()\ndef a(ctx):\n    print('in process')\nJOBS = [a]", PEERCRON_LOG_JOB_OUTPUT="1")
        run_id = shop.run("a")
        wait_for(lambda: f"job_output job=default/a run={run_id} attempt=1 | in process\n" in shop.log, "the line")


def test_a_stuck_reader_blocks_no_process_of_an_application(tmp_path):
    jobs = """import logging; logging.basicConfig()
@peercron.job()
def flood(ctx):
    print("".join(f"{n:0999}\\n" for n in range(3_000)), end="")
@peercron.job()
async def quiet(ctx):
    print("still here")
JOBS = [flood, quiet]"""
    (tmp_path / "shop.py").write_text(HEAD + jobs + MAIN.format(more=", in_process=True"))
    with Shop(tmp_path) as shop:
        environ = shop.environ | {"PEERCRON_LOG_JOB_OUTPUT": "1"}
        with subprocess.Popen([sys.executable, "shop.py"], cwd=tmp_path, env=environ, stderr=subprocess.PIPE) as app:
            try:
                for name in ("flood", "quiet"):
                    path = f"/v1/runs/{shop.run(name)}"
                    wait_for(lambda: shop.get(path)["state"] == "succeeded", f"the end of {name}", 20)  # noqa: B023
                    wait_for(lambda: unread_bytes(app.stderr) > 10_000, "the lines in the pipe")
                flood = (line for line in app.stderr if b"job_output job=default/flood" in line)
                assert [int(next(flood).partition(b"| ")[2]) for _ in range(2_000)] == list(range(2_000))
                app.terminate()
                assert app.wait(30) == 0
            finally:
                app.kill()


@pytest.mark.parametrize("role", ["node", "worker"])
def test_a_restart_repeats_and_loses_no_line(tmp_path, role):
    stop = tmp_path / "stop"
    shell = f"while [ ! -e {stop} -a $((n += 1)) -lt 9999 ]; do echo $n; sleep .01; done; echo $n > {stop}; printf end"
    with fleet_in(tmp_path, 1, *FLAGS) as fleet:
        process = fleet.cluster.nodes[0]
        if role == "worker":
            wait_connected(process := fleet.spawn("one", *FLAGS))
        groups = ["web"] if role == "worker" else []
        fleet.request("PUT", "/v1/jobs/count", {"shell": shell, "lost_after": "5m", "workers": groups})
        run_id = fleet.start_run("count")
        for ends_meanwhile in (False, True):
            before = len(lines(process, "count"))
            wait_for(lambda: len(lines(process, "count")) > before + 20, "further lines")  # noqa: B023
            process.signal(signal.SIGUSR2)
            assert process.process.wait(30) == 0
            if ends_meanwhile:
                stop.touch()
                wait_for(stop.read_text, "the end of the job")
            process.spawn()
        assert fleet.ended(run_id)["state"] == "succeeded"
        assert process.stop() == 0
        assert lines(process, "count") == [*map(str, range(1, int(stop.read_text()))), "end"]


def test_a_stuck_reader_blocks_neither_the_node_nor_its_jobs_nor_its_exit(tmp_path):
    cluster, count = Cluster(tmp_path, size=1, flags=FLAGS), 12_000
    (node,) = cluster.nodes

    def dropped():
        with build_opener(ProxyHandler({})).open(f"http://{node.host}:{node.http_port}/metrics", timeout=30) as answer:
            return float(re.search(rb'stderr_dropped_lines_total{source="job"} (\S+)', answer.read())[1])

    def succeeds(name, shell):
        path = f"/v1/runs/{run(cluster, name, shell=shell)}"
        wait_for(lambda: node.get(path)["state"] == "succeeded", f"the end of {name}")

    with subprocess.Popen(node.command, stderr=subprocess.PIPE) as node.process:
        try:
            node.wait_ready()
            succeeds("flood", f"seq -f %0999g {count}")
            wait_for(lambda: 0 < count - dropped() < BACKLOG_BYTES_MAX / 1_000 + 300, "the count of dropped lines")
            succeeds("quiet", "echo still here")
            assert node.stop() == 0
            first = node.process.stderr.read().decode()
        finally:
            cluster.close()
    assert first.endswith("\n")
    try:  # the next start writes what was left
        node.spawn()
        # With a slow disk, the line of `quiet` reaches the pipe before the flood has filled it.
        last = (f'{count:0999}"}}\n', '"still here"}\n')
        wait_for(lambda: all(line in first + node.log_text() for line in last), "the last lines")
    finally:
        cluster.close()
    numbers = [int(each["line"]) for each in records(first + node.log_text(), job="default/flood")]
    # On a busy machine, the first process drops and reports lines before the pipe is full.
    reports = records(first + node.log_text(), "job_output_dropped", job="default/flood")
    assert numbers == sorted(set(numbers))
    assert len(records(first + node.log_text(), job="default/quiet")) == 1
    reported = tuple(sum(report[key] for report in reports) for key in ("lines", "bytes"))
    assert reported == (count - len(numbers), (count - len(numbers)) * 1_000)
