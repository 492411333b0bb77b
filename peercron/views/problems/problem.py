"""Problem: one thing that is wrong with one job, queue, node or group, and the verdict that follows from all."""

from __future__ import annotations

from collections.abc import Iterable
from enum import Enum, auto
from typing import TYPE_CHECKING, Final, NamedTuple

from peercron.core.cluster_state import ClusterState
from peercron.core.limits import GAP_SLOTS_MAX
from peercron.core.model.alerts import OF_QUEUES, OpenAlert, ProblemKind
from peercron.core.model.history_rows import HistoryRow
from peercron.core.model.problem_kinds import KINDS, ONLY_AHEAD
from peercron.core.model.runs import AttemptState, RunState
from peercron.core.queries.runs.lookups import find_run
from peercron.system.text.error_lines import ErrorLine
from peercron.views.problems.repairs import SuggestedRepair
from peercron.views.runs.error_lines import ERROR_LINE_LENGTH_MAX, FAILURES, error_line, error_line_of

if TYPE_CHECKING:
    from peercron.formats.api.repairs import ClusterVerdict, Wording

# The kinds that send no alert. All others are the values of `ProblemKind`.
#: No online node may run a job.
WAITING: Final = "waiting"
#: A user has paused or cancelled a step of a flow, or a pause of the cluster has skipped the last slot of a job.
STOPPED: Final = "stopped"
#: Attempts may still run on a lost member or worker.
DISCONNECTED: Final = "disconnected"
#: A node or a group of workers was lost, and is back.
AWAY: Final = "away"
#: Some of the notes of a problem.
LATER_SUCCESS: Final = "a later slot succeeded"
NOT_MADE_UP: Final = "a later success does not make up for it"
NONE_SINCE: Final = "a later run wrote none"
RUNS_AGAIN: Final = "runs again now"
_OF_JOBS: Final = frozenset(kind.name for kind in KINDS.values() if kind.subject == "job")
_WITH_ERROR: Final = frozenset({ProblemKind.FAILED, ProblemKind.FLOW, ProblemKind.FLAPPING})
#: The oldest slots of a long gap share one entry of the ledger.
LONG_GAP: Final = f"earlier slots may be missed too, because only {GAP_SLOTS_MAX + 1:,} of one gap are counted"


class Standing(Enum):
    """How much a problem asks of people."""

    OPEN = auto()  # It needs attention, and counts for exit codes and for the verdict.
    RECOVERED = auto()  # The job has gone on with other slots, but the work of these is still undone.
    EXPECTED = auto()  # A user has caused it, or has started its repair.
    OVER = auto()  # It has left no work undone.


class PlanningStop(NamedTuple):
    """The leader plans no slots. The state cannot know that, so the answering node says it."""

    reason: str
    lasts_ms: int


class ListedProblem(NamedTuple):
    """One entry of the list. It is cheap to make: `error_of` and `repair_of` run only for those that are shown."""

    kind: str
    #: Key of the job or the queue, or name of the node, the group or the cluster.
    subject: str
    since_ms: int
    last_ms: int
    reason: str
    standing: Standing = Standing.OPEN
    #: How often it has happened.
    times: int = 1
    run_id: str = ""
    #: Why the problem is not, or not only, what its reason says.
    notes: tuple[str, ...] = ()
    #: The problem that says it all. Views show that one instead.
    covered_by: ListedProblem | None = None
    alert: OpenAlert | None = None
    #: The newest slot with the problem, from the history. None: the problem is known from the state alone.
    row: HistoryRow | None = None
    #: The repair, if the search for the problem has found it too. Views call `repair_of`.
    known_repair: SuggestedRepair | None = None
    #: True: a webhook call or an event has failed, and a retry can still do its work.
    awaits_retry: bool = False

    @property
    def is_open(self) -> bool:
        return self.standing is Standing.OPEN

    @property
    def is_mild(self) -> bool:
        """Return whether this is error output that names no error, such as the progress meter of curl.

        Views name such a problem, but it changes neither the verdict nor an exit code.
        """
        alert = self.alert if self.kind == ProblemKind.ERROR_OUTPUT else None
        return alert is not None and not error_line(alert.error_output).is_error

    @property
    def is_wrong(self) -> bool:
        """Return whether the problem counts for the exit code of `report`."""
        return self.awaits_retry or (self.is_open and self.kind not in ONLY_AHEAD and not self.is_mild)

    @property
    def is_of_job(self) -> bool:
        return self.kind in _OF_JOBS

    @property
    def is_shown(self) -> bool:
        """Return whether all views name the problem. `report` also has those that ask for nothing."""
        return self.covered_by is None and self.standing in (Standing.OPEN, Standing.RECOVERED)

    def with_notes(self, text: str) -> str:
        may_be_more = self.kind == ProblemKind.MISSED and self.times > GAP_SLOTS_MAX
        return "; ".join(filter(None, [text, LONG_GAP * may_be_more, *self.notes]))


def wording_of(kind: str) -> Wording:
    """Return the words of a kind as JSON."""
    declared = KINDS[kind]
    return {"of": declared.subject, "words": declared.words, "gravity": declared.gravity}


def error_of(state: ClusterState, problem: ListedProblem, chars_max: int = ERROR_LINE_LENGTH_MAX) -> ErrorLine:
    """Return the error line of a problem's run. Problems share a cause only if equal lines have `is_error`."""
    if problem.kind == ProblemKind.ERROR_OUTPUT and problem.alert is not None:
        return error_line(problem.alert.error_output, chars_max)
    if problem.kind not in _WITH_ERROR or not problem.run_id:
        return ErrorLine()
    run, row = find_run(state, problem.run_id), problem.row
    if run is not None:
        line, outcome = error_line_of(run, chars_max), run.state
        if (
            not line.text and outcome is RunState.FAILED and run.shards
        ):  # only the first failed shards keep their output
            tails = (each.output_tail for each in run.tries if each.state is AttemptState.FAILED)
            line = error_line(next(filter(None, tails), ""), chars_max)
    elif row is not None and row.run_id == problem.run_id and row.outcome in FAILURES:
        line, outcome = error_line(row.last_line, chars_max), RunState(row.outcome)
    else:
        return ErrorLine()
    # The output of a run that timed out or was lost says how far it came, and not why it ended.
    return line if outcome is RunState.FAILED else line._replace(is_error=False)


def verdict_of(problems: Iterable[ListedProblem], *, has_leader: bool, members_are_well: bool) -> ClusterVerdict:
    """Return how the cluster is doing. The consensus notices a lost member before the state has its problem."""
    if not has_leader:
        return "no_leader"
    kinds = {problem.kind for problem in problems if problem.is_open and not problem.is_mild}
    if ProblemKind.NOT_PLANNING in kinds or ProblemKind.TIME_AHEAD in kinds:
        return "not_planning"
    if not members_are_well or kinds - _OF_JOBS - OF_QUEUES - ONLY_AHEAD:
        return "degraded"
    return "attention" if kinds else "healthy"
