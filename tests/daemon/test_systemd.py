"""The node sends systemd its state, and counts as started even without a quorum."""

from __future__ import annotations

import asyncio
import os
import socket
from collections.abc import Iterator
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from peercron.daemon import systemd
from peercron.daemon.systemd import SystemdReporter, notify, watchdog_s


def test_a_message_goes_to_the_socket_from_the_environment(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as receiver:
        receiver.bind(str(tmp_path / "s"))
        monkeypatch.setenv("NOTIFY_SOCKET", str(tmp_path / "s"))
        notify("READY=1")
        assert receiver.recv(100) == b"READY=1"


def test_a_message_goes_to_an_abstract_socket(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    name = f"peercron-test-{os.getpid()}"
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as receiver:
        receiver.bind(f"\0{name}")
        monkeypatch.setenv("NOTIFY_SOCKET", f"@{name}")
        notify("WATCHDOG=1")
        assert receiver.recv(100) == b"WATCHDOG=1"


@pytest.mark.parametrize("address", ["", "relative", "/nobody/listens/here"])
def test_without_a_receiver_nothing_happens(address: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("NOTIFY_SOCKET", address)
    notify("READY=1")


@pytest.mark.parametrize(
    ("microseconds", "pid", "expected"),
    [
        (None, None, None),
        ("4000000", None, 2.0),
        ("4000000", "ours", 2.0),
        ("4000000", "1", None),
        ("0", None, None),
        ("soon", None, None),
        ("4000000", "me", None),
    ],
)
def test_the_watchdog_interval_is_half_of_the_timeout_of_this_process(
    microseconds: str | None, pid: str | None, expected: float | None, monkeypatch: pytest.MonkeyPatch
) -> None:
    pid = str(os.getpid()) if pid == "ours" else pid
    for name, value in (("WATCHDOG_USEC", microseconds), ("WATCHDOG_PID", pid)):
        monkeypatch.delenv(name, raising=False)
        if value is not None:
            monkeypatch.setenv(name, value)
    assert watchdog_s() == expected


@pytest.fixture
def service_manager(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[socket.socket]:
    """The socket of systemd, which expects watchdog messages."""
    monkeypatch.setattr(systemd, "READY_CHECK_S", 0.0)
    monkeypatch.setenv("NOTIFY_SOCKET", str(tmp_path / "notify"))
    monkeypatch.setenv("WATCHDOG_USEC", "2000")
    monkeypatch.delenv("WATCHDOG_PID", raising=False)
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as receiver:
        receiver.bind(str(tmp_path / "notify"))
        receiver.setblocking(False)
        yield receiver


def api(*, ready: bool, alive: bool = True, leader: str | None = None, is_alone: bool = False) -> Any:
    checks = [("leader", ready, "")]
    return SimpleNamespace(
        name="a",
        term=3,
        leader=lambda: leader,
        ready=lambda: checks,
        alive=lambda: alive,
        is_only_member=lambda: is_alone,
    )


async def first_messages(reporter: SystemdReporter, receiver: socket.socket) -> list[str]:
    reporter.start()
    loop = asyncio.get_running_loop()
    async with asyncio.timeout(20):
        messages = [(await loop.sock_recv(receiver, 1_000)).decode() for _ in range(3)]
    reporter.stop()
    return messages


@pytest.mark.parametrize(
    ("node", "status"),
    [
        (api(ready=True, leader="b"), "STATUS=member a, leader b, term 3"),
        (api(ready=False), "STATUS=member a, no leader"),
        (None, "STATUS=is starting, or waits for its cluster"),
    ],
)
async def test_a_node_is_started_and_alive_with_and_without_a_quorum(
    node: Any, status: str, service_manager: socket.socket
) -> None:
    reporter = SystemdReporter()
    reporter.api = node
    sign_of_life = f"WATCHDOG=1\n{status}"
    assert await first_messages(reporter, service_manager) == [f"READY=1\n{status}", sign_of_life, sign_of_life]


@pytest.mark.parametrize("later", [api(ready=True), api(ready=True, alive=False, is_alone=True)])
async def test_the_only_member_is_watched_again_when_another_joins_or_it_halts(
    later: Any, service_manager: socket.socket
) -> None:
    reporter, loop = SystemdReporter(), asyncio.get_running_loop()
    reporter.api = api(ready=True, is_alone=True)
    reporter.start()
    async with asyncio.timeout(20):
        for timeout in (b"WATCHDOG_USEC=0\n", b"WATCHDOG_USEC=2000\n"):
            while not (await loop.sock_recv(service_manager, 1_000)).startswith(timeout):
                pass
            assert b"WATCHDOG_USEC" not in await loop.sock_recv(service_manager, 1_000) or reporter.api is later
            reporter.api = later
    reporter.stop()


async def test_a_node_whose_consensus_has_halted_sends_no_watchdog_message(service_manager: socket.socket) -> None:
    reporter = SystemdReporter()
    reporter.api = api(ready=False, alive=False)
    assert "WATCHDOG=1" not in "".join(await first_messages(reporter, service_manager))
