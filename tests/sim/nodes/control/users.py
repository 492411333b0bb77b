"""The jobs of `--work control`, and what their users do: ask for work, edit and repair."""

from __future__ import annotations

import json
import random
from dataclasses import replace
from typing import Any

from peercron.core.cluster_state import ClusterState
from peercron.core.commands import Command
from peercron.core.commands.jobs import PutJob
from peercron.core.commands.message_queues import PutItem, PutQueue
from peercron.core.commands.pools import SetPool
from peercron.core.commands.runs import Backfill, CancelRun, RetryFlow, RunJob
from peercron.core.model.jobs import Definition
from peercron.core.model.policies import Concurrency, ForEach, Guarantee, MaxFailures, Mode, Overlap, Require, Retry
from peercron.core.model.pools import NO_RATE, Rate
from peercron.core.model.runs import RunState
from peercron.core.model.triggers import ManualTrigger
from peercron.core.queries.flows.packed_flows import flows_of
from peercron.core.queries.runs.lookups import runs_of
from tests.sim.nodes.control.part_watch import CONVERT, LIST
from tests.sim.nodes.modes.jobs import NEVER_OF_TERM, chance

POOLS = ("api", "db")
RATES = (NO_RATE, Rate(14, 1_000), Rate(3, 1_000), Rate(2, 1_000), Rate(1, 200), Rate(5, 2_000))
#: The last two give no valid name of a lock.
VALUES = ("a", "b", "c", "a b/ü", "x" * 200)
PLAIN = ("default/plain", "default/retried", "default/deploy", "default/once")
QUEUE = "calls"
#: The keys that make a job the step after `list`, with a part for each file.
FOR_EACH_FILE = {
    "after": (LIST,),
    "mode": Mode.PARALLEL,
    "overlap": Overlap.QUEUE_ALL,
    "for_each": ForEach(LIST, "files", "file"),
}


class Users:
    """Draws commands. `groups`: the groups of workers that exist."""

    def __init__(self, rng: random.Random, groups: tuple[str, ...]) -> None:
        self._rng, self._groups, self._slot_ms = rng, groups, 0
        #: For each repair of a flow: the runs that its steps had before.
        self._repaired: set[tuple[str, ...]] = set()
        #: Action -> its weight.
        self.actions = {
            self.runs: 5,
            self.items: 3,
            self.flows: 2,
            self.pool_edits: 2,
            self.job_edits: 4,
            self.retries: 1,
            self.flow_repairs: 3,
            self.backfills: 1,
            self.cancels: 1,
        }

    def set_up(self) -> list[Command]:
        pick, job = self._rng.choice, self._job
        retry = Retry(2, base_ms=pick((200, 1_000)))
        parts = {"concurrency": Concurrency(per_job=pick((0, 0, 2))), "max_failures": pick((None, MaxFailures(1)))}
        jobs = [
            job("plain", 0.2, overlap=pick((Overlap.ALLOW, Overlap.QUEUE_ALL)), nodes=pick(((), ("n1",))), workers=()),
            job("retried", 0.4, retry=retry, concurrency=Concurrency(per_job=pick((0, 0, 2)))),
            job("deploy", 0.2, retry=retry, lock="default/deploy", lock_per="site"),
            job("once", 0.2, guarantee=Guarantee.AT_MOST_ONCE, pool="api"),
            job("consumer", 0.1, queue=f"default/{QUEUE}", concurrency=Concurrency(per_node=pick((1, 8)))),
            job("list", 0.05),
            job("convert", 0.3, retry=replace(retry, max=pick((0, 0, 1))), **FOR_EACH_FILE, **parts),
            job("publish", 0.1, after=(CONVERT,), require=pick((Require.ALL_SUCCEEDED, Require.ALL_DONE))),
        ]
        pools = [SetPool(name, pick((1, 2, 4, 10)), rate=pick(RATES)) for name in POOLS]
        return [*pools, PutQueue("default", QUEUE, 30_000, 100), *map(PutJob, jobs)]

    def _job(self, name: str, fails: float, **keys: Any) -> Definition:
        pick = self._rng.choice
        task = chance(0.01, pick((0.05, 0.4, 1.0)), fails=fails, term_s=pick((0.1, NEVER_OF_TERM)), refuses=0.02)
        usual = {
            "overlap": Overlap.ALLOW,
            "workers": pick(((), self._groups)),
            "lost_after_ms": pick((0, 0, 3_000, None)),
            "kill_grace_ms": 1_000,
        }
        return Definition(
            name, ManualTrigger(), task, **usual | self._pool() | self._lock(name) | self._params() | keys
        )

    def _pool(self) -> dict[str, Any]:
        pool = self._rng.choices((*POOLS, ""), (6, 2, 1))[0]
        return {"pool": pool, "priority": self._priority() if pool else 0}

    def _priority(self) -> int:
        return self._rng.choice((-1, 0, 0, 0, 5, 10))

    def _lock(self, name: str) -> dict[str, Any]:
        lock = self._rng.choices(("", "default/deploy", "default/other"), (4, 2, 1))[0]
        per = self._rng.choice(("", "site", "site", "region", *["file"] * 3 * (name == "convert")))
        return {"lock": lock, "lock_per": per if lock else ""}

    def _params(self) -> dict[str, Any]:
        return {"params": (("region", self._rng.choice(VALUES)), ("site", self._rng.choice(VALUES)))}

    def _given(self) -> tuple[tuple[str, str], ...]:
        return (("site", self._rng.choice(VALUES)),) if self._rng.random() < 0.6 else ()

    # Actions. Each gets the state that its user sees.

    def runs(self, _: ClusterState) -> list[Command]:
        return [RunJob(self._rng.choice(PLAIN), self._given()) for _ in range(self._rng.randint(1, 5))]

    def items(self, _: ClusterState) -> list[Command]:
        groups = self._rng.choices(("", "g1", "g2", "g3"), k=self._rng.randint(1, 5))
        return [item(group, self._priority()) for group in groups]

    def flows(self, _: ClusterState) -> list[Command]:
        return [RunJob(LIST, self._given())]

    def pool_edits(self, _: ClusterState) -> list[Command]:
        pick = self._rng.choice
        return [SetPool(pick(POOLS), pick((0, 1, 2, 4, 10)), rate=pick((None, pick(RATES))))]

    def job_edits(self, state: ClusterState) -> list[Command]:
        job = state.jobs[self._rng.choice(list(state.live_runs or state.jobs))].definition
        priority = {"priority": self._priority() if job.pool else 0}
        return [
            PutJob(replace(job, **self._rng.choice((self._pool(), priority, self._lock(job.name), self._params()))))
        ]

    def retries(self, state: ClusterState) -> list[Command]:
        failed = [run for key in PLAIN for run in runs_of(state, state.job_uids[key]) if run.state is RunState.FAILED]
        return [RunJob(run.job_key, again=run.id) for run in self._rng.sample(failed, min(2, len(failed)))]

    def flow_repairs(self, state: ClusterState) -> list[Command]:
        """Repair one flow that has ended with a failure, in one of three ways."""
        for known in flows_of(state, state.job_uids[LIST]):
            flow, steps = known.flow, known.steps
            run_ids = tuple(step.run_id for step in steps.values())
            failed = [key for key, step in steps.items() if step.state is RunState.FAILED]
            if failed and flow.id not in state.flows and run_ids not in self._repaired:
                self._repaired.add(run_ids)
                ways: list[Command] = [RetryFlow(flow.id), RetryFlow(flow.id, LIST)]
                if CONVERT in failed:
                    ways.append(RunJob(CONVERT, again=steps[CONVERT].run_id, failed_only=True))
                return [self._rng.choice(ways)]
        return []

    def backfills(self, _: ClusterState) -> list[Command]:
        self._slot_ms += 2
        return [Backfill(self._rng.choice((*PLAIN, LIST)), (self._slot_ms - 1, self._slot_ms), at_once=2)]

    def cancels(self, state: ClusterState) -> list[Command]:
        live = [run.id for run in state.runs.values() if run.job_key in PLAIN]
        return [CancelRun(self._rng.choice(live))] if live else []


def item(group: str = "", priority: int = 0) -> PutItem:
    """Return an item whose payload tells the attempt its group."""
    return PutItem("default", QUEUE, json.dumps({"group": group}).encode(), priority=priority, group=group)
