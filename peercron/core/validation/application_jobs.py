"""Validation of application jobs."""

from __future__ import annotations

from dataclasses import fields
from typing import Final

from peercron.core import rules
from peercron.core.limits import APPLICATION_DATA_BYTES_MAX, LIVE_RUNS_PER_JOB_MAX, NAME_LENGTH_MAX, TARGET_LENGTH_MAX
from peercron.core.model.jobs import Definition
from peercron.core.model.task_kinds import ApplicationTask
from peercron.core.model.triggers import ManualTrigger
from peercron.core.portable_text import is_printable
from peercron.core.reasons import coded

#: The fields that such a job may set. The others decide when, where and how a node runs a job.
FIELDS_OF_APPLICATION_JOBS: Final = frozenset(
    {
        "name",
        "namespace",
        "task",
        "owner",
        "description",
        "tags",
        "notify",
        "expect",
        "keep",
        "ping",
        "ping_reference",
        "ping_also",
    }
)


def flaw_of_application_task(task: ApplicationTask, level: int = rules.NEWEST) -> str:
    """Return the first problem with the task as a reason code, or an empty text."""
    for key, text, most in (
        ("function", task.function, TARGET_LENGTH_MAX),
        ("schedule", task.schedule, TARGET_LENGTH_MAX),
        ("version", task.version, NAME_LENGTH_MAX),
        ("store", task.store, NAME_LENGTH_MAX),
    ):
        if len(text) > most or not is_printable(text, level):
            return coded("printable_max", f"application.{key}", most)
    if not 1 <= task.max_instances <= LIVE_RUNS_PER_JOB_MAX:
        return coded("number_range", "application.max_instances", 1, LIVE_RUNS_PER_JOB_MAX)
    if len(task.data.encode("utf-8", "surrogatepass")) > APPLICATION_DATA_BYTES_MAX:
        return coded("application_data_max", APPLICATION_DATA_BYTES_MAX)
    return ""


def flaw_of_application_job(definition: Definition) -> str:
    """Return a reason code if an application job has a setting that only nodes could follow, or an empty text."""
    if not isinstance(definition.task, ApplicationTask):
        return ""
    plain = Definition(definition.name, ManualTrigger(), definition.task)
    others = (field.name for field in fields(Definition) if field.name not in FIELDS_OF_APPLICATION_JOBS)
    wrong = next((name for name in others if getattr(definition, name) != getattr(plain, name)), "")
    return coded("application_job_setting", wrong.removesuffix("_ms")) if wrong else ""
