"""Says before an edit of a job or a calendar which slots it moves, skips or costs."""

from __future__ import annotations

from collections.abc import Iterator
from datetime import datetime
from typing import Final, NamedTuple

from peercron.core.apply.slots.calendars import after_edit, calendar_keys
from peercron.core.cluster_state import ClusterState
from peercron.core.limits import MOVE_DAYS_MAX
from peercron.core.model.jobs import Cursor, Definition, Job
from peercron.core.model.slice_mode import is_leaderless
from peercron.core.queries.jobs.application_jobs import is_application_job
from peercron.core.reasons import code_of, words
from peercron.core.row_copies import replace
from peercron.core.schedule.calendars import end_of_day_ms, zone_of
from peercron.core.schedule.dropped_slots import dropped_slots, is_rescheduled
from peercron.core.schedule.edits import Calendars, with_trigger
from peercron.core.schedule.job_slots import Slot, slots_of
from peercron.core.schedule.moved_slots import CANNOT_MOVE, moved_to
from peercron.core.schedule.moves import DAY_MS
from peercron.core.schedule.slots import ScheduleError, latest_slots, next_slot, without_dates
from peercron.units import counted

#: The notes on one job name at most this many days.
DAYS_NAMED: Final = 4
#: The notes cover the origins within this time before and after now.
REACH_MS: Final = (MOVE_DAYS_MAX + 1) * DAY_MS


class SlotNote(NamedTuple):
    text: str
    #: Whether a slot is missed or runs at once. Such notes come first.
    is_urgent: bool = False


class _Version(NamedTuple):
    """A job before or after the edit."""

    job: Job
    cursor: Cursor
    calendars: Calendars

    def without_pins_ms(self, origin_ms: int) -> int:
        """Return where the calendars would put an origin if they had always been the same."""
        return moved_to(replace(self.job, former_calendars=()), self.calendars, origin_ms)

    def slot_of(self, origin_ms: int) -> Slot | None:
        """Return the slot of an origin, or None if it is outside the dates of the schedule."""
        at_ms = moved_to(self.job, self.calendars, origin_ms)
        slot = next(slots_of(self.job, self.cursor, self.calendars, at_ms - 1), None)
        return slot if slot is not None and slot.at_ms <= end_of_day_ms(self.job.definition.trigger, at_ms) else None


def notes_on_slots(
    state: ClusterState, job: Job, definition: Definition, calendars: Calendars, now_ms: int
) -> list[SlotNote]:
    """Return what happens to the slots near now if the job gets this definition and these calendars."""
    if is_application_job(job) or is_leaderless(job.definition):
        return []
    before = _Version(job, state.cursors[job.uid], state.calendars)
    after = _Version(*after_edit(state, job, definition, calendars, now_ms), calendars)
    try:
        notes = list(_notes_on_trigger(before, after, now_ms))
        has_other_days = definition is job.definition or calendar_keys(definition) != calendar_keys(job.definition)
        if has_other_days and without_dates(definition.trigger) == without_dates(job.definition.trigger):
            notes += sorted(_notes_on_days(before, after, now_ms), key=lambda note: not note.is_urgent)
    except ScheduleError:  # for example, the time zone data of this node is too old for the trigger
        return []
    if more := len(notes[DAYS_NAMED:]):
        return [*notes[:DAYS_NAMED], SlotNote(f"the slots of {counted(more, 'more day')} change within a month")]
    return notes


def _notes_on_trigger(before: _Version, after: _Version, now_ms: int) -> Iterator[SlotNote]:
    then = with_trigger(after.job, before.job.definition.trigger)
    span = {"after_ms": before.cursor.after_ms, "edited_ms": now_ms}
    if dropped := dropped_slots(then, after.job, after.cursor, after.calendars, **span):
        lost = dropped[0]
        at, planned = _local(after.job, lost.slot_ms), _local(after.job, lost.planned_ms)
        at += f" and {counted(len(dropped) - 1, 'later one')}" if dropped[1:] else ""
        why = f"it had moved to {planned}, which is no longer a slot"
        why = why if lost.is_origin else f"it has passed, and {planned} is no longer a slot"
        if is_rescheduled(before.job.definition.trigger, after.job.definition.trigger):
            yield SlotNote(f"the slot of {at} will be skipped: {why}")
        else:
            yield SlotNote(f"the slot of {at} will be missed: {why}; `peercron report` then names its repair", True)


def _notes_on_days(before: _Version, after: _Version, now_ms: int) -> Iterator[SlotNote]:
    """Yield a note for each day whose slots change. The first and the last origin of a day stand for all."""
    job, at_ms = before.job, max(0, now_ms - REACH_MS)
    trigger = job.definition.trigger
    endless = without_dates(trigger)
    while (first_ms := next_slot(endless, at_ms, job.uid)) is not None and first_ms <= now_ms + REACH_MS:
        at_ms = end_of_day_ms(trigger, first_ms)
        origins = (first_ms, *latest_slots(endless, first_ms, at_ms, job.uid, 1))
        if note := next(filter(None, (_note(before, after, origin_ms, now_ms) for origin_ms in origins)), None):
            yield note._replace(text=f"{note.text} (likewise others of that day)") if origins[1:] else note


def _note(before: _Version, after: _Version, origin_ms: int, now_ms: int) -> SlotNote | None:
    old, new = before.slot_of(origin_ms), after.slot_of(origin_ms)
    if new is None or new.at_ms <= after.cursor.after_ms:
        return None
    at, was = _local(after.job, new.at_ms), _local(after.job, old.at_ms if old is not None else origin_ms)
    if old is not None and (old.at_ms, code_of(old.left_out)) == (new.at_ms, code_of(new.left_out)):
        is_held = after.without_pins_ms(origin_ms) not in (new.at_ms, before.without_pins_ms(origin_ms))
        return SlotNote(f"the slot of {at} stays: it is too late to move it") if is_held and not new.left_out else None
    if code_of(new.left_out) == CANNOT_MOVE:
        why = f"{words(new.left_out)}; `peercron report` then names its repair"
        return SlotNote(f"the slot of {at} will be missed: {why}", True)
    if new.left_out:
        return SlotNote(f"the slot of {was} will be skipped: {words(new.left_out)}")
    if new.at_ms <= now_ms:
        return SlotNote(f"the slot of {was} moves to {at}, which has passed: it runs at once if `misfire` allows", True)
    return SlotNote(f"the slot of {was} moves to {at}" if was != at else f"the slot of {at} is no longer skipped")


def _local(job: Job, at_ms: int) -> str:
    return f"{datetime.fromtimestamp(at_ms // 1_000, zone_of(job.definition.trigger)):%Y-%m-%d %H:%M %Z}"
