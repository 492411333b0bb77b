"""Broken rules of rates, priorities, keys and parts. Each mutant is named after what it does wrong."""

from __future__ import annotations

import sys
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from functools import partial
from typing import Any
from unittest.mock import patch

from peercron.core.apply.pools.pool_queues import count_grant, count_start, store_rate
from peercron.core.cluster_state import ClusterState
from peercron.core.commands.runs import AttemptStarted
from peercron.core.model.message_queues import QueueIndex
from peercron.core.model.parts import with_part_result
from peercron.core.model.pools import Rate
from peercron.core.model.runs import Run
from peercron.core.placement.modes import queue
from peercron.core.planner.pools import PoolPlanner
from peercron.core.queries.flows import part_plans
from peercron.core.queries.flows.elements import params_with_element
from peercron.core.queries.locks import lock_of
from peercron.core.queries.pools.queues import new_rank, priority_of
from peercron.core.row_copies import replace
from peercron.execution.reconciler import reconciler
from tests.sim.nodes.control import scenes
from tests.sim.nodes.mutants import Broken, Mutant, instead


def everywhere(original: Callable[..., Any], mutant: Callable[..., Any]) -> Broken:
    """Return a function that replaces `original` in each module of peercron that has imported it."""

    @contextmanager
    def broken() -> Iterator[None]:
        with ExitStack() as patches:
            for name, module in list(sys.modules.items()):
                if name.startswith("peercron.") and vars(module).get(original.__name__) is original:
                    patches.enter_context(instead(module, original.__name__, mutant)())
            yield

    return broken


def counts_only_grants(state: ClusterState, run: Run) -> None:
    count_grant(state, run)
    count_start(state, run)


def forgets_starts(state: ClusterState, name: str, rate: Rate | None) -> None:
    state.pool_starts.pop(name, None)
    store_rate(state, name, rate)


def forgets_starts_as_leader(self: PoolPlanner, state: ClusterState, begin: Any = PoolPlanner.__init__) -> None:
    state.pool_starts.clear()
    begin(self, state)


def takes_first_free_position(results: tuple[str, ...], _: int, result: str) -> tuple[str, ...] | None:
    return with_part_result(results, results.index(""), result)


def continued_with(change: Callable[[part_plans.PartPlan], part_plans.PartPlan]) -> Broken:
    continued = part_plans._continued
    return instead(part_plans, "_continued", lambda state, before: change(continued(state, before)))


RATE, ORDER, KEY, IDLE = "rate exceeded", "passed in its pool", "key held twice", "waits for nothing"
RANKS, SITES, FLOW = scenes.runs_of_all_ranks_wait, scenes.two_sites_are_deployed, scenes.a_failed_part_is_retried

MUTANTS = {
    "counts only grants": Mutant(
        everywhere(count_grant, counts_only_grants), scenes.a_node_stalls_for_several_periods, RATE
    ),
    "takes an announced start for a real one": Mutant(
        instead(reconciler, "AttemptStarted", partial(AttemptStarted, is_running=True)),
        scenes.a_node_stalls_after_it_has_announced_a_start,
        RATE,
    ),
    "gives a new leader a new allowance": Mutant(
        instead(PoolPlanner, "__init__", forgets_starts_as_leader), scenes.the_leader_dies_within_a_period, RATE
    ),
    "gives a resized pool a new allowance": Mutant(
        everywhere(store_rate, forgets_starts), scenes.a_pool_is_resized_within_a_period, RATE
    ),
    "has no timer for a rate": Mutant(instead(PoolPlanner, "_schedule", lambda *_: None), scenes.a_backlog, IDLE),
    "ignores priorities": Mutant(everywhere(priority_of, lambda *_: 0), RANKS, ORDER),
    "ranks repairs like other runs": Mutant(everywhere(new_rank, lambda *given, **_: new_rank(*given)), RANKS, ORDER),
    "ignores the priority of an item": Mutant(
        everywhere(priority_of, lambda state, run: priority_of(state, replace(run, delivery=0))),
        scenes.an_urgent_item_waits_with_runs_of_another_job,
        ORDER,
    ),
    "takes items for a full pool": Mutant(
        instead(queue, "pool_room", lambda *_: 100), scenes.an_urgent_item_comes_last, "items hoarded"
    ),
    "gives each job its own keys": Mutant(
        everywhere(lock_of, lambda state, job, run: (key := lock_of(state, job, run)) and key + job.uid), SITES, KEY
    ),
    "has one lock for all values": Mutant(everywhere(lock_of, lambda _, job, __: job.definition.lock), SITES, IDLE),
    "ignores groups": Mutant(
        lambda: patch.multiple(QueueIndex, _stand_in_group=lambda *_: True, _leave_group=lambda *_: True),
        scenes.a_group_has_several_items,
        KEY,
    ),
    "gives all parts the first element": Mutant(
        everywhere(params_with_element, lambda state, run: params_with_element(state, replace(run, shard=0))),
        FLOW,
        "wrong element",
    ),
    "lists results as they come": Mutant(
        everywhere(with_part_result, takes_first_free_position), FLOW, "wrong results"
    ),
    "repeats all parts": Mutant(continued_with(lambda plan: plan._replace(done=())), FLOW, "element repeated"),
    "forgets the results from before a retry": Mutant(
        continued_with(lambda plan: plan._replace(part_results=("",) * len(plan.elements))), FLOW, "wrong results"
    ),
}
