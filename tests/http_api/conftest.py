"""A fake node with a real ClusterState, behind a real HTTP server on a free loopback port."""

from __future__ import annotations

import asyncio
import json
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from contextlib import AsyncExitStack
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import Any

import aiohttp
import pytest
from aiohttp import web

from peercron.background.alerts import alert_sender, dead_mans_switch, outage_alerts, problem_watcher
from peercron.background.tasks import BackgroundTasks
from peercron.clock import ManualClock
from peercron.core.apply import apply
from peercron.core.apply.administration.audit import apply_for
from peercron.core.apply.idempotency import answer_once
from peercron.core.apply.members.raft_configuration import configure
from peercron.core.cluster_state import ClusterState, Resource
from peercron.core.command_result import Done
from peercron.core.commands import Command
from peercron.core.commands.members import OpenSession
from peercron.core.commands.older_levels import command_for_level
from peercron.core.commands.runs import AttemptFinished, AttemptStarted
from peercron.core.commands.snapshot_restore import AdoptSnapshot
from peercron.core.feature_level import LEVEL
from peercron.core.model.event_log import EventLog
from peercron.core.model.event_statistics import Statistics
from peercron.core.model.idempotency import Once
from peercron.core.model.members import Configuration, MemberInfo
from peercron.core.model.runs import AttemptState
from peercron.core.model.task_kinds import CommandTask
from peercron.core.model.tokens import KnownTokens
from peercron.core.queries.jobs.pauses import shown_end_ms
from peercron.core.reasons import words
from peercron.core.reconciler.attempt_specs import AttemptSpec
from peercron.core.schedule.zones import TZDATA_VERSION
from peercron.errors import NoLeader, PeercronError, Refused
from peercron.formats.wire import snapshot
from peercron.formats.wire.snapshot_parts_reader import Staging
from peercron.http_api.app import serve
from peercron.node.python_jobs.jobs_from_modules import ModuleResult
from peercron.node.replication.change_waiters import StateWaiters
from peercron.system.config.settings import Settings, load
from peercron.system.net.tls.certificates import NodeCertificates
from peercron.system.telemetry.counters import Counters, Gauges
from peercron.views import json_rows as views
from peercron.views.problems.problem import PlanningStop
from tests.core.builders import run_row
from tests.http_api.fake_history import FakeHistory
from tests.http_api.openapi_check import check_exchange
from tests.proxy_secret import proxy_secret_in
from tests.reserved_ports import free_port

NOW_MS = 1_800_000_000_000
#: The generation that a new cluster begins when it restores a snapshot of generation 1 at NOW_MS.
RESTORED_GENERATION = 37


class FakeNode:
    """Implements NodePort. `propose` applies a command at once, or raises the error in `fails` if there is one."""

    def __init__(
        self, settings: Settings, state: ClusterState, folder: Path, watch: StateWaiters | None = None
    ) -> None:
        self.settings = settings
        self.state = state
        state.event_log = state.event_log or EventLog(state.index)
        self.folder = folder
        self.term = 7
        self.fails: PeercronError | None = None
        self.has_leader = True
        self.time_ahead_ms = 0
        self.stop: PlanningStop | None = None
        self.checks = [("leader", True, "n1"), ("applied", True, "0 behind")]
        self.lives = True
        self.transferred: list[str | None] = []
        self.modules: list[ModuleResult] = []
        self.name = settings.name
        self.barriers = 0
        #: Set whenever a request starts to wait for a change.
        self.waiting = asyncio.Event()
        self._changed = asyncio.Condition()
        self._waiters = watch or StateWaiters(lambda: state)
        self.renewed: list[int] = []
        state.statistics = state.statistics or Statistics()
        #: (run id, token) of attempts that only this node knows. In mode slice, a node starts such attempts.
        self.running: list[tuple[str, int]] = []
        #: The specs of those attempts, if they are not plain commands. None: the attempt was adopted.
        self.specs: dict[tuple[str, int], AttemptSpec | None] = {}
        self.unwritten: dict[str, bytes] = {}
        #: The access tokens in the log, if the state does not have them yet. None: the state has them all.
        self.logged_tokens: KnownTokens | None = None
        self._counters, self.at = Counters(), Gauges(leads=True)
        self.history = FakeHistory(folder, lambda: self.state)

    @property
    def credential_key(self) -> bytes:
        return self.settings.secret or b""

    def access(self) -> KnownTokens:
        return self.logged_tokens or KnownTokens(self.state.tokens, required=bool(self.state.tokens))

    def live_attempts(self) -> list[tuple[str, int]]:
        return list(self.running)

    def unwritten_outputs(self) -> dict[str, bytes]:
        return self.unwritten

    def runs_here(self, run_id: str, token: int) -> bool:
        return (run_id, token) in self.running

    def started_spec(self, run_id: str, token: int) -> AttemptSpec | None:
        plain = AttemptSpec(run_id, token, 1, "default/hello", 0, CommandTask(shell="true"), 0, 0, {})
        return self.specs.get((run_id, token), plain) if self.runs_here(run_id, token) else None

    def leader(self) -> str | None:
        return "n1" if self.has_leader else None

    async def propose(self, command: Command, timeout_s: float, once: Once | None = None, by: str = "") -> Done:
        assert timeout_s > 0
        if self.fails is not None:
            raise self.fails
        verdict = await self.do(command_for_level(command, self.state.level), once, by)
        if isinstance(verdict, Done):
            return verdict
        raise Refused(verdict.code.value, words(verdict.detail), verdict.index, reason=verdict.detail)

    async def do(self, command: Command, once: Once | None = None, by: str = "") -> Any:
        if isinstance(command, AdoptSnapshot):
            self.state.staged_state = Staging().take(self.state)
        answer = partial(answer_once, self.state, once, command, lambda: apply(self.state, command, NOW_MS))
        verdict = apply_for(self.state, by, command, answer)
        self.state.staged_state = None
        self._waiters.notify()
        async with self._changed:
            self._changed.notify_all()
        return verdict

    async def read_barrier(self, timeout_s: float) -> None:
        self.barriers += 1
        if not self.has_leader:
            raise NoLeader

    async def outlast_member_leases(self) -> None:
        pass

    async def wait_changed(self, index: int, timeout_s: float) -> None:
        if self.state.index <= index:
            self.waiting.set()
        try:
            async with asyncio.timeout(timeout_s), self._changed:
                await self._changed.wait_for(lambda: self.state.index > index)
        except TimeoutError:
            return

    async def wait_for(self, resource: Resource, timeout_s: float) -> bool:
        self.waiting.set()
        return await self._waiters.wait_for_change(resource, timeout_s)

    async def renew(self, lease: int, timeout_s: float) -> int:
        if self.fails is not None:
            raise self.fails
        row = self.state.leases.get(lease)
        if row is None:
            raise Refused("stale_token", f"lease {lease} has ended")
        self.renewed.append(lease)
        return row.ttl_ms

    def planning_stop(self) -> PlanningStop | None:
        return self.stop

    def status(self) -> dict[str, Any]:
        state, leader = self.state, self.leader()
        rows = [views.member_view(state, row) for row in state.members.values()]
        seen = {"state": "leader", "applied": state.index, "behind": 0, "silent_ms": None, "rtt_ms": 0.2, "clock_ms": 0}
        here = [row | seen for row in rows if row["name"] == self.name]
        status = {"cluster": "peercron", "healthy": leader is not None, "leader": leader, "term": self.term}
        status |= {"index": state.index, "level": state.level, "voters": len(rows), "quorum": len(rows) // 2 + 1}
        status |= {"node": self.name, "tzdata": TZDATA_VERSION, "runs_as": "root"}
        if state.pause_end_ms:
            status["paused_until"] = views.instant(shown_end_ms(state.pause_end_ms))
        if self.time_ahead_ms:
            status |= {"time_ahead_ms": self.time_ahead_ms, "healthy": False, "planning": False}
        of_stop = {"notes": [self.stop.reason], "note_codes": ["not_planning"]} if self.stop else {}
        status |= {"notes": [], "note_codes": []} | (of_stop and of_stop | {"healthy": False, "planning": False})
        return status | {
            "survives": 0,
            "halted": None,
            "paused": state.paused,
            "members": here,
        }

    def slices(self) -> dict[str, Any]:
        entry = {"slot": NOW_MS, "scheduled_for": "2027-01-15T08:00:00.000Z", "outcome": "failed", "reason": "no"}
        untold = [entry | {"started_at": None, "finished_at": None, "exit_code": 3}]
        known = {"nodes": ["n1"], "next": None, "running": [], "untold": untold}
        return {"node": self.name, "doubt": None, "jobs": [{"job": key, **known} for key in ("default/a", "ops/b")]}

    @property
    def counters(self) -> Counters:
        return self._counters

    def gauges(self) -> Gauges:
        return self.at

    def snapshot_blocks(self) -> Iterator[bytes]:
        return snapshot.blocks(snapshot.freeze(self.state))

    async def serve_worker(self, connection, origin) -> None:
        connection.close()

    async def read_worker_output(self, worker_id, run_id, token, offset):
        return None

    def keep_worker_outputs(self, keeper):
        self.keeper = keeper

    def run_log_path(self, run_id: str, token: int) -> Path | None:
        path = self.folder / f"{token}.log"
        return path if path.exists() else None

    def alive(self) -> bool:
        return self.lives

    def ready(self) -> list[tuple[str, bool, str]]:
        return self.checks

    async def remove_member(self, member: str, timeout_s: float) -> None:
        assert timeout_s > 0
        if self.fails is not None:
            raise self.fails
        configure(self.state, Configuration(tuple(s for s in self.state.seats.values() if s.id != member)))

    async def reload_modules(self) -> list[ModuleResult]:
        return self.modules

    async def transfer_leadership(self, to: str | None) -> None:
        self.transferred.append(to)

    async def start_attempt(self, run_id: str) -> int:
        """Report that the live attempt of a run has started, and return its token."""
        attempt = self.state.runs[run_id].attempts[-1]
        await self.do(AttemptStarted(run_id, attempt.token, NOW_MS))
        return attempt.token

    async def finish_attempt(self, run_id: str, tail: str = "", exit_code: int = 0) -> None:
        attempt = run_row(self.state, run_id).attempts[-1]
        word, why = (AttemptState.FAILED, f"exit code {exit_code}") if exit_code else (AttemptState.SUCCEEDED, "")
        ended = AttemptFinished(run_id, attempt.token, word, NOW_MS, exit_code, why, tail)
        await self.do(ended)


@dataclass
class Answer:
    status: int
    headers: Any
    body: bytes

    @property
    def json(self) -> Any:
        return json.loads(self.body)

    @property
    def text(self) -> str:
        return self.body.decode()


@dataclass
class Site:
    """A node with its HTTP server, and methods to send requests to it."""

    node: FakeNode
    url: str
    session: aiohttp.ClientSession
    clock: ManualClock = field(default_factory=ManualClock)
    app: web.Application = field(default_factory=web.Application)

    async def ask(self, method: str, path: str, body: Any = None, **more: Any) -> Answer:
        if body is not None and not isinstance(body, bytes | str):
            more["json"] = body
        elif body is not None:
            more["data"] = body
        async with self.session.request(method, self.url + path, **more) as answer:
            found = Answer(answer.status, answer.headers, await answer.read())
        check_exchange(method, path, found.status, found.headers, found.body, more.get("json"))
        return found

    async def get(self, path: str, **more: Any) -> Answer:
        return await self.ask("GET", path, **more)

    async def put_job(self, name: str = "hello", **table: Any) -> Any:
        answer = await self.ask("PUT", f"/v1/jobs/{name}", {"every": "1s", "shell": "true"} | table)
        assert answer.status in (200, 201), answer.text
        return answer.json

    async def run_job(self, name: str = "hello") -> Any:
        answer = await self.ask("POST", f"/v1/jobs/{name}:run")
        assert answer.status == 202, answer.text
        return answer.json


StartSite = Callable[..., Awaitable[Site]]


@pytest.fixture
async def start_site(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[StartSite]:
    """Return a function that starts a node. The nodes share one state, as if replication took no time.

    The servers send no alerts by themselves. Tests that need alerts call the code that sends them.
    """
    for module in (alert_sender, outage_alerts, problem_watcher, dead_mans_switch):
        monkeypatch.setattr(module, "LOOK_EVERY_S", 3_600.0)
    state = ClusterState()
    watch = StateWaiters(lambda: state)
    async with AsyncExitStack() as stack:
        session = await stack.enter_async_context(aiohttp.ClientSession())

        async def start(name: str = "n1", **flags: Any) -> Site:
            peer, http = f"127.0.0.1:{free_port()}", f"127.0.0.1:{free_port()}"
            if flags.get("trusted_proxies"):
                flags.setdefault("proxy_secret_file", proxy_secret_in(tmp_path))
            settings = load({"peers": peer, "self": peer, "name": name, "http": http} | flags, {})
            (tmp_path / name).mkdir()
            node = FakeNode(settings, state, tmp_path / name, watch)
            info = MemberInfo(
                f"id-{name}", name, peer, settings.http_advertised, "east", (("disk", "ssd"),), level=LEVEL
            )
            await node.do(OpenSession(info, 1))
            clock = ManualClock(wall_ms=NOW_MS)
            stack.callback(node.history.file.close)
            certificates = NodeCertificates.of(settings)
            background = BackgroundTasks(node, clock, certificates)
            stack.push_async_callback(background.close)
            server = await serve(node, background, clock, certificates)
            await background.start()
            stack.push_async_callback(server.close)
            return Site(node, server.url, session, clock, server.app)

        yield start


@pytest.fixture
async def site(start_site: StartSite) -> Site:
    return await start_site()
