"""The times at which a node pings its guardian or starts a new one. The clock and the guardians are fakes."""

from __future__ import annotations

import asyncio
import errno
import os
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from peercron.errors import DataDirError, DiskFull
from peercron.execution.constants import (
    LEFTOVER_KILL_S,
    PING_S,
    PINGS_UNANSWERED_MAX,
    RESTART_RESET_S,
    RESTART_S_MAX,
    RESTART_S_MIN,
)
from peercron.execution.guardian_client import restart as guardian_restart
from peercron.execution.guardian_client.restart import GuardianNotStarted, GuardianRestarter
from peercron.execution.interfaces import ExecutionConfig
from tests.manual_time_loop import call_at_once, run_in_manual_time

#: A guardian that gets a message at second 0 and never answers is killed at this second.
KILLED_S = (PINGS_UNANSWERED_MAX + 1) * PING_S


class FakeProcess:
    """A guardian process. It ends when it is killed, or when a test calls `exit`."""

    def __init__(self, pid: int, log: Callable[[object], None], on_exit: Callable[[], None]) -> None:
        self.pid, self._log, self._on_exit = pid, log, on_exit
        self.disconnected = asyncio.Event()
        self.was_reaped = False

    def send(self, message: dict[str, Any]) -> None:
        self._log(message)

    async def kill(self) -> None:
        self._log("kill")
        self.exit()

    async def wait(self) -> None:
        await self.disconnected.wait()
        self.was_reaped = True

    def exit(self) -> None:
        if not self.disconnected.is_set():
            self.disconnected.set()
            self._on_exit()


class Node:
    """A restarter, and a log of everything that it does: (second, what)."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch, folder: Path) -> None:
        self.log: list[tuple[float, object]] = []
        self.guardians: list[FakeProcess] = []
        #: The errors that the next starts of a guardian raise.
        self.errors: list[Exception] = []
        #: How long the start of a guardian takes.
        self.start_s = 0.0
        self.is_needed = True
        self.on_message: Callable[[dict[str, Any]], None] = lambda _: None
        monkeypatch.setattr(asyncio, "to_thread", call_at_once)
        monkeypatch.setattr(guardian_restart, "claim_guardian_lock", lambda _: os.open("/dev/null", os.O_RDONLY))
        monkeypatch.setattr(guardian_restart.GuardianProcess, "start", self._start)
        self.restarter = GuardianRestarter(
            ExecutionConfig(folder, "a"),
            on_message=lambda message: self.note(message["is"]),
            on_dead=lambda _: self.note("dead"),
            on_ready=lambda: self.note("ready"),
            is_needed=lambda: self.is_needed,
        )

    def note(self, what: object) -> None:
        self.log.append((round(asyncio.get_running_loop().time(), 2), what))

    async def _start(self, _config: Any, _folder: Path, lock: int, on_message: Any, on_exit: Any) -> FakeProcess:
        os.close(lock)
        if self.errors:
            raise self.errors.pop(0)
        if self.start_s:
            await asyncio.sleep(self.start_s)
        self.on_message = on_message
        self.guardians.append(FakeProcess(len(self.guardians) + 1, self.note, on_exit))
        return self.guardians[-1]


@pytest.fixture
def node(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> Node:
    return Node(monkeypatch, tmp_path / "new" / "data")


def test_a_guardian_that_does_not_answer_is_replaced(node: Node) -> None:
    async def test() -> None:
        await node.restarter.start()
        for _ in range(2):
            assert node.restarter.send({"do": "launch"})
        await asyncio.sleep(KILLED_S + 0.01)
        assert not node.restarter.send({"do": "launch"}), "there is no guardian now"
        await asyncio.sleep(1)
        node.restarter.send({"do": "launch"})
        await asyncio.sleep(KILLED_S - 0.01)
        assert node.restarter.guardian_pid == 2, "the new guardian gets the full time to answer"
        await node.restarter.close(0)

    run_in_manual_time(test())
    pings = [(n * PING_S, {"do": "ping"}) for n in range(1, PINGS_UNANSWERED_MAX + 1)]
    assert node.log[: len(pings) + 5] == [
        (0.0, {"do": "launch"}),
        (0.0, {"do": "launch"}),
        *pings,
        (KILLED_S, "kill"),
        (KILLED_S, "dead"),
        (KILLED_S + RESTART_S_MIN, "ready"),
    ]


def test_a_guardian_that_answers_stays_and_an_idle_one_gets_no_pings(node: Node) -> None:
    async def test() -> None:
        await node.restarter.start()
        node.restarter.send({"do": "launch"})
        await asyncio.sleep(PING_S / 2)
        for _ in range(3):
            await asyncio.sleep(PINGS_UNANSWERED_MAX * PING_S)  # each answer comes just in time
            node.on_message({"is": "alive"})
        node.on_message({"is": "ended"})
        node.is_needed = False
        pings = len(node.log)
        await asyncio.sleep(10 * KILLED_S)
        assert len(node.log) == pings
        node.is_needed = True
        node.restarter.send({"do": "launch"})
        await asyncio.sleep(PING_S)
        assert node.log[pings:] == [(node.log[-1][0] - PING_S, {"do": "launch"}), (node.log[-1][0], {"do": "ping"})]
        node.is_needed = False
        await node.restarter.close(0)

    run_in_manual_time(test())
    whats = [what for _, what in node.log]
    assert whats.count("kill") == 1, "only `close` kills the guardian"
    assert (whats.count("ended"), whats.count("alive")) == (1, 0)


def test_the_start_of_a_new_guardian_is_tried_again(node: Node, caplog: pytest.LogCaptureFixture) -> None:
    async def test() -> None:
        await node.restarter.start()
        node.errors = [OSError("no memory"), TimeoutError(), DataDirError("in use")]
        node.guardians[0].exit()
        await asyncio.sleep(10 * RESTART_S_MAX)
        await node.restarter.close(0)

    run_in_manual_time(test())
    assert node.log[:2] == [(0.0, "dead"), (RESTART_S_MIN + 3 * RESTART_S_MAX, "ready")]
    assert caplog.text.count("trying again") == 3


def test_a_dead_guardian_is_reported_when_its_processes_are_dead_too(
    node: Node, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    def claim(_: Path) -> int:
        node.note("no processes are left")
        return os.open("/dev/null", os.O_RDONLY)

    async def test() -> None:
        await node.restarter.start()
        open_files = os.listdir("/proc/self/fd")
        node.restarter.send({"do": "launch"})
        node.start_s = 2 * PING_S
        node.guardians[0].exit()
        await asyncio.sleep(3 * PING_S)
        assert (os.listdir("/proc/self/fd"), node.guardians[0].was_reaped) == (open_files, True)
        await node.restarter.close(0)

    monkeypatch.setattr(guardian_restart, "claim_guardian_lock", claim)
    run_in_manual_time(test())
    none_left = "no processes are left"
    assert [what for _, what in node.log][:6] == [none_left, {"do": "launch"}, none_left, "dead", none_left, "ready"]
    assert len(caplog.records) == 1, "only the death is an error, not the pings that a dead guardian cannot get"


def test_close_also_ends_a_guardian_that_is_just_starting(node: Node) -> None:
    async def test() -> None:
        await node.restarter.start()
        node.start_s = 2.0
        node.guardians[0].exit()
        await asyncio.sleep(1)
        await node.restarter.close(0.0)
        ended = len(node.log)
        await asyncio.sleep(60)
        assert (len(node.log), node.restarter.guardian_pid) == (ended, None)

    run_in_manual_time(test())
    assert [what for _, what in node.log].count("kill") == 1


def test_a_node_can_be_closed_before_its_start_and_twice(node: Node) -> None:
    async def test() -> None:
        await node.restarter.close(7.0)
        assert node.log == []
        await node.restarter.start()
        await node.restarter.close(7.0)
        ended = list(node.log)
        await node.restarter.close(7.0)
        assert node.log == ended

    run_in_manual_time(test())


def test_two_nodes_cannot_use_one_data_directory(node: Node, monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    async def test() -> None:
        await node.restarter.start()
        other = Node(monkeypatch, tmp_path / "new" / "data")
        open_files = os.listdir("/proc/self/fd")
        for _ in range(2):
            with pytest.raises(DataDirError, match=rf"data: another node, process {os.getpid()}, uses this directory$"):
                await other.restarter.start()
        assert (tmp_path / "new" / "data" / "execution.lock").stat().st_mode & 0o777 == 0o600
        assert (os.listdir("/proc/self/fd"), other.guardians) == (open_files, [])
        await node.restarter.close(0)

    monkeypatch.setattr(guardian_restart, "NODE_LOCK_WAIT_S", 0)
    run_in_manual_time(test())


def test_a_data_directory_that_cannot_be_written_is_named(node: Node, tmp_path: Path) -> None:
    (tmp_path / "new").write_text("a file")
    with pytest.raises(DataDirError, match=rf"^{tmp_path}/new/data: Not a directory: {tmp_path}/new/data"):
        run_in_manual_time(node.restarter.start())


def test_a_start_without_space_on_the_disk_says_so(node: Node, monkeypatch: pytest.MonkeyPatch) -> None:
    def fail(path: Path, **_: object) -> None:
        raise OSError(errno.ENOSPC, "No space left on device", str(path))

    monkeypatch.setattr(Path, "mkdir", fail)
    with pytest.raises(DiskFull):
        run_in_manual_time(node.restarter.start())


@pytest.mark.parametrize(
    "error", [asyncio.CancelledError(), OSError(errno.ENOSPC, "No space left"), DiskFull("the disk is full")]
)
def test_a_start_that_was_cancelled_or_found_a_full_disk_says_so(node: Node, error: Any) -> None:
    async def test() -> None:
        node.errors = [error]
        open_files = os.listdir("/proc/self/fd")
        with pytest.raises(type(error)) as raised:
            await node.restarter.start()
        assert raised.value is error
        assert os.listdir("/proc/self/fd") == open_files

    run_in_manual_time(test())


def test_messages_for_people_are_logged(node: Node, caplog: pytest.LogCaptureFixture) -> None:
    async def test() -> None:
        await node.restarter.start()
        node.on_message({"is": "log", "text": "odd"})
        await node.restarter.close(0)

    run_in_manual_time(test())
    assert "guardian: odd" in caplog.text
    assert (0.0, "log") not in node.log


def test_the_pause_before_a_new_guardian_grows_while_guardians_die_soon(node: Node) -> None:
    async def test() -> None:
        await node.restarter.start()
        for _ in range(14):
            node.guardians[-1].exit()
            await asyncio.sleep(RESTART_S_MAX + 0.5)
        await asyncio.sleep(RESTART_RESET_S)
        node.guardians[-1].exit()
        await asyncio.sleep(1)
        await node.restarter.close(0)

    run_in_manual_time(test())
    deaths_s, starts_s = ([when_s for when_s, each in node.log if each == what] for what in ("dead", "ready"))
    pauses_s = [start_s - death_s for death_s, start_s in zip(deaths_s, starts_s, strict=False)]
    growing = [min(RESTART_S_MIN * 2**n, RESTART_S_MAX) for n in range(14)]
    assert pauses_s == pytest.approx([*growing, RESTART_S_MIN])


def test_close_gives_attempts_their_grace_period_and_then_kills(node: Node, caplog: pytest.LogCaptureFixture) -> None:
    async def test() -> None:
        await node.restarter.start()
        await node.restarter.close(7.0)
        assert node.restarter.guardian_pid is None

    run_in_manual_time(test())
    end_s = 7.0 + LEFTOVER_KILL_S
    close = {"do": "close", "reason": "the node was stopped", "grace_s": 7.0}
    assert node.log == [(0.0, close), (end_s, "kill"), (end_s, "dead")]
    assert caplog.text == ""


def test_close_does_not_wait_for_a_replacement(node: Node) -> None:
    async def test() -> None:
        await node.restarter.start()
        node.errors = [OSError("no memory")] * 99
        node.guardians[0].exit()
        await asyncio.sleep(1)
        await node.restarter.close(7.0)
        assert asyncio.get_running_loop().time() == 1.0

    run_in_manual_time(test())
    assert node.log == [(0.0, "dead"), (1.0, "dead")]


def test_a_start_that_fails_can_be_repeated(node: Node) -> None:
    """A failed start must not leave the data directory locked."""

    async def test() -> None:
        node.errors = [OSError(errno.ENOMEM, "no memory"), OSError("no guardian"), TimeoutError()]
        node.errors.append(DataDirError("process 7 cannot be killed"))
        for reason in ("jobs: no memory", "jobs: no guardian", "no answer in time", "process 7 cannot be killed"):
            with pytest.raises(GuardianNotStarted, match=f"{reason}$"):
                await node.restarter.start()
        await node.restarter.close(0)
        assert node.log == []
        for _ in range(2):
            await node.restarter.start()
            await node.restarter.close(0)

    run_in_manual_time(test())
    assert len(node.guardians) == 2


def test_only_the_node_can_read_its_folders_and_they_name_its_process(node: Node, tmp_path: Path) -> None:
    data = tmp_path / "new" / "data"

    async def test() -> None:
        data.mkdir(parents=True)
        (data / "execution.lock").write_text("a longer text of an earlier node\n")
        await node.restarter.start()
        assert (data / "execution.lock").read_text() == f"{os.getpid()}\n"
        assert [(data / name).stat().st_mode & 0o777 for name in ("attempts", "output")] == [0o700, 0o700]
        await node.restarter.close(0)

    run_in_manual_time(test())
