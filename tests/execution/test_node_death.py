"""If the node dies, the guardian ends all attempts, at the latest when the node's lease ends.

If the node hangs, the guardian ends the attempts when the lease ends, except those that may outlive a session.
"""

from __future__ import annotations

import contextlib
import json
import os
import signal
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from peercron.clock import SystemClock
from peercron.execution.host_processes import Process, find_process
from tests.execution.conftest import Harness, is_dead
from tests.polling import until

pytestmark = pytest.mark.processes

ROOT = Path(__file__).resolve().parents[2]

#: Writes the monotonic time to the file `beats` every few milliseconds, and ignores TERM.
HEART = f"""trap '' TERM; exec {sys.executable} -I -S -c '
import os, time
print(os.getpid(), file=open("heart", "w"))
beats = open("beats", "w", buffering=1)
while True:
    print(time.monotonic(), file=beats)
    time.sleep(0.005)
'"""
#: The same program as HEART, but it ends when it receives TERM.
SOFT_HEART = HEART.removeprefix("trap '' TERM; ")

#: How late TERM and KILL may come on a busy machine with two cores.
SLACK_S = 0.35


class NodeProcess:
    """A node in a process of its own (`supervisor_program.py`)."""

    def __init__(self, folder: Path, stop_s: float, kill_s: float, *specs: dict[str, Any]) -> None:
        self.folder = folder
        program = Path(__file__).with_name("supervisor_program.py")
        self.process = subprocess.Popen(
            [sys.executable, str(program), str(folder), str(stop_s), str(kill_s), *map(json.dumps, specs)],
            stdin=subprocess.PIPE,
            env={**os.environ, "PYTHONPATH": str(ROOT)},
            start_new_session=True,
        )

    async def ready(self) -> Process:
        """Wait until the node has started, and return its guardian."""
        path = self.folder / "ready"
        await until(lambda: path.exists() and path.read_text().endswith("\n"))
        guardian = find_process(int(path.read_text()))
        assert guardian is not None
        return guardian

    def results(self) -> dict[int, dict[str, Any]]:
        path = self.folder / "results"
        lines = path.read_text().splitlines() if path.exists() else []
        return {found["token"]: found for found in map(json.loads, lines)}

    def last_beat(self) -> float:
        return float((self.folder / "beats").read_text().split("\n")[-2])

    async def beating(self) -> Process:
        await until(lambda: (self.folder / "beats").exists() and (self.folder / "beats").read_text().count("\n") > 3)
        found = find_process(int((self.folder / "heart").read_text()))
        assert found is not None
        return found

    def end(self) -> None:
        ready = self.folder / "ready"
        with contextlib.suppress(ProcessLookupError):
            if ready.exists():
                os.kill(int(ready.read_text()), signal.SIGCONT)  # so that the guardian notices the end of its node
        if self.process.poll() is None:
            self.process.send_signal(signal.SIGCONT)
            self.process.kill()
        self.process.wait()
        assert self.process.stdin is not None
        self.process.stdin.close()


@pytest.fixture
def nodes() -> Iterator[list[NodeProcess]]:
    made: list[NodeProcess] = []
    yield made
    for node in made:
        node.end()


async def test_attempts_of_a_killed_node_get_term_at_once(tmp_path: Path, nodes: list[NodeProcess]) -> None:
    node = NodeProcess(tmp_path, 30, 31, {"shell": SOFT_HEART})
    nodes.append(node)
    guardian, heart = await node.ready(), await node.beating()
    node.process.kill()
    killed_at = SystemClock().monotonic()
    await until(lambda: is_dead(heart) and is_dead(guardian))
    assert node.last_beat() <= killed_at + SLACK_S


async def test_attempts_of_a_killed_node_are_killed_after_their_grace_period(
    tmp_path: Path, nodes: list[NodeProcess]
) -> None:
    node = NodeProcess(tmp_path, 30, 31, {"shell": HEART, "kill_grace_ms": 300})
    nodes.append(node)
    guardian, heart = await node.ready(), await node.beating()
    node.process.kill()
    killed_at = SystemClock().monotonic()
    await until(lambda: is_dead(heart) and is_dead(guardian))
    assert killed_at + 0.2 <= node.last_beat() <= killed_at + 0.3 + SLACK_S


async def test_attempts_of_a_killed_node_are_killed_when_the_lease_ends(
    tmp_path: Path, nodes: list[NodeProcess]
) -> None:
    node = NodeProcess(tmp_path, 0.5, 0.8, {"shell": HEART, "kill_grace_ms": 60_000})
    nodes.append(node)
    guardian, heart = await node.ready(), await node.beating()
    node.process.kill()
    killed_at = SystemClock().monotonic()
    await until(lambda: is_dead(heart) and is_dead(guardian))
    assert node.last_beat() <= killed_at + 0.8 + SLACK_S


async def test_a_killed_node_leaves_no_process_behind(tmp_path: Path, nodes: list[NodeProcess]) -> None:
    tree = (
        "(trap '' TERM; env -i setsid sh -c 'echo $$ > away; while :; do sleep 0.05; done' &); echo $$ > me; sleep 60"
    )
    node = NodeProcess(tmp_path, 30, 31, {"shell": tree, "kill_grace_ms": 200, "keep_on_disconnect": True})
    nodes.append(node)
    guardian = await node.ready()
    await until(lambda: all((tmp_path / name).exists() and (tmp_path / name).read_text() for name in ("away", "me")))
    family = [find_process(int((tmp_path / name).read_text())) for name in ("away", "me")]
    node.process.kill()
    await until(lambda: is_dead(guardian))
    assert all(map(is_dead, family)), "the guardian exited before the processes of its attempt"


@pytest.mark.parametrize("heart", [HEART, SOFT_HEART], ids=["ignores TERM", "ends at TERM"])
async def test_attempts_of_a_stopped_node_die_when_its_lease_ends(
    tmp_path: Path, nodes: list[NodeProcess], heart: str
) -> None:
    """The job writes the time every few milliseconds. The last time in its file tells when it died."""
    stop_s, kill_s = 0.6, 1.0
    node = NodeProcess(tmp_path, stop_s, kill_s, {"shell": heart, "kill_grace_ms": 60_000})
    nodes.append(node)
    guardian, process = await node.ready(), await node.beating()
    node.process.send_signal(signal.SIGSTOP)
    stopped_at = SystemClock().monotonic()
    await until(lambda: is_dead(process))
    assert node.last_beat() <= stopped_at + (kill_s if heart is HEART else stop_s) + SLACK_S
    assert node.last_beat() >= stopped_at + stop_s * 0.8, "the job was killed before the lease ended"
    assert not is_dead(guardian)

    node.process.send_signal(signal.SIGCONT)
    result = (await until(node.results))[1]
    assert (result["outcome"], result["reason"]) == ("lost", "the node's lease ended")


async def test_attempts_that_outlive_a_session_also_outlive_a_stopped_node(
    tmp_path: Path, nodes: list[NodeProcess]
) -> None:
    doomed = {"shell": "echo $$ > doomed; exec sleep 60", "kill_grace_ms": 100}
    node = NodeProcess(tmp_path, 0.4, 0.5, {"shell": SOFT_HEART, "keep_on_disconnect": True}, doomed)
    nodes.append(node)
    await node.ready()
    kept = await node.beating()
    other = find_process(int(await until(lambda: (tmp_path / "doomed").exists() and (tmp_path / "doomed").read_text())))
    node.process.send_signal(signal.SIGSTOP)
    await until(lambda: is_dead(other))
    died_at = SystemClock().monotonic()
    await until(lambda: node.last_beat() > died_at + 0.3)
    assert not is_dead(kept)
    node.process.send_signal(signal.SIGCONT)
    assert (await until(node.results)).keys() == {2}


async def test_attempts_die_with_the_lease_if_node_and_guardian_are_both_stopped(
    tmp_path: Path, nodes: list[NodeProcess]
) -> None:
    """The shepherds read the lease from memory that they share with the guardian."""
    node = NodeProcess(tmp_path, 0.5, 0.8, {"shell": HEART})
    nodes.append(node)
    guardian, heart = await node.ready(), await node.beating()
    node.process.send_signal(signal.SIGSTOP)
    os.kill(guardian.pid, signal.SIGSTOP)
    stopped_at = SystemClock().monotonic()
    await until(lambda: is_dead(heart))
    assert node.last_beat() <= stopped_at + 0.8 + SLACK_S
    for pid in (guardian.pid, node.process.pid):
        os.kill(pid, signal.SIGCONT)
    result = (await until(node.results))[1]
    assert (result["outcome"], result["reason"]) == ("lost", "the node's lease ended")


async def test_signals_to_the_node_s_process_group_do_not_reach_the_guardian(
    tmp_path: Path, nodes: list[NodeProcess]
) -> None:
    """A terminal sends INT, and a service manager TERM, to the whole group. Only the node may act on these signals."""
    node = NodeProcess(tmp_path, 30, 31, {"shell": SOFT_HEART})
    nodes.append(node)
    guardian, heart = await node.ready(), await node.beating()
    assert os.getsid(guardian.pid) == guardian.pid != os.getsid(node.process.pid)
    for signum in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        os.kill(guardian.pid, signum)
    beat = node.last_beat()
    await until(lambda: node.last_beat() > beat + 0.2)
    assert not is_dead(guardian)
    assert not is_dead(heart)


async def test_the_next_boot_waits_until_all_processes_of_the_last_one_are_dead(
    tmp_path: Path, nodes: list[NodeProcess]
) -> None:
    node = NodeProcess(tmp_path, 30, 31, {"shell": HEART, "kill_grace_ms": 700})
    nodes.append(node)
    guardian, heart = await node.ready(), await node.beating()
    node.process.kill()
    next_boot = Harness(tmp_path)
    await next_boot.supervisor.start()
    started_at = SystemClock().monotonic()
    assert is_dead(heart)
    assert is_dead(guardian)
    assert node.last_beat() < started_at
    await next_boot.supervisor.close(0)
