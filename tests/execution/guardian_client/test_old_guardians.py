"""A guardian outlives its node, and the next node adopts its extended attempts. The guardians are real processes."""

from __future__ import annotations

import math
import os
import signal
import stat
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from peercron.clock import SystemClock
from peercron.core.model.runs import AttemptState
from peercron.core.names import ONE_RUN
from peercron.execution import reasons
from peercron.execution.guardian_client import connection as guardian_connection
from peercron.execution.guardian_client import old_guardians
from peercron.execution.host_processes import find_process
from peercron.execution.interfaces import ExecutionConfig
from peercron.execution.supervisor import Supervisor
from tests.execution.conftest import Harness, is_dead
from tests.polling import until, until_idle

pytestmark = pytest.mark.processes

WAITS = "echo $$ > {0}; echo before; until [ -e go ]; do sleep 0.02; done; echo after"


class Restarts(Harness):
    async def extended(self, name="a", lost_after_s=60.0, script=WAITS, **given):
        """Start an extended command, and return its key and its process."""
        key = self.launch(script.format(name), **given)
        self.supervisor.extend(*key, lost_after_s)
        return key, await self.process(name)

    async def die(self):
        """Disconnect without a word, as a killed node does. Returns the guardian's process."""
        guardian = find_process(self.supervisor.guardian_pid)
        await self.supervisor._commands.guardian.detach()
        self.supervisor = self.new_supervisor()
        return guardian

    async def start(self):
        await self.supervisor.start()
        self.lease(3_600, 3_600)  # a lease without an end would end with the node

    async def restart(self):
        guardian = await self.die()
        await self.start()
        return guardian

    async def socket(self):
        await until((self.data_dir / "guardian.socket").exists)
        return self.data_dir / "guardian.socket"


@pytest.fixture
async def node(tmp_path: Path) -> AsyncIterator[Restarts]:
    folder = tmp_path / ("longer than a socket's address " * 4)
    folder.mkdir()
    harness = Restarts(folder)
    await harness.start()
    yield harness
    await harness.close()


async def test_an_adopted_step_keeps_its_output_its_result_and_its_usage(node: Restarts) -> None:
    key, _ = await node.extended(script=WAITS + "; echo rows=5 > $PEERCRON_RESULT", results="{}")
    guardian = find_process(node.supervisor.guardian_pid)
    assert node.supervisor.started_spec(*key).task.shell
    await node.supervisor.detach(1.0)
    node.supervisor = node.new_supervisor()
    await node.start()
    assert (node.supervisor.held(), node.supervisor.running[key].job_key) == ({key}, "default/job")
    assert node.supervisor.started_spec(*key) is None, "its task is unknown, so it must not decide about its token"
    (node.folder / "go").touch()
    result = await node.result(key)
    assert (result.outcome, result.result, result.peak_bytes > 0) == (AttemptState.SUCCEEDED, '{"rows":"5"}', True)
    assert node.supervisor.log_path(*key).read_text() == "before\nafter\n"
    assert not is_dead(guardian)
    node.supervisor.forget(*key)
    await until(lambda: is_dead(guardian))


@pytest.mark.parametrize(("env", "outcome"), [({ONE_RUN: "1"}, AttemptState.FAILED), ({}, AttemptState.LOST)])
async def test_a_stop_fails_an_adopted_call_without_retries(node: Restarts, env: dict, outcome: AttemptState) -> None:
    key, _ = await node.extended(env=env)
    await node.restart()
    await node.supervisor.close(0.0)
    assert (await node.result(key)).outcome is outcome


async def test_a_result_is_kept_over_restarts_until_it_is_forgotten(node: Restarts) -> None:
    key, command = await node.extended()
    guardian = await node.die()
    assert stat.S_IMODE((await node.socket()).stat().st_mode) == 0o600
    (node.folder / "go").touch()
    await until(lambda: is_dead(command))
    await node.supervisor.start()
    assert (node.supervisor.held(), node.results) == ({key}, {}), "a result waits for the first lease"
    node.supervisor.set_lease(math.inf, math.inf)
    first = await node.result(key)
    node.results.clear()
    await node.restart()
    assert await node.result(key) == first
    assert first.outcome is AttemptState.SUCCEEDED
    node.supervisor.forget(*key)
    await until(lambda: is_dead(guardian))
    await node.restart()
    assert node.supervisor.held() == set()


async def test_unextended_attempts_are_dead_before_the_next_node_has_started(node: Restarts) -> None:
    key, extended = await node.extended()
    node.launch("trap '' TERM; echo $$ > b; exec sleep 60", kill_grace_ms=700)
    plain = await node.process("b")
    await node.restart()
    assert (is_dead(plain), is_dead(extended), node.supervisor.held()) == (True, False, {key})


async def test_an_attempt_that_is_being_ended_is_held(node: Restarts) -> None:
    key, command = await node.extended(script="trap 'touch term' TERM; " + WAITS)
    node.supervisor.stop(*key, "enough")
    await until((node.folder / "term").exists)
    await node.restart()
    assert (node.supervisor.held(), is_dead(command)) == ({key}, False)
    (node.folder / "go").touch()
    assert (await node.result(key)).reason == "enough"


async def test_a_restart_ends_and_reports_the_unextended_attempts(node: Restarts) -> None:
    _, command = await node.extended()
    assert not node.supervisor.ends_with_node()
    keys = [node.launch(WAITS.format(name), keep_on_disconnect=name == "c") for name in "bc"]
    await node.process("c")
    assert node.supervisor.ends_with_node()
    await node.supervisor.detach(1.0)
    assert ({key: result.reason for key, result in node.results.items()}) == dict.fromkeys(keys, reasons.NODE_STOPPED)
    node.supervisor = node.new_supervisor()
    await node.start()
    assert not is_dead(command)


async def test_cancel_timeout_lease_and_close_reach_the_guardians_of_several_starts(node: Restarts) -> None:
    cancelled, _ = await node.extended("a")
    guardians = [await node.restart()]
    timed, _ = await node.extended("b", timeout_ms=3_000)
    leased, _ = await node.extended("c", 0.1)
    closed, _ = await node.extended("d", 0.1)
    guardians.append(await node.restart())
    node.supervisor.extend(*closed, 60)
    node.supervisor.stop(*cancelled, "enough")
    node.lease(0, 0)
    outcomes = [(await node.result(key)).outcome for key in (cancelled, timed, leased)]
    assert outcomes == [AttemptState.CANCELLED, AttemptState.TIMED_OUT, AttemptState.LOST]
    await node.close()
    assert node.results[closed].reason == reasons.NODE_STOPPED
    await until(lambda: all(map(is_dead, guardians)))


@pytest.mark.parametrize("keep", [False, True])
async def test_without_a_node_an_attempt_ends_at_its_deadline_and_the_guardian_exits(node: Restarts, keep) -> None:
    _, command = await node.extended(lost_after_s=0.7, keep_on_disconnect=keep)
    kill_at = node.lease(0, 0)
    guardian = await node.die()
    await until(lambda: is_dead(command))
    assert SystemClock().monotonic() >= kill_at + 0.7
    await until(lambda: is_dead(guardian))
    assert not (node.data_dir / "guardian.socket").exists()


async def test_a_node_without_a_lease_does_not_shorten_the_lease_of_an_old_guardian(node: Restarts) -> None:
    key, _ = await node.extended()
    await node.die()
    await node.supervisor.start()
    node.launch("true")  # sends the lease that this node has: none
    (node.folder / "go").touch()
    await until(lambda: node.supervisor._early_results)
    node.supervisor.set_lease(math.inf, math.inf)
    assert (await node.result(key)).outcome is AttemptState.SUCCEEDED


async def test_sigterm_ends_a_guardian_only_when_it_has_no_node(node: Restarts) -> None:
    _, command = await node.extended()
    os.kill(node.supervisor.guardian_pid, signal.SIGTERM)
    assert (await node.run("true")).outcome is AttemptState.SUCCEEDED
    guardian = await node.die()
    await node.socket()
    assert not is_dead(command)
    os.kill(guardian.pid, signal.SIGTERM)
    await until(lambda: is_dead(guardian))
    assert is_dead(command)


@pytest.mark.parametrize("fault", ["hangs", "has another version"])
async def test_a_guardian_that_cannot_be_adopted_is_killed_with_its_attempts(
    node: Restarts, monkeypatch, fault
) -> None:
    key, command = await node.extended(script="trap '' TERM; " + WAITS, kill_grace_ms=300)
    guardian = await node.die()
    await node.socket()
    if fault == "hangs":
        monkeypatch.setattr(guardian_connection, "ADOPTION_S", 0.2)
        os.kill(guardian.pid, signal.SIGSTOP)
    else:
        monkeypatch.setattr(old_guardians, "ADOPTION_VERSION", 0)
    await node.start()
    assert (is_dead(guardian), is_dead(command)) == (True, True)
    if key in node.supervisor.held():
        assert (await node.result(key)).outcome is AttemptState.LOST


async def test_a_guardian_that_hangs_after_its_adoption_is_killed(node: Restarts, monkeypatch) -> None:
    monkeypatch.setattr(old_guardians, "PING_S", 0.3)
    key, command = await node.extended(script="trap '' TERM; " + WAITS, kill_grace_ms=300)
    guardian = await node.restart()
    _, other = await node.extended("b")
    os.kill(guardian.pid, signal.SIGSTOP)
    assert (await node.result(key)).reason == reasons.GUARDIAN_DIED
    assert (is_dead(command), is_dead(other)) == (True, False)


async def test_the_death_of_the_new_guardian_spares_adopted_attempts(node: Restarts) -> None:
    key, command = await node.extended()
    await node.restart()
    own, _ = await node.extended("b")
    os.kill(node.supervisor.guardian_pid, signal.SIGKILL)
    assert (await node.result(own)).outcome is AttemptState.LOST
    await until_idle()
    assert (key in node.supervisor.running, is_dead(command)) == (True, False)


async def test_nothing_outlives_a_node_that_another_program_has_started(node: Restarts) -> None:
    await node.close()
    config = ExecutionConfig(node.data_dir, "a", guardian_outlives_node=False)
    node.supervisor = Supervisor(config, SystemClock(), node.on_started, node.on_finished)
    await node.start()
    _, command = await node.extended()
    guardian = await node.die()
    await until(lambda: is_dead(command) and is_dead(guardian))
