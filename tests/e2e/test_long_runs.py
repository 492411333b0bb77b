"""A run with a `lost_after` ends with one attempt, its whole output and its lock, if its node returns in time."""

from __future__ import annotations

import os
import signal
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from urllib.parse import quote

import pytest

from peercron.execution.host_processes import Process, find_process
from peercron.system.host import parent_process
from tests.e2e.mode_timing import run_now_at
from tests.e2e.netns import Network, unavailable_reason
from tests.e2e.processes import STOP_S, Cluster, Node, cluster_in, entries, wait_for
from tests.e2e.test_job_class import IMPORT, cancel, ended, run_of, start_run, steps, wait_for_import
from tests.execution.conftest import is_dead

COUNTS = "echo $$ >> pids; i=0; until [ -e go ]; do echo $i; i=$((i+1)); sleep 0.1; done; echo $i > count"
#: Longer than the lease and the time that a run without a `lost_after` needs to move.
OUTAGE_S = 3.0


class LongRun:
    """A command that holds a lock, and prints numbers until `finish` is called."""

    def __init__(self, cluster: Cluster, shell: str = COUNTS, **keys: object) -> None:
        self.cluster, self.folder = cluster, cluster.folder
        wait_for(lambda: all(node.status().get("level", 0) >= 4 for node in cluster.nodes), "feature level 4")
        cluster.add_job({"name": "long", "shell": shell, "cwd": str(self.folder), "lock": "reports/db", **keys})
        self.id = cluster.request("POST", "/v1/jobs/long:run")["id"]
        wait_for(lambda: self.pids and self.attempts[0]["state"] == "started", "the start")
        self.process: Process = find_process(self.pids[0])
        self.node = cluster[self.attempts[0]["node"]]
        time.sleep(0.3)  # nothing shows when the committed value has reached the guardian
        self._locks = self.locks

    @property
    def pids(self) -> list[int]:
        path = self.folder / "pids"
        return [int(pid) for pid in path.read_text().split()] if path.exists() else []

    @property
    def attempts(self) -> list[dict]:
        return run_of(self.cluster, self.id)["attempts"]

    @property
    def locks(self) -> list[tuple[str, object]]:
        locks = entries(self.cluster.request("GET", "/v1/locks"))
        return [(lock["name"], [holder["token"] for holder in lock["holders"]]) for lock in locks]

    def finish(self) -> None:
        """Let the command end, and check that it ran once and without a gap."""
        self.cluster.wait_ready()
        assert (self.locks, len(self._locks), is_dead(self.process)) == (self._locks, 1, False)
        (self.folder / "go").touch()
        self.check_result()

    def check_result(self) -> None:
        run = ended(self.cluster, self.id)
        assert (run["state"], len(run["attempts"]), len(self.pids)) == ("succeeded", 1, 1)
        output = next((self.node.data_dir / "output").glob(f"*{quote(self.id, safe='')}.log")).read_text()
        assert output.split() == [str(n) for n in range(int((self.folder / "count").read_text()))]
        wait_for(lambda: len(self.node.guardians()) == 1, "the old guardians to exit")


def stop_for_restart(node: Node) -> None:
    node.signal(signal.SIGUSR2)
    assert node.process.wait(STOP_S) == 0


@contextmanager
def away(nodes: list[Node], end: Callable[[Node], object] | None = None) -> Iterator[None]:
    """End the nodes and start them again after the block. Without `end`, pause them."""
    for node in nodes:
        end(node) if end else node.signal(signal.SIGSTOP)
    yield
    for node in nodes:
        node.spawn() if end else node.signal(signal.SIGCONT)


def test_a_young_run_outlives_a_restart_and_then_a_kill_of_its_node(tmp_path: Path) -> None:
    with cluster_in(tmp_path, size=1) as cluster:
        run = LongRun(cluster)
        for end in (stop_for_restart, Node.kill):
            end(run.node)
            cluster.start()
        run.finish()


def test_a_run_that_ends_while_its_node_is_dead_keeps_its_result(tmp_path: Path) -> None:
    with cluster_in(tmp_path, size=1) as cluster:
        run = LongRun(cluster, lost_after="2m")
        with away([run.node], Node.kill):
            (tmp_path / "go").touch()
            wait_for(lambda: is_dead(run.process), "the command to end")
        cluster.wait_ready()
        run.check_result()


@pytest.mark.parametrize("end", [Node.kill, stop_for_restart], ids=["kill", "restart"])
def test_an_embedded_node_or_one_of_the_demo_leaves_no_process(tmp_path: Path, monkeypatch, end) -> None:
    monkeypatch.setenv(parent_process.VARIABLE, str(os.getpid()))
    with cluster_in(tmp_path, size=1, forked=False) as cluster:
        run = LongRun(cluster, lost_after="1h")
        end(run.node)
        wait_for(lambda: is_dead(run.process) and not run.node.guardians(), "the command and the guardian to end")


@pytest.mark.parametrize("end", [None, Node.kill, stop_for_restart], ids=["stall", "kill", "restart"])
@pytest.mark.parametrize("whom", ["own node", "other nodes"])
def test_a_long_run_outlives_an_outage(tmp_path: Path, whom: str, end) -> None:
    with cluster_in(tmp_path) as cluster:
        run = LongRun(cluster, lost_after="2m")
        with away([run.node] if whom == "own node" else cluster.others(run.node), end):
            time.sleep(OUTAGE_S)
        run.finish()


@pytest.mark.parametrize(("size", "keys"), [(3, {}), (1, {}), (1, {"lost_after": "0s"})], ids=str)
def test_a_job_that_pauses_its_node_with_its_first_command_starts_once(tmp_path: Path, size: int, keys: dict) -> None:
    with cluster_in(tmp_path, size=size) as cluster:
        for node in cluster.nodes:
            (tmp_path / f"{node.name}.pid").write_text(str(node.process.pid))
        pause = f"read pid < $PEERCRON_NODE.pid; trap 'kill -CONT $pid' EXIT TERM; kill -STOP $pid; sleep {OUTAGE_S}"
        shell = f"echo start >> steps; [ $PEERCRON_ATTEMPT = 1 ] || exit 0; {pause}; echo end >> steps"
        cluster.add_job({"name": "short", "shell": shell, "cwd": str(tmp_path), **keys})
        run = ended(cluster, cluster.request("POST", "/v1/jobs/short:run")["id"])
        assert ((tmp_path / "steps").read_text().split(), len(run["attempts"])) == (["start", "end"], 1)


@pytest.mark.parametrize("keys", [{}, {"mode": "parallel", "sync": True}], ids=["plain", "after a barrier"])
def test_the_next_process_reports_a_start_that_a_killed_node_has_not_reported(tmp_path: Path, keys: dict) -> None:
    with cluster_in(tmp_path, size=1) as cluster:
        (node,) = cluster.nodes
        shell = f"echo start >> steps; until [ -e go ]; do sleep 0.01; done; kill -9 {node.process.pid}; exec sleep 60"
        cluster.add_job({"name": "short", "shell": shell, "cwd": str(tmp_path), **keys})
        run_id = cluster.request("POST", "/v1/jobs/short:run")["id"] + "#0" * bool(keys)
        wait_for((tmp_path / "steps").exists, "the start")
        (tmp_path / "go").touch()
        node.process.wait(STOP_S)
        cluster.start()
        wait_for(lambda: [each["state"] for each in run_of(cluster, run_id)["attempts"]] == ["started"], "the report")
        assert (tmp_path / "steps").read_text() == "start\n"


def test_a_barrier_waits_for_a_node_whose_stall_has_ended_its_session(tmp_path: Path) -> None:
    with cluster_in(tmp_path) as cluster:
        shell, leader = "echo $PEERCRON_NODE >> steps", cluster.leader()
        cluster.add_job({"name": "together", "shell": shell, "cwd": str(tmp_path), "mode": "parallel", "sync": True})
        stalled = cluster.others(leader)[0]
        stalled.signal(signal.SIGSTOP)
        run_id = run_now_at(leader, "together")
        time.sleep(OUTAGE_S)
        has_started = (tmp_path / "steps").exists()
        stalled.signal(signal.SIGCONT)
        assert (has_started, ended(cluster, run_id)["state"]) == (False, "succeeded")
        assert sorted((tmp_path / "steps").read_text().split()) == [node.name for node in cluster.nodes]


@pytest.mark.root
def test_a_long_run_outlives_a_partition(tmp_path: Path) -> None:
    if reason := unavailable_reason():
        pytest.skip(reason)
    with Network(3) as network, cluster_in(tmp_path, network=network) as cluster:
        run = LongRun(cluster, lost_after="2m")
        network.disconnect([network.hosts[cluster.nodes.index(run.node)]])
        time.sleep(20)
        network.heal()
        run.finish()


@pytest.mark.parametrize(
    ("lost_after", "end"), [("0s", stop_for_restart), ("0s", Node.kill), ("3s", Node.kill), ("2m", Node.stop)]
)
def test_a_run_moves_only_after_its_attempt_is_dead(tmp_path: Path, lost_after: str, end) -> None:
    """Each attempt ignores TERM, and holds a file lock until it is killed."""
    shell = "trap '' TERM; exec 9> alive; flock -n 9 || touch overlap; echo $$ >> pids; exec sleep 600"
    with cluster_in(tmp_path) as cluster:
        run = LongRun(cluster, shell, lost_after=lost_after, kill_grace="1m")
        end(run.node)
        wait_for(lambda: len(run.pids) == 2, "the second attempt")
        assert (is_dead(run.process), (tmp_path / "overlap").exists()) == (True, False)
        wait_for(lambda: not run.node.guardians(), "the guardian to exit")


@pytest.mark.parametrize("outcome", ["cancelled", "timed_out"])
def test_a_cancel_and_a_timeout_end_an_adopted_attempt(tmp_path: Path, outcome: str) -> None:
    with cluster_in(tmp_path, size=1) as cluster:
        run = LongRun(cluster, timeout="10s" if outcome == "timed_out" else "1h")
        stop_for_restart(run.node)
        cluster.start()
        if outcome == "cancelled":
            cancel(cluster, run.id)
        assert [attempt["state"] for attempt in ended(cluster, run.id)["attempts"]] == [outcome]
        assert is_dead(run.process)


def test_a_job_class_goes_on_calling_its_node_over_a_restart(tmp_path: Path) -> None:
    with cluster_in(tmp_path, flags=IMPORT) as cluster:
        wait_for_import(cluster)
        run_id = start_run(cluster, "counts-shared", tmp_path)
        node = cluster[wait_for(lambda: steps(tmp_path), "the first step")[0][1]]
        for end, away_s in ((stop_for_restart, 7.0), (Node.kill, 0.0)):  # 7 s: longer than the client's timeout
            with away([node], end):
                time.sleep(away_s)
                before = len(steps(tmp_path))
            wait_for(lambda before=before: len(steps(tmp_path)) > before + 5, "further steps")
        assert steps(tmp_path)[: before + 5] == [(1, node.name, step + 1) for step in range(before + 5)]
        assert [attempt["state"] for attempt in run_of(cluster, run_id)["attempts"]] == ["started"]
