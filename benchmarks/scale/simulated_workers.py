"""A process with many workers, for `worker_fleet.py`. Each is a real `Worker` with its own TLS connection.

    python -m benchmarks.scale.simulated_workers FIRST_NUMBER COUNT URL,URL,URL CACERT TOKEN_FILE

They write no file and start no process: an attempt lives until it is stopped, or ends at once if its job is SHORT_JOB.
Each line on stdin gets a line of JSON with `Crowd.counts` on stdout. The line "go_home" calls that method first.
"""

from __future__ import annotations

import asyncio
import gc
import json
import logging
import ssl
import sys
import time
from asyncio import sslproto
from collections import Counter
from pathlib import Path
from typing import cast

from peercron.core.model.runs import AttemptState
from peercron.core.reconciler.attempt_specs import AttemptSpec
from peercron.execution.interfaces import AttemptResult, Executor
from peercron.system.config.worker_settings import WorkerSettings
from peercron.system.host.locked_directory import LockedDirectory
from peercron.system.host.open_files_limit import raise_soft_limit
from peercron.worker import worker
from peercron.worker.connections import ConnectFailed, Connector
from peercron.worker.injected_dependencies import OnFinished, OnStarted, WorkerDependencies
from peercron.worker.websockets import WebSocket, WebSocketConnector
from peercron.worker.worker import Worker

SHORT_JOB = "short"
#: This many workers of a process join at a time, or return to their first voter.
CALM_WORKERS = 16
#: asyncio would keep 256 KiB for each connection, and allocate as much for each read.
READ_BYTES = 17 << 10
#: A real worker looks at its attempts four times a second. Here that would take much of a core from the voters.
CHECK_EVERY_S = 2.0


class NoDirectory(LockedDirectory):
    def __init__(self, path: Path) -> None:
        self.path = path

    def place(self) -> str:
        return self.path.name.ljust(32, "0")

    machine = place

    def read_note(self, name: str) -> None:
        return None

    def write_note(self, name: str, text: str) -> None:
        """Keep nothing."""


class NoProcesses:
    """The part of `Executor` that a worker needs until it stops. It counts what a guardian would have done."""

    ready: frozenset[tuple[str, int]] = frozenset()

    def __init__(self, events: Counter[str], on_started: OnStarted, on_finished: OnFinished) -> None:
        self._events, self._on_started, self._on_finished = events, on_started, on_finished
        self.running: dict[tuple[str, int], AttemptSpec] = {}
        self._lost_after_s: dict[tuple[str, int], float] = {}
        #: When the lease ends, and when it was last extended, in monotonic seconds.
        self._stop_at_s = self.renewed_s = 0.0

    async def start(self) -> None:
        """There is no guardian to wait for."""

    def held(self) -> list[tuple[str, int]]:
        return list(self.running)

    def launch(self, spec: AttemptSpec, lost_after_s: float = 0.0) -> None:
        self.running[spec.run_id, spec.token] = spec
        if lost_after_s:
            self.extend(spec.run_id, spec.token, lost_after_s)
        self._events["started"] += 1
        loop = asyncio.get_running_loop()
        loop.call_soon(self._on_started, spec.run_id, spec.token, time.time_ns() // 1_000_000)
        if spec.job_key.endswith(f"/{SHORT_JOB}"):
            loop.call_soon(self._finish, (spec.run_id, spec.token), AttemptState.SUCCEEDED)

    def stop(self, run_id: str, token: int, reason: str) -> None:
        asyncio.get_running_loop().call_soon(self._finish, (run_id, token), AttemptState.CANCELLED)

    def set_lease(self, stop_at_s: float, kill_at_s: float) -> None:
        self.renewed_s = time.monotonic()
        self._lose(self.renewed_s - self._stop_at_s)
        self._stop_at_s = stop_at_s

    def extend(self, run_id: str, token: int, lost_after_s: float) -> None:
        self._lost_after_s[run_id, token] = lost_after_s

    def forget(self, run_id: str, token: int) -> None:
        self._lost_after_s.pop((run_id, token), None)

    def log_path(self, run_id: str, token: int) -> None:
        """An attempt has no output."""

    async def end_unextended(self, reason: str) -> None:
        self._lose(max(0.0, time.monotonic() - self._stop_at_s))

    def _lose(self, overdue_s: float) -> None:
        """End the attempts that do not outlive their lease by this time."""
        for key in tuple(self.running):
            if self._lost_after_s.get(key, 0.0) <= overdue_s:
                self._finish(key, AttemptState.LOST)

    def _finish(self, key: tuple[str, int], outcome: AttemptState) -> None:
        if self.running.pop(key, None) is not None:
            self._events["ended"] += 1
            now_ms = time.time_ns() // 1_000_000
            self._on_finished(AttemptResult(*key, outcome, 0, now_ms, now_ms, ""))


class SteeredConnector(WebSocketConnector):
    """Can be held to one voter. All share one TLS context, which costs more to build than a handshake."""

    def __init__(self, settings: WorkerSettings, tls: ssl.SSLContext, events: Counter[str]) -> None:
        super().__init__(settings)
        self._context, self._events = tls, events
        #: The only URL to connect to. Empty: any.
        self.only = ""
        #: The newest connection to each voter. A worker that waits too long for one voter also connects to the next.
        self.newest: dict[str, WebSocket] = {}
        self.connected_s = 0.0

    async def connect(self, url: str) -> WebSocket:
        if self.only not in ("", url):
            raise ConnectFailed("it is not this worker's first voter")
        self.newest[url] = connection = await super().connect(url)
        self.connected_s = time.monotonic()
        self._events["connections"] += 1
        return connection

    def _tls(self, url: str) -> ssl.SSLContext:
        return self._context


class Host(WorkerDependencies):
    """One simulated worker. `home` is the URL of its first voter."""

    def __init__(self, settings: WorkerSettings, home: str, tls: ssl.SSLContext, events: Counter[str]) -> None:
        super().__init__(settings)
        self._home, self._events, self._is_started = home, events, False
        self._connector = SteeredConnector(settings, tls, events)
        self.worker = Worker(settings, self)

    def data_dir(self) -> LockedDirectory:
        return NoDirectory(self.settings.data_dir)

    def disk_fault(self, data_dir: Path, *, tries_writing: bool) -> str:
        return ""

    def connector(self) -> Connector:
        return self._connector

    def executor(self, data_dir: Path, on_started: OnStarted, on_finished: OnFinished) -> Executor:
        self._processes = NoProcesses(self._events, on_started, on_finished)
        return cast("Executor", self._processes)

    @property
    def voter(self) -> str:
        """The URL of the voter that has confirmed a heartbeat on the current connection, or ""."""
        is_confirmed = self._processes.renewed_s > self._connector.connected_s
        return self.worker.session.url if is_confirmed and not self.worker.session.problem else ""

    async def go_home(self, pace: asyncio.Semaphore) -> None:
        async with pace:
            self._connector.only = self._home
            if not self._is_started:
                self._is_started = True
                await self.worker.start()
                await self.worker.ready.wait()
            elif self.voter != self._home:
                for connection in self._connector.newest.values():
                    connection.close()
                await asyncio.sleep(0.2)
        while self.voter != self._home:  # noqa: ASYNC110 - the worker has no event for this
            await asyncio.sleep(0.2)
        self._connector.only = ""


class Crowd:
    def __init__(self, numbers: range, urls: list[str], cacert: Path, token: str) -> None:
        self._events: Counter[str] = Counter(started=0, ended=0, connections=0)
        tls, self._hosts = ssl.create_default_context(cafile=cacert), []
        tls.set_ecdh_curve("X25519")  # OpenSSL's default; a system that prefers P-384 triples the cost of a handshake
        for number in numbers:
            name = f"web-{number:04}"
            settings = WorkerSettings(addresses=tuple(urls), name=name, data_dir=Path(name), token=token, cacert=cacert)
            self._hosts.append(Host(settings, urls[number % len(urls)], tls, self._events))

    async def go_home(self) -> None:
        """Connect each worker to its first voter, so that all voters have equally many."""
        pace = asyncio.Semaphore(CALM_WORKERS)
        await asyncio.gather(*(host.go_home(pace) for host in self._hosts))
        gc.freeze()  # a collection would stall all workers at once, which separate hosts do not

    def counts(self) -> dict[str, int]:
        """Return the number of each event so far, and for each voter's URL the number of its workers."""
        return self._events + Counter(host.voter for host in self._hosts)


async def serve(first: str, count: str, urls: str, cacert: str, token: str) -> None:
    crowd = Crowd(range(int(first), int(first) + int(count)), urls.split(","), Path(cacert), token)
    lines = asyncio.StreamReader()
    await asyncio.get_running_loop().connect_read_pipe(lambda: asyncio.StreamReaderProtocol(lines), sys.stdin)
    async for line in lines:
        if line.strip() == b"go_home":
            await crowd.go_home()
        print(json.dumps(crowd.counts()), flush=True)


if __name__ == "__main__":
    raise_soft_limit()
    sslproto.SSLProtocol.max_size = READ_BYTES
    vars(worker).update(CHECK_EVERY_S=CHECK_EVERY_S)
    logging.disable(logging.WARNING)
    asyncio.run(serve(*sys.argv[1:5], Path(sys.argv[5]).read_text(encoding="ascii").strip()))
