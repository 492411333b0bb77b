"""Finds live runs, ended runs and ledger entries in the state."""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterator
from typing import NamedTuple

from peercron.core.cluster_state import ClusterState
from peercron.core.limits import RECENT_RUNS_KEPT
from peercron.core.model.repairs import backfill_of
from peercron.core.model.runs import Attempt, LedgerEntry, Run, RunState, Shard
from peercron.core.queries.runs.packed_runs import (
    created_ms_of,
    decided_ms_of,
    id_of_packed,
    is_of_request,
    packed_rows_of,
    slot_ms_of,
    unpack_entry,
    unpack_run,
)
from peercron.core.row_copies import replace

_DUE_AT_EDIT = b"due_at_edit"
#: The ledger is in the order in which runs end. The newest slot is among this many entries of scheduled slots.
_ENTRIES_OUT_OF_ORDER = 8


def find_run(state: ClusterState, run_id: str) -> Run | None:
    """Return a live run, or an ended run that is still kept in full. Return None if it is unknown or was dropped."""
    run = state.runs.get(run_id)
    if run is not None:
        return run
    parent_id, mark, n = run_id.partition("#")
    if mark:
        return _ended_shard(find_run(state, parent_id), n)
    ended = _unpacked_runs(state, run_id.partition("/")[0], packed_runs_of(state, run_id))
    return next((run for run in ended if run.id == run_id), None)


def packed_runs_of(state: ClusterState, run_id: str) -> Iterator[bytes]:
    """Yield the packed run with this id, if it is among the last runs of its job, or an unrepaired flow needs it."""
    uid = run_id.partition("/")[0]
    needed = state.unrepaired_runs.get(uid, {}).get(run_id)
    if needed is not None and (uid in state.jobs or uid in state.deleted_jobs):
        return iter([needed])
    return packed_rows_of(state.ended_runs, run_id)


def kept_runs(state: ClusterState, job_uid: str) -> tuple[bytes, ...]:
    """Return the packed runs that a job has for repairs, oldest first: those of unrepaired flows, and its last ones."""
    last, needed = state.ended_runs.get(job_uid, ()), state.unrepaired_runs.get(job_uid)
    if needed is None:
        return last
    recent = {id_of_packed(job_uid, each) for each in last}
    return (*[packed for run_id, packed in needed.items() if run_id not in recent], *last)


def _ended_shard(parent: Run | None, n: str) -> Run | None:
    """Return the ended shard with this number as a run, or None if the shard is still live or does not exist."""
    if parent is None or not (n.isdecimal() and len(n) < 10 and str(number := int(n)) == n):
        return None
    return next((run_of_shard(parent, shard) for shard in parent.ended if shard.n == number), None)


def run_of_shard(parent: Run, shard: Shard) -> Run:
    """Return an ended shard as a run, so that callers can handle it like a live shard."""
    return replace(
        parent,
        id=f"{parent.id}#{shard.n}",
        state=shard.state,
        attempts=shard.attempts,
        finished_ms=shard.finished_ms,
        reason=shard.reason,
        definition=None,
        parent=parent.id,
        shard=shard.n,
        member=shard.member,
        ended=(),
        barrier_by_ms=0,
        opened_ms=0,
    )


def attempts_of(state: ClusterState, run: Run) -> tuple[Attempt, ...]:
    """Return the attempts of the run and of all its shards, live or ended, in order of their tokens."""
    if not run.shards:
        return run.tries
    shards = [state.runs.get(f"{run.id}#{n}") for n in range(run.shards)]
    live = [attempt for shard in shards if shard is not None for attempt in shard.attempts]
    return tuple(sorted([*run.tries, *live], key=lambda attempt: attempt.token)) if live else run.tries


def find_entry(state: ClusterState, run_id: str) -> LedgerEntry | None:
    """Return the ledger entry of a run, or of a slot that got no run. Return None if there is no such entry."""
    uid = run_id.partition("/")[0]
    entries = (unpack_entry(uid, packed) for packed in packed_rows_of(state.ledger, run_id))
    return next((entry for entry in entries if entry.run_id == run_id), None)


def live_runs(state: ClusterState, job_uid: str) -> list[Run]:
    """Return the job's live runs in order of creation."""
    return [state.runs[run_id] for run_id in state.live_runs.get(job_uid, ())]


def runs_of(state: ClusterState, job_uid: str) -> Iterator[Run]:
    """Yield the live runs of a job, newest first. Then yield its ended runs, starting with the one that ended last.

    An ended run is left out if only its ledger entry remains. The state may change while the caller reads the runs.
    """
    job, packed = state.jobs.get(job_uid), state.ended_runs.get(job_uid, ())
    key = job.key if job is not None else state.deleted_jobs.get(job_uid, job_uid)
    for run_id in reversed(state.live_runs.get(job_uid, ())):
        if (run := find_run(state, run_id)) is not None:
            yield run
    yield from (unpack_run(job_uid, key, each) for each in reversed(packed))


def entries_of(state: ClusterState, job_uid: str) -> Iterator[LedgerEntry]:
    """Yield the ledger entries of a job, oldest first."""
    return (unpack_entry(job_uid, packed) for packed in state.ledger.get(job_uid, ()))


def newest_slot_ms(state: ClusterState, job_uid: str) -> int:
    """Return the newest slot of the job's schedule that has a run or a ledger entry, or 0 if there is none."""
    slots, scheduled = [run.slot_ms for run in live_runs(state, job_uid)], 0
    for packed in reversed(state.ledger.get(job_uid, ())):
        slots.append(slot_ms_of(packed))
        scheduled += not is_of_request(packed)
        if scheduled == _ENTRIES_OUT_OF_ORDER:
            break
    return max(slots, default=0)


def oldest_slot_of_trigger_ms(state: ClusterState, job_uid: str, since_ms: int, index: int) -> int:
    """Return an instant before which no slot has a run or an entry, of the trigger that began at this time and index.

    Only its own backfills reach back before its start, and the slot that the edit itself has cost.
    """
    entries = packed_since(state, job_uid, since_ms)
    runs = [(run.id, run.slot_ms) for run in live_runs(state, job_uid)]
    # An edit of a calendar asks this for each of its jobs. `max` is fast, and requests sort after all other entries.
    if is_of_request(max(entries, default=b"")):
        runs += [(id_of_packed(job_uid, each), slot_ms_of(each)) for each in filter(is_of_request, entries)]
    slots = [
        slot_ms for run_id, slot_ms in runs if (own := backfill_of(run_id)) and int(own.partition("/m")[2]) > index
    ]
    if _DUE_AT_EDIT in b"".join(entries):
        slots += [slot_ms_of(each) for each in entries if _DUE_AT_EDIT in each]
    return min([since_ms, *slots])


def last_ended_run(state: ClusterState, job_uid: str) -> Run | None:
    """Return the last ended run of the job, or None. A run that was skipped because its slot had succeeded is none."""
    ended = _unpacked_runs(state, job_uid, reversed(state.ended_runs.get(job_uid, ())))
    return next((run for run in ended if run.state is not RunState.SKIPPED), None)


def duration_of_last_run(state: ClusterState, job_uid: str) -> int | None:
    """Return how long the job's last ended run took with its retries, in ms.

    Return None if no run has ended, or if the last one never started.
    """
    run = last_ended_run(state, job_uid)
    if run is None or run.finished_ms is None:
        return None
    attempts = (*run.attempts, *(attempt for shard in run.ended for attempt in shard.attempts))
    starts = [attempt.started_ms for attempt in attempts if attempt.started_ms]
    return max(0, run.finished_ms - min(starts)) if starts else None


def last_entry(state: ClusterState, job_uid: str) -> LedgerEntry | None:
    """Return the newest ledger entry of the job, or None if the job has no entry."""
    entries = state.ledger.get(job_uid)
    return unpack_entry(job_uid, entries[-1]) if entries else None


def packed_since(state: ClusterState, job_uid: str, since_ms: int) -> tuple[bytes, ...]:
    """Return the packed ledger entries of a job that were decided at this instant or later."""
    entries = state.ledger.get(job_uid, ())
    return entries[bisect_left(entries, since_ms, key=decided_ms_of) :]


#: `Place.number` of all runs that are older than the newest RECENT_RUNS_KEPT runs.
OLDER = -1


class Place(NamedTuple):
    """The position of a run in the list of all runs, used as a pagination cursor.

    A client that reads the list in pages can continue after a place, even if runs were created or dropped meanwhile.
    """

    #: How many runs were created before this one, or OLDER if this run is not among the newest RECENT_RUNS_KEPT runs.
    number: int
    created_ms: int
    run_id: str


def recent_runs(state: ClusterState) -> Iterator[Run]:
    """Yield all live runs and the recent ended runs, the newest first.

    A run is recent if it is among the newest RECENT_RUNS_KEPT runs of the cluster. An ended run is left out if only its
    ledger entry remains. The state may change while the caller reads the runs.
    """
    return (run for _, run in placed_runs(state))


def placed_runs(state: ClusterState, after: Place | None = None) -> Iterator[tuple[Place, Run]]:
    """Yield the same runs as `recent_runs`, each with its place in the list of all runs.

    `after`: yield only the runs that are older than the run at this place.
    """
    end = state.run_count if after is None else min(after.number, state.run_count)
    numbers = range(end - 1, max(0, state.run_count - RECENT_RUNS_KEPT) - 1, -1)
    ids = [(number, state.recent_runs[number % RECENT_RUNS_KEPT]) for number in numbers]
    if state.run_count > RECENT_RUNS_KEPT:
        ids += [(OLDER, run_id) for run_id in _older_runs(state, after)]
    for number, run_id in ids:
        if (run := find_run(state, run_id)) is not None:
            yield Place(number, run.created_ms, run_id), run


def places_of_job(state: ClusterState, job_uid: str, after: Place | None = None) -> list[Place]:
    """Return a pagination cursor for each kept run of a job that is older than `after`, the newest first.

    The `number` of each cursor is OLDER, so `age_rank` gives their order.
    """
    places = [Place(OLDER, run.created_ms, run.id) for run in live_runs(state, job_uid)]
    places += [
        Place(OLDER, created_ms_of(each), id_of_packed(job_uid, each)) for each in state.ended_runs.get(job_uid, ())
    ]
    return sorted((each for each in places if after is None or age_rank(each) < age_rank(after)), key=age_rank)[::-1]


def age_rank(place: Place) -> tuple[int, int, str, int, str]:
    """Return a key that sorts pagination cursors by creation time and run id, and ignores their `number`.

    The key has the length of each part of the id, so that the numbers in ids sort numerically.
    """
    uid, _, name = place.run_id.partition("/")
    return place.created_ms, len(uid), uid, len(name), name


def _older_runs(state: ClusterState, after: Place | None) -> list[str]:
    """Return the ids of the live runs that are older than the newest RECENT_RUNS_KEPT runs, newest first."""
    newer = frozenset(state.recent_runs.values())
    rows = [(run.created_ms, run.id) for run in state.runs.values() if not run.parent and run.id not in newer]
    # If the cursor `after` is already past the newest RECENT_RUNS_KEPT runs, return only runs created before it.
    if after is not None and after.number < state.run_count - RECENT_RUNS_KEPT:
        rows = [row for row in rows if row < (after.created_ms, after.run_id)]
    return [run_id for _, run_id in sorted(rows, reverse=True)]


def _unpacked_runs(state: ClusterState, job_uid: str, packed: Iterator[bytes]) -> Iterator[Run]:
    job = state.jobs.get(job_uid)
    for each in packed:
        yield unpack_run(job_uid, job.key if job is not None else state.deleted_jobs[job_uid], each)


def skip_reason(state: ClusterState, run_id: str) -> str | None:
    """Return why a run or slot was skipped. None: it was not skipped, or the ledger no longer has it."""
    entry = None if run_id in state.runs else find_entry(state, run_id)
    return entry.reason if entry is not None and entry.outcome is RunState.SKIPPED else None
