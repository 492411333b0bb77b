"""Work with long runs, and the check that the cluster loses none of them while their `lost_after` lasts.

While a node is well, each of its attempts gets a promise: it is not lost within its `lost_after` from now. The check
computes that value itself, from the job and the age of the attempt.
"""

from __future__ import annotations

import asyncio
import math
from dataclasses import replace

from peercron.core.cluster_state import ClusterState
from peercron.core.model.jobs import Definition
from peercron.core.model.policies import Guarantee
from peercron.core.model.runs import AttemptState
from peercron.core.model.task_kinds import CommandTask
from peercron.core.model.triggers import EveryTrigger
from peercron.core.queries.runs.lookups import find_run
from tests.sim.nodes.clients import Clients
from tests.sim.nodes.guardian import AttemptRecord
from tests.sim.nodes.host import Host
from tests.sim.nodes.workload import NAMESPACE, Work

#: A node is well when it has been ready for this long, without a fault in the cluster.
CONTACT_S = 3.0
LOOK_EVERY_S = 1.0
#: Time for a node to ask for a value and to get it committed.
COMMIT_S = 2.0
#: Events that end the attempts of a host, or their results, whatever their `lost_after` is.
FATAL = frozenset({"expelled", "power", "guardian dies", "stop", "data directory copied"})
#: Events that begin and end a time with faults.
TROUBLE, CALM = frozenset({"burst", "clock far off"}), frozenset({"calm", "clock right"})


def lost_after_s(definition: Definition, age_s: float) -> float:
    if definition.lost_after_ms is not None:
        return definition.lost_after_ms / 1000
    if definition.guarantee is Guarantee.AT_MOST_ONCE:
        return 300
    return max((step_s for step_s in (10, 30, 120, 300) if step_s <= age_s), default=10)  # the slots' distance


class LongWork(Work):
    """Clients whose jobs run for minutes. One job has the default `lost_after`, and one is `at_most_once`."""

    longest_s = 200.0

    def __init__(self, clients: Clients, until_s: float) -> None:
        super().__init__(clients, until_s)
        self._definitions: dict[str, Definition] = {}
        #: Token -> an attempt, and until when it must not be lost.
        self._promises: dict[int, tuple[AttemptRecord, float]] = {}
        self._ready_since_s: dict[str, float] = {}
        self._is_calm = True
        #: Token -> the last session that a live attempt had.
        self._sessions: dict[int, int] = {}
        self.cluster.on_note, self.cluster.on_commit = self._on_note, self._on_commit

    def start(self) -> None:
        super().start()
        self.go(self._promise())

    def _definition(self, number: int) -> Definition:
        rng = self.rng
        low_s, high_s = rng.choice(((15, 40), (30, 100), (60, 150)))
        definition = Definition(
            name=f"job{number}",
            trigger=EveryTrigger(10_000),
            task=CommandTask(("work", str(low_s), str(high_s), "0", str(rng.choice((0.5, 1e9, 1e9))))),
            guarantee=Guarantee.AT_MOST_ONCE if number == 0 else Guarantee.AT_LEAST_ONCE,
            lost_after_ms=(None, None, rng.choice((1_000, 3_000, 8_000)), rng.choice((20_000, 120_000)))[number],
        )
        known = self._definitions.setdefault(f"{NAMESPACE}/{definition.name}", definition)
        return replace(definition, lost_after_ms=known.lost_after_ms)

    def _edited(self, definition: Definition) -> Definition:
        return replace(definition, task=self._definition(int(definition.name[-1])).task)

    async def _promise(self) -> None:
        while not self.over:
            await asyncio.sleep(LOOK_EVERY_S)
            well = {name for name, host in self.cluster.hosts.items() if self._is_well(host)}
            for token, ran in self.cluster.alive.items():
                age_s = self.now_s - ran.start_s - COMMIT_S
                if ran.host in well and age_s > 0 and self._is_at_work(ran):
                    value_s = lost_after_s(self._definitions[ran.job_key], age_s / 1.02)
                    self._promises[token] = ran, self.now_s + value_s / 1.02

    def _is_well(self, host: Host) -> bool:
        if not (self._is_calm and host.process is not None and host.process.serves) or host.name in self.cluster.copies:
            self._ready_since_s.pop(host.name, None)
            return False
        return self.now_s - self._ready_since_s.setdefault(host.name, self.now_s) >= CONTACT_S

    def _is_at_work(self, ran: AttemptRecord) -> bool:
        """Return whether the attempt has not got TERM yet."""
        attempts = [each for guardian in self.cluster.hosts[ran.host].guardians for each in guardian.attempts.values()]
        return any(each.ran is ran and each.planned_end is None for each in attempts)

    def _on_note(self, _at_s: float, what: str, details: tuple[object, ...]) -> None:
        if what in TROUBLE | CALM:
            self._is_calm = what in CALM
        elif what in FATAL:
            self._promises = {token: each for token, each in self._promises.items() if each[0].host != details[0]}

    def _on_commit(self, state: ClusterState) -> None:
        for token, (ran, until_s) in tuple(self._promises.items()):
            run = find_run(state, ran.run_id)
            attempt = next((each for each in run.attempts if each.token == token), None) if run else None
            if attempt is not None and attempt.state is AttemptState.STARTED:
                self.tally["adoptions"] += self._sessions.get(token, attempt.session) != attempt.session
                self._sessions[token] = attempt.session
                continue
            del self._promises[token]
            if attempt is None or attempt.state is not AttemptState.LOST:
                self.tally["long_runs_kept"] += 1
            elif min(self.now_s, math.inf if ran.succeeded else ran.end_s) < until_s:
                self.cluster.violation("lost too early", f"{ran} had until {until_s:.3f}s: {attempt.reason!r}")
            else:
                self.tally["long_runs_lost_after_their_time"] += 1
