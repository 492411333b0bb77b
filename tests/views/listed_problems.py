"""The list of problems of a state, and how the report and the doctor render it."""

from __future__ import annotations

from peercron.core.cluster_state import ClusterState
from peercron.core.model.runs import AttemptState, RunState
from peercron.doctor.cluster.problems import check_of, finding_of
from peercron.node.history.slot_outcomes import Trouble
from peercron.views.findings import Finding
from peercron.views.problems.activity_report import ReportLine, problem_line
from peercron.views.problems.problem import ListedProblem
from peercron.views.problems.problem_list import Past, list_problems
from peercron.views.runs.history import known_rows
from tests.core.builders import NOW, SECOND, done, finished, fired, job, place


def listed(state: ClusterState, now_ms: int = NOW, **past) -> list[ListedProblem]:
    return list(filter(None, list_problems(state, Past(**past), now_ms)))


def report_lines(state: ClusterState, now_ms: int = NOW, **past) -> list[ReportLine]:
    return [problem_line(state, each, 0) for each in listed(state, now_ms, **past) if each.covered_by is None]


def findings(state: ClusterState, now_ms: int = NOW, **past) -> list[Finding]:
    """Return the findings that the node "a" makes of the list."""
    return [finding_of(state, each, 0, now_ms) for each in listed(state, now_ms, **past) if check_of(each, "a")]


def end_attempts(state: ClusterState, fails=lambda run: False) -> None:
    """End the live attempts, and those that follow from them."""
    place(state)
    while runs := [run for run in state.runs.values() if run.live_attempt is not None]:
        failure = {"reason": "exit code 1", "output_tail": "fatal: no disk\ncleaning up\n"}
        done(state, finished(runs[0], AttemptState.FAILED, **failure) if fails(runs[0]) else finished(runs[0]))
        place(state)


def run_slots(state: ClusterState, outcomes: str, first: int = 1) -> list[str]:
    """Run a slot of the job in each second: "x" fails, "." succeeds. Returns the ids of the runs."""
    for second, outcome in enumerate(outcomes, first):
        fired(state, NOW + second * SECOND)
        end_attempts(state, lambda run, outcome=outcome: outcome == "x")
    return [f"{job(state).uid}/{NOW + second * SECOND}" for second in range(first, first + len(outcomes))]


def troubles_of(state: ClusterState, name: str = "job") -> list[Trouble]:
    """Return what a history would say about the failed slots of a job."""
    rows, _ = known_rows(state, job(state, name).uid, 0, 1 << 60, 1_000)
    done_ms = {row.slot_ms for row in rows if row.outcome == RunState.SUCCEEDED}
    bad = {row.slot_ms: row for row in rows if row.outcome == RunState.FAILED and row.slot_ms not in done_ms}
    by_hand = all(row.manual for row in rows if row.slot_ms in bad)
    return [Trouble(bad[max(bad)], False, len(bad), min(bad), max(bad), max(done_ms, default=0) > max(bad), by_hand)]
