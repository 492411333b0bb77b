"""Plays the past of the scene through the product's planner and `apply`, and writes it into data directories.

Only the processes are made up: `scene_jobs` says when each attempt ends, and what it has printed.
"""

from __future__ import annotations

import heapq
import itertools
import os
import secrets
from collections.abc import Callable, Sequence
from contextlib import closing
from datetime import datetime, timedelta
from functools import partial
from pathlib import Path
from typing import Any

from benchmarks.scale.prepared_data_dirs import write_data_dirs
from peercron.core.apply import apply, apply_proposal
from peercron.core.apply.members.raft_configuration import configure
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Done
from peercron.core.commands import Command, Proposal
from peercron.core.commands.alerts import BeginMessage, RecordDelivery, ReportProblems, RouteAlerts, SetChannel
from peercron.core.commands.calendars import SetCalendar
from peercron.core.commands.jobs import ApplyJobs, PauseJob, PutJob
from peercron.core.commands.locks import AcquireLock
from peercron.core.commands.members import ExpireSession, OpenSession
from peercron.core.commands.message_queues import NackItems, PutItem, PutQueue, ReceiveItems
from peercron.core.commands.pools import SetPool
from peercron.core.commands.runs import AttemptFinished, AttemptStarted, RunJob
from peercron.core.commands.shared_state import PutKey
from peercron.core.commands.tokens import CreateToken
from peercron.core.commands.workers import OpenWorkerSession
from peercron.core.feature_level import LEVEL
from peercron.core.limits import WORKER_LEASE_MS_MAX
from peercron.core.model.alerts import ChannelKind
from peercron.core.model.event_log import EventLog
from peercron.core.model.locks import Claim, LockKind
from peercron.core.model.members import Configuration, MemberInfo, Seat
from peercron.core.model.runs import Attempt, AttemptState, Run
from peercron.core.model.tokens import Scope
from peercron.core.planner.job_problems import problems_of_jobs
from peercron.core.planner.planner import Planner
from peercron.core.queries.nodes.member_names_and_sessions import name_of
from peercron.execution.outputs.output import text_tail
from peercron.execution.process_attempts import file_stem
from peercron.formats.api.credentials import digest_of
from peercron.formats.jobspec.parse import read_job
from peercron.node.data_dir.data_dir import DataDir
from peercron.node.history.history_file import HistoryFile, Retention
from peercron.node.injected_dependencies import HISTORY
from peercron.version import __version__
from peercron.views.runs.history import with_last_line
from tests.dashboard import scene_jobs as jobs
from tests.dashboard.scene_workers import group_sizes, worker_id, worker_key, worker_names
from tests.e2e.processes import Node

CLUSTER = "acme"
HOUR_MS = 3_600_000
#: Name -> the access token and its scope.
TOKENS = {
    name: (f"pcr_{digit * 40}", scope)
    for name, digit, scope in (("ops", "a", Scope.ADMIN), ("deploy", "b", Scope.JOBS), ("viewer", "c", Scope.READ))
}


class Past:
    """A cluster without processes, whose clock jumps from one event to the next until `now`."""

    def __init__(self, folder: Path, nodes: Sequence[Node], now: datetime, workers: int) -> None:
        self.folder, self.nodes, self.now, self.groups = folder, nodes, now, group_sizes(workers)
        self.end_ms = int(now.timestamp() * 1_000)
        self.jobs = {job.key: job for job in jobs.all_jobs(str(now.tzinfo))}
        self.state = ClusterState(now_ms=self._ms(now - timedelta(days=13)), event_log=EventLog(0))
        self.state.unwritten = []
        self._agenda: list[tuple[int, int, Callable[[], Any]]] = []
        self._numbers, self._last_token = itertools.count(1), 0
        self._addresses = [f"{node.host}:{node.peer_port}" for node in nodes]
        self._incarnations = [self._found(node) for node in nodes]
        self._open_sessions()

    def play(self, hook_url: str) -> None:
        """Let all events happen. `hook_url` is the target of the channel."""
        self._add_workers()
        self._add_settings(hook_url)
        self._plan_jobs()
        self._plan_trouble()
        self._at(self.now - timedelta(minutes=20), self._add_shared_data)
        planner = Planner(self.state)
        while True:
            due_ms = planner.next_due_ms()
            if self._agenda and (due_ms is None or self._agenda[0][0] <= due_ms):
                at_ms, _, event = heapq.heappop(self._agenda)
                self.state.now_ms = max(self.state.now_ms, at_ms)
                event()
            elif due_ms is not None and due_ms < self.end_ms - 1_000:
                self.state.now_ms = max(self.state.now_ms, due_ms)
                for command in planner.plan(self.state.now_ms):
                    planner.settle(command, apply(self.state, command, self.state.now_ms))
            else:
                return planner.close()
            self._start_attempts()
            self._send_notices()

    def write(self) -> None:
        """Write the state and the history into the data directory of each member."""
        write_data_dirs([self.folder / "past"], self.state)
        for node, incarnation in zip(self.nodes, self._incarnations, strict=True):
            (node.data_dir / "log").mkdir()
            for file in (self.folder / "past" / "log").iterdir():
                (node.data_dir / "log" / file.name).write_bytes(file.read_bytes())
            history = HistoryFile(node.data_dir / HISTORY, incarnation, Retention(), lambda: 0.0, durable=False)
            with closing(history):
                history.open()
                history.add([with_last_line(row) for row in self.state.unwritten or ()], self.state.now_ms)

    # Time and commands.

    def _ms(self, at: datetime) -> int:
        return int(at.timestamp() * 1_000)

    def _day(self, days_ago: int, hour: int, minute: int) -> datetime:
        return self.now.replace(hour=hour, minute=minute, second=0, microsecond=0) - timedelta(days=days_ago)

    def _at(self, at: datetime | int, event: Callable[..., Any], *arguments: Any, **keywords: Any) -> None:
        at_ms = at if isinstance(at, int) else self._ms(at)
        heapq.heappush(self._agenda, (at_ms, next(self._numbers), partial(event, *arguments, **keywords)))

    def _do(self, command: Command, by: str = "") -> Any:
        """Apply a command that must succeed, and return its value. `by` is the name of the sender's token."""
        number = next(self._numbers)
        proposal = Proposal(self._addresses[0], 1, number, number, command, by=by and f"token {by}")
        now_ms = self.state.now_ms
        verdict = apply_proposal(self.state, proposal, now_ms) if by else apply(self.state, command, now_ms)
        assert isinstance(verdict, Done), (command, verdict, self.state.internal_error)
        return verdict.value

    # The cluster before its first job.

    def _found(self, node: Node) -> str:
        with closing(DataDir(node.data_dir)) as data_dir:
            address = f"{node.host}:{node.peer_port}"
            return data_dir.found(CLUSTER, address, self._addresses, lambda: secrets.token_hex(8)).incarnation

    def _open_sessions(self) -> None:
        seats = [Seat(address, node.name, address) for address, node in zip(self._addresses, self.nodes, strict=True)]
        configure(self.state, Configuration(tuple(sorted(seats, key=lambda seat: seat.id))))
        for seat, node, incarnation in zip(seats, self.nodes, self._incarnations, strict=True):
            about = (seat.id, seat.name, seat.address, f"{node.host}:{node.http_port}")
            self._do(OpenSession(MemberInfo(*about, version=__version__, level=LEVEL, incarnation=incarnation), 1))

    def _add_workers(self) -> None:
        for name, (token, scope) in TOKENS.items():
            self._do(CreateToken(name, digest_of(token), (scope,)))
        for group, size in self.groups.items():
            token_digest = digest_of(secrets.token_hex())
            self._do(CreateToken(f"{group}-hosts", token_digest, (Scope.WORKER,), 0, group), "ops")
            for name in worker_names(group, size):
                place = name.ljust(32, "0")
                info = MemberInfo(worker_id(name), name, "", "", version=__version__, level=LEVEL, place=place)
                # The long lease leaves thousands of workers the time to connect.
                self._do(OpenWorkerSession(info, 1, digest_of(worker_key(name)), WORKER_LEASE_MS_MAX, token_digest))

    def _add_settings(self, hook_url: str) -> None:
        self._do(SetChannel("ops", ChannelKind.WEBHOOK, f"{hook_url}/ops"), "ops")
        self._do(SetChannel("pager", ChannelKind.WEBHOOK, f"{hook_url}/pager"), "ops")
        self._do(RouteAlerts(("ops",)), "ops")
        self._do(SetCalendar("holidays", ("01-01", "05-01", "12-25")), "ops")
        self._do(SetPool("warehouse", 2), "ops")

    # The story.

    def _put(self, key: str, by: str, **changes: Any) -> None:
        """Create a job or change it. Earlier changes stay."""
        job = self.jobs[key]
        job.keys.update(changes)
        definition = read_job(job.table(str(self.folder / "app"))).definition
        self._do(ApplyJobs((definition,)) if by == "deploy" else PutJob(definition), by)

    def _plan_jobs(self) -> None:
        for job in self.jobs.values():
            self._at(self.now - timedelta(days=job.age_days), self._put, job.key, "deploy")
        cards = jobs.BILLING[0]
        self._at(self._day(9, 16, 2), self._put, cards, "deploy", tags=["critical", "finance"])
        self._at(self._day(6, 9, 41), self._put, cards, "deploy", lock="billing/cards")
        self._at(self._day(4, 16, 2), self._put, cards, "deploy", schedule="*/30 * * * *")
        self._at(self._day(2, 14, 20), self._put, cards, "ops", timeout="15m")
        self._at(self._day(3, 11, 0), self._do, PauseJob(jobs.PAUSED, 120 * HOUR_MS, "new tax rates", "ops"), "ops")
        for days_ago in range(1, 6):
            for key in (jobs.REINDEX, jobs.FOLLOWED):
                self._at(self._day(days_ago, 9, days_ago * 7), self._do, RunJob(key), "ops")
        self._at(self.now - timedelta(minutes=6), self._do, RunJob(jobs.REINDEX), "ops")

    def _plan_trouble(self) -> None:
        for key in jobs.BILLING:
            env = {"PGUSER": "billing", "PGPASSFILE": jobs.BAD_PASSWORD}
            self._at(self._day(0, 5, 4), self._put, key, "deploy", env=env)
        self._at(self._day(0, 6, 56), self._report_problems)
        hosts = worker_names("web", self.groups["web"])
        for number in (len(hosts) * 94 // 400, len(hosts) * 212 // 400):
            self._at(self.now - timedelta(minutes=50), self._do, ExpireSession(worker_id(hosts[number - 1]), 1))
        window = {"per_job": max(1, len(hosts) // 10)}
        self._at(self.now - timedelta(minutes=30), self._put, jobs.ROLLING, "ops", concurrency=window)
        self._at(self.now - timedelta(minutes=27), self._do, RunJob(jobs.ROLLING), "ops")

    def _report_problems(self) -> None:
        self._do(ReportProblems(tuple(filter(None, problems_of_jobs(self.state, self.state.now_ms)))))

    def _add_shared_data(self) -> None:
        for key, value in (("stock/widgets", b"412"), ("feature-flags", b'{"checkout": "v2", "search": true}')):
            self._do(PutKey("shop", key, value), "deploy")
        self._do(PutKey("etl", "last-loaded-day", f'"{self._day(2, 0, 0):%F}"'.encode()), "deploy")
        self._do(AcquireLock("infra", "deploy", Claim("ci-7/deploy/main", HOUR_MS, "first")), "deploy")
        for n in (1, 2):
            claim = Claim(f"batch-00{n}/export/main", HOUR_MS, f"slot-{n}")
            self._do(AcquireLock("analytics", "exports", claim, kind=LockKind.SEMAPHORE, permits=3), "deploy")
        self._do(PutQueue("shop", "order-mails", 30_000, 1, "order-mails-dead"), "deploy")
        for n in range(12):
            self._do(PutItem("shop", "order-mails", f'{{"order": {4700 + n}}}'.encode()), "deploy")
        delivery = self._do(ReceiveItems("shop", "order-mails", 3, owner="mailer"))
        self._do(NackItems(delivery, reason="550 mailbox unavailable"))

    # The part of the nodes.

    def _start_attempts(self) -> None:
        if self.state.last_token == self._last_token:
            return
        self._last_token = self.state.last_token
        for run in [run for run in self.state.runs.values() if run.live_attempt is not None]:
            if run.attempts[-1].state is AttemptState.ASSIGNED:
                self._start(run, run.attempts[-1])

    def _start(self, run: Run, attempt: Attempt) -> None:
        start_ms, node = self.state.now_ms, name_of(self.state, attempt.member)
        start, is_on_worker = datetime.fromtimestamp(start_ms / 1_000, self.now.tzinfo), node.count("-") > 0
        self._do(AttemptStarted(run.id, attempt.token, start_ms))
        job = self.jobs[run.job_key]
        if run.job_key == jobs.ROLLING:
            outcome = jobs.outcome_on_host(int(node.partition("-")[2]), self.groups["web"])
        else:
            outcome = jobs.outcome_of(job, start, self.now, job.keys.get("env", {}))
        end_ms = start_ms + int(outcome.seconds * 1_000)
        lasts = run.job_key == jobs.OVERDUE and start.date() == self.now.date()
        if lasts or (end_ms >= self.end_ms and run.job_key in (jobs.ROLLING, jobs.REINDEX)):
            outcome = outcome._replace(output=outcome.output.partition("\n")[0] + "\n")
        else:  # a member's next session would lose an attempt that is still live
            end_ms = max(start_ms, min(end_ms, self.end_ms - 1_000))
            self._at(end_ms, self._finish, run, attempt, outcome)
        if outcome.exit_code or start_ms > self.end_ms - 48 * HOUR_MS or run.job_key.startswith("etl/"):
            folder = self.folder / ("workers" if is_on_worker else "") / node / "output"
            folder.mkdir(parents=True, exist_ok=True)
            path = folder / f"{file_stem(run.id, attempt.token)}.log"
            path.write_text(outcome.output, "utf-8")
            os.utime(path, (min(end_ms, self.end_ms) / 1_000,) * 2)

    def _finish(self, run: Run, attempt: Attempt, outcome: jobs.Outcome) -> None:
        code, now_ms, tail = outcome.exit_code, self.state.now_ms, text_tail(outcome.output.encode())
        state, reason = (AttemptState.FAILED, f"exit code {code}") if code else (AttemptState.SUCCEEDED, "")
        usage = {"cpu_ms": int(outcome.seconds * 180), "peak_bytes": (20 + len(run.job_key)) << 20}
        self._do(AttemptFinished(run.id, attempt.token, state, now_ms, code, reason, tail, **usage))

    def _send_notices(self) -> None:
        for name, notices in tuple(self.state.notices.items()):
            if notices:
                newest = max(notices)
                self._do(BeginMessage(name, newest))
                self._do(RecordDelivery(name, newest))
