"""Unrepaired flows: which ones are kept, their limits, their alerts, and their dismissal."""

from __future__ import annotations

import json

import pytest

from peercron.alerts.details import Context, details_of
from peercron.core.apply import apply
from peercron.core.apply.alerts import unrepaired_flows as alerts
from peercron.core.apply.feature_level import raise_level
from peercron.core.apply.flows import joins, results, retry_and_cancel, unrepaired
from peercron.core.apply.triggers import incoming_payloads
from peercron.core.commands.alerts import SetChannel
from peercron.core.commands.external_triggers import CallHook, EmitEvent
from peercron.core.commands.jobs import ApplyJobs, DeleteJob
from peercron.core.commands.rewinds import RewindTime
from peercron.core.commands.runs import Backfill, CancelFlow, CancelRun, DismissFlow, RetryFlow, RunJob
from peercron.core.commands.snapshot_restore import RecordSuccesses
from peercron.core.limits import FLOWS_KEPT_PER_JOB, RUNS_KEPT_PER_JOB, UNREPAIRED_RUNS_PER_STEP_MAX
from peercron.core.model.alerts import ChannelKind, ProblemKind
from peercron.core.model.flows import Step
from peercron.core.model.incoming_payloads import Payload
from peercron.core.model.policies import Notify, Overlap, Require
from peercron.core.model.repairs import Success
from peercron.core.model.runs import AttemptState
from peercron.core.model.triggers import EventTrigger, HookTrigger, ManualTrigger
from peercron.core.queries.flows.packed_flows import find_flow
from peercron.core.queries.flows.step_results import earlier_results
from peercron.core.queries.runs.lookups import find_run
from peercron.core.reasons import code_of, words
from peercron.core.row_copies import replace
from peercron.formats.wire.snapshot import blocks, freeze, read_snapshot
from peercron.previews.job_files.revert_preview import deletion
from peercron.views.problems.advice import advice_for, repair_of_alert
from peercron.views.problems.problem_list import Past, list_problems
from peercron.views.runs.flows import flow_view
from tests.core.apply.flows.part_cluster import SLOT, PartCluster, converted
from tests.core.builders import (
    NOW,
    SECOND,
    cluster,
    definition,
    done,
    drop_unrepaired_flows,
    finished,
    fired,
    job,
    only_run,
    place,
    put,
)
from tests.core.invariants import violations

FAILED = AttemptState.FAILED
SHIP = {"trigger": ManualTrigger(), "after": ("default/split",), "overlap": Overlap.QUEUE_ALL}


class Shop:
    """A webhook begins the flow split -> ship."""

    def __init__(self, **ship) -> None:
        self.state = cluster("n1")
        put(self.state, "split", trigger=HookTrigger(), overlap=Overlap.ALLOW)
        put(self.state, "ship", **SHIP | ship)

    def do(self, command):
        value = done(self.state, command, self.state.now_ms + 1).value
        place(self.state)
        assert not violations(self.state)
        return value

    def complaint(self, command) -> str:
        return words(apply(self.state, command, self.state.now_ms).detail)

    def ends(self, name: str, outcome=AttemptState.SUCCEEDED) -> None:
        self.do(finished(next(run for run in self.state.runs.values() if run.job_key == f"default/{name}"), outcome))

    def order(self, fails: str = "", command=None) -> str:
        flow = self.do(command or CallHook("default/split", payload=Payload((b"order",))))
        self.finish(fails)
        return flow

    def finish(self, fails: str = "") -> None:
        while self.state.runs:
            name = next(iter(self.state.runs.values())).job_key.partition("/")[2]
            self.ends(name, FAILED if name == fails else AttemptState.SUCCEEDED)

    def kept(self) -> list[str]:
        return [row.flow_id for rows in self.state.unrepaired_flows.values() for row in rows.values()]

    def alerts(self) -> set[str]:
        return {name.replace("default/", "") for name in self.state.problems if "flapping" not in name}

    def repairs(self) -> dict[str, str]:
        state = self.state
        shown = [each for each in list_problems(state, Past(), state.now_ms) if each is not None and each.is_shown]
        advice = {each.kind: advice_for(state, each, 0).repair for each in shown if each.kind != "flapping"}
        return {kind: repair.command if repair is not None else "" for kind, repair in advice.items()}


@pytest.fixture
def limit_of_three(monkeypatch):
    for module in (unrepaired, alerts):
        monkeypatch.setattr(module, "UNREPAIRED_FLOWS_PER_JOB_MAX", 3)


def test_the_alerts_end_with_the_last_repair_in_any_order():
    shop = Shop()
    flows = [shop.order("ship") for _ in range(3)]
    shop.order()
    for flow in (flows[2], flows[0], flows[1]):
        assert shop.alerts() == {"failed ship", "flow split"}
        shop.do(RetryFlow(flow))
        shop.finish()
    assert (shop.alerts(), shop.kept(), shop.state.unrepaired_runs) == (set(), [], {})


def test_a_failed_repetition_is_over_when_a_retry_finds_the_earlier_success():
    shop = Shop()
    flow = shop.order("ship")
    shop.do(RetryFlow(flow, "default/split"))
    shop.finish("split")
    assert "failed split" in shop.alerts()
    shop.do(RetryFlow(flow))
    assert [run.job_key for run in shop.state.runs.values()] == ["default/ship"]
    assert "failed split" not in shop.alerts()


def test_the_end_of_a_slots_first_flow_does_not_hide_a_failed_repetition():
    shop = Shop()
    put(shop.state, "split", overlap=Overlap.ALLOW)
    fired(shop.state, slot := NOW + SECOND, name="split")
    shop.ends("split")
    shop.do(Backfill("default/split", (slot,), force=True, at_once=2))
    shop.ends("split", FAILED)
    shop.ends("ship")
    assert (shop.state.runs, shop.alerts()) == ({}, {"failed split"})


def test_a_step_that_overlap_has_skipped_stays_a_problem():
    shop = Shop(overlap=Overlap.FORBID, is_forbid_explicit=True)
    flows = [shop.do(CallHook("default/split")) for _ in range(3)]
    for _ in flows:
        shop.ends("split")
    shop.finish()
    shop.order()
    assert (shop.alerts(), shop.repairs()) == ({"unfinished split"}, {"unfinished": "peercron flow retry split --all"})
    shop.do(DismissFlow(flows[2]))
    assert shop.repairs() == {"unfinished": f"peercron flow retry {flows[1]}"}
    shop.do(RetryFlow(flows[1]))
    assert shop.repairs() == {"unfinished": ""}
    shop.finish()
    assert (shop.alerts(), shop.repairs()) == (set(), {})


@pytest.mark.parametrize("overlap", [Overlap.QUEUE_ONE, Overlap.REPLACE])
def test_a_flow_whose_work_a_later_one_does_is_not_kept(overlap):
    shop = Shop(overlap=overlap)
    for _ in range(3):
        shop.do(CallHook("default/split"))
        shop.ends("split")
    while shop.state.runs:
        run = next(iter(shop.state.runs.values()))
        shop.do(finished(run, AttemptState.CANCELLED if run.cancel_requested else AttemptState.SUCCEEDED))
    assert shop.kept() == []


def test_a_cancelled_flow_is_not_kept():
    shop = Shop()
    shop.do(CancelFlow(shop.do(CallHook("default/split"))))
    shop.ends("split", AttemptState.CANCELLED)
    assert shop.kept() == []


def test_only_a_request_with_the_same_params_makes_up_for_a_failed_one():
    shop = Shop()
    shop.order("ship", RunJob("default/split"))
    first = shop.order("ship", RunJob("default/split", (("order", "1"),)))
    shop.order("", RunJob("default/split", (("order", "2"),)))
    assert shop.kept() == [first]
    shop.order("", RunJob("default/split", (("order", "1"),)))
    assert (shop.kept(), shop.repairs()) == ([], {})


def test_the_limit_is_a_problem_until_there_is_room(limit_of_three):
    shop = Shop()
    flows = [shop.order("ship") for _ in range(3)]
    assert code_of(shop.state.problems["flow_limit default/split"].reason) == "flow_limit"
    assert shop.repairs()["flow_limit"] == "peercron flow retry split --all"
    shop.do(DismissFlow(flows[0]))
    assert "flow_limit split" not in shop.alerts()


def test_dropped_flows_are_counted_and_stay_a_problem_until_they_are_dismissed(limit_of_three):
    shop = Shop()
    flows = [shop.order("ship") for _ in range(5)]
    assert shop.kept() == flows[2:]
    for flow in flows[2:]:
        shop.do(RetryFlow(flow))
        shop.finish()
    for _ in range(FLOWS_KEPT_PER_JOB):
        shop.order()
    assert words(shop.state.problems["flow_limit default/split"].reason).startswith("2 flows were dropped")
    assert [*shop.repairs()] == ["flow_limit"]
    assert repair_of_alert(shop.state, ProblemKind.FLOW_LIMIT, "default/split", shop.state.now_ms).note.endswith(
        f"peercron flow dismiss {flows[1]}"
    )
    shop.do(DismissFlow(flows[1]))
    assert shop.alerts() == set()


def test_the_job_with_the_most_bytes_drops_a_flow(monkeypatch):
    shop = Shop()
    flows = [shop.order("ship") for _ in range(3)]
    monkeypatch.setattr(unrepaired, "UNREPAIRED_FLOWS_BYTES", sum(shop.state.unrepaired_weights.values()))
    put(shop.state, "other", trigger=HookTrigger(), now_ms=shop.state.now_ms)
    put(shop.state, "step", trigger=ManualTrigger(), after=("default/other",), now_ms=shop.state.now_ms)
    other = shop.order("step", CallHook("default/other"))
    assert flows[0] not in shop.kept()
    assert other in shop.kept()
    assert {"flow_limit split", "flow_limit other"} & shop.alerts() == {"flow_limit split"}


def test_a_step_keeps_few_runs_however_often_it_is_retried():
    shop = Shop()
    flow = shop.order("ship")
    for _ in range(UNREPAIRED_RUNS_PER_STEP_MAX + 2):
        shop.do(RetryFlow(flow))
        shop.finish("ship")
    assert [*map(len, shop.state.unrepaired_runs.values())] == [UNREPAIRED_RUNS_PER_STEP_MAX]


def test_the_weight_of_a_live_flow_follows_each_run_that_it_keeps_or_drops():
    shop = Shop()
    put(shop.state, "bill", **SHIP)
    flow = shop.do(CallHook("default/split"))
    shop.ends("split")
    for _ in range(UNREPAIRED_RUNS_PER_STEP_MAX + 2):  # "bill" keeps the flow live
        shop.ends("ship", FAILED)
        row = shop.state.unrepaired_flows[job(shop.state, "split").uid][flow]
        kept = shop.state.unrepaired_runs[job(shop.state, "ship").uid].values()
        assert row.weight == unrepaired.ROW_BYTES + unrepaired.ID_BYTES * (1 + len(kept)) + sum(map(len, kept))
        shop.do(RetryFlow(flow, "default/ship"))


def test_retries_leave_room_for_new_flows(monkeypatch):
    monkeypatch.setattr(retry_and_cancel, "QUEUED_SLOTS_MAX", 2)
    shop = Shop()
    flows = [shop.order("ship") for _ in range(3)]
    for flow in flows[:2]:
        shop.do(RetryFlow(flow))
    assert "2 flows of split are being repaired" in shop.complaint(RetryFlow(flows[2]))


def test_later_webhooks_push_out_the_payload_of_a_failure_last(monkeypatch):
    shop = Shop()
    flow = shop.order("split")
    monkeypatch.setattr(incoming_payloads, "PAYLOADS_BYTES_MAX", 3 * shop.state.payload_weight)
    for _ in range(RUNS_KEPT_PER_JOB + 1):
        shop.order()
    assert shop.alerts() == {"failed split"}
    shop.do(RetryFlow(flow))
    assert shop.state.payloads[only_run(shop.state, "split").id].parts == (b"order",)
    shop.finish()
    assert flow not in shop.state.payloads


def test_a_flow_whose_payload_is_gone_is_not_retried_without_it():
    shop = Shop()
    flow = shop.order("split")
    shop.state.payload_weight -= shop.state.payloads.pop(flow).weight
    assert "payload" in shop.complaint(RetryFlow(flow))
    assert shop.repairs() == {"failed": f"peercron flow show {flow}"}


def test_only_an_ended_flow_with_undone_steps_is_dismissed():
    shop = Shop()
    assert "nothing to dismiss" in shop.complaint(DismissFlow(shop.order()))
    assert "still running" in shop.complaint(DismissFlow(shop.do(CallHook("default/split"))))
    assert "there is no flow" in shop.complaint(DismissFlow("x/1"))


def test_the_flows_of_a_deleted_step_wait_for_their_dismissal_and_go_with_their_first_job(limit_of_three):
    shop = Shop()
    flows = [shop.order("ship") for _ in range(3)]
    shop.do(DeleteJob("default/ship"))
    assert shop.repairs()["unfinished"] == f"peercron flow show {flows[2]}"
    assert flow_view(shop.state, find_flow(shop.state, flows[0]))["unrepaired"]
    shop.do(DismissFlow(flows[0]))
    assert (shop.kept(), shop.alerts()) == (flows[1:], set())
    shop.do(DeleteJob("default/split"))
    assert (shop.kept(), shop.state.unrepaired_runs) == ([], {})


def test_a_job_that_returns_has_its_unrepaired_flows():
    shop = Shop()
    jobs = (
        definition("split", trigger=HookTrigger(), owner="shop", overlap=Overlap.ALLOW),
        definition("ship", owner="shop", **SHIP),
    )
    shop.do(ApplyJobs(jobs, is_file=True))
    flow = shop.order("ship")
    for name in ("ship", "split"):
        shop.do(DeleteJob(f"default/{name}"))
    assert (find_flow(shop.state, flow), shop.repairs()) == (None, {})
    shop.do(ApplyJobs(jobs, is_file=True))
    assert shop.repairs() == {"failed": f"peercron flow retry {flow}"}


def test_they_outlast_a_snapshot_and_follow_a_rewind():
    shop = Shop()
    shop.state.now_ms += 3_600 * SECOND
    flow = shop.order("ship")
    for _ in range(FLOWS_KEPT_PER_JOB):
        shop.order()
    assert read_snapshot(blocks(freeze(shop.state))) == shop.state
    done(shop.state, RewindTime(shop.state.now_ms, NOW), NOW)
    known = find_flow(shop.state, flow)
    assert (known.flow.ended_ms, find_run(shop.state, known.steps["default/ship"].run_id).finished_ms) == (NOW, NOW)


def test_at_level_6_nothing_is_kept_and_a_retry_after_the_upgrade_is():
    shop = Shop()
    shop.state.level = 6
    flow = shop.order("ship")
    assert shop.kept() == []
    shop.state.level = 7
    shop.do(RetryFlow(flow))
    shop.finish("ship")
    assert shop.kept() == [flow]


def later_slots(parts: PartCluster, count: int, failing: str = "") -> None:
    for _ in range(count):
        slot = parts.state.now_ms // SECOND * SECOND + SECOND
        fired(parts.state, slot, name="list")
        parts.lists(["a"])
        parts.converts(failing)
        if not failing:
            parts.publishes()


@pytest.mark.parametrize("is_backfill", [False, True])
def test_successes_do_not_push_out_the_failed_flow_of_a_slot(is_backfill):
    parts = PartCluster()
    parts.lists(["a", "b"])
    parts.converts("b")
    later_slots(parts, FLOWS_KEPT_PER_JOB + 1)
    backfill = Backfill("default/list", (SLOT,), judged_index=parts.state.index)
    parts.do(backfill if is_backfill else RetryFlow(parts.flow))
    assert (parts.converts(), parts.publishes()) == (["b"], converted("a", "b"))
    assert not parts.state.unrepaired_flows


def test_a_job_keeps_fewer_flows_of_slots_and_has_no_further_problem():
    parts = PartCluster()
    parts.lists(["a"])
    parts.converts("a")
    later_slots(parts, FLOWS_KEPT_PER_JOB + 1, "a")
    assert [*map(len, parts.state.unrepaired_flows.values())] == [FLOWS_KEPT_PER_JOB]
    assert "flow_limit default/list" not in parts.state.problems


def test_a_failed_step_that_a_repair_makes_needless_has_no_problem():
    shop = Shop()
    put(shop.state, "refund", **SHIP | {"after": ("default/ship",), "require": Require.ANY_FAILED})
    flow = shop.do(CallHook("default/split"))
    for name, outcome in (("split", AttemptState.SUCCEEDED), ("ship", FAILED), ("refund", FAILED)):
        shop.ends(name, outcome)
    shop.do(RetryFlow(flow))
    shop.finish()
    assert (shop.alerts(), shop.repairs()) == (set(), {})


def test_an_event_that_overlap_skips_keeps_its_params_for_a_repair():
    shop = Shop()
    put(shop.state, "split", trigger=EventTrigger("default", "order"), is_forbid_explicit=True)
    for order in "12":
        shop.do(EmitEvent("default", "order", (("order", order),)))
    shop.finish()
    shop.order(command=EmitEvent("default", "order", (("order", "3"),)))
    (flow,) = shop.kept()
    assert shop.repairs() == {"unfinished": f"peercron flow retry {flow}"}
    shop.do(RetryFlow(flow))
    assert only_run(shop.state, "split").params == (("order", "2"),)
    shop.finish()
    assert (shop.alerts(), shop.kept()) == (set(), [])


def test_the_step_that_replaces_a_deleted_one_runs_in_the_repair():
    shop = Shop()
    flow = shop.order("ship")
    shop.do(DeleteJob("default/ship"))
    put(shop.state, "send", now_ms=shop.state.now_ms, **SHIP)
    assert shop.repairs() == {"unfinished": f"peercron flow retry {flow}"}
    shop.do(RetryFlow(flow))
    assert only_run(shop.state, "send").flow == flow
    shop.finish()
    assert (shop.repairs(), shop.kept()) == ({}, [])


def test_a_flow_with_a_cancelled_run_is_kept_but_not_retried_with_all_others():
    shop = Shop()
    flows = []
    for _ in range(2):
        flows.append(shop.do(CallHook("default/split")))
        shop.ends("split")
        shop.do(CancelRun(only_run(shop.state, "ship").id))
        shop.ends("ship", AttemptState.CANCELLED)
    assert shop.kept() == flows
    assert [flow_view(shop.state, find_flow(shop.state, flow))["unrepaired"] for flow in flows] == [False, False]


@pytest.mark.parametrize("failing", ["ship", "pay"])
def test_a_join_keeps_the_slot_that_a_repair_needs(failing, monkeypatch):
    monkeypatch.setattr(joins, "NIGHTS_KEPT_PER_JOB", 2)
    shop = Shop()
    put(shop.state, "pay", trigger=HookTrigger())
    put(shop.state, "ship", **SHIP | {"after": ("default/split", "default/pay")})
    for fails in (failing, "", "", ""):
        shop.do(CallHook("default/split"))
        shop.do(finished(only_run(shop.state, "split"), result=json.dumps({"fails": fails})))
        shop.order(fails, CallHook("default/pay"))
    (flow,) = shop.kept()
    shop.do(RetryFlow(flow))
    if failing == "pay":
        shop.ends("pay")
    found = earlier_results(shop.state, only_run(shop.state, "ship")).found
    assert json.loads(found["default/split"]) == {"fails": failing}


def test_a_waiting_alert_names_a_flow_that_is_still_unrepaired_and_counts_them():
    shop = Shop(notify=Notify(("ops",)))
    shop.do(SetChannel("ops", ChannelKind.COMMAND, "true"))
    flows = [shop.order("ship") for _ in range(3)]
    shop.do(RetryFlow(flows[0]))
    shop.finish()
    (notice,) = shop.state.notices["ops"].values()
    details = details_of(shop.state, Context(), notice, "UTC")
    assert "2 flows wait for a repair" in details.facts
    assert find_flow(shop.state, flows[2]).steps["default/ship"].run_id in " ".join(details.closing)


def test_no_step_is_offered_without_the_results_of_its_dropped_flow():
    shop = Shop()
    flow = shop.order("ship")
    assert "gives up 1 unrepaired flow" in str(deletion(shop.state, job(shop.state, "split"))["notes"])
    drop_unrepaired_flows(shop.state)
    shop.state.ended_flows.clear()
    assert (find_flow(shop.state, flow), shop.repairs()["failed"].split()[1:3]) == (None, ["run", "show"])


def test_the_upgrade_keeps_the_flows_that_are_still_unrepaired():
    shop = Shop()
    shop.state.level = 6
    repaired, failed = shop.order("ship"), shop.order("ship")
    shop.do(RetryFlow(repaired))
    shop.finish()
    for fails in ("ship", ""):
        shop.order(fails, RunJob("default/split", (("order", "1"),)))
    assert not shop.state.unrepaired_flows
    raise_level(shop.state)
    assert not violations(shop.state)
    assert (shop.kept(), shop.repairs()) == ([failed], {"failed": f"peercron flow retry {failed}"})


def test_a_repair_of_parts_that_a_restore_has_lost_is_not_repeated():
    parts = PartCluster()
    parts.lists(["a", "b"])
    parts.converts("b")
    parts.state.lost_through_ms = parts.state.now_ms + 1
    uids = [job(parts.state, name).uid for name in ("convert", "publish")]
    parts.do(RecordSuccesses(tuple(Success(f"{uid}/e900", SLOT) for uid in uids)))
    parts.do(RetryFlow(parts.flow))
    assert (parts.state.runs, parts.state.unrepaired_flows) == ({}, {})


def test_values_that_are_no_objects_take_no_room_from_objects(monkeypatch):
    monkeypatch.setattr(results, "RESULTS_PER_FLOW_BYTES_MAX", 20)
    shop = Shop()
    flow = shop.do(CallHook("default/split"))
    shop.state.flow_steps[flow]["default/text"] = Step("9/e1", result=json.dumps("x" * 15))
    shop.state.flows[flow] = replace(shop.state.flows[flow], results_length=17)
    assert results.has_room_for_result(shop.state, flow, "default/split", '{"rows":5}')
    assert not results.has_room_for_result(shop.state, flow, "default/split", "[1,2,3]")


def test_the_deletion_of_its_step_ends_the_problem_of_a_flow_by_hand(limit_of_three):
    shop = Shop()
    for order in "123":
        shop.order("ship", RunJob("default/split", (("order", order),)))
    shop.do(DeleteJob("default/ship"))
    assert [*shop.repairs()] == ["flow_limit"]
    repair = repair_of_alert(shop.state, ProblemKind.FLOW_LIMIT, "default/split", shop.state.now_ms)
    assert repair.note.endswith("peercron flow dismiss split --all")
