"""Tells from the reason of a skipped or cancelled step whether anybody needs to hear of it."""

from __future__ import annotations

from enum import Enum, auto
from functools import lru_cache
from typing import Final

from peercron.core.cluster_state import ClusterState
from peercron.core.model.policies import Overlap
from peercron.core.queries.flows.joins import has_schedule
from peercron.core.queries.flows.next_steps import origin
from peercron.core.reasons import first_code, parts_of

_NOT_DUE: Final = frozenset(
    {
        "step_not_needed",
        "calendar_excluded",
        "calendar_not_included",
        "calendar_had_turn",
        "partner_too_new",
        "done_by",
        "flow_dismissed",
        "guard_not_now",
    }
)
_STOPPED: Final = frozenset(
    {
        "job_paused",
        "cluster_paused",
        "flow_cancelled",
        "cancelled_on_request",
        "job_deleted",
        "flow_edited",
        "slot_left_schedule",
        "ended_for_restore",
    }
)
#: Maximum number of cached results of `cause_of`.
REASONS_KEPT: Final = 1_024


class Cause(Enum):
    """Why a step of a flow did not run, or was cancelled."""

    NOT_DUE = auto()  # the step was not needed, or was dismissed; a calendar excludes the slot; the jobs are newer
    STOPPED = auto()  # a user has paused or cancelled the step, or a step before it
    UPSTREAM = auto()  # a step before it has failed, or has the cause OWN
    OWN = auto()  # anything else, such as overlap, a limit or a missing partner


@lru_cache(maxsize=REASONS_KEPT)
def cause_of(reason: str) -> Cause:
    """Return the cause behind the reason of a skipped or cancelled step. An unknown reason is never harmless.

    >>> from peercron.core.reasons import coded
    >>> cause_of(coded("upstream_since", "clean skipped", "all_succeeded", coded("job_paused"))).name
    'STOPPED'
    """
    first = origin(reason)
    code = first_code(first)
    if code in _NOT_DUE:
        return Cause.NOT_DUE
    if code in _STOPPED:
        return Cause.STOPPED
    if first == reason:
        return Cause.OWN
    # The reason names the outcomes of the upstream jobs. If no user has cancelled a run, that run has the cause OWN.
    is_cancelled = not code and all(named.endswith(" cancelled") for named in first.split(", "))
    return Cause.STOPPED if is_cancelled else Cause.UPSTREAM


def is_cut_short(state: ClusterState, key: str, reason: str) -> bool:
    """Return whether a step with this reason keeps the flow of the job `key` from its end, by a cause of its own."""
    return cause_of(reason) is Cause.OWN and not is_merged(state, key, reason)


def is_merged(state: ClusterState, key: str, reason: str) -> bool:
    """Return whether a flow without a schedule was skipped because of `queue_one`. The waiting run does its work."""
    parts = parts_of(origin(reason))
    is_overlap = parts[:1] in (["overlap"], ["overlap_waiting"], ["flow_overlap"])
    return is_overlap and parts[2] == Overlap.QUEUE_ONE.value and not has_schedule(state, key)
