"""The work of a slot is done once, and a repair never costs a scheduled slot."""

from __future__ import annotations

from collections import Counter
from dataclasses import replace

import pytest

from peercron.core.apply.slots import ledger
from peercron.core.commands.cluster_pause import PauseCluster
from peercron.core.commands.jobs import DeleteJob, PauseJob, PutJob, ResumeJob
from peercron.core.commands.members import OpenSession
from peercron.core.commands.pools import SetPool
from peercron.core.commands.runs import Backfill, CancelBackfill, CancelRun, RetryFlow, RunJob
from peercron.core.model.policies import Backoff, Concurrency, FlowPolicy, Mode, Overlap, Require, Retry
from peercron.core.model.runs import AttemptState, RunState
from peercron.core.queries.flows.joins import outcomes_by_slot
from peercron.core.queries.runs.lookups import find_entry
from peercron.core.reasons import parts_of
from tests.core.apply.flows.nightly_cluster import DAY, MINUTE, MONDAY, NightlyCluster, name_of, scheduled, step
from tests.core.builders import HOUR, finished, info
from tests.core.invariants import violations

NIGHTS = tuple(MONDAY + n * DAY + 2 * HOUR for n in range(3))
TONIGHT = NIGHTS[-1] + DAY
BILL = "default/bill"
BY_QUEUE = {"mode": Mode.QUEUE, "queue": "default/bills", "concurrency": Concurrency(1)}


def after_three_failures(*later, failing="bill", level=5, **changes):
    """Return a cluster at noon after three failed nights. From then on, runs go on until `finish`."""
    cluster = NightlyCluster(None, scheduled("bill", "0 2 * * *", **changes), *later, level=level)
    cluster.fail(failing, *NIGHTS)
    cluster.run_until(NIGHTS[-1] + 10 * HOUR)
    cluster.outcome = lambda run: None
    return cluster


def finish(cluster):
    assert violations(cluster.state) == []
    cluster.outcome = lambda run: AttemptState.SUCCEEDED
    cluster.settle()
    assert violations(cluster.state) == []


def successes(cluster, name="bill"):
    return [row.slot_ms for row in cluster.rows(name) if row.outcome == "succeeded"]


def failure(cluster, night, name="bill"):
    return next(row for row in cluster.rows(name) if row.slot_ms == night and row.outcome == "failed")


@pytest.mark.parametrize(
    "changes",
    [
        {},
        {"overlap": Overlap.QUEUE_ONE},
        {"overlap": Overlap.QUEUE_ALL},
        {"overlap": Overlap.ALLOW, "concurrency": Concurrency(per_job=1)},
        {"flow": FlowPolicy(Overlap.FORBID)},
        {"flow": FlowPolicy(Overlap.QUEUE_ONE)},
    ],
)
def test_slots_wait_for_a_backfill_and_go_before_the_rest_of_it(changes):
    cluster = after_three_failures(**changes)
    cluster.must(Backfill(BILL, NIGHTS))
    cluster.run_until(TONIGHT + DAY + HOUR)
    finish(cluster)
    assert successes(cluster) == [NIGHTS[0], TONIGHT, TONIGHT + DAY, *NIGHTS[1:]]


def test_a_slot_runs_although_a_backfill_has_filled_the_queue():
    cluster = after_three_failures(overlap=Overlap.QUEUE_ALL)
    cluster.must(Backfill(BILL, (MONDAY - 200 * DAY,)))
    cluster.must(Backfill(BILL, tuple(range(MONDAY - 100 * DAY, MONDAY, DAY))))
    cluster.run_until(TONIGHT + HOUR)
    finish(cluster)
    assert successes(cluster).index(TONIGHT) == 1


def test_a_slot_goes_before_the_waiting_retry_of_a_flow():
    cluster = after_three_failures(step("send", "bill"), flow=FlowPolicy(Overlap.QUEUE_ALL))
    cluster.must(Backfill(BILL, NIGHTS[:1]))
    cluster.must(RetryFlow(failure(cluster, NIGHTS[1]).flow))
    cluster.run_until(TONIGHT + HOUR)
    finish(cluster)
    assert successes(cluster) == [NIGHTS[0], TONIGHT, NIGHTS[1]]


@pytest.mark.parametrize(("alone", "times"), [(True, 1), (False, 1), (False, 2)])
def test_a_slot_that_waits_for_a_flow_goes_before_a_later_retry_of_its_first_step(alone, times):
    cluster = after_three_failures(step("send", "bill"), overlap=Overlap.QUEUE_ALL, flow=FlowPolicy(Overlap.FORBID))
    cluster.outcome = lambda run: AttemptState.SUCCEEDED if run.job_key == BILL else None
    cluster.must(Backfill(BILL, NIGHTS[:1]))
    cluster.run_until(TONIGHT + HOUR)
    success = cluster.rows("bill")[-1].run_id
    for _ in range(times):
        cluster.must(RunJob(BILL, again=success, alone=alone))
    finish(cluster)
    assert successes(cluster) == [NIGHTS[0], TONIGHT, *[NIGHTS[0]] * times]


def test_a_step_gets_the_result_of_a_success_that_overtakes_its_flow():
    cluster = after_three_failures(step("send", "bill"), overlap=Overlap.ALLOW)
    cluster.must(Backfill(BILL, NIGHTS[:1]))
    cluster.must(RetryFlow(failure(cluster, NIGHTS[0]).flow))
    cluster.outcome = lambda run: AttemptState.SUCCEEDED if run.job_key == BILL else None
    cluster.settle()
    cluster.fail("send", NIGHTS[0])
    cluster.settle()
    finish(cluster)
    assert cluster.runs("send") == [(NIGHTS[0], {"bill": NIGHTS[0]})] * 2


@pytest.mark.parametrize("repetition", [None, AttemptState.FAILED])
def test_a_live_step_keeps_its_results_while_its_flow_is_repeated_from_the_start(repetition):
    cluster = after_three_failures(step("check", "bill"), step("send", "check"))
    cluster.outcome = lambda run: None if run.job_key == "default/send" else AttemptState.SUCCEEDED
    cluster.run_until(TONIGHT + HOUR)
    cluster.must(RunJob(BILL, again=cluster.rows("bill")[-1].run_id))
    cluster.outcome = lambda run: repetition if run.job_key == BILL else None
    cluster.settle()
    cluster.outcome = lambda run: None if run.job_key == BILL else AttemptState.SUCCEEDED
    cluster.settle()
    assert cluster.runs("send") == [(TONIGHT, {"check": TONIGHT})]


def test_a_step_of_tonight_waits_for_that_of_a_retry():
    cluster = after_three_failures(step("send", "bill"), failing="send")
    cluster.outcome = lambda run: AttemptState.SUCCEEDED if run.job_key == BILL else None
    cluster.must(RetryFlow(failure(cluster, NIGHTS[0], "send").flow))
    cluster.run_until(TONIGHT + HOUR)
    finish(cluster)
    assert successes(cluster, "send") == [NIGHTS[0], TONIGHT]


@pytest.mark.parametrize("changes", [{"overlap": Overlap.REPLACE}, {"flow": FlowPolicy(Overlap.REPLACE)}])
def test_a_retry_replaces_no_slot(changes):
    cluster = after_three_failures(**changes)
    cluster.run_until(TONIGHT + HOUR)
    cluster.state.ended_flows.clear()
    cluster.must(RunJob(BILL, again=failure(cluster, NIGHTS[0]).run_id))
    finish(cluster)
    assert successes(cluster) == [TONIGHT, NIGHTS[0]]


def test_the_slot_of_another_job_passes_a_backfill_in_their_pool():
    cluster = NightlyCluster(
        None,
        *[
            scheduled(name, at, pool="db", overlap=Overlap.ALLOW)
            for name, at in (("bill", "0 2 1 1 *"), ("a", "0 2 * * *"))
        ],
    )
    cluster.must(SetPool("db", 1))
    cluster.outcome = lambda run: None
    cluster.must(Backfill(BILL, (DAY, 2 * DAY, 3 * DAY)))
    cluster.run_until(NIGHTS[0] + HOUR)
    finish(cluster)
    assert [name for name, _, _ in cluster.seen] == ["bill", "a", "bill", "bill"]


@pytest.mark.parametrize("overlap", [Overlap.QUEUE_ALL, Overlap.ALLOW])
@pytest.mark.parametrize("retry_first", [False, True])
@pytest.mark.parametrize("later", [(), (step("send", "bill"),)])
def test_a_retry_beside_a_backfill_bills_each_night_once(overlap, retry_first, later):
    cluster = after_three_failures(*later, overlap=overlap)
    cluster.must(Backfill(BILL, NIGHTS))
    cluster.must(RunJob(BILL, again=failure(cluster, NIGHTS[0 if retry_first else 2]).run_id))
    cluster.settle()
    assert max(Counter(run.slot_ms for run in cluster.state.runs.values() if run.attempts).values()) == 1
    finish(cluster)
    for name in ("bill", "send")[: 1 + len(later)]:
        assert sorted(successes(cluster, name)) == list(NIGHTS)
    (skipped,) = [row for row in cluster.rows("bill") if row.outcome == "skipped"]
    code, doer = parts_of(skipped.reason)
    assert (code, find_entry(cluster.state, doer).outcome) == ("done_by", RunState.SUCCEEDED)
    assert cluster.state.problems == {}


def test_a_waiting_retry_does_the_work_if_the_run_before_it_fails():
    cluster = after_three_failures(overlap=Overlap.ALLOW)
    first, _ = [cluster.must(RunJob(BILL, again=failure(cluster, NIGHTS[0]).run_id)) for _ in range(2)]
    cluster.outcome = lambda run: AttemptState.FAILED if run.id == first else AttemptState.SUCCEEDED
    cluster.settle()
    assert successes(cluster) == [NIGHTS[0]]


@pytest.mark.parametrize("has_ended", [False, True])
def test_a_slot_that_a_backfill_has_taken_before_the_leader_runs_once(has_ended):
    cluster = after_three_failures(step("send", "bill"), overlap=Overlap.ALLOW)
    cluster.now_ms = TONIGHT
    cluster.must(Backfill(BILL, (TONIGHT,)))
    cluster.outcome = lambda run: AttemptState.SUCCEEDED if has_ended else None
    while cluster._end_a_run():
        pass
    cluster.settle()
    finish(cluster)
    assert successes(cluster) == successes(cluster, "send") == [TONIGHT]


def test_only_force_and_the_retry_of_a_success_repeat_it():
    cluster = after_three_failures(step("send", "bill"))
    failed = failure(cluster, NIGHTS[0])
    finish(cluster)
    success = cluster.must(RunJob(BILL, again=failed.run_id))
    for command, times in (
        (RunJob(BILL, again=failed.run_id), 1),
        (RunJob(BILL, again=success), 2),
        (RetryFlow(failed.flow, BILL), 3),
        (Backfill(BILL, NIGHTS[:1], force=True), 4),
    ):
        cluster.settle()
        cluster.must(command)
        cluster.settle()
        assert successes(cluster) == successes(cluster, "send") == [NIGHTS[0]] * times


@pytest.mark.parametrize(("failing", "by_flow"), [("bill", False), ("send", False), ("send", True)])
def test_a_retry_does_not_inherit_the_force_of_a_live_flow(failing, by_flow):
    slow = step("slow", "bill", require=Require.ALL_DONE)
    cluster = after_three_failures(step("send", "bill"), step("file", "send"), slow)
    flow_id = failure(cluster, NIGHTS[0]).flow
    finish(cluster)
    cluster.must(RetryFlow(flow_id))
    cluster.settle()
    outcomes = {failing: AttemptState.FAILED, "slow": None}
    cluster.outcome = lambda run: outcomes.get(name_of(run.job_key), AttemptState.SUCCEEDED)
    cluster.must(RetryFlow(flow_id, BILL))
    cluster.settle()
    before = [successes(cluster, name) for name in (failing, "file")]
    del outcomes[failing]
    if by_flow:
        cluster.must(RetryFlow(flow_id, "default/send"))
    else:
        cluster.must(RunJob(f"default/{failing}", again=cluster.state.flow_steps[flow_id][f"default/{failing}"].run_id))
    cluster.settle()
    assert [successes(cluster, name) for name in (failing, "file")] == before


def test_a_retry_does_not_take_the_force_from_a_live_repetition():
    cluster = after_three_failures(step("send", "bill"), step("file", "send"), overlap=Overlap.QUEUE_ALL)
    failed = failure(cluster, NIGHTS[0])
    finish(cluster)
    success = cluster.must(RunJob(BILL, again=failed.run_id))
    cluster.settle()
    cluster.must(RunJob(BILL, again=success))
    cluster.must(RunJob(BILL, again=failed.run_id))
    cluster.settle()
    assert [successes(cluster, name) for name in ("bill", "send", "file")] == [[NIGHTS[0]] * 2] * 3


def test_the_retry_of_a_success_repeats_only_the_steps_after_it():
    later = step("send", "bill"), step("tidy", "send", require=Require.ALL_DONE), step("file", "bill")
    cluster = after_three_failures(*later, failing="send")
    flow_id = failure(cluster, NIGHTS[0], "send").flow
    cluster.must(RetryFlow(flow_id))
    cluster.must(RetryFlow(flow_id, "default/file"))
    finish(cluster)
    assert [successes(cluster, name).count(NIGHTS[0]) for name in ("send", "tidy", "file")] == [1, 1, 2]


def test_the_retry_of_a_failed_repetition_ends_its_problem():
    cluster = after_three_failures()
    finish(cluster)
    success = cluster.must(RunJob(BILL, again=failure(cluster, NIGHTS[2]).run_id))
    cluster.settle()
    cluster.fail("bill", NIGHTS[2])
    repetition = cluster.must(RunJob(BILL, again=success))
    cluster.settle()
    assert cluster.state.problems
    cluster.must(RunJob(BILL, again=repetition))
    assert (successes(cluster), cluster.state.problems) == ([NIGHTS[2]], {})


@pytest.mark.parametrize("by_backfill", [False, True])
def test_a_repair_of_a_flow_repeats_no_step_that_has_succeeded(by_backfill):
    later = step("send", "bill"), step("tidy", "send", require=Require.ALL_DONE)
    cluster = after_three_failures(*later, failing="send")
    backfill = Backfill(BILL, NIGHTS[2:], judged_index=cluster.state.index)
    cluster.must(backfill if by_backfill else RetryFlow(failure(cluster, NIGHTS[2], "send").flow))
    finish(cluster)
    assert [successes(cluster, name).count(NIGHTS[2]) for name in ("bill", "send", "tidy")] == [1, 1, 1]
    assert cluster.runs("send")[-1] == (NIGHTS[2], {"bill": NIGHTS[2]}), "the step gets the result of the success"
    assert cluster.state.problems == {}


def test_a_handler_runs_for_each_failure():
    later = step("send", "bill"), step("undo", "send", require=Require.ANY_FAILED)
    cluster = after_three_failures(*later, failing="send")
    finish(cluster)
    cluster.fail("send", NIGHTS[0])
    cluster.must(RetryFlow(failure(cluster, NIGHTS[0], "send").flow))
    cluster.settle()
    assert successes(cluster, "undo").count(NIGHTS[0]) == 2


def test_requests_of_the_same_instant_are_not_the_same_work():
    cluster = NightlyCluster(None, step("bill", overlap=Overlap.ALLOW))
    cluster.outcome, ids = lambda run: AttemptState.FAILED, []
    for _ in range(2):
        cluster.now_ms = MONDAY
        ids.append(cluster.must(RunJob(BILL)))
    cluster.settle()
    finish(cluster)
    for run_id in ids * 2:
        cluster.must(RunJob(BILL, again=run_id))
        cluster.settle()
    assert successes(cluster) == [MONDAY + 1, MONDAY + 2]


@pytest.mark.parametrize("changes", [{}, {"overlap": Overlap.ALLOW}, {"flow": FlowPolicy(Overlap.QUEUE_ALL)}])
def test_a_backfill_waits_while_its_job_is_paused(changes):
    cluster = after_three_failures(**changes)
    cluster.must(Backfill(BILL, NIGHTS))
    cluster.must(PauseJob(BILL))
    finish(cluster)
    assert successes(cluster) == [NIGHTS[0]]
    cluster.must(ResumeJob(BILL))
    finish(cluster)
    assert successes(cluster) == list(NIGHTS)


@pytest.mark.parametrize("later", [(), (step("send", "bill"),)])
def test_a_backfill_waits_while_the_cluster_is_paused(later):
    cluster = after_three_failures(*later)
    cluster.must(PauseCluster(for_ms=HOUR))
    cluster.must(Backfill(BILL, NIGHTS))
    finish(cluster)
    assert successes(cluster) == []
    cluster.run_until(cluster.now_ms + 2 * HOUR)
    assert successes(cluster, "send" if later else "bill") == list(NIGHTS)


def test_a_pause_of_the_cluster_also_holds_the_run_of_a_backfill_that_is_next():
    cluster = after_three_failures(overlap=Overlap.ALLOW, concurrency=Concurrency(per_job=1))
    cluster.must(Backfill(BILL, NIGHTS))
    cluster.settle()
    cluster.must(PauseCluster())
    finish(cluster)
    assert successes(cluster) == [NIGHTS[0]]


def test_in_mode_queue_a_backfill_puts_one_item_after_the_other():
    cluster = NightlyCluster(None, scheduled("bill", "0 2 * * *", **BY_QUEUE))
    cluster.outcome = lambda run: None
    cluster.must(Backfill(BILL, (DAY, 2 * DAY)))
    cluster.run_until(NIGHTS[0] + HOUR)
    finish(cluster)
    assert successes(cluster) == [DAY, NIGHTS[0], 2 * DAY]


def test_runs_from_before_mode_queue_do_not_keep_the_job_from_its_items():
    cluster = after_three_failures(flow=FlowPolicy(Overlap.QUEUE_ALL))
    cluster.must(Backfill(BILL, NIGHTS[:2]))
    cluster.run_until(TONIGHT + HOUR)
    cluster.must(PutJob(scheduled("bill", "0 2 * * *", overlap=Overlap.QUEUE_ALL, **BY_QUEUE)))
    cluster.run_until(TONIGHT + DAY + HOUR)
    finish(cluster)
    assert sorted(successes(cluster)) == [*NIGHTS[:2], TONIGHT, TONIGHT + DAY]


def test_in_mode_queue_the_item_of_a_slot_that_waited_for_its_backfill_has_the_jitter():
    cluster = NightlyCluster(None, scheduled("bill", "0 2 * * *", jitter_ms=5 * HOUR, **BY_QUEUE))
    cluster.settle()
    cluster.now_ms = NIGHTS[0]
    cluster.must(Backfill(BILL, NIGHTS[:1]))
    cluster.outcome = lambda run: None
    cluster.settle()
    cluster.must(CancelBackfill(*cluster.state.backfills))
    cluster.settle()
    assert (violations(cluster.state), cluster.state.deliveries) == ([], {})
    cluster.run_until(NIGHTS[0] + 6 * HOUR)
    finish(cluster)
    assert successes(cluster) == [NIGHTS[0]]


def test_a_step_that_found_its_success_leaves_the_outcome_of_its_slot():
    cluster = after_three_failures(step("send", "bill"), step("log", "send"), failing="log")
    cluster.must(Backfill(BILL, NIGHTS, judged_index=cluster.state.index))
    finish(cluster)
    assert [row.outcome for row in cluster.rows("send")] == ["succeeded"] * 3 + ["skipped"] * 3
    assert {entry.outcome for entry in outcomes_by_slot(cluster.state, "default/send").values()} == {RunState.SUCCEEDED}


@pytest.mark.parametrize("later", [(), (step("send", "bill"),)])
def test_a_retry_finds_a_success_that_skipped_slots_have_pushed_out_of_the_ledger(monkeypatch, later):
    monkeypatch.setattr(ledger, "LEDGER_KEPT_PER_JOB", 10)
    cluster = after_three_failures(*later)
    cluster.must(Backfill(BILL, NIGHTS[:1]))
    finish(cluster)
    cluster.must(PauseJob(BILL))
    cluster.run_until(TONIGHT + 10 * DAY)
    failed = failure(cluster, NIGHTS[0])
    cluster.must(RetryFlow(failed.flow) if later else RunJob(BILL, again=failed.run_id))
    finish(cluster)
    assert successes(cluster) == [NIGHTS[0]]


def test_in_mode_queue_the_item_of_a_waiting_flow_does_not_block_the_repair_of_the_flow_before_it():
    first = scheduled("bill", "0 2 * * *", flow=FlowPolicy(Overlap.QUEUE_ALL), **BY_QUEUE)
    cluster = NightlyCluster(None, first, step("send", "bill"))
    cluster.outcome = lambda run: AttemptState.SUCCEEDED if run.job_key == BILL else None
    cluster.run_until(NIGHTS[2] + HOUR)
    cluster.must(RunJob(BILL, again=cluster.rows("bill")[0].run_id))
    finish(cluster)
    assert (successes(cluster), cluster.state.runs) == ([NIGHTS[0], *NIGHTS], {})
    assert len(cluster.state.done_keys["default/bills"]) == 4


def test_a_join_that_is_skipped_again_repeats_no_success_after_it():
    jobs = [scheduled(name, "0 2 * * *") for name in ("bill", "rates")]
    cluster = NightlyCluster(None, *jobs, step("join", "bill rates"), step("log", "join", require=Require.ALL_DONE))
    cluster.outcome = lambda run: AttemptState.SUCCEEDED if run.job_key == "default/log" else AttemptState.FAILED
    cluster.run_until(NIGHTS[0] + 2 * HOUR)
    cluster.must(RunJob("default/join", again=cluster.rows("join")[0].run_id))
    for name in ("bill", "rates"):
        cluster.must(Backfill(f"default/{name}", NIGHTS[:1]))
        cluster.run_until(cluster.now_ms + 2 * HOUR)
    assert [row.outcome for row in cluster.rows("join")] == ["skipped", "failed", "skipped"]
    assert successes(cluster, "log") == [NIGHTS[0]]


def test_a_backfill_goes_on_after_a_run_has_ended_at_the_timeout_of_its_barrier():
    retry = Retry(1, Backoff.FIXED, HOUR, HOUR)
    cluster = NightlyCluster(None, scheduled("bill", "0 2 * * *", mode=Mode.PARALLEL, sync=True, retry=retry))
    cluster.outcome = lambda run: None
    cluster.must(Backfill(BILL, (DAY, 2 * DAY)))
    cluster.settle()
    cluster.must(finished(next(run for run in cluster.state.runs.values() if run.parent), AttemptState.FAILED))
    cluster.run_until(cluster.now_ms + MINUTE)
    assert {(run.slot_ms, run.state) for run in cluster.state.runs.values()} == {(2 * DAY, RunState.RUNNING)}


def test_items_of_the_level_before_that_wait_for_flows_leave_room_for_the_first_flow():
    first = scheduled("bill", "0 2 * * *", overlap=Overlap.ALLOW, flow=FlowPolicy(Overlap.QUEUE_ALL), **BY_QUEUE)
    cluster = NightlyCluster(None, first, level=4)
    cluster.fail("bill", DAY)
    cluster.must(Backfill(BILL, (DAY, 2 * DAY)))
    cluster.settle()
    cluster.must(OpenSession(replace(info("a"), level=5), 2))
    cluster.run_until(cluster.now_ms + HOUR)
    assert successes(cluster) == [DAY, 2 * DAY]


@pytest.mark.parametrize("is_deadlocked", [True, False])
def test_items_of_the_level_before_that_wait_for_flows_go_behind_the_repair_of_the_first_flow(is_deadlocked):
    first = scheduled("bill", "0 2 * * *", flow=FlowPolicy(Overlap.QUEUE_ALL), overlap=Overlap.QUEUE_ALL, **BY_QUEUE)
    cluster = NightlyCluster(None, first, step("send", "bill"), level=4)
    cluster.outcome = lambda run: AttemptState.SUCCEEDED if run.job_key == BILL else None
    cluster.run_until(NIGHTS[2] + HOUR)
    cluster.must(RunJob(BILL, again=cluster.rows("bill")[0].run_id))
    if is_deadlocked:
        finish(cluster)
        assert successes(cluster) == [NIGHTS[0]]
    cluster.must(OpenSession(replace(info("a"), level=5), 2))
    finish(cluster)
    assert (successes(cluster), cluster.state.runs) == ([NIGHTS[0], *NIGHTS], {})


def test_the_name_of_a_job_in_a_reason_does_not_pass_for_a_success():
    cluster = after_three_failures(step("undone_by", "bill"), step("send", "undone_by"), failing="undone_by", level=4)
    assert [*outcomes_by_slot(cluster.state, "default/send")] == list(NIGHTS)


@pytest.mark.parametrize("later", [(), (step("send", "bill"),)])
def test_a_cancelled_backfill_starts_nothing_more_and_spares_the_slot(later):
    cluster = after_three_failures(*later)
    cluster.must(Backfill(BILL, NIGHTS))
    cluster.run_until(TONIGHT + HOUR)
    (backfill_id,) = cluster.state.backfills
    assert cluster.must(CancelBackfill(backfill_id)) == 3
    finish(cluster)
    assert (successes(cluster), cluster.state.backfills[backfill_id].outcomes) == ([TONIGHT], (RunState.CANCELLED,) * 3)
    assert [cluster.do(CancelBackfill(each)).code for each in (backfill_id, "1/m1")] == ["conflict", "not_found"]
    for key in [*(each.key for each in later), BILL]:
        cluster.must(DeleteJob(key))
    assert cluster.state.backfills == {}


@pytest.mark.parametrize("later", [(), (step("send", "bill"),)])
def test_repairs_of_the_level_before_go_on_by_the_new_rules(later):
    cluster = after_three_failures(*later, level=4, overlap=Overlap.QUEUE_ALL)
    cluster.must(Backfill(BILL, (DAY, *NIGHTS)))
    cluster.must(CancelRun(next(iter(cluster.state.runs))))
    cluster.must(RunJob(BILL, again=failure(cluster, NIGHTS[2]).run_id))
    cluster.must(OpenSession(replace(info("a"), level=5), 2))
    finish(cluster)
    assert sorted(successes(cluster)) == list(NIGHTS)
    (row,) = cluster.state.backfills.values()
    assert (row.slots, row.ended_ms > 0, name_of(cluster.state.jobs[row.job_uid].key)) == ((DAY, *NIGHTS), True, "bill")


def test_a_backfill_of_the_level_before_knows_the_outcomes_of_its_ended_flows():
    cluster = after_three_failures(step("send", "bill", overlap=Overlap.ALLOW), level=4)
    cluster.outcome = lambda run: AttemptState.SUCCEEDED if run.job_key == BILL else None
    cluster.fail("send", NIGHTS[0], NIGHTS[2])
    cluster.must(Backfill(BILL, NIGHTS, at_once=3))
    cluster.settle()
    cluster.must(OpenSession(replace(info("a"), level=5), 2))
    (row,) = cluster.state.backfills.values()
    assert (row.slots, [each.value for each in row.outcomes]) == (NIGHTS, ["failed", "queued", "failed"])
    cluster.must(RetryFlow(f"{row.id}-2"))
    finish(cluster)
    assert [each.value for each in cluster.state.backfills[row.id].outcomes] == ["failed", "succeeded", "succeeded"]


def test_a_run_by_hand_is_not_repeated_when_only_the_ledger_has_its_success():
    cluster = NightlyCluster(None, scheduled("bill", "0 2 * * *"), step("send", "bill"), level=5)
    cluster.must(RunJob(BILL))
    finish(cluster)
    (success,) = cluster.rows("bill")
    cluster.outcome = lambda run: AttemptState.FAILED
    cluster.must(RunJob(BILL, again=success.run_id))
    cluster.settle()
    cluster.state.ended_runs[success.job_uid] = cluster.state.ended_runs[success.job_uid][1:]
    cluster.must(RetryFlow(success.run_id))
    finish(cluster)
    assert successes(cluster) == [success.slot_ms]
    assert parts_of(cluster.rows("bill")[-1].reason) == ["done_by", success.run_id]


def test_the_retry_of_a_later_flow_ends_no_problem_with_a_success_from_before_the_failure():
    cluster = NightlyCluster(None, scheduled("bill", "0 2 * * *"), step("send", "bill"), step("file", "send"), level=5)
    cluster.must(PauseJob("default/file"))
    cluster.fail("send", NIGHTS[0], NIGHTS[0])
    cluster.run_until(NIGHTS[1] + HOUR)
    older, newer = cluster.rows("bill")
    for flow, problems in ((older, 1), (newer, 1), (older, 0)):
        cluster.must(RetryFlow(flow.run_id))
        cluster.settle()
        assert [str(each.kind) for each in cluster.state.problems.values()].count("flow") == problems


@pytest.mark.parametrize("name", ["bill", "send"])
def test_a_success_after_a_run_by_hand_counts_when_only_the_ledger_has_it(name):
    cluster = NightlyCluster(None, scheduled("bill", "0 2 * * *"), step("send", "bill"), level=5)

    def retry(row, outcome):
        cluster.outcome = lambda run: outcome
        cluster.must(RunJob(f"default/{name}", again=row.run_id))
        cluster.settle()
        return cluster.rows(name)[-1]

    cluster.outcome = lambda run: AttemptState.FAILED if name == "bill" else AttemptState.SUCCEEDED
    cluster.must(RunJob(BILL))
    cluster.settle()
    (first,) = cluster.rows(name)
    success = retry(first, AttemptState.SUCCEEDED) if name == "bill" else first
    forced = retry(success, AttemptState.FAILED)
    cluster.state.ended_runs[first.job_uid] = cluster.state.ended_runs[first.job_uid][-1:]
    assert parts_of(retry(forced, AttemptState.SUCCEEDED).reason) == ["done_by", success.run_id]
