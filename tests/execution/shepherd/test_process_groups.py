"""If all processes of peercron are killed at once, the kernel kills each process group of their attempts."""

from __future__ import annotations

import signal
from pathlib import Path

import pytest

from peercron.execution.host_processes import descendants, find_process, name_of, send_signal
from tests.execution.conftest import is_dead
from tests.execution.test_node_death import NodeProcess
from tests.polling import until

pytestmark = pytest.mark.processes

#: The pause is longer than the first searches for groups take. Nothing shows when the shepherd has found one.
WORK = "sh -c 'sleep 0.5; echo $$ >> pids; exec sleep 60'"
ESCAPES = [f"timeout 100 {WORK}; true", f"setsid {WORK} & wait", f"(setsid env -i {WORK} &); sleep 60"]


@pytest.mark.parametrize("order", [1, -1], ids=["node_first", "shepherds_first"])
async def test_no_process_outlives_a_kill_of_node_guardian_and_shepherds(tmp_path: Path, order: int) -> None:
    node, pids = NodeProcess(tmp_path, 30, 31, *({"shell": shell} for shell in ESCAPES)), tmp_path / "pids"
    everything = []
    try:
        await until(lambda: pids.exists() and pids.read_text().count("\n") == len(ESCAPES))
        everything = descendants(node.process.pid)
        own = [find_process(node.process.pid), *(each for each in everything if name_of(each).startswith("peercron"))]
        for signum in (signal.SIGSTOP, signal.SIGKILL):  # so that none of them can react to the death of another
            for process in own[::order]:
                send_signal(process, signum)
        await until(lambda: all(map(is_dead, everything)), 5)
    finally:
        left = [name_of(each) for each in everything if not is_dead(each)]
        for process in everything:
            send_signal(process, signal.SIGKILL)
        node.end()
        assert left == []
