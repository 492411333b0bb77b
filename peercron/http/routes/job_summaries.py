"""Route that returns a summary of each job, for a page that lists, searches and counts thousands of jobs."""

from __future__ import annotations

import shlex
from collections.abc import Iterable
from itertools import islice
from json import loads
from typing import Final, cast

from aiohttp import web

from peercron.api import overview as api
from peercron.core.cluster_state import ClusterState
from peercron.core.model.jobs import Job
from peercron.core.model.runs import LedgerEntry, RunState
from peercron.core.model.slice_mode import is_leaderless
from peercron.core.model.task_kinds import ApplicationTask, ClassTask, CommandTask, HttpTask, Task
from peercron.core.queries.packed_runs import unpack_entry
from peercron.core.queries.runs import duration_of_last_run
from peercron.core.reasons import words
from peercron.core.schedule.slots import next_slot
from peercron.core.views.json_rows import instant, pause_view, upcoming_slot
from peercron.http.endpoints import serves_response
from peercron.http.interfaces import CLOCK
from peercron.http.request_parameters import fresh_state
from peercron.http.response import long_list_response
from peercron.jobspec.triggers import render_trigger
from peercron.text.credentials import shown_address

#: Number of past slots in the summary of a job.
RECENT: Final = 10
#: Maximum length of the text that says what a job does.
TASK_CHARACTERS_MAX: Final = 100
#: Keys of a trigger that say when the job runs.
WHEN: Final = frozenset({"schedule", "every", "at", "timezone", "when", "on", "webhook"})


@serves_response(api.JOB_SUMMARIES)
async def job_summaries(request: web.Request, query: api.SummariesQuery) -> web.Response:
    """List a summary of each job: when it runs, how its last slots ended, and its next slot.

    ?names=default/a,ops/b returns only these jobs, so that a client can refresh a part of its list. Unknown names are
    left out. ?limit=N returns only the first N jobs, so that a web page has something to show while it loads the rest.
    """
    limit = query.limit
    state, names = await fresh_state(request), query.names
    uids: Iterable[str] = tuple(islice(state.jobs, limit))
    if names is not None:
        uids = [state.job_uids[name] for name in names.split(",") if name in state.job_uids][:limit]
    now_ms = request.app[CLOCK].wall_ms()
    rows = (summary_of(state, state.jobs[uid], now_ms) for uid in uids if uid in state.jobs)
    return await long_list_response({"index": state.index, "total": len(state.jobs)}, "jobs", rows)


def summary_of(state: ClusterState, job: Job, now_ms: int) -> api.JobSummary:
    definition, entries = job.definition, state.ledger.get(job.uid, ())
    live = [state.runs[run_id] for run_id in state.live_runs.get(job.uid, ())]
    last = unpack_entry(job.uid, entries[-1]) if entries else None
    # The leader computes the next slot of most jobs. For a job that runs without a leader, compute the slot here.
    needs_leader = not is_leaderless(definition)
    upcoming = upcoming_slot(state, job) if needs_leader else next_slot(definition.trigger, now_ms, job.uid)
    return {
        "uid": job.uid,
        "key": job.key,
        "mode": definition.mode.value,
        "owner": definition.owner,
        "task": task_text(definition.task),
        **_settings(job),
        "paused": job.paused,
        **pause_view(job),
        "next": instant(None if job.paused or state.paused else upcoming),
        "running": sum(run.state is RunState.RUNNING for run in live),
        "queued": sum(run.state is RunState.QUEUED for run in live),
        "recent": [loads(packed)[:3] for packed in islice(entries, max(0, len(entries) - RECENT), None)],
        "last": _last_view(last) if last is not None else None,
        "last_duration_ms": duration_of_last_run(state, job.uid),
    }


def _settings(job: Job) -> api.JobSettings:
    definition = job.definition
    when = {key: value for key, value in render_trigger(definition.trigger).items() if key in WHEN}
    settings = cast("api.JobSettings", when)
    if isinstance(definition.task, ApplicationTask):
        settings["application"] = {"schedule": definition.task.schedule}
    if definition.after:
        settings["after"] = list(definition.after)
    if definition.queue:
        settings["queue"] = definition.queue
    if definition.tags:
        settings["tags"] = list(definition.tags)
    return settings


def task_text(task: Task) -> str:
    """Return what a job runs, in one line of at most TASK_CHARACTERS_MAX characters."""
    if isinstance(task, CommandTask) and (container := task.container):
        text = " ".join(f"container {shlex.join((container.image, *container.command))}".split())
    elif isinstance(task, CommandTask):
        text = " ".join(task.shell.split()) or shlex.join(task.argv)
    elif isinstance(task, ApplicationTask):
        text = task.function
    elif isinstance(task, HttpTask):
        place = task.url_reference
        text = f"{task.method} {f'(URL from {place.source} {place.value})' if place else shown_address(task.url)}"
    else:
        text = task.target if isinstance(task, ClassTask) else f"tcp {task.host}:{task.port}"
    return text if len(text) <= TASK_CHARACTERS_MAX else f"{text[: TASK_CHARACTERS_MAX - 1]}…"


def _last_view(entry: LedgerEntry) -> api.LastSlot:
    reason = words(entry.reason)
    return {"run": entry.run_id, "outcome": entry.outcome.value, "at": instant(entry.decided_ms), "reason": reason}
