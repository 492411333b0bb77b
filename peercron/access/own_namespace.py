"""Decides which namespace a caller means by a name that has none."""

from __future__ import annotations

from peercron.access.rights import Rights
from peercron.core.expressions.state_conditions import with_namespace
from peercron.core.model.jobs import Definition
from peercron.core.model.tokens import Scope
from peercron.core.model.triggers import ConditionTrigger
from peercron.core.names import DEFAULT_NAMESPACE, short_name
from peercron.core.row_copies import replace


def namespace_of_caller(rights: Rights) -> str:
    """Return the only namespace that the caller can read. Any other caller means `default`.

    So the meaning differs from `default` only for a caller to which everything in `default` is refused.
    """
    readable = rights.namespaces(Scope.READ) or ()
    return min(readable) if len(readable) == 1 else DEFAULT_NAMESPACE


def with_own_lock(definition: Definition, namespace: str, present: Definition | None) -> Definition:
    """Return the definition with its lock, which was written without a namespace, in this one.

    If the present job has that lock in `default`, it stays there, because other jobs may exclude it by that lock.
    """
    if present is not None and present.lock == definition.lock:
        return definition
    return replace(definition, lock=f"{namespace}/{short_name(definition.lock)}")


def with_own_condition(definition: Definition, namespace: str, present: Definition | None) -> Definition:
    """Return the definition with this namespace before each key of `when` that has none, unless `when` is unchanged."""
    trigger = definition.trigger
    if not isinstance(trigger, ConditionTrigger) or (present is not None and present.trigger == trigger):
        return definition
    return replace(definition, trigger=replace(trigger, condition=with_namespace(trigger.condition, namespace)))
