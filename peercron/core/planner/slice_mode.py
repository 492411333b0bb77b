"""Mode slice with on_absent = skip: the leader reassigns the slices when the members change.

A node reports the results of its own slots, even if it was disconnected for a long time. But some slots belong to nodes
that are not members: removed ones, and ones that have never joined. These nodes report nothing, so the leader records
their slots.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final, NamedTuple

from peercron.core.cluster_state import ClusterState
from peercron.core.commands.slice_mode import ArrangeSlices, RecordSlices
from peercron.core.limits import ABSENCES_PER_PLAN_MAX, GAP_SLOTS_MAX, SLICE_ENTRIES_PER_RECORD_MAX
from peercron.core.model.jobs import Job
from peercron.core.model.runs import RunState
from peercron.core.model.slice_mode import SliceEntry
from peercron.core.planner.constants import AT_ONCE, REST_MS
from peercron.core.queries.jobs.pauses import paused_until_ms
from peercron.core.queries.nodes.job_nodes import slice_nodes
from peercron.core.queries.slots.slice_pauses import cluster_pause_after_ms, paused_entry
from peercron.core.reasons import coded
from peercron.core.row_copies import replace
from peercron.core.schedule.slice_mode import INSTANT_NEVER, NodeSlots, stands_for_all
from peercron.core.schedule.slots import ScheduleError
from peercron.core.timer_queue import TimerQueue

#: A search for a node's next slot examines at most this many slots of the job. If none of them belongs to the node, the
#: search continues when the last examined slot is due.
SLOTS_PER_SEARCH: Final = 10


class Searched(NamedTuple):
    """A part of a job's schedule in which a node has no slot: after `after_ms`, up to `through_ms`."""

    own: NodeSlots
    after_ms: int
    through_ms: int


class SlicePlanner:
    """Plans the commands for jobs in mode slice with on_absent = skip.

    >>> SlicePlanner(ClusterState()).plan(now_ms=1_000)
    []
    """

    def __init__(self, state: ClusterState) -> None:
        self._state = state
        #: Jobs by the time at which `plan` examines them next.
        self._due = TimerQueue()
        self._pending: dict[str, RecordSlices] = {}
        #: Job uid -> node -> the part of the schedule in which a search has found no slot of this node. No part is
        #: searched twice, because a search can take a quarter of a second if the node owns no slot at all. For example,
        #: with `* * * * *`, three nodes and slices of 5 s, one node owns all slots, and the others own none.
        self._searched: dict[str, dict[str, Searched]] = {}
        #: The roster revision at which the assignment of slices was last checked. -1: check it again.
        self._assigned_at = -1

    def examine(self, uid: str) -> None:
        """Let the next `plan` examine the job."""
        if uid not in self._pending:
            self._due.put(uid, AT_ONCE)

    def plan(self, now_ms: int) -> list[RecordSlices | ArrangeSlices]:
        """Return the commands to propose now.

        A command is not returned again until its result has been passed to `settle`.
        """
        plans: list[RecordSlices | ArrangeSlices] = [*self._assignment()]
        if plans:
            return plans  # assign the slices first, because the assignment decides which node has missed a slot
        for _ in range(ABSENCES_PER_PLAN_MAX):
            uid = self._due.pop(now_ms)
            if uid is None:
                break
            job = self._state.jobs.get(uid)
            if job is None or uid not in self._state.slices:
                self._searched.pop(uid, None)
                continue
            was_searched = uid in self._searched
            plans += self._record_missing(job, now_ms)
            if uid in self._searched and not was_searched:
                break  # the first search can take long, so the other jobs wait for the next plan
        return plans

    def settle(self, command: RecordSlices | ArrangeSlices, rest_ms: int) -> None:
        """Process the result of a command from `plan`.

        After a RecordSlices command, the planner waits for `rest_ms` before it examines the job again.
        """
        if isinstance(command, ArrangeSlices):
            self._assigned_at = -1
        elif self._pending.pop(command.job_uid, None) is not None:
            self._due.put(command.job_uid, self._state.now_ms + rest_ms if rest_ms else AT_ONCE)

    def next_ms(self) -> int | None:
        """Return when `plan` will have something to examine, or None if the state must change first."""
        if self._state.slices and self._assigned_at != self._state.roster_revision:
            return self._state.now_ms
        return self._due.next_ms()

    def _assignment(self) -> Iterator[ArrangeSlices]:
        """Yield a command that reassigns the slices, if any job's nodes have changed since its last assignment."""
        state = self._state
        if not state.slices or self._assigned_at == state.roster_revision:
            return
        self._assigned_at = state.roster_revision
        self._searched = {uid: searched for uid, searched in self._searched.items() if uid in state.slices}
        jobs = [state.jobs[uid] for uid in state.slices if uid in state.jobs]
        for job in jobs:
            self.examine(job.uid)
        if any(slice_nodes(state, job.definition) != state.slices[job.uid].shares[-1].nodes for job in jobs):
            yield ArrangeSlices(state.roster_revision)

    def _record_missing(self, job: Job, now_ms: int) -> Iterator[RecordSlices]:
        searched = self._searched.get(job.uid, {})
        try:
            report, due_ms = missing_slots(self._state, job, now_ms, searched)
        except ScheduleError:  # for example, the time zone data of this machine is too old
            report, due_ms = None, now_ms + REST_MS
        if searched:
            self._searched[job.uid] = searched
        if report is not None:
            self._pending[job.uid] = report
            yield report
        elif due_ms < INSTANT_NEVER:
            self._due.put(job.uid, due_ms)


def missing_slots(
    state: ClusterState, job: Job, now_ms: int, searched: dict[str, Searched]
) -> tuple[RecordSlices | None, int]:
    """Find due slots whose owners are not members. Return (command that records them, time of the next search).

    The command covers only one owner, and is None if none of these owners has a due slot. The time is INSTANT_NEVER if
    none of them has a future slot.

    `searched`: node -> the part of the schedule in which earlier searches have found no slot of this node. This
    function updates it.

    Raises ScheduleError if this machine cannot read the trigger.
    """
    shares, recorded = state.slices[job.uid].shares, state.slices_through.get(job.uid, {})
    due_ms = INSTANT_NEVER
    for name in dict.fromkeys(name for share in shares for name in share.nodes if not _belongs(state, name)):
        own = NodeSlots(name, job.definition.trigger, job.uid, shares)
        after_ms = max(recorded.get(name, -1), state.cursors[job.uid].after_ms)
        known = searched.get(name)
        if known is None or known.own != own or known.after_ms > after_ms:
            known = Searched(own, after_ms, after_ms)
        slots = own.between(max(after_ms, known.through_ms), now_ms, GAP_SLOTS_MAX)
        if slots:
            listed = slots[:SLICE_ENTRIES_PER_RECORD_MAX]
            result, paused_ms = _result(name, expected=name in shares[-1].nodes), _paused_through_ms(state, job, now_ms)
            cluster_after_ms = cluster_pause_after_ms(state, job)
            entries = [
                paused_entry(slot_ms, cluster_after_ms) if slot_ms <= paused_ms else SliceEntry(slot_ms, *result)
                for slot_ms in listed
            ]
            if len(slots) == GAP_SLOTS_MAX:
                entries[0] = stands_for_all(entries[0], after_ms)
            stored_entries = tuple([replace(entry, reason=str(entry.reason)) for entry in entries])
            return RecordSlices(name, job.uid, stored_entries, listed[-1]), now_ms
        searched[name] = known._replace(through_ms=max(known.through_ms, now_ms))
        _, next_ms = own.next_after(max(after_ms, now_ms), SLOTS_PER_SEARCH)
        due_ms = min(due_ms, next_ms)
    return None, due_ms


def _belongs(state: ClusterState, name: str) -> bool:
    if state.seats:
        return any(seat.name == name for seat in state.seats.values())
    return any(member.info.name == name for member in state.members.values())


def _paused_through_ms(state: ClusterState, job: Job, now_ms: int) -> int:
    """Return the last instant at which the job or the cluster was paused. Slots up to this instant are skipped."""
    return max(job.paused_until_ms(now_ms), state.cursors[job.uid].paused_through_ms, paused_until_ms(state, now_ms))


def _result(name: str, *, expected: bool) -> tuple[RunState, str]:
    """Return the outcome and the reason to record for the slots of a node that is not a member.

    `expected`: True if the newest assignment gives slices to the node, for example because it has yet to join. Its
    slots are then MISSED. Otherwise the node counts as removed, and its slots are LOST.
    """
    if expected:
        return RunState.MISSED, coded("node_unknown", name)
    return RunState.LOST, coded("node_removed", name)
