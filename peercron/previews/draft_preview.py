"""Previews the draft of one job for an editor: its forms, its changes, and the slots of a whole day."""

from __future__ import annotations

from collections.abc import Iterator
from datetime import datetime, time, timedelta
from itertools import islice
from typing import Final

from peercron.core.cluster_state import ClusterState
from peercron.core.limits import INSTANT_MS_MAX
from peercron.core.model.jobs import Job
from peercron.core.model.triggers import TIMED
from peercron.core.schedule.calendars import next_included_slot, zone_of
from peercron.core.schedule.slots import depends_on_uid
from peercron.core.schedule.zones import zone_named
from peercron.formats.api.jobs_toml import Day, Draft
from peercron.formats.jobspec.differences import difference
from peercron.formats.jobspec.jobs_toml import to_toml
from peercron.formats.jobspec.parse import JobSpec
from peercron.formats.jobspec.render import render_document, render_job
from peercron.system.cooperative_iteration import list_cooperatively
from peercron.units import instant_ms
from peercron.views.json_rows import instant

DRAFT_RUNS_SHOWN: Final = 5
#: A day lists and counts at most this many slots: one for each minute.
DAY_SLOTS_MAX: Final = 1_440
_DAY_MS: Final = 86_400_000


async def draft_details(
    state: ClusterState, spec: JobSpec, job: Job | None, now_ms: int, timezone: str | None, *, hides_values: bool
) -> Draft:
    """Return the details of a draft. `job`: the job that it replaces, or None if it is new."""
    definition, paused = spec.definition, bool(spec.paused)
    changed = difference(job.definition if job is not None else None, definition, hides_values=hides_values)
    details: Draft = {
        "definition": render_job(definition, paused=paused),
        "toml": to_toml(render_document([(definition, paused)])),
        "summary": changed.summary,
        "diff": changed.lines,
        "taken": spec.key in state.job_uids and (job is None or job.key != spec.key),
    }
    if job is not None:
        details["revision"], details["revision_number"] = job.revision, job.revision_number
    if isinstance(definition.trigger, TIMED) and (job is not None or not depends_on_uid(definition.trigger)):
        draft = Job(job.uid if job is not None else "", definition, 0, 0, 0)
        if day := await _day_of_next_run(state, draft, job, now_ms, timezone):
            details["day"] = day
    return details


async def _day_of_next_run(
    state: ClusterState, draft: Job, before: Job | None, now_ms: int, timezone: str | None
) -> Day | None:
    next_ms = next_included_slot(draft, state.calendars, now_ms)
    if next_ms is None or next_ms > INSTANT_MS_MAX - 3 * _DAY_MS:  # in some time zones, that day has no date
        return None
    zone = zone_named(timezone or "") or zone_of(draft.definition.trigger)
    day = datetime.fromtimestamp(next_ms // 1_000, zone).date()
    from_ms, to_ms = (instant_ms(datetime.combine(day + timedelta(days), time(), zone)) for days in (0, 1))
    slots, slots_before = [
        await list_cooperatively(islice(_slots(state, job, from_ms, to_ms), DAY_SLOTS_MAX + 1))
        for job in (draft, before)
    ]
    view: Day = {
        "from": instant(from_ms),
        "to": instant(to_ms),
        "slots": slots[:DAY_SLOTS_MAX],
        "runs": min(len(slots), DAY_SLOTS_MAX),
        "capped": max(len(slots), len(slots_before)) > DAY_SLOTS_MAX,
    }
    if before is not None:
        view["runs_before"] = min(len(slots_before), DAY_SLOTS_MAX)
    return view


def _slots(state: ClusterState, job: Job | None, from_ms: int, to_ms: int) -> Iterator[int]:
    """Yield the slots that the job's calendars let run, from one instant up to another, which is not included."""
    if job is None or not isinstance(job.definition.trigger, TIMED):
        return
    after_ms = from_ms - 1
    while (slot_ms := next_included_slot(job, state.calendars, after_ms)) is not None and slot_ms < to_ms:
        yield slot_ms
        after_ms = slot_ms
