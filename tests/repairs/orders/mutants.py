"""Each mutant breaks one rule of `tests.repairs.orders.model` in the code of peercron."""

from __future__ import annotations

from peercron.core.apply.alerts import unrepaired_flows as alerts
from peercron.core.apply.flows import unrepaired
from peercron.core.queries.flows import packed_flows
from peercron.core.queries.runs import lookups
from tests.repairs.mutants import Mutant
from tests.repairs.orders import scenes
from tests.repairs.orders.model import ONCE, STAYS_A_PROBLEM, STAYS_REPAIRABLE

MUTANTS = {
    "1: a later success ends the alert": Mutant(
        alerts.without_unrepaired, lambda real, state, over: over, STAYS_A_PROBLEM, scenes.a_later_order_succeeds
    ),
    "1: a later success makes up for the flow": Mutant(
        unrepaired._same_requests,
        lambda real, state, flow: [*state.unrepaired_flows.get(flow.job_uid, ())],
        STAYS_A_PROBLEM,
        scenes.a_later_order_succeeds,
    ),
    "2: successes push out the flow": Mutant(
        packed_flows.packed_unrepaired_flows, lambda real, *args: {}, STAYS_REPAIRABLE, scenes.many_later_orders_succeed
    ),
    "2: successes push out the run with its parts": Mutant(
        lookups.kept_runs,
        lambda real, state, job_uid: state.ended_runs.get(job_uid, ()),
        ONCE,
        scenes.many_later_orders_succeed,
    ),
}
