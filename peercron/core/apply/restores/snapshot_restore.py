"""Restoring a snapshot: it is uploaded in parts, and one command then replaces the cluster's data with it.

Until that command, the data stays as it is, and the upload can begin again at any time. The exception is a forced
restore, which first cancels all runs with EndRuns.

The snapshot replaces all tables of ClusterState except those in KEPT. Some rows of the snapshot depend on members or
attempts of the old cluster, in which it was taken. `_release_old_cluster` must remove or update these rows.
If that was another cluster, its attempts may still run: see `old_cluster_nodes` and `awaited_workers`.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sized
from dataclasses import fields
from functools import cache
from hashlib import blake2b
from typing import Final

from peercron.core import rules
from peercron.core.apply.alerts.problems import end_replaced_problems
from peercron.core.apply.application_jobs.claims import lose_claimed_runs
from peercron.core.apply.coordination.locks import drop_waiters_of_member
from peercron.core.apply.declaration import applies
from peercron.core.apply.flows.downstream_jobs import notify_followers
from peercron.core.apply.members.raft_configuration import begin_generation, remember_names
from peercron.core.apply.pools.pool_queues import keep_starts, rank_waiting_runs
from peercron.core.apply.restores.awaited_workers import await_workers
from peercron.core.apply.restores.lost_time import begin_lost_time
from peercron.core.apply.restores.old_cluster_nodes import (
    disconnect_attempts,
    forget_former_holders,
    is_same_cluster,
    keep_inherited_attempts,
)
from peercron.core.apply.restores.restored_tokens import (
    namespaces_after_restore,
    owners_after_restore,
    tokens_after_restore,
)
from peercron.core.apply.runs.attempts import lose_attempt
from peercron.core.apply.runs.runs import advance, cancel
from peercron.core.apply.slots.earlier_repairs import adopt_repairs
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Done, Refusal, Refused, Verdict, refuse
from peercron.core.commands.snapshot_restore import (
    AbandonRestore,
    AdoptSnapshot,
    BeginRestore,
    EndRuns,
    StageSnapshot,
    StageSuccesses,
)
from peercron.core.feature_level import joined, members_behind
from peercron.core.limits import (
    GENERATION_MAX,
    GENERATION_SHIFT,
    LOST_SUCCESSES_MAX,
    NAME_LENGTH_MAX,
    OLD_SUCCESSES_MAX,
    RESTORE_BYTES_MAX,
    RESTORE_PART_BYTES_MAX,
    RESTORE_PARTS_MAX,
    UNKNOWN_GENERATIONS,
)
from peercron.core.model.alerts import OF_JOBS, OpenAlert
from peercron.core.model.snapshot_restore import Stage
from peercron.core.queries.attempts.uncertain_attempts import attempts_before_restore, inherited_tokens
from peercron.core.queries.runs.history_rows import moves_of_restore
from peercron.core.queries.runs.lookups import live_runs
from peercron.core.reasons import coded
from peercron.core.row_copies import replace
from peercron.units import counted

#: Counters that never decrease. After a restore, each is at least as large as before, and at least as large as in the
#: snapshot.
GROWING: Final = frozenset({"index", "now_ms", "last_token", "generation"})
#: Fields that the snapshot does not replace: the counters above, and what belongs to the running cluster.
KEPT: Final = GROWING | frozenset({
    "members", "seats", "removed", "former_names", "invitations", "drained",  # Members.
    "workers", "removed_workers", "awaited_grace_ms",  # Workers.
    "recoveries", "roster_revision",  # Forced recoveries, and the last change of the members.
    "last_recoveries", "drained_addresses",  # What the recoveries have left for returning members.
    "raised_generations",  # A restore resets it.
    "rewind",  # The last rewind of the time, which the history files have followed.
    "level",  # The feature level that all members support.
    "results", "floors", "answers", "answer_keys", "answer_count", "answers_floor",  # Results for repeated requests.
    "changes", "change_count", "changes_bytes", "changes_floor",  # The change history of the keys; a restore clears it.
    "wellness", "lacking",  # The health history of the members, and the job classes that they lack.
    "colocations",  # The nodes that have the files of the jobs that stay together.
    "node_code", "code_versions",  # The code that the nodes have.
    "stage", "staged", "adopted", "restored_attempts", "took_over_ms",  # The restore itself.
    "staged_successes", "lost_successes", "lost_through_ms",  # The time that the restore loses.
    "staged_files",  # Job files that their senders may still be uploading.
    "health", "edges", "seen_files",  # The results of health checks and probes; a restore clears them.
    "watch_revision",  # The last change of the health checks and probes.
    "tokens", "namespaces",  # Rights. `restored_tokens` says when those of the snapshot are restored.
    "ended_namespaces",  # The history files still have the runs that a purge has hidden.
})  # fmt: skip
DIGEST_BYTES: Final = 32
LOST: Final = coded("restored_over")
ENDING: Final = coded("ended_for_restore")


@cache
def taken() -> tuple[str, ...]:
    """Return the names of the fields that a snapshot replaces."""
    replicated = (field.name for field in fields(ClusterState) if not field.metadata.get("transient"))
    return tuple(name for name in replicated if name not in KEPT)


@applies(BeginRestore)
def begin_restore(state: ClusterState, command: BeginRestore) -> Verdict:
    """Begin a restore, or continue one that has begun. Returns the index at which the restore began."""
    refused = _flaw(state, command) or _occupied(state, command.restore_id, force=command.force)
    if refused is not None:
        return refused
    stage = state.stage
    if stage is None or (stage.restore_id, stage.parts, stage.size) != (
        command.restore_id,
        command.parts,
        command.size,
    ):
        _clear(state)
        stage = Stage(command.restore_id, state.index, command.parts, command.size, 0, state.now_ms)
    state.stage = replace(stage, touched_ms=state.now_ms)
    return Done(state.index, stage.begun)


@applies(StageSnapshot)
def stage_snapshot(state: ClusterState, command: StageSnapshot) -> Verdict:
    """Store one part of the snapshot. Returns the part's sequence number."""
    stage, size = state.stage, len(command.data)
    if stage is None or stage.restore_id != command.restore_id:
        return _not_under_way(state, command.restore_id)
    present = state.staged.get(command.part)
    if present is not None and present != command.data:
        return refuse(state.index, Refusal.CONFLICT, "part_differs", command.part)
    if not 0 <= command.part < stage.parts or not 0 < size <= RESTORE_PART_BYTES_MAX:
        return refuse(state.index, Refusal.INVALID, "part_size", command.part, stage.parts, size)
    if present is None and stage.arrived + size > stage.size:
        return refuse(state.index, Refusal.INVALID, "part_too_much", command.part, stage.size)
    state.staged[command.part] = command.data
    arrived = stage.arrived + (size if present is None else 0)
    state.stage = replace(stage, arrived=arrived, touched_ms=state.now_ms)
    return Done(state.index, command.part)


@applies(EndRuns)
def end_runs(state: ClusterState, command: EndRuns) -> Verdict:
    """Cancel all runs, or the next ones. Returns the number of live attempts, which their nodes must still end."""
    stage = state.stage
    if stage is None or stage.restore_id != command.restore_id:
        return _not_under_way(state, command.restore_id)
    state.stage = replace(stage, ending=True, touched_ms=state.now_ms)
    cancelled = 0
    for job_uid in tuple(state.live_runs):
        if 0 < command.most <= cancelled:
            break
        for run in live_runs(state, job_uid):
            cancelled += not run.cancel_requested
            cancel(state, run, ENDING)
    return Done(state.index, attempts_before_restore(state))


@applies(StageSuccesses)
def stage_successes(state: ClusterState, command: StageSuccesses) -> Verdict:
    """Store successes for the restore. Returns how many it has now."""
    stage = state.stage
    if stage is None or stage.restore_id != command.restore_id:
        return _not_under_way(state, command.restore_id)
    if len(command.successes) > OLD_SUCCESSES_MAX:
        return refuse(state.index, Refusal.LIMIT, "number_range", "successes", 0, OLD_SUCCESSES_MAX)
    new = {key: run_id for key, run_id in command.successes if key not in state.staged_successes}
    if len(state.staged_successes) + len(new) > LOST_SUCCESSES_MAX:
        return refuse(state.index, Refusal.LIMIT, "number_range", "successes", 0, LOST_SUCCESSES_MAX)
    state.staged_successes.update(new)
    state.stage = replace(stage, touched_ms=state.now_ms)
    return Done(state.index, len(state.staged_successes))


@applies(AdoptSnapshot)
def adopt_snapshot(state: ClusterState, command: AdoptSnapshot) -> Verdict:
    """Replace the cluster's data with the snapshot. Returns the new generation."""
    stage = state.stage
    if stage is None or stage.restore_id != command.restore_id:
        if state.adopted == command.restore_id:
            return Done(state.index, state.generation)
        return _not_under_way(state, command.restore_id)
    refused = _incomplete(state, stage, command) or _occupied(state, command.restore_id, force=command.force)
    if refused is not None:
        return refused
    if left := attempts_before_restore(state):
        return refuse(state.index, Refusal.NOT_READY, "restore_waits_for_attempts", left)
    if state.staged_state is None:
        return refuse(state.index, Refusal.INVALID, "not_a_snapshot")
    refused = _refusal_of_level(state, state.staged_state.level)
    if refused is not None:
        return refused
    if command.paused:
        pause_snapshot(state.staged_state)
    adopt(state, state.staged_state)
    state.record_event("cluster", "restored", "", generation=state.generation)
    if command.paused:
        state.record_event("cluster", "paused", "")
    state.adopted = command.restore_id
    return Done(state.index, state.generation)


@applies(AbandonRestore)
def abandon_restore(state: ClusterState, command: AbandonRestore) -> Verdict:
    """End a restore before it has replaced any data, and drop its uploaded parts."""
    stage = state.stage
    if stage is None or stage.restore_id != command.restore_id:
        return _not_under_way(state, command.restore_id)
    if command.if_touched_ms not in (None, stage.touched_ms):
        return refuse(state.index, Refusal.STALE_PLAN, "restore_continues", stage.restore_id)
    _clear(state)
    return Done(state.index)


def pause_snapshot(restored: ClusterState) -> None:
    """Pause all schedules of a snapshot before `adopt`, so that no slot comes between the restore and the pause."""
    restored.paused, restored.pause_end_ms, restored.pause_set_ms = True, 0, 0


def adopt(state: ClusterState, restored: ClusterState) -> None:
    """Replace the tables of the running cluster with those of a snapshot. Do not use `restored` afterwards.

    Each job continues at its cursor in the snapshot, so its misfire policy decides about the slots since the snapshot.
    `queries.slots.lost_time` has the exceptions.
    All changes are made in `restored` first, so `state` stays unchanged if one of them raises an exception.
    """
    for _ in adopt_in_steps(state, restored):
        pass


def adopt_in_steps(state: ClusterState, restored: ClusterState) -> Iterator[None]:
    """Do the work of `adopt`, and yield before each step that is long in a large snapshot."""
    tokens, namespaces = tokens_after_restore(state, restored), namespaces_after_restore(state, restored)
    restored.resource_owners = owners_after_restore(state, restored, namespaces)
    is_older = restored.level not in rules.REPAIRS and state.level in rules.REPAIRS
    lacks_ranks = restored.level not in rules.POOL_ORDER and state.level in rules.POOL_ORDER
    names = restored.former_names | {member_id: member.info.name for member_id, member in restored.members.items()}
    may_still_run = state.level in rules.OLD_CLUSTER and not is_same_cluster(state, restored)
    may_lack_tokens = may_still_run and state.level in rules.UNKNOWN_TOKENS
    may_run_unknown = may_still_run and min(state.level, restored.level) in rules.PATIENCE
    old_nodes, holders = (restored.members, restored.workers, restored.drained), tuple(state.live_attempts)
    inherited = {token: state.restored_attempts[token] for token in inherited_tokens(state)}
    for name in KEPT - GROWING:
        setattr(restored, name, getattr(state, name))
    restored.tokens, restored.namespaces, restored.restored_attempts = tokens, namespaces, {}
    remember_names(restored, names)
    restored.stage, restored.staged, restored.health, restored.edges = None, {}, {}, {}
    restored.seen_files = {}
    restored.now_ms = max(state.now_ms, restored.now_ms)
    restored.last_token = max(state.last_token, restored.last_token)
    restored.index = max(state.index, restored.index + 1)
    generations, indexes = _skipped(restored) if may_lack_tokens else (0, 0)
    begin_generation(restored, max(state.generation, restored.generation + generations) + 1, indexes)
    restored.roster_revision = restored.index
    if may_run_unknown:
        restored.took_over_ms = restored.now_ms
    keep_starts(state, restored)
    if lacks_ranks:
        rank_waiting_runs(restored)
    if is_older:
        adopt_repairs(restored)
    restored.lost_successes, restored.staged_successes = state.staged_successes, {}
    yield
    if restored.level in rules.LOST_TIME:
        begin_lost_time(restored, restored.now_ms)
    yield
    if may_still_run:
        await_workers(restored)
        yield
        _release_old_cluster(restored, disconnect_attempts(restored, *old_nodes))
    else:
        _release_old_cluster(restored, keep_inherited_attempts(restored, inherited) if inherited else None)
    of_jobs = {name: problem for name, problem in restored.problems.items() if problem.kind in OF_JOBS}
    restored.problems = of_jobs | _problems_of_cluster(state)
    end_replaced_problems(state, restored)
    if state.unwritten is not None:
        state.unwritten += moves_of_restore(state, restored)
    for name in (*taken(), *KEPT):
        setattr(state, name, getattr(restored, name))
    state.occupied = state.worker_index = None
    forget_former_holders(state, holders)
    for worker_id in state.workers:
        state.touch_worker(worker_id)
    state.job_order = state.namespace_jobs = None
    state.flow_graph = state.call_result_index = None
    state.key_orders = {}
    state.client_waiters = None
    state.queue_indexes, state.pool_indexes = restored.queue_indexes, restored.pool_indexes
    if state.statistics is not None:
        state.statistics.recount(state.jobs.values(), state.leases.values())


def _skipped(restored: ClusterState) -> tuple[int, int]:
    """Return how many generations and indexes to skip, to pass the fencing tokens of other clusters.

    The snapshot's cluster may have begun further generations. Another new cluster may have restored the same snapshot
    earlier, so the first index grows by one each millisecond. Half of a generation stays free for commands.
    The upper half of the generations is used one by one, so that it lasts for thousands of further restores.
    """
    halves, indexes = divmod(restored.now_ms, 1 << (GENERATION_SHIFT - 1))
    return UNKNOWN_GENERATIONS + halves if restored.generation < GENERATION_MAX // 2 else 0, indexes


def _problems_of_cluster(state: ClusterState) -> dict[str, OpenAlert]:
    return {name: problem for name, problem in state.problems.items() if problem.kind not in OF_JOBS}


def len_of(table: Mapping[str, Sized]) -> int:
    """Return how many rows the inner tables of this table have in total."""
    return sum(map(len, table.values()))


def _release_old_cluster(restored: ClusterState, over: Iterable[str] | None) -> None:
    """Release what depends on the old cluster, in which the snapshot was taken.

    The live attempts of the runs in `over` are lost, or all of them if it is None. Their runs are retried as their
    policies say. Clients that waited for locks must ask again. Clients that held locks keep them until their leases
    end.
    """
    restored.turns, restored.incumbents, restored.contests, restored.room_queues = {}, {}, {}, {}
    restored.worker_queues, restored.awaited_workers, restored.worker_index = {}, {}, None
    drop_waiters_of_member(restored, None)
    lost: Iterable[str] = (run_id for held in tuple(restored.live_attempts.values()) for run_id in tuple(held))
    if restored.level in rules.RESTORE_LOSES_ONCE:
        lost = tuple(lost)  # copy now, so that the retries that `lose_attempt` starts are not included
    for run_id in lost if over is None else over:
        lose_attempt(restored, restored.runs[run_id], LOST)
    for scheduler in tuple(restored.claimed_runs):
        lose_claimed_runs(restored, scheduler, LOST)
    for job_uid in tuple(restored.live_runs):
        advance(restored, job_uid)  # some shards may still be waiting for nodes of the old cluster
    notify_followers(restored)


def _clear(state: ClusterState) -> None:
    if state.stage is not None and state.stage.ending:
        state.roster_revision = state.index  # so that the planner examines the runs that waited for the restore
    state.stage, state.staged, state.staged_successes = None, {}, {}


def _flaw(state: ClusterState, command: BeginRestore) -> Refused | None:
    if not 0 < len(command.restore_id) <= NAME_LENGTH_MAX:
        return refuse(state.index, Refusal.INVALID, "restore_id_length", NAME_LENGTH_MAX)
    if not 0 < command.parts <= RESTORE_PARTS_MAX or not command.parts <= command.size <= RESTORE_BYTES_MAX:
        detail = coded("snapshot_too_large", command.size, command.parts, RESTORE_BYTES_MAX, RESTORE_PARTS_MAX)
        return Refused(state.index, Refusal.LIMIT, detail)
    return _refusal_of_level(state, command.level)


def _refusal_of_level(state: ClusterState, needed: int) -> Refused | None:
    """Refuse a snapshot with data that some members do not understand yet."""
    if needed <= state.level:
        return None
    behind = joined(members_behind(state, needed, to_store=True))
    return refuse(state.index, Refusal.UNSUPPORTED, "snapshot_too_new", needed, behind)


def _occupied(state: ClusterState, restore_id: str, *, force: bool) -> Refused | None:
    """Refuse to replace existing data, unless the restore is forced."""
    has_problems_of_jobs = len(state.problems) > len(_problems_of_cluster(state))
    if force or not (has_problems_of_jobs or any(getattr(state, name) for name in taken() if name != "problems")):
        return None
    if state.adopted == restore_id:
        # Perhaps the sender does not know yet that this restore has already succeeded.
        return refuse(state.index, Refusal.CONFLICT, "restored_before")
    has = {"job": len(state.jobs), "run": len(state.runs) + len_of(state.ended_runs), "key": state.key_count}
    has["stored secret"] = len_of(state.secrets)
    # Without codes, keep the wrong plural of release 0.2.0 ("1 jobs"): all members must store the same text.
    as_0_2 = state.level not in rules.REASON_CODES
    counts = " and ".join([f"{n} {noun}s" if as_0_2 else counted(n, noun) for noun, n in has.items() if n])
    if not counts:
        return refuse(state.index, Refusal.CONFLICT, "replaces_history")
    return refuse(state.index, Refusal.CONFLICT, "replaces_data", counts)


def _incomplete(state: ClusterState, stage: Stage, command: AdoptSnapshot) -> Refused | None:
    if command.parts != stage.parts or len(state.staged) < stage.parts:
        return refuse(state.index, Refusal.NOT_READY, "parts_missing", len(state.staged), stage.parts, command.parts)
    whole = blake2b(digest_size=DIGEST_BYTES)
    for part in range(stage.parts):
        whole.update(state.staged[part])
    if whole.digest() != command.digest:
        return refuse(state.index, Refusal.INVALID, "digest_differs")
    return None


def _not_under_way(state: ClusterState, restore_id: str) -> Refused:
    return refuse(state.index, Refusal.CONFLICT, "no_restore", restore_id)
