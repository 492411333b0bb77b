"""The leader compares the waiting slots of a backfill with the edited schedule and calendars of its job."""

from __future__ import annotations

from contextlib import suppress

from peercron.core.cluster_state import ClusterState
from peercron.core.commands.runs import ReviewBackfill
from peercron.core.model.jobs import Job
from peercron.core.model.repairs import BackfillRow
from peercron.core.planner.constants import AT_ONCE, REST_MS
from peercron.core.queries.slots.admission import waiting_backfills
from peercron.core.reasons import coded
from peercron.core.schedule.calendars import day_of
from peercron.core.schedule.job_slots import slots_of
from peercron.core.schedule.moved_slots import CANNOT_MOVE
from peercron.core.schedule.slots import ScheduleError
from peercron.core.timer_queue import TimerQueue


def review_of(state: ClusterState, row: BackfillRow) -> ReviewBackfill:
    """Return the command that skips the live slots which a new backfill would not offer. Raises ScheduleError."""
    job, left_out = state.jobs[row.job_uid], []
    for nth, slot_ms in enumerate(row.slots):
        if f"{row.id}-{nth}" in state.runs and (why := _why_left_out(state, job, slot_ms)):
            left_out.append((nth, str(why)))
    return ReviewBackfill(row.id, row.edited_index, tuple(left_out))


def _why_left_out(state: ClusterState, job: Job, slot_ms: int) -> str:
    slot = next(slots_of(job, state.cursors[job.uid], state.calendars, slot_ms - 1), None)
    if slot is None or slot.at_ms != slot_ms:
        return coded("slot_left_schedule")
    if slot.left_out and job.definition.move is not None:  # its work is still wanted, but a slot with a run is pinned
        return coded(CANNOT_MOVE, day_of(job.definition.trigger, slot_ms).isoformat())
    return slot.left_out


class BackfillPlanner:
    """Plans the reviews of backfills. A part of `planner.Planner`."""

    def __init__(self, state: ClusterState) -> None:
        self._state = state
        self._due = TimerQueue()
        #: Ids of the backfills with a proposed command whose result is not known yet.
        self._pending: set[str] = set()

    def examine(self, uid: str) -> None:
        """Schedule the reviews that the job's backfills wait for."""
        for row in waiting_backfills(self._state, uid):
            if row.edited_index and row.id not in self._pending:
                self._due.put(row.id, AT_ONCE)

    def plan(self, now_ms: int, room: int) -> list[ReviewBackfill]:
        """Return at most one command, because each one computes many slots."""
        while room and (backfill_id := self._due.pop(now_ms)) is not None:
            if (row := self._unreviewed(backfill_id)) is not None:
                with suppress(ScheduleError):  # the planning of the job's slots reports it
                    command = review_of(self._state, row)
                    self._pending.add(row.id)
                    return [command]
                self._due.put(row.id, now_ms + REST_MS)
        return []

    def settle(self, command: ReviewBackfill, rest_ms: int) -> None:
        """Process the result of a command from `plan`. A review that is still needed follows after `rest_ms`."""
        self._pending.discard(command.backfill_id)
        if self._unreviewed(command.backfill_id) is not None:
            self._due.put(command.backfill_id, self._state.now_ms + rest_ms)

    def next_ms(self) -> int | None:
        """Return when `plan` will have something to propose, or None if the state must change first."""
        return self._due.next_ms()

    def _unreviewed(self, backfill_id: str) -> BackfillRow | None:
        row = self._state.backfills.get(backfill_id)
        return row if row is not None and row.edited_index and not row.ended_ms else None

    def __len__(self) -> int:
        """Return the number of proposed commands whose result is not known yet."""
        return len(self._pending)
