"""Mode slice with on_absent = skip: each node fires a job in its own slices of time, and reports the outcomes."""

from __future__ import annotations

from collections.abc import Mapping
from itertools import pairwise

from peercron.core.apply.declaration import applies
from peercron.core.apply.flows.lifecycle import add_run, begin_flow
from peercron.core.apply.runs.attempts import clipped
from peercron.core.apply.runs.runs import count
from peercron.core.apply.slots import ledger
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Done, Refusal, Refused, Verdict, refuse
from peercron.core.commands.slice_mode import ArrangeSlices, RecordSlices
from peercron.core.limits import REASON_LENGTH_MAX, SLICE_ENTRIES_PER_RECORD_MAX, SLICE_SHARES_KEPT
from peercron.core.model.jobs import Job
from peercron.core.model.runs import LIVE_RUN_STATES, NO_RUN_STATES, Attempt, AttemptState, Run
from peercron.core.model.slice_mode import Share, SliceEntry, Slices, is_leaderless
from peercron.core.placement.modes.slice_mode import ITS_SLICE
from peercron.core.queries.nodes.job_nodes import slice_nodes
from peercron.core.queries.runs.lookups import find_entry
from peercron.core.queries.slots.rewinds import is_of_false_future, joined_spans
from peercron.core.reasons import stored
from peercron.core.row_copies import replace
from peercron.core.schedule.slice_mode import rearranged

#: `Attempt.session` of an attempt that a node has started without the leader.
NO_SESSION = 0


def arrange(state: ClusterState, job: Job) -> bool:
    """Assign the job's time slices to the current nodes. Returns whether the assignment has changed.

    The first slices of a job begin at its cursor, because earlier slots are already decided.
    """
    if not is_leaderless(job.definition):
        return False
    nodes, slice_ms = slice_nodes(state, job.definition), job.definition.slice_ms
    present = state.slices.get(job.uid)
    if present is None:
        arranged = Slices((Share(state.cursors[job.uid].after_ms, slice_ms, nodes),))
    else:
        arranged = rearranged(present, slice_ms, nodes, state.now_ms, keep=SLICE_SHARES_KEPT)
    state.slices[job.uid] = arranged
    return arranged != present


@applies(ArrangeSlices)
def arrange_slices(state: ClusterState, command: ArrangeSlices) -> Verdict:
    """For all jobs that have slices, assign the slices to the current nodes. Returns how many jobs have changed."""
    if command.roster_revision != state.roster_revision:
        return refuse(state.index, Refusal.STALE_PLAN, "stale_roster", state.roster_revision)
    changed = 0
    for uid in tuple(state.slices):
        job = state.jobs.get(uid)
        if job is not None and arrange(state, job):
            changed += 1
            state.touch(uid)
    return Done(state.index, changed)


def rename(state: ClusterState, names: Mapping[str, str]) -> None:
    """Let renamed nodes keep their time slices. `names` maps each old name to the new name.

    Jobs with an explicit `nodes` list are not changed, because a name in that list refers to whichever node has this
    name now.
    """
    for uid, slices in state.slices.items():
        job = state.jobs.get(uid)
        if job is None or job.definition.nodes:
            continue
        shares = [replace(share, nodes=tuple([names.get(n, n) for n in share.nodes])) for share in slices.shares]
        state.slices[uid] = Slices(tuple(shares))
        if uid in state.slices_through:
            reported = state.slices_through[uid]
            state.slices_through[uid] = {names.get(name, name): through_ms for name, through_ms in reported.items()}
        state.touch(uid)


@applies(RecordSlices)
def record_slices(state: ClusterState, command: RecordSlices) -> Verdict:
    """Record the outcomes that a node reports. Returns how many were new."""
    refused = _refusal(state, command)
    if refused is not None:
        return refused
    reported_through = state.slices_through.setdefault(command.job_uid, {})
    through_ms = reported_through.get(command.node, -1)
    # A slot has one entry. If two nodes had different assignments and both fired the slot, the first report counts.
    new = [entry for entry in command.entries if entry.slot_ms > through_ms and not _known(state, command, entry)]
    reported_ms = command.through_ms
    if is_of_false_future(state, reported_ms):
        new = _note_early_slots(state, command.job_uid, new)
        reported_ms = max([-1, *[entry.slot_ms for entry in new if not is_of_false_future(state, entry.slot_ms)]])
    for entry in new:
        _record_entry(state, command, entry)
    reported_through[command.node] = max(through_ms, reported_ms)
    state.touch(command.job_uid)
    return Done(state.index, len(new))


def _note_early_slots(state: ClusterState, uid: str, entries: list[SliceEntry]) -> list[SliceEntry]:
    """Record in `Cursor.ran_early` the slots that a node ran before a rewind, and reports only now.

    Returns the entries to store. Future slots that got no run are left out, because they will come due again.
    """
    kept = [
        each for each in entries if each.outcome not in NO_RUN_STATES or not is_of_false_future(state, each.slot_ms)
    ]
    if (cursor := state.cursors.get(uid)) is not None:
        spans = (*cursor.ran_early, *[(entry.slot_ms, entry.slot_ms) for entry in kept])
        state.cursors[uid] = replace(cursor, ran_early=joined_spans(spans, state.now_ms))
    now_ms = state.now_ms
    return [replace(each, started_ms=now_ms, finished_ms=now_ms) if each.slot_ms > now_ms else each for each in kept]


def _token(state: ClusterState, uid: str, slot_ms: int) -> int:
    """Return the fencing token that the node has given to the attempt of a slot."""
    offset_ms = state.cursors[uid].token_offset_ms if uid in state.cursors else 0
    if state.rewind is not None and (slot_ms <= state.rewind.to_ms or is_of_false_future(state, slot_ms)):
        offset_ms = max(0, offset_ms - state.rewind.token_offset_ms)  # it began before the rewind
    return slot_ms + offset_ms


def _known(state: ClusterState, command: RecordSlices, entry: SliceEntry) -> bool:
    return find_entry(state, ledger.run_id_of_slot(command.job_uid, entry.slot_ms)) is not None


def _record_entry(state: ClusterState, command: RecordSlices, entry: SliceEntry) -> None:
    uid, reason = command.job_uid, entry.reason[:REASON_LENGTH_MAX]
    run_id = ledger.run_id_of_slot(uid, entry.slot_ms)
    if entry.outcome in NO_RUN_STATES:
        ledger.record_slot(state, uid, run_id, entry.slot_ms, entry.outcome, reason)
        return
    member = next((id_ for id_, row in state.members.items() if row.info.name == command.node), command.node)
    attempt = Attempt(
        n=1,
        member=member,
        session=NO_SESSION,
        token=_token(state, uid, entry.slot_ms),
        state=AttemptState(entry.outcome.value),
        assigned_ms=entry.slot_ms,
        started_ms=entry.started_ms,
        finished_ms=entry.finished_ms,
        exit_code=entry.exit_code,
        reason=reason,
        output_tail=clipped(entry.output_tail),
        why=stored(state.level, ITS_SLICE),
    )
    job = state.jobs.get(uid)
    key = job.key if job is not None else state.deleted_jobs[uid]
    begun_ms = entry.slot_ms if entry.started_ms is None else entry.started_ms
    flow = begin_flow(state, job, run_id, entry.slot_ms, ()) if job is not None else ""
    run = Run(run_id, uid, key, entry.slot_ms, False, entry.outcome, begun_ms, attempts=(attempt,), flow=flow)
    add_run(state, run)
    count(state, run_id)
    ledger.record_run(state, replace(run, finished_ms=entry.finished_ms or state.now_ms, reason=reason))
    state.record_event("run", entry.outcome.value, key, run=run_id, node=command.node, reason=reason)
    if state.statistics is not None:
        state.statistics.started(run, attempt, entry.slot_ms)
        state.statistics.ended(attempt)


def _refusal(state: ClusterState, command: RecordSlices) -> Refused | None:
    slices = state.slices.get(command.job_uid)
    if slices is None:
        return refuse(state.index, Refusal.NOT_FOUND, "no_sliced_job", command.job_uid)
    if not any(command.node in share.nodes for share in slices.shares):
        return refuse(state.index, Refusal.NOT_FOUND, "not_a_slice_owner", command.job_uid, command.node)
    if len(command.entries) > SLICE_ENTRIES_PER_RECORD_MAX:
        return refuse(
            state.index, Refusal.INVALID, "slice_entries_max", len(command.entries), SLICE_ENTRIES_PER_RECORD_MAX
        )
    slots = [-1, *(entry.slot_ms for entry in command.entries)]
    if any(later <= earlier for earlier, later in pairwise(slots)) or slots[-1] > command.through_ms:
        return refuse(state.index, Refusal.INVALID, "slice_entries_order")
    if any(entry.outcome in LIVE_RUN_STATES for entry in command.entries):
        return refuse(state.index, Refusal.INVALID, "slice_entries_outcomes")
    if any(entry.outcome in NO_RUN_STATES and not entry.reason for entry in command.entries):
        return refuse(state.index, Refusal.INVALID, "slice_entries_reasons")
    return None
