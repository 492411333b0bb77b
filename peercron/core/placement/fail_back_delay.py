"""Failback: how long a member has been healthy, and how long it must be healthy before a standby job returns to it."""

from __future__ import annotations

from peercron.core.cluster_state import ClusterState
from peercron.core.limits import FAILBACK_HOLD_MS_MAX, FLAP_DOUBLINGS_MAX, FLAP_FORGOTTEN_MS
from peercron.core.model.jobs import Definition
from peercron.core.model.members import Member
from peercron.core.model.placement_history import Wellness
from peercron.core.queries.nodes.health_checks import results_of
from peercron.core.row_copies import replace


def health_history(state: ClusterState, definition: Definition, member: Member) -> Wellness:
    """Return the recent failures of the member, and since when it has been healthy for this job.

    A member is healthy while its session is open and the job's health checks pass.
    """
    record = state.wellness.get(member.info.id) or Wellness(member.opened_ms)
    uid = state.job_uids.get(definition.key, "")
    results = [results_of(state, uid, check, member.info.id) for check in definition.checks]
    since_ms = [opinion.since_ms for observers in results for opinion in observers.values()]
    return replace(record, well_ms=max([record.well_ms, *since_ms]))


def after_failure(before: Wellness, now_ms: int) -> Wellness:
    """Return the member's record after one more failure.

    If the previous failure is older than FLAP_FORGOTTEN_MS, the count starts again at 1.
    """
    recent = now_ms - before.fell_ms < FLAP_FORGOTTEN_MS
    return Wellness(now_ms, before.falls + 1 if recent else 1, now_ms, before.interruptions)


def hold_ms(definition: Definition, falls: int) -> int:
    """Return how long a member must be healthy before a job returns to it.

    Each recent failure after the first doubles this time, up to a limit.

    >>> from peercron.core.model.task_kinds import CommandTask
    >>> from peercron.core.model.triggers import ManualTrigger
    >>> job = Definition("a", ManualTrigger(), CommandTask(("true",)), failback_after_ms=60_000)
    >>> [hold_ms(job, falls) for falls in (0, 1, 2, 3, 4, 99)]
    [60000, 60000, 120000, 240000, 480000, 1920000]
    """
    asked = definition.failback_after_ms
    grown = asked << min(max(falls - 1, 0), FLAP_DOUBLINGS_MAX)
    return min(grown, max(asked, FAILBACK_HOLD_MS_MAX))
