"""Groups what needs attention by its cause.

Failed runs share a cause only if their error lines are equal. An exit code says nothing: most programs end with 1.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, field
from hashlib import blake2b
from typing import Final, NamedTuple

from peercron.core.cluster_state import ClusterState
from peercron.core.model.alerts import COUNTED, OF_JOBS, Problem, ProblemKind
from peercron.core.model.runs import Run, RunState
from peercron.core.names import matches
from peercron.core.queries.packed_flows import has_flow
from peercron.core.queries.runs import find_run
from peercron.core.queries.streaks import problem_of
from peercron.core.reasons import words
from peercron.daemon.overview.error_lines import error_line_of
from peercron.formats.api.history import ReportTrouble
from peercron.node.cooperative_iteration import iterate_cooperatively
from peercron.units import parse_instant_ms
from peercron.views.activity_report import started_ms, waiting_lines

#: Alerts that a job has because it fails. They are no problems of their own while it does.
FOLLOW_FROM_FAILURES: Final = (ProblemKind.FLAPPING, ProblemKind.NO_SUCCESS)
#: Kinds of troubles in the report whose subject is a job.
_TROUBLES_OF_JOBS: Final = frozenset({*OF_JOBS, "waiting", "running", "stopped"})


class Case(NamedTuple):
    """One problem of one job, node or queue."""

    subject: str
    since_ms: int
    last_ms: int
    times: int
    run_id: str
    reason: str
    #: The open alert, or else the command that helps.
    source: Problem | str
    last_line: str = ""


class Cause(NamedTuple):
    """The cause that the cases of one group have in common."""

    kind: str
    is_of_jobs: bool
    #: The error line or the reason that they share, or else the subject of the only case.
    text: str
    is_shared: bool = False
    flow_id: str = ""
    #: 0: no silence covers them.
    silenced_until_ms: int = 0

    @property
    def id(self) -> str:
        return blake2b(ascii(self).encode(), digest_size=6).hexdigest()


@dataclass(slots=True)
class Groups:
    """Cases by their cause."""

    state: ClusterState
    now_ms: int
    by_cause: dict[Cause, list[Case]] = field(default_factory=dict)
    #: Number of the silenced groups.
    silenced: int = 0
    #: (kind, subject) of each case, and the id of its run.
    named: set[tuple[str, str] | str] = field(default_factory=set)

    def add(self, cause: Cause, case: Case) -> None:
        ends_ms = [
            silence.until_ms
            for pattern, silence in self.state.silences.items()
            if silence.until_ms > self.now_ms and matches(pattern, case.subject)
        ]
        if ends_ms:
            cause = cause._replace(silenced_until_ms=max(ends_ms))
            self.silenced += cause not in self.by_cause
        self.by_cause.setdefault(cause, []).append(case)
        self.named.update([(cause.kind, case.subject), case.run_id])

    def add_trouble(self, trouble: ReportTrouble) -> None:
        """Add a line of the report, unless a case has its run, or its kind and its subject."""
        kind, subject, run_id = trouble["what"], trouble["name"], trouble["run"]
        if (kind, subject) not in self.named and not (run_id and run_id in self.named):
            at_ms = parse_instant_ms(trouble["at"])
            case = Case(subject, at_ms, at_ms, trouble["count"], run_id, trouble["why"], trouble["command"])
            self.add(Cause(kind, kind in _TROUBLES_OF_JOBS, subject), case)


async def open_groups(state: ClusterState, slow: Iterable[str], now_ms: int) -> Groups:
    """Group the open alerts, the runs that wait for a node, and the runs in `slow`, which take longer than usual."""
    groups = Groups(state, now_ms)
    async for problem in iterate_cooperatively(list(state.problems.values())):
        if not _is_part_of_failure(state, problem):
            groups.add(*_cause_and_case(state, problem))
    for run in filter(None, map(state.runs.get, slow)):
        if (ProblemKind.LONG, run.job_key) not in groups.named:
            since_ms, reason = started_ms(state, run), "the run takes much longer than usual"
            case = Case(run.job_key, since_ms, since_ms, 1, run.id, reason, f"peercron run show {run.id}")
            groups.add(Cause(ProblemKind.LONG.value, True, run.job_key), case)
    for line in waiting_lines(state, now_ms):
        groups.add_trouble(line.view)
    return groups


def _is_part_of_failure(state: ClusterState, problem: Problem) -> bool:
    """Return whether the open failure of a job says it all: that of the same job, or of the step of a flow."""
    if problem.kind is ProblemKind.FLOW:
        step = problem.step or getattr(find_run(state, problem.run_id), "job_key", "")
        return problem_of(state, ProblemKind.FAILED, step) is not None
    return problem.kind in FOLLOW_FROM_FAILURES and problem_of(state, ProblemKind.FAILED, problem.subject) is not None


def _cause_and_case(state: ClusterState, problem: Problem) -> tuple[Cause, Case]:
    kind, reason = problem.kind, words(problem.reason).removeprefix("missed: ")
    run = find_run(state, problem.run_id) if problem.run_id and kind in OF_JOBS else None
    line, count = error_line_of(run), problem.count if kind in COUNTED else 1
    case = Case(problem.subject, problem.since_ms, problem.last_ms, count, problem.run_id, reason, problem, line)
    if kind is ProblemKind.MISSED and reason:
        return Cause(kind.value, True, reason, is_shared=True), case
    if kind not in (ProblemKind.FAILED, ProblemKind.FLOW) or run is None:
        return Cause(kind.value, kind in OF_JOBS, problem.subject), case
    # The last line of a run that timed out or was lost says how far it came, and not why it ended.
    is_shared = bool(line) and run.state is RunState.FAILED
    flow_id = run.flow if _is_step(state, run) else ""
    cause = Cause((ProblemKind.FLOW if flow_id else kind).value, True, line if is_shared else run.job_key, is_shared)
    return cause._replace(flow_id=flow_id), case._replace(subject=run.job_key) if flow_id else case


def _is_step(state: ClusterState, run: Run) -> bool:
    """Return whether a run belongs to a flow of several jobs that can be retried."""
    return bool(run.flow) and (run.flow != run.id or run.job_key in state.followers) and has_flow(state, run.flow)
