"""The reach of the access token that the runs of a task get."""

from __future__ import annotations

from peercron.core.model.task_kinds import CommandTask, HttpTask, Task
from peercron.core.row_copies import replace


def is_isolated(task: Task) -> bool:
    """Return whether the token goes to somebody who lacks the node's rights: a user, a container or a called service.

    Any `user` counts, even the node's own, so that a job has the same rights on each host.

    >>> is_isolated(CommandTask(shell="id")), is_isolated(CommandTask(shell="id", user="nobody"))
    (False, True)
    """
    if isinstance(task, CommandTask):
        return bool(task.user) or task.container is not None
    return isinstance(task, HttpTask)


def has_shared_data(task: Task) -> bool:
    """Return whether the token covers keys, locks, queues and events."""
    return not is_isolated(task) or (isinstance(task, CommandTask) and task.shares_data)


def without_token_fields(task: Task) -> Task:
    """Return the task for a worker. Only members read these fields, and an older worker may not know them."""
    if isinstance(task, HttpTask) and (task.shares_token or not task.sends_token):
        return replace(task, sends_token=True, shares_token=False)
    return replace(task, shares_data=False) if isinstance(task, CommandTask) and task.shares_data else task
