"""The end of a run or a flow: which problems open and close, and whether the channels get an all-clear."""

from __future__ import annotations

from copy import deepcopy

import pytest

from peercron.core.apply.alerts import problems
from peercron.core.apply.restores.snapshot_restore import adopt
from peercron.core.commands.alerts import BeginMessage, SetChannel
from peercron.core.commands.external_triggers import CallHook
from peercron.core.commands.jobs import PauseJob
from peercron.core.commands.members import ExpireSession
from peercron.core.commands.message_queues import PurgeQueue, PutItem, TakeItem
from peercron.core.commands.runs import Backfill, CancelFlow, RetryFlow, RunJob
from peercron.core.model.alerts import ChannelKind, NoticeKind
from peercron.core.model.policies import Concurrency, Expect, FlowPolicy, Notify, Overlap
from peercron.core.model.runs import AttemptState
from peercron.core.model.triggers import HookTrigger, ManualTrigger
from peercron.core.queries.alerts import recipients as alert_recipients
from tests.core.apply.alerts.watched_cluster import FAILED, MINUTE, OPS, SUCCEEDED, WatchedCluster
from tests.core.builders import HOUR, NOW, SECOND, job

DAY = 24 * HOUR
THIRD = Notify(("ops",), after=3)


@pytest.fixture
def shop() -> WatchedCluster:
    return WatchedCluster()


def with_flow(shop: WatchedCluster, first: Notify = OPS, step: Notify = OPS, **keys) -> None:
    shop.put(notify=first, **keys)
    shop.put("load", trigger=ManualTrigger(), after=("default/job",), notify=step)


def run_flow(shop: WatchedCluster, outcome: AttemptState) -> str:
    """Run the next flow, whose second step has this outcome. Return the id of the flow."""
    flow_id = shop.slot()
    shop.end(outcome, "load")
    shop.look()
    return flow_id


@pytest.mark.parametrize(
    ("outcome", "told", "why"),
    [
        (AttemptState.TIMED_OUT, ["opened failed job", "ended long job"], "timed out; still open: failed"),
        (AttemptState.CANCELLED, ["ended long job"], "was cancelled"),
        (SUCCEEDED, ["recovered long job"], "succeeded"),
    ],
)
def test_a_long_run_is_well_again_only_if_it_succeeds(shop, outcome, told, why) -> None:
    shop.put(every_ms=HOUR, expect=Expect(end_ms=MINUTE))
    shop.wait(1, HOUR)
    shop.wait(2)
    assert shop.told() == ["opened long job"]
    run_id = shop.end(outcome)
    shop.look()
    assert (shop.told(), shop.why[-1]) == (told, f"run {run_id} {why}")
    assert ("is well" in shop.message.title) is (outcome is SUCCEEDED)


@pytest.mark.parametrize("why", ["the job was paused", "the job was edited"])
def test_a_pause_or_an_edit_is_no_all_clear(shop, why) -> None:
    shop.put(trigger=ManualTrigger(), expect=Expect(success_ms=MINUTE))
    shop.wait(2)
    shop.do(PauseJob("default/job")) if "paused" in why else shop.put(trigger=ManualTrigger())
    shop.look()
    assert (shop.told(), shop.why[-1]) == (["opened no_success job", "ended no_success job"], why)


def test_the_start_of_a_late_run_is_no_all_clear(shop) -> None:
    shop.put(every_ms=HOUR, nodes=("gone",), expect=Expect(start_ms=MINUTE))
    shop.wait(1, HOUR)
    shop.wait(2)
    shop.put(every_ms=HOUR, expect=Expect(start_ms=MINUTE))
    shop.look()
    assert (shop.told(), shop.why[-1]) == (
        ["opened late job", "ended late job"],
        f"run {shop.running()[0].id} has started",
    )


@pytest.mark.parametrize("level", [3, 4])
def test_the_retry_of_an_old_slot_leaves_the_failure_of_the_newest_open(shop, level) -> None:
    shop.put()
    shop.state.level = level
    monday, tuesday = shop.slot(FAILED), shop.slot(FAILED)
    shop.state.level = 4
    shop.do(RunJob("default/job", again=monday))
    shop.end()
    assert (shop.told(), shop.open()) == (["opened failed job"], ["failed job"])
    shop.do(RunJob("default/job", again=tuesday))
    shop.end()
    assert shop.told() == ["recovered failed job"]


def test_a_backfill_that_succeeds_ends_the_lack_of_a_success_without_an_all_clear(shop) -> None:
    shop.put(expect=Expect(success_ms=2 * MINUTE))
    for _ in range(3):
        shop.slot(AttemptState.CANCELLED)
    shop.do(Backfill("default/job", (NOW - MINUTE,)))
    shop.end()
    assert shop.told() == ["opened no_success job", "ended no_success job"]
    assert shop.why[-1].endswith("succeeded, but not for the newest slot")


def test_a_waiting_all_clear_is_revoked_by_a_problem_that_is_not_told_yet(shop) -> None:
    shop.put(notify=THIRD)
    for outcome in (FAILED, FAILED, FAILED, SUCCEEDED, FAILED):
        shop.slot(outcome)
    shop.do(BeginMessage("ops", 10_000))
    assert (shop.told(), shop.why[-1][-18:]) == (["opened failed job", "ended failed job"], "still open: failed")


def test_a_cancelled_flow_does_not_end_the_problem_of_a_failed_one(shop) -> None:
    with_flow(shop, step=Notify())
    run_flow(shop, FAILED)
    shop.do(CancelFlow(shop.slot()))
    shop.end(AttemptState.CANCELLED, "load")
    assert shop.told() == ["opened flow job"]
    assert "at step load" in shop.message.title
    run_flow(shop, SUCCEEDED)
    assert shop.told() == ["recovered flow job"]


def test_a_failed_step_and_its_flow_are_one_incident(shop) -> None:
    with_flow(shop)
    shop.put("mail", trigger=ManualTrigger(), after=("default/load",))
    flow_id = run_flow(shop, FAILED)
    assert shop.told() == ["opened failed load"]
    shop.do(RetryFlow(flow_id))
    shop.end(SUCCEEDED, "load")
    shop.look()
    shop.end(SUCCEEDED, "mail")
    assert (shop.told(), shop.open()) == (["recovered failed load"], [])


def test_a_flow_that_was_told_first_covers_its_step(shop) -> None:
    with_flow(shop, step=THIRD)
    for _ in range(4):
        run_flow(shop, FAILED)
    assert shop.told() == ["opened flow job"]


def test_the_flow_and_the_step_each_reach_their_own_channel(shop) -> None:
    shop.do(SetChannel("chat", ChannelKind.SLACK, "https://example.org"))
    with_flow(shop, first=Notify(("ops", "chat")))
    run_flow(shop, FAILED)
    assert (shop.told(), shop.told("chat")) == (["opened failed load"], ["opened flow job"])


def test_a_flow_is_told_if_its_step_is_repaired_alone(shop) -> None:
    with_flow(shop)
    run_flow(shop, FAILED)
    shop.do(RunJob("default/load", alone=True))
    shop.end(SUCCEEDED, "load")
    shop.look()
    assert shop.told() == ["opened failed load", "recovered failed load", "opened flow job"]


def test_a_failed_first_run_is_one_problem(shop) -> None:
    with_flow(shop)
    shop.slot(FAILED)
    assert (shop.told(), shop.open()) == (["opened failed job"], ["failed job"])


def test_after_holds_for_failed_flows(shop) -> None:
    with_flow(shop, first=THIRD, step=Notify())
    told = [(run_flow(shop, FAILED), shop.told())[1] for _ in range(3)]
    assert told == [[], [], ["opened flow job"]]


def test_after_holds_for_missed_slots(shop) -> None:
    shop.put(notify=THIRD)
    shop.wait(1, 3 * MINUTE)
    assert (shop.told(), shop.open()) == ([], ["missed job"])
    shop.wait(1, 2 * MINUTE)
    assert shop.told() == ["opened missed job"]


@pytest.mark.parametrize(
    ("keys", "kind"),
    [({"expect": Expect(end_ms=20 * SECOND)}, "long"), ({"flow": FlowPolicy(None, 20 * SECOND)}, "flow_late")],
)
def test_after_counts_the_runs_in_a_row_that_break_a_limit(shop, keys, kind) -> None:
    shop.put(notify=THIRD, **keys)
    told = []
    for seconds in (30, 30, 5, 30, 30, 30):
        shop.wait(1, MINUTE - (shop.now_ms - NOW) % MINUTE)
        shop.wait(1, seconds * SECOND)
        told.append(shop.told())
        shop.end()
    assert told == [[]] * 5 + [[f"opened {kind} job"]]


@pytest.mark.parametrize(
    ("keys", "kind"),
    [
        ({"expect": Expect(end_ms=HOUR)}, "long"),
        ({"expect": Expect(start_ms=HOUR), "nodes": ("gone",)}, "late"),
        ({"expect": Expect(success_ms=HOUR)}, "no_success"),
        ({"flow": FlowPolicy(None, HOUR)}, "flow_late"),
    ],
)
def test_after_and_remind_hold_for_a_single_run_that_breaks_a_limit_for_good(shop, keys, kind) -> None:
    shop.put(trigger=ManualTrigger(), notify=Notify(("ops",), after=3, remind_ms=HOUR), **keys)
    shop.do(RunJob("default/job"))
    shop.wait(5, HOUR // 2)
    assert (shop.told(), shop.open()) == ([], [f"{kind} job"])
    shop.wait(3, HOUR // 2)
    assert shop.told() == [f"opened {kind} job", f"reminder {kind} job"]


def test_a_job_that_fails_every_second_run_is_told_once_and_once_when_it_is_stable(shop) -> None:
    shop.put()
    for _ in range(2):
        shop.slot(FAILED), shop.slot()
    shop.send()
    for _ in range(30):
        shop.slot(FAILED), shop.slot()
    assert shop.told() == ["opened flapping job"]
    for _ in range(10):
        shop.slot()
    assert (shop.told(), shop.open(), shop.state.streaks) == (["recovered flapping job"], [], {})
    assert "stable again" in shop.message.text


def test_flapping_replaces_the_notices_that_still_wait(shop) -> None:
    shop.put()
    for _ in range(5):
        shop.slot(FAILED), shop.slot()
    assert shop.told() == ["opened flapping job"]


def test_a_flapping_job_that_begins_to_fail_each_time_is_told_as_failing(shop) -> None:
    shop.put()
    for outcome in (FAILED, SUCCEEDED) * 3 + (FAILED,) * 20:
        shop.slot(outcome)
    assert shop.told() == ["opened flapping job", "ended flapping job", "opened failed job"]


def test_single_failures_of_a_flapping_job_stay_below_after(shop) -> None:
    shop.put(notify=Notify(("ops",), after=2))
    for outcome in (FAILED, SUCCEEDED) * 5 + (FAILED,):
        shop.slot(outcome)
    assert shop.told() == []
    shop.slot(FAILED)
    assert shop.told() == ["opened flapping job"]


def test_a_job_that_is_repaired_by_hand_each_morning_is_not_flapping(shop) -> None:
    with_flow(shop)
    for _ in range(6):
        shop.do(RetryFlow(run_flow(shop, FAILED)))
        shop.end(SUCCEEDED, "load")
        assert shop.told() == ["opened failed load", "recovered failed load"]


@pytest.mark.parametrize(("step", "name"), [(OPS, "load"), (Notify(), "job")])
def test_a_flapping_step_is_told_once_through_itself_or_its_flow(shop, step, name) -> None:
    with_flow(shop, step=step)
    for outcome in (FAILED, SUCCEEDED) * 8 + (SUCCEEDED,) * 6:
        run_flow(shop, outcome)
    assert (shop.told(), shop.open()) == ([f"opened flapping {name}", f"recovered flapping {name}"], [])


def test_a_yearly_success_is_remembered_although_the_state_has_dropped_its_run(shop, monkeypatch) -> None:
    monkeypatch.setattr("peercron.core.apply.slots.ledger.LEDGER_KEPT_PER_JOB", 10)
    shop.put(trigger=ManualTrigger(), notify=Notify(), expect=Expect(success_ms=370 * DAY))
    for outcome in (SUCCEEDED, *[AttemptState.CANCELLED] * 36):
        shop.wait(1, 10 * DAY)
        shop.do(RunJob("default/job"))
        shop.end(outcome)
    shop.wait(1, 10 * DAY)
    assert shop.open() == []
    shop.wait(1, SECOND)
    assert shop.open() == ["no_success job"]


def test_a_lost_node_names_the_runs_that_were_hit(shop, monkeypatch) -> None:
    monkeypatch.setattr(problems, "RUNS_OF_LOST_NODE_KEPT", 3)
    shop.put(nodes=("a",), overlap=Overlap.ALLOW)
    shop.wait(5)
    hit = tuple(run.id for run in shop.running())
    shop.do(ExpireSession("id-a", 1))
    problem = shop.state.problems["node_lost a"]
    assert (problem.runs, problem.runs_count) == (hit[:3], 5)


def test_an_incident_is_closed_although_the_channel_is_full(shop, monkeypatch) -> None:
    monkeypatch.setattr(alert_recipients, "NOTICES_MAX", 1)
    shop.put()
    shop.slot(FAILED)
    shop.send()
    shop.put("other", trigger=ManualTrigger())
    shop.do(RunJob("default/other"))
    shop.end(FAILED, "other")
    shop.slot()
    assert shop.told() == ["opened failed other", "recovered failed job"]


def test_a_restore_closes_the_incidents_that_the_snapshot_does_not_have(shop) -> None:
    shop.put()
    snapshot = deepcopy(shop.state)
    shop.slot(FAILED)
    shop.send()
    adopt(shop.state, snapshot)
    assert [notice.kind for notice in shop.state.notices["ops"].values()] == [NoticeKind.ENDED]


def test_the_problem_of_a_flow_that_a_step_began_by_hand_ends_with_the_next_slot(shop) -> None:
    with_flow(shop)
    shop.put("mail", trigger=ManualTrigger(), after=("default/load",), notify=Notify())
    shop.do(RunJob("default/load"))
    shop.end(SUCCEEDED, "load")
    shop.end(FAILED, "mail")
    run_flow(shop, SUCCEEDED)
    assert shop.told() == ["opened flow load", "recovered flow load"]


@pytest.mark.parametrize(
    ("limit", "kind"),
    [({"expect": Expect(end_ms=20 * SECOND)}, "long"), ({"flow": FlowPolicy(within_ms=20 * SECOND)}, "flow_late")],
)
def test_a_job_that_breaks_its_limit_each_second_time_is_told_once_as_flapping(shop, limit, kind) -> None:
    shop.put(**limit)
    told = []
    for is_slow in (True, False) * 10 + (False,) * 5:
        shop.wait(1, MINUTE - (shop.now_ms - NOW) % MINUTE)
        shop.wait(is_slow, 30 * SECOND)
        told += shop.told()
        shop.end()
        shop.look()
        told += shop.told()
    assert [each for each in told if each.startswith("opened")] == [*[f"opened {kind} job"] * 3, "opened flapping job"]
    assert (told[-1], shop.open()) == ("recovered flapping job", [])


def take(shop: WatchedCluster, outcome: AttemptState) -> None:
    """Let the job take the next item that is ready, and end its run."""
    shop.do(TakeItem(job(shop.state).uid))
    shop.end(outcome)
    shop.look()


@pytest.mark.parametrize("level", [7, 8])
@pytest.mark.parametrize("is_purged", [False, True])
def test_a_queue_job_is_well_only_when_its_failed_item_is_over_from_level_8_on(shop, level, is_purged) -> None:
    shop.state.level = level
    shop.put(trigger=ManualTrigger(), queue="default/q", concurrency=Concurrency(per_node=1))
    for payload, outcome in ((b'"bad"', FAILED), (b'"good"', SUCCEEDED)):
        shop.do(PutItem("default", "q", payload))
        take(shop, outcome)
    assert shop.told() == ["opened failed job"] + ["recovered failed job"] * (level == 7)
    if is_purged:
        shop.do(PurgeQueue("default", "q"))
        shop.do(PutItem("default", "q", b'"good"'))
    shop.now_ms += HOUR
    take(shop, SUCCEEDED)
    assert shop.told() == ["recovered failed job"] * (level == 8)


def test_the_success_of_the_last_failed_item_does_not_end_the_failure_of_an_earlier_one(shop) -> None:
    shop.put(trigger=ManualTrigger(), queue="default/q", concurrency=Concurrency(per_node=1))
    for priority in (0, 1):
        shop.do(PutItem("default", "q", b"1", priority=priority))
        take(shop, FAILED)
    shop.now_ms += HOUR
    take(shop, SUCCEEDED)
    assert shop.told() == ["opened failed job"]
    take(shop, SUCCEEDED)
    assert shop.told() == ["recovered failed job"]


@pytest.mark.parametrize("level", [7, 8])
@pytest.mark.parametrize("order", ["1", "2"])
def test_a_success_with_other_params_is_no_all_clear_from_level_8_on(shop, level, order) -> None:
    shop.state.level = level
    shop.put(trigger=HookTrigger())
    for given, outcome in (("1", FAILED), (order, SUCCEEDED)):
        shop.do(CallHook("default/job", (("order", given),)))
        shop.end(outcome)
        shop.look()
    is_undone = (level, order) == (8, "2")
    assert shop.told() == ["opened failed job", "ended failed job" if is_undone else "recovered failed job"]
    assert ("peercron run retry" in shop.why[-1]) is is_undone
