"""Opens the problem of a flow that did not reach its end, although none of its steps failed."""

from __future__ import annotations

from peercron.core import rules
from peercron.core.apply.alerts.outcomes import note_unfinished
from peercron.core.apply.alerts.problems import close_problem
from peercron.core.apply.alerts.unrepaired_flows import without_unrepaired
from peercron.core.cluster_state import ClusterState
from peercron.core.model.alerts import ProblemKind
from peercron.core.model.dependencies import NOT_NEEDED
from peercron.core.model.flows import End
from peercron.core.model.runs import RunState
from peercron.core.queries.alerts.streaks import problem_of
from peercron.core.queries.flows.joins import job_of
from peercron.core.queries.flows.unfinished_flows import is_cut_short
from peercron.core.reasons import coded, first_code


def note_end(state: ClusterState, end: End) -> None:
    """Open the problem if a step was skipped or cancelled, and neither a user nor an earlier step is the cause.

    The problem belongs to the job that begins the flow. A slot that had no leader has the problem MISSED instead.
    If a retry has made a failed step needless, that step cannot succeed any more, so its problem ends here.
    """
    if state.level not in rules.JOINS_BY_SLOT or end.state not in (RunState.SKIPPED, RunState.CANCELLED):
        return
    failed = problem_of(state, ProblemKind.FAILED, end.job_key)
    if (
        failed is not None
        and failed.slot_ms == end.slot_ms
        and end.reason == NOT_NEEDED
        and without_unrepaired(state, [failed])
    ):
        close_problem(state, ProblemKind.FAILED, end.job_key, why=coded("over_not_needed"))
    first = state.flows[end.flow].job_key if end.flow in state.flows else end.job_key
    if first in state.job_uids and first_code(end.reason) != "no_leader" and is_cut_short(state, first, end.reason):
        note_unfinished(state, job_of(state, first), end)
