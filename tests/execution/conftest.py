"""A test harness with a supervisor. It records the reports of the supervisor, and waits for results and processes."""

from __future__ import annotations

import asyncio
import math
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest

from peercron.clock import SystemClock
from peercron.core.model.task_kinds import CommandTask, Task
from peercron.execution.host_processes import Process, find_process
from peercron.execution.interfaces import AttemptResult, AttemptSpec, ExecutionConfig
from peercron.execution.supervisor import Supervisor
from tests.polling import until

#: Longest time that a supervisor may take to end its attempts.
CLOSE_S = 30.0


def is_dead(process: Process | None) -> bool:
    if process is None:
        return True
    now = find_process(process.pid)
    return now is None or now.start != process.start or not now.alive


class Harness:
    """A supervisor, its reports so far, and a folder where commands write their pids."""

    def __init__(self, folder: Path, ca: Path | None = None) -> None:
        self.data_dir = folder / "data"
        self._ca = ca
        self.folder = folder
        self.started: dict[tuple[str, int], int] = {}
        self.results: dict[tuple[str, int], AttemptResult] = {}
        self._token = 0
        self.supervisor = self.new_supervisor()

    def new_supervisor(self) -> Supervisor:
        config = ExecutionConfig(self.data_dir, "a", ca=self._ca)
        return Supervisor(config, SystemClock(), self.on_started, self.on_finished)

    def on_started(self, run_id: str, token: int, started_ms: int) -> None:
        assert (run_id, token) not in self.results
        self.started[run_id, token] = started_ms

    def on_finished(self, result: AttemptResult) -> None:
        assert (result.run_id, result.token) not in self.results, "ended twice"
        self.results[result.run_id, result.token] = result

    def spec(self, task: Task | str, **given: Any) -> AttemptSpec:
        """Return an attempt of a task, or of a shell command that runs in `folder`."""
        self._token += 1
        if isinstance(task, str):
            task = CommandTask(shell=task, cwd=str(self.folder))
        fields: dict[str, Any] = {
            "run_id": f"uid/{self._token}",
            "token": self._token,
            "attempt": 1,
            "job_key": "default/job",
            "slot_ms": 0,
            "task": task,
            "timeout_ms": 0,
            "kill_grace_ms": 10_000,
            "env": {"PEERCRON_RUN_ID": f"uid/{self._token}"},
        }
        return AttemptSpec(**fields | given)

    def launch(self, task: Task | str, **given: Any) -> tuple[str, int]:
        spec = self.spec(task, **given)
        self.supervisor.launch(spec)
        return spec.run_id, spec.token

    async def result(self, key: tuple[str, int], timeout_s: float = 15.0) -> AttemptResult:
        found = await until(lambda: self.results.get(key), timeout_s)
        assert isinstance(found, AttemptResult)
        return found

    async def run(self, task: Task | str, **given: Any) -> AttemptResult:
        return await self.result(self.launch(task, **given))

    async def close(self) -> None:
        """Close the supervisor. Raises AssertionError if attempts still run after CLOSE_S."""
        try:
            async with asyncio.timeout(CLOSE_S):
                await self.supervisor.close(grace_s=0)
        except TimeoutError:
            raise AssertionError(f"close() still waits for {list(self.supervisor.running)}") from None
        assert not self.supervisor.running

    async def process(self, name: str) -> Process:
        """Wait until a command has written its pid to the file `name` (`echo $$ > name`), and return its process."""
        path = self.folder / name
        await until(lambda: path.exists() and path.read_text().endswith("\n"))
        found = find_process(int(path.read_text()))
        assert found is not None, f"{name} has exited already"
        return found

    def lease(self, stop_in_s: float, kill_in_s: float) -> float:
        """Set a lease that starts now. Returns the instant of KILL on the monotonic clock."""
        now = SystemClock().monotonic()
        self.supervisor.set_lease(now + stop_in_s, now + kill_in_s)
        return now + kill_in_s


@pytest.fixture
async def node(tmp_path: Path) -> AsyncIterator[Harness]:
    """A started supervisor with a lease that does not end."""
    harness = Harness(tmp_path)
    await harness.supervisor.start()
    harness.supervisor.set_lease(math.inf, math.inf)
    yield harness
    await harness.close()
