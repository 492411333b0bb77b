"""Previews a job definition for the user: the times of its next runs, and notes on probable mistakes."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import replace
from datetime import UTC, datetime, time, timedelta
from itertools import chain
from typing import Final, NamedTuple

from peercron.access.sight import sight_of
from peercron.core.apply.slots.calendars import after_edit
from peercron.core.cluster_state import ClusterState
from peercron.core.expressions.node_filter import comparisons_of, matches
from peercron.core.limits import INSTANT_MS_MAX
from peercron.core.model.jobs import Definition, Job
from peercron.core.model.members import VOTING
from peercron.core.model.policies import Expect, Mode
from peercron.core.model.secrets import secrets_of_job
from peercron.core.model.task_kinds import ApplicationTask
from peercron.core.model.triggers import (
    TIMED,
    AtTrigger,
    CronTrigger,
    ManualTrigger,
    Trigger,
    dates_of,
)
from peercron.core.names import short_name
from peercron.core.placement.eligibility import is_candidate
from peercron.core.queries.nodes.workers import each_node_for, worker_index, worker_named
from peercron.core.queries.secrets import find_secret
from peercron.core.queries.slots.misfire_and_overlap import window_ms
from peercron.core.schedule.calendars import day_of, next_included_slot, schedule_of, zone_of
from peercron.core.schedule.slots import depends_on_uid, latest_slots, next_slot, runs_after_gap, skipped_local_time
from peercron.doctor.cluster.alerts import notes_on_channels
from peercron.doctor.cluster.namespaces import notes_on_hosts
from peercron.formats.api.jobs_toml import Preview
from peercron.formats.jobspec.schedules.in_words import schedule_in_words
from peercron.previews.inheritance_preview import Inheritance
from peercron.previews.join_preview import notes_on_join
from peercron.previews.slot_changes import notes_on_slots
from peercron.units import format_duration, format_instant
from peercron.views.jobs.calendar_ends import calendar_trouble
from peercron.views.name_lists import first_names
from peercron.views.teams.team_advice import whom_to_ask

#: How many jobs of a file are shown with their schedule. People do not read more, and finding the next runs takes time.
PREVIEWS_MAX = 200
RUNS_SHOWN = 3
YEAR_S = 366 * 86_400


def preview(
    state: ClusterState,
    definition: Definition,
    now_ms: int,
    uid: str,
    *,
    new: bool,
    planned: Mapping[str, Definition] | None = None,
    runs: int = RUNS_SHOWN,
) -> Preview:
    """Return the schedule of a new or changed job, and `notes` about probable mistakes, a join and inherited params.

    `planned`: the other definitions of the same file, by key. `runs`: how many of the next runs are shown.
    """
    found = notes_on_change(state, definition, now_ms, uid, new=new, planned=planned or {})
    found += Inheritance(state, planned or {definition.key: definition}).notes(definition)
    view = schedule_view(state, definition, now_ms, uid, runs)
    return view | {"notes": found} if found else view


def notes_on_change(
    state: ClusterState,
    definition: Definition,
    now_ms: int,
    uid: str,
    *,
    new: bool,
    planned: Mapping[str, Definition],
    searches_slots: bool = True,
) -> list[str]:
    """Return the notes of `preview`, without those on inherited params.

    `searches_slots`: False leaves out the notes that take long, if the job `has_slots_to_search`.
    """
    found = list[str]()
    if searches_slots:
        found += [*notes_on_edit(state, uid, definition, now_ms), *notes_on_join(state, definition, planned, now_ms)]
    found += notes(state, definition if searches_slots else replace(definition, expect=Expect()), now_ms, new=new)
    return found


def has_slots_to_search(state: ClusterState, definition: Definition, uid: str) -> bool:
    """Return whether the notes need a search of slots: for a gap, for the pairs of a join, or for an edit."""

    def timing(each: Definition) -> object:
        return each.trigger, each.include, each.exclude, each.move

    has_gaps = bool(definition.expect.success_ms) and isinstance(definition.trigger, TIMED)
    is_edit = uid in state.jobs and timing(state.jobs[uid].definition) != timing(definition)
    return has_gaps or is_edit or len(definition.after) > 1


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


def notes(state: ClusterState, definition: Definition, now_ms: int, *, new: bool) -> Iterator[str]:
    """Yield notes on a new or changed definition that is valid, but may not do what its author wants."""
    trigger, task = definition.trigger, definition.task
    yield from notes_on_hosts(state, definition)
    yield from notes_on_channels(state, definition)
    if isinstance(task, ApplicationTask):
        yield from notes_on_obstacles(state, definition, now_ms)
        return
    yield from _notes_on_clock_changes(trigger, now_ms)
    if (
        dates_of(trigger)[1]
        and next_slot(schedule_of(Job("", definition, 0, 0, 0), state.calendars), now_ms, "") is None
    ):
        yield "not_after: the schedule has no further slot up to this date, so the job runs only by hand"
    if isinstance(trigger, AtTrigger) and trigger.at_ms <= now_ms and definition.move is None:
        late = _fate_of_late_slot(definition, now_ms - trigger.at_ms)
        result = late if new else f"`peercron job explain {short_name(definition.key)}` says what happened"
        yield f"{format_instant(trigger.at_ms)} has passed: {result}"
    if isinstance(trigger, ManualTrigger) and not definition.after and not definition.queue:
        yield "no schedule and no other trigger: the job runs only by hand, with `peercron job run`"
    yield from _notes_on_gaps(state, definition, now_ms)
    yield from notes_on_obstacles(state, definition, now_ms)


def notes_on_obstacles(state: ClusterState, definition: Definition, now_ms: int) -> Iterator[str]:
    """Yield the notes on what keeps a key from its effect, such as a missing pool. Unchanged jobs get them too."""
    yield from _notes_on_channels(state, definition)
    if isinstance(definition.task, ApplicationTask):
        return
    if trouble := calendar_trouble(state, Job("", definition, 0, 0, 0), now_ms):
        yield f"calendar: {trouble.what}; {trouble.advice}"
    yield from _notes_on_barrier(state, definition)
    yield from _notes_on_standby(state, definition)
    yield from _notes_on_stored_secrets(state, definition)
    yield from _notes_on_tags(state, definition)
    yield from (_notes_on_workers if definition.workers else _notes_on_nodes)(state, definition)
    if definition.pool and definition.pool not in state.pools:
        pool, ask = definition.pool, whom_to_ask(state, definition.key, definition.pool)
        yield f"pool: {pool} does not exist, so runs wait; create it: peercron pool set {pool} SIZE{ask}"


def _notes_on_barrier(state: ClusterState, definition: Definition) -> Iterator[str]:
    """Yield a note if the pool of a job with `sync` cannot start all parts of a run together."""
    if not definition.sync or (pool := definition.pool) not in state.pools:
        return
    nodes = sum(is_candidate(state, definition, member) for member in state.members.values())
    parts, rate = definition.count or nodes, state.pool_rates.get(pool)
    if (most := min(state.pools[pool], rate.count if rate else parts)) < parts:
        yield (
            f"sync: pool {pool} starts only {most} of {parts} parts together, so the barrier times out; "
            "give the pool a larger size or rate, or the job a smaller `count`"
        )


def _notes_on_standby(state: ClusterState, definition: Definition) -> Iterator[str]:
    """Yield a note if the cluster loses its majority with a node of the job."""
    if definition.mode is not Mode.STANDBY or definition.workers or len(definition.nodes) < 2:
        return
    voting = [seat for seat in state.seats.values() if seat.role in VOTING]
    needed = [seat.name for seat in voting if seat.name in definition.nodes]
    if needed and len(voting) <= 2:
        remedy = "add a witness" if len(voting) == 2 else "add a voter and a witness"
        yield (
            f"mode: no standby takes over when {' or '.join(needed)} fails, because the cluster then has no majority; "
            f"{remedy}: peercron member add HOST:PORT --role witness"
        )


def _notes_on_channels(state: ClusterState, definition: Definition) -> Iterator[str]:
    for name in [name for name in definition.notify.to if name not in state.channels]:
        ask = whom_to_ask(state, definition.key)
        yield f"notify: there is no channel {name}; `peercron channel set {name} …` creates it{ask}"


def _notes_on_stored_secrets(state: ClusterState, definition: Definition) -> Iterator[str]:
    for name in secrets_of_job(definition):
        if find_secret(state, definition.namespace, name) is None:
            key = f"{definition.namespace}/{name}"
            yield f"secret: {key} does not exist; store it before the job runs: peercron secret set {key}"


def _notes_on_gaps(state: ClusterState, definition: Definition, now_ms: int) -> Iterator[str]:
    """Yield a note if `expect.success` raises an alarm although every run succeeds."""
    limit_ms = definition.expect.success_ms
    job = Job(state.job_uids.get(definition.key, ""), definition, 0, 0, 0)
    gap = longest_gap(job, state.calendars, now_ms) if limit_ms else None
    if gap is not None and gap.length_ms + definition.jitter_ms >= limit_ms:
        length, jitter = format_duration(gap.length_ms), " and the jitter" * bool(definition.jitter_ms)
        yield (
            f"expect.success: {format_duration(limit_ms)} raises false alarms: the job has no slot for {length} after "
            f"{format_instant(gap.from_ms)}; allow more than this gap{jitter}, plus the time of a run"
        )


def _fate_of_late_slot(definition: Definition, late_ms: int) -> str:
    """Describe what happens to a new job whose only slot has passed: it runs at once, or the slot is skipped."""
    window = window_ms(definition.misfire, 0)
    if late_ms > window:
        return (
            f"the slot is older than the misfire window ({format_duration(window)}), "
            "so it is skipped and the job never runs by itself"
        )
    return f"the slot is within the misfire window ({format_duration(window)}), so the job runs at once"


def _notes_on_clock_changes(trigger: Trigger, now_ms: int) -> Iterator[str]:
    """Yield a note if a clock change (DST) within the next year skips the local time of a slot.

    There is no note if the hour field of the cron expression begins with *: such a job has many other slots that day.
    """
    if not isinstance(trigger, CronTrigger) or depends_on_uid(trigger):
        return
    fixed = [
        text for text in trigger.expressions if len(fields := text.split()) >= 5 and not fields[-4].startswith("*")
    ]
    if not fixed:
        return
    trigger = replace(trigger, expression=fixed[0], more=tuple(fixed[1:]))
    wall = skipped_local_time(trigger, "", now_ms // 1_000, now_ms // 1_000 + YEAR_S)
    if wall is not None:
        when = f"{datetime.fromtimestamp(wall, UTC):%Y-%m-%d %H:%M}"
        fate = "runs right after the change" if runs_after_gap(trigger, "", wall) else "is left out"
        yield (
            f"schedule: {when} does not exist in {trigger.timezone}: the clocks go forward, so that slot {fate}; "
            "see the key `dst`"
        )


def _notes_on_tags(state: ClusterState, definition: Definition) -> Iterator[str]:
    """Yield a note if `where` excludes hosts by a tag that no host has."""
    words = {each.word for each in comparisons_of(definition.where) if each.excludes and "" not in each.texts}
    if state.members and (words := words - {"name", "dc"}):
        tags = {tag for host in chain(state.members.values(), state.workers.values()) for tag, _ in host.info.tags}
        for word in sorted(words - {f"tag.{tag}" for tag in tags}):
            yield f"where: no host has {word}, so it excludes none"


def _notes_on_nodes(state: ClusterState, definition: Definition) -> Iterator[str]:
    """Yield a note if a named node does not exist, or if no node matches `where`."""
    names = {member.info.name for member in state.members.values()} | {seat.name for seat in state.seats.values()}
    if not names:
        return
    unknown = [name for name in dict.fromkeys((*definition.nodes, *definition.order)) if name not in names]
    if worker := next(filter(None, [worker_named(state, name) for name in unknown]), None):
        yield f'nodes: {worker.info.name} is a worker, so it runs the job only with workers = ["{worker.group}"]'
    elif unknown:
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


# Finds the longest time between two slots of a job that its calendars let run.

_DAY_MS: Final = 86_400_000
#: The search covers this time after the first slot, and the whole gap in which it ends.
SEARCHED_MS: Final = 367 * _DAY_MS
#: A schedule repeats its seconds in each minute, its minutes in each hour, and its hours on each day. So a few steps
#: of each size show all gaps within a day: (size of a step in ms, number of steps).
_WITHIN_A_DAY: Final = ((1, 60), (60_000, 60), (3_600_000, 24))


class Gap(NamedTuple):
    """Two slots without another one between them."""

    from_ms: int
    to_ms: int

    @property
    def length_ms(self) -> int:
        return self.to_ms - self.from_ms


def longest_gap(job: Job, calendars: Mapping[str, tuple[str, ...]], after_ms: int) -> Gap | None:
    """Return the first of the longest gaps in the next year, or None without two further slots.

    Raises ScheduleError.
    """
    first_ms = next_included_slot(job, calendars, after_ms)
    if first_ms is None:
        return None
    gaps = [gap for step_ms, count in _WITHIN_A_DAY for gap in _gaps(job, calendars, first_ms, step_ms, count)]
    gaps += _gaps(job, calendars, first_ms, _DAY_MS, SEARCHED_MS // _DAY_MS + 1)
    return max(sorted(gaps), key=lambda gap: gap.length_ms, default=None)


def _gaps(job: Job, calendars: Mapping[str, tuple[str, ...]], first_ms: int, step_ms: int, count: int) -> Iterator[Gap]:
    """Yield the gap behind the last slot of each of the next `count` minutes, hours or days that have a slot."""
    trigger, slot_ms = job.definition.trigger, first_ms
    for _ in range(count):
        if slot_ms - first_ms > SEARCHED_MS or slot_ms > INSTANT_MS_MAX - 2 * _DAY_MS:
            return
        tomorrow = datetime.combine(day_of(trigger, slot_ms) + timedelta(days=1), time(), zone_of(trigger))
        midnight_ms = int(tomorrow.timestamp()) * 1_000
        end_ms = midnight_ms - (midnight_ms - slot_ms - 1) // step_ms * step_ms if step_ms < _DAY_MS else midnight_ms
        last_ms = (slot_ms, *latest_slots(schedule_of(job, calendars), slot_ms, end_ms - 1, job.uid, 1))[-1]
        next_ms = next_included_slot(job, calendars, last_ms)
        if next_ms is None:
            return
        yield Gap(last_ms, next_ms)
        slot_ms = next_ms
