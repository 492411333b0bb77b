"""Topics: the state has an index from each topic to its jobs, which avoids a search through all jobs.

Most topics name something that can start jobs: a key of the shared state, an event or a queue. The topics CHECKED and
EXPECTING are for jobs that nodes must watch. The topic of a stored secret has the jobs that use it.
"""

from __future__ import annotations

from typing import Final

from peercron.core.expressions.state_conditions import ConditionError, keys, parse_stored
from peercron.core.model.jobs import Definition
from peercron.core.model.policies import NO_EXPECTATIONS
from peercron.core.model.secrets import secrets_of_job
from peercron.core.model.triggers import ConditionTrigger, EventTrigger, ProbeTrigger, QueueTrigger

#: Topic of the jobs that have checks, or a trigger with a probe.
CHECKED: Final = "checks"
#: Topic of the jobs whose runs must start, end or succeed in time, or whose flows must end in time.
EXPECTING: Final = "expectations"
#: The topic of each stored secret begins with this.
OF_SECRET: Final = "secret "


def key_topic(namespace: str, key: str) -> str:
    return f"key {namespace}/{key}"


def event_topic(namespace: str, name: str) -> str:
    return f"event {namespace}/{name}"


def queue_topic(namespace: str, name: str) -> str:
    return f"queue {namespace}/{name}"


def secret_topic(namespace: str, name: str) -> str:
    return f"{OF_SECRET}{namespace}/{name}"


def topics(definition: Definition) -> tuple[str, ...]:
    """Return the topics under which the state lists a job."""
    trigger = definition.trigger
    always: tuple[str, ...] = (CHECKED,) if definition.checks or isinstance(trigger, ProbeTrigger) else ()
    if definition.expect != NO_EXPECTATIONS or definition.flow.within_ms:
        always = (*always, EXPECTING)
    if names := secrets_of_job(definition):
        always = (*always, *[secret_topic(definition.namespace, name) for name in names])
    match trigger:
        case ConditionTrigger(condition):
            return (*always, *(key_topic(*read) for read in keys_of_condition(condition)))
        case EventTrigger(namespace, name):
            return (*always, event_topic(namespace, name))
        case QueueTrigger(namespace, name):
            return (*always, queue_topic(namespace, name))
        case _:
            return always


def keys_of_condition(condition: str) -> tuple[tuple[str, str], ...]:
    """Return the keys that a condition reads, each as (namespace, key).

    Keys that are not valid Unicode are left out: no client can write them, and no snapshot can store them.
    """
    try:
        return tuple([read for read in keys(parse_stored(condition)) if _is_unicode("".join(read))])
    except ConditionError:
        return ()


def _is_unicode(text: str) -> bool:
    return text.encode(errors="ignore").decode() == text
