"""A later success does not make up for a run that had input of its own: params, a payload, or earlier results."""

import pytest

from peercron.core.commands.external_triggers import CallHook, EmitEvent
from peercron.core.commands.runs import DismissFlow, RunJob
from peercron.core.limits import RUNS_KEPT_PER_JOB
from peercron.core.model.incoming_payloads import Payload
from peercron.core.model.policies import Overlap
from peercron.core.model.runs import AttemptState, RunState
from peercron.core.model.triggers import EventTrigger, HookTrigger, ManualTrigger
from peercron.core.queries.flows.packed_flows import find_flow
from peercron.core.queries.flows.unfinished_flows import cause_of
from peercron.core.queries.runs.history_rows import row_of_entry
from peercron.node.history.slot_outcomes import Unfinished
from peercron.views.runs.flows import flow_view
from tests.core.apply.flows.test_unrepaired_flows import Shop
from tests.core.builders import cluster, done, entries_of, finished, job, only_run, put
from tests.views.listed_problems import end_attempts, findings, report_lines, troubles_of

NOT_MADE_UP = "; a later success does not make up for it"
TRIGGERS = {"hook": HookTrigger(), "event": EventTrigger("default", "order"), "hand": ManualTrigger()}


def after_orders(kind, *orders):
    """Return the first run's id, its line in the report, and the doctor's findings. Only the first order fails."""
    state, run_ids = cluster("a"), []
    put(state, trigger=TRIGGERS[kind])
    for order in orders:
        params = (("order", order),) if order else ()
        commands = {
            "hook": CallHook("default/job", payload=Payload((order.encode(),)) if order else None),
            "event": EmitEvent("default", "order", params),
            "hand": RunJob("default/job", params),
        }
        done(state, commands[kind], state.now_ms + 1)
        run_ids.append(only_run(state).id)
        end_attempts(state, lambda run: run.id == run_ids[0])
    (line,) = report_lines(state, troubles=troubles_of(state))
    return run_ids[0], line, [each.severity.value for each in findings(state, troubles=troubles_of(state))]


@pytest.mark.parametrize(("kind", "is_wrong"), [("hook", True), ("event", True), ("hand", False)])
def test_a_failed_order_stays_undone_after_another_one(kind, is_wrong):
    run_id, line, severities = after_orders(kind, "1", "2")
    assert (line.is_wrong, line.view["command"], severities) == (is_wrong, f"peercron run retry {run_id}", ["note"])
    assert line.why.endswith(NOT_MADE_UP)


@pytest.mark.parametrize("kind", TRIGGERS)
@pytest.mark.parametrize("orders", [("1", "2", "1"), ("", "2")])
def test_the_same_input_makes_up_for_a_run_and_so_does_any_if_it_had_none(kind, orders):
    _, line, _ = after_orders(kind, *orders)
    assert (line.is_wrong, line.why.endswith("a later slot succeeded")) == (False, True)


@pytest.mark.parametrize("kind", TRIGGERS)
def test_an_order_that_nothing_can_repair_is_named_but_fails_no_report(kind):
    run_id, line, _ = after_orders(kind, *map(str, range(RUNS_KEPT_PER_JOB + 2)))
    assert (line.is_wrong, line.view["command"]) == (False, f"peercron run show {run_id}")
    assert line.why.endswith(NOT_MADE_UP)


@pytest.mark.parametrize("result", ['{"order":1}', ""])
@pytest.mark.parametrize(("overlap", "state"), [(Overlap.QUEUE_ONE, "skipped"), (Overlap.REPLACE, "failed")])
def test_a_step_that_gives_way_leaves_its_results_undone(overlap, state, result):
    shop, flows = Shop(overlap=overlap), []
    for _ in range(3):
        flows.append(shop.do(CallHook("default/split")))
        shop.do(finished(only_run(shop.state, "split"), result=result))
    while shop.state.runs:
        run = next(iter(shop.state.runs.values()))
        shop.do(finished(run, AttemptState.CANCELLED if run.cancel_requested else AttemptState.SUCCEEDED))
    shop.order()
    uid = job(shop.state, "ship").uid
    entry = [each for each in entries_of(shop.state, uid) if each.outcome is not RunState.SUCCEEDED][-1]
    flow = next(each for each in flows if find_flow(shop.state, each).flow.slot_ms == entry.slot_ms)
    row = row_of_entry(shop.state, uid, "default/ship", entry, flow)
    (line,) = report_lines(shop.state, unfinished=[Unfinished(row, cause_of(entry.reason), 1, False, True)])
    assert (flow_view(shop.state, find_flow(shop.state, flow))["state"], line.is_wrong) == (state, False)
    assert line.why.endswith(NOT_MADE_UP) is bool(result)
    if result:
        assert line.view["command"] == f"peercron flow retry {flow}"
        shop.do(DismissFlow(flow))
