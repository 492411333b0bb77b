"""Groups the problems by their cause.

Failed runs share a cause only if their error lines are equal, and look like errors. An exit code says nothing: most
programs end with 1.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import field
from hashlib import blake2b
from typing import NamedTuple

from peercron.access.sight import sight_of
from peercron.core.cluster_state import ClusterState
from peercron.core.model.alerts import ProblemKind
from peercron.core.model.runs import Run
from peercron.core.names import matches
from peercron.core.queries.alerts.recipients import teams_that_silence
from peercron.core.queries.flows.packed_flows import has_flow
from peercron.core.queries.runs.lookups import find_run
from peercron.first_use import dataclass
from peercron.system.cooperative_iteration import iterate_cooperatively
from peercron.views.problems.problem import ListedProblem, error_of


class Cause(NamedTuple):
    """The cause that the problems of one group have in common."""

    kind: str
    is_of_jobs: bool
    #: The error line or the reason that they share, or else the subject of the only problem.
    text: str
    is_shared: bool = False
    flow_id: str = ""
    #: 0: no silence covers them.
    silenced_until_ms: int = 0
    is_recovered: bool = False

    @property
    def id(self) -> str:
        return blake2b(ascii(self).encode(), digest_size=6).hexdigest()


@dataclass(slots=True)
class Groups:
    """Problems by their cause, and the numbers of the groups. Each group counts for one of the three."""

    by_cause: dict[Cause, list[ListedProblem]] = field(default_factory=dict)
    open: int = 0
    recovered: int = 0
    silenced: int = 0

    def add(self, cause: Cause, problem: ListedProblem) -> None:
        if cause not in self.by_cause:
            self.silenced += bool(cause.silenced_until_ms)
            self.recovered += cause.is_recovered and not cause.silenced_until_ms
            self.open += not (cause.is_recovered or cause.silenced_until_ms)
        self.by_cause.setdefault(cause, []).append(problem)


async def group_problems(state: ClusterState, problems: Iterable[ListedProblem], now_ms: int) -> Groups:
    """Group the problems that all views show."""
    groups, whole = Groups(), sight_of(state).state  # a silence of the whole cluster covers the jobs of a team too
    async for problem in iterate_cooperatively(problems):
        if problem.is_shown:
            ends_ms = [
                silence.until_ms
                for pattern, silence in whole.silences.items()
                if silence.until_ms > now_ms and matches(pattern, problem.subject)
            ]
            if problem.alert is not None:  # the silence of a team covers its workers only for that team
                of_teams = teams_that_silence(whole, problem.alert.kind, problem.subject, now_ms)
                ends_ms += [until_ms for team, until_ms in of_teams.items() if team in sight_of(state).namespaces]
            cause = _cause(state, problem)
            groups.add(
                cause._replace(silenced_until_ms=max(ends_ms, default=0), is_recovered=not problem.is_open), problem
            )
    return groups


def _cause(state: ClusterState, problem: ListedProblem) -> Cause:
    if problem.kind == ProblemKind.MISSED and problem.reason:
        return Cause(problem.kind, True, problem.reason, is_shared=True)
    if problem.kind not in (ProblemKind.FAILED, ProblemKind.FLOW):
        return Cause(problem.kind, problem.is_of_job, problem.subject)
    line, run = error_of(state, problem), find_run(state, problem.run_id)
    flow_id = run.flow if run is not None and _is_step(state, run) else ""
    kind = ProblemKind.FLOW.value if flow_id else problem.kind
    return Cause(kind, True, line.text if line.is_error else problem.subject, line.is_error, flow_id)


def _is_step(state: ClusterState, run: Run) -> bool:
    """Return whether a run belongs to a flow of several jobs that can be retried."""
    has_steps = bool(run.flow) and (run.flow != run.id or run.job_key in state.followers)
    return has_steps and has_flow(state, run.flow) and sight_of(state).flow(run.flow)
