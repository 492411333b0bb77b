"""The list of problems as findings of the doctor."""

from __future__ import annotations

from typing import Final

from peercron.core.cluster_state import ClusterState
from peercron.core.model.alerts import ProblemKind
from peercron.core.model.problem_kinds import KINDS
from peercron.core.model.runs import RunState
from peercron.core.names import short_name
from peercron.core.queries.alerts.stalled_jobs import is_by_calendar
from peercron.core.queries.runs.lookups import find_entry
from peercron.system.service_steps import SEE_LOG, advised
from peercron.units import span
from peercron.views.findings import Finding, Severity
from peercron.views.problems.advice import advice_for
from peercron.views.problems.problem import ListedProblem, error_of
from peercron.views.problems.repair_texts import repair_text
from peercron.views.problems.repairs import ConfirmDown, SuggestedRepair, repair_view, steps_of_repair
from peercron.views.problems.unreadable_secrets import UNREADABLE_SECRETS

#: The check of all problems whose job has succeeded since. They are notes.
UNDONE: Final = "slots_undone"
#: Only the node on a host can examine these.
_OF_HOSTS: Final = (
    ProblemKind.CLOCK,
    ProblemKind.DISK,
    ProblemKind.DISK_FULL,
    ProblemKind.CERTIFICATE,
    ProblemKind.BACKUP,
    ProblemKind.IMPORT_FAILED,
)
_VERBS: Final = {RunState.TIMED_OUT: "timed out", RunState.LOST: "was lost"}


def check_of(problem: ListedProblem, here: str) -> str:
    """Return the check of a problem, or "" if it gets no finding. `here`: the name of the answering node.

    The doctor examines its own host, the quorum and calendars by itself, and finds those problems sooner.
    """
    check = KINDS[problem.kind].check
    if not problem.is_shown or not check or (problem.kind in _OF_HOSTS and problem.subject == here):
        return ""
    if problem.alert is not None and is_by_calendar(problem.alert.reason):
        return ""
    return check if problem.is_open else UNDONE


def finding_of(state: ClusterState, problem: ListedProblem, since_ms: int, now_ms: int) -> Finding:
    """Return the finding of a problem that has a check. `since_ms`: the start of the list's period."""
    kind = KINDS[problem.kind]
    repair = advice_for(state, problem, since_ms).repair
    severity = Severity.CRITICAL if kind.gravity == "critical" else Severity.WARNING
    return Finding(
        severity=severity if problem.is_open and problem.is_wrong else Severity.NOTE,
        check=kind.check if problem.is_open else UNDONE,
        where=f"{kind.subject} {problem.subject}",
        what=problem.with_notes(_what(state, problem, now_ms)),
        advice=_advice(problem, repair),
        last_line=error_of(state, problem).text,
        repair=repair,
    )


def _what(state: ClusterState, problem: ListedProblem, now_ms: int) -> str:
    ago, times, reason = span(max(0, now_ms - problem.since_ms)), problem.times, problem.reason
    if problem.kind == ProblemKind.FAILED:
        entry = find_entry(state, problem.run_id)
        verb = _VERBS.get(entry.outcome, "failed") if entry is not None else "failed"
        series = f"{times:,} runs did not succeed; the last one" if times > 1 else "a run"
        return f"{series} {verb}" + f": {reason}".removeprefix(f": {verb}") * bool(
            reason
        )  # as in "timed out after 5 s"
    if problem.kind == ProblemKind.MISSED:
        slots = "1 slot was" if times == 1 else f"{times:,} slots were"
        has_earlier = problem.alert is not None and times > problem.alert.count  # a success came between
        return f"{slots} missed" + f", the first {ago} ago" * (not has_earlier) + f"; the last one: {reason}"
    if problem.alert is None or not problem.is_of_job:
        return reason
    step = f"the flow failed in {short_name(problem.alert.step)}: " if problem.alert.step else ""
    return f"{step * (problem.kind == ProblemKind.FLOW)}{reason}, first noticed {ago} ago"


def _advice(problem: ListedProblem, repair: SuggestedRepair | None) -> str:
    if repair is None:
        return "wait for the run that repairs it"
    if problem.kind in _OF_HOSTS:
        return f"run `peercron doctor --addr` with the address of {problem.subject}"
    if problem.kind == ProblemKind.NODE_LOST and problem.known_repair is not None:
        # The suggested repair would be to run `peercron doctor`, which the reader has just done.
        return advised("see the log of the node", SEE_LOG)
    if problem.kind in (ProblemKind.STATES_DIFFER, ProblemKind.TOKEN_EXPIRES, ProblemKind.OLD_CODE, UNREADABLE_SECRETS):
        return repair.note
    if problem.kind == ProblemKind.WORKERS_LOST:
        return (
            f"{repair.command}; if they are gone for good: peercron worker remove --offline --group {problem.subject}"
        )
    text = advised(repair_text(repair_view(repair)), *steps_of_repair(repair))
    return f"bring it back; if its host is off: {text}" if isinstance(repair, ConfirmDown) else text
