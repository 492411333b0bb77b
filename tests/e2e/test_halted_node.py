"""A node that halts after an error ends no run, says why, and exits with 1, so that it is started again."""

from __future__ import annotations

import os
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import pytest

from tests.e2e.processes import STOP_S, Cluster, Node, running, wait_for

#: Runs peercron. While the file `broken` exists, each sync raises `error`.
FAILING_SYNC = """
import os
from peercron.cli import main

def sync(fd, real=os.fdatasync):
    if os.path.exists({broken!r}):
        raise {error}
    real(fd)

os.fdatasync = sync
main()
"""


@pytest.mark.parametrize(
    ("error", "reason"),
    [
        ("OSError(5, 'Input/output error')", "OSError: [Errno 5] Input/output error"),
        ("RuntimeError('a defect')", "RuntimeError: a defect"),
    ],
    ids=["disk", "internal"],
)
def test_a_node_that_halts_after_an_error_exits_with_1(tmp_path: Path, error: str, reason: str) -> None:
    broken, pid_file = tmp_path / "broken", tmp_path / "pid"
    cluster = Cluster(tmp_path, size=1)
    (node,) = cluster.nodes
    node.command[1:3] = ["-c", FAILING_SYNC.format(broken=str(broken), error=error)]
    try:
        cluster.start()
        cluster.add_job({"name": "long", "shell": f"echo $$ > {pid_file}; exec sleep 60", "on_disconnect": "keep"})
        cluster.request("POST", "/v1/jobs/long:run")
        pid = int(wait_for(lambda: pid_file.exists() and pid_file.read_text(), "the attempt"))
        assert node.request("PUT", "/v1/state/default/before", b"kept")[0] in {200, 201}

        broken.touch()
        assert node.request("PUT", "/v1/state/default/after", b"refused")[0] not in {200, 201}
        assert node.process is not None
        assert node.process.wait(STOP_S) == 1
        assert node.log_text().splitlines()[-1].startswith(f"peercron: this node has halted: {reason}; ")
        os.kill(pid, 0)

        broken.unlink()
        cluster.start()
        assert node.request("GET", "/v1/state/default/before")[0] == 200
        os.kill(pid, 0)
        assert node.stop() == 0
        with pytest.raises(ProcessLookupError):
            os.kill(pid, 0)
    finally:
        cluster.close()


def fragile_cluster(folder: Path, size: int) -> Cluster:
    """Return a cluster whose first node cannot sync while the file `broken` exists."""
    cluster, error = Cluster(folder, size=size), "OSError(5, 'Input/output error')"
    cluster.nodes[0].command[1:3] = ["-c", FAILING_SYNC.format(broken=str(folder / "broken"), error=error)]
    return cluster


def halt(cluster: Cluster, node: Node) -> None:
    (cluster.folder / "broken").touch()
    node.request("PUT", "/v1/state/default/halts", b"1", timeout=1)
    wait_for(lambda: "consensus_halted" in node.log_text(), "the halt")


def outcomes(cluster: Cluster, job: str) -> list[str]:
    wait_for(lambda: cluster.runs(job)[0]["state"] not in ("queued", "running"), "the end of the run")
    return [attempt["state"] for attempt in cluster.runs(job)[0]["attempts"]]


@pytest.mark.parametrize("size", [1, 3])
def test_a_call_in_flight_is_finished_and_its_result_arrives(tmp_path: Path, size: int) -> None:
    calls, may_answer = [], threading.Event()

    class Slow(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            calls.append(self.path)
            may_answer.wait(STOP_S)
            self.send_response(204)
            self.end_headers()

    with ThreadingHTTPServer(("127.0.0.1", 0), Slow) as server, running(fragile_cluster(tmp_path, size)) as cluster:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        node, url = cluster.nodes[0], f"http://127.0.0.1:{server.server_port}/"
        cluster.add_job({"name": "call", "http": {"url": url, "method": "GET"}, "nodes": [node.name]})
        cluster.request("POST", "/v1/jobs/call:run")
        wait_for(lambda: calls, "the call")
        halt(cluster, node)
        wait_for(lambda: "node_stopping" in node.log_text(), "the stop")
        may_answer.set()
        wait_for(lambda: not node.alive, "the exit")
        if size == 1:  # otherwise another member has got the result
            (tmp_path / "broken").unlink()
            cluster.start()
        assert (outcomes(cluster, "call"), calls) == (["succeeded"], ["/"])
        server.shutdown()
