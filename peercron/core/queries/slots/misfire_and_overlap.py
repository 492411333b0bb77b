"""Misfire and overlap: which missed slots still run, and what a slot does while an earlier run is live."""

from __future__ import annotations

from collections.abc import Sequence
from enum import StrEnum

from peercron.core.limits import LIVE_RUNS_PER_JOB_MAX, QUEUED_SLOTS_MAX
from peercron.core.model.policies import Misfire, MisfirePolicy, Overlap
from peercron.core.reasons import coded
from peercron.core.struct_rows import as_struct

WINDOW_DEFAULT_MS = 3_600_000


@as_struct
class Gap:
    """A gap: a time in which nobody handled the slots of a job, for example because there was no leader.

    The slots of a long gap are split over several Fire commands. The fields count the slots before and after the
    current command, so that the misfire policy chooses as if one command had listed the whole gap.
    """

    #: Number of slots that earlier commands have listed.
    walked: int = 0
    #: How many of the `walked` slots the policy has let run.
    fired: int = 0
    #: Number of slots that later commands will list.
    later: int = 0


def window_ms(misfire: Misfire, period_ms: int) -> int:
    """Return how late a slot can still run. If `misfire.window` is not set, this is one period, but at least 1 hour."""
    return misfire.window_ms or max(WINDOW_DEFAULT_MS, period_ms)


def misses(slots: Sequence[int], *, gap: Gap, misfire: Misfire, period_ms: int, now_ms: int) -> tuple[str, ...]:
    """Return for each slot the reason why the slot is missed, or an empty text if the slot runs.

    A slot is always missed if it is overdue by more than `window_ms`. If several slots are due, the misfire policy
    chooses which of the remaining slots run.
    """
    window = window_ms(misfire, period_ms)
    if gap.walked + len(slots) + gap.later <= 1:
        return (coded("misfire_window", window) if now_ms - slots[0] > window else "",) if slots else ()
    late = [now_ms - slot > window for slot in slots]
    chosen, reason = _choice(late, gap, misfire)
    too_old = coded("misfire_window", window) if any(late) else ""
    return tuple(too_old if late[i] else "" if i in chosen else reason for i in range(len(slots)))


def _choice(late: Sequence[bool], gap: Gap, misfire: Misfire) -> tuple[frozenset[int], str]:
    """Return the positions of the slots that the policy lets run, and the reason why the others are missed.

    A chosen slot can still be too old. The caller, `misses`, checks this.
    """
    count = len(late)
    match misfire.policy:
        case MisfirePolicy.LATEST:
            newest = frozenset({count - 1}) if gap.later == 0 else frozenset[int]()
            return newest, coded("misfire_latest")
        case MisfirePolicy.EARLIEST:
            timely = [i for i in range(count) if not late[i]]
            return frozenset(timely[:1] if gap.fired == 0 else ()), coded("misfire_earliest")
        case MisfirePolicy.ALL:
            # Count from the end of the gap: if there are too many slots, only the newest ones get a run.
            first = max(0, count + gap.later - misfire.max)
            return frozenset(range(first, count)), coded("misfire_max", misfire.max)
        case MisfirePolicy.SKIP:
            return frozenset(), coded("misfire_skip")


class Admission(StrEnum):
    """The decision about a new run or a new flow of a job."""

    START = "start"
    QUEUE = "queue"  # Wait for the earlier runs or flows.
    REPLACE = "replace"  # Cancel the live runs or flows, then start.
    SKIP = "skip"


def admission(overlap: Overlap, *, live: int, queued: int) -> Admission:
    """Decide about a new run or a new flow of a job.

    `live`: number of the job's live runs or flows. `queued`: how many of these have not started.
    """
    if live == 0:
        return Admission.START
    match overlap:
        case Overlap.FORBID:
            return Admission.SKIP
        case Overlap.ALLOW:
            return Admission.START if live < LIVE_RUNS_PER_JOB_MAX else Admission.SKIP
        case Overlap.QUEUE_ONE:
            return Admission.QUEUE if queued == 0 else Admission.SKIP
        case Overlap.QUEUE_ALL:
            return Admission.QUEUE if queued < QUEUED_SLOTS_MAX else Admission.SKIP
        case Overlap.REPLACE:
            return Admission.REPLACE
