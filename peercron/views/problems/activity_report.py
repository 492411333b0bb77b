"""The lines of `peercron report`: the problems, and the runs that have been running for the longest time."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping
from heapq import nlargest
from typing import TYPE_CHECKING, Final

from peercron.core.cluster_state import ClusterState
from peercron.core.model.alerts import ProblemKind
from peercron.core.model.history_rows import Repeats
from peercron.core.model.runs import RunState
from peercron.core.reasons import code_of
from peercron.core.struct_rows import as_struct
from peercron.system.text.error_lines import with_error_line
from peercron.units import span
from peercron.views.json_rows import instant
from peercron.views.problems.advice import advice_for
from peercron.views.problems.problem import ListedProblem, error_of, wording_of
from peercron.views.problems.repairs import Look, SuggestedRepair, repair_view
from peercron.views.runs.history import LAST_LINE_LENGTH_MAX, nodes_in_words
from peercron.views.runs.long_runs import LONG_MS_MIN, Usual, started_ms

if TYPE_CHECKING:
    from peercron.formats.api.history import ReportTrouble

#: Maximum number of live runs in the report. It names those that have run for the longest time.
RUNNING_NAMED: Final = 10
#: Maximum number of lines about repeated runs. Certain repeats come first, then the jobs with the most.
REPEATS_NAMED: Final = 20


@as_struct
class ReportLine:
    """One line of the report. `what` is its problem's kind, or "lost", "running", "repeated" or "history"."""

    what: str
    #: Key of the job or the queue, or name of the node or the cluster.
    name: str
    at_ms: int
    why: str
    repair: SuggestedRepair | None
    #: False: the line does not count for the exit code.
    is_wrong: bool = True
    run_id: str = ""
    count: int = 1
    #: Empty: the line is not about a problem.
    kind: str = ""

    @property
    def view(self) -> ReportTrouble:
        """Return the line as JSON."""
        view: ReportTrouble = {
            "what": self.what,
            "name": self.name,
            "at": instant(self.at_ms),
            "count": self.count,
            "why": self.why,
            "command": self.repair.command if self.repair is not None else "",
            "run": self.run_id,
            "wrong": self.is_wrong,
        }
        if self.repair is not None:
            view["repair"] = repair_view(self.repair)
        if self.kind:
            view["wording"] = wording_of(self.kind)
        return view


def problem_line(state: ClusterState, problem: ListedProblem, since_ms: int) -> ReportLine:
    """Return the line of a problem. `since_ms`: the start of the report's period."""
    row = problem.row
    why = with_error_line(problem.reason, error_of(state, problem, LAST_LINE_LENGTH_MAX).text)
    if row is not None and row.nodes and row.run_id == problem.run_id and problem.kind == ProblemKind.FAILED:
        is_of_part = code_of(row.reason).startswith(("part_ended", "parts_ended"))  # the row has the nodes of all parts
        why += "" if is_of_part else f" (on {nodes_in_words(row)})"
    return ReportLine(
        what="lost" if problem.kind == ProblemKind.NODE_LOST else problem.kind,
        name=problem.subject,
        at_ms=row.slot_ms if row is not None else problem.since_ms,
        why=problem.with_notes(why),
        repair=advice_for(state, problem, since_ms).repair,
        is_wrong=problem.is_wrong,
        run_id=problem.run_id,
        count=problem.times,
        kind=problem.kind,
    )


def repeat_lines(repeats: Iterable[Repeats]) -> Iterator[ReportLine]:
    """Yield a line for each job whose runs began more than once. Nothing can repair that, so it is not `is_wrong`."""
    for each in nlargest(REPEATS_NAMED, repeats, key=lambda each: (each.is_certain, each.runs)):
        why = "began again after a lost attempt" if each.is_certain else "may have begun more than once"
        yield ReportLine(
            "repeated", each.job_key, each.slot_ms, f"run {each.run_id} {why}", None, False, each.run_id, each.runs
        )


def running_lines(
    state: ClusterState, run_ids: Iterable[str], slow: Collection[str], usual: Mapping[str, Usual], now_ms: int
) -> Iterator[ReportLine]:
    """Yield a line for each of these runs that has been running for a minute or more. `slow`: the problems of them."""
    for run in filter(None, map(state.runs.get, run_ids)):
        since_ms = started_ms(state, run)
        took_ms, known = max(0, now_ms - since_ms), usual.get(run.job_key)
        if took_ms >= LONG_MS_MIN and (run.state is RunState.RUNNING or run.id in slow):
            why = f"for {span(took_ms)}" + (f", usually {span(known.median_ms)}" if known is not None else "")
            yield ReportLine("running", run.job_key, since_ms, why, Look(run=run.id), run.id in slow, run.id)
