"""Leaves out of a command what a cluster at an older feature level does not store, and does not need."""

from __future__ import annotations

from peercron.core import rules
from peercron.core.commands import Command
from peercron.core.commands.jobs import ApplyJobs, MoveJob, PutJob, StageJobs
from peercron.core.model.jobs import Definition
from peercron.core.row_copies import replace


def definition_for_level(definition: Definition, level: int) -> Definition:
    """Return the definition as a cluster at this level stores it.

    Below level 8, every `forbid` skips, and every job without channels is quiet.
    """
    if definition.is_forbid_explicit and level not in rules.WAITING_WORK:
        definition = replace(definition, is_forbid_explicit=False)
    if definition.notify.is_quiet and level not in rules.DEFAULT_CHANNELS:
        definition = replace(definition, notify=replace(definition.notify, is_quiet=False))
    return definition


def command_for_level(command: Command, level: int) -> Command:
    """Return a command that has the same effect at this level, and that the level allows if it can."""
    if level in rules.WAITING_WORK:
        return command
    match command:
        case PutJob(definition=Definition() as definition) | MoveJob(definition=Definition() as definition):
            return replace(command, definition=definition_for_level(definition, level))
        case ApplyJobs():
            return replace(command, definitions=_for_level(command.definitions, level))
        case StageJobs(part=part):
            return replace(command, part=replace(part, definitions=_for_level(part.definitions, level)))
        case _:
            return command


def _for_level(definitions: tuple[Definition, ...], level: int) -> tuple[Definition, ...]:
    return tuple([definition_for_level(each, level) for each in definitions])
