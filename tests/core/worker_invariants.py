"""Invariants of workers, of their queues, and of counted shards. Each table is computed again from the rows."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator

from peercron.core.cluster_state import ClusterState
from peercron.core.expressions.node_filter import matches
from peercron.core.limits import REMOVED_WORKERS_KEPT, WORKERS_MAX
from peercron.core.model.alerts import ProblemKind
from peercron.core.model.runs import RunState
from peercron.core.queries.nodes.workers import index_all
from peercron.core.queries.pools.capacity import room_on
from peercron.core.queries.runs.counted_shards import counts_shards


def worker_violations(state: ClusterState) -> Iterator[str]:
    for check in (_rows, _problems, _index, _queues, _attempts, _counts):
        yield from check(state)


def _rows(state: ClusterState) -> Iterator[str]:
    names = [node.info.name for node in (*state.workers.values(), *state.members.values())]
    if len(set(names)) < len(names) or state.workers.keys() & state.members.keys():
        yield f"two nodes have the same name or id: {names}"
    if len(state.workers) > WORKERS_MAX or len(state.removed_workers) > REMOVED_WORKERS_KEPT:
        yield "too many workers are kept"
    for worker_id, worker in state.workers.items():
        if worker.info.id != worker_id or not worker.group or ((worker.stopping or worker.suspect) and not worker.open):
            yield f"worker {worker_id} has a wrong row: {worker}"
        if (worker.removed or worker.ephemeral) and not worker.open and worker_id not in state.live_attempts:
            yield f"the row of worker {worker_id} has outlived its session and its attempts"


def _problems(state: ClusterState) -> Iterator[str]:
    missed = Counter(worker.group for worker in state.workers.values() if worker.is_missed)
    counted = {each.subject: each.count for each in state.problems.values() if each.kind is ProblemKind.WORKERS_LOST}
    if counted != missed:
        yield f"the problems count {counted} lost workers instead of {missed}"
    faulty = Counter(worker.group for worker in state.workers.values() if worker.is_faulty)
    counted = {each.subject: each.count for each in state.problems.values() if each.kind is ProblemKind.WORKERS_FAULTY}
    if counted != faulty:
        yield f"the problems count {counted} faulty workers instead of {faulty}"


def _index(state: ClusterState) -> Iterator[str]:
    index = state.worker_index
    if index is None or not (state.workers or index.by_name):
        return
    fresh = index_all(state)
    if (index.by_name, index.groups, index.available) != (fresh.by_name, fresh.groups, fresh.available):
        yield f"`worker_index` is {index} instead of {fresh}"
    for group, known in index.matching.items():
        for where, ids in known.items():
            if ids != [each for each in fresh.groups[group] if matches(where, state.workers[each].info)]:
                yield f"`matching` has {ids} for {where}"
    listed = {each for ids in index.with_room.values() for each in ids}
    found = {each for ids in fresh.available.values() for each in ids if room_on(state, each)}
    if (listed ^ found) - index.unchecked.keys():
        yield f"`with_room` has {listed} instead of {found}"


def _queues(state: ClusterState) -> Iterator[str]:
    queued = {(key, run_id) for key, queue in state.worker_queues.items() for run_id in queue}
    if queued != {(key, run_id) for run_id, keys in state.awaited_workers.items() for key in keys}:
        yield f"`worker_queues` and `awaited_workers` differ: {state.worker_queues}, {state.awaited_workers}"
    if not state.awaited_workers.keys() <= state.unplaced.keys() or not all(state.worker_queues.values()):
        yield "a run waits for workers but is not in `unplaced`, or a queue of workers is empty"


def _attempts(state: ClusterState) -> Iterator[str]:
    tokens = {}
    for run in state.runs.values():
        if run.live_attempt is not None and run.parent in state.shard_counts:
            tokens[run.live_attempt.token] = run.id
        if run.live_attempt is not None and run.live_attempt.token == state.index:  # it was granted just now
            worker = state.workers.get(run.live_attempt.member)
            own, now = run.definition, state.jobs[run.job_uid].definition
            is_edited = state.level >= 5 and (own.task, own.params) != (now.task, now.params)
            groups = (own if run.parent or is_edited else now).workers
            if (worker.group not in groups or worker.removed) if worker else groups:
                yield f"run {run.id} for the groups {groups} went to {run.live_attempt.member}"
    if tokens != state.shard_tokens:
        yield f"`shard_tokens` is {state.shard_tokens} instead of {tokens}"


def _counts(state: ClusterState) -> Iterator[str]:
    runs = [run for run in state.runs.values() if run.shards and not run.parent and counts_shards(run.definition)]
    if {run.id for run in runs} != state.shard_counts.keys():
        yield f"`shard_counts` has the runs {list(state.shard_counts)}"
        return
    for run in runs:
        counts = state.shard_counts[run.id]
        live = [shard for shard in state.runs.values() if shard.parent == run.id]
        failed = sum(shard.state not in {RunState.SUCCEEDED, RunState.SKIPPED} for shard in run.ended)
        if (counts.active, counts.failed) != (sum(shard.shard < counts.next for shard in live), failed):
            yield f"the counts of {run.id} are wrong: {counts}"
        # With `lock_per`, parts that wait for one element hold up no other, so more of them have their turn.
        has_keys = run.elements and run.definition.lock_per
        if not has_keys and counts.active > (run.definition.concurrency.per_job or run.shards):
            yield f"run {run.id} has {counts.active} shards in its window"
