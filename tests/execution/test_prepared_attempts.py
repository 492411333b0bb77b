"""An attempt with `held` is prepared immediately, but starts only after a call of `release`."""

from __future__ import annotations

import asyncio
import os
import signal

import pytest

from peercron.core.model.runs import AttemptState
from peercron.core.model.task_kinds import CommandTask, HttpTask, Task
from tests.execution.conftest import Harness
from tests.polling import until

pytestmark = pytest.mark.processes

QUICK = CommandTask(shell="echo ran")
#: There is no server at this port. The tests only check when the call is made.
CALL = HttpTask("GET", "http://127.0.0.1:9/")


async def prepared(node: Harness, task: Task | str, **given: object) -> tuple[str, int]:
    key = node.launch(task, held=True, **given)
    await until(lambda: key in node.supervisor.ready)
    return key


@pytest.mark.parametrize("task", [QUICK, CALL], ids=["command", "call"])
async def test_a_held_attempt_starts_only_when_it_is_released(node: Harness, task: Task) -> None:
    reported: list[tuple[str, int]] = []
    node.supervisor.on_ready = lambda *key: reported.append(key)
    key = await prepared(node, task)
    assert await until(lambda: reported) == [key]
    assert key not in node.started
    node.supervisor.release(*key)
    node.supervisor.release(*key)  # a second release does nothing
    result = await node.result(key)
    assert key in node.started or isinstance(task, HttpTask)
    assert result.outcome is (AttemptState.SUCCEEDED if task is QUICK else AttemptState.FAILED)


@pytest.mark.parametrize("task", [QUICK, CALL], ids=["command", "call"])
async def test_a_held_attempt_that_is_stopped_never_starts(node: Harness, task: Task) -> None:
    key = await prepared(node, task)
    node.supervisor.stop(*key, "the barrier cannot open")
    result = await node.result(key, timeout_s=5.0)  # less than the grace period of 10 s: the attempt must end at once
    assert (result.outcome, result.started_ms, result.output_tail) == (AttemptState.CANCELLED, None, "")
    node.supervisor.release(*key)
    assert key not in node.started


@pytest.mark.parametrize("task", [QUICK, CALL], ids=["command", "call"])
async def test_a_held_attempt_never_starts_after_its_session_is_lost(node: Harness, task: Task) -> None:
    key = await prepared(node, task)
    await node.supervisor.kill_all("its session was lost")
    result = await node.result(key)
    assert (result.outcome, result.started_ms) == (AttemptState.LOST, None)


async def test_a_held_command_never_starts_after_its_guardian_died(node: Harness) -> None:
    key = await prepared(node, QUICK)
    os.kill(node.supervisor.guardian_pid or 0, signal.SIGKILL)
    result = await node.result(key, timeout_s=5.0)  # less than the grace period of 10 s: the attempt must end at once
    assert (result.outcome, result.started_ms, result.output_tail) == (AttemptState.LOST, None, "")


async def test_a_call_that_was_being_prepared_when_the_node_stopped_is_reported(node: Harness) -> None:
    key = node.launch(CALL, held=True)
    async with asyncio.timeout(5):
        await node.supervisor.close(grace_s=0)
    result = node.results[key]
    assert (result.outcome, result.started_ms, result.never_started) == (AttemptState.LOST, None, True)


async def test_the_timeout_of_a_held_attempt_starts_at_its_release(node: Harness) -> None:
    key = await prepared(node, "sleep 0.3", timeout_ms=200)
    other = await node.run("sleep 0.4")
    assert other.outcome is AttemptState.SUCCEEDED
    assert key not in node.results
    node.supervisor.release(*key)
    assert (await node.result(key)).outcome is AttemptState.TIMED_OUT


async def test_a_release_that_crosses_the_end_of_its_attempt_does_nothing(node: Harness) -> None:
    """The attempt has ended, but the node does not know that yet, and tells the guardian to start it."""
    guardian = node.supervisor.guardian_pid
    node.supervisor._commands.guardian.send({"do": "release", "key": "ended-1"})
    assert (await node.run(QUICK)).outcome is AttemptState.SUCCEEDED
    assert node.supervisor.guardian_pid == guardian
