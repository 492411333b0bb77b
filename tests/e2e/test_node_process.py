"""A node as a process: limits, the privacy of its files, signals, and TLS."""

from __future__ import annotations

import os
import resource
import signal
import time
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

from tests.e2e.processes import Cluster, cluster_in, wait_for
from tests.system.net.tls.certificate_authority import Authority

#: How many more files the test process may open. Earlier tests may have left some open.
FREE_FILES = 512


@pytest.fixture
def usual_limits() -> Iterator[int]:
    """Set this process's soft limit of open files, which the node inherits. Yields the hard limit."""
    before = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (len(os.listdir("/proc/self/fd")) + FREE_FILES, before[1]))
    yield before[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, before)


def test_a_node_raises_only_its_own_file_limit_and_survives_sighup(tmp_path: Path, usual_limits: int) -> None:
    with cluster_in(tmp_path, size=1, forked=False) as cluster:
        (node,) = cluster.nodes
        cluster.add_job({"name": "limits", "shell": "ulimit -Sn; ulimit -Hn"})
        cluster.request("POST", "/v1/jobs/limits:run")
        run = wait_for(lambda: [run for run in cluster.runs("limits") if run["finished_at"]], "the run")[0]
        assert run["output_tail"].split() == [str(resource.getrlimit(resource.RLIMIT_NOFILE)[0]), str(usual_limits)]
        assert resource.prlimit(node.pid, resource.RLIMIT_NOFILE) == (usual_limits, usual_limits)
        cluster.add_job({"name": "works", "command": ["sleep", "60"]})
        cluster.request("POST", "/v1/jobs/works:run")
        wait_for(lambda: cluster.runs("works")[0]["attempts"][-1]["started_at"], "the start of the command")
        readable_by_others = [path.name for path in node.data_dir.rglob("*") if path.stat().st_mode & 0o077]
        assert readable_by_others == []

        node.signal(signal.SIGHUP)
        assert node.request("GET", "/livez")[0] == 200

        # Impatient users and scripts send SIGTERM again and again. The exit code must always be 0.
        deadline_s = time.monotonic() + 20
        while node.alive and time.monotonic() < deadline_s:
            node.signal(signal.SIGTERM)
            time.sleep(0.002)
        assert node.process is not None
        assert node.process.returncode == 0


def test_the_first_lines_of_a_node_say_where_it_listens_whom_it_waits_for_and_when_it_is_ready(tmp_path: Path) -> None:
    with closing(Cluster(tmp_path)) as cluster:
        first, *others = cluster.nodes
        first.spawn()
        wait_for(lambda: "waiting_for_majority" in first.log_text(), "the node to wait")
        started, waiting = first.log_text().splitlines()[:2]
        assert f"{first.host}:{first.http_port}" in started
        assert [f"{node.host}:{node.peer_port}" in waiting for node in cluster.nodes] == [False, True, True]
        assert "node_ready" not in first.log_text()
        for node in others:
            node.spawn()
        wait_for(lambda: all("node_ready" in node.log_text() for node in cluster.nodes), "all nodes")
        logs = "".join(node.log_text() for node in cluster.nodes)
        assert ("members_changing" in logs, "level_raised" in logs) == (False, False)


def test_a_node_that_is_stopped_lets_a_short_run_end(tmp_path: Path) -> None:
    with cluster_in(tmp_path, size=1) as cluster:
        (node,) = cluster.nodes
        cluster.add_job({"name": "short", "shell": "sleep 0.5; echo done"})
        cluster.request("POST", "/v1/jobs/short:run")
        wait_for(lambda: cluster.runs("short")[0]["attempts"][-1]["started_at"], "the start of the command")
        assert node.stop() == 0
        node.spawn()
        node.wait_ready()
        (run,) = cluster.runs("short")
        assert (run["state"], len(run["attempts"]), run["output_tail"]) == ("succeeded", 1, "done\n")


def test_nodes_form_a_cluster_over_tls_and_load_a_renewed_certificate(tmp_path: Path) -> None:
    authority = Authority(tmp_path)
    cert, key = authority.issue("node", "127.0.0.1")
    files = ("--tls-cert", str(cert), "--tls-key", str(key), "--tls-ca", str(authority.ca_file))
    cluster = Cluster(tmp_path, size=2, flags=files)
    try:
        for node in cluster.nodes:
            node.spawn()
        opened = "session_opened"  # a session needs a leader, and a leader needs both nodes
        wait_for(lambda: all(opened in node.log_text() for node in cluster.nodes), "a session of each node")
        authority.issue("node", "127.0.0.1")
        cluster.nodes[0].signal(signal.SIGHUP)
        wait_for(lambda: "certificate_loaded" in cluster.nodes[0].log_text(), "the new certificate")
        assert "refused" not in "".join(node.log_text() for node in cluster.nodes)
    finally:
        cluster.close()
    assert [node.process.returncode for node in cluster.nodes if node.process] == [0, 0]
