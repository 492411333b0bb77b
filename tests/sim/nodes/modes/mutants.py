"""Nodes with one rule of the modes broken on purpose. The checks must find a violation for each of these mutants."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager
from dataclasses import replace
from typing import Any
from unittest.mock import patch

from peercron.core import placement
from peercron.core.apply.coordination import shared_state as key
from peercron.core.apply.queues import queue_deliveries
from peercron.core.apply.queues.queue_deliveries import settle_item
from peercron.core.apply.runs import attempt_grants, placement_history
from peercron.core.apply.runs import colocations as colocation_moves
from peercron.core.apply.triggers import state_conditions as state_condition_triggers
from peercron.core.cluster_state import ClusterState
from peercron.core.limits import SLICE_ENTRIES_PER_RECORD_MAX
from peercron.core.model.jobs import Definition
from peercron.core.model.locks import has_room
from peercron.core.model.members import Member
from peercron.core.model.message_queues import Item, QueueIndex
from peercron.core.model.policies import Mode
from peercron.core.model.runs import AttemptState, Run
from peercron.core.placement import Choice, colocations, eligibility, shard_actions
from peercron.core.placement.modes import standby
from peercron.core.placement.shard_actions import ShardActions
from peercron.core.planner import colocations as colocation_plans
from peercron.core.queries import locks as line
from peercron.core.queries.attempts import retries
from peercron.core.queries.flows import next_steps as next_flow_steps
from peercron.core.queries.locks import lock_taken
from peercron.core.queries.pools.capacity import job_full, pool_full
from peercron.core.reconciler import assignments
from peercron.core.schedule import slice_mode
from peercron.node.coordination import client_leases
from peercron.node.slice_mode.journal import SliceJournal
from peercron.node.slice_mode.reporter import SliceReporter
from peercron.node.slice_mode.runner import SliceRunner
from tests.sim.nodes.modes import scenes
from tests.sim.nodes.mutants import Mutant, instead


def hurdles_without(hurdle: Callable[..., Any]) -> Callable[[], AbstractContextManager[object]]:
    return instead(attempt_grants, "HURDLES", tuple(each for each in attempt_grants.HURDLES if each is not hurdle))


def all_at_once(state: ClusterState, run: Run, definition: Definition, live: Sequence[Run]) -> ShardActions:
    """All contending nodes run the slot."""
    if any(shard.state.value == "queued" for shard in live):
        return ShardActions(start=shard_actions._queued(live))
    return contended(state, run, definition, live)


contended = shard_actions._contended


def opens_for_the_first(state: ClusterState, run: Run, definition: Definition, live: Sequence[Run]) -> ShardActions:
    """The barrier opens as soon as one shard is ready, and does not wait for the others."""
    if any(shard.live_attempt and shard.live_attempt.state is AttemptState.READY for shard in live):
        return ShardActions(open_barrier=True)
    return before_barrier(state, run, definition, live)


before_barrier = shard_actions._before_barrier


def goes_on_in_order(state: ClusterState, run: Run, definition: Definition, live: Sequence[Run]) -> ShardActions:
    """The next shard starts even after a failure."""
    return ShardActions() if len(shard_actions._queued(live)) < len(live) else ShardActions(start=(live[0],))


def asks_for_a_quorum(self: SliceRunner, now_ms: int) -> None:
    if self._reporter._can_report():
        fire(self, now_ms)
    else:  # otherwise its timer would spin
        self._settled_s = self._clock.monotonic() + 0.5


fire = SliceRunner._start_due


async def forgets_unheard(self: SliceReporter) -> None:
    """Results of slots that ran while the node was isolated are never reported."""
    for uid in self._journal.jobs() if not self._can_report() else ():
        for entry in self._journal.to_report(uid, SLICE_ENTRIES_PER_RECORD_MAX):
            self._journal.reported(uid, entry.slot_ms)
    await tell_all(self)


tell_all = SliceReporter._report_all


def writes_nothing(self: SliceJournal) -> None:
    """Started slots are not written to disk."""
    self._pending, self._must_rewrite = [], False


def fires_while_it_holds(state: ClusterState, namespace: str, key: str, before: dict[str, bool]) -> None:
    run_if_now_true(state, namespace, key, dict.fromkeys(before, False))


run_if_now_true = state_condition_triggers.run_if_now_true


def forgets_groups(self: QueueIndex, item: Item) -> bool:
    """Items of a group are delivered in any order."""
    stand_in_group(self, item)
    self.behind = 0
    return True


stand_in_group = QueueIndex._stand_in_group


def one_more(lock: Any, grants: Any, now_ms: int, *, shared: bool) -> bool:
    return has_room(replace(lock, permits=lock.permits + 1), grants, now_ms, shared=shared)


def ends_early(now_s: float, ttl_ms: int) -> int:
    return int(now_s * 1_000 + ttl_ms * 0.5)


def by_the_last(state: ClusterState, job: Any, run: Run, candidates: Any) -> Any:
    """Choose the last node in the order."""
    return Choice(standby.in_order(state, job.definition, candidates)[-1], "the last")


def any_node_in_an_outage(state: ClusterState, definition: Definition, run: Run) -> list[Member]:
    """A run does not wait for the move of all jobs."""
    return online_node(state, definition, run) or eligibility.eligible(state, definition)[:1]


online_node = colocations.online_node


@contextmanager
def no_run_holds_a_colocation() -> Iterator[None]:
    with (
        patch.object(colocation_moves, "run_that_holds", return_value=None),
        patch.object(colocation_plans, "run_that_holds", return_value=None),
    ):
        yield


def settles_all(state: ClusterState, token: int, reason: str, *, done: bool, delay_ms: int = 0) -> None:
    del done, delay_ms
    settle_item(state, token, reason, done=True)


#: Each comment in this table is a rule. The mutants that follow the comment break this rule.
MUTANTS: dict[str, Mutant] = {
    # In mode `turns`, each node gets its turn.
    "a node stays first after its turn": Mutant(
        instead(placement_history, "moved_back", lambda line, member_id: line), scenes.nodes_take_turns, "turns"
    ),
    # In mode `contend`, one node at a time runs the job.
    "contenders run together": Mutant(
        instead(shard_actions, "_contended", all_at_once), scenes.nodes_contend, "two at once"
    ),
    # shards with a common start wait for each other
    "shards do not wait for each other": Mutant(
        instead(assignments, "at_barrier", lambda state, run: False), scenes.one_shard_is_late, "barrier"
    ),
    "the first prepared shard starts all": Mutant(
        instead(shard_actions, "_before_barrier", opens_for_the_first), scenes.one_shard_is_late, "barrier"
    ),
    "one success is enough": Mutant(
        instead(shard_actions, "needed", lambda quorum, of: 1), scenes.the_first_shard_fails, "quorum"
    ),
    "an ordered run continues after a failure": Mutant(
        instead(shard_actions, "_in_order", goes_on_in_order), scenes.the_first_shard_of_an_order_fails, "order"
    ),
    # in mode slice, each slot runs once, also without a quorum; attempts do not overlap, and their results are reported
    "slices need a quorum": Mutant(
        instead(SliceRunner, "_start_due", asks_for_a_quorum), scenes.an_owner_of_slices_is_cut_off, "slice missing"
    ),
    "slices have no guard band": Mutant(
        instead(slice_mode, "SLICE_GUARD_MS", 0), scenes.slices_are_used_up_while_clocks_differ, "slices overlap"
    ),
    "started slots are not on disk": Mutant(
        instead(SliceJournal, "flush", writes_nothing), scenes.an_owner_restarts_before_it_reports, "ran"
    ),
    "slice results of isolated nodes are lost": Mutant(
        instead(SliceReporter, "_report_all", forgets_unheard), scenes.an_owner_of_slices_is_cut_off, "slice lost"
    ),
    # A condition must start its job only when it becomes true, not again while it stays true.
    "a condition triggers on every write": Mutant(
        instead(key, "run_if_now_true", fires_while_it_holds), scenes.a_condition_stays_true, "condition"
    ),
    # downstream jobs depend on the result of upstream jobs
    "failures count as success": Mutant(
        instead(next_flow_steps, "_unmet", lambda require, ends: ""), scenes.a_first_step_fails, "after"
    ),
    # Pools, jobs and locks must not exceed their limits, and leases must not end early.
    "pools have no limit": Mutant(hurdles_without(pool_full), scenes.three_jobs_share_a_pool, "pool"),
    "jobs have no limit": Mutant(hurdles_without(job_full), scenes.a_job_with_one_place_runs_twice, "per job"),
    "job locks are ignored": Mutant(hurdles_without(lock_taken), scenes.two_jobs_share_a_lock, "two at once"),
    "a lock has one holder too many": Mutant(
        instead(line, "has_room", one_more), scenes.a_lock_is_asked_for_late_in_its_lease, "lock"
    ),
    "leases end early": Mutant(
        instead(client_leases, "_end_ms", ends_early), scenes.a_lock_is_asked_for_late_in_its_lease, "lock"
    ),
    # While a run has retries left, a failed attempt must be repeated, but only after a pause.
    "retries have no pause": Mutant(
        instead(retries, "pause_after_failure_ms", lambda *_: 0), scenes.a_job_with_retries_fails, "backoff"
    ),
    "failures are not retried": Mutant(
        instead(retries, "may_retry", lambda *_: False), scenes.a_job_with_retries_fails, "given up"
    ),
    # an item is done when its run has succeeded, and groups keep their order
    "failed items count as done": Mutant(
        instead(queue_deliveries, "settle_item", settles_all), scenes.the_run_of_an_item_fails, "items"
    ),
    "groups have no order": Mutant(
        instead(QueueIndex, "_stand_in_group", forgets_groups), scenes.two_consumers_ask_for_one_group, "group order"
    ),
    # a standby job stays on its node while that node is healthy, and gets another node otherwise
    "standby jobs always move": Mutant(
        lambda: patch.dict(placement.MODES, {Mode.STANDBY: by_the_last}),
        scenes.all_standby_nodes_are_well,
        "no failback",
    ),
    # jobs that stay together never run on two nodes at once
    "one colocated job moves early": Mutant(
        instead(colocations, "online_node", any_node_in_an_outage),
        scenes.the_node_of_colocated_jobs_is_cut_off,
        "two hosts",
    ),
    "colocated jobs move while one of them runs": Mutant(
        no_run_holds_a_colocation,
        scenes.colocated_jobs_run_when_their_home_returns,
        "two hosts",
    ),
    # an unhealthy node gets no runs
    "unhealthy nodes get runs": Mutant(
        instead(eligibility, "health_problem", lambda *_: ""),
        scenes.the_service_of_the_active_node_breaks,
        "unhealthy node",
    ),
}
