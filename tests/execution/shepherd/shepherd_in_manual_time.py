"""A real shepherd in manual time, without processes: the test plays its guardian, its command and the kernel."""

from __future__ import annotations

import json
import os
import signal
import socket
from collections import deque
from collections.abc import Iterable
from pathlib import Path
from typing import Any, NamedTuple

import pytest

from peercron.clock import ManualClock
from peercron.execution import host_processes, termination
from peercron.execution.guardian.protocol import Launch
from peercron.execution.host_processes import Process
from peercron.execution.lease import SharedLease
from peercron.execution.shepherd import command_process, served_attempt
from peercron.execution.shepherd import shepherd as shepherds
from peercron.execution.shepherd.guardian_context import GuardianContext
from peercron.execution.shepherd.shepherd import Shepherd, ShepherdContext
from peercron.execution.shepherd.spawn import CannotSpawn
from tests.execution.selector_in_manual_time import BOOT_START_S, ManualTime

#: The wall clock of the shepherd.
WALL_MS = 5_000
#: Pid of the command.
COMMAND = 7


class Usage(NamedTuple):
    """The resource usage that the kernel reports for an exited process: 1.5 s of processor time and 2 KiB of memory."""

    ru_utime: float = 1.0
    ru_stime: float = 0.5
    ru_maxrss: int = 2


class FakeDeathSignal:
    """Takes the place of a DeathSignal, and records the process groups that it protects."""

    def __init__(self) -> None:
        self.protected: list[int] = []

    def protect(self, group: int) -> None:
        self.protected.append(group)


class ShepherdInManualTime:
    """The shepherd of one attempt, and a log of everything that it does: (second, receiver, message).

    A receiver is "guardian", "worker", or "kernel" for signals. All times are seconds since the start.
    """

    def __init__(self, monkeypatch: pytest.MonkeyPatch, folder: Path, launch: Launch) -> None:
        self.time = ManualTime(monkeypatch, self._collect)
        self.log: list[tuple[float, str, Any]] = []
        self.folder = folder
        #: Names of the living processes below the shepherd, by pid. The command is not among them.
        self.left: dict[int, str] = {}
        #: The processes that have left the command's session.
        self.daemons: set[int] = set()
        self._names: dict[int, str] = {}
        self.can_spawn = True
        #: Environment variables of the spawned command. The key "mark" has the mark by which its processes are found.
        self.spawned: dict[str, str] = {}
        self.death_signal = FakeDeathSignal()
        self.kept_background = 0
        self._children = {COMMAND}
        self._exited: deque[tuple[int, int]] = deque()
        #: (read end, write end) of each pipe that the shepherd has made.
        self._pipes: list[tuple[int, int]] = []
        #: The pipe ends that the command has. -1: not open. The command waits on `go`, and writes to `output` and
        #: `error`.
        self.go = self.output = self.error = -1
        self.worker: socket.socket | None = None
        self._workers_peer: socket.socket | None = None
        self._exit_pipe = os.pipe2(os.O_NONBLOCK)
        own, self._guardian = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        self._guardian.setblocking(False)
        for name in ("attempts", "output"):
            (folder / name).mkdir()
        self.lease = SharedLease()
        self.lease.set(stop_at=BOOT_START_S + 60, kill_at=BOOT_START_S + 70)
        context = GuardianContext(str(folder / "attempts"), str(folder / "output"), "boot", -1, self.lease, None)
        death_signal: Any = self.death_signal
        self.shepherd = Shepherd(launch, own, ShepherdContext(context, (1, 2), self._exit_pipe[0], death_signal))
        self._own = own
        self._patch(monkeypatch)

    def _patch(self, monkeypatch: pytest.MonkeyPatch) -> None:
        make_pipe, make_pair = os.pipe2, socket.socketpair

        def pipe2(flags: int) -> tuple[int, int]:
            self._pipes.append(make_pipe(flags))
            return self._pipes[-1]

        def socketpair() -> tuple[socket.socket, socket.socket]:
            self._workers_peer, its = make_pair()
            self.worker = its.dup()
            self.worker.setblocking(False)
            return self._workers_peer, its

        monkeypatch.setattr(os, "pipe2", pipe2)
        monkeypatch.setattr(socket, "socketpair", socketpair)
        monkeypatch.setattr(os, "fork", self._fork)
        monkeypatch.setattr(os, "wait4", self._wait_for_child)
        monkeypatch.setattr(command_process, "spawn_command", self._spawn)
        monkeypatch.setattr(served_attempt, "SystemClock", lambda: ManualClock(wall_ms=WALL_MS))
        monkeypatch.setattr(shepherds, "stay_with_background", self._stay)
        monkeypatch.setattr(shepherds, "cpu_ms_of", lambda _: 400.0)
        monkeypatch.setattr(host_processes, "find_process", lambda pid: Process(pid, 1, 3, alive=True))
        monkeypatch.setattr(host_processes, "descendants", lambda _: _processes(self.left))
        monkeypatch.setattr(termination, "descendants", lambda _: _processes({*self._children, *self.left}))
        monkeypatch.setattr(termination, "is_running", lambda process: process.pid in {*self._children, *self.left})
        monkeypatch.setattr(termination, "catches", lambda *_: False)
        monkeypatch.setattr(host_processes, "name_of", lambda process: (self._names | self.left)[process.pid])
        monkeypatch.setattr(host_processes, "exited_child", self._exited_child)
        monkeypatch.setattr(host_processes, "session_of", lambda pid: 1 if pid in self.daemons else COMMAND)
        monkeypatch.setattr(termination, "send_signal_to_all", self._signal_all)
        monkeypatch.setattr(termination, "kill_descendants", lambda _: self._record("kernel", signal.SIGKILL))

    def write(self, at_s: float, data: bytes) -> None:
        """Let the command write output."""
        self.time.at(at_s, lambda: os.write(self.output, data))

    def exit(self, at_s: float, status: int = 0, pid: int = COMMAND) -> None:
        """Let a process below the shepherd exit. `pid`: the command, or a process in `self.left`."""

        def exit_() -> None:
            self._children.discard(pid)
            self._names[pid] = self.left.pop(pid, "")
            self._exited.append((pid, status))
            if not self._children and not self.left:
                self.close_pipes()
            os.write(self._exit_pipe[1], b"!")

        self.time.at(at_s, exit_)

    def tell(self, at_s: float, **message: Any) -> None:
        """Let the guardian send a message. `kill_at` is in seconds since the start."""
        if "kill_at" in message:
            message["kill_at"] += BOOT_START_S
        self.time.at(at_s, lambda: self._guardian.send(json.dumps(message).encode()))

    def lose_guardian(self, at_s: float) -> None:
        self.time.at(at_s, self._guardian.close)

    def report_exec(self, at_s: float, *error: object) -> None:
        """Let the forked child become the command, or report the error that prevents it."""

        def report() -> None:
            if error:
                os.write(self.error, json.dumps(error).encode())
            os.close(self.error)
            self.error = -1

        self.time.at(at_s, report)

    def answer(self, at_s: float, *messages: dict[str, Any]) -> None:
        """Let the worker send messages."""

        def send() -> None:
            assert self.worker is not None
            self.worker.sendall(b"".join(json.dumps(message).encode() + b"\n" for message in messages))

        self.time.at(at_s, send)

    def run(self, seconds: float = 1_000.0) -> dict[str, Any]:
        """Run the shepherd until it has reported, and return its report. `ended_at` is in seconds since the start."""
        returned: list[bool] = []
        assert self.time.run(lambda: returned.append(self.shepherd.run()), seconds), f"still running: {self.log}"
        report: dict[str, Any] = self.log_of("guardian")[-1][1]
        assert returned == [report["idle"]], "the guardian must know whether the process waits for another attempt"
        return report | {"ended_at": report["ended_at"] - BOOT_START_S}

    def log_of(self, receiver: str) -> list[tuple[float, Any]]:
        return [(when_s, message) for when_s, who, message in self.log if who == receiver]

    def close(self) -> None:
        self.close_pipes()
        for end in (self._own, self._guardian, self.worker, self._workers_peer):
            if end is not None:
                end.close()
        for descriptor in self._exit_pipe:
            os.close(descriptor)

    def close_pipes(self) -> None:
        """Close the pipes of the command, as the kernel does when the last process of the command exits."""
        for descriptor in (self.go, self.output, self.error):
            if descriptor >= 0:
                os.close(descriptor)
        self.go = self.output = self.error = -1

    def _record(self, receiver: str, message: object) -> None:
        self.log.append((round(self.time.now_s, 2), receiver, message))

    def _collect(self) -> None:
        for receiver, end in (("guardian", self._guardian), ("worker", self.worker)):
            while data := _read(end):
                self._record(receiver, json.loads(data))

    def _spawn(
        self, launch: Launch, *, mark: str, outputs: tuple[int, int], death_signal: object, oom_score: str | None
    ) -> int:
        if not self.can_spawn:
            raise CannotSpawn
        assert (death_signal, oom_score) == (self.death_signal, None)
        self.spawned = launch["variables"] | {"mark": mark}
        self.output = os.dup(outputs[0])
        return COMMAND

    def _fork(self) -> int:
        (go, _), (_, output), (_, error) = self._pipes[-3:]
        self.go, self.output, self.error = os.dup(go), os.dup(output), os.dup(error)
        os.set_blocking(self.go, False)
        return COMMAND

    def _exited_child(self) -> int:
        if not (self._exited or self._children or self.left):
            raise ChildProcessError
        return self._exited[0][0] if self._exited else 0

    def _wait_for_child(self, _pid: int, _options: int) -> tuple[int, int, Usage]:
        return (*self._exited.popleft(), Usage())

    def _signal_all(self, processes: Iterable[Process], signum: int) -> None:
        if processes:
            self._record("kernel", signum)

    def _stay(self, output: int) -> None:
        assert output == self.shepherd._command.output_pipes.read_ends[0]
        self.kept_background += 1


def _processes(pids: Iterable[int]) -> list[Process]:
    return [Process(pid, 1, 1, alive=True) for pid in pids]


def _read(end: socket.socket | None) -> bytes | None:
    try:
        return end.recv(1 << 20) if end is not None and end.fileno() >= 0 else None
    except (BlockingIOError, ConnectionResetError):
        return None
