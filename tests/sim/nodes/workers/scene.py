"""A simulated cluster with real workers and without random faults. Tests decide what happens, and when."""

from __future__ import annotations

from typing import Any

from peercron.core.cluster_state import ClusterState
from peercron.core.commands.runs import RunJob
from peercron.core.model.jobs import Definition
from peercron.core.model.task_kinds import CommandTask
from peercron.core.model.triggers import ManualTrigger
from peercron.core.queries.runs.lookups import find_run
from tests.sim.nodes import checker
from tests.sim.nodes.clients import write
from tests.sim.nodes.faultless_cluster import QuietCluster
from tests.sim.nodes.workers.hosts import CREATE_TOKENS, WEB, Fleet
from tests.sim.nodes.workers.watch import WorkerWatch


class WorkerScene(QuietCluster):
    """Three voters, and one worker (`host`) that is connected to a follower (`voter`), or else to the leader."""

    def __init__(self, *, at_leader: bool = False) -> None:
        super().__init__()
        for command in CREATE_TOKENS:
            self.ask(self.leader, write(command))
        self.voter = self.leader if at_leader else self.followers[0]
        self.others = [host for host in self.cluster.up if host is not self.voter]
        self.host = self.fleet.add(WEB)
        self.cut(self.host, self.others)
        self.host.start()
        self.until(lambda: self.host.process.serves, 60)
        self.cluster.network.heal()

    def prepare(self) -> None:
        self.fleet = Fleet(self.cluster)
        self.watch = WorkerWatch(self.fleet)

    @property
    def state(self) -> ClusterState:
        return self.api(self.leader).state

    @property
    def findings(self) -> set[str]:
        """The kinds of violations so far, also those in the attempts that ran."""
        ran = self.cluster.ran
        found = [*checker.check_tokens(ran)]
        for run_id in {one.run_id for one in ran}:
            found += checker.check_attempts(run_id, [one for one in ran if one.run_id == run_id])
        return {kind for kind, _ in found} | {finding.kind for finding in self.cluster.findings}

    def begin_run(self, seconds: float = 10_000, name: str = "job", **keys: Any) -> str:
        """Return the id of a new run that ignores TERM, when its process has started."""
        task = CommandTask(("work", str(seconds), str(seconds), "0", "1e9"))
        self.put_job(Definition(name, ManualTrigger(), task, workers=(WEB,), **keys))
        run_id = self.ask(self.leader, write(RunJob(f"default/{name}")))
        self.until(lambda: any(one.run_id.partition("#")[0] == run_id for one in self.cluster.ran), 10)
        return run_id

    def states(self, run_id: str) -> list[str]:
        return [attempt.state.value for attempt in find_run(self.state, run_id).attempts]
