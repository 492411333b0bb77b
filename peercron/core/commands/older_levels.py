"""Adapts definitions to a cluster whose upgrade is under way, so that it still accepts what the older release did."""

from __future__ import annotations

from typing import TypeVar

from peercron.core import rules
from peercron.core.commands import Command
from peercron.core.commands.application_jobs import DeclareJob
from peercron.core.commands.health_results import ReportHealth
from peercron.core.commands.jobs import AdoptJobs, ApplyJobs, MoveJob, PutJob, StageJobs
from peercron.core.model.job_file_uploads import JobsPart
from peercron.core.model.job_statuses import JobStatus
from peercron.core.model.jobs import Definition
from peercron.core.model.script_names import without_script_name
from peercron.core.model.triggers import AtTrigger, CronTrigger, EveryTrigger
from peercron.core.row_copies import replace
from peercron.core.schedule.cron import unwrapped

File = TypeVar("File", ApplyJobs, JobsPart)


def definition_for_level(definition: Definition, level: int) -> Definition:
    """Return the definition as the release of this feature level reads it from the same text.

    A range that wraps around becomes a list with the same times, because such a release cannot read it.
    """
    if level not in rules.SCRIPT_NAMES and (task := without_script_name(definition.task)) is not definition.task:
        definition = replace(definition, task=task)
    trigger = definition.trigger
    if level not in rules.WRAPPING_RANGES and isinstance(trigger, CronTrigger):
        return without_wraps(definition)
    if level in rules.TRIGGER_ZONES or not isinstance(trigger, EveryTrigger | AtTrigger) or trigger.timezone == "UTC":
        return definition
    return replace(definition, trigger=replace(trigger, timezone="UTC"))


def command_for_level(command: Command, level: int) -> Command:
    """Return the command with `definition_for_level` applied to its definitions, and without newer checks."""
    if level not in rules.FILE_OWNERS:
        command = _without_checks(command)
    if level in rules.WRAPPING_RANGES:
        return command
    if isinstance(command, PutJob | DeclareJob | MoveJob) and command.definition is not None:
        return replace(command, definition=definition_for_level(command.definition, level))
    if isinstance(command, ApplyJobs):
        return replace(command, definitions=_for_level(command.definitions, level))
    if isinstance(command, StageJobs):
        return replace(command, part=replace(command.part, definitions=_for_level(command.part.definitions, level)))
    return command


def health_for_level(command: ReportHealth, level: int) -> ReportHealth:
    """Return the results of health checks without what this feature level does not know."""
    if level in rules.FILE_IDENTITIES:
        return command
    return replace(command, reports=tuple([replace(each, file=None) for each in command.reports]))


def without_owners(command: ApplyJobs) -> ApplyJobs:
    """Return the command of a job file as it is below `rules.FILE_OWNERS`."""
    return replace(_unowned(command), is_file=False, take_over=False)


def without_pause_source(status: JobStatus) -> JobStatus | None:
    """Return the status as it is below `rules.FILE_OWNERS`, or None if nothing is left of it."""
    older = replace(status, is_paused_by_hand=False)
    return older if older != JobStatus() else None


def without_wraps(definition: Definition) -> Definition:
    """Return the definition with a list for each range that wraps around."""
    if not isinstance(trigger := definition.trigger, CronTrigger):
        return definition
    expressions = tuple(map(unwrapped, trigger.expressions))
    if expressions == trigger.expressions:
        return definition
    first, *more = dict.fromkeys(expressions)
    return replace(definition, trigger=replace(trigger, expression=first, more=tuple(more)))


def _without_checks(command: Command) -> Command:
    if isinstance(command, PutJob) and command.minds_owner:
        return replace(command, minds_owner=False)
    if isinstance(command, ApplyJobs) and command.is_file:
        return without_owners(command)
    if isinstance(command, AdoptJobs):
        return replace(command, is_file=False, take_over=False)
    if isinstance(command, StageJobs):
        return replace(command, part=_unowned(command.part))
    return command


def _unowned(file: File) -> File:
    statuses = tuple([(key, older) for key, each in file.statuses if (older := without_pause_source(each)) is not None])
    return replace(file, resources=tuple([replace(each, owner="") for each in file.resources]), statuses=statuses)


def _for_level(definitions: tuple[Definition, ...], level: int) -> tuple[Definition, ...]:
    return tuple([definition_for_level(each, level) for each in definitions])
