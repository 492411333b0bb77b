"""Invariants of every state, and of every step from one state to the next.

If a table depends on other rows, it is computed again from these rows and compared.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass, field
from functools import lru_cache, partial
from itertools import pairwise

from peercron.core.apply.jobs.revisions import weight
from peercron.core.cluster_state import ClusterState
from peercron.core.commands import Command
from peercron.core.commands.runs import RetryFlow
from peercron.core.limits import (
    ANSWERS_KEPT,
    CHANGES_KEPT,
    CHANGES_KEPT_BYTES,
    DELETED_JOBS_KEPT,
    FLOWS_KEPT_PER_JOB,
    GENERATION_SHIFT,
    JOBS_MAX,
    LEDGER_KEPT,
    LEDGER_KEPT_PER_JOB,
    LIVE_RUNS_PER_JOB_MAX,
    MEMBERS_MAX,
    PAYLOAD_ROW_BYTES,
    PAYLOADS_BYTES_MAX,
    QUEUED_SLOTS_MAX,
    RECENT_RUNS_KEPT,
    RESULTS_PER_SESSION_MAX,
    RUNS_KEPT_PER_JOB,
    SLICE_SHARES_KEPT,
    TOKENS_MAX,
)
from peercron.core.model.flows import ALONE
from peercron.core.model.jobs import Cursor, Definition
from peercron.core.model.leases import LeaseKind
from peercron.core.model.policies import Mode, OnAbsent, Overlap
from peercron.core.model.repairs import backfill_of
from peercron.core.model.runs import (
    LIVE_ATTEMPT_STATES,
    LIVE_RUN_STATES,
    NO_RUN_STATES,
    Attempt,
    AttemptState,
    LedgerEntry,
    Run,
    RunState,
)
from peercron.core.model.task_kinds import NOT_NOW_EXIT_CODE
from peercron.core.model.tokens import Scope
from peercron.core.model.triggers import EventTrigger, ProbeTrigger, QueueTrigger, Trigger
from peercron.core.placement.colocations import colocation_key
from peercron.core.queries.attempts.uncertain_attempts import is_of_old_cluster
from peercron.core.queries.jobs import namespace_jobs
from peercron.core.queries.nodes.member_names_and_sessions import find_node
from peercron.core.queries.pools.capacity import count_all
from peercron.core.queries.runs.packed_runs import unpack_entry, unpack_run
from peercron.core.queries.slots.admission import NOT_NOW
from peercron.core.reasons import code_of
from peercron.core.row_copies import replace
from tests.core.application_invariants import application_violations
from tests.core.lock_invariants import lock_violations, valid_grants
from tests.core.part_invariants import part_violations
from tests.core.pool_invariants import pool_violations
from tests.core.queue_invariants import queue_violations
from tests.core.repair_invariants import lets_wait, repair_overlaps, repair_violations
from tests.core.worker_invariants import worker_violations

#: `Attempt.session` of attempts that a node has started without the leader (mode slice with on_absent = skip).
NO_SESSION = 0


def violations(state: ClusterState) -> list[str]:
    """Return a sentence for each violation in the state."""
    checks = (
        _runs,
        _live_runs,
        _attempts,
        _live_attempts,
        _unplaced,
        _ledger,
        _jobs,
        _members,
        _shards,
        _results,
        _limits,
        _leases,
        _slices,
        _keys,
        _changes,
        _idempotency,
        _health,
        _placement_history,
        _dependencies,
        _flows,
        _unrepaired_flows,
        _pools,
        pool_violations,
        part_violations,
        _room,
        _missing_classes,
        _tokens,
        _payloads,
        queue_violations,
        lock_violations,
        _revisions,
        worker_violations,
        application_violations,
        repair_violations,
    )
    return [problem for check in checks for problem in check(state)]


def _known_runs(state: ClusterState) -> list[Run]:
    """Return the live and ended runs that the state still has, and the ended shards of these runs."""
    known = [each for run in state.runs.values() for each in (run, *_ended_shards(run))]
    for uid, rows in state.ended_runs.items():
        key = _key_of(state, uid)
        for packed in rows:
            known += _with_shards(uid, key, packed)
    return known


@lru_cache(10_000)
def _with_shards(uid: str, key: str, packed: bytes) -> tuple[Run, ...]:
    run = _unpacked_run(uid, key, packed)
    return run, *_ended_shards(run)


def _key_of(state: ClusterState, uid: str) -> str:
    return state.jobs[uid].key if uid in state.jobs else state.deleted_jobs.get(uid, "")


def _ended_shards(run: Run) -> list[Run]:
    return [
        replace(run, id=f"{run.id}#{shard.n}", state=shard.state, attempts=shard.attempts, ended=(), parent=run.id)
        for shard in run.ended
    ]


def _ended_runs(state: ClusterState, uid: str) -> list[Run]:
    key = _key_of(state, uid)
    return [_unpacked_run(uid, key, packed) for packed in state.ended_runs[uid]]


def _entries(state: ClusterState, uid: str) -> list[LedgerEntry]:
    return [_unpacked_entry(uid, packed) for packed in state.ledger[uid]]


#: Cached, because packed rows never change and every step reads all of them.
_unpacked_run, _unpacked_entry = lru_cache(100_000)(unpack_run), lru_cache(100_000)(unpack_entry)


def _runs(state: ClusterState) -> Iterator[str]:
    for run_id, run in [
        *state.runs.items(),
        *((run.id, run) for uid in state.ended_runs for run in _ended_runs(state, uid)),
    ]:
        if (run.state in LIVE_RUN_STATES) != (run_id in state.runs):
            yield f"run {run_id} is {run.state}, but in the table of {'live' if run_id in state.runs else 'ended'} runs"
        if run.id != run_id or not run_id.startswith(f"{run.job_uid}/"):
            yield f"run {run.id} of job {run.job_uid} has the key {run_id}"
        if _is_scheduled(run) and not run.parent and run_id != f"{run.job_uid}/{run.slot_ms}":
            yield f"run {run_id} is not named after its slot"
        if (run.state is RunState.RUNNING) != (run.live_attempt is not None or _has_shards(state, run)):
            yield f"run {run_id} is {run.state} with attempts {run.attempts}"
        begun = bool(run.attempts or run.parent or run.shards) or run_id in state.contests or _has_shards(state, run)
        if run.definition is None and run.state in LIVE_RUN_STATES and begun:
            yield f"run {run_id} has begun without a pinned definition"
        # If all contenders of a run have died, the run returns to the queue and keeps its definition.
        if run.definition is not None and not (run.state in LIVE_RUN_STATES and (begun or _is_contended(run))):
            yield f"run {run_id} has a pinned definition, although the run has ended or has not begun"
        if run.checkpoint and run.state not in LIVE_RUN_STATES:
            yield f"run {run_id} has ended and still has its checkpoint"
        if (run.finished_ms is None) != (run.state in LIVE_RUN_STATES):
            yield f"run {run_id} is {run.state} with finished_ms = {run.finished_ms}"
        if run.not_before_ms and run.state is not RunState.QUEUED:
            yield f"run {run_id} is {run.state} with not_before_ms = {run.not_before_ms}"
        if run.state in NO_RUN_STATES and not _has_done_no_work(run):
            yield f"run {run_id} is {run.state}, but only a run that has done no work can have this state"


def _has_done_no_work(run: Run) -> bool:
    if run.reason == NOT_NOW:
        return all(each.exit_code == NOT_NOW_EXIT_CODE for each in run.tries if each.state is AttemptState.SUCCEEDED)
    return not run.tries and bool(run.done_by or run.state is RunState.MISSED or _is_left_out_by_edit(run))


def _is_left_out_by_edit(run: Run) -> bool:
    """Return whether an edit of a schedule or a calendar has taken the run's slot from its backfill."""
    is_skipped_backfill = run.state is RunState.SKIPPED and bool(backfill_of(run.id))
    return is_skipped_backfill and code_of(run.reason).startswith(("slot_left_schedule", "calendar_"))


def _is_scheduled(row: Run | LedgerEntry) -> bool:
    """Return whether the run belongs to a slot of a schedule, and not to an event or a request."""
    run_id = row.id if isinstance(row, Run) else row.run_id
    event = run_id.partition("/")[2].startswith("e")
    return not row.manual and not event


def _is_contended(run: Run) -> bool:
    return run.definition is not None and run.definition.mode is Mode.CONTEND


def _has_shards(state: ClusterState, run: Run) -> bool:
    """Return whether shards do the work of the run."""
    if run.parent or run.state is not RunState.RUNNING:
        return False
    return run.id in state.contests or any(each.parent == run.id for each in state.runs.values())


def _shards(state: ClusterState) -> Iterator[str]:
    for run in state.runs.values():
        parent = state.runs.get(run.parent)
        if run.parent and (parent is None or parent.state is not RunState.RUNNING):
            yield f"shard {run.id} is live, but its parent is not running"
        if parent is not None and (run.id != f"{parent.id}#{run.shard}" or run.shard >= parent.shards):
            yield f"shard {run.id} is none of the {parent.shards} shards of {parent.id}"
        if parent is not None and parent.cancel_requested and not run.cancel_requested:
            yield f"shard {run.id} is not cancelled, but its parent is"
        running = [each for each in state.runs.values() if each.parent == run.id and each.live_attempt]
        one_at_a_time = run.definition is not None and (run.definition.mode is Mode.CONTEND or run.definition.order)
        if one_at_a_time and len(running) > 1:
            yield f"{len(running)} shards of {run.id} run at once instead of one after another"
        numbers = [shard.n for shard in run.ended]
        if len(set(numbers)) < len(numbers) or any(f"{run.id}#{n}" in state.runs for n in numbers):
            yield f"a shard of {run.id} has ended twice, or has ended and is also live"
    for run_id, asked in state.contests.items():
        run = state.runs.get(run_id)
        if run is None or run.state is not RunState.RUNNING or not _is_contended(run) or run.cancel_requested:
            yield f"nodes are asked to contend for {run_id}, which needs no contenders: {run}"
        if not asked or any(not state.members[member].open for member in asked):
            yield f"no node or an offline node is asked to contend for {run_id}"


def _live_runs(state: ClusterState) -> Iterator[str]:
    live = Counter(run_id for run_ids in state.live_runs.values() for run_id in run_ids)
    if live != Counter(run_id for run_id, run in state.runs.items() if not run.parent):
        yield "`live_runs` and `runs` have different runs"
    for uid, run_ids in state.live_runs.items():
        if any(state.runs[run_id].job_uid != uid for run_id in run_ids if run_id in state.runs):
            yield f"`live_runs` lists a run of another job under {uid}"
    ended = Counter(run.id for uid in state.ended_runs for run in _ended_runs(state, uid))
    if ended and max(ended.values()) > 1:
        yield "a run has ended twice"
    newest = {n % RECENT_RUNS_KEPT for n in range(max(0, state.run_count - RECENT_RUNS_KEPT), state.run_count)}
    if state.recent_runs.keys() != newest:
        yield "`recent_runs` does not have the newest runs"
    if state.run_count <= RECENT_RUNS_KEPT and not live.keys() | ended.keys() <= set(state.recent_runs.values()):
        yield "a run is missing in `recent_runs`"


def _attempts(state: ClusterState) -> Iterator[str]:
    granted = [attempt for run in _known_runs(state) for attempt in run.attempts if attempt.session != NO_SESSION]
    tokens = [attempt.token for attempt in granted]
    if len(set(tokens)) < len(tokens):
        yield "two attempts have the same token"
    if max(tokens, default=0) > state.last_token or state.last_token > state.index:
        yield "a token is higher than the last token or the index"
    for run in _known_runs(state):
        if any((attempt.session == NO_SESSION) != _is_slot_token(state, run, attempt) for attempt in run.attempts):
            yield f"{run.id}: an attempt must have either a session, or its slot as the token"
        if [attempt.n for attempt in run.attempts] != list(range(1, len(run.attempts) + 1)):
            yield f"attempts of {run.id} are not numbered from 1 on"
        if any(later.token <= earlier.token for earlier, later in pairwise(run.attempts)):
            yield f"tokens of {run.id} do not grow"
        if any(attempt.state in LIVE_ATTEMPT_STATES for attempt in run.attempts[:-1]):
            yield f"an attempt of {run.id} is live, although a later attempt exists"


def _is_slot_token(state: ClusterState, run: Run, attempt: Attempt) -> bool:
    """A rewind raises the tokens of slots, so that they still grow."""
    token, index = (each % (1 << GENERATION_SHIFT) for each in (attempt.token, state.index))  # within their generations
    return attempt.token == run.slot_ms or (state.rewind is not None and token > max(run.slot_ms, index))


def _live_attempts(state: ClusterState) -> Iterator[str]:
    found: dict[str, dict[str, int]] = {}
    for run in _known_runs(state):
        for attempt in run.attempts:
            if attempt.state not in LIVE_ATTEMPT_STATES or attempt.scheduler:
                continue
            found.setdefault(attempt.member, {})[run.id] = attempt.token
            member = find_node(state, attempt.member)
            if member is None or attempt.session > member.session:
                yield f"the live attempt of {run.id} belongs to an unknown session"
            elif not attempt.lost_after_ms and (not member.open or member.session != attempt.session):
                yield f"the live attempt of {run.id} has no lost_after, and belongs to a session that is not open"
            needs_start = state.level < 6 and not is_of_old_cluster(state, attempt)  # later, the grant has the value
            if attempt.lost_after_ms and attempt.started_ms is None and needs_start:
                yield f"the live attempt of {run.id} has a lost_after, but has not started"
    if found != state.live_attempts:
        yield f"`live_attempts` are {state.live_attempts}, not {found}"


def _unplaced(state: ClusterState) -> Iterator[str]:
    found = set()
    for uid, run_ids in state.live_runs.items():
        job = state.jobs.get(uid)
        if job is None:
            continue
        runs = [state.runs[run_id] for run_id in run_ids if run_id in state.runs]
        if any(run.is_repair for run in runs):  # `repair_violations` checks which of them may wait for a node
            found |= {run.id for run in runs if run.id in state.unplaced and run.state is RunState.QUEUED}
            continue
        runs = [run for run in runs if not _waits_for_flow(state, run) and not run.is_held]
        if uid in state.live_flows:
            # A run that has begun or waits for a node keeps its turn, even if an earlier run could start now.
            runs.sort(key=lambda run: run.id not in state.unplaced and run.state is RunState.QUEUED)
        with_items = [run for run in runs[1:] if run.delivery]
        next_runs = runs if job.definition.overlap is Overlap.ALLOW else [*runs[:1], *with_items]
        found |= {run.id for run in next_runs if run.state is RunState.QUEUED and (run.delivery or not run.posted)}
    for run in state.runs.values():
        found |= _next_shards(state, run)
    if found != set(state.unplaced):
        yield f"`unplaced` has {set(state.unplaced)}, but {found} wait for a node"


def _waits_for_flow(state: ClusterState, run: Run) -> bool:
    """Return whether the run begins a flow that waits for the end of an earlier flow."""
    flow = state.flows.get(run.flow)
    has_begun = run.state is not RunState.QUEUED or run.attempts or run.shards
    if flow is None or flow.id != run.id or not flow.beside or has_begun:
        return False
    return state.live_flows[run.job_uid].index(flow.id) >= flow.beside


def _next_shards(state: ClusterState, run: Run) -> set[str]:
    """Return the shards that should start next."""
    live = sorted((each for each in state.runs.values() if each.parent == run.id), key=lambda each: each.shard)
    queued = [each.id for each in live if each.state is RunState.QUEUED]
    assert not live or run.definition is not None
    if run.definition is not None and (run.definition.mode is Mode.CONTEND or run.definition.order):
        return set(queued[:1]) if len(queued) == len(live) else set()
    rolls = run.definition is not None and (
        run.definition.max_failures is not None or run.definition.has_numbered_shards or run.definition.workers
    )
    if run.elements and run.definition.lock_per:  # parts that wait for a lock of their own fill no window
        return set(queued) & {each.id for each in live if each.shard < state.shard_counts[run.id].next}
    if rolls and run.definition.concurrency.per_job:
        return set(queued) & {each.id for each in live[: run.definition.concurrency.per_job]}
    return set(queued)


def _ledger(state: ClusterState) -> Iterator[str]:
    for uid in state.ledger:
        cursor, entries = state.cursors.get(uid), _entries(state, uid)
        names = [entry.run_id for entry in entries]
        if len(set(names)) < len(names):
            yield f"a slot of job {uid} has two outcomes"
        ended = {run.id: run for run in _ended_runs(state, uid)} if uid in state.ended_runs else {}
        for entry in entries:
            yield from _ledger_entry(state, entry, ended.get(entry.run_id), cursor)
        if len(entries) < min(LEDGER_KEPT_PER_JOB, LEDGER_KEPT // JOBS_MAX) and not ended.keys() <= set(names):
            yield f"an ended run of job {uid} is not in its ledger"
    if not state.ended_runs.keys() <= state.ledger.keys():
        yield "a job has ended runs, but no ledger"


def _attempt_count(run: Run) -> int:
    return len(run.attempts) + sum(len(shard.attempts) for shard in run.ended)


def _ledger_entry(state: ClusterState, entry: LedgerEntry, run: Run | None, cursor: Cursor | None) -> Iterator[str]:
    run_id = entry.run_id
    if run_id in state.runs or entry.outcome in LIVE_RUN_STATES:
        yield f"the ledger has an outcome of {run_id}, which is still live"
    if _is_scheduled(entry) and run_id.partition("/")[2] != str(entry.slot_ms):
        yield f"ledger entry {run_id} is not named after its slot"
    if run is not None and (run.state, _attempt_count(run)) != (entry.outcome, entry.attempts):
        yield f"slot {run_id} is {entry.outcome} in the ledger and {run.state} as a run"
    if entry.outcome in NO_RUN_STATES and not entry.reason:
        yield f"slot {run_id} was {entry.outcome} without a reason"
    leaderless = run_id.partition("/")[0] in state.slices
    if cursor is not None and _is_scheduled(entry) and not leaderless and not _is_decided(cursor, entry.slot_ms):
        yield f"slot {run_id} has an outcome, but the cursor has not reached it"


def _is_decided(cursor: Cursor, slot_ms: int) -> bool:
    return slot_ms <= cursor.after_ms or any(first <= slot_ms <= last for first, last in cursor.ran_early)


def _creation(uid: str) -> tuple[int, int]:
    """Return the index of the command that created the job, and the job's place in its file (-1 without a file)."""
    index, _, number = uid.partition("-")
    return int(index, 16), int(number or -1)


def _jobs(state: ClusterState) -> Iterator[str]:
    if state.job_uids != {job.key: uid for uid, job in state.jobs.items()} or len(state.job_uids) != len(state.jobs):
        yield "`job_uids` and `jobs` have different jobs"
    if state.namespace_jobs not in (None, namespace_jobs.index_all(state)):
        yield f"the index of jobs by namespace is wrong: {state.namespace_jobs}"
    namespace_jobs.uids_in(state, ())  # from now on, `apply` must keep it
    if list(state.jobs) != sorted(state.jobs, key=_creation) or state.job_order not in (None, list(state.jobs)):
        yield f"jobs are not in order of creation: {list(state.jobs)}, {state.job_order}"
    if state.cursors.keys() != state.jobs.keys():
        yield "`cursors` and `jobs` have different jobs"
    if state.jobs.keys() & state.deleted_jobs.keys():
        yield "a job exists and is among the deleted jobs"
    returnable = state.returnable_jobs
    if list(state.returnable_uids.values()) != list(returnable) or not returnable.keys() <= state.deleted_jobs.keys():
        yield "a job that can return is not indexed, or not among the deleted jobs"
    if state.returnable_weight != sum(each.weight for each in returnable.values()):
        yield "`returnable_weight` is not the weight of the jobs that can return"
    known = state.jobs.keys() | state.deleted_jobs.keys()
    for table in (state.live_runs, state.ended_runs, state.ledger):
        if not table.keys() <= known:
            yield f"runs or ledgers are kept for unknown jobs: {table.keys() - known}"
    for uid, job in state.jobs.items():
        if job.uid != uid or not 0 < job.revision <= state.index:
            yield f"job {uid} has another uid or an impossible revision: {job}"
    for run in state.runs.values():
        if run.job_uid in state.deleted_jobs and run.state in LIVE_RUN_STATES and not run.cancel_requested:
            yield f"run {run.id} of a deleted job is not cancelled"


def _revisions(state: ClusterState) -> Iterator[str]:
    if not state.revisions.keys() <= state.jobs.keys():
        yield "revisions are kept for a deleted job"
    for uid, job in state.jobs.items():
        numbers = [revision.number for revision in state.revisions.get(uid, ())]
        if numbers != list(range(job.revision_number - len(numbers), job.revision_number)):
            yield f"job {uid} has revision {job.revision_number}, and the earlier revisions {numbers}"
    if state.revisions_weight != sum(weight(revision) for kept in state.revisions.values() for revision in kept):
        yield "`revisions_weight` is not the weight of the revisions"


def _slices(state: ClusterState) -> Iterator[str]:
    leaderless = {uid for uid, job in state.jobs.items() if _is_leaderless(job.definition)}
    if {uid for uid in state.slices if uid in state.jobs} != leaderless:
        yield f"jobs {leaderless} need time slices, but `slices` has the jobs {list(state.slices)}"
    if not state.slices.keys() <= state.jobs.keys() | state.deleted_jobs.keys():
        yield "`slices` has an unknown job"
    if not state.slices_through.keys() <= state.slices.keys() or not all(state.slices_through.values()):
        yield "`slices_through` has a job without slices, or without a node"
    for uid, slices in state.slices.items():
        since = [share.since_ms for share in slices.shares]
        if not since or any(later <= earlier for earlier, later in pairwise(since)) or len(since) > SLICE_SHARES_KEPT:
            yield f"{uid} has no shares, too many, or shares out of order: {slices.shares}"
        for before, after in pairwise(slices.shares):
            if (after.since_ms + 1) % before.slice_ms:
                yield f"a share of {uid} begins within a slice"


def _is_leaderless(definition: Definition) -> bool:
    return definition.mode is Mode.SLICE and definition.on_absent is OnAbsent.SKIP


def _dependencies(state: ClusterState) -> Iterator[str]:
    after = {job.uid: job.definition.after for job in state.jobs.values() if job.definition.after}
    found: dict[str, set[str]] = {}
    for uid, keys in after.items():
        for key in keys:
            found.setdefault(key, set()).add(uid)
    if {key: set(uids) for key, uids in state.followers.items()} != found:
        yield f"followers are {state.followers} instead of {found}"
    if not found.keys() <= state.job_uids.keys():
        yield "a job runs after a job that does not exist"
    for uid, ended in state.joins.items():
        if not ended or not ended.keys() < set(after.get(uid, ())):
            yield f"`joins` of job {uid} has {list(ended)}, which must be some of {after.get(uid)}, but not all"
    for uid, ends in state.upstream_ends.items():
        if not ends or not {end.job_key for end in ends} <= set(after.get(uid, ())):
            yield f"job {uid} waits with the ends {ends}, which must be some of {after.get(uid)}"
    for uid, slots in state.nights.items():
        is_needed = uid in state.jobs or uid in state.live_flows
        if not is_needed or not slots or len({slot.slot_ms for slot in slots}) < len(slots):
            yield f"the slots of job {uid} are empty, repeated, or have outlived the job"
    if state.ended:
        yield "downstream jobs were not notified of an ended run"


def _flows(state: ClusterState) -> Iterator[str]:
    live = Counter(run.flow for run in state.runs.values() if run.flow in state.flows and not run.parent)
    if live != {flow.id: flow.live for flow in state.flows.values()}:
        yield f"live runs of flows are {live} instead of {[(flow.id, flow.live) for flow in state.flows.values()]}"
    missing = {run.flow for run in state.runs.values()} - state.flows.keys() - {"", ALONE}
    if missing:
        yield f"runs belong to the flows {missing}, which are not live"
    by_job: dict[str, list[str]] = {}
    for flow in state.flows.values():
        by_job.setdefault(flow.job_uid, []).append(flow.id)
    if {uid: set(ids) for uid, ids in by_job.items()} != {uid: set(ids) for uid, ids in state.live_flows.items()}:
        yield f"live flows are {state.live_flows} instead of {by_job}"
    if state.flow_steps.keys() != state.flows.keys() or not all(state.flow_steps.values()):
        yield "a flow has no steps, or the steps have no flow"
    for flow_id, steps in state.flow_steps.items():
        waiting = {key.partition(" ")[0] for key, step in steps.items() if not step.ended_ms}  # without "(deleted)"
        running = {run.job_key for run in state.runs.values() if run.flow == flow_id and not run.parent}
        if not waiting <= running:
            yield f"flow {flow_id} waits for {waiting}, but only {running} are live"
    kept = {uid: len(packed) for uid, packed in state.ended_flows.items()}
    if not kept.keys() <= state.jobs.keys() or any(not 0 < count <= FLOWS_KEPT_PER_JOB for count in kept.values()):
        yield f"`ended_flows` has an unknown job, or one with no flows or too many: {kept}"
    if state.rewired or state.steps_at_risk:
        yield "the new order of jobs was not applied to live flows"


def _unrepaired_flows(state: ClusterState) -> Iterator[str]:
    rows = [row for of_job in state.unrepaired_flows.values() for row in of_job.values()]
    named = sorted(run_id for row in rows for run_id in row.runs)
    if named != sorted(run_id for runs in state.unrepaired_runs.values() for run_id in runs):
        yield f"`unrepaired_runs` has other runs than {named}"
    weights = {uid: sum(row.weight for row in of_job.values()) for uid, of_job in state.unrepaired_flows.items()}
    if weights != state.unrepaired_weights or not all(weights.values()) or not all(state.unrepaired_runs.values()):
        yield f"`unrepaired_weights` is {state.unrepaired_weights} instead of {weights}, or a table is empty"
    if gone := weights.keys() - state.jobs.keys() - state.returnable_jobs.keys():
        yield f"the jobs {gone} are gone, but have unrepaired flows"
    for row in rows:
        if bool(row.packed) == (row.flow_id in state.flows):
            yield f"the unrepaired flow {row.flow_id} must be either live or packed"


def _may_wait_for_flows(state: ClusterState, run: Run) -> bool:
    """Return whether the run begins a flow that may wait for earlier flows, and has no attempt yet."""
    flow = state.flows.get(run.flow)
    return flow is not None and flow.id == run.id and flow.beside > 0 and not run.attempts


def _waits_as_retry(run: Run, command: Command | None) -> bool:
    """Return whether the command retries a flow from this new run, and the run waits.

    Such a run waits behind the live runs of its job, whatever the overlap policy says. This does not exempt the
    steps that follow it, or the retry of a single run.
    """
    is_retry = isinstance(command, RetryFlow) and run.flow == command.flow_id and run.manual
    return is_retry and run.state is RunState.QUEUED and not run.attempts and not run.shards


def _waits_as_step(state: ClusterState, run: Run) -> bool:
    """Return whether the run is a later step of a backfill or of a flow with a queueing `flow.overlap`, and waits.

    Such a step waits behind the live runs of its job, whatever the overlap policy says.
    """
    flow = state.flows.get(run.flow)
    is_step = flow is not None and flow.beside > 0 and flow.id != run.id and not run.manual
    return is_step and run.state is RunState.QUEUED and not run.attempts and not run.shards


def _tokens(state: ClusterState) -> Iterator[str]:
    rows = list(state.tokens.values())
    if len({row.name for row in rows}) < len(rows) or sum(not row.user for row in rows) > TOKENS_MAX:
        yield f"{len(rows)} tokens: two have the same name, or they are too many"
    if rows and not any(Scope.ADMIN in row.scopes and not row.user for row in rows):
        yield "no token has the scope admin"
    is_flawed = any(not (row.scopes or row.confined or row.user) or row.created_ms > state.now_ms for row in rows)
    if is_flawed or any(len(digest) != 32 for digest in state.tokens):
        yield "a token has no scope, a future creation time or an invalid hash"


def _payloads(state: ClusterState) -> Iterator[str]:
    rows = [*state.payloads.values(), *state.payload_uploads.values()]
    weight = sum(sum(map(len, row.parts)) + PAYLOAD_ROW_BYTES for row in rows)
    if state.payload_weight != weight or weight > PAYLOADS_BYTES_MAX:
        yield f"`payload_weight` is {state.payload_weight} instead of {weight}, or too large"
    runs = {run.id: run for run in _known_runs(state)}
    for uid, needed in state.unrepaired_runs.items():
        runs |= {run_id: unpack_run(uid, "", needed[run_id]) for run_id in needed.keys() & state.payloads.keys()}
    for run_id, payload in state.payloads.items():
        size = sum(map(len, payload.parts))
        if run_id not in runs:
            yield f"a payload is stored for run {run_id}, which does not exist"
        elif runs[run_id].payload_bytes != size:
            yield f"run {run_id} has `payload_bytes` {runs[run_id].payload_bytes}, but its payload has {size} bytes"


def _pools(state: ClusterState) -> Iterator[str]:
    for name, waiting in state.pool_lines.items():
        for run_id in waiting:
            run = state.runs.get(run_id)
            if run is None or run_id not in state.unplaced or state.jobs[run.job_uid].definition.pool != name:
                yield f"run {run_id} is in the queue of pool {name}, but not in `unplaced`, or its job has another pool"
    if state.occupied is not None and state.occupied != count_all(state):
        yield f"`occupied` is {state.occupied} instead of {count_all(state)}"


def _room(state: ClusterState) -> Iterator[str]:
    for member_id, waiting in state.room_queues.items():
        member = state.members.get(member_id)
        if not waiting or member is None or not member.open or member_id in state.drained:
            yield f"`room_queues` has {list(waiting)} for {member_id}: no runs, or a node that gets no work"
        if not waiting.keys() <= state.unplaced.keys():
            yield f"{list(waiting)} wait for room on {member_id}, but not all of them are in `unplaced`"


def _members(state: ClusterState) -> Iterator[str]:
    names = [member.info.name for member in state.members.values()]
    if len(set(names)) < len(names):
        yield "two members have the same name"
    if any(member.info.id != member_id for member_id, member in state.members.items()):
        yield "a member has a key that is not its id"
    if any((member.stopping or member.suspect) and not member.open for member in state.members.values()):
        yield "a session that has ended is stopping or suspect"
    addresses = {seat.address for seat in state.seats.values()}
    if any(invited.address != key or key in addresses for key, invited in state.invitations.items()):
        yield "an invitation has the address of a member, or a key that is not its address"
    invited = [invitation.name for invitation in state.invitations.values() if invitation.name]
    if len(set(invited)) < len(invited):
        yield "two invitations have the same name"
    if len(state.seats) + len(state.invitations) > MEMBERS_MAX:
        yield "members and invitations together are more than MEMBERS_MAX"
    if not state.drained.keys() <= (state.seats or state.members).keys() | state.workers.keys():
        yield "a drained node is not a member"


def _placement_history(state: ClusterState) -> Iterator[str]:
    modes = {uid: job.definition.mode for uid, job in state.jobs.items()}
    if any(modes.get(uid) is not Mode.TURNS for uid in state.turns):
        yield "a job that is not in mode turns has a rotation"
    if any(modes.get(uid) is not Mode.STANDBY for uid in state.incumbents):
        yield "a job that is not in mode standby has an incumbent"
    for node_id, held in state.live_attempts.items():
        for run in (state.runs[run_id] for run_id in held):
            key, job = colocation_key(run.definition), state.jobs.get(run.job_uid)
            row = state.colocations.get(key)
            if row is not None and job is not None and colocation_key(job.definition) == key and row.member != node_id:
                yield f"run {run.id} is live on {node_id}, but its colocation is on {row.member}"
    for uid, rotation in state.turns.items():
        if not rotation or len({place.member for place in rotation}) < len(rotation):
            yield f"the rotation of job {uid} is empty or has a member twice: {rotation}"
    if not state.wellness.keys() <= state.members.keys() | state.workers.keys():
        yield "`wellness` has a node that is not a member"
    if any(not 0 <= row.fell_ms <= state.now_ms or row.well_ms > state.now_ms for row in state.wellness.values()):
        yield "`wellness` has an instant that is negative or in the future"


def _missing_classes(state: ClusterState) -> Iterator[str]:
    for member_id, targets in state.lacking.items():
        if not targets or len(set(targets)) < len(targets) or not find_node(state, member_id).open:
            yield f"`lacking` has {targets} for {member_id}: no targets, a target twice, or an offline node"


def _results(state: ClusterState) -> Iterator[str]:
    if state.floors.keys() != state.members.keys() or not state.results.keys() <= state.members.keys():
        yield "`floors` or `results` has a node that is not a member, or `floors` lacks a member"
    for member_id, results in state.results.items():
        if any(seq < state.floors[member_id] for seq in results):
            yield f"results of {member_id} below its floor are still there"


def _limits(state: ClusterState) -> Iterator[str]:
    if state.key_count != sum(len(keys) for keys in state.keys.values()):
        yield "`key_count` is not the number of keys"
    nested = (state.ledger, state.results, state.keys, state.live_attempts, state.live_runs, state.ended_runs)
    nested = (*nested, state.health, state.listening, state.edges, state.seen_files, state.client_leases)
    nested = (*nested, state.lock_grants, state.lock_waiters, state.lock_requests, state.lock_owners)
    if not all(inner for table in nested for inner in table.values()):
        yield "an inner table is empty"
    for name, table, most in (
        ("ledger", state.ledger, LEDGER_KEPT_PER_JOB),
        ("ended_runs", state.ended_runs, RUNS_KEPT_PER_JOB),
        ("live_runs", state.live_runs, LIVE_RUNS_PER_JOB_MAX),
        ("results", state.results, RESULTS_PER_SESSION_MAX),
    ):
        if any(len(inner) > most for inner in table.values()):
            yield f"an inner table of {name} has more than {most} rows"
    stage = state.stage
    if (sum(map(len, state.staged.values())), stage is None) != ((stage.arrived, False) if stage else (0, True)):
        yield "`staged` has parts without a restore, or another size than the restore has received"
    if stage is not None and (stage.arrived > stage.size or len(state.staged) > stage.parts):
        yield "a restore has received more than it announced"
    waiting = [run for run in state.runs.values() if run.state is RunState.QUEUED and not run.is_repair]
    queued = Counter(run.job_uid for run in waiting if state.level < 8 or "/e" not in run.id)
    for uid, job in state.jobs.items():
        held = [state.runs[run_id].is_held for run_id in state.live_runs.get(uid, ()) if run_id in state.runs]
        if held != sorted(held) or (any(held) and not (job.paused or state.paused)):
            yield f"a run of {uid} waits for the end of a pause before other runs, or without a pause"
        # One run more than the limit is right, because a running run returns to the queue when its node is lost.
        if job.definition.overlap is Overlap.QUEUE_ALL and queued[uid] > QUEUED_SLOTS_MAX + 1:
            yield f"{queued[uid]} runs of {uid} are queued, which is too many"
    removable = [uid for uid in state.deleted_jobs if uid not in state.live_runs and uid not in state.returnable_jobs]
    if len(state.deleted_jobs) - len(state.returnable_jobs) > DELETED_JOBS_KEPT and removable:
        yield "too many deleted jobs are kept"


@dataclass
class History:
    """Checks each step from one state to the next, with data from all earlier states."""

    index: int = 0
    now_ms: int = 0
    last_token: int = 0
    after_ms: dict[str, int] = field(default_factory=dict)
    outcomes: dict[str, LedgerEntry] = field(default_factory=dict)
    seen_runs: dict[str, None] = field(default_factory=dict)
    live_runs: dict[str, tuple[str, ...]] = field(default_factory=dict)
    attempts: dict[int, tuple[str, int, str]] = field(default_factory=dict)
    ended_attempts: dict[int, Attempt] = field(default_factory=dict)

    def violations(self, state: ClusterState, command: Command | None = None) -> list[str]:
        """Return the violations in this state, and in its changes since the previous call.

        `command`: the command that made these changes. It must be given if it is a RetryFlow.
        """
        checks = (self._clocks, self._slots, partial(self._overlaps, command=command), self._grants, violations)
        problems = [problem for check in checks for problem in check(state)]
        self.index, self.now_ms, self.last_token = state.index, state.now_ms, state.last_token
        self.live_runs = dict(state.live_runs)
        return problems

    def _clocks(self, state: ClusterState) -> Iterator[str]:
        if state.index < self.index or state.now_ms < self.now_ms or state.last_token < self.last_token:
            yield "the index, the time or the last token went back"
        for uid, cursor in state.cursors.items():
            if cursor.after_ms < self.after_ms.get(uid, cursor.after_ms):
                yield f"the cursor of {uid} went back"
            self.after_ms[uid] = cursor.after_ms

    def _slots(self, state: ClusterState) -> Iterator[str]:
        for uid in state.ledger:
            for entry in _entries(state, uid):
                run_id = entry.run_id
                if self.outcomes.setdefault(run_id, entry) != entry:
                    yield f"the outcome of {run_id} has changed"
        for run_ids in state.live_runs.values():
            for run_id in run_ids:
                if run_id in self.outcomes:
                    yield f"{run_id} has an outcome and is live"
                self.seen_runs[run_id] = None
        gone = [run_id for run_id in self.seen_runs if run_id not in state.runs and run_id not in self.outcomes]
        for run_id in gone:
            yield f"run {run_id} has disappeared without an outcome"

    def _overlaps(self, state: ClusterState, command: Command | None) -> Iterator[str]:
        for uid, run_ids in state.live_runs.items():
            before = self.live_runs.get(uid, ())
            added = [run_id for run_id in run_ids if run_id not in before and "-" not in run_id.partition("/")[2]]
            # Runs for queue items do not wait for each other.
            new = [run_id for run_id in added if not state.runs[run_id].delivery]
            yield from repair_overlaps(state, [state.runs[run_id] for run_id in new], command)
            new = [run_id for run_id in new if not state.runs[run_id].is_repair]
            new = [run_id for run_id in new if not _waits_as_retry(state.runs[run_id], command)]
            new = [run_id for run_id in new if not _waits_as_step(state, state.runs[run_id])]
            new = [run_id for run_id in new if not _may_wait_for_flows(state, state.runs[run_id])]
            new = [run_id for run_id in new if not lets_wait(state, state.runs[run_id])]
            if not new or uid not in state.jobs or uid in state.application_jobs:
                continue
            posting = state.jobs[uid].definition.mode is Mode.QUEUE
            rows = [run for run in map(state.runs.__getitem__, run_ids) if run.posted or run.is_repair or not posting]
            if state.jobs[uid].definition.flow.overlap is not None:
                continue  # the overlap policy of the flow replaces that of the job
            is_repairing = any(
                run.is_repair and (run.attempts or run.shards or run.posted or run.definition) for run in rows
            )
            rows = [run for run in rows if not (_may_wait_for_flows(state, run) or run.is_repair or run.is_held)]
            if is_repairing and not any(run.attempts or run.shards for run in rows):
                continue  # only a repair is in their way, so they all wait
            # One command can create several steps of a job. The first may start, and the others wait.
            rows = [
                run for run in rows if run.id in before or not (_waits_as_step(state, run) or lets_wait(state, run))
            ]
            match state.jobs[uid].definition.overlap:
                case Overlap.FORBID:
                    wrong = len(rows) > 1
                case Overlap.QUEUE_ONE:
                    wrong = sum(run.state is RunState.QUEUED for run in rows[1:]) > 1
                case Overlap.REPLACE:
                    wrong = not all(run.cancel_requested for run in rows[:-1])
                case _:
                    wrong = False
            if wrong:
                yield f"the overlap policy of job {uid} does not allow {new} beside {before}"

    def _grants(self, state: ClusterState) -> Iterator[str]:
        locked = {token for key in state.locks for token in valid_grants(state, key) if token > self.last_token}
        granted = len(locked - {attempt.token for run in _known_runs(state) for attempt in run.attempts})
        for run in _known_runs(state):
            for attempt in run.attempts:
                if attempt.session == NO_SESSION:
                    continue
                granted += attempt.token > self.last_token
                yield from self._grant(run, attempt)
        if granted > max(1, state.index - self.index):
            yield f"{granted} grants in {state.index - self.index} commands, but a command may grant only one"

    def _grant(self, run: Run, attempt: Attempt) -> Iterator[str]:
        name = (run.id, attempt.n, attempt.member)
        if self.attempts.setdefault(attempt.token, name) != name:
            yield f"token {attempt.token} belonged to another attempt before"
        if attempt.state in LIVE_ATTEMPT_STATES:
            if attempt.token in self.ended_attempts:
                yield f"attempt {name} has ended and is live again"
        else:
            plain = replace(attempt, note="") if attempt.note else attempt
            if self.ended_attempts.setdefault(attempt.token, plain) != plain:
                yield f"the ended attempt {name} has changed"


def _health(state: ClusterState) -> Iterator[str]:
    """`listening` lists exactly the jobs that have checks, an event trigger or a queue trigger.

    A health result is kept only while the job has this check, the checked node is a member, and the node that made the
    check has an open session.
    """
    checked = {uid: job.definition.watched for uid, job in state.jobs.items() if job.definition.watched}
    if set(state.listening.get("checks", ())) != set(checked):
        yield "`listening` does not list exactly the jobs that have checks"
    waiting = {(f"event {t.namespace}/{t.name}", uid) for uid, t in _triggers(state) if isinstance(t, EventTrigger)}
    waiting |= {(f"queue {t.namespace}/{t.name}", uid) for uid, t in _triggers(state) if isinstance(t, QueueTrigger)}
    listed = {
        (topic, uid) for topic, uids in state.listening.items() for uid in uids if topic[:5] in ("event", "queue")
    }
    if listed != waiting:
        yield f"`listening` and the triggers differ in {listed ^ waiting}"
    if not state.edges.keys() <= {uid for uid, trigger in _triggers(state) if isinstance(trigger, ProbeTrigger)}:
        yield "`edges` has a job whose trigger has no probe"
    if not state.seen_files.keys() <= {uid for uid, trigger in _triggers(state) if isinstance(trigger, ProbeTrigger)}:
        yield "`seen_files` has a job whose trigger has no probe"
    for uid, results in state.health.items():
        for check, subject, observer in results:
            if check not in {each.name for each in checked.get(uid, ())}:
                yield f"{observer} has a result of check {check}, which job {uid} does not have"
            member = find_node(state, observer)
            if member is None or not member.open or find_node(state, subject) is None:
                yield f"a result about {subject} is kept, although {subject} or the observer {observer} is gone"


def _triggers(state: ClusterState) -> list[tuple[str, Trigger]]:
    return [(uid, job.definition.trigger) for uid, job in state.jobs.items()]


def _leases(state: ClusterState) -> Iterator[str]:
    """Each lease that ends with a client session is listed in `client_leases`, and its client session is still open."""
    listed = {(client, lease) for client, held in state.client_leases.items() for lease in held}
    if listed != {(lease.client, id_) for id_, lease in state.leases.items() if lease.client}:
        yield "`client_leases` does not match the leases that end with a client"
    for client in state.client_leases:
        if client not in state.leases or state.leases[client].kind is not LeaseKind.CLIENT:
            yield f"client session {client} has ended, but some of its leases have not"


def _keys(state: ClusterState) -> Iterator[str]:
    """Each key with a lifetime has its own lease, and each lease of kind KEY belongs to such a key.

    The keys of a namespace are in order of creation.
    """
    ending = {
        entry.lease: (namespace, name)
        for namespace, entries in state.keys.items()
        for name, entry in entries.items()
        if entry.lease
    }
    leased = {id_: (row.namespace, row.name) for id_, row in state.leases.items() if row.kind is LeaseKind.KEY}
    for namespace, entries in state.keys.items():
        created = [entry.created for entry in entries.values()]
        if any(one >= other for one, other in pairwise(created)):
            yield f"the keys of {namespace} are not in order of creation: {created}"
    if ending != leased:
        yield f"keys with a lease are {ending}, but the leases are for {leased}"


def _changes(state: ClusterState) -> Iterator[str]:
    """The change history has no gaps, and the last change of each key matches the key's current value."""
    newest = state.change_count
    if list(state.changes) != list(range(newest - len(state.changes), newest)):
        yield "the numbers of changes have a gap"
    revisions = [state.changes_floor, *(change.revision for change in state.changes.values())]
    if revisions != sorted(set(revisions)) or revisions[-1] > state.index:
        yield f"changes are not in the order of the log: {revisions}"
    if len(state.changes) > CHANGES_KEPT or not 0 <= state.changes_bytes <= CHANGES_KEPT_BYTES:
        yield "too many changes are kept"
    last = {(change.namespace, change.key): change for change in state.changes.values()}
    now = {(n, name): entry for n, entries in state.keys.items() for name, entry in entries.items()}
    for place, change in last.items():
        entry = now.get(place)
        if (entry.value if entry else None) != change.value or (entry and entry.revision != change.revision):
            yield f"the last change of {place} differs from its current entry"
    if state.level > 1:
        for place, entry in now.items():
            if entry.revision > state.changes_floor and place not in last:
                yield f"the last change of {place} is missing"


def _idempotency(state: ClusterState) -> Iterator[str]:
    newest = state.answer_count
    if list(state.answer_keys) != list(range(newest - len(state.answer_keys), newest)):
        yield "the numbers of answers have a gap"
    if any(known.answer.index <= state.answers_floor for known in state.answers.values()):
        yield "`answers` has a result from before its floor"
    if list(state.answers) != list(state.answer_keys.values()) or len(state.answers) > ANSWERS_KEPT:
        yield "`answers` and `answer_keys` differ, or have too many rows"
