"""An extended attempt outlives the node's lease by its `lost_after`, and no longer."""

from __future__ import annotations

import asyncio
import os
import signal

import pytest

from peercron.clock import SystemClock
from peercron.core.limits import LOST_AFTER_MS_MAX
from peercron.core.model.runs import AttemptState
from peercron.core.model.task_kinds import TcpTask
from peercron.execution import reasons
from tests.execution.conftest import Harness, is_dead
from tests.polling import until

pytestmark = pytest.mark.processes


async def test_the_lease_ends_an_extended_command_later_and_a_value_is_never_lowered(node: Harness) -> None:
    plain, extended = node.launch("echo $$ > a; exec sleep 60"), node.launch("echo $$ > b; exec sleep 60")
    await node.process("a")
    await node.process("b")
    node.supervisor.extend(*extended, 0.8)
    node.supervisor.extend(*extended, 0.1)
    kill_at = node.lease(0, 0)
    assert (await node.result(plain)).reason == reasons.LEASE_ENDED
    assert (await node.result(extended)).reason == reasons.LEASE_ENDED
    assert SystemClock().monotonic() >= kill_at + 0.8


async def test_the_longest_value_works(node: Harness) -> None:
    node.lease(60, 60)
    key = node.launch("sleep 0.2")
    node.supervisor.extend(*key, LOST_AFTER_MS_MAX / 1000)
    assert (await node.result(key)).outcome is AttemptState.SUCCEEDED


async def test_the_shepherds_of_a_hung_guardian_keep_the_extended_deadline(node: Harness) -> None:
    key = node.launch("echo $$ > a; exec sleep 60")
    command = await node.process("a")
    node.supervisor.extend(*key, 1.0)
    kill_at = node.lease(0.5, 0.5)
    await node.run("true", keep_on_disconnect=True)  # the guardian has now read the earlier messages
    guardian = node.supervisor.guardian_pid
    os.kill(guardian, signal.SIGSTOP)
    try:
        await until(lambda: is_dead(command))
    finally:
        os.kill(guardian, signal.SIGCONT)
    assert SystemClock().monotonic() >= kill_at + 1.0


@pytest.mark.parametrize("kind", ["command", "call"])
async def test_a_lost_session_ends_only_unextended_attempts_and_kill_all_ends_the_others(node: Harness, kind) -> None:
    connections = []
    async with await asyncio.start_server(lambda _, writer: connections.append(writer), "127.0.0.1", 0) as server:
        call = TcpTask(host="127.0.0.1", port=server.sockets[0].getsockname()[1], expect=b"never")
        task = "exec sleep 60" if kind == "command" else call
        plain, extended = node.launch(task), node.launch(task)
        await until(lambda: len(node.started) == 2 and (kind == "command" or len(connections) == 2))
        node.supervisor.extend(*extended, 60)
        await node.supervisor.end_unextended("session lost")
        assert (node.results[plain].outcome, node.results[plain].reason) == (AttemptState.LOST, "session lost")
        node.lease(-1, -1)
        await node.supervisor.end_unextended("session lost")
        await node.supervisor.kill_all("a copy")
        assert node.results[extended].reason == "a copy"
        for writer in connections:
            writer.close()


async def test_an_attempt_is_held_until_it_has_ended_and_is_forgotten(node: Harness) -> None:
    ended, running = node.launch("true"), node.launch("exec sleep 60")
    await node.result(ended)
    assert node.supervisor.held() == {ended, running}
    node.supervisor.forget(*ended)
    node.supervisor.forget(*running)
    assert node.supervisor.held() == {running}
    node.supervisor.stop(*running, "enough")
    await node.result(running)
    assert node.supervisor.held() == set()
