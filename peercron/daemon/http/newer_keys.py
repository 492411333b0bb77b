"""Names the key of a request for which a member is too old. The cluster's own refusal names only the command."""

from __future__ import annotations

from collections.abc import Iterator

from peercron.core import rules
from peercron.core.cluster_state import ClusterState
from peercron.core.commands import Command
from peercron.core.commands.jobs import ApplyJobs
from peercron.core.commands.namespaces import SetNamespace
from peercron.core.commands.pools import SetPool
from peercron.core.commands.tokens import CreateToken
from peercron.core.feature_level import objection, with_missing_members
from peercron.core.model.namespaces import Namespace
from peercron.core.model.resources import DeclaredPool
from peercron.core.model.secrets import secrets_of_job
from peercron.core.model.task_kinds import HttpTask
from peercron.core.reasons import words
from peercron.errors import Refused


def refuse_newer_keys(state: ClusterState, command: Command) -> None:
    """Raise Refused if the command has a setting or a key of a job that the cluster's feature level lacks."""
    if state.level not in rules.POOL_ORDER and (name := next(_newer_keys(command), "")):
        raise Refused("unsupported", with_missing_members(state, words(objection(state, command, name=name))))


def _newer_keys(command: Command) -> Iterator[str]:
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
            keys = (key for key in ("priority", "lock_per", "for_each") if getattr(definition, key))
            yield from (f"job {definition.key}: {key}" for key in keys)
            yield from (f"job {definition.key}: secret {name}" for name in secrets_of_job(definition))
            if isinstance(definition.task, HttpTask) and not definition.task.sends_token:
                yield f"job {definition.key}: http.send_token"
