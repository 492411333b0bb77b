"""Refuses a printed crontab that would part a line from its job.

The name of an imported job does not follow from its command, which may hold a password. So an import that has reached
no cluster cannot know which job a line has.
"""

from __future__ import annotations

from collections.abc import Sequence

from peercron.core.cluster_state import ClusterState
from peercron.core.model.jobs import Definition
from peercron.core.model.task_kinds import CommandTask, Task, is_crontab_line
from peercron.core.names import CRONTAB_OWNER, short_name
from peercron.errors import Problem
from peercron.formats.jobspec.parse import JobSpec
from peercron.system.cooperative_iteration import iterate_cooperatively


async def parted_lines(state: ClusterState, specs: Sequence[JobSpec]) -> list[Problem]:
    """Return a problem for each line whose job the file would delete, or give to another line."""
    lines = {
        f"jobs[{number}]": spec
        async for number, spec in iterate_cooperatively(enumerate(specs))
        if is_crontab_line(spec.definition.task) and spec.definition.owner.startswith(CRONTAB_OWNER)
    }
    owners, problems = {spec.definition.owner for spec in lines.values()}, []
    jobs = dict[object, list[str]]()
    async for job in iterate_cooperatively(list(state.jobs.values()) if lines else ()):
        if job.definition.owner in owners:
            jobs.setdefault(_line_of(job.definition), []).append(job.key)
    strays = dict[str, JobSpec]()
    async for path, spec in iterate_cooperatively(lines.items()):
        keys = jobs.get(_line_of(spec.definition), [])
        if own := next((key for key in (spec.key, *spec.moved_from) if key in keys), ""):
            keys.remove(own)
        else:
            strays[path] = spec
    async for path, spec in iterate_cooperatively(strays.items()):
        if keys := jobs.get(_line_of(spec.definition), []):
            fact = f"this line of a crontab is the job {short_name(keys.pop(0))}, and would lose its history"
            mend = "print the file again with access to the cluster, or add --apply to `peercron crontab import`"
            problems.append(Problem(f"{path}.name", f"{fact}; {mend}"))
    return problems


def command_of_line(task: Task) -> object:
    """Return the part of a task that stands in a line of a crontab, or None if it is no command."""
    return (task.user, task.shell, task.argv) if isinstance(task, CommandTask) else None


def _line_of(definition: Definition) -> object:
    return definition.owner, definition.namespace, command_of_line(definition.task)
