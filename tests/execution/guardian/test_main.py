"""A guardian prepares its own process before it serves its node. These tests start no process."""

from __future__ import annotations

import gc
import os
import signal
import socket
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from peercron.execution import cgroups, death_signal
from peercron.execution.attempt_records import boot_id
from peercron.execution.cpu_time_slice import SHORT_NS
from peercron.execution.guardian import main as guardian_main
from peercron.execution.guardian.protocol import decode
from peercron.execution.shepherd.guardian_context import GuardianContext


class FakeLinux:
    """Takes the place of the module `linux`, and records the calls of its functions. Each function returns "7"."""

    def __init__(self) -> None:
        self.calls: list[tuple[object, ...]] = []

    def __getattr__(self, name: str) -> Any:
        def call(*arguments: object) -> str:
            self.calls.append((name, *arguments))
            return "7"

        return call


class FakeGuardian:
    """Takes the place of the guardian, and records how it was made."""

    made: tuple[socket.socket, GuardianContext]
    error: Exception | None = None

    def __init__(self, channel: socket.socket, context: GuardianContext, _folder: str) -> None:
        FakeGuardian.made = channel, context

    def run(self) -> None:
        if self.error is not None:
            raise self.error


class Start:
    """The arguments of a guardian, and what it does when it starts."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch, folder: Path) -> None:
        self.folder, self.linux = folder, FakeLinux()
        self.node, its = socket.socketpair()
        self.channel = its.detach()
        self.lock = os.open(folder / "lock", os.O_RDWR | os.O_CREAT)
        for descriptor in (self.channel, self.lock):
            os.set_inheritable(descriptor, True)
        monkeypatch.chdir(folder)
        monkeypatch.setattr(guardian_main, "linux", self.linux)
        monkeypatch.setattr(guardian_main, "Guardian", FakeGuardian)
        monkeypatch.setattr(guardian_main, "set_time_slice", self.linux.set_time_slice)
        monkeypatch.setattr(guardian_main, "remove_left_files", self.linux.remove_left_files)
        monkeypatch.setattr(signal, "signal", self.linux.signal)
        monkeypatch.setattr(cgroups, "prepare_parent", lambda: "/group")
        monkeypatch.setattr(death_signal, "is_supported", lambda: True)
        for name in ("collect", "freeze"):
            monkeypatch.setattr(gc, name, getattr(self.linux, name))

    def run(self) -> None:
        guardian_main.main(str(self.folder), self.channel, self.lock, 300)


@pytest.fixture
def start(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> Iterator[Start]:
    made = Start(monkeypatch, tmp_path)
    yield made
    made.node.close()
    FakeGuardian.made[0].close()
    os.close(made.lock)


def test_a_guardian_protects_its_process_before_it_serves_its_node(start: Start) -> None:
    start.run()
    assert start.linux.calls[-1][:2] == ("signal", signal.SIGTERM)
    assert start.linux.calls[:-1] == [
        *[("signal", signum, signal.SIG_IGN) for signum in (signal.SIGTERM, signal.SIGINT, signal.SIGHUP)],
        ("become_subreaper",),
        ("set_name", "peercron-guard"),
        ("set_oom_score", "-900"),
        ("remove_left_files", f"{start.folder}/attempts"),
        ("lock_memory",),
        ("set_time_slice", SHORT_NS),
        ("collect",),
        ("freeze",),
    ]
    assert os.getcwd() == "/"
    assert [os.get_inheritable(descriptor) for descriptor in (start.channel, start.lock)] == [False, False]
    assert os.pread(start.lock, 99, 0).startswith(f"{os.getpid()} ".encode())


def test_the_shepherds_get_the_context_of_their_guardian(start: Start) -> None:
    start.run()
    channel, context = FakeGuardian.made
    assert channel.fileno() == start.channel
    expected = GuardianContext(
        records=f"{start.folder}/attempts",
        outputs=f"{start.folder}/output",
        boot_id=boot_id(),
        lock=start.lock,
        lease=context.lease,
        oom_score="7",
        cgroups="/group",
        open_files=300,
        death_signals=True,
    )
    assert context == expected


def test_the_node_gets_the_traceback_of_an_internal_error(start: Start, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(FakeGuardian, "error", RuntimeError("odd"))
    with pytest.raises(SystemExit) as exited:
        start.run()
    assert exited.value.code == 1
    message = decode(start.node.recv(65_536))
    assert message["is"] == "log"
    assert message["text"].startswith("internal error: Traceback")
    assert message["text"].endswith("RuntimeError: odd\n")
