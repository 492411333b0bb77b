"""The waiting work of a job, in few words."""

from __future__ import annotations

from collections.abc import Iterator

from peercron.core.cluster_state import ClusterState
from peercron.core.model.jobs import Job
from peercron.core.names import short_name
from peercron.core.part_names import part_name
from peercron.core.placement.shard_actions import live_shards
from peercron.core.queries.pools.queues import rank_of
from peercron.core.queries.queues.item_runs import queue_index
from peercron.core.queries.runs.lookups import live_runs
from peercron.formats.api.overview import Backlog
from peercron.units import counted
from peercron.views.json_rows import instant
from peercron.views.runs.waiting_runs import due_items, obstacle_of, wait_of


def backlog_of(state: ClusterState, job: Job, now_ms: int) -> Backlog | None:
    """Return what waits for the job's pool or locks, or behind a delayed item. None: nothing does."""
    definition = job.definition
    if not (definition.pool or definition.lock or definition.queue) or not (waits := list(_waits(state, job, now_ms))):
        return None
    text = "; ".join(f"{counted(count, 'waits', 'wait')} {what}" for count, what, _ in waits)
    return {"job": job.key, "text": text, "earliest_start": instant(min(at_ms for *_, at_ms in waits) or None)}


def _waits(state: ClusterState, job: Job, now_ms: int) -> Iterator[tuple[int, str, int]]:
    """Yield how many wait, for what, and their earliest start, or 0 if it is unknown."""
    pool, queue = job.definition.pool, job.definition.queue
    runs = (each for run in live_runs(state, job.uid) for each in (live_shards(state, run) if run.shards else (run,)))
    waiting = [(run, name) for run in runs if (name := obstacle_of(state, job, run))]
    if pooled := [run for run, name in waiting if name == pool]:
        wait = wait_of(state, min(pooled, key=lambda run: rank_of(state, pool, run)), now_ms)
        items = due_items(state, queue) if queue and not job.paused else 0
        yield len(pooled) + items, f"for pool {pool}", (wait.earliest_ms or 0) if wait else 0
    if locks := [name for _, name in waiting if name != pool]:
        count = len(set(locks))
        yield len(locks), f"for {count:,} locks" if count > 1 else f"for lock {short_name(locks[0])}", 0
    if queue and (first := (index := queue_index(state, queue)).next_blocking):
        groups = index.delayed_groups
        which = "their groups" if len(groups) > 1 else f"group {part_name(first.group)}"
        yield groups.behind, f"behind {which}", first.not_before_ms
