"""Runs the real guardian in manual time. The test acts as its node, its shepherds and the Linux kernel."""

from __future__ import annotations

import itertools
import json
import os
import signal
import socket
from collections import deque
from collections.abc import Iterable
from typing import Any

import pytest

from peercron.clock import ManualClock
from peercron.execution.guardian import attempt as attempts
from peercron.execution.guardian import guardian as guardians
from peercron.execution.guardian import orphans
from peercron.execution.guardian.process_limit import ProcessLimit
from peercron.execution.guardian.protocol import Launch, LineBuffer, decode, encode
from peercron.execution.guardian.shepherds import ShepherdProcess, Shepherds
from peercron.execution.host_processes import Process
from peercron.execution.lease import SharedLease
from peercron.execution.shepherd.guardian_context import GuardianContext
from tests.execution.selector_in_manual_time import BOOT_START_S, MONOTONIC_START_S, ManualTime

#: The time that the guardian's wall clock shows.
WALL_MS = 5_000
#: The report of a shepherd whose command has succeeded.
SUCCESS: dict[str, Any] = {
    "status": 0,
    "ended_at": 0.0,
    "why": "",
    "absent": False,
    "failure": "",
    "code": None,
    "output_tail": "done",
    "output_lost": "",
    "never_started": False,
    "result": "",
    "result_dropped": "",
    "cpu_ms": 0,
    "peak_bytes": 0,
    "started_ms": None,
    "idle": True,
}


def launch(key: str, **given: Any) -> Launch:
    """Describe an attempt for the guardian. The instants in `until` are seconds since the start of the test."""
    fields: dict[str, Any] = {
        "key": key,
        "argv": ["true"],
        "shell": "",
        "env": [],
        "cwd": "",
        "user": "",
        "variables": {},
        "timeout_s": 0,
        "grace_s": 5,
        "keep": False,
        "worker": False,
        "work": "",
        "until": [],
        "held": False,
        "processes": 100,
    }
    fields |= given
    fields["until"] = [MONOTONIC_START_S + instant_s for instant_s in fields["until"]]
    return Launch(**fields)  # type: ignore[typeddict-item]


class _Shepherds(Shepherds):
    """Shepherds that are not forked. Their pids are 1, 2, 3 and so on."""

    def __init__(self, context: GuardianContext, ends: dict[int, socket.socket], made: list[socket.socket]) -> None:
        super().__init__(context)
        self._ends, self._made = ends, made
        self._pids = itertools.count(1)
        self.fork_error: OSError | None = None

    def _fork(self, launch: Launch) -> ShepherdProcess:
        if self.fork_error is not None:
            raise self.fork_error
        own, its = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        for end in (own, its):
            end.setblocking(False)
        own.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 1 << 20)  # as on a host with a large net.core.wmem_default
        pid = next(self._pids)
        self._ends[pid] = its
        self._made += (own, its)
        return ShepherdProcess(pid, own)


class GuardianInManualTime:
    """The guardian, and a log of everything that it does: (second, receiver, message).

    A receiver is "node", the pid of a shepherd, or "kernel" for signals. All times are seconds since the start.
    """

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.time = ManualTime(monkeypatch, self._collect)
        self.log: list[tuple[float, object, Any]] = []
        #: The processes of the host. A process that gets KILL is removed, unless it is in `unkillable`.
        self.processes: dict[int, Process] = {}
        self.unkillable: set[int] = set()
        self.task_count = 0
        self._exited: deque[tuple[int, int]] = deque()
        #: Pid of each shepherd -> its socket to the guardian.
        self.sockets: dict[int, socket.socket] = {}
        self._made: list[socket.socket] = []
        self._lines = LineBuffer()
        self._pipe = os.pipe2(os.O_NONBLOCK)
        guardians_end, self._node = socket.socketpair()
        self._node.setblocking(False)
        self._node.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 1 << 20)
        monkeypatch.setattr(guardians, "child_exit_pipe", lambda: self._pipe[0])
        monkeypatch.setattr(os, "waitpid", self._wait_for_child)
        monkeypatch.setattr(os, "kill", lambda pid, signum: self._signal("kill", [pid], signum))
        monkeypatch.setattr(attempts, "SystemClock", lambda: ManualClock(wall_ms=WALL_MS))
        for module in (guardians, orphans):
            monkeypatch.setattr(module, "process_table", lambda: dict(self.processes))
            monkeypatch.setattr(module, "send_signal_to_all", self._signal_all)
        monkeypatch.setattr(guardians, "kill_descendants", lambda pid: self._record("kernel", ("kill below", pid)))
        context = GuardianContext("", "", "", -1, SharedLease(), None)
        self.shepherds = _Shepherds(context, self.sockets, self._made)
        monkeypatch.setattr(guardians, "Shepherds", lambda _: self.shepherds)
        self.guardian = guardians.Guardian(guardians_end, context)
        self.guardian._process_limit = ProcessLimit(lambda: self.task_count, lambda: dict(self.processes))
        self._made += (guardians_end, self._node)

    def send(self, at_s: float, do: str, **fields: Any) -> None:
        """Let the node send a message."""
        line = encode({"do": do, **fields})

        def send() -> None:
            assert self._node.send(line) == len(line)

        self.time.at(at_s, send)

    def lease(self, at_s: float, stop_s: float, kill_s: float) -> None:
        """Let the node send a lease."""
        self.send(at_s, "lease", stop_at=MONOTONIC_START_S + stop_s, kill_at=MONOTONIC_START_S + kill_s)

    def launch(self, at_s: float, key: str, **given: Any) -> None:
        """Let the node launch an attempt."""
        self.send(at_s, "launch", launch=launch(key, **given))

    def report(self, at_s: float, shepherd: int, **fields: Any) -> None:
        """Let a shepherd send a message. `ended_at` is in seconds since the start of the test."""
        if "ended_at" in fields:
            fields["ended_at"] += BOOT_START_S
        self.time.at(at_s, lambda: self.sockets[shepherd].send(json.dumps(fields).encode()))

    def hang_up(self, at_s: float, shepherd: int) -> None:
        """Let a shepherd close its socket."""

        def close() -> None:
            self.sockets[shepherd].close()

        self.time.at(at_s, close)

    def exit(self, at_s: float, shepherd: int, status: int = 0) -> None:
        """Let a shepherd exit, or any other child of the guardian."""

        def exit_() -> None:
            if shepherd in self.sockets:
                self.sockets.pop(shepherd).close()
            self._exited.append((shepherd, status))
            os.write(self._pipe[1], b"!")

        self.time.at(at_s, exit_)

    def lose_node(self, at_s: float) -> None:
        """Let the node die."""
        self.time.at(at_s, self._node.close)

    def run(self, seconds: float) -> bool:
        """Run the guardian. Returns whether it has exited."""
        return self.time.run(self.guardian.run, seconds)

    def log_of(self, receiver: object) -> list[tuple[float, Any]]:
        """Return the messages that one receiver got, each as (time in seconds, message)."""
        return [(when_s, message) for when_s, who, message in self.log if who == receiver]

    def results(self) -> list[tuple[float, str, str, str]]:
        """Return (time in seconds, key, outcome, reason) of each attempt whose end was reported."""
        ended = [(when_s, each) for when_s, each in self.log_of("node") if each["is"] == "ended"]
        return [(when_s, each["key"], each["outcome"], each["reason"]) for when_s, each in ended]

    def close(self) -> None:
        for each in self._made:
            each.close()
        for descriptor in self._pipe:
            os.close(descriptor)
        self.guardian._selector.close()

    def _record(self, receiver: object, message: object) -> None:
        self.log.append((round(self.time.now_s, 2), receiver, message))

    def _collect(self) -> None:
        while data := _read(self._node):
            for line in self._lines.feed(data):
                self._record("node", decode(line))
        for pid, end in self.sockets.items():
            while data := _read(end):
                message = json.loads(data)
                if "kill_at" in message:
                    message["kill_at"] -= BOOT_START_S
                self._record(pid, message)
            if data == b"" and end.fileno() >= 0:
                end.close()
                self._record(pid, "closed")

    def _wait_for_child(self, _pid: int, _options: int) -> tuple[int, int]:
        return self._exited.popleft() if self._exited else (0, 0)

    def _signal_all(self, processes: Iterable[Process], signum: int) -> None:
        if pids := [process.pid for process in processes]:
            self._signal("kill", pids, signum)

    def _signal(self, what: str, pids: list[int], signum: int) -> None:
        assert signum == signal.SIGKILL, "TERM is sent by the shepherds"
        self._record("kernel", (what, *pids))
        for pid in pids:
            if pid not in self.unkillable:
                self.processes.pop(pid, None)


def _read(end: socket.socket) -> bytes | None:
    """Return the bytes that have arrived, None if there are none yet, or b"" if the guardian has closed the socket."""
    try:
        return end.recv(65_536) if end.fileno() >= 0 else None
    except (BlockingIOError, ConnectionResetError):
        return None
