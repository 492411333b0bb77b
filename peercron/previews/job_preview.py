"""Previews a job definition for the user: the times of its next runs, and notes on what a change will do."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from datetime import UTC, datetime

from peercron.access.sight import sight_of
from peercron.core.apply.slots.calendars import after_edit
from peercron.core.cluster_state import ClusterState
from peercron.core.expressions.node_filter import matches
from peercron.core.limits import INSTANT_MS_MAX
from peercron.core.model.jobs import Definition, Job
from peercron.core.model.secrets import secrets_of_job
from peercron.core.model.task_kinds import ApplicationTask
from peercron.core.model.triggers import (
    TIMED,
    CronTrigger,
    dates_of,
)
from peercron.core.placement.eligibility import is_candidate
from peercron.core.queries.nodes.workers import each_node_for, worker_index, worker_named
from peercron.core.queries.secrets import find_secret
from peercron.core.schedule.calendars import next_included_slot, schedule_of, zone_of
from peercron.core.schedule.slots import depends_on_uid, next_slot
from peercron.doctor.cluster.alerts import notes_on_channels
from peercron.doctor.cluster.namespaces import notes_on_hosts
from peercron.formats.api.jobs_toml import Preview
from peercron.formats.jobspec.schedules.in_words import schedule_in_words
from peercron.previews.join_preview import notes_on_join
from peercron.previews.slot_changes import notes_on_slots
from peercron.views.jobs.calendar_ends import calendar_trouble
from peercron.views.name_lists import first_names
from peercron.views.teams.team_advice import whom_to_ask

#: How many jobs of a file are shown with their schedule. People do not read more, and finding the next runs takes time.
PREVIEWS_MAX = 200
RUNS_SHOWN = 3


def preview(
    state: ClusterState,
    definition: Definition,
    now_ms: int,
    uid: str,
    *,
    planned: Mapping[str, Definition] | None = None,
    runs: int = RUNS_SHOWN,
) -> Preview:
    """Return the schedule of a new or changed job, and `notes` on its slots, on other teams, and on what it lacks.

    `planned`: the other definitions of the same file, by key. `runs`: how many of the next runs are shown.
    """
    found = [*notes_on_edit(state, uid, definition, now_ms), *notes_on_join(state, definition, planned or {}, now_ms)]
    found += [*notes_on_hosts(state, definition), *notes_on_channels(state, definition)]
    if not isinstance(definition.task, ApplicationTask):
        found += [*_notes_on_last_slot(state, definition, now_ms), *_notes_on_secrets(state, definition)]
        found += (_notes_on_workers if definition.workers else _notes_on_nodes)(state, definition)
    view = schedule_view(state, definition, now_ms, uid, runs)
    return view | {"notes": found} if found else view


def notes_on_edit(state: ClusterState, uid: str, definition: Definition, now_ms: int) -> list[str]:
    """Return which slots it concerns if the job with this uid gets the definition."""
    job = state.jobs.get(uid)
    if job is None or job.definition == definition:
        return []
    return [note.text for note in notes_on_slots(state, job, definition, state.calendars, now_ms)]


def schedule_view(
    state: ClusterState, definition: Definition, now_ms: int, uid: str = "", count: int = RUNS_SHOWN
) -> Preview:
    """Return a dict with a description of the schedule (`in_words`) and the times of the next runs (`next`).

    Times are in the job's time zone. The result is empty if the job has no schedule.

    `uid` is empty for a job that does not exist yet. If the cron expression of such a job contains `H`, the result has
    no `next`, because the value of `H` is derived from the uid.
    """
    trigger = definition.trigger
    if not isinstance(trigger, TIMED):
        return {}
    in_words: Preview = {"in_words": schedule_in_words(definition, uid)}
    if isinstance(trigger, CronTrigger):
        in_words["next_timezone"] = trigger.timezone
    if not uid and depends_on_uid(trigger):
        return in_words
    zone = zone_of(trigger)
    runs = [datetime.fromtimestamp(slot / 1_000, UTC) for slot in _next_runs(state, definition, now_ms, uid, count)]
    return in_words | {"next": [run.astimezone(zone).isoformat(timespec="seconds") for run in runs]}


def _next_runs(state: ClusterState, definition: Definition, now_ms: int, uid: str, count: int) -> list[int]:
    """Return the next slots that no calendar excludes, at most `count`."""
    job, found, slot = Job(uid, definition, 0, 0, 0), list[int](), now_ms
    if uid in state.jobs:
        job, _ = after_edit(state, state.jobs[uid], definition, state.calendars, now_ms)
    for _ in range(count):
        after = next_included_slot(job, state.calendars, slot)
        if after is None or after > INSTANT_MS_MAX:
            break
        found.append(slot := after)
    return found


def _notes_on_last_slot(state: ClusterState, definition: Definition, now_ms: int) -> Iterator[str]:
    """Yield a note if the dates or the calendars end the schedule. An export may have such a job."""
    job = Job("", definition, 0, 0, 0)
    if dates_of(definition.trigger)[1] and next_slot(schedule_of(job, state.calendars), now_ms, "") is None:
        yield "not_after: the schedule has no further slot up to this date, so the job runs only by hand"
    if trouble := calendar_trouble(state, job, now_ms):
        yield f"calendar: {trouble.what}; {trouble.advice}"


def _notes_on_secrets(state: ClusterState, definition: Definition) -> Iterator[str]:
    for name in secrets_of_job(definition):
        if find_secret(state, definition.namespace, name) is None:
            key = f"{definition.namespace}/{name}"
            yield f"secret: {key} does not exist; store it before the job runs: peercron secret set {key}"


def _notes_on_nodes(state: ClusterState, definition: Definition) -> Iterator[str]:
    """Yield a note if a named node does not exist, or if no node matches `where`."""
    names = {member.info.name for member in state.members.values()} | {seat.name for seat in state.seats.values()}
    if not names:
        return
    unknown = [name for name in dict.fromkeys((*definition.nodes, *definition.order)) if name not in names]
    if unknown:
        yield f"nodes: this cluster has no node {', '.join(unknown)}; it has {', '.join(sorted(names))}"
    elif definition.where and not any(is_candidate(state, definition, member) for member in state.members.values()):
        yield "where: no node of this cluster matches, so the job cannot run"


def _notes_on_workers(state: ClusterState, definition: Definition) -> Iterator[str]:
    """Yield a note if a group has no worker, if a named worker is not in the groups, or if none matches `where`."""
    if not state.members:
        return
    empty = [group for group in definition.workers if group not in worker_index(state).groups]
    if empty:
        waits = ", so runs wait" if len(empty) == len(definition.workers) else ""
        others = f"the groups are {first_names(known)}; " if (known := sorted(worker_index(state).groups)) else ""
        is_open = not sight_of(state).state.tokens
        first = ", after a first one from `peercron token create NAME --scope admin`"
        remark = first if is_open else whom_to_ask(state, definition.key)
        yield (
            f"workers: no worker has joined {', '.join(empty)}{waits}; {others}`peercron worker` joins with a token "
            f"from `peercron token create NAME --scope worker --group {empty[0]}`{remark}"
        )
        return
    named = dict.fromkeys((*definition.nodes, *definition.order))
    unknown = [
        name for name in named if (found := worker_named(state, name)) is None or found.group not in definition.workers
    ]
    if unknown:
        yield f"nodes: there is no worker {', '.join(unknown)} in {', '.join(definition.workers)}"
    elif definition.where and not any(
        matches(definition.where, each.info) and is_candidate(state, definition, each)  # `matches` is much faster
        for each in each_node_for(state, definition)
    ):
        yield f"where: no worker of {', '.join(definition.workers)} matches, so the job cannot run"
