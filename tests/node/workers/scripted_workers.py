"""A simulated cluster of real nodes, and workers that send only what a test tells them to."""

from __future__ import annotations

import asyncio
from collections import deque
from dataclasses import replace

from peercron.core.commands.runs import RunJob
from peercron.core.commands.tokens import CreateToken
from peercron.core.feature_level import LEVEL
from peercron.core.model.jobs import Definition
from peercron.core.model.members import MemberInfo
from peercron.core.model.task_kinds import CommandTask
from peercron.core.model.tokens import Scope
from peercron.core.model.triggers import ManualTrigger
from peercron.formats.api.credentials import digest_of
from peercron.formats.wire.worker_messages import (
    Answer,
    Assigned,
    Confirmed,
    Heartbeat,
    Hello,
    Report,
    Welcome,
    pack,
    unpack_from_voter,
)
from peercron.node.workers.connections import Origin
from tests.sim.nodes.clients import write
from tests.sim.nodes.faultless_cluster import QuietCluster

SECRET = b"the secret of the cluster"
ADMIN_TOKEN, WEB_TOKEN, DB_TOKEN = ("pcr_" + digit * 40 for digit in "012")
#: The simulated clusters have the profile wan.
LEASE_S = 30


def hello_of(name, session=1, place="here", **changes):
    info = MemberInfo(f"{name}.01", name, "", "", level=LEVEL, place=place)
    return replace(Hello(info, f"key of {name}", session), **changes)


def job_of(name="job", group="web", **changes):
    return replace(Definition(name, ManualTrigger(), CommandTask((f"task-of-{name}",)), workers=(group,)), **changes)


class Line:
    """A `WorkerConnection` without delay. `got` has the voter's messages, and `raw` their bytes."""

    def __init__(self):
        self.got, self.raw, self.is_closed, self.reads = [], [], False, True
        self._said, self._changed, self._number = deque(), asyncio.Event(), 0

    async def receive(self):
        await self._until(lambda: self._said)
        return None if self.is_closed else self._said.popleft()

    def send(self, message):
        if not self.is_closed:
            self.raw.append(message)
            self.got.append(unpack_from_voter(message))

    async def wait_received(self):
        await self._until(lambda: self.reads)

    def close(self):
        self.is_closed = True
        self._changed.set()

    async def _until(self, condition):
        while not (condition() or self.is_closed):
            self._changed.clear()
            await self._changed.wait()

    def say(self, message):
        self._said.append(message if isinstance(message, bytes) else pack(message))
        self._changed.set()

    def read_again(self):
        self.reads = True
        self._changed.set()

    def beat(self):
        self._number += 1
        self.say(Heartbeat(self._number))
        return self._number

    def report(self, command):
        self._number += 1
        self.say(Report(self._number, command))
        return self._number

    def all(self, kind):
        return [message for message in self.got if isinstance(message, kind)]

    @property
    def confirmed(self):
        return {message.number for message in self.all(Confirmed)}

    @property
    def attempts(self):
        """(run id, token) in the last list of assignments."""
        return [(each.run_id, each.token) for each, _ in self.all(Assigned)[-1].attempts]


class Voters(QuietCluster):
    """A cluster with an admin token, and worker tokens for the groups web and db."""

    def __init__(self, members=3, *, tokens=True):
        super().__init__(members)
        if tokens:
            self.do(CreateToken("admin", digest_of(ADMIN_TOKEN), (Scope.ADMIN,)))
            self.do(CreateToken("web", digest_of(WEB_TOKEN), (Scope.WORKER,), group="web"))
            self.do(CreateToken("db", digest_of(DB_TOKEN), (Scope.WORKER,), group="db"))

    @property
    def state(self):
        return self.api(self.leader).state

    @property
    def entries(self):
        return self.leader.node.driver.replica.journal.last[0]

    def do(self, command):
        return self.ask(self.leader, write(command))

    def dial(self, hello, host=None, token=WEB_TOKEN, *, is_private=True):
        """Open a connection and send the hello, if any. No time passes."""
        line, process = Line(), (host or (*self.followers, self.leader)[0]).process
        serving = process.api.serve_worker(line, Origin(token, is_private))
        process.loop.call_soon(lambda: process.loop.create_task(serving))
        if hello is not None:
            line.say(hello)
        return line

    def until(self, condition, seconds=10):
        for _ in range(round(seconds * 10)):
            if condition():
                return
            self.run(0.1)
        assert condition(), f"not within {seconds} s"

    def answer_to(self, hello, host=None, token=WEB_TOKEN, **origin):
        line = self.dial(hello, host, token, **origin)
        self.until(lambda: line.got, 20)
        assert line.is_closed != isinstance(line.got[0], Welcome)
        return line.got[0]

    def join(self, name, host=None, token=WEB_TOKEN, **changes):
        line = self.dial(hello_of(name, **changes), host, token)
        self.until(lambda: line.got)
        assert isinstance(line.got[0], Welcome), line.got
        return line

    def beat(self, lines, seconds):
        """Let time pass while these workers send a heartbeat every 4 s."""
        for _ in range(seconds // 4):
            for line in lines:
                line.beat()
            self.run(4)

    def assign(self, line, job=None):
        """Start a run, and return (run id, token) of its attempt when this worker has it."""
        job, before = job or job_of(), line.attempts
        self.put_job(job)
        self.do(RunJob(f"default/{job.name}"))
        self.until(lambda: line.attempts != before)
        return line.attempts[-1]

    def verdict(self, line, command):
        number = line.report(command)
        self.until(lambda: any(answer.number == number for answer in line.all(Answer)))
        return next(answer.verdict for answer in line.all(Answer) if answer.number == number)

    def cut_off(self, host):
        for other in self.cluster.hosts.values():
            if other is not host:
                self.cluster.network.block(host.name, other.name)
                self.cluster.network.block(other.name, host.name)
