"""Notes that follow from an attempt's task alone: work that cannot have ended."""

from __future__ import annotations

from dataclasses import replace
from functools import reduce
from typing import Final

from peercron.core.model.runs import AttemptState
from peercron.core.model.task_kinds import CommandTask
from peercron.execution.interfaces import AttemptResult, AttemptSpec
from peercron.execution.reasons import with_note
from peercron.system.shell.background import Detached, detached_work

KILLED_WITH_CONTAINER: Final = (
    "the container ends with its shell, which kills the work in the background; remove the & or setsid, or add a wait"
)
MAY_BE_KILLED_WITH_CONTAINER: Final = (
    "if the image's sh reads &> as &, as Debian's does, the container has ended before its work; write > FILE 2>&1"
)


def with_task_notes(spec: AttemptSpec, result: AttemptResult) -> AttemptResult:
    """Return the result, with the notes on its task if it is a success."""
    if result.outcome is not AttemptState.SUCCEEDED:
        return result
    notes = [note for note in (_on_container(spec),) if note]
    return replace(result, reason=reduce(with_note, notes, result.reason)) if notes else result


def _on_container(spec: AttemptSpec) -> str:
    if not isinstance(spec.task, CommandTask) or (container := spec.task.container) is None:
        return ""
    argv = (container.entrypoint, *container.command) if container.entrypoint else container.command
    detached = detached_work(shell="", argv=argv, script="")
    if detached is Detached.REDIRECTION:
        return MAY_BE_KILLED_WITH_CONTAINER
    return KILLED_WITH_CONTAINER if detached else ""
