"""Finds out what a restore would start, by doing it to a copy of the snapshot in a cluster without members."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress
from typing import Final, NamedTuple

from peercron.core.apply import apply
from peercron.core.apply.restores.snapshot_restore import adopt_in_steps, pause_snapshot
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Done
from peercron.core.limits import GAP_SLOTS_MAX, SLOTS_PER_FIRE_MAX
from peercron.core.model.history_rows import HistoryRow
from peercron.core.model.runs import Run
from peercron.core.model.slice_mode import is_leaderless
from peercron.core.planner.cursors import backlog_fire, next_fire
from peercron.core.queries.jobs.application_jobs import is_application_job
from peercron.core.queries.runs.lookups import entries_of
from peercron.core.queries.slots.admission import done_by
from peercron.core.queries.slots.lost_time import MAY_HAVE_STARTED, starts_at_most_once
from peercron.core.row_copies import replace
from peercron.core.schedule.moved_slots import skipped_slots
from peercron.core.schedule.slots import ScheduleError
from peercron.node.replication.gradual_release import release_gradually, replaceable_tables
from peercron.node.restores.lost_successes import Search
from peercron.system.cooperative_iteration import iterate_cooperatively, list_cooperatively

#: The commands that the longest gap of one trigger needs.
FIRES_PER_GAP_MAX: Final = GAP_SLOTS_MAX // SLOTS_PER_FIRE_MAX + 2


class Slot(NamedTuple):
    job_key: str
    slot_ms: int
    #: Empty: a step, whose id depends on its place in the log.
    run_id: str


class Preview(NamedTuple):
    """The slots of the lost time, and the runs that were live in the snapshot."""

    starting: list[Slot]
    #: Those with `at_most_once` and without a known success.
    not_started: list[Slot]
    succeeded: list[Slot]


async def preview_restore(search: Search, level: int, *, paused: bool) -> Preview:
    """Return what a cluster of this feature level would do at once. `search.older` must be whole, and is used up."""
    state, older = ClusterState(level=level, now_ms=search.now_ms), search.older
    state.staged_successes = dict(search.successes)
    if paused:
        pause_snapshot(older)
    live = [older.runs[run_id] for run_ids in older.live_runs.values() for run_id in run_ids]
    await list_cooperatively(adopt_in_steps(state, older))
    preview = Preview([], [], [])
    async for run in iterate_cooperatively(each for each in live if each.id not in state.runs):
        entry = next((each for each in entries_of(state, run.job_uid) if each.run_id == run.id), None)
        if entry is not None and not run.cancel_requested:
            _list_ended(preview, Slot(run.job_key, run.slot_ms, run.id), entry.outcome, entry.reason)
    rows = state.unwritten = []
    async for _ in iterate_cooperatively(_fire_all(state)):
        for row in rows:
            if isinstance(row, HistoryRow):
                _list_ended(preview, Slot(row.job_key, row.slot_ms, row.run_id), row.outcome, row.reason)
        rows.clear()
    async for run in iterate_cooperatively(state.runs[each] for ids in state.live_runs.values() for each in ids):
        if not run.cancel_requested:
            _list_of(preview, state, run).append(Slot(run.job_key, run.slot_ms, run.id))
    known = {run.id for run in live}
    for slots in preview:
        slots[:] = [_with_true_id(each, known) async for each in iterate_cooperatively(slots)]
    release_gradually(replaceable_tables(state))
    return preview


def _with_true_id(slot: Slot, known: set[str]) -> Slot:
    is_true = slot.run_id in known or slot.run_id.partition("/")[2] == str(slot.slot_ms)
    return slot if is_true else slot._replace(run_id="")


def _fire_all(state: ClusterState) -> Iterator[None]:
    """Decide all due slots as the planner would. Yields after each command."""
    for job in tuple(state.jobs.values()):
        if is_leaderless(job.definition) or is_application_job(job):
            continue
        with suppress(ScheduleError):
            for _ in range(FIRES_PER_GAP_MAX * (1 + len(state.cursors[job.uid].backlogs))):
                cursor, then, now_ms = state.cursors[job.uid], job, state.now_ms
                if cursor.backlogs:
                    then, fire = backlog_fire(job, cursor, leading_since_ms=now_ms, calendars=state.calendars)
                else:
                    fire = next_fire(job, cursor, now_ms=now_ms, leading_since_ms=now_ms, calendars=state.calendars)
                fire = replace(fire, left_out=skipped_slots(then, cursor, state.calendars, fire.slots))
                is_done = isinstance(apply(state, fire, now_ms), Done)
                yield
                if not is_done or not (fire.later or cursor.backlogs):
                    break


def _list_ended(preview: Preview, slot: Slot, outcome: str, reason: str) -> None:
    if outcome == "succeeded" or done_by(reason):
        preview.succeeded.append(slot)
    elif reason == MAY_HAVE_STARTED:
        preview.not_started.append(slot)


def _list_of(preview: Preview, state: ClusterState, run: Run) -> list[Slot]:
    if run.done_by:
        return preview.succeeded
    job = state.jobs.get(run.job_uid)
    has_begun = bool(run.shards) or any(each.started_ms is not None or state.lost_through_ms for each in run.attempts)
    return preview.not_started if job is not None and starts_at_most_once(job, run) and has_begun else preview.starting
