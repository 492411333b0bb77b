"""Names the key of a request for which a member is too old. The cluster's own refusal names only the command."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from peercron.core import rules
from peercron.core.cluster_state import ClusterState
from peercron.core.commands import Command
from peercron.core.commands.jobs import ApplyJobs
from peercron.core.commands.namespaces import PurgeNamespace, SetNamespace
from peercron.core.commands.pools import SetPool
from peercron.core.commands.tokens import CreateToken
from peercron.core.feature_level import objection, with_missing_members
from peercron.core.model.namespaces import Namespace
from peercron.core.model.resources import DeclaredPool
from peercron.core.model.secrets import secrets_of_job
from peercron.core.model.task_kinds import CommandTask, HttpTask
from peercron.core.reasons import words
from peercron.errors import Refused
from peercron.formats.jobspec.built_in_defaults import DEFAULTS
from peercron.formats.jobspec.schema import JOB_KEYS

#: Key of a job -> its field of `Definition`, and its level. The refusal of a key of 0.5.0 or older names no key.
_NAMED_KEYS: Final = {
    name: (key.stored_as or name, key.since)
    for name, key in JOB_KEYS.items()
    if key.since in rules.POOL_ORDER and hasattr(DEFAULTS, key.stored_as or name)
}


def refuse_newer_keys(state: ClusterState, command: Command) -> None:
    """Raise Refused if the command has a setting or a key of a job that the cluster's feature level lacks."""
    name = next(_newer_job_keys(command, state.level), "")
    if not name and state.level not in rules.POOL_ORDER:
        name = next(_newer_settings(command), "")
    if isinstance(command, PurgeNamespace) and state.level not in rules.ENDED_NAMESPACES:
        name = "a purge"
    if name:
        raise Refused("unsupported", with_missing_members(state, words(objection(state, command, name=name))))


def _newer_job_keys(command: Command, level: int) -> Iterator[str]:
    lacking = [(name, field) for name, (field, since) in _NAMED_KEYS.items() if level < since]
    lacks_token_keys = level < JOB_KEYS["shared_data"].since
    for definition in command.definitions if (lacking or lacks_token_keys) and isinstance(command, ApplyJobs) else ():
        given = (name for name, field in lacking if getattr(definition, field) != getattr(DEFAULTS, field))
        yield from (f"job {definition.key}: {name}" for name in given)
        if lacks_token_keys:
            if isinstance(definition.task, CommandTask) and definition.task.shares_data:
                yield f"job {definition.key}: shared_data"
            if isinstance(definition.task, HttpTask) and definition.task.shares_token:
                yield f"job {definition.key}: http.send_token = true"


def _newer_settings(command: Command) -> Iterator[str]:
    if isinstance(command, SetPool) and command.rate:
        yield f"pool {command.name}: rate"
    elif isinstance(command, CreateToken) and command.confined:
        yield "a scope in a namespace"
    elif isinstance(command, SetNamespace):
        yield f"namespace {command.name}"
    elif isinstance(command, ApplyJobs):
        yield from (f"namespace {each.name}" for each in command.resources if isinstance(each, Namespace))
        yield from (
            f"pool {each.name}: rate" for each in command.resources if isinstance(each, DeclaredPool) and each.rate
        )
        for definition in command.definitions:
            yield from (f"job {definition.key}: secret {name}" for name in secrets_of_job(definition))
            if isinstance(definition.task, HttpTask) and not definition.task.sends_token:
                yield f"job {definition.key}: http.send_token"
