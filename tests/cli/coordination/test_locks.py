"""peercron lock: list, show, release, and commands that run under a lock."""

from __future__ import annotations

import json
import os
import signal
import subprocess
import sys
import threading
import time
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from peercron.cli import lock_watchdog
from peercron.cli.coordination import run_under_lock
from peercron.cli.coordination.locks import _owner
from peercron.client import Connection
from peercron.core.commands.leases import ExpireLease
from peercron.core.commands.locks import ReleaseLock
from peercron.formats.api.credentials import run_credential
from tests.cli.conftest import Shell
from tests.client.refused_addresses import REFUSING

#: A program that writes its environment as JSON to the file that its argument names.
DUMP_ENVIRONMENT = "import json, os, sys; json.dump(dict(os.environ), open(sys.argv[1], 'w'))"


def hold(shell: Shell, name: str = "reports/db", *more: str) -> int:
    return int(shell.ok("lock", "acquire", name, "--owner", "n1/7/main", *more))


def test_an_invalid_lock_name_is_refused(shell: Shell) -> None:
    wrong = shell("lock", "show", "a/b/c")
    assert (
        wrong.exit_code,
        "must be NAME or NAMESPACE/NAME, with one slash, got 'a/b/c'" in wrong.stderr,
    ) == (2, True)
    wrong = shell("lock", "show", "ops/a b")
    assert (wrong.exit_code, "name: must be ASCII letters, digits" in wrong.stderr) == (2, True)


@pytest.mark.parametrize(
    "words", ["lock show", "state get", "queue peek", "job show", "run show", "member drain", "event emit"]
)
def test_empty_names_are_refused(shell: Shell, words: str) -> None:
    wrong = shell(*words.split(), "")
    assert (wrong.exit_code, "the name must not be empty" in wrong.stderr) == (2, True)


def test_without_a_command_the_token_is_printed(shell: Shell) -> None:
    token = hold(shell)
    assert shell.json("lock", "show", "reports/db")["holders"][0]["token"] == token
    held = shell.json("lock", "acquire", "other")
    assert (held["lock"], held["expires_in"]) == ("default/other", 30.0)
    assert shell.ok("lock", "release", "reports/db", str(token)) == "reports/db is released\n"


def test_a_held_lock_and_a_stale_token_are_refused(shell: Shell) -> None:
    token = hold(shell)
    taken = shell("lock", "acquire", "reports/db")
    assert taken.exit_code == 124
    assert f"held by n1/7/main with token {token}" in taken.stderr
    waited = shell("lock", "acquire", "reports/db", "--wait", "50ms", "--", "true")
    assert (waited.exit_code, "waited 0.0" in waited.stderr) == (124, True)
    stale = shell("lock", "release", "reports/db", str(token + 1))
    assert (stale.exit_code, "does not hold" in stale.stderr) == (6, True)


@pytest.mark.parametrize("ttl", ["0s", "50ms", "367d"])
def test_the_ttl_of_a_lock_has_bounds(shell: Shell, ttl: str) -> None:
    wrong = shell("lock", "acquire", "reports/db", "--ttl", ttl, "--wait", "9s")
    assert wrong.exit_code == 2
    assert "ttl: must be 100 ms to 366 days" in wrong.stderr or "must be at most 366d, got 367d" in wrong.stderr


def test_a_wait_that_is_longer_than_a_node_accepts_is_repeated(shell: Shell, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(run_under_lock, "WAIT_S_MAX", 0.05)
    monkeypatch.setattr(run_under_lock, "PAUSE_S", 0.01)
    monkeypatch.setattr(run_under_lock.HeldLock, "_may_ask_again", _twice(run_under_lock.HeldLock._may_ask_again))
    hold(shell)
    waited = shell("lock", "acquire", "reports/db", "--wait", "1h", "--", "true")
    assert (waited.exit_code, "waited 0.0" in waited.stderr) == (124, True)


def _twice(may_ask_again: Any) -> Any:
    """Wrap `may_ask_again` so that it allows only two more requests. Otherwise the test would wait for an hour."""
    rounds = []

    def may_ask_twice(lock: run_under_lock.HeldLock, error: Exception, deadline_s: float) -> bool:
        rounds.append(may_ask_again(lock, error, deadline_s))
        assert rounds[-1], "another request must be allowed, because there is time left"
        return len(rounds) < 3

    return may_ask_twice


def test_list_and_show_name_the_holders(shell: Shell) -> None:
    hold(shell, "reports/db", "--shared")
    hold(shell, "slots", "--permits", "3")
    table = shell.ok("lock", "list").splitlines()
    assert table[0].split() == ["LOCK", "KIND", "HELD", "BY", "TOKEN", "WAITING"]
    assert table[1].split()[:4] == ["slots", "semaphore", "of", "3"]
    assert shell.ok("lock", "list", "reports", "-o", "name") == "reports/db\n"
    shown = shell.ok("lock", "show", "reports/db")
    assert "holder 1  n1/7/main, reads, token" in shown
    assert "kind  free" in shell.ok("lock", "show", "nobody")


@pytest.mark.processes
def test_a_command_runs_under_the_lock(shell: Shell, tmp_path: Path) -> None:
    dump = tmp_path / "environment"
    result = shell(
        "lock", "acquire", "reports/db", "--ttl", "5s", "--", sys.executable, "-c", DUMP_ENVIRONMENT, str(dump)
    )
    assert result.exit_code == 0, result.output
    seen = json.loads(dump.read_text())
    assert seen["PEERCRON_LOCK"] == "reports/db"
    assert seen["PEERCRON_FENCING_TOKEN"] == str(shell.node.state.last_token)
    assert shell.node.state.locks == {}, "the lock must be released"


@pytest.mark.processes
@pytest.mark.parametrize(
    ("command", "status"), [(["sh", "-c", "exit 7"], 7), (["sh", "-c", "kill -9 $$"], 137), (["/no/such"], 127)]
)
def test_the_exit_code_of_the_command_is_passed_on(shell: Shell, command: list[str], status: int) -> None:
    assert shell("lock", "acquire", "db", "--", *command).exit_code == status
    assert shell.node.state.locks == {}


@pytest.mark.processes
def test_the_lock_is_renewed_while_the_command_runs(shell: Shell) -> None:
    assert shell("lock", "acquire", "db", "--ttl", "1500ms", "--", "sleep", "2").exit_code == 0
    assert len(shell.node.renewed) >= 2
    assert set(shell.node.renewed) == {shell.node.state.last_token}


@pytest.mark.processes
def test_a_command_is_ended_when_its_lock_is_lost(shell: Shell, monkeypatch: pytest.MonkeyPatch) -> None:
    """The next renewal reports that the lock is lost. Then the command and all its children are ended."""
    renewed = shell.node.renew

    async def lost(lease: int, timeout_s: float) -> int:
        await shell.node.do(ExpireLease(lease))
        return await renewed(lease, timeout_s)

    monkeypatch.setattr(shell.node, "renew", lost)
    result = shell("lock", "acquire", "db", "--ttl", "600ms", "--", "sh", "-c", "trap '' TERM; sleep 60 & sleep 60")
    assert result.exit_code == 1
    assert "the lock default/db was lost" in result.stderr


def test_a_command_of_another_user_is_waited_for(
    monkeypatch: pytest.MonkeyPatch, capfd: pytest.CaptureFixture[str]
) -> None:
    """`peercron lock acquire` cannot end such a command, for example `sudo …`."""
    waited: list[float | None] = []

    def refuse(pid: int, number: int) -> None:
        raise PermissionError

    monkeypatch.setattr(os, "killpg", refuse)
    command: Any = SimpleNamespace(pid=0, wait=lambda timeout_s=None: waited.append(timeout_s))
    run_under_lock._end(command, 5.0, own_group=True)
    assert waited == [5.0, None]
    assert "cannot send SIGTERM: the command runs as another user" in capfd.readouterr().err


@pytest.mark.processes
def test_a_command_is_ended_in_time_if_its_lock_cannot_be_renewed(
    shell: Shell, monkeypatch: pytest.MonkeyPatch
) -> None:
    from peercron.errors import NoLeader

    async def silent(lease: int, timeout_s: float) -> int:
        raise NoLeader

    monkeypatch.setattr(shell.node, "renew", silent)
    result = shell("lock", "acquire", "db", "--ttl", "1s", "--", "sleep", "60")
    assert result.exit_code == 1
    assert "was lost" in result.stderr


#: A program that starts a command and its watchdog, as `peercron lock acquire` does. Then the program sends the
#: given signal to itself.
HOLDER = """
import os, signal, subprocess, sys, time
from peercron.cli import lock_watchdog
command = subprocess.Popen(["sh", "-c", sys.argv[2]], process_group=0, stdout=1)
words = [sys.executable, "-I", "-S", lock_watchdog.__file__, "1", "0.2"]
watch = subprocess.Popen(words, stdin=subprocess.PIPE, stdout=subprocess.DEVNULL, start_new_session=True, bufsize=0)
os.close(1)
watch.stdin.write(f"command {command.pid}\\ndeadline {lock_watchdog.now_s() + 0.6}\\n".encode())
os.kill(os.getpid(), getattr(signal, sys.argv[1]))
"""


@pytest.mark.processes
@pytest.mark.parametrize("how", ["SIGKILL", "SIGSTOP"])
@pytest.mark.parametrize("command", ["sleep 60", "trap '' TERM; sleep 60 & sleep 60; sleep 60"])
def test_the_watchdog_ends_the_command_when_its_holder_is_killed_or_hangs(how: str, command: str) -> None:
    """The command and its children share one end of a pipe, so a read from the other end waits until all have ended."""
    ours, theirs = os.pipe()
    holder_process = subprocess.Popen([sys.executable, "-c", HOLDER, how, command], stdout=theirs)
    os.close(theirs)
    began_s = time.monotonic()  # noqa: TID251 - real processes need real time
    assert os.read(ours, 1) == b""
    assert time.monotonic() - began_s < 20  # noqa: TID251
    holder_process.kill()
    holder_process.wait()
    os.close(ours)


def test_the_watchdog_sends_no_second_sigterm(monkeypatch: pytest.MonkeyPatch) -> None:
    signals: list[int] = []
    watchdog = lock_watchdog.Watchdog(1.0, group=True)
    monkeypatch.setattr(watchdog, "_kill", lambda _, number: signals.append(number))
    for line in ("command 1", "deadline 10.0"):
        watchdog.receive(line)
    watchdog.tick(9.4)
    assert (watchdog.wake_at_s, signals) == (9.5, [])
    watchdog.receive("ending")
    watchdog.tick(9.9)
    assert (watchdog.wake_at_s, signals, watchdog.done) == (10.0, [], False)
    watchdog.tick(10.0)
    assert (signals, watchdog.done) == ([signal.SIGKILL], True)


def test_the_watchdog_counts_the_time_in_which_the_host_is_suspended(monkeypatch: pytest.MonkeyPatch) -> None:
    clocks = {time.CLOCK_BOOTTIME: 1_000.0, time.CLOCK_MONOTONIC: 400.0}
    monkeypatch.setattr(time, "clock_gettime", clocks.__getitem__)
    watchdog = lock_watchdog.Watchdog(1.0, group=True)
    watchdog.receive("deadline 1010.0")
    assert lock_watchdog.now_s() < watchdog.kill_at_s
    clocks[time.CLOCK_BOOTTIME] += 3_600
    assert lock_watchdog.now_s() > watchdog.kill_at_s


@pytest.mark.processes
def test_a_command_that_the_watchdog_has_ended_counts_as_ended(shell: Shell, monkeypatch: pytest.MonkeyPatch) -> None:
    """The test simulates that `lock acquire` hangs until the watchdog has ended the command."""
    wait = subprocess.Popen.wait

    def pause(process: subprocess.Popen[bytes], timeout: float | None = None) -> int:
        status = wait(process, timeout)
        monkeypatch.setattr(run_under_lock.HeldLock, "left_s", -0.51 * run_under_lock.GRACE_S_MAX)
        return status

    monkeypatch.setattr(subprocess.Popen, "wait", pause)
    result = shell("lock", "acquire", "db", "--ttl", "10m", "--", "true")
    assert (result.exit_code, "was lost" in result.stderr) == (1, True)


def test_a_grant_that_arrives_after_its_end_starts_no_command(shell: Shell, monkeypatch: pytest.MonkeyPatch) -> None:
    """The node grants the lock, but its answer arrives late: the grant has expired, and another client has the lock."""
    real_request = Connection.request

    def late_request(connection: Connection, method: str, path: str, *args: Any, **more: Any) -> Any:
        answer = real_request(connection, method, path, *args, **more)
        token = answer.json["token"]
        shell.node_does(shell.node.do(ReleaseLock("default", "db", token)))
        monkeypatch.undo()
        threading.Event().wait(0.1)
        hold(shell, "db")
        return answer

    monkeypatch.setattr(Connection, "request", late_request)
    result = shell("lock", "acquire", "db", "--ttl", "100ms", "--", "echo", "started")
    assert (result.exit_code, "held by n1/7/main" in result.stderr) == (124, True)


@pytest.mark.processes
def test_a_lock_inside_a_run_belongs_to_the_run(shell: Shell, tmp_path: Path) -> None:
    """The lock ends with the attempt of the run.

    The command under the lock gets PEERCRON_ATTEMPT_TOKEN, so that it can take more locks for the same attempt.
    """
    dump, run, token = tmp_path / "environment", *_attempt(shell)
    secret = run_credential(shell.node.credential_key, shell.node.settings.cluster, run, token)
    environ = {"PEERCRON_RUN_ID": run, "PEERCRON_FENCING_TOKEN": str(token), "PEERCRON_TOKEN": secret}
    held: list[Any] = []
    before = run_under_lock.run_under_lock

    def seen(hold: Any, command: Any) -> int:
        held.extend(shell.node.state.lock_owners)
        return before(hold, command)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(run_under_lock, "run_under_lock", seen)
        shell.ok("lock", "acquire", "db", "--", sys.executable, "-c", DUMP_ENVIRONMENT, str(dump), **environ)
    assert held == [f"run {run}"]
    assert json.loads(dump.read_text())["PEERCRON_ATTEMPT_TOKEN"] == str(token)
    assert "PEERCRON_ATTEMPT_TOKEN" not in os.environ


def test_a_lock_inside_a_run_needs_the_token_of_the_attempt(shell: Shell) -> None:
    run, token = _attempt(shell)
    environ = {"PEERCRON_RUN_ID": run, "PEERCRON_FENCING_TOKEN": str(token), "PEERCRON_TOKEN": "another"}
    refused = shell("lock", "acquire", "db", "--", "true", **environ)
    assert "PEERCRON_TOKEN of this attempt" in refused.stderr
    assert shell.node.state.locks == {}


def test_inside_a_run_the_default_address_is_the_node_that_started_it(shell: Shell) -> None:
    """PEERCRON_URL has the address of the node. PEERCRON_ADDR, which the user sets, takes precedence."""
    assert shell("lock", "list", PEERCRON_ADDR="", PEERCRON_URL=shell.url).exit_code == 0
    assert shell("lock", "list", PEERCRON_URL=f"http://{REFUSING}").exit_code == 0


def _attempt(shell: Shell) -> tuple[str, int]:
    from peercron.core.commands.jobs import PutJob
    from peercron.core.commands.runs import RunJob
    from peercron.core.model.triggers import ManualTrigger
    from tests.core.builders import definition

    shell.node_does(shell.node.do(PutJob(definition(trigger=ManualTrigger()))))
    run_id = str(shell.node_does(shell.node.do(RunJob("default/job"))).value)
    return run_id, shell.node.state.runs[run_id].attempts[-1].token


@pytest.mark.processes
def test_the_exit_code_is_passed_on_even_if_the_lock_was_released_early(shell: Shell) -> None:
    """Another client releases the lock just before the command starts."""
    script = "import sys; sys.exit(3)"
    before = run_under_lock.run_under_lock

    def released(hold: Any, command: Any) -> int:
        shell.node_does(shell.node.do(ReleaseLock("default", "db", hold.token)))
        return before(hold, command)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(run_under_lock, "run_under_lock", released)
        assert shell("lock", "acquire", "db", "--", sys.executable, "-c", script).exit_code == 3


def test_a_run_that_is_the_owner_is_named_once() -> None:
    holder = {"owner": "run 7/1", "run": "7/1", "shared": False}
    assert _owner(holder) == "run 7/1, "
    assert _owner(holder | {"owner": "n1/7/main"}) == "n1/7/main, run 7/1, "
