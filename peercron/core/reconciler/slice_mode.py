"""Mode slice with on_absent = skip: a node decides without the leader which slots it starts.

The node uses its own clock, and the newest state that it has received.
"""

from __future__ import annotations

from collections.abc import Sequence

from peercron.core.cluster_state import ClusterState
from peercron.core.expressions.node_filter import matches
from peercron.core.limits import LIVE_RUNS_PER_JOB_MAX, SLICE_GUARD_MS
from peercron.core.model.jobs import Cursor, Job
from peercron.core.model.members import Role
from peercron.core.model.policies import Overlap
from peercron.core.model.runs import RunState
from peercron.core.model.slice_mode import Share, SliceEntry, Slices, is_leaderless
from peercron.core.queries.nodes.health_checks import health_problem
from peercron.core.queries.slots.misfire_and_overlap import Gap, misses
from peercron.core.queries.slots.slice_pauses import cluster_pause_after_ms, paused_entry
from peercron.core.reasons import coded
from peercron.core.row_copies import replace
from peercron.core.schedule.slice_mode import INSTANT_NEVER, NodeSlots, Slice, TimeLeft, slice_at, time_left
from peercron.core.stored_format import since
from peercron.core.struct_rows import as_struct


@as_struct
class SlicePlan:
    """The data that a node needs to fire the slots of one job without the leader. The node keeps this data on disk,
    separately from the replicated state.
    """

    job: Job
    cursor: Cursor
    slices: Slices
    #: Paused slots after this instant get the reason "cluster_paused". Other paused slots get "job_paused".
    #: This field is needed because `job` and `cursor` do not tell whether the cluster or the job was paused.
    #: It is not replicated, but has a level, because release 0.2.0 must be able to read the slice journal until the
    #: cluster's level rises.
    cluster_pause_after_ms: int = since(3, default=INSTANT_NEVER)

    def own(self, node: str) -> NodeSlots:
        """Return the slots of the job that belong to this node."""
        return NodeSlots(node, self.job.definition.trigger, self.job.uid, self.slices.shares)


@as_struct
class StartSlot:
    """The node must start a run for this slot now, and stop the run when `time_left` is over."""

    slot_ms: int
    time_left: TimeLeft


@as_struct
class LocalNode:
    """The facts about a node that decide which of its slots it starts."""

    name: str
    #: Wall clock (UTC).
    now_ms: int
    #: When the node started. Undecided slots up to this instant became due while the node was down.
    down_through_ms: int = 0
    #: Why the node must not start any slot now, or "" if it may start slots.
    doubt: str = ""
    #: Number of the job's live attempts on this node.
    alive: int = 0
    #: The node refused the slots up to `refused_through_ms` when they became due, for the reason `refused_why`.
    refused_through_ms: int = 0
    refused_why: str = ""


def plan_of(state: ClusterState, uid: str) -> SlicePlan | None:
    """Return what a node needs to fire the job's slots, or None if the job was deleted or is fired by the leader."""
    job = state.jobs.get(uid)
    if job is None or not is_leaderless(job.definition):
        return None
    cursor = state.cursors[uid]
    if state.paused_through_ms > cursor.paused_through_ms:
        cursor = replace(cursor, paused_through_ms=state.paused_through_ms)
    planned = job
    if state.paused:
        ends = [state.pause_end_ms, job.pause_end_ms] if job.paused else [state.pause_end_ms]
        planned = replace(job, paused=True, pause_end_ms=max(ends) if all(ends) else 0)
    return SlicePlan(planned, cursor, state.slices[uid], cluster_pause_after_ms(state, job))


def local_ineligibility(state: ClusterState, plan: SlicePlan, name: str) -> str:
    """Return why this node cannot run the job, according to its copy of the state, or "" if no reason is known."""
    if state.stage is not None and state.stage.ending:
        return coded("restoring")
    if any(seat.name == name and seat.id in state.drained for seat in state.seats.values()):
        return coded("node_drained", name)  # a successor is drained before it has a row in `members`
    member = next((member for member in state.members.values() if member.info.name == name), None)
    if member is None:
        return ""
    seat = state.seats.get(member.info.id)
    if not (seat.runs_jobs if seat is not None else member.info.role is Role.VOTER):
        return coded("node_runs_nothing", name, (seat.role if seat is not None else member.info.role).value)
    if member.info.id in state.drained:
        return coded("node_drained", name)
    if plan.job.definition.where and not matches(plan.job.definition.where, member.info):
        return coded("node_not_in_where", name)
    reason = health_problem(state, plan.job.definition, member)
    return coded("node_unhealthy", name, reason) if reason else ""


def decide(plan: SlicePlan, slots: Sequence[int], node: LocalNode) -> list[SliceEntry | StartSlot]:
    """Return the decision about each due slot of the node, in order: start it, or record why it does not run."""
    paused_ms = max(plan.job.paused_until_ms(node.now_ms), plan.cursor.paused_through_ms)
    decided: dict[int, SliceEntry | StartSlot] = {}
    with_time: dict[int, TimeLeft] = {}
    for slot_ms in slots:
        its_slice = slice_at(plan.slices.shares, slot_ms)
        assert its_slice is not None, "each slot of this node belongs to a slice"
        left = time_left(its_slice, node.now_ms, plan.job.definition.kill_grace_ms)
        if slot_ms <= paused_ms:
            decided[slot_ms] = paused_entry(slot_ms, plan.cluster_pause_after_ms)
        elif (reason := _refusal(slot_ms, node)) and (left is not None or slot_ms > node.down_through_ms):
            decided[slot_ms] = SliceEntry(slot_ms, RunState.MISSED, reason)
        elif left is None:
            decided[slot_ms] = SliceEntry(slot_ms, RunState.MISSED, _too_late(its_slice, slot_ms, node))
        else:
            with_time[slot_ms] = left
    decided |= _chosen(plan, with_time, node)
    return [decided[slot_ms] for slot_ms in slots]


def guard_band_conflict(shares: Sequence[Share], slot_ms: int) -> str:
    """Return a reason if a future slot is too close to the end of its slice to run, or else "".

    >>> guard_band_conflict((Share(0, 10_000, ("a", "b")),), 18_000)
    'only 2000 ms of the slice will be left, and nothing runs in the last 2500 ms (the guard band)'
    """
    its_slice = slice_at(shares, slot_ms)
    if its_slice is None or time_left(its_slice, slot_ms, kill_grace_ms=0) is not None:
        return ""
    guard = f"nothing runs in the last {SLICE_GUARD_MS} ms (the guard band)"
    return f"only {its_slice.end_ms - slot_ms} ms of the slice will be left, and {guard}"


def _refusal(slot_ms: int, node: LocalNode) -> str:
    """Return why the node refuses this slot, or "" if it accepts the slot.

    If the node refused the slot when it became due, the slot stays refused.
    """
    if node.doubt or slot_ms > node.refused_through_ms:
        return node.doubt
    return coded("slices_refused", node.name, node.refused_why)


def _too_late(its_slice: Slice, slot_ms: int, node: LocalNode) -> str:
    if slot_ms <= node.down_through_ms:
        return coded("node_down", node.name)
    left_ms = its_slice.end_ms - node.now_ms
    if left_ms <= 0:
        return coded("slice_over", node.name)
    return coded("slice_too_short", left_ms, SLICE_GUARD_MS)


def _chosen(plan: SlicePlan, with_time: dict[int, TimeLeft], node: LocalNode) -> dict[int, SliceEntry | StartSlot]:
    """Apply the misfire policy, then the overlap policy, to the slots that have time left in their slice."""
    definition, alive = plan.job.definition, node.alive
    reasons = misses(tuple(with_time), gap=Gap(), misfire=definition.misfire, period_ms=0, now_ms=node.now_ms)
    decided: dict[int, SliceEntry | StartSlot] = {}
    for (slot_ms, left), reason in zip(with_time.items(), reasons, strict=True):
        if reason:
            decided[slot_ms] = SliceEntry(slot_ms, RunState.MISSED, reason)
        elif alive and (definition.overlap is not Overlap.ALLOW or alive >= LIVE_RUNS_PER_JOB_MAX):
            overlap = coded("overlap_on_node", node.name, definition.overlap.value, alive)
            decided[slot_ms] = SliceEntry(slot_ms, RunState.SKIPPED, overlap)
        else:
            decided[slot_ms] = StartSlot(slot_ms, left)
            alive += 1
    return decided
