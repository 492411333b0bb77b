"""Findings on calendars that have run out, or soon will."""

from __future__ import annotations

from datetime import timedelta
from typing import Final

from peercron.core.cluster_state import ClusterState
from peercron.core.model.jobs import Job
from peercron.core.model.triggers import AtTrigger, dates_of
from peercron.core.names import short_name
from peercron.core.schedule.calendars import day_of, last_included_day, next_included_slot, schedule_of
from peercron.core.schedule.slots import ScheduleError, next_slot
from peercron.views.findings import Finding, note, warning
from peercron.views.teams.team_advice import whom_to_ask

#: The end of a calendar in `include` is announced this long before its last day.
ENDS_SOON: Final = timedelta(days=30)


def calendar_trouble(state: ClusterState, job: Job, now_ms: int) -> Finding | None:
    """Return a finding if the job's calendars let no further slot run, or if they end within ENDS_SOON."""
    definition, where = job.definition, f"job {job.key}"
    names = (*definition.include, *definition.exclude)
    if not names or any(name not in state.calendars for name in names):
        return None
    try:
        if next_slot(schedule_of(job, state.calendars), now_ms, job.uid) is None:
            return None
        is_stopped = next_included_slot(job, state.calendars, now_ms) is None
    except ScheduleError:
        return None
    last = last_included_day(definition, state.calendars)
    ends_ms = dates_of(definition.trigger)[1]
    ends_before = last is not None and ends_ms and day_of(definition.trigger, ends_ms) <= last
    if last is not None and not ends_before and not isinstance(definition.trigger, AtTrigger):
        calendar = f"calendar {' or '.join(definition.include)} has no day after {last}"
        first = definition.include[0]
        command = f"peercron calendar set {first} FILE{whom_to_ask(state, job.key, first)}"
        advice = f"add days in the job file that declares it; if none does: {command}"
        if is_stopped:
            return warning("calendar_ended", where, f"{calendar}, so the job does not run any more", advice)
        if last - day_of(definition.trigger, now_ms) <= ENDS_SOON:
            return note("calendar_ends", where, f"{calendar}, so the job will stop then", advice)
    if is_stopped:
        what = f"no further slot is on a day that its calendars allow ({', '.join(names)}), so the job does not run"
        return warning("calendar_ended", where, what, f"peercron job next {short_name(job.key)} shows the reasons")
    return None
