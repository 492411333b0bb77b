"""Error output: cron mails what a line writes to standard error, even if the line succeeds.

Here, it is the problem ERROR_OUTPUT. The problem stays for a day after each notice, and so holds back the next one.
"""

from __future__ import annotations

from typing import Final

from peercron.core.model.alerts import OpenAlert, ProblemKind
from peercron.core.model.jobs import Definition
from peercron.core.model.task_kinds import CommandTask

#: The least time between two notices about the error output of one job. `apply` depends on it.
NOTICE_PAUSE_MS: Final = 24 * 3_600_000


def reports_error_output(definition: Definition) -> bool:
    """Return whether the job is a line of a crontab that names no receiver of its output, not even an empty one."""
    task = definition.task
    if not (isinstance(task, CommandTask) and task.is_of_crontab):
        return False
    return not definition.mailto and all(entry.name != "MAILTO" for entry in task.env)


def holds_back_notices(problem: OpenAlert, now_ms: int) -> bool:
    """Return whether the problem is error output whose last notice is less than a day old."""
    return (
        problem.kind is ProblemKind.ERROR_OUTPUT and bool(problem.told) and now_ms < problem.told_ms + NOTICE_PAUSE_MS
    )


def has_news(problem: OpenAlert, now_ms: int) -> bool:
    """Return whether the job's last run has written error output of which the channels may hear now.

    A daily run may end sooner than on the day before. Its notice then waits for the rest of the pause.
    """
    return problem.last_ms > problem.told_ms and not problem.is_past and not holds_back_notices(problem, now_ms)
