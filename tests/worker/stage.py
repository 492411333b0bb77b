"""A real worker in manual time, with voters that the test scripts and an executor that starts no process."""

from __future__ import annotations

import asyncio
import functools
import random
from dataclasses import replace
from pathlib import Path
from unittest.mock import patch

from peercron.core.command_result import Done
from peercron.core.commands.members import ExpireSession, StopSession
from peercron.core.commands.runs import AttemptFinished, AttemptStarted, ExtendAttempt
from peercron.core.model.policies import Guarantee
from peercron.core.model.runs import AttemptState
from peercron.core.model.task_kinds import CommandTask
from peercron.core.reconciler.assignments import Assignment, AttemptTerms
from peercron.core.reconciler.attempt_specs import AttemptSpec
from peercron.core.reconciler.lost_after import LostAfterRange
from peercron.execution.interfaces import AttemptResult
from peercron.formats.wire import worker_messages as wire
from peercron.system.config.worker_settings import WorkerSettings
from peercron.worker.connections import ConnectFailed
from peercron.worker.injected_dependencies import WorkerDependencies
from peercron.worker.worker import Worker
from tests.manual_time_loop import call_at_once, run_in_manual_time

A, B, C = URLS = ("https://a:8400", "https://b:8400", "https://c:8400")


def in_manual_time(test):
    @functools.wraps(test)
    def run(*arguments, **more):
        with patch.object(asyncio, "to_thread", call_at_once):  # manual time does not wait for a thread
            run_in_manual_time(asyncio.wait_for(test(*arguments, **more), 3_600))

    return run


def now():
    return asyncio.get_running_loop().time()


async def until(condition, seconds=120):
    async with asyncio.timeout(seconds):
        while not condition():  # noqa: ASYNC110 - manual time
            await asyncio.sleep(0.01)


class LoopClock:
    monotonic = staticmethod(now)

    def wall_ms(self):
        return round(now() * 1000)


class Executor:
    """Records the orders. An attempt runs until `finish`, or until it is told to end."""

    def __init__(self, on_started, on_finished):
        self._on_started, self._on_finished = on_started, on_finished
        self.running, self.ready, self.launched, self.extended = {}, set(), [], {}
        self.lease, self.detached = None, False
        #: (run id, token) -> the file with its output.
        self.outputs = {}

    async def start(self): ...
    def forget(self, *key): ...

    def log_path(self, *key):
        return self.outputs.get(key)

    def held(self):
        return list(self.running)

    def launch(self, spec, lost_after_s=0.0):
        if lost_after_s:
            self.extend(spec.run_id, spec.token, lost_after_s)
        self.running[spec.run_id, spec.token] = spec
        self.launched.append(spec)
        asyncio.get_running_loop().call_soon(self._on_started, spec.run_id, spec.token, 1)

    def finish(self, key, outcome=AttemptState.SUCCEEDED, *, tail="", reason=""):
        if self.running.pop(key, None):
            self._on_finished(AttemptResult(*key, outcome, 0, 1, 2, reason, tail))

    def stop(self, run_id, token, reason):
        asyncio.get_running_loop().call_soon(self.finish, (run_id, token), AttemptState.CANCELLED)

    def set_lease(self, *lease):
        self.lease = lease

    def extend(self, run_id, token, seconds):
        self.extended[run_id, token] = seconds

    def ends_with_node(self):
        return bool(self.running.keys() - self.extended.keys())

    async def end_unextended(self, reason):
        await asyncio.sleep(2)
        for key in self.running.keys() - self.extended.keys():
            self.finish(key, AttemptState.LOST)

    async def detach(self, grace_s):
        self.detached = True
        await self.end_unextended("")

    async def close(self, grace_s):
        for key in list(self.running):
            self.finish(key, AttemptState.LOST)


class Link:
    """A connection. The worker uses the methods of `Connection`, and the voter uses `tell`."""

    def __init__(self, stage, url):
        self.stage, self.url, self.closed, self.sent = stage, url, False, []
        self._inbox = asyncio.Queue()

    def send(self, message):
        if not self.closed:
            self.sent.append(wire.unpack_from_worker(message))
            asyncio.get_running_loop().call_soon(self.stage.hear, self, self.sent[-1])

    async def receive(self):
        return await self._inbox.get()

    def close(self):
        self.closed = True
        self._inbox.put_nowait(None)

    def tell(self, *messages):
        for message in messages:
            self._inbox.put_nowait(wire.pack(message))


class Stage(WorkerDependencies):
    """The dependencies of one worker, and its cluster."""

    def __init__(self, folder: Path, seed=0, **changes):
        settings = WorkerSettings(addresses=URLS, name="web", data_dir=folder, token="pcr_1")
        super().__init__(replace(settings, **changes), clock=LoopClock(), rng=random.Random(seed))
        self.index, self.attempts, self.stopping, self.recoveries = 10, {}, False, 0
        self.links, self.hellos, self.reports = [], [], []
        #: URL -> the error of its connections, or its answer to `Hello`.
        self.answers = {}
        #: URLs that hang, and kinds of messages that all voters ignore.
        self.silent, self.ignored = set(), set()
        self.ended_sessions = set()
        self.worker = Worker(self.settings, self)

    async def started(self):
        await self.worker.start()
        await until(self.worker.ready.is_set)
        return self

    def connector(self):
        return self

    def executor(self, data_dir, on_started, on_finished):
        self.processes, self.folder = Executor(on_started, on_finished), data_dir
        return self.processes

    async def connect(self, url):
        if url in self.silent:
            await asyncio.Event().wait()
        if isinstance(error := self.answers.get(url), ConnectFailed):
            raise error
        self.links.append(Link(self, url))
        return self.links[-1]

    async def close(self): ...

    @property
    def link(self):
        return self.links[-1]

    def welcome(self):
        return wire.Welcome("main-1", self.recoveries, self.index, 15_000, "web", URLS)

    def assigned(self):
        return wire.Assigned(self.index, tuple(self.attempts.values()), stopping=self.stopping)

    def spec(self, key):
        return wire.Spec(AttemptSpec(*key, 1, "default/job", 0, CommandTask(shell="true"), 0, 0, {"PEERCRON_URL": "x"}))

    async def assign(self, run_id="run", lost_after_ms=0, guarantee=Guarantee.AT_LEAST_ONCE, most_ms=None):
        self.index += 1
        key, wanted = (run_id, self.index), LostAfterRange(lost_after_ms, most_ms or lost_after_ms)
        assignment = Assignment(*key, AttemptState.ASSIGNED, guarantee, "", False)
        self.attempts[key] = assignment, AttemptTerms(0, wanted, None, False)
        self.link.tell(self.assigned(), self.spec(key))
        await asyncio.sleep(0.5)
        return key

    def expire(self):
        self.ended_sessions.add(self.hellos[-1].session)
        self.attempts = {key: rows for key, rows in self.attempts.items() if rows[1].lost_after_ms}
        self.link.tell(wire.Expired(self.hellos[-1].session))

    def hear(self, link, message):
        if link.url in self.silent or type(message) in self.ignored:
            return
        match message:
            case wire.Hello():
                self.hellos.append(message)
                if link.url in self.answers:
                    link.tell(*self.answers[link.url])
                elif message.session in self.ended_sessions:
                    link.tell(wire.Expired(message.session))
                else:
                    link.tell(self.welcome(), self.assigned(), *map(self.spec, self.attempts.keys() - message.held))
            case wire.Heartbeat(number):
                link.tell(wire.Confirmed(number))
            case wire.Report(number, command):
                self._apply(command)
                link.tell(self.assigned(), wire.Answer(number, Done(self.index)))

    def _apply(self, command):
        self.index += 1
        self.reports.append(command)
        match command:
            case AttemptStarted(run_id, token) | ExtendAttempt(run_id, token) if (run_id, token) in self.attempts:
                assignment, terms = self.attempts[run_id, token]
                terms = terms._replace(lost_after_ms=command.lost_after_ms)
                self.attempts[run_id, token] = assignment._replace(state=AttemptState.STARTED), terms
            case AttemptFinished(run_id, token):
                self.attempts.pop((run_id, token), None)
            case StopSession():
                self.stopping = True
            case ExpireSession(_, session):
                self.ended_sessions.add(session)

    def ends(self):
        return [(each.run_id, each.outcome.value) for each in self.reports if isinstance(each, AttemptFinished)]
