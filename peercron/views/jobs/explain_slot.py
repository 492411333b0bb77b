"""Explains a past slot of a job: whether there was one, how it ended, which nodes were down, and what came next."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from datetime import UTC, datetime, timedelta
from itertools import groupby
from typing import Final

from peercron.core.cluster_state import ClusterState
from peercron.core.model.history_rows import HistoryRow, Incident
from peercron.core.model.jobs import Job
from peercron.core.model.runs import LIVE_RUN_STATES, NO_RUN_STATES, RunState
from peercron.core.model.triggers import AtTrigger, CronTrigger, EveryTrigger, timezone_of
from peercron.core.reasons import words
from peercron.core.schedule.calendars import left_out, schedule_of
from peercron.core.schedule.moved_slots import moved_to
from peercron.core.schedule.slots import next_slot, slots_between, without_dates
from peercron.core.schedule.zones import zone_named
from peercron.formats.jobspec.schedules.in_words import schedule_in_words
from peercron.system.text.error_lines import with_error_line
from peercron.units import counted, format_instant, span
from peercron.views.runs.history import nodes_in_words

#: The explanation covers the minute that starts at the requested time, because users leave out the seconds.
MINUTE_MS: Final = 60_000
#: The explanation names at most this many slots of the minute.
SLOTS_NAMED: Final = 5
#: The kinds of cluster-wide incidents that the explanation mentions.
_CHANGES: Final = frozenset({"paused", "resumed", "recovered", "restored", "rewound"})
#: The explanation mentions only incidents within this time before or after the requested time.
NEAR_MS: Final = 30 * MINUTE_MS


def local_zone(job: Job | None) -> str:
    """Return the time zone of the job's schedule, or UTC if the schedule has none or the job was deleted."""
    return timezone_of(job.definition.trigger) if job is not None else "UTC"


def explain_slot(
    state: ClusterState,
    job: Job | None,
    at_ms: int,
    rows: Sequence[HistoryRow],
    following: HistoryRow | None,
    incidents: Sequence[Incident],
    *,
    now_ms: int = 0,
    more_from_ms: int | None = None,
) -> Iterator[str]:
    """Yield the explanation in sentences.

    Args:
        state: the cluster now.
        job: the job, or None if it was deleted.
        at_ms: the instant in question.
        rows: the job's history rows for the minute that starts at `at_ms`. They include runs that are still live.
        following: the first run or slot of the job after that minute, if there is one.
        incidents: what happened to the nodes and the cluster around that time, oldest first.
        now_ms: the time of the question. The time of `state` is older if the cluster is idle.
        more_from_ms: if `rows` was truncated, the time of the first slot that it omits; otherwise None.
    """
    zone, now_ms = local_zone(job), max(now_ms, state.now_ms)
    if job is not None:
        yield from _slots(state, job, at_ms, zone, now_ms)
    yield from _outcomes(rows, zone)
    if more_from_ms is not None:
        more = f"this minute has more slots or runs than these {len(rows)}"
        yield f"{more}; to see the next ones, ask again with --at {format_instant(more_from_ms)}"
    existed = job is None or at_ms >= job.created_ms
    if not rows and existed and at_ms <= now_ms:
        yield "the history has neither a run nor a slot in this minute"
    if any(row.outcome != RunState.SUCCEEDED for row in rows) or (existed and not rows):
        yield from _cluster(at_ms, incidents, zone)
    if following is not None:
        what = "run" if following.manual else "slot"
        which = f"next {what}" if more_from_ms is None else f"first {what} after this minute"
        yield f"the {which} was {_outcome(following, zone)}"


def _slots(state: ClusterState, job: Job, at_ms: int, zone: str, now_ms: int) -> Iterator[str]:
    """Say whether the schedule has a slot in this minute."""
    trigger = job.definition.trigger
    at = _local(at_ms, zone)
    if at_ms < job.created_ms:
        yield f"the job did not exist yet at {at}: it was created at {_local(job.created_ms, zone)}"
        return
    if not isinstance(trigger, AtTrigger | CronTrigger | EveryTrigger):
        yield "the job has no schedule, so no slot was planned for this minute"
        return
    schedule = schedule_in_words(job.definition, job.uid) or "according to its schedule"
    found = slots_between(schedule_of(job, state.calendars), at_ms - 1, at_ms + MINUTE_MS - 1, job.uid, SLOTS_NAMED + 1)
    if slots := found[:SLOTS_NAMED]:
        one, many = ("was", "were") if slots[-1] <= now_ms else ("is", "are")
        were = f"{one} a slot" if len(slots) == 1 else f"{many} slots"
        were = f"{many} the first {len(slots)} slots of this minute" if len(found) > len(slots) else were
        yield f"{', '.join(_local(slot, zone) for slot in slots)} {zone} {were}: the job runs {schedule}"
        for slot, reason in left_out(job, state.calendars, slots):
            yield f"{_local(slot, zone)} is left out: {words(reason)}"
    else:
        after_ms = next_slot(schedule_of(job, state.calendars), at_ms, job.uid)
        after = f"; the first slot after this time is {_local(after_ms, zone)}" if after_ms is not None else ""
        yield f"{at} {zone} {'was' if at_ms <= now_ms else 'is'} not a slot: the job runs {schedule}{after}"
    for origin_ms in slots_between(without_dates(trigger), at_ms - 1, at_ms + MINUTE_MS - 1, job.uid, 1):
        if (moved_ms := moved_to(job, state.calendars, origin_ms)) != origin_ms:
            yield f"the calendars of the job move {_local(origin_ms, zone)} to {_local(moved_ms, zone)}"
    if isinstance(trigger, CronTrigger) and (change := _clock_change(at_ms, zone)):
        yield change
    if job.updated_ms > at_ms:
        changed = _local(job.updated_ms, zone)
        yield f"the job was changed later, at {changed}, so its schedule may have been different before"


def _clock_change(at_ms: int, zone: str) -> str:
    """Return a sentence if clocks were changed on this day, for example for summer time. Otherwise return ""."""
    there = zone_named(zone) or UTC
    day = datetime.fromtimestamp(at_ms // 1_000, UTC).astimezone(there).replace(hour=0, minute=0, second=0)
    before, after = day.utcoffset(), (day + timedelta(days=1)).utcoffset()
    return f"clocks in {zone} were changed on this day" if before != after else ""


def _outcomes(rows: Sequence[HistoryRow], zone: str) -> Iterator[str]:
    """Say how each slot ended. Consecutive slots that got no run for the same reason share one sentence."""
    for _, group in groupby(
        rows, lambda row: (row.outcome, row.reason) if row.outcome in NO_RUN_STATES else row.run_id
    ):
        first, *others = group
        more = f" (the same for the next {counted(len(others), 'slot')})" if others else ""
        yield _outcome(first, zone) + more


def _outcome(row: HistoryRow, zone: str) -> str:
    """Say how a slot ended, or that its run is still live."""
    slot, reason = _local(row.slot_ms, zone), words(row.reason)
    why = with_error_line(reason, row.last_line)
    if row.outcome in NO_RUN_STATES:
        return f"{slot}: the job did not run: {why}"
    where = f" on {nodes_in_words(row)}" if row.nodes else ""
    if row.outcome in LIVE_RUN_STATES:
        return f"{slot}: the job is {row.outcome}{where} (run {row.run_id})"
    late_ms = row.started_ms - row.slot_ms if row.started_ms is not None and not row.manual else 0
    late = f", {span(late_ms)} late," if late_ms >= MINUTE_MS else ""
    took_ms = row.ended_ms - row.started_ms if row.started_ms is not None else None
    took = "" if took_ms is None else f" after {span(took_ms)}" if took_ms >= 1_000 else " within a second"
    ran = "was run by hand" if row.manual else "ran"
    return f"{slot}: the job {ran}{where}{late} and {row.outcome.replace('_', ' ')}{took}" + f": {why}" * bool(why)


def _cluster(at_ms: int, incidents: Sequence[Incident], zone: str) -> Iterator[str]:
    """Say what happened to the nodes and the cluster around this time.

    Nodes that came back before `at_ms` are left out.
    """
    away: dict[str, int] = {}
    for incident in incidents:
        name, when = incident.name, _local(incident.at_ms, zone)
        if incident.kind == "member" and incident.what == "down":
            away[name] = incident.at_ms
        elif incident.kind == "member" and incident.what == "up":
            since_ms = away.pop(name, None)
            if incident.at_ms >= at_ms:
                since = f"was away from {_local(since_ms, zone)} to" if since_ms is not None else "started again at"
                yield f"node {name} {since} {when}"
        elif incident.kind == "group" and incident.what != "pruned":
            change = "began to lose workers" if incident.what == "incomplete" else "was complete again"
            yield f"group {name} {change} at {when}"
        elif incident.kind == "cluster" and incident.what in _CHANGES:
            yield f"the cluster was {incident.what} at {when}"
    for name, since_ms in away.items():
        yield f"node {name} was lost at {_local(since_ms, zone)}"


def _local(at_ms: int, zone: str) -> str:
    there = zone_named(zone) or UTC
    return f"{datetime.fromtimestamp(at_ms // 1_000, UTC).astimezone(there):%Y-%m-%d %H:%M:%S}"
