"""The slot of a run in the time zone of its job."""

from __future__ import annotations

from contextlib import suppress
from datetime import datetime

from peercron.core.cluster_state import ClusterState
from peercron.core.model.jobs import Definition
from peercron.core.queries.flows.joins import scheduled_jobs
from peercron.core.schedule.calendars import zone_of
from peercron.core.schedule.pairing import rarest
from peercron.core.schedule.slots import ScheduleError


def local_slot(state: ClusterState, definition: Definition, slot_ms: int) -> datetime:
    """Return a slot in the zone of the job's schedule. A later step gets that of the schedule before it."""
    trigger = definition.trigger
    if definition.after and definition.key in state.job_uids:
        with suppress(ScheduleError):  # this node does not know the zone
            first = rarest(scheduled_jobs(state, definition.key), state.calendars)
            trigger = first.definition.trigger if first is not None else trigger
    return datetime.fromtimestamp(slot_ms / 1_000, zone_of(trigger))
