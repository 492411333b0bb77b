"""Health checks and file triggers on real nodes."""

from __future__ import annotations

import socket
import subprocess
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field
from itertools import groupby
from pathlib import Path
from typing import Any

from tests.e2e.processes import Cluster, Endpoint, running, wait_for
from tests.reserved_ports import free_ports
from tests.style.project_tools import ROOT

FLAP_S = 2.0


class IsolatedCluster(Cluster):
    """Gives each node its own loopback address and working directory, so that health checks see only their own node."""

    def _endpoints(self) -> list[Endpoint]:
        ports = free_ports(2 * self.size)
        return [Endpoint(f"127.0.0.{i + 1}", ports[i], ports[self.size + i]) for i in range(self.size)]

    def create_working_directories(self) -> None:
        for node in self.nodes:
            folder = self.folder / f"{node.name}-cwd"
            folder.mkdir()
            node.command = ["env", "-C", str(folder), f"PYTHONPATH={ROOT}", *node.command]


@dataclass
class CheckedService:
    """The targets of the checks on one node: a process, a file that a command tests for, and a listening port.

    `parts` maps the name of a check to the functions that start and stop its target.
    """

    folder: Path
    address: tuple[str, int]
    stack: ExitStack
    process: subprocess.Popen[bytes] | None = None
    listener: socket.socket | None = None
    parts: dict[str, tuple[Callable[[], None], Callable[[], None]]] = field(init=False)

    def __post_init__(self) -> None:
        self.parts = {
            "process": (self.start_process, self.stop_process),
            "service": (self.start_service, self.stop_service),
            "port": (self.start_port, self.stop_port),
        }
        self.stack.callback(self.stop_process)
        self.stack.callback(self.stop_port)

    def start_process(self) -> None:
        self.process = subprocess.Popen(["sleep", "600"])
        (self.folder / "svc.pid").write_text(str(self.process.pid))

    def stop_process(self) -> None:
        if self.process is not None:
            self.process.kill()
            self.process.wait()

    def start_service(self) -> None:
        (self.folder / "up").touch()

    def stop_service(self) -> None:
        (self.folder / "up").unlink()

    def start_port(self) -> None:
        # The connections are never accepted, so the backlog must have room for all checks.
        self.listener = socket.create_server(self.address, backlog=4_096)

    def stop_port(self) -> None:
        if self.listener is not None:
            self.listener.close()

    def repair(self, part: str) -> None:
        self.parts[part][0]()

    def break_(self, part: str) -> None:
        self.parts[part][1]()


@contextmanager
def services(cluster: IsolatedCluster, port: int) -> Iterator[dict[str, CheckedService]]:
    """Start a healthy service on each node."""
    with ExitStack() as stack:
        created = {}
        for node in cluster.nodes:
            service = created[node.name] = CheckedService(cluster.folder / f"{node.name}-cwd", (node.host, port), stack)
            for part in service.parts:
                service.repair(part)
        yield created


def job(name: str, port: int, *, fall: int) -> dict[str, Any]:
    timing: dict[str, Any] = {"interval": "500ms", "timeout": "2s", "rise": 1, "fall": fall}
    checks: list[dict[str, Any]] = [
        {"name": "process", "process": {"pid_file": "/proc/self/cwd/svc.pid"}},
        {"name": "service", "service": {"command": ["test", "-e", "up"]}},
        {"name": "port", "endpoint": f":{port}", "observers": 2},
    ]
    return {
        "name": name,
        "every": "500ms",
        "command": ["true"],
        "mode": "standby",
        "nodes": ["n1", "n2"],
        "failback_after": "1s",
        "checks": [check | timing for check in checks],
    }


def nodes_of(cluster: Cluster, name: str) -> list[str]:
    """Return the nodes that the job ran on, in order. Consecutive runs on one node count once."""
    where = [row["node"] for row in cluster.ledger(name) if row["node"]]
    return [node for node, _ in groupby(where)]


def test_a_standby_job_moves_once_when_a_check_fails_and_moves_back_once(tmp_path: Path) -> None:
    cluster = IsolatedCluster(tmp_path)
    cluster.create_working_directories()
    port = free_ports(1)[0]
    with services(cluster, port) as on_node, running(cluster):
        start_job(cluster, job("quick", port, fall=2))
        expected = ["n1"]
        for part in ("process", "service", "port"):
            on_node["n1"].break_(part)
            expected.append("n2")
            wait_for(lambda: nodes_of(cluster, "quick") == expected, f"n2 to take over after the {part} failed")
            (failed,) = [row for row in health(cluster, "quick") if row["well"] is False]
            assert (failed["check"], failed["node"]) == (part, "n1")
            on_node["n1"].repair(part)
            expected.append("n1")
            wait_for(lambda: nodes_of(cluster, "quick") == expected, f"n1 to take over after the {part} is repaired")
        check_flapping(cluster, on_node["n1"], port)


def check_flapping(cluster: Cluster, primary: CheckedService, port: int) -> None:
    """Two short failures move the job `quick` to the standby once. `steady` stays, because its `fall` is higher."""
    start_job(cluster, job("steady", port, fall=8))
    before = nodes_of(cluster, "quick")
    for _ in range(2):
        primary.break_("service")
        time.sleep(FLAP_S)
        primary.repair("service")
        time.sleep(FLAP_S)
    assert nodes_of(cluster, "steady") == ["n1"]
    assert nodes_of(cluster, "quick") == [*before, "n2"]


def start_job(cluster: Cluster, table: dict[str, Any]) -> None:
    """Add a paused job, and resume it when all its checks pass. Then wait until n1, its primary, runs it."""
    name = str(table["name"])
    cluster.add_job(table | {"paused": True})
    wait_for(lambda: all(row["well"] for row in health(cluster, name)), f"all checks of {name} to pass")
    cluster.request("POST", f"/v1/jobs/{name}:resume")
    wait_for(lambda: nodes_of(cluster, name) == ["n1"], f"the primary to run {name}")


def health(cluster: Cluster, name: str) -> list[dict[str, Any]]:
    rows: list[dict[str, Any]] = cluster.request("GET", f"/v1/health?job={name}")["health"]
    return rows


def test_a_file_that_appears_on_one_node_triggers_one_run(tmp_path: Path) -> None:
    cluster = IsolatedCluster(tmp_path)
    cluster.create_working_directories()
    with running(cluster):
        trigger = {"file": "/proc/self/cwd/order", "interval": "200ms"}
        cluster.add_job({"name": "filed", "shell": "true", "overlap": "allow", "on": trigger})
        time.sleep(2.0)  # every node has probed at least once and found no file
        (tmp_path / "n2-cwd" / "order").touch()
        wait_for(lambda: cluster.runs("filed"), "a run triggered by the file")
        time.sleep(1.0)
        (run,) = cluster.runs("filed")
        assert run["params"] == {"path": "/proc/self/cwd/order", "node": "n2"}
