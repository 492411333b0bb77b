"""Decides which jobs have the words of a search."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Final

from peercron.core.model.jobs import Definition, Job
from peercron.core.model.task_kinds import ApplicationTask, CommandTask
from peercron.core.model.triggers import CronTrigger, EventTrigger, EveryTrigger, HookTrigger, QueueTrigger
from peercron.formats.jobspec.schedules.in_words import trigger_in_words
from peercron.overview.jobs.job_summaries import task_text
from peercron.system.redaction.credentials import without_passwords
from peercron.units import format_duration

#: The searched texts of at most this many jobs are kept, because a page searches again after each key.
TEXTS_KEPT: Final = 20_000
#: The field in a word such as "tag:night" -> whether a definition has the value.
_FIELDS: Final[dict[str, Callable[[Definition, str], bool]]] = {
    "tag": lambda definition, value: any(not value or tag.lower() == value for tag in definition.tags),
    "owner": lambda definition, value: value in definition.owner.lower(),
    "namespace": lambda definition, value: value in ("", definition.namespace.lower()),
}
#: Job uid -> a definition of the job, and its text.
_texts: dict[str, tuple[Definition, str]] = {}


def matcher(words: Sequence[str], job_count: int) -> Callable[[Job], bool]:
    """Return the function that says whether a job has each of these words, which are in lower case."""
    if len(_texts) > job_count:  # some are those of deleted jobs
        _texts.clear()
    parts = [word.partition(":") for word in words]
    of_fields = [(_FIELDS[name], value) for name, colon, value in parts if colon and name in _FIELDS]
    plain = [name + colon + value for name, colon, value in parts if not colon or name not in _FIELDS]

    def matches(job: Job) -> bool:
        for has_value, value in of_fields:
            if not has_value(job.definition, value):
                return False
        return not plain or all(map(_text_of(job).__contains__, plain))

    return matches


def _text_of(job: Job) -> str:
    kept = _texts.get(job.uid)
    if kept is not None and kept[0] is job.definition:
        return kept[1]
    text = _searched_text(job.definition)
    if kept is not None or len(_texts) < TEXTS_KEPT:
        _texts[job.uid] = (job.definition, text)
    return text


def _searched_text(definition: Definition) -> str:
    task, trigger = definition.task, definition.trigger
    parts = [definition.key, definition.description, definition.owner, definition.mode]
    parts += (*definition.tags, *definition.after)
    if isinstance(task, CommandTask) and not task.container:
        # `task_text` quotes the arguments, which takes long.
        parts += (task.shell, *task.argv, task.script)
    else:
        parts += (task_text(task), task.schedule if isinstance(task, ApplicationTask) else "")
    if isinstance(trigger, CronTrigger):
        parts += (*trigger.expressions, trigger.timezone)
    elif isinstance(trigger, EventTrigger | QueueTrigger):
        parts.append(trigger.name)
    elif isinstance(trigger, EveryTrigger):
        parts += (trigger_in_words(trigger), format_duration(trigger.every_ms))
    else:
        parts.append("webhook" if isinstance(trigger, HookTrigger) else trigger_in_words(trigger))
    return " ".join(map(without_passwords, parts)).lower()
