"""Several processes of one application, each with a node. A new process takes over the address of a dead one."""

from __future__ import annotations

import contextlib
import signal
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from benchmarks.support.cluster import free_peers
from peercron.client import Connection
from peercron.errors import PeercronError
from tests.system.processes import wait_for

pytestmark = pytest.mark.xdist_group("nodes")
STOP_S = 40.0
#: Timeout of each wait. Five applications and their nodes start here, and the machine may be busy.
PATIENCE_S = 90.0


@contextlib.contextmanager
def application(peers: list[str], folder: Path) -> Iterator[subprocess.Popen[bytes]]:
    command = [sys.executable, "-m", "tests.system.embedded_app", ",".join(peers), str(folder)]
    process = subprocess.Popen(command)
    try:
        yield process
    finally:
        process.terminate()
        process.wait(STOP_S)


def place_of(process: subprocess.Popen[bytes], folder: Path) -> str:
    path = folder / f"{process.pid}.place"
    return path.read_text(encoding="ascii") if path.exists() else ""


@pytest.mark.slow
@pytest.mark.timeout(300)
def test_each_slot_runs_once_while_processes_of_the_application_come_and_go(tmp_path: Path) -> None:
    *peers, further = free_peers(4)
    urls = [f"http://127.0.0.1:{int(peer.rpartition(':')[2]) + 1_000}" for peer in peers]
    with contextlib.ExitStack() as running:
        four = [running.enter_context(application(peers, tmp_path)) for _ in range(4)]
        wait_for(
            lambda: {place_of(one, tmp_path) for one in four} == {*peers, further},
            "a place for each process",
            PATIENCE_S,
        )
        cluster = Connection(urls, 2.0)
        wait_for(lambda: len(slots(cluster, "tick")) > 3, "the first slots", PATIENCE_S)
        wait_for(
            lambda: roles(cluster) == ["learner", "voter", "voter", "voter"], "the further process to join", PATIENCE_S
        )
        dead = next(one for one in four if place_of(one, tmp_path) in peers)
        dead.send_signal(signal.SIGKILL)
        wait_for(
            lambda: "unreachable" not in states(cluster), "another process to run the node of the dead one", PATIENCE_S
        )
        successor = running.enter_context(application(peers, tmp_path))
        wait_for(lambda: place_of(successor, tmp_path) == place_of(dead, tmp_path), "a successor", PATIENCE_S)
        count = len(slots(cluster, "tick"))
        wait_for(lambda: len(slots(cluster, "tick")) > count + 3, "further slots", PATIENCE_S)
        # Another node repeats the run of the dead process. Its slot is recorded only when the repeated run has ended.
        wait_for(lambda: is_complete(slots(cluster, "tick")), "each slot to be there once", PATIENCE_S)
        assert len(roles(cluster)) == 4, "the dead process must leave no extra member"
        cluster.request("POST", "/v1/queues/default/greet/items", {"payload": {"name": "you", "times": 2}})
        wait_for(lambda: slots(cluster, "greet"), "the run of the queue's item", PATIENCE_S)


def is_complete(found: list[int]) -> bool:
    """Return whether there are slots, without a gap or a repetition. They may be in any order."""
    return found != [] and sorted(found) == list(range(min(found), max(found) + 1, 1_000))


def members(cluster: Connection) -> list[dict[str, Any]]:
    """Return the members of the cluster. Empty: there is no leader."""
    try:
        found: list[dict[str, Any]] = cluster.request("GET", "/v1/status").json["members"]
    except PeercronError:
        return []
    return found


def roles(cluster: Connection) -> list[str]:
    return sorted(member["role"] for member in members(cluster))


def states(cluster: Connection) -> list[str]:
    return [member["state"] for member in members(cluster)] or ["unreachable"]


def slots(cluster: Connection, job: str) -> list[int]:
    """Return the slots in the ledger of a job. Empty: there is no leader, or the job is not there yet."""
    try:
        return [row["slot"] for row in cluster.request("GET", f"/v1/jobs/{job}/ledger?limit=1000").json["ledger"]]
    except PeercronError:
        return []


def test_a_program_of_apscheduler_runs_on_the_cluster_until_ctrl_c(tmp_path: Path) -> None:
    command = [sys.executable, "-u", "-m", "tests.system.apscheduler_app", free_peers()[0], str(tmp_path)]
    # If a shell started the tests in the background, they ignore Ctrl-C, and the program would inherit that.
    before = signal.signal(signal.SIGINT, signal.default_int_handler)
    try:
        program = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
    finally:
        signal.signal(signal.SIGINT, before)
    assert program.stdout is not None
    try:
        expected, seen = {"interval ran", "cron ran", "date ran"}, []
        for line in program.stdout:
            seen.append(line.strip())
            if expected.issubset(seen):
                break
        program.send_signal(signal.SIGINT)
        assert program.wait(STOP_S) == 0, seen
        assert set(program.stdout.read().splitlines()) <= expected, "the program must print no error when it ends"
        assert set(seen) == expected
    finally:
        program.kill()
        program.communicate()
