"""Says before an edit of a calendar what it does to the slots of its jobs."""

from __future__ import annotations

from peercron.access.sight import sight_of
from peercron.core.apply.slots.calendars import jobs_of_calendar
from peercron.core.cluster_state import ClusterState
from peercron.core.commands.calendars import SetCalendar
from peercron.core.names import short_name
from peercron.previews.job_preview import PREVIEWS_MAX
from peercron.previews.slot_changes import notes_on_slots
from peercron.system.cooperative_iteration import iterate_cooperatively
from peercron.units import counted

#: A response has at most this many notes on slots.
NOTES_MAX = 30


async def notes_on_calendar(state: ClusterState, command: SetCalendar, now_ms: int) -> list[str]:
    """Return the notes on the slots of the calendar's jobs. Those on missed and late slots come first."""
    if state.calendars.get(command.name, command.rules) == command.rules:
        return []
    # Only a job that moves slots can lose one.
    jobs = sorted(jobs_of_calendar(state, command.name), key=lambda job: job.definition.move is None)
    found: list[tuple[bool, str]] = []
    async for uid in iterate_cooperatively([job.uid for job in jobs[:PREVIEWS_MAX]]):
        if (job := state.jobs.get(uid)) is not None:  # it may have been deleted meanwhile
            calendars = sight_of(state).state.calendars | {command.name: command.rules}
            notes = notes_on_slots(state, job, job.definition, calendars, now_ms)
            found += [(note.is_urgent, f"job {short_name(job.key)}: {note.text}") for note in notes]
    texts = [text for _, text in sorted(found, key=lambda each: not each[0])]
    if more := len(texts[NOTES_MAX:]):
        texts[NOTES_MAX:] = [f"{counted(more, 'more note')} on slots left out"]
    if more := len(jobs[PREVIEWS_MAX:]):
        texts.append(f"the slots of {counted(more, 'more job')} with this calendar were not examined")
    return texts
