"""Schedulers without threads, on a manual clock. Their requests go to the real handlers and the real `apply`."""

from __future__ import annotations

import inspect
import threading
from datetime import UTC, datetime
from types import SimpleNamespace

import msgspec
import pytest
from apscheduler.executors.base import BaseExecutor, run_job

from peercron.access.rights import ALL_RIGHTS
from peercron.client import own_cluster
from peercron.clock import ManualClock
from peercron.contrib.apscheduler import BaseScheduler
from peercron.contrib.apscheduler.claimer import Claimer
from peercron.contrib.apscheduler.cluster import Cluster
from peercron.core.apply import apply
from peercron.core.command_result import Done
from peercron.core.commands.leases import CloseClient, ExpireLease
from peercron.core.reasons import words
from peercron.errors import OutcomeUnknown, PeercronError, Refused, Unreachable
from peercron.http_api.auth import lease_access
from peercron.http_api.auth.rights import REQUIRED_SCOPE, RIGHTS
from peercron.http_api.parsing.request_parameters import Route
from peercron.http_api.routes.jobs import application_jobs as routes
from tests.core import builders
from tests.core.invariants import violations

START_MS = 1_800_000_000_000
ROUTES = {each.endpoint.path: each for each in vars(routes).values() if isinstance(each, Route)}


class HeldExecutor(BaseExecutor):
    """Runs a job only in `release`."""

    def __init__(self):
        super().__init__()
        self.held = []

    def _do_submit_job(self, job, run_times):
        self.held.append((job, run_times))

    def release(self):
        while self.held:
            job, run_times = self.held.pop(0)
            self._run_job_success(job.id, run_job(job, job._jobstore_alias, run_times, "test"))


class Process(BaseScheduler):
    def __init__(self, world, **options):
        self.world, self.executor, self.holds = world, HeldExecutor(), False
        super().__init__(timezone=UTC, executors={"default": self.executor}, **options)
        self.add_listener(lambda event: world.ran.append((event.job_id, event.scheduled_run_time)), 1 << 12)

    def wakeup(self):
        pass

    def begin(self, *, paused=False):
        claimer = Claimer(Cluster("default", self._notify), self.world.clock, self.wakeup, is_active=not paused)
        self._start_with(claimer, paused)
        self.world.processes.append(self)
        self.send()
        return self

    def send(self):
        try:
            while self._claimer.step():
                pass
        except PeercronError as error:
            self._claimer._note_failure(error)

    def turn(self):
        for _ in range(2):
            self._process_jobs()
            self.send()
        if not self.holds:
            self.executor.release()
        self.send()


class World:
    def __init__(self):
        self.clock, self.state = ManualClock(wall_ms=START_MS), builders.cluster("a")
        self.processes, self.ran = [], []
        self.is_down, self.answers_to_drop = False, 0
        self.lock = threading.Lock()

    def process(self, **options):
        return Process(self, **options)

    def now(self):
        return datetime.fromtimestamp(self.clock.wall_ms() / 1_000, UTC)

    def run(self, seconds, step=1.0):
        for _ in range(round(seconds / step)):
            self.clock.advance(step)
            for process in self.processes:
                process.turn()
            self.processes.reverse()
        assert violations(self.state) == []

    def kill(self, process):
        self.processes.remove(process)
        self.commit(ExpireLease(process._claimer._session))

    def seconds(self):
        """Return the instants that have run, in seconds since the start."""
        return [round(at.timestamp() - START_MS / 1_000, 3) for _, at in self.ran]

    def outcomes(self, name):
        return list(builders.outcomes(self.state, name).values())

    def commit(self, command):
        verdict = apply(self.state, command, self.clock.wall_ms())
        assert builders.internal_error(self.state, verdict) is None
        if not isinstance(verdict, Done):
            raise Refused(verdict.code.value, words(verdict.detail))
        return verdict

    def request(self, method, path, body=None, *, params=None, headers=None, again=False):
        with self.lock:
            return self._answer(method, path, body, params)

    def _answer(self, method, path, body, params):
        if self.is_down:
            raise Unreachable("the node is down")
        if path.startswith("/v1/clients/"):
            client = int(path.rpartition("/")[2].removesuffix(":renew"))
            if client not in self.state.leases:
                raise Refused("stale_token")
            return self.commit(CloseClient(client)) if method == "DELETE" else {}
        route = ROUTES[path]
        authorized = {RIGHTS: ALL_RIGHTS, REQUIRED_SCOPE: route.endpoint.scope}
        with pytest.raises(StopIteration) as ended:
            inspect.unwrap(route.handler)(authorized, msgspec.convert(body or params, route.endpoint.takes)).send(None)
        if path.endswith(":claim") and self.answers_to_drop:
            self.answers_to_drop -= 1
            raise OutcomeUnknown("the answer was lost")
        return ended.value.value


@pytest.fixture
def world(monkeypatch):
    world = World()

    class Frozen(datetime):
        @classmethod
        def now(cls, tz=None):
            return world.now().astimezone(tz)

    async def commit(command):
        return world.commit(command)

    async def fresh_state(_):
        return world.state

    for module in ("schedulers.base", "executors.base", "triggers.date"):
        monkeypatch.setattr(f"apscheduler.{module}.datetime", Frozen)
    interval = SimpleNamespace(now=Frozen.now, fromtimestamp=datetime.fromtimestamp)
    monkeypatch.setattr("apscheduler.triggers.interval.datetime", interval)
    monkeypatch.setattr("apscheduler.triggers.interval.isinstance", lambda *_: False, raising=False)
    monkeypatch.setattr(own_cluster, "request", world.request)
    shared = SimpleNamespace(node=world, namespace="default", commit=commit)
    monkeypatch.setattr(routes, "HttpRequest", lambda _: shared)
    monkeypatch.setattr(routes, "fresh_state", fresh_state)
    monkeypatch.setattr(lease_access, "node_of", lambda _: world)
    world.clock.advance(0.001)  # as in real life, instants from the clock are no whole seconds
    return world
