"""Two members in one process: the real HTTP application, `apply`, planner and history file, on virtual time.

The consensus is a list, and the workers are their commands. n1 leads. n2 has its own state, which can lag, and it has
the outputs of the workers.
"""

from __future__ import annotations

import asyncio
import json
import os
from collections import deque
from collections.abc import Callable
from contextlib import AsyncExitStack
from functools import partial
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import patch

import aiohttp
import msgspec
from aiohttp import web
from yarl import URL

from peercron.alerts.services.webhook import body_of
from peercron.background import tasks
from peercron.background.alerts.alert_sender import AlertSender
from peercron.background.alerts.problem_watcher import ProblemWatcher
from peercron.clock import ManualClock
from peercron.core.apply import apply
from peercron.core.apply.administration.audit import apply_for
from peercron.core.apply.alerts.problems import forget_node
from peercron.core.apply.idempotency import answer_once
from peercron.core.apply.members.raft_configuration import forget_if_removed
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Done
from peercron.core.commands import Command
from peercron.core.commands.members import OpenSession
from peercron.core.commands.runs import AttemptFinished, AttemptStarted
from peercron.core.commands.tokens import CreateToken
from peercron.core.model.event_log import EventLog
from peercron.core.model.history_rows import AuditEntry
from peercron.core.model.runs import AttemptState
from peercron.core.model.tokens import Scope
from peercron.core.planner.planner import Planner
from peercron.execution.process_attempts import file_stem
from peercron.formats.api import frames
from peercron.formats.api.credentials import digest_of
from peercron.formats.outputs.packing import pack
from peercron.formats.outputs.pieces import Piece
from peercron.formats.wire.worker_messages import OutputPiece
from peercron.http_api.app import make_app
from peercron.http_api.auth.auth import TOKEN_SYNC
from peercron.http_api.responses.polled_results import REUSED_RESULTS
from peercron.http_api.server.connection_limits import CONNECTIONS
from peercron.node.history.audit_table import AuditBatch
from peercron.overview.reused_results import ReusedResults
from peercron.system.config.settings import load
from peercron.views.runs.history import with_last_line
from tests.core.builders import info, internal_error
from tests.http_api.conftest import NOW_MS, FakeNode
from tests.proxy_secret import proxy_secret_in
from tests.teams.memory_loop import MemoryLoop
from tests.teams.requests import Answer, Request

SECRET = b"0123456789abcdef" * 4
ADMIN_TOKEN = "pcr_" + "0" * 40
#: The output of every attempt.
OUTPUT = "Error: the disk is full\n"
SIGN_IN = {"trusted_proxies": "127.0.0.1", "proxy_user_header": "User", "proxy_groups_header": "Groups"}


class Member(FakeNode):
    def __init__(self, cluster: Cluster, name: str, folder: Path) -> None:
        peer, http = f"127.0.0.1:{name[1]}", f"127.0.0.1:1{name[1]}"
        flags = {"peers": peer, "self": peer, "name": name, "http": http, "data_dir": str(folder / name)}
        flags |= SIGN_IN | {"secret_file": str(folder / "secret"), "proxy_scopes": ["read=read"]}
        flags["proxy_secret_file"] = proxy_secret_in(folder)
        (folder / name).mkdir()
        super().__init__(load(flags, {}), ClusterState(), folder / name)
        self.cluster, self.state.unwritten, self.history.ask = cluster, [], self._ask_history
        #: The entries of the log that this member has not applied.
        self.unapplied: deque[Callable[[ClusterState], object]] = deque()

    def catch_up(self):
        result = None
        while self.unapplied:
            result = self.unapplied.popleft()(self.state)
        self._waiters.notify()
        return result

    async def do(self, command, once=None, by=""):
        verdict = self.cluster.do(command, once, by)
        self.cluster.settle()
        self.catch_up()
        return verdict

    async def read_barrier(self, timeout_s):
        self.catch_up()

    async def wait_changed(self, index, timeout_s):
        await self._waiters.wait_beyond(index, timeout_s)

    async def renew(self, lease, timeout_s):
        self.catch_up()
        ttl_ms = await super().renew(lease, timeout_s)
        self.cluster.changes.append(f"renewal of {lease}")
        return ttl_ms

    async def read_worker_output(self, worker_id, run_id, token, start):
        return OutputPiece(0, OUTPUT.encode()[start:], len(OUTPUT), start) if self.name == "n2" else None

    async def _ask_history(self, question):
        file, rows = self.history.file, self.state.unwritten
        if not file.is_open:
            file.open()
        entries = [row for row in rows if isinstance(row, AuditEntry)]
        file.add([with_last_line(row) for row in rows if not isinstance(row, AuditEntry)], self.state.now_ms)
        file.add_audit(AuditBatch(entries, file.audit_through, self.state.index))
        rows.clear()
        return file.read(question)


class _AlwaysReused(ReusedResults):
    """Takes every result for an expensive one."""

    async def get(self, key, compute, *, at_least_s=0):
        return await super().get(key, compute, at_least_s=1)


class _Watcher(ProblemWatcher):
    """Measures how long a problem lasts by the wall time, and does not look at the real host."""

    def __init__(self, cluster: Cluster) -> None:
        clock = SimpleNamespace(wall_ms=cluster.wall_ms, monotonic=lambda: cluster.now_ms / 1000)
        super().__init__(cluster.members["n1"], clock, None)

    def _own(self, now_ms):
        return ()


class Cluster:
    """Also the clock of its members. The wall time moves only when `now_ms` is set."""

    def __init__(self, folder: Path) -> None:
        folder.mkdir()
        (folder / "secret").touch(0o600)
        (folder / "secret").write_bytes(SECRET)
        self._runner, self._stack = asyncio.Runner(loop_factory=MemoryLoop), AsyncExitStack()
        self._loop, self.now_ms = self._runner.get_loop(), NOW_MS
        self.run, self.monotonic = self._loop.run_until_complete, self._loop.time
        self.members = {name: Member(self, name, folder) for name in ("n1", "n2")}
        self.state = self.members["n1"].state
        #: What the present step has changed.
        self.changes: list[object] = []
        #: The keys of the jobs of which a member has got an attempt.
        self.ran_on_members: set[str] = set()
        #: Says whether a command of the planner belongs into the present step. The others wait.
        self.is_due: Callable[[Command], bool] = lambda command: True
        self._planned, self._started, self._sessions, self._streams = [], set(), {}, {}
        self._reuse_clock = ManualClock()
        self.run(self._serve("n1", peer="n2"))
        self.run(self._serve("n2", peer="n1"))
        self.do(CreateToken("admin", digest_of(ADMIN_TOKEN), (Scope.ADMIN,)))
        self._planner, self._watcher = Planner(self.state), _Watcher(self)

    async def _serve(self, name: str, *, peer: str) -> None:
        def session_to(member):
            return aiohttp.ClientSession(connector=aiohttp.UnixConnector(member))

        member = self.members[name]
        self._stack.callback(member.history.file.close)
        self.do(OpenSession(info(name, http=member.settings.http), 1))
        with patch.object(tasks, "open_session", partial(session_to, peer)):
            background = tasks.BackgroundTasks(member, self)
        self._stack.push_async_callback(background.close)
        self._outputs = background.output_copies.folder
        app = make_app(member, background, self)
        app[REUSED_RESULTS] = _AlwaysReused(self._reuse_clock)
        app[TOKEN_SYNC].caught_up = True
        runner = web.AppRunner(app, shutdown_timeout=0.1)
        await runner.setup()
        self._stack.push_async_callback(runner.cleanup)
        self._loop.servers[name] = partial(app[CONNECTIONS].protocol, runner.server)
        self._sessions[name] = await self._stack.enter_async_context(session_to(name))

    def close(self) -> None:
        for task, _ in self._streams.values():
            task.cancel()
        self.run(self._stack.aclose())
        self._runner.close()

    def wall_ms(self) -> int:
        return self.now_ms

    # The log.

    def _append(self, entry):
        for member in self.members.values():
            member.unapplied.append(entry)
        return self.members["n1"].catch_up()

    def do(self, command: Command, once=None, by=""):
        def entry(state, now_ms=self.now_ms):
            answer = partial(answer_once, state, once, command, lambda: apply(state, command, now_ms))
            return apply_for(state, by, command, answer)

        index = self.state.index
        verdict = self._append(entry)
        if error := internal_error(self.state, verdict):
            raise error
        if isinstance(verdict, Done) and self.state.index > index:
            self.changes.append(command)
        return verdict

    def remove_member(self, member_id: str) -> None:
        def entry(state):
            state.removed[member_id] = state.index
            forget_node(state, state.members[member_id].info.name)
            forget_if_removed(state, member_id)

        self._append(entry)

    def end_step(self, index: int, *, lags: bool, keeps_results: bool) -> None:
        """Go on at this index, as if other commands had come between."""

        def entry(state, now_ms=self.now_ms):
            assert state.index < index
            state.index, state.now_ms = index, now_ms

        self._append(entry)
        if not lags:
            self.members["n2"].catch_up()
        if not keeps_results:
            self._reuse_clock.advance(60)

    # The leader and the workers.

    def settle(self) -> None:
        """Let the leader plan and the nodes obey, until nothing more happens at this time."""
        for _ in range(100):
            self._planned += self._planner.plan(self.now_ms)
            due = sorted(filter(self.is_due, self._planned), key=repr)
            for command in due:
                self._planned.remove(command)
                self._planner.settle(command, self.do(command))
            if not due and not self._obey():
                return
        raise RuntimeError("the cluster does not come to rest")

    def _obey(self) -> bool:
        index = self.state.index
        for run in list(self.state.runs.values()):
            if (attempt := run.live_attempt) is None:
                continue
            if attempt.member in self.state.members:
                self.ran_on_members.add(run.job_key)
            elif attempt.member not in self.state.workers:  # an application carries it out
                continue
            if attempt.token not in self._started:
                self._started.add(attempt.token)
                self.do(AttemptStarted(run.id, attempt.token, self.now_ms))
            elif run.cancel_requested:
                self.finish(run.id, "cancelled")
        return self.state.index > index

    def finish(self, run_id: str, outcome: str) -> None:
        token, has_failed = self.state.runs[run_id].live_attempt.token, outcome == "failed"
        self._outputs.mkdir(exist_ok=True)
        path = self._outputs / f"{file_stem(run_id, token)}.log.gz"
        path.write_bytes(pack([Piece(0, OUTPUT.encode())]))
        os.utime(path, (self.now_ms / 1000,) * 2)
        ending = AttemptState(outcome), self.now_ms, int(has_failed), "exit code 1" * has_failed, OUTPUT
        self.do(AttemptFinished(run_id, token, *ending))

    def forget_events(self) -> None:
        """Let n2 read the audit log from its history file, as after a restart."""
        state = self.members["n2"].state
        state.event_log = EventLog(state.index)

    def watch_problems(self) -> None:
        self.run(self._watcher.look())

    def send_messages(self, channel: str) -> str:
        """Send what waits for a channel, without the usual pauses. Returns the JSON that its webhook receives."""
        sender, bodies = AlertSender(self.members["n1"], self, None), []

        async def deliver(delivery):
            bodies.append(json.dumps(body_of(delivery.message)))

        with patch.object(sender._relay, "deliver", deliver):
            self.run(sender._send(channel))
        return "".join(bodies)

    # Clients.

    def _open(self, node: str, request: Request, headers: dict[str, str]):
        url = URL(f"http://127.0.0.1{request.target}", encoded=True)
        headers = {"Content-Type": "application/json", "Accept-Encoding": "identity"} | headers
        return self._sessions[node].request(request.method, url, data=request.text or None, headers=headers)

    async def http(self, node: str, request: Request, headers: dict[str, str]) -> Answer:
        async with self._open(node, request, headers) as response, asyncio.timeout(60):
            return Answer(response.status, dict(response.headers), (await response.read()).decode(errors="replace"))

    async def batch(self, node: str, request: Request, headers: dict[str, str]) -> Answer:
        outer, inner = _split(headers)
        operation = {"method": request.method, "path": request.target, "body": request.text, "headers": inner}
        answer = await self.http(node, Request("runBatch", body={"operations": [operation]}), outer)
        if answer.status != 200:
            return answer
        (found,) = answer.json["responses"]
        return Answer(found["status"], found["headers"], found.get("body", ""))

    async def frame(self, node: str, request: Request, headers: dict[str, str]) -> Answer:
        outer, inner = _split(headers)
        sent = frames.RequestFrame(1, request.method, request.target, inner, request.text.encode())
        try:
            async with self._sessions[node].ws_connect(f"http://127.0.0.1{frames.PATH}", headers=outer) as socket:
                await socket.send_bytes(msgspec.msgpack.encode(frames.Requests([sent])))
                (found,) = msgspec.msgpack.decode(await socket.receive_bytes(), type=frames.Responses).responses
        except aiohttp.WSServerHandshakeError:
            return await self.http(node, Request("openFrames"), outer)  # the error lacks the body
        return Answer(found.status, found.headers, found.body.decode())

    def listen(self, name: str, node: str, request: Request, headers: dict[str, str]) -> None:
        """Begin a stream or a blocking read."""

        async def read():
            async with self._open(node, request, headers) as response:
                async for data in response.content.iter_any():
                    heard.extend(data)

        heard = bytearray()
        self._streams[name] = self._loop.create_task(read()), heard
        self.run(asyncio.sleep(0.2))

    def hang_up(self, name: str, after_s: float = 0.2) -> Answer:
        """End what `listen` has begun, and return what has arrived."""
        self.run(asyncio.sleep(after_s))
        task, heard = self._streams.pop(name)
        task.cancel()
        return Answer(200, {}, heard.decode())


def _split(headers: dict[str, str]) -> tuple[dict[str, str], dict[str, str]]:
    """Return the headers of a batch or a WebSocket, and those of a request in it."""
    inner = {name: value for name, value in headers.items() if name == "Idempotency-Key"}
    return {name: headers[name] for name in headers.keys() - inner.keys()}, inner | {"Content-Type": "application/json"}
