"""Adapts definitions to a cluster whose upgrade is under way, so that it still accepts what the older release did."""

from __future__ import annotations

from peercron.core import rules
from peercron.core.commands import Command
from peercron.core.commands.application_jobs import DeclareJob
from peercron.core.commands.jobs import ApplyJobs, MoveJob, PutJob, StageJobs
from peercron.core.model.jobs import Definition
from peercron.core.model.script_names import without_script_name
from peercron.core.model.triggers import AtTrigger, EveryTrigger
from peercron.core.row_copies import replace


def definition_for_level(definition: Definition, level: int) -> Definition:
    """Return the definition as the release of this feature level reads it from the same text."""
    if level not in rules.SCRIPT_NAMES and (task := without_script_name(definition.task)) is not definition.task:
        definition = replace(definition, task=task)
    trigger = definition.trigger
    if level in rules.TRIGGER_ZONES or not isinstance(trigger, EveryTrigger | AtTrigger) or trigger.timezone == "UTC":
        return definition
    return replace(definition, trigger=replace(trigger, timezone="UTC"))


def command_for_level(command: Command, level: int) -> Command:
    """Return the command with `definition_for_level` applied to its definitions."""
    if level in rules.SCRIPT_NAMES:
        return command
    if isinstance(command, PutJob | DeclareJob | MoveJob) and command.definition is not None:
        return replace(command, definition=definition_for_level(command.definition, level))
    if isinstance(command, ApplyJobs):
        return replace(command, definitions=_for_level(command.definitions, level))
    if isinstance(command, StageJobs):
        return replace(command, part=replace(command.part, definitions=_for_level(command.part.definitions, level)))
    return command


def _for_level(definitions: tuple[Definition, ...], level: int) -> tuple[Definition, ...]:
    return tuple([definition_for_level(each, level) for each in definitions])
