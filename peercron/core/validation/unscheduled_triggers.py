"""Validation of triggers that do not follow the clock: conditions, webhooks, events, queues and probes."""

from __future__ import annotations

from peercron.core.expressions.state_conditions import ConditionError, parse
from peercron.core.limits import CONDITION_LENGTH_MAX, URL_LENGTH_MAX
from peercron.core.model.task_kinds import EnvEntry, SecretSource
from peercron.core.model.triggers import (
    ConditionTrigger,
    EventTrigger,
    HookTrigger,
    ProbeTrigger,
    QueueTrigger,
    Trigger,
)
from peercron.core.names import is_valid_name
from peercron.core.portable_text import is_printable
from peercron.core.reasons import coded
from peercron.core.validation.health_checks import flaw_of_trigger


def flaw_of_event_trigger(trigger: Trigger, level: int) -> str:
    """Return the first problem with the trigger as a reason code, or an empty text."""
    match trigger:
        case ConditionTrigger(condition):
            return _flaw_of_condition(condition, level)
        case HookTrigger(secret):
            return _flaw_of_secret(secret, level) if secret is not None else ""
        case EventTrigger(namespace, name):
            return _flaw_of_names("on.event", namespace, name)
        case QueueTrigger(namespace, name):
            return _flaw_of_names("on.queue", namespace, name)
        case ProbeTrigger():
            return flaw_of_trigger(trigger, level)
        case _:
            return ""


def _flaw_of_condition(condition: str, level: int) -> str:
    if len(condition) > CONDITION_LENGTH_MAX:
        return coded("chars_max", "when", CONDITION_LENGTH_MAX)
    try:
        parse(condition, level)
    except ConditionError as error:
        return coded("labelled", "when", error.reason)
    return ""


def _flaw_of_secret(secret: EnvEntry, level: int) -> str:
    if secret.source is SecretSource.LITERAL:
        return coded("secret_not_a_reference")
    if not 0 < len(secret.value) <= URL_LENGTH_MAX or not is_printable(secret.value, level):
        return coded("invalid_secret_reference")
    return ""


def _flaw_of_names(key: str, namespace: str, name: str) -> str:
    return "" if is_valid_name(namespace) and is_valid_name(name) else coded("invalid_trigger_name", key)
