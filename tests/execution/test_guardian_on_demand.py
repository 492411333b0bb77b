"""The guardian of an application's node starts when something needs it."""

from __future__ import annotations

import math
import os
import signal
import socket
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from peercron.clock import SystemClock
from peercron.core.model.runs import AttemptState
from peercron.core.model.task_kinds import TcpTask
from peercron.execution.interfaces import ExecutionConfig
from peercron.execution.supervisor import Supervisor
from tests.execution.conftest import Harness, is_dead
from tests.polling import until

pytestmark = pytest.mark.processes


class OnDemand(Harness):
    def new_supervisor(self) -> Supervisor:
        config = ExecutionConfig(self.data_dir, "a", guardian_on_demand=True)
        return Supervisor(config, SystemClock(), self.on_started, self.on_finished)

    async def start(self) -> None:
        self.supervisor = self.new_supervisor()
        await self.supervisor.start()
        self.supervisor.set_lease(math.inf, math.inf)


@pytest.fixture
async def node(tmp_path: Path) -> AsyncIterator[OnDemand]:
    harness = OnDemand(tmp_path)
    await harness.start()
    yield harness
    await harness.close()


async def test_the_first_launches_start_one_guardian(node: OnDemand) -> None:
    await node.supervisor.end_unextended("these messages need none")
    assert (node.supervisor.guardian_pid, node.supervisor.wants_guardian) == (None, False)
    first, second = node.launch("true"), node.launch("true")
    assert [(await node.result(key)).outcome for key in (first, second)] == [AttemptState.SUCCEEDED] * 2
    pid = node.supervisor.guardian_pid
    node.supervisor.need_guardian()
    await node.run("true")
    assert node.supervisor.guardian_pid == pid


async def test_an_attempt_that_is_stopped_while_the_guardian_starts_never_runs(node: OnDemand) -> None:
    key = node.launch("touch ran")
    node.supervisor.stop(*key, "cancelled")
    await node.run("true")
    assert node.results[key].outcome is AttemptState.CANCELLED
    assert not (node.folder / "ran").exists()


async def test_a_node_can_stop_while_its_guardian_starts(node: OnDemand) -> None:
    key = node.launch("touch ran")
    await node.close()
    assert node.results[key].never_started
    assert node.supervisor.guardian_pid is None


async def test_the_processes_of_an_earlier_guardian_are_dead_before_a_start_without_one(node: OnDemand) -> None:
    node.launch("echo $$ > pid; exec sleep 60", kill_grace_ms=0)
    left, restarter = await node.process("pid"), node.supervisor._commands.guardian
    pid = restarter.guardian_pid
    await restarter.detach()
    os.kill(pid, signal.SIGKILL)
    await node.start()
    assert is_dead(left)
    assert node.supervisor.guardian_pid is None


async def test_a_halted_node_starts_a_guardian_that_keeps_its_results(node: OnDemand) -> None:
    with socket.create_server(("127.0.0.1", 0)) as server:
        key = node.launch(TcpTask(*server.getsockname()))
        outcome = (await node.result(key)).outcome
    assert node.supervisor.guardian_pid is None
    await node.supervisor.halt(is_disk_full=False)
    await node.supervisor.detach(0)
    node.results.clear()
    await node.start()
    await until(lambda: key in node.results)
    assert node.results[key].outcome is outcome
