"""Mode queue: the member with the fewest live attempts of the job gets the next item."""

from __future__ import annotations

from collections.abc import Sequence
from itertools import islice

from peercron.core import rules
from peercron.core.cluster_state import ClusterState
from peercron.core.limits import LIVE_RUNS_PER_JOB_MAX, TAKEN_PER_JOB_MAX
from peercron.core.model.jobs import Job
from peercron.core.model.members import Member
from peercron.core.model.policies import Concurrency
from peercron.core.model.runs import Run
from peercron.core.placement.eligibility import eligible, ineligibility
from peercron.core.placement.modes.single import hash_weight, least_loaded, live_attempts_on
from peercron.core.placement.result import Choice, preferred_members
from peercron.core.placement.suspect_members import without_suspects
from peercron.core.placement.workers import ring, takes_any_worker
from peercron.core.queries.locks import waiter_id_of
from peercron.core.queries.nodes.workers import worker_index
from peercron.core.queries.pools.capacity import limit_on_node, live_attempts_of, pool_room
from peercron.core.queries.pools.queues import new_rank, pool_index, priority_with_item
from peercron.core.queries.queues.item_runs import queue_index, run_to_continue, waits_in_queue
from peercron.core.queries.slots.admission import is_under_way, waits_for_flow
from peercron.core.queries.slots.waiting_work import room_for_flows
from peercron.core.reasons import coded
from peercron.core.row_copies import replace


def free_capacity(state: ClusterState, job: Job) -> int:
    """Return how many more queue items the job can process now.

    In mode queue, each run has its own item. While this item waits in the queue, the run does not count against the
    job's concurrency limits, nor does a run that waits for its turn. For a group of workers, the count may stop at
    TAKEN_PER_JOB_MAX.

    A job with a pool takes as many items as the pool can start now, and one more, which keeps its turn there. The runs
    that the next item would pass in the pool do not count.
    """
    limits, live = job.definition.concurrency, state.live_runs.get(job.uid, ())
    if (len(live) >= LIVE_RUNS_PER_JOB_MAX or not room_for_flows(state, job)) and not _is_own(state, job):
        return 0
    busy = [run for run_id in live if not waits_in_queue(run := state.runs[run_id])]
    if state.level in rules.REPAIRS:
        begun = [run for run in busy if is_under_way(run) or run.id in state.unplaced]
        busy = [run for run in begun if not waits_for_flow(state, run)]
    if job.definition.lock_per:  # only the job's own runs can differ in their value
        busy = [run for run in busy if not (run.posted and waiter_id_of(state, job, run))]
    of_pool = LIVE_RUNS_PER_JOB_MAX
    if (pool := job.definition.pool) and state.level in rules.POOL_ORDER:
        index, rank = pool_index(state, pool), new_rank(state, pool, next_priority(state, job))
        busy = [run for run in busy if index.ranks.get(run.id, rank)[1] <= rank[1]]
        places = max(0, pool_room(state, pool) - index.queue.ahead_of(rank))
        of_pool = places + 1 - sum(index.ranks.get(run.id, rank) < rank for run in busy)
        if of_pool <= 0:
            return 0
    waiting = sum(run.live_attempt is None for run in busy)
    consumers = _consumers(state, job, waiting + TAKEN_PER_JOB_MAX)
    free = sum(
        limit_on_node(state, job.definition, node) - live_attempts_of(state, job.uid, node.info.id)
        for node in consumers
    )
    most = min(limits.per_job or LIVE_RUNS_PER_JOB_MAX, LIVE_RUNS_PER_JOB_MAX)
    return max(0, min(free - waiting, most - len(busy), of_pool))


def next_priority(state: ClusterState, job: Job) -> int:
    """Return the priority that the run for the next item of the job's queue would have."""
    head = queue_index(state, job.definition.queue).next
    return priority_with_item(state, job.definition, head.priority if head is not None else 0)


def _consumers(state: ClusterState, job: Job, enough: int) -> Sequence[Member]:
    """Return the members that can take an item now. An item waits for a busy member rather than go to a suspect."""
    if takes_any_worker(job.definition) and not (state.stage is not None and state.stage.ending):
        workers = ring(state, worker_index(state).available, job.definition, job.uid)
        return list(islice((each for each in workers if not ineligibility(state, job.definition, each)), enough))
    members = eligible(state, job.definition)
    if not any(member.suspect for member in members):
        return members
    trusted = without_suspects(eligible(state, replace(job.definition, concurrency=Concurrency())))
    return [member for member in members if member in trusted]


def _is_own(state: ClusterState, job: Job) -> bool:
    """Return whether the next item of the job's queue continues an existing run of the job, and so needs no new run."""
    queue = job.definition.queue
    head = queue_index(state, queue).next
    return head is not None and run_to_continue(state, job.uid, queue, head) is not None


def first_with_room(state: ClusterState, job: Job, run: Run, candidates: Sequence[Member]) -> Choice:
    """Choose the candidate with the fewest live attempts of the job, among those that `preferred_members` returns."""
    delivery = state.deliveries.get(run.delivery)
    if delivery is None:
        return least_loaded(state, job, run, candidates)  # this run was created before the job had mode queue
    others = preferred_members(run, candidates)
    chosen = min(others, key=lambda member: _rank(state, job, run, member))
    busy, most = live_attempts_of(state, job.uid, chosen.info.id), limit_on_node(state, job.definition, chosen)
    return Choice(chosen, coded("next_item", delivery.items[0], delivery.queue, busy, most))


def _rank(state: ClusterState, job: Job, run: Run, member: Member) -> tuple[int, int, bytes]:
    return (
        live_attempts_of(state, job.uid, member.info.id) // max(1, member.processes),
        live_attempts_on(state, member),
        hash_weight(run.id, member.info.name),
    )
