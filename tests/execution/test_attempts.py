"""How attempts end, and what is reported about them."""

from __future__ import annotations

import asyncio
import logging
import math
from hashlib import sha256
from pathlib import Path

import pytest

from peercron.clock import SystemClock
from peercron.core.model.runs import AttemptState
from peercron.core.model.task_kinds import CommandTask
from peercron.execution import constants
from peercron.execution.interfaces import Until
from tests.execution.conftest import Harness, is_dead
from tests.polling import until

pytestmark = pytest.mark.processes

OWN_OOM_SCORE = Path("/proc/self/oom_score_adj").read_text()


async def test_a_command_succeeds_with_its_output_and_times(node: Harness) -> None:
    before = SystemClock().wall_ms()
    result = await node.run("echo out; echo err >&2; echo done")
    assert (result.outcome, result.exit_code, result.reason) == (AttemptState.SUCCEEDED, 0, "")
    assert result.output_tail == "out\nerr\ndone\n"
    assert result.started_ms is not None
    assert before <= result.started_ms <= result.finished_ms <= SystemClock().wall_ms()
    assert node.started[result.run_id, result.token] == result.started_ms


async def test_the_start_of_a_command_is_reported_once(node: Harness) -> None:
    reports: list[tuple[str, int]] = []

    class Starts(dict[tuple[str, int], int]):
        def __setitem__(self, key: tuple[str, int], started_ms: int) -> None:
            reports.append(key)

    node.started = Starts()
    result = await node.run("for n in 1 2 3 4 5 6; do echo $n; sleep 0.05; done")
    assert reports == [(result.run_id, result.token)]


async def test_a_program_gets_its_arguments_as_they_are(node: Harness) -> None:
    result = await node.run(CommandTask(argv=("printf", "%s|", "a b", "$HOME", "ü;", "")))
    assert result.output_tail == "a b|$HOME|ü;||"


async def test_a_command_reads_its_payload_from_standard_input(node: Harness) -> None:
    payload = bytes(range(256)) * 4_096  # 1 MiB
    result = await node.run("wc -c; wc -c < /dev/stdin; sha256sum /dev/stdin | cut -c 1-64", payload=payload)
    assert result.output_tail.split() == [str(len(payload)), str(len(payload)), sha256(payload).hexdigest()]
    assert (await node.run("wc -c")).output_tail.strip() == "0"


async def test_a_command_is_killed_as_early_as_the_node_when_memory_runs_out(node: Harness) -> None:
    """The guardian protects itself from the OOM killer if it may. Its commands must not inherit this protection."""
    for memory_max_bytes in (0, 1 << 40):  # a command with a memory limit is forked, a plain one is spawned
        task = CommandTask(shell="cat /proc/self/oom_score_adj", memory_max_bytes=memory_max_bytes)
        assert (await node.run(task)).output_tail == OWN_OOM_SCORE


async def test_a_command_gets_the_ca_file_of_its_node(tmp_path: Path) -> None:
    node = Harness(tmp_path, ca=tmp_path / "ca.pem")
    await node.supervisor.start()
    node.supervisor.set_lease(math.inf, math.inf)
    try:
        result = await node.run("echo $PEERCRON_CACERT")
    finally:
        await node.supervisor.close(grace_s=0)
    assert result.output_tail == f"{tmp_path}/ca.pem\n"


async def test_the_reason_of_a_failure_names_the_exit_code(node: Harness) -> None:
    result = await node.run("exit 3")
    assert (result.outcome, result.exit_code, result.reason) == (AttemptState.FAILED, 3, "exit code 3")


async def test_the_reason_of_a_failure_names_the_signal(node: Harness) -> None:
    result = await node.run("kill -KILL $$")
    assert (result.outcome, result.exit_code, result.reason) == (AttemptState.FAILED, None, "killed by signal SIGKILL")


async def test_parallel_attempts_each_get_their_own_result(node: Harness) -> None:
    keys = [node.launch(f"echo {n}; exit {n % 3}") for n in range(40)]
    results = [await node.result(key) for key in keys]
    assert [result.exit_code for result in results] == [n % 3 for n in range(40)]
    assert [result.output_tail for result in results] == [f"{n}\n" for n in range(40)]
    assert not node.supervisor.running


async def test_a_timeout_sends_term_first(node: Harness) -> None:
    result = await node.run("trap 'echo bye; exit 0' TERM; echo $$ > me; while :; do sleep 0.05; done", timeout_ms=300)
    assert (result.outcome, result.exit_code) == (AttemptState.TIMED_OUT, 0)
    assert result.reason == "timed out after 0.3 s"
    assert "bye" in result.output_tail


async def test_a_timeout_kills_a_command_that_ignores_term(node: Harness) -> None:
    result = await node.run("trap '' TERM; while :; do sleep 0.05; done", timeout_ms=200, kill_grace_ms=200)
    assert (result.outcome, result.exit_code) == (AttemptState.TIMED_OUT, None)
    assert result.started_ms is not None
    assert result.finished_ms - result.started_ms >= 350


async def test_a_command_that_ends_in_time_does_not_time_out(node: Harness) -> None:
    assert (await node.run("true", timeout_ms=10_000)).outcome is AttemptState.SUCCEEDED


async def test_a_stopped_attempt_is_cancelled_with_the_given_reason(node: Harness) -> None:
    key = node.launch("echo $$ > me; sleep 60")
    await node.process("me")
    node.supervisor.stop(*key, "on request")
    result = await node.result(key)
    assert (result.outcome, result.reason) == (AttemptState.CANCELLED, "on request")


async def test_an_attempt_can_be_stopped_directly_after_its_launch(node: Harness) -> None:
    """The shepherd sends TERM only after the exec of the command.

    The process would ignore an earlier TERM. The command would then run until KILL, which comes a minute later here.
    """
    keys = [node.launch("sleep 60", kill_grace_ms=60_000) for _ in range(10)]
    for key in keys:
        node.supervisor.stop(*key, "no")
    assert {(await node.result(key)).outcome for key in keys} == {AttemptState.CANCELLED}


async def test_stopping_an_unknown_attempt_does_nothing(node: Harness) -> None:
    node.supervisor.stop("uid/9", 9, "no")
    assert (await node.run("true")).outcome is AttemptState.SUCCEEDED


async def test_no_attempt_is_started_twice(node: Harness, caplog: pytest.LogCaptureFixture) -> None:
    spec = node.spec("echo x >> times; test -e go")
    node.supervisor.launch(spec)
    node.supervisor.launch(spec)
    await node.result((spec.run_id, spec.token))
    node.supervisor.launch(spec)
    assert not node.supervisor.running
    await node.run("true")
    assert (node.folder / "times").read_text() == "x\n"
    assert "not started again" in caplog.text


async def test_running_contains_an_attempt_until_its_end_is_reported(node: Harness) -> None:
    key = node.launch("sleep 60")
    assert list(node.supervisor.running) == [key]
    node.supervisor.stop(*key, "no")
    assert list(node.supervisor.running) == [key]
    await node.result(key)
    assert not node.supervisor.running


async def test_an_attempt_over_the_maximum_is_lost(node: Harness, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(node.supervisor, "_running_max", 2)
    first = [node.launch("sleep 60") for _ in range(2)]
    result = await node.run("echo x > ran")
    assert result.outcome is AttemptState.LOST
    assert result.started_ms is None
    assert "2 attempts" in result.reason
    assert list(node.supervisor.running) == first
    assert not (node.folder / "ran").exists()


async def test_without_a_lease_nothing_starts(node: Harness) -> None:
    commands = node.supervisor._commands
    for stop_at in (-math.inf, SystemClock().monotonic() - 0.001):
        node.supervisor.set_lease(stop_at, stop_at + 10)
        key = node.launch("echo x > ran")
        await until(lambda: any(attempt.waits_for_lease for attempt in commands._running.values()))
        assert not (node.folder / "ran").exists()
        node.supervisor.set_lease(math.inf, math.inf)
        assert (await node.result(key)).outcome is AttemptState.SUCCEEDED
        (node.folder / "ran").unlink()


async def test_a_task_that_is_too_large_fails_with_that_reason(node: Harness) -> None:
    result = await node.run(CommandTask(argv=("true", "x" * constants.LINE_BYTES_MAX)))
    assert result.outcome is AttemptState.FAILED
    assert "larger than" in result.reason
    assert (await node.run("true")).outcome is AttemptState.SUCCEEDED


async def test_a_callback_that_raises_is_logged_and_later_attempts_still_run(
    node: Harness, caplog: pytest.LogCaptureFixture
) -> None:
    def fail(*_: object) -> None:
        raise RuntimeError("listener")

    node.supervisor._on_started = node.supervisor._on_finished = fail
    with caplog.at_level(logging.ERROR):
        key = node.launch("true")
        await until(lambda: key not in node.supervisor.running)
    assert caplog.text.count("RuntimeError: listener") == 2
    del caplog.records[:]
    node.supervisor._on_started, node.supervisor._on_finished = node.on_started, node.on_finished
    assert (await node.run("true")).outcome is AttemptState.SUCCEEDED


async def test_kill_all_waits_for_all_attempts_that_do_not_outlive_a_session(node: Harness) -> None:
    lost = node.launch("trap '' TERM; echo $$ > lost; while :; do sleep 0.05; done", kill_grace_ms=100)
    kept = node.launch("echo $$ > kept; sleep 60", keep_on_disconnect=True)
    process, _ = await node.process("lost"), await node.process("kept")
    await node.supervisor.kill_all("the session was lost")
    assert node.results[lost].outcome is AttemptState.LOST
    assert node.results[lost].reason == "the session was lost"
    assert list(node.supervisor.running) == [kept]
    assert is_dead(process)


async def test_a_closing_supervisor_starts_nothing(node: Harness) -> None:
    closing = asyncio.create_task(node.supervisor.close(0))
    await asyncio.sleep(0)
    during = node.launch("echo x > ran")
    await closing
    after = node.launch("echo x > ran")
    for key in (during, after):
        result = await node.result(key)
        assert (result.outcome, result.reason) == (
            AttemptState.LOST,
            "not started: the node is stopping",
        )
    assert not (node.folder / "ran").exists()


async def test_close_also_ends_attempts_that_outlive_a_session(node: Harness) -> None:
    key = node.launch("trap '' TERM; echo $$ > me; sleep 60 & wait; wait", keep_on_disconnect=True)
    await node.process("me")
    async with asyncio.timeout(5):
        await node.supervisor.close(grace_s=0.1)
    assert node.results[key].outcome is AttemptState.LOST
    assert node.results[key].reason == "the node was stopped"


# Attempts with deadlines of their own.


def own_deadlines(stop_in_s: float, kill_in_s: float) -> Until:
    now_s = SystemClock().monotonic()
    return Until(now_s + stop_in_s, now_s + kill_in_s)


async def test_an_attempt_with_its_own_deadline_needs_neither_lease_nor_session(node: Harness) -> None:
    node.lease(-1.0, -1.0)
    key = node.launch("echo $$ > me; sleep 0.4; echo done", until=own_deadlines(30.0, 31.0))
    await node.process("me")
    await node.supervisor.kill_all("the session was lost")
    node.lease(-1.0, -1.0)
    result = await node.result(key)
    assert (result.outcome, result.output_tail) == (AttemptState.SUCCEEDED, "done\n")


async def test_an_attempt_gets_term_and_kill_at_its_own_deadlines(node: Harness) -> None:
    deadlines = own_deadlines(0.4, 0.7)
    key = node.launch("trap '' TERM; echo $$ > me; while :; do sleep 0.05; done", until=deadlines, timeout_ms=60_000)
    process = await node.process("me")
    result = await node.result(key)
    assert deadlines.kill_at_s <= SystemClock().monotonic() < deadlines.kill_at_s + 0.5
    assert is_dead(process)
    assert (result.outcome, result.reason) == (AttemptState.TIMED_OUT, "its deadline passed")
    assert result.deadline_passed


async def test_an_attempt_is_not_started_after_its_deadline(node: Harness) -> None:
    result = await node.run("echo x > ran", until=own_deadlines(-0.1, 1.0))
    assert (result.outcome, result.started_ms) == (AttemptState.LOST, None)
    assert result.reason == "not started: its deadline passed"
    assert not (node.folder / "ran").exists()
