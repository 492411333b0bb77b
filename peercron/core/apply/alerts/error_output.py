"""Opens the problem of a line of a crontab that has not failed, but has written to standard error."""

from __future__ import annotations

from peercron.core.apply.alerts.problems import counted, tell_what_is_due
from peercron.core.cluster_state import ClusterState
from peercron.core.model.alerts import ProblemKind, problem_id
from peercron.core.model.jobs import Job
from peercron.core.model.runs import Run, RunState
from peercron.core.model.task_kinds import is_crontab_line
from peercron.core.queries.alerts.error_output import reports_error_output
from peercron.core.queries.nodes.member_names_and_sessions import name_of
from peercron.core.reasons import coded
from peercron.core.row_copies import replace


def note_error_output(state: ClusterState, job: Job, run: Run) -> None:
    """Note whether an ended run has written error output. A run that has failed has its own alert."""
    if not is_crontab_line(job.definition.task) or run.state not in (RunState.SUCCEEDED, RunState.SKIPPED):
        return
    last_attempts = [*run.attempts[-1:], *[shard.attempts[-1] for shard in run.ended if shard.attempts]]
    attempt = next((each for each in last_attempts if each.error_output), None)
    name = problem_id(ProblemKind.ERROR_OUTPUT, job.key)
    if attempt is not None and reports_error_output(job.definition):
        problem = replace(
            counted(state, ProblemKind.ERROR_OUTPUT, job.key),
            run_id=run.id,
            reason=str(coded("error_output", name_of(state, attempt.member))),
            error_output=attempt.error_output,
            is_past=False,
        )
        tell_what_is_due(state, problem)
    elif run.state is RunState.SUCCEEDED and name in state.problems:  # a skipped run says nothing about the command
        state.problems[name] = replace(state.problems[name], is_past=True)
