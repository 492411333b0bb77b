"""Chooses the slots of a backfill: those whose flow has not succeeded, by the ledger and by this node's history."""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterator, Sequence
from contextlib import suppress
from typing import Final, NamedTuple

from peercron.core.limits import OLD_SUCCESSES_MAX
from peercron.core.model.jobs import Job
from peercron.core.model.policies import Require
from peercron.core.model.runs import UNREPORTED_STATES, RunState
from peercron.core.names import short_name
from peercron.core.queries.runs.lookups import entries_of, find_entry
from peercron.core.queries.slots.outcomes import (
    Outcome,
    has_succeeded,
    jobs_of_slot,
    ledger_lacks_through_ms,
    live_slots,
    slots_before_joins,
)
from peercron.core.schedule.calendars import day_of
from peercron.core.schedule.job_slots import slots_of
from peercron.errors import Refused
from peercron.node.history.slot_outcomes import Lack, Recorded, nearest_successes, recorded_slots
from peercron.node.port import NodePort
from peercron.system.cooperative_iteration import iterate_cooperatively
from peercron.system.service_steps import advised
from peercron.units import counted
from peercron.views.json_rows import instant

#: No day is longer.
_DAY_MS_MAX: Final = 26 * 3_600_000


class Unsuccessful(NamedTuple):
    slots: tuple[int, ...] = ()
    #: See `Backfill.old_successes`.
    old_successes: tuple[tuple[int, str], ...] = ()


class SameDay(NamedTuple):
    slot_ms: int
    succeeded_ms: int
    run_id: str


async def unsuccessful_slots(node: NodePort, job: Job, slots: Sequence[int]) -> Unsuccessful:
    """Return the slots that have neither succeeded nor a live run, in the job or in a later step of its flows.

    A slot has not succeeded if a step has no outcome for it, because the step was added later.

    Raises:
        Refused: the outcome of a slot is unknown, because runs are missing from both the ledger and the history.
    """
    jobs = jobs_of_slot(node.state, job)
    live = live_slots(node.state, jobs)
    evidence = {slot_ms: _Evidence(slot_ms) for slot_ms in slots if slot_ms not in live}
    if not evidence:
        return Unsuccessful()
    records = await _read_history(node, jobs, [*evidence])
    async for each, recorded in iterate_cooperatively(zip(jobs, records, strict=True)):
        for slot_ms, outcome in recorded.outcomes:
            if outcome.state is RunState.SUCCEEDED:
                evidence[slot_ms].successes[each.uid] = outcome.run_id
        for slot_ms, outcome in (*recorded.outcomes, *_ledger(node, each)):
            if slot_ms in evidence:
                evidence[slot_ms].note_outcome(outcome)
        lacks_ms = ledger_lacks_through_ms(node.state, each.uid)
        for known in evidence.values() if lacks_ms >= 0 else ():
            known.note_lacks(each, recorded.lacks, lacks_ms)
    later = jobs[1:]
    steps = {each.uid for each in later if each.definition.require is not Require.ANY_FAILED}
    unjoined = slots_before_joins(node.state, jobs, slots)
    left, unknown = list[_Evidence](), list[_Evidence]()
    async for known in iterate_cooperatively(evidence.values()):
        is_success = known.is_success(job)
        if known.doubts and not is_success:
            unknown.append(known)
        elif not is_success or steps - known.seen_jobs() or known.slot_ms in unjoined:
            left.append(known)
    if unknown:
        raise Refused("conflict", _refusal(job, unknown))
    old = [(known.slot_ms, run_id) for known in left for run_id in known.successes.values()]
    if len(old) > OLD_SUCCESSES_MAX:  # the ledger usually has them too
        old = [each async for each in iterate_cooperatively(old) if find_entry(node.state, each[1]) is None]
    if len(old) > OLD_SUCCESSES_MAX:
        raise Refused(
            "limit", f"more than {OLD_SUCCESSES_MAX} steps of these slots succeeded long ago; choose fewer slots"
        )
    return Unsuccessful(tuple([known.slot_ms for known in left]), tuple(old))


async def successes_of_same_day(node: NodePort, job: Job, slots: Sequence[int]) -> list[SameDay]:
    """Return the slots whose day has had a success at a time that is no slot of the job, or is none any more."""
    state, trigger = node.state, job.definition.trigger
    cursor = state.cursors.get(job.uid)
    if not slots or cursor is None:
        return []
    known = {slot_ms: each.run_id for slot_ms, each in _ledger(node, job) if each.state is RunState.SUCCEEDED}
    with suppress(Refused):  # the ledger has the recent days
        known |= await node.history.ask(lambda connection: nearest_successes(connection, job, slots, _DAY_MS_MAX))
    instants, found = sorted(known.keys() - {*slots}), []
    async for slot_ms in iterate_cooperatively(slots):
        at = bisect_left(instants, slot_ms)
        near = [each for each in instants[max(0, at - 1) : at + 1] if day_of(trigger, each) == day_of(trigger, slot_ms)]
        for _, at_ms in sorted((abs(each - slot_ms), each) for each in near):
            following = next(slots_of(job, cursor, state.calendars, at_ms - 1), None)
            if following is None or following.at_ms != at_ms:
                found.append(SameDay(slot_ms, at_ms, known[at_ms]))
                break
    return found


class _Evidence:
    """All that is known about one slot."""

    def __init__(self, slot_ms: int) -> None:
        self.slot_ms = slot_ms
        #: Run id -> outcome. The ledger and the history have many runs in common.
        self.outcomes: dict[str, Outcome] = {}
        #: Job uid -> id of a run that has succeeded, by the history.
        self.successes: dict[str, str] = {}
        #: Job uid -> why runs of the job for this slot may be missing.
        self.doubts: dict[str, str] = {}

    def note_outcome(self, outcome: Outcome) -> None:
        """Note an outcome. After a recovery, the ledger may lack a run or its end, which the history has."""
        if outcome.state not in UNREPORTED_STATES or outcome.run_id not in self.outcomes:
            self.outcomes[outcome.run_id] = outcome

    def note_lacks(self, job: Job, lacks: Sequence[Lack], ledger_lacks_ms: int) -> None:
        """Note a doubt if the history lacks a time in which the slot could run, and the ledger lacks it too."""
        since_ms = max(self.slot_ms, job.created_ms)
        for lack in lacks:
            overlaps = max(lack.from_ms, since_ms) <= min(lack.through_ms, ledger_lacks_ms)
            if overlaps and self.slot_ms <= lack.slots_through_ms:
                self.doubts.setdefault(job.uid, lack.why)

    def seen_jobs(self) -> set[str]:
        """Return the uids of the jobs that have an outcome."""
        return {run_id.partition("/")[0] for run_id in self.outcomes}

    def is_success(self, job: Job) -> bool:
        """Return whether the slot is known to have succeeded. A step whose runs may all be missing may have failed."""
        return self.seen_jobs() >= self.doubts.keys() and has_succeeded(job.uid, [*self.outcomes.values()])


async def _read_history(node: NodePort, jobs: Sequence[Job], slots: Sequence[int]) -> list[Recorded]:
    copy_problem = node.history.copy_problem
    try:
        return await node.history.ask(lambda connection: recorded_slots(connection, jobs, slots, copy_problem))
    except Refused as refused:  # the ledger alone may be enough
        return [Recorded([], [Lack(refused.detail)])] * len(jobs)


def _ledger(node: NodePort, job: Job) -> Iterator[tuple[int, Outcome]]:
    for entry in entries_of(node.state, job.uid):
        yield entry.slot_ms, Outcome(entry.run_id, entry.outcome, entry.reason)


def _refusal(job: Job, unknown: Sequence[_Evidence]) -> str:
    first, last = instant(unknown[0].slot_ms), instant(unknown[-1].slot_ms)
    which = first if first == last else f"{first} to {last}"
    why = next(iter(unknown[-1].doubts.values()))
    return advised(
        f"cannot tell whether {counted(len(unknown), 'slot')} of job {short_name(job.key)} succeeded ({which}): {why}; "
        "nothing was started; choose later slots, or use --force (`force`) to run all slots, also those that succeeded",
        why,
    )
