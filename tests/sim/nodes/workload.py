"""Clients of a simulated cluster. They use some keys, create and change jobs, and record what they did."""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Awaitable
from dataclasses import dataclass, field, replace
from typing import Any

from peercron.core.commands.jobs import DeleteJob, PauseJob, ResumeJob
from peercron.core.commands.runs import CancelRun, RunJob
from peercron.core.commands.shared_state import DeleteKey, PutKey
from peercron.core.model.jobs import Definition
from peercron.core.model.policies import Guarantee, Misfire, MisfirePolicy, OnDisconnect, Overlap
from peercron.core.model.task_kinds import CommandTask
from peercron.core.model.triggers import CronTrigger, EveryTrigger
from peercron.errors import OutcomeUnknown, Refused
from peercron.node import NodeApi
from tests.linearizable import Operation
from tests.sim.nodes.clients import NO_EFFECT, Clients, Request, commit, put_job, write
from tests.sim.nodes.host import Host

NAMESPACE = "default"
KEYS = 3
WRITERS = 3
JOBS = 4
#: Index of the job that runs almost all the time.
LONG = 1


@dataclass
class Change:
    """A change of a job, with the simulation times of the request and of its answer."""

    call_s: float
    ack_s: float
    what: Any


@dataclass
class JobRecord:
    """The changes of one job from its creation to its deletion, recorded by the client that made the changes."""

    uid: str
    key: str
    #: The definitions of the job, beginning with its creation.
    definitions: list[Change]
    #: Pauses (`what` is True) and resumptions (`what` is False).
    pauses: list[Change] = field(default_factory=list)
    deleted: Change | None = None
    #: Ids of manual runs that were acknowledged.
    manual: list[str] = field(default_factory=list)
    #: How many requests for a manual run had an unknown outcome.
    unknown_manual: int = 0
    #: Ids of runs that a client has tried to cancel.
    cancelled: set[str] = field(default_factory=set)


class Work:
    """Sends the requests of a simulation's clients, and records them.

    Args:
        clients: delivers the requests to the nodes, and returns the answers.
        until_s: when the clients stop, in simulated seconds.
    """

    #: The usual duration of a simulation, in virtual seconds.
    seconds = 600.0
    #: How long jobs still run after the clients have finished.
    epilogue_s = 0.0
    #: How much longer than usual the last runs may take.
    longest_s = 0.0

    def __init__(self, clients: Clients, until_s: float) -> None:
        self.clients, self.until_s = clients, until_s
        self.cluster = clients.cluster
        self.rng = self.cluster.rng
        self.history: list[Operation] = []
        self.records: list[JobRecord] = []
        #: The pauses between requests are divided by this factor.
        self.speed = 1.0
        self._seen: dict[str, int] = {}
        self._written = 0
        self.busy = 0
        self.tally = Counter[str]()

    def start(self) -> None:
        for number in range(WRITERS):
            self.go(self._write_and_read(f"c{number}"))
        for number in range(JOBS):
            self.go(self._keep_job(number))

    def end_faults(self) -> None:
        """End the faults that this work injects itself. This class injects none."""

    @property
    def now_s(self) -> float:
        return self.cluster.time.now_s

    @property
    def over(self) -> bool:
        return self.now_s >= self.until_s

    @property
    def settled(self) -> bool:
        """Whether all attempts of mode slice have ended. This class has no jobs in that mode, but a subclass has."""
        return True

    def go(self, work: Awaitable[None]) -> None:
        async def count() -> None:
            self.busy += 1
            await work
            self.busy -= 1

        self.clients.start(count())

    def any_host(self) -> Host:
        return self.rng.choice(list(self.cluster.hosts.values()))

    # Keys.

    async def _write_and_read(self, client: str) -> None:
        while not self.over:
            await asyncio.sleep(self.rng.uniform(0.5, 6.0) / self.speed)
            key = f"k{self.rng.randrange(KEYS)}"
            kind = self.rng.choices(("get", "put", "cas", "delete"), (5, 4, 3, 1))[0]
            await self.operate(client, self.any_host(), key, kind)

    async def operate(self, client: str, host: Host, key: str, kind: str) -> bool:
        """Do one operation. Record it if it was answered or may have had an effect. Return whether it was answered."""
        argument, request = self._request(key, kind)
        call_s = self.now_s
        self.cluster.note("ask", client, host.name, key, kind, argument)
        try:
            answer = await self.clients.ask(host, request)
        except NO_EFFECT as error:
            self.cluster.note("nothing", client, host.name, type(error).__name__)
            return False
        except OutcomeUnknown:
            self.cluster.note("unknown", client, host.name)
            self.history.append(Operation(client, key, call_s, None, kind, argument))
            return False
        except Refused as error:
            if error.code not in ("conflict", "not_found"):
                self.cluster.violation("refused", f"{client} {kind} {key}: {error.code} {error}")
            answer = False
        self.cluster.note("answer", client, host.name, key, kind, argument, answer)
        self._learn(key, kind, argument, answer)
        self.history.append(Operation(client, key, call_s, self.now_s, kind, argument, answer))
        return True

    def flood(self, host: Host) -> None:
        """Send several writes to one node within half a second."""
        for number in range(self.rng.randint(3, 12)):
            self.go(self._write_once(f"h{number}", host, self.rng.uniform(0, 0.5)))

    async def _write_once(self, client: str, host: Host, delay_s: float) -> None:
        await asyncio.sleep(delay_s)
        await self.operate(client, host, f"k{self.rng.randrange(KEYS)}", "put")

    def _request(self, key: str, kind: str) -> tuple[Any, Request]:
        self._written += 1
        value = f"v{self._written}"
        # Sometimes act as if the key had never been seen.
        known = self._seen.get(key, 0) if self.rng.random() < 0.9 else 0
        match kind:
            case "get":
                return None, _get(key)
            case "put":
                return value, write(PutKey(NAMESPACE, key, value.encode()))
            case "cas":
                return (known, value), write(PutKey(NAMESPACE, key, value.encode(), known))
            case _:
                expected = known or None if self.rng.random() < 0.5 else None
                return expected, _delete(DeleteKey(NAMESPACE, key, expected))

    def _learn(self, key: str, kind: str, argument: Any, answer: Any) -> None:
        if kind == "get":
            self._seen[key] = answer[1] if answer else 0
        elif kind == "delete":
            self._seen[key] = 0
        elif answer is not False:
            self._seen[key] = answer

    # Jobs.

    async def _keep_job(self, number: int) -> None:
        while not self.over:
            await asyncio.sleep(self.rng.uniform(0, 10))
            definition = self._definition(number)
            record = await self._create(definition)
            if record is None:
                return
            self.records.append(record)
            await self._change_job(record, definition)

    async def _create(self, definition: Definition, *, paused: bool | None = None) -> JobRecord | None:
        call_s = self.now_s
        uid = await self.repeat(put_job(definition, paused=paused))
        if uid is None:
            return None
        return JobRecord(uid, f"{NAMESPACE}/{definition.name}", [Change(call_s, self.now_s, definition)])

    async def _change_job(self, record: JobRecord, definition: Definition) -> None:
        ends = self.rng.choice((None, None, self.now_s + self.rng.uniform(60, 300)))
        while not self.over:
            await asyncio.sleep(self.rng.uniform(5, 60))
            if self.over:
                return
            if ends is not None and self.now_s > ends:
                await self._delete(record)
                return
            action = self.rng.choice(("edit", "pause", "run", "run", "run", "cancel"))
            if action == "edit":
                definition = self._edited(definition)
                await self._change(record.definitions, put_job(definition), definition)
            elif action == "pause":
                await self._change(record.pauses, write(PauseJob(record.key)), True)
                await asyncio.sleep(self.rng.uniform(1, 25))
                await self._change(record.pauses, write(ResumeJob(record.key)), False)
            elif action == "run":
                await self._run(record)
            else:
                await self._cancel(record)

    async def _change(self, changes: list[Change], request: Request, what: Any) -> None:
        """Change a job, and record when the request was sent and answered. In between, the old state is valid too."""
        change = Change(self.now_s, float("inf"), what)
        changes.append(change)
        if await self.repeat(request) is not None:
            change.ack_s = self.now_s

    async def _delete(self, record: JobRecord) -> None:
        record.deleted = Change(self.now_s, float("inf"), None)
        if await self.repeat(write(DeleteJob(record.key))) is not None:
            record.deleted.ack_s = self.now_s

    async def _run(self, record: JobRecord) -> None:
        try:
            answer = await self.clients.ask(self.any_host(), write(RunJob(record.key)))
        except (*NO_EFFECT, Refused):
            return
        except OutcomeUnknown:
            record.unknown_manual += 1
            return
        record.manual.append(str(answer))

    async def _cancel(self, record: JobRecord) -> None:
        try:
            runs = await self.clients.ask(self.any_host(), _live_runs(record.uid))
            if runs:
                host, run_id = self.any_host(), self.rng.choice(runs)
                record.cancelled.add(run_id)
                await self.clients.ask(host, write(CancelRun(run_id)))
        except (*NO_EFFECT, Refused, OutcomeUnknown):
            return

    async def repeat(self, request: Request) -> Any:
        """Repeat a request until it is answered. Return the answer, True after a refusal, or None if no answer came.

        After an unknown outcome the client asks the same node again. When this node answers the later request, the
        earlier request can no longer take effect.
        """
        host = self.any_host()
        while not self.over or self.now_s < self.until_s + 120:
            try:
                return await self.clients.ask(host, request)
            except NO_EFFECT:
                host = self.any_host() if self.rng.random() < 0.5 else host
            except OutcomeUnknown:
                pass
            except Refused as error:
                if error.code not in ("not_found", "unsupported"):
                    self.cluster.violation("refused", f"{error.code}: {error}")
                if error.code != "unsupported":  # a node that is starting may not know the cluster's level yet
                    return True
            await asyncio.sleep(self.rng.uniform(0.1, 1.0))
        return None

    # Job definitions.

    def _definition(self, number: int) -> Definition:
        rng, period_s = self.rng, self.rng.choice((3, 5, 8, 12, 20))
        guarantee = rng.choice((Guarantee.AT_LEAST_ONCE, Guarantee.AT_LEAST_ONCE, Guarantee.AT_MOST_ONCE))
        if number <= LONG:
            guarantee = (Guarantee.AT_MOST_ONCE, Guarantee.AT_LEAST_ONCE)[number]
        overlap = (
            Overlap.FORBID,
            Overlap.FORBID,
            rng.choice((Overlap.ALLOW, Overlap.QUEUE_ONE, Overlap.QUEUE_ALL)),
            rng.choice((Overlap.REPLACE, Overlap.FORBID)),
        )[number]
        return Definition(
            name=f"job{number}",
            trigger=self._trigger(period_s),
            task=self._task(period_s, overlap, long=number == LONG),
            overlap=overlap,
            guarantee=guarantee,
            misfire=Misfire(rng.choice(list(MisfirePolicy))),
            timeout_ms=rng.choice((0, 0, 0, period_s * 1_500)),
            kill_grace_ms=rng.choice((500, 3_000, 10_000)),
            on_disconnect=rng.choices((OnDisconnect.KILL, OnDisconnect.KEEP), (9, 1))[0],
            nodes=rng.choices(((), ("n1", "n2")), (9, 1))[0],
        )

    def _trigger(self, period_s: int) -> CronTrigger | EveryTrigger:
        if period_s in (5, 12, 20) and self.rng.random() < 0.4:
            return CronTrigger(f"*/{period_s} * * * * *")
        return EveryTrigger(period_s * 1_000, self.rng.choice((0, 1_234)))

    def _task(self, period_s: int, overlap: Overlap, *, long: bool = False) -> CommandTask:
        rng = self.rng
        low, high = rng.choice(((0.01, 0.3), (0.5, 0.7 * period_s), (0.5 * period_s, 1.6 * period_s), (4.0, 9.0)))
        ignores_term = self.cluster.plan.ignores_term and rng.random() < 0.6
        if ignores_term or long:
            low, high = 5.0, 25.0
        if overlap is Overlap.QUEUE_ALL:
            low, high = 0.01, 0.5 * period_s  # with longer runs, the queue of the job would only grow
        term_s = 1e9 if ignores_term else rng.choice((0.02, 0.5, 5.0, 1e9))
        return CommandTask(("work", str(low), str(high), str(rng.choice((0, 0, 0, 1))), str(term_s)))

    def _edited(self, definition: Definition) -> Definition:
        period_s = self.rng.choice((3, 5, 8, 12, 20))
        trigger = self._trigger(period_s) if self.rng.random() < 0.6 else definition.trigger
        long = definition.name == f"job{LONG}"
        shorter_s = min(period_s, 3) if trigger == definition.trigger else period_s
        return replace(definition, trigger=trigger, task=self._task(shorter_s, definition.overlap, long=long))


# Requests. They call the same methods of the node as the HTTP server does.


def _get(key: str) -> Request:
    async def request(node: NodeApi) -> Any:
        await node.read_barrier(5.0)
        entry = node.state.keys.get(NAMESPACE, {}).get(key)
        return (entry.value.decode(), entry.revision) if entry is not None else None

    return request


def _delete(command: DeleteKey) -> Request:
    async def request(node: NodeApi) -> Any:
        await commit(node, command)
        return True

    return request


def _live_runs(uid: str) -> Request:
    async def request(node: NodeApi) -> Any:
        await node.read_barrier(5.0)
        return node.state.live_runs.get(uid, ())

    return request
