"""A simulated cluster without random faults. Tests decide when time passes and when a node gets a request or stops."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable
from dataclasses import replace
from typing import Any

from peercron.core.commands.jobs import PutJob
from peercron.core.model.jobs import Definition
from peercron.core.model.task_kinds import CommandTask
from peercron.core.model.triggers import EveryTrigger
from peercron.core.queries.runs.lookups import entries_of
from peercron.errors import PeercronError
from peercron.node import NodeApi
from peercron.system.config.timeouts import PROFILES
from tests.sim.nodes.clients import Clients, Request, write
from tests.sim.nodes.cluster import Cluster, Plan
from tests.sim.nodes.host import Host
from tests.sim.nodes.run import plan_of

#: A job whose run takes 0.1 s and succeeds.
EVERY_SECOND = Definition("job", EveryTrigger(1_000), CommandTask(("work", "0.1", "0.1", "0", "0.1")))
#: The longest time that a request may take, in virtual seconds.
ANSWER_S = 60
#: Decides the latencies and timeouts in a scene. The fixture `any_seed` changes it.
SEED = 7


def quiet_plan(members: int, work: str = "plain") -> Plan:
    return replace(plan_of(7, faults="", members=members, work=work), seed=SEED, narrow=False)


class QuietCluster:
    """A cluster that has a leader, and a session for each node."""

    def __init__(self, members: int = 3, profile: str = "wan") -> None:
        self.cluster = Cluster(replace(quiet_plan(members), timers=PROFILES[profile]))
        self.clients = Clients(self.cluster)
        self.prepare()
        for host in self.cluster.hosts.values():
            host.start()
        self.run(10)

    def prepare(self) -> None:
        """Change the cluster before its nodes start. This class changes nothing."""

    def run(self, seconds: float) -> None:
        self.cluster.time.run(seconds)

    @property
    def leader(self) -> Host:
        leader = self.cluster.leader()
        assert leader is not None
        return leader

    @property
    def followers(self) -> list[Host]:
        return [host for host in self.cluster.up if host is not self.leader]

    def api(self, host: Host) -> NodeApi:
        assert host.process is not None
        assert host.process.api is not None
        return host.process.api

    def ask(self, host: Host, request: Request) -> Any:
        """Send a request to a node, let time pass until the answer is there, and return or raise it."""
        return self.finish(self.clients.ask(host, request, ANSWER_S))

    def finish(self, step: Awaitable[Any]) -> Any:
        """Let time pass until this step of a client has ended, and return or raise its result."""
        answers: list[Any] = []

        async def work() -> None:
            try:
                answers.append(await step)
            except PeercronError as error:
                answers.append(error)

        self.clients.start(work())
        for _ in range(10 * ANSWER_S):
            self.run(0.1)
            if answers:
                break
        (answer,) = answers
        if isinstance(answer, PeercronError):
            raise answer
        return answer

    def cut(self, host: Host, others: Iterable[Host]) -> None:
        for other in others:
            self.cluster.network.block(host.name, other.name)
            self.cluster.network.block(other.name, host.name)

    def until(self, condition: Callable[[], object], most_s: float, step_s: float = 0.1) -> None:
        end_s = self.cluster.time.now_s + most_s
        while not condition():
            assert self.cluster.time.now_s < end_s, f"not within {most_s} s"
            self.run(step_s)

    def stop(self, host: Host, *, restart: bool = False) -> None:
        """Stop the node of this host as SIGTERM or SIGUSR2 does. The node stays down for 1,000 seconds."""
        process = host.process
        assert process is not None
        process.loop.call_soon(lambda: process.loop.create_task(host.stop(process, 1_000.0, restart=restart)))

    def put_job(self, job: Definition = EVERY_SECOND) -> None:
        self.ask(self.leader, write(PutJob(job)))

    def slots(self) -> dict[int, str]:
        """Return slot -> outcome from the ledger of the only job."""
        state = self.api(self.leader).state
        (uid,) = state.jobs
        return {row.slot_ms: str(row.outcome) for row in entries_of(state, uid)}
