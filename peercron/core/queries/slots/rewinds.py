"""What a rewind does to the slots of a job. `apply` and the preview both ask here."""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Iterable
from typing import NamedTuple

from peercron.core import rules
from peercron.core.cluster_state import ClusterState
from peercron.core.limits import EARLY_SPANS_MAX, TIME_AHEAD_MS_MAX, UNKNOWN_SLOTS_MS_MAX
from peercron.core.model.jobs import Cursor, Job
from peercron.core.model.rewinds import NAMED, Rewind, Span
from peercron.core.model.runs import NO_RUN_STATES
from peercron.core.model.triggers import AtTrigger
from peercron.core.queries.flows.jobs_of_flow import first_job
from peercron.core.queries.flows.packed_flows import flows_of
from peercron.core.queries.runs.lookups import live_runs, packed_since
from peercron.core.queries.runs.packed_runs import (
    decided_ms_of,
    is_of_request,
    is_of_schedule,
    outcome_and_times,
    quoted_outcome,
    slot_ms_of,
)

_NO_RUN = frozenset(f'"{outcome}"'.encode() for outcome in NO_RUN_STATES)


class RewoundSlots(NamedTuple):
    #: The job's cursor goes back to this instant.
    after_ms: int
    #: The ledger entries that are taken back, because their slots come due again.
    undone: frozenset[bytes]
    #: See `Cursor.ran_early`.
    ran_early: tuple[Span, ...]


def set_now_ms(state: ClusterState, *, is_named: bool = False) -> int:
    """Return the `set_ms` to store with a deadline that is set now; see `Rewind.deadline_ms`.

    `is_named`: a user has given the deadline as a date, so a rewind must not move it.
    """
    return 0 if state.level not in rules.REWINDS else NAMED if is_named else state.now_ms


def is_of_false_future(state: ClusterState, slot_ms: int) -> bool:
    """Return whether a slot that has begun now lies in the future, because a rewind has taken the time back."""
    return state.rewind is not None and slot_ms > state.now_ms + TIME_AHEAD_MS_MAX


def has_run_early(cursor: Cursor, slot_ms: int) -> bool:
    """Return whether the slot has had its run in a false future."""
    place = bisect_right(cursor.ran_early, slot_ms, key=lambda span: span[0])
    return place > 0 and slot_ms <= cursor.ran_early[place - 1][1]


def has_no_run(packed: bytes) -> bool:
    """Return whether a packed ledger entry is that of a missed or skipped slot or event."""
    return quoted_outcome(packed) in _NO_RUN and not is_of_request(packed)


def joined_spans(spans: Iterable[Span], after_ms: int) -> tuple[Span, ...]:
    """Return the spans that end after `after_ms`, sorted, and with overlapping spans merged.

    The result has at most EARLY_SPANS_MAX spans. Any further spans are merged into the last one.
    """
    joined: list[Span] = []
    for first_ms, last_ms in sorted([span for span in spans if span[1] > after_ms]):
        if joined and (first_ms <= joined[-1][1] or len(joined) == EARLY_SPANS_MAX):
            joined[-1] = joined[-1][0], max(joined[-1][1], last_ms)
        else:
            joined.append((first_ms, last_ms))
    return tuple(joined)


def rewound_slots(state: ClusterState, job: Job, rewind: Rewind, entries_kept: int) -> RewoundSlots:
    """Return which slots come due again, and which do not. `entries_kept`: the length of a full ledger."""
    cursor, false = state.cursors[job.uid], packed_since(state, job.uid, rewind.to_ms + 1)
    ended = state.ended_runs.get(job.uid, ())
    with_run = {slot_ms_of(each) for each in ended}
    unrun = {each: slot_ms for each in filter(has_no_run, false) if (slot_ms := slot_ms_of(each)) not in with_run}
    own = {each: slot_ms for each, slot_ms in unrun.items() if is_of_schedule(each)}
    after_ms = _start_ms(state, job, rewind, own.values())
    undone = {each for each, slot_ms in own.items() if slot_ms > after_ms}
    if job.definition.after and unrun:  # these steps were skipped only because their flows never began
        begun = {known.flow.slot_ms for known in flows_of(state, state.job_uids[first_job(state, job.key)])}
        undone |= {each for each, slot_ms in unrun.items() if slot_ms not in begun}
    rows = (*packed_since(state, job.uid, after_ms - TIME_AHEAD_MS_MAX), *ended)
    slots = [slot_ms_of(each) for each in rows if each not in undone and is_of_schedule(each)]
    slots += [run.slot_ms for run in live_runs(state, job.uid) if run.id == f"{job.uid}/{run.slot_ms}"]
    spans = [*cursor.ran_early, *[(slot_ms, slot_ms) for slot_ms in slots]]
    if len(false) >= entries_kept:
        spans += _forgotten(state, job, rewind, false)
    return RewoundSlots(after_ms, frozenset(undone), joined_spans(spans, after_ms))


def _start_ms(state: ClusterState, job: Job, rewind: Rewind, unrun: Iterable[int]) -> int:
    """Return the new cursor. The leader also decides the slots since the jump again, as after any downtime."""
    cursor = state.cursors[job.uid]
    if job.uid in state.slices:
        return rewind.to_ms
    starts = [cursor.after_ms, rewind.to_ms]
    has_same_slots = job.changed_ms <= rewind.to_ms or isinstance(job.definition.trigger, AtTrigger)
    if has_same_slots and job.uid not in state.application_jobs:
        starts += [slot_ms - 1 for slot_ms in unrun]
        if cursor.long_gap is not None and cursor.long_gap[1] > rewind.to_ms:
            right = [each for each in state.ledger.get(job.uid, ()) if decided_ms_of(each) <= rewind.to_ms]
            decided = [
                slot_ms for each in filter(is_of_schedule, right) if (slot_ms := slot_ms_of(each)) <= rewind.to_ms
            ]
            starts.append(max([cursor.long_gap[0] - 1, *decided]))  # a pause can have begun the gap before the jump
    return min(starts)


def _forgotten(state: ClusterState, job: Job, rewind: Rewind, false: tuple[bytes, ...]) -> list[Span]:
    """Return the periods whose slots may have run, although the ledger has dropped their entries."""
    cursor, oldest = state.cursors[job.uid], next(filter(is_of_schedule, false), None)
    gap, last_ms = cursor.long_gap, cursor.after_ms if oldest is None else slot_ms_of(oldest) - 1
    if gap is not None and gap[1] > rewind.to_ms:
        spans = [(gap[1] + 1, last_ms)]
        ended = state.ended_runs.get(job.uid)
        if ended and outcome_and_times(ended[0])[2] > rewind.to_ms:  # otherwise all runs since then are known
            end_ms = min(gap[0] - 1, last_ms)  # the gap of a later downtime may have replaced that of the jump
            spans.append((max(rewind.to_ms + 1, job.created_ms, end_ms - UNKNOWN_SLOTS_MS_MAX), end_ms))
    elif job.created_ms > rewind.to_ms:
        spans = [(job.created_ms, last_ms)]
    elif oldest is not None and has_no_run(oldest) and decided_ms_of(oldest) - last_ms > TIME_AHEAD_MS_MAX:
        spans = []  # the ledger still begins with the slots that the jump has passed over
    else:  # a gap that the real time has passed still tells the length of the jump
        length_ms = max(UNKNOWN_SLOTS_MS_MAX, gap[1] - gap[0] if gap is not None else 0)
        spans = [(max(rewind.to_ms + 1, last_ms - length_ms), last_ms)]
    return [span for span in spans if span[0] <= span[1]]
