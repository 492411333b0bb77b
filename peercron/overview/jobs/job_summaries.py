"""The summary of one job: when it runs, how it is doing, and how its last slots ended."""

from __future__ import annotations

import shlex
from collections.abc import Iterator
from json import loads
from typing import TYPE_CHECKING, Final, cast

from peercron.core.cluster_state import ClusterState
from peercron.core.model.jobs import Job
from peercron.core.model.runs import LedgerEntry, Run, RunState
from peercron.core.model.task_kinds import ApplicationTask, ClassTask, CommandTask, HttpTask, Task
from peercron.core.names import short_name
from peercron.core.part_names import part_name
from peercron.core.placement.shard_actions import live_shards
from peercron.core.queries.pools.queues import rank_of
from peercron.core.queries.queues.item_runs import queue_index
from peercron.core.queries.runs.lookups import duration_of_last_run, last_entry, live_runs
from peercron.core.queries.runs.packed_runs import id_of_packed, outcome_and_times, unpack_entry, unpack_run
from peercron.core.reasons import words
from peercron.formats.api import overview as api
from peercron.formats.api.overview import Backlog
from peercron.formats.jobspec.hidden_values import with_hidden_passwords
from peercron.formats.jobspec.schedules.in_words import schedule_in_words
from peercron.formats.jobspec.triggers import render_trigger
from peercron.overview.jobs.conditions import Unwell, conditions_of, last_error_line
from peercron.overview.jobs.next_slots import next_slot_of
from peercron.system.redaction.credentials import shown_address, without_passwords
from peercron.system.shell.scripts import script_summary
from peercron.units import counted
from peercron.views.json_rows import instant, pause_view
from peercron.views.runs.long_runs import started_ms
from peercron.views.runs.waiting_runs import due_items, obstacle_of, wait_of

if TYPE_CHECKING:
    from peercron.formats.api.overview import RecentSlot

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


# The waiting work of a job, in few words.


def backlog_of(state: ClusterState, job: Job, now_ms: int) -> Backlog | None:
    """Return what waits for the job's pool or locks, or behind a delayed item. None: nothing does."""
    definition = job.definition
    if not (definition.pool or definition.lock or definition.queue) or not (waits := list(_waits(state, job, now_ms))):
        return None
    text = "; ".join(f"{counted(count, 'waits', 'wait')} {what}" for count, what, _ in waits)
    return {"job": job.key, "text": text, "earliest_start": instant(min(at_ms for *_, at_ms in waits) or None)}


def _waits(state: ClusterState, job: Job, now_ms: int) -> Iterator[tuple[int, str, int]]:
    """Yield how many wait, for what, and their earliest start, or 0 if it is unknown."""
    pool, queue = job.definition.pool, job.definition.queue
    runs = (each for run in live_runs(state, job.uid) for each in (live_shards(state, run) if run.shards else (run,)))
    waiting = [(run, name) for run in runs if (name := obstacle_of(state, job, run))]
    if pooled := [run for run, name in waiting if name == pool]:
        wait = wait_of(state, min(pooled, key=lambda run: rank_of(state, pool, run)), now_ms)
        items = due_items(state, queue) if queue and not job.paused else 0
        yield len(pooled) + items, f"for pool {pool}", (wait.earliest_ms or 0) if wait else 0
    if locks := [name for _, name in waiting if name != pool]:
        count = len(set(locks))
        yield len(locks), f"for {count:,} locks" if count > 1 else f"for lock {short_name(locks[0])}", 0
    if queue and (first := (index := queue_index(state, queue)).next_blocking):
        groups = index.delayed_groups
        which = "their groups" if len(groups) > 1 else f"group {part_name(first.group)}"
        yield groups.behind, f"behind {which}", first.not_before_ms


# The last slots of a job with their durations, for a small bar chart.

#: A larger packed run has many shards, and unpacking it takes long. Its duration counts from its creation.
UNPACKED_BYTES_MAX: Final = 20_000
#: At most this many of the slots are live runs, so that a long queue does not hide all outcomes.
LIVE_SHOWN_MAX: Final = 3


def recent_slots(state: ClusterState, job_uid: str, count: int) -> list[RecentSlot]:
    """Return at most `count` slots of a job: the last ones that have ended, oldest first, and then live runs."""
    live = [_live_slot(run) for run in live_runs(state, job_uid)[: min(count, LIVE_SHOWN_MAX)]]
    entries = state.ledger.get(job_uid, ())
    ended = {id_of_packed(job_uid, packed): packed for packed in state.ended_runs.get(job_uid, ())}
    slots: list[RecentSlot] = []
    for packed in entries[max(0, len(entries) - count + len(live)) :]:
        entry = unpack_entry(job_uid, packed)
        took_ms = _duration_ms(ended[entry.run_id]) if entry.run_id in ended else None
        at = instant(entry.slot_ms)
        slots.append({"run": entry.run_id, "at": at, "outcome": entry.outcome.value, "took_ms": took_ms})
    return slots + live


def _live_slot(run: Run) -> RecentSlot:
    return {"run": run.id, "at": instant(run.slot_ms), "outcome": run.state.value, "took_ms": None}


def _duration_ms(packed: bytes) -> int | None:
    if len(packed) > UNPACKED_BYTES_MAX:
        _, created_ms, finished_ms = outcome_and_times(packed)
        return max(0, finished_ms - created_ms)
    run = unpack_run("", "", packed)
    starts = [attempt.started_ms for attempt in run.tries if attempt.started_ms]
    return max(0, run.finished_ms - min(starts)) if starts and run.finished_ms is not None else None
