"""The summary of one job: when it runs, how it is doing, and how its last slots ended."""

from __future__ import annotations

import shlex
from json import loads
from typing import Final, cast

from peercron.core.cluster_state import ClusterState
from peercron.core.model.jobs import Job
from peercron.core.model.runs import LedgerEntry, RunState
from peercron.core.model.task_kinds import ApplicationTask, ClassTask, CommandTask, HttpTask, Task
from peercron.core.queries.runs.lookups import duration_of_last_run, last_entry, live_runs
from peercron.core.reasons import words
from peercron.formats.api import overview as api
from peercron.formats.jobspec.hidden_values import with_hidden_passwords
from peercron.formats.jobspec.schedules.in_words import schedule_in_words
from peercron.formats.jobspec.triggers import render_trigger
from peercron.overview.jobs.backlogs import backlog_of
from peercron.overview.jobs.conditions import Unwell, conditions_of, last_error_line
from peercron.overview.jobs.next_slots import next_slot_of
from peercron.overview.jobs.recent_slots import recent_slots
from peercron.system.redaction.credentials import shown_address, without_passwords
from peercron.system.shell.scripts import script_summary
from peercron.views.json_rows import instant, pause_view
from peercron.views.runs.long_runs import started_ms

#: Number of past slots in `recent`.
RECENT: Final = 10
#: Maximum length of the text that says what a job does.
TASK_CHARACTERS_MAX: Final = 100
DESCRIPTION_CHARACTERS_MAX: Final = 200
#: Keys of a trigger that say when the job runs.
WHEN: Final = frozenset({"schedule", "every", "at", "timezone", "when", "on", "webhook"})


def summary_of(state: ClusterState, job: Job, now_ms: int, unwell: Unwell, slots: int = 0) -> api.JobSummary:
    """Return the summary of a job. `slots`: how many slots it lists with their durations."""
    definition, live, last = job.definition, live_runs(state, job.uid), last_entry(state, job.uid)
    running = [run for run in live if run.state is RunState.RUNNING]
    summary: api.JobSummary = {
        "uid": job.uid,
        "key": job.key,
        "mode": definition.mode.value,
        "owner": definition.owner,
        "task": task_text(definition.task),
        **_settings(job),
        "condition": conditions_of(state, job, unwell)[0].value,
        "paused": job.paused,
        **pause_view(job),  # type: ignore[typeddict-item]  # mypy wants the optional keys in a ** item
        "next": instant(next_slot_of(state, job, now_ms)),
        "running": len(running),
        "queued": len(live) - len(running),
        "recent": [loads(packed)[:3] for packed in state.ledger.get(job.uid, ())[-RECENT:]],
        "last": _last_view(last) if last is not None else None,
        "last_duration_ms": duration_of_last_run(state, job.uid),
    }
    if in_words := schedule_in_words(definition, job.uid):
        summary["in_words"] = in_words
    if line := last_error_line(state, job):
        summary["last_line"] = line
    if running:
        summary["running_since"] = instant(started_ms(state, running[0]))
    if backlog := backlog_of(state, job, now_ms):
        summary["backlog"] = backlog
    if slots:
        summary["slots"] = recent_slots(state, job.uid, slots)
    return summary


def _settings(job: Job) -> api.JobSettings:
    definition = job.definition
    when = {key: value for key, value in render_trigger(definition.trigger).items() if key in WHEN}
    settings = cast("api.JobSettings", with_hidden_passwords(when) if "on" in when else when)
    if isinstance(definition.task, ApplicationTask):
        settings["application"] = {"schedule": definition.task.schedule}
    if definition.after:
        settings["after"] = list(definition.after)
    if definition.queue:
        settings["queue"] = definition.queue
    if definition.tags:
        settings["tags"] = list(definition.tags)
    if definition.workers:
        settings["workers"] = list(definition.workers)
    if definition.description:
        settings["description"] = _clipped(" ".join(definition.description.split()), DESCRIPTION_CHARACTERS_MAX)
    return settings


def task_text(task: Task) -> str:
    """Return what a job runs, in one line of at most TASK_CHARACTERS_MAX characters."""
    if isinstance(task, CommandTask) and (container := task.container):
        text = " ".join(f"container {shlex.join((container.image, *container.command))}".split())
    elif isinstance(task, CommandTask) and task.script:
        text = script_summary(task.script)
    elif isinstance(task, CommandTask):
        text = " ".join(task.shell.split()) or shlex.join(task.argv)
    elif isinstance(task, ApplicationTask):
        text = task.function
    elif isinstance(task, HttpTask):
        place = task.url_reference
        text = f"{task.method} {f'(URL from {place.source} {place.value})' if place else shown_address(task.url)}"
    else:
        text = task.target if isinstance(task, ClassTask) else f"tcp {task.host}:{task.port}"
    return _clipped(without_passwords(text), TASK_CHARACTERS_MAX)


def _clipped(text: str, characters_max: int) -> str:
    return text if len(text) <= characters_max else f"{text[: characters_max - 1]}…"


def _last_view(entry: LedgerEntry) -> api.LastSlot:
    reason = words(entry.reason)
    return {"run": entry.run_id, "outcome": entry.outcome.value, "at": instant(entry.decided_ms), "reason": reason}
