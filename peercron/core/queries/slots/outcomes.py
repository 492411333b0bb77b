"""Decides whether a past slot of a job has succeeded, together with the later steps of its flow."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Final, NamedTuple

from peercron.core.cluster_state import ClusterState
from peercron.core.limits import DELETED_JOBS_KEPT, JOBS_MAX, LEDGER_KEPT, LEDGER_KEPT_PER_JOB
from peercron.core.model.dependencies import NOT_NEEDED
from peercron.core.model.jobs import Job
from peercron.core.model.policies import Require
from peercron.core.model.runs import RunState
from peercron.core.queries.flows.jobs_of_flow import steps_behind
from peercron.core.queries.flows.joins import is_join, outcomes_by_slot, scheduled_jobs
from peercron.core.queries.runs.lookups import entries_of
from peercron.core.queries.runs.packed_runs import decided_ms_of
from peercron.core.queries.slots.admission import NOT_NOW, done_by
from peercron.core.schedule.job_slots import SlotRange
from peercron.core.schedule.pairing import rarest
from peercron.first_use import lazy_pattern

#: Matches the id of a run that a request (m) or an event (e) has created, with the index of that command.
_CREATED: Final = lazy_pattern(r"[^/]*/([me])([0-9]+)")


class Outcome(NamedTuple):
    """The end of one run of a slot, or the reason why the slot got no run."""

    run_id: str
    state: RunState
    reason: str


def jobs_of_slot(state: ClusterState, job: Job) -> list[Job]:
    """Return the job, and the jobs that run after it for the same slot."""
    return [job, *[state.jobs[state.job_uids[key]] for key in steps_behind(state, job.key)]]


def live_slots(state: ClusterState, jobs: Iterable[Job]) -> set[int]:
    """Return the slots for which one of these jobs has a live run."""
    return {state.runs[run_id].slot_ms for job in jobs for run_id in state.live_runs.get(job.uid, ())}


def slots_before_joins(state: ClusterState, jobs: Sequence[Job], slots: Sequence[int]) -> set[int]:
    """Return the slots that came before a join after these jobs was added, and for which it has certainly not run.

    `jobs`: the result of `jobs_of_slot`. Only a join that gets its slots from the first of them counts.
    """
    found = set[int]()
    followers = {uid for job in jobs for uid in state.followers.get(job.key, ())}
    for join in [state.jobs[uid] for uid in followers]:
        require = join.definition.require
        if not is_join(state, join) or require is Require.ANY_FAILED or ledger_lacks_through_ms(state, join.uid) >= 0:
            continue
        leading = rarest(scheduled_jobs(state, join.key), state.calendars)
        if require is Require.ANY_SUCCEEDED or (leading is not None and leading.uid == jobs[0].uid):
            ended = outcomes_by_slot(state, join.key)
            added_ms = max(join.created_ms, join.returned_ms)
            found |= {each for each in slots if each < added_ms and each not in ended} - live_slots(state, [join])
    return found


def slots_of_join(state: ClusterState, join: Job, *, first_ms: int, last_ms: int, limit: int) -> SlotRange:
    """Return the slots that a backfill of a join has: those for which it has had an attempt, by its ledger.

    Any other slot lacks an upstream job, or has not been paired.
    """
    entries = [each for each in entries_of(state, join.uid) if first_ms <= each.slot_ms <= last_ms]
    paired = {each.slot_ms for each in entries if not each.manual}
    slots = sorted({each.slot_ms for each in entries if each.attempts} & paired)
    return SlotRange(tuple(slots[:limit]), {}, slots[limit - 1] if len(slots) > limit else None)


def has_succeeded(job_uid: str, outcomes: Sequence[Outcome]) -> bool:
    """Return whether there was a time at which every step of a slot had succeeded, or was not needed.

    `outcomes`: those of the job and of its later steps, in any order. A job without an outcome was not a step then.

    A retry replaces the outcomes of the steps that it runs again. So the slot is judged before each request, and at the
    end. A success stays one, even if a forced run of the slot fails later.
    """
    is_well = dict.fromkeys([job_uid, *[_uid(outcome) for outcome in outcomes]], False)
    unwell = len(is_well)
    for outcome in sorted(outcomes, key=_creation):
        is_request = "/m" in outcome.run_id
        if is_request and not unwell:
            return True
        if is_request and outcome.state is RunState.SKIPPED and not done_by(outcome.reason):
            continue  # `overlap` has skipped the retry, so the flow keeps its outcomes
        is_needless = outcome.reason in (NOT_NEEDED, NOT_NOW)
        well = outcome.state is RunState.SUCCEEDED or is_needless or bool(done_by(outcome.reason))
        unwell += is_well[_uid(outcome)] - well
        is_well[_uid(outcome)] = well
    return not unwell


def _uid(outcome: Outcome) -> str:
    return outcome.run_id.partition("/")[0]


def _creation(outcome: Outcome) -> tuple[int, bool, int, str]:
    """Return a key that sorts the runs of a slot in the order of their creation. The scheduled run is the first."""
    found = _CREATED.match(outcome.run_id)
    return (int(found[2]), found[1] == "e", len(outcome.run_id), outcome.run_id) if found else (0, False, 0, "")


def ledger_lacks_through_ms(state: ClusterState, job_uid: str) -> int:
    """Return the instant up to which the job's ledger may have dropped entries, or -1 if it has dropped none."""
    entries = state.ledger.get(job_uid, ())
    # The jobs share the ledger. So a ledger that is below its limit now may have been full before jobs were deleted.
    jobs_ever = len(state.jobs) + len(state.deleted_jobs) if len(state.deleted_jobs) < DELETED_JOBS_KEPT else JOBS_MAX
    was_full = len(entries) >= min(LEDGER_KEPT_PER_JOB, LEDGER_KEPT // max(1, jobs_ever))
    return decided_ms_of(entries[0]) if was_full else -1
