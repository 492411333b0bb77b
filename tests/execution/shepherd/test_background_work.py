"""A run waits for the processes that stay in its session, and fails if one of them fails."""

from __future__ import annotations

import os
import signal
import sys
from contextlib import contextmanager

import pytest

from peercron.core.model.runs import AttemptState
from peercron.core.model.task_kinds import Background, ClassTask, CommandTask
from peercron.execution.host_processes import send_signal
from tests.execution.conftest import is_dead
from tests.polling import until

pytestmark = pytest.mark.processes

#: Is silent for longer than `kill` and `keep` wait for the processes that a command has left behind.
WORK = "#!/bin/sh\nsleep 0.4; echo saved; : > done; exit ${1:-0}\n"
#: Leaves a process whose pid is in the file `away`, and goes on when that file is there.
HELPER = "{} sh -c 'echo $$ > away; exec sleep 60' & until test -s away; do sleep 0.01; done"
SUCCESS = (AttemptState.SUCCEEDED, "")


@pytest.fixture(autouse=True)
def work(node):
    (node.folder / "work").write_text(WORK)
    (node.folder / "work").chmod(0o755)


@pytest.fixture
def waits(node):
    found = []
    node.supervisor.on_wait = lambda _run_id, _token, names: found.append(names)
    return found


@contextmanager
def killed_afterwards(process):
    try:
        yield process
    finally:
        send_signal(process, signal.SIGKILL)


@pytest.mark.parametrize(
    "task",
    [
        {"script": "#!/bin/sh\necho dumped > dump\n./work &\n"},
        {"argv": ("sh", "-c", 'eval "$0"', "(./work > /dev/null 2>&1 ; : > finish) > /dev/null 2>&1 &")},
        {"shell": "./work & echo started"},
        {"shell": "(sleep 0.2; ./work & exit) &"},
        {"script": "#!/bin/bash\nexec > >(sleep 0.2; ./work)\n"},
    ],
    ids=["a script that ends with &", "as Laravel", "before other work", "in a second step", "a slow filter"],
)
async def test_work_in_the_background_is_done_when_the_run_succeeds(node, task):
    result = await node.run(CommandTask(**task, cwd=str(node.folder)))
    assert (result.outcome, result.reason, (node.folder / "done").exists()) == (*SUCCESS, True)


async def test_the_output_of_the_work_is_that_of_the_run(node):
    assert (await node.run("echo first; ./work &")).output_tail == "first\nsaved\n"


@pytest.mark.parametrize(
    ("shell", "code", "reason"),
    [
        ("./work 3 &", 3, "exit code 3: work failed in the background"),
        ("(./work 3 &); until test -e done; do sleep 0.1; done; sleep 0.1", 3, "exit code 3: work failed in the"),
        ("./work 3 &\ncode=$?; wait; exit $code", 3, "exit code 3: work failed in the background"),
        ("sh -c './work; kill -SEGV $$' &", None, "killed by signal SIGSEGV: sh failed in the background"),
        ("./work 3 & exit 4", 4, "exit code 4"),
    ],
    ids=["after the command", "before its end", "an old import", "a crash", "the command's own failure comes first"],
)
async def test_a_failure_in_the_background_fails_the_run(node, shell, code, reason):
    result = await node.run(shell)
    assert (result.outcome, result.exit_code, result.reason[: len(reason)]) == (AttemptState.FAILED, code, reason)
    assert (node.folder / "done").exists()


async def test_the_jobs_codes_of_success_count_for_the_background_too(node):
    result = await node.run("./work 24 &", success_codes=(24,))
    assert (result.outcome, result.reason) == SUCCESS


@pytest.mark.parametrize(
    "shell",
    [
        "sleep 60 & ./work; kill $!",
        "sleep 60 & ./work; kill -9 $!",
        "sleep 60 & trap 'kill $!' EXIT; ./work",
        "sleep 60 & trap 'trap \"\" TERM; kill 0' EXIT; ./work",
        "(sleep 60 & echo $! > pid); ./work; kill -HUP $(cat pid)",
        "(trap 'sleep 0.3; exit 143' TERM; while :; do sleep 0.1; done) & ./work; kill $!",
        "(sleep 60 & sleep 1.2; ./work; kill -9 $!) &",
        "(yes &) | ./work",
    ],
)
async def test_a_helper_that_the_script_kills_is_no_failure(node, shell):
    result = await node.run(shell)
    assert (result.outcome, result.reason, (node.folder / "done").exists()) == (*SUCCESS, True)


@pytest.mark.parametrize("signum", [signal.SIGTERM, signal.SIGKILL])
async def test_the_wait_is_announced_and_work_that_somebody_else_kills_fails_the_run(node, waits, signum):
    key = node.launch(HELPER.format(""), kill_grace_ms=100)
    away = await node.process("away")
    await until(lambda: waits)
    send_signal(away, signum)
    result = await node.result(key)
    assert (waits, result.outcome) == (["sleep"], AttemptState.FAILED)
    assert result.reason == f"killed by signal {signum.name}: sleep failed in the background"


@pytest.mark.parametrize("start", ["setsid", "sleep 0.3 && exec setsid"])
async def test_a_daemon_lives_on(node, start):
    result = await node.run(f"({start} sh -c 'echo $$ > away; exec sleep 60') &")
    with killed_afterwards(await node.process("away")) as away:
        assert (result.outcome, result.reason, is_dead(away)) == (*SUCCESS, False)


async def test_a_daemon_that_fails_is_no_failure_of_the_run(node):
    result = await node.run("setsid -f ./work 3; until test -e done; do sleep 0.1; done; sleep 0.1")
    assert (result.outcome, result.reason) == SUCCESS


async def test_the_timeout_ends_the_work_and_the_daemons(node):
    key = node.launch(f"{HELPER.format('setsid')}; sleep 60 &", timeout_ms=1_500)
    away, result = await node.process("away"), await node.result(key)
    assert (result.outcome, result.reason, is_dead(away)) == (AttemptState.TIMED_OUT, "timed out after 1.5 s", True)


async def test_a_cancel_ends_the_work(node, waits):
    key = node.launch(HELPER.format(""))
    away = await node.process("away")
    await until(lambda: waits)
    node.supervisor.stop(*key, "enough")
    assert ((await node.result(key)).outcome, is_dead(away)) == (AttemptState.CANCELLED, True)


async def test_work_that_exceeds_memory_max_fails_the_run(node):
    shell = f"{sys.executable} -c 'import time; kept = b\"x\" * (200 << 20); time.sleep(60)' &"
    result = await node.run(CommandTask(shell=shell, memory_max_bytes=64 << 20))
    assert (result.outcome, result.reason) == (AttemptState.FAILED, "needed more than 64 MiB of memory (memory_max)")


@pytest.mark.parametrize("start", ["", "setsid"])
async def test_kill_ends_a_tunnel_and_a_daemon_with_the_command(node, start):
    shell = f"{HELPER.format(start)}; ./work"
    key = node.launch(CommandTask(shell=shell, cwd=str(node.folder), background=Background.KILL))
    away, result = await node.process("away"), await node.result(key)
    assert (result.outcome, result.reason, is_dead(away)) == (*SUCCESS, True)


async def test_keep_does_not_wait(node):
    os.mkfifo(node.folder / "go")
    result = await node.run(CommandTask(shell="cat go > got &", cwd=str(node.folder), background=Background.KEEP))
    assert (result.outcome, result.reason) == SUCCESS
    (node.folder / "go").write_text("on")
    await until(lambda: (node.folder / "got").read_text() == "on")


@pytest.mark.parametrize(
    ("line", "outcome"),
    [
        ("./work", AttemptState.SUCCEEDED),
        ("./work 3", AttemptState.FAILED),
        ("./work; sleep 60", AttemptState.TIMED_OUT),
    ],
)
async def test_a_python_job_waits_for_the_process_that_it_leaves(node, line, outcome):
    task = ClassTask("tests.execution.job_classes:LeavesProcess", cwd=str(node.folder))
    env = {f"PEERCRON_{name}": "1" for name in ("JOB", "RUN_ID", "ATTEMPT", "NODE", "FENCING_TOKEN", "TOKEN")}
    env |= {"PEERCRON_URL": "http://127.0.0.1:1", "PEERCRON_SLOT": "2026-12-01T10:00:00.000Z", "LINE": line}
    result = await node.run(task, env=env, timeout_ms=6_000 if outcome is AttemptState.TIMED_OUT else 0)
    assert (result.outcome, (node.folder / "done").exists()) == (outcome, True), result.reason
