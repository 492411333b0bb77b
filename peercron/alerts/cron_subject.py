"""Writes the subject of a mail with a job's output, as cron does."""

from __future__ import annotations

import os
from getpass import getuser

from peercron.core.model.task_kinds import CommandTask, Task
from peercron.system.shell.piped_input import without_input
from peercron.system.shell.scripts import script_summary


def cron_subject(task: Task, node_name: str) -> str:
    return f"Cron <{_user_of(task)}@{node_name}> {_command_of(task)}"


def _user_of(task: Task) -> str:
    """Return the user that a command runs as."""
    if isinstance(task, CommandTask) and task.user:
        return task.user
    try:
        return getuser()
    except (KeyError, OSError):  # a container may run with a uid that has no name
        return str(os.getuid())


def _command_of(task: Task) -> str:
    """Return the first line of the task's command for the subject of a mail, or "" if the task is not a command."""
    if not isinstance(task, CommandTask):
        return ""
    if task.script:
        return script_summary(task.script)
    words = task.argv
    if container := task.container:
        words = (container.image, *filter(None, [container.entrypoint]), *container.command)
    return " ".join(without_input([task.shell] if task.shell else words)).strip().partition("\n")[0]
