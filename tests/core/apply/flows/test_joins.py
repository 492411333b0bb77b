"""A join pairs the runs of its upstream jobs by slot."""

from __future__ import annotations

from dataclasses import replace

import pytest

from peercron.core.apply.flows import joins
from peercron.core.commands.calendars import SetCalendar
from peercron.core.commands.jobs import DeleteJob, PauseJob, PutJob, ResumeJob
from peercron.core.commands.members import OpenSession
from peercron.core.commands.runs import CancelFlow, PairEnds, RetryFlow, RunJob
from peercron.core.limits import PARTNER_WAIT_MS
from peercron.core.model.policies import Require
from peercron.core.model.runs import AttemptState
from peercron.core.planner.joins import JoinSlots
from peercron.core.planner.planner import Planner
from peercron.core.queries.flows import joins as join_queries
from peercron.core.queries.flows.packed_flows import flows_of
from peercron.core.queries.flows.step_results import earlier_results
from peercron.core.reasons import words
from peercron.views.jobs.explain import explain
from tests.core.apply.flows.nightly_cluster import DAY, MINUTE, MONDAY, NightlyCluster, scheduled, step
from tests.core.builders import HOUR, info, job, only_run
from tests.views.listed_problems import findings

ORDERS, RATES = scheduled("orders", "0 2 * * *"), scheduled("rates", "30 1 * * *")
INVOICE, MAIL = step("invoice", "orders rates"), step("mail", "invoice")
NOON = 12 * HOUR


@pytest.fixture
def start(tmp_path):
    clusters = []

    def start_cluster(*definitions, **options):
        clusters.append(NightlyCluster(tmp_path, *(definitions or (ORDERS, RATES, INVOICE)), **options))
        return clusters[-1]

    yield start_cluster
    for cluster in clusters:
        cluster.close()


def orders_ms(day):
    return MONDAY + day * DAY + 2 * HOUR


def rates_ms(day):
    return MONDAY + day * DAY + 90 * MINUTE


def invoices(*days):
    return [(orders_ms(day), {"orders": orders_ms(day), "rates": rates_ms(day)}) for day in days]


def reasons(cluster, name="invoice"):
    return [words(row.reason) for row in cluster.rows(name) if row.outcome == "skipped"]


@pytest.mark.parametrize("repaired_after", [NOON, DAY + 100 * MINUTE, DAY + NOON])
def test_a_retry_completes_its_own_slot_and_never_counts_for_the_next(start, repaired_after):
    cluster = start(ORDERS, RATES, INVOICE, MAIL)
    cluster.fail("rates", rates_ms(0))
    cluster.run_until(MONDAY + repaired_after)
    assert cluster.lines() == [("failed", "rates", True)]
    cluster.repair()
    cluster.run_until(MONDAY + 2 * DAY + NOON)
    assert sorted(cluster.runs("invoice")) == invoices(0, 1, 2)
    assert sorted(cluster.runs("mail")) == [(slot, found | {"invoice": slot}) for slot, found in invoices(0, 1, 2)]
    assert len(list(flows_of(cluster.state, job(cluster.state, "invoice").uid))) == 3
    assert (cluster.lines(), cluster.state.upstream_ends) == ([], {})


def test_a_retry_of_the_flow_of_a_skipped_join_runs_it_only_if_it_is_named(start):
    cluster = start(ORDERS, RATES, INVOICE, MAIL)
    cluster.fail("rates", rates_ms(0))
    cluster.run_until(MONDAY + NOON)
    flow_id = cluster.rows("invoice")[0].flow
    assert words(cluster.do(RetryFlow(flow_id)).detail).startswith("invoice was skipped: rates failed")
    cluster.must(RetryFlow(flow_id, "default/invoice"))
    cluster.settle()
    assert cluster.runs("invoice") == [(orders_ms(0), {"orders": orders_ms(0)})]


@pytest.mark.parametrize("has_run", [False, True])
@pytest.mark.parametrize("together", [False, True])
@pytest.mark.parametrize("order", [("orders", "rates"), ("rates", "orders")])
def test_a_backfill_of_both_gives_one_run_for_each_slot(start, order, together, has_run):
    cluster = start(ORDERS, RATES, INVOICE, MAIL, start_ms=MONDAY + (0 if has_run else 3 * DAY) - NOON)
    cluster.run_until(MONDAY + 3 * DAY - NOON)
    cluster.seen.clear()
    for name in order:
        cluster.backfill(name, MONDAY, cluster.now_ms, force=has_run, at_once=2)
        cluster.run_until(0 if together else cluster.now_ms + MINUTE)
    cluster.settle()
    assert sorted(cluster.runs("invoice")) == invoices(0, 1, 2)
    assert (len(cluster.runs("mail")), reasons(cluster), cluster.state.problems) == (3, [], {})


def test_a_slot_without_a_partner_is_a_problem_that_the_named_command_repairs(start):
    cluster = start(start_ms=MONDAY + NOON)
    cluster.backfill("orders", MONDAY, cluster.now_ms)
    cluster.settle()
    command = "peercron job backfill rates --from 2026-10-19T01:30:00.000Z --to 2026-10-19T01:30:00.000Z"
    assert [(line["wrong"], line["command"]) for line in cluster.report()["troubles"]] == [(True, command)]
    assert "waits for rates (no run)" in explain(cluster.state, job(cluster.state, "invoice"))["why"][0]
    assert cluster.state.problems == {}, "the backfill of rates may still come"
    cluster.run_until(cluster.now_ms + PARTNER_WAIT_MS)
    assert reasons(cluster) == ["rates has no run for this slot: its own slot is 2026-10-19 01:30:00 UTC"]
    (finding,) = findings(cluster.state, cluster.now_ms)
    assert (finding.check, finding.advice) == ("flow_unfinished", command)
    assert cluster.lines() == [("unfinished", "invoice", True)]
    cluster.repair()
    assert (cluster.runs("invoice"), cluster.lines(), cluster.state.problems) == (invoices(0), [], {})


@pytest.mark.parametrize(
    ("first", "second", "hours"),
    [
        (("30 23 * * *",), ("30 0 * * *",), [(day * 24 - 0.5, day * 24 + 0.5) for day in range(8)]),
        (("0 * * * *",), ("20 2 * * *",), [(day * 24 + 2, day * 24 + 2 + 1 / 3) for day in range(8)]),
        (("0 2 * * *",), ("0 1 * * 1-5",), [(day * 24 + 2, day * 24 + 1) for day in (0, 1, 2, 3, 4, 7)]),
        (
            ("30 2 * * *", "Europe/Berlin"),
            ("0 21 * * *", "America/New_York"),
            [(day * 24 + (0.5 if day < 7 else 1.5), day * 24 + 1) for day in range(8)],
        ),
    ],
    ids=["midnight", "hourly and daily", "daily and weekdays", "zones and a clock change"],
)
def test_each_slot_of_the_rarer_schedule_meets_the_nearest_slot_of_the_other(start, first, second, hours):
    cluster = start(scheduled("orders", *first), scheduled("rates", *second), INVOICE)
    cluster.run_until(MONDAY + 7 * DAY + NOON)
    expected = [{"orders": MONDAY + round(a * HOUR), "rates": MONDAY + round(b * HOUR)} for a, b in hours]
    assert [found for _, found in cluster.runs("invoice")] == expected
    assert (cluster.lines(), cluster.state.upstream_ends) == ([], {})


def test_a_join_after_a_join_keeps_the_slot(start):
    stock = scheduled("stock", "0 23 * * *")
    cluster = start(ORDERS, RATES, stock, INVOICE, step("ledger", "stock invoice rates"))
    cluster.fail("orders", orders_ms(0))
    cluster.run_until(MONDAY + DAY + NOON)
    cluster.repair()
    assert cluster.runs("ledger") == [
        (slot - 3 * HOUR, found | {"invoice": slot, "stock": slot - 3 * HOUR}) for slot, found in invoices(1, 0)
    ]


@pytest.mark.parametrize(
    ("require", "days"),
    [(Require.ALL_SUCCEEDED, [1, 0]), (Require.ALL_DONE, [0, 1]), (Require.ANY_FAILED, [0])],
)
def test_each_requirement_is_judged_for_its_slot_and_a_retry_repeats_no_success(start, require, days):
    cluster = start(ORDERS, RATES, replace(INVOICE, require=require))
    cluster.fail("rates", rates_ms(0))
    cluster.run_until(MONDAY + DAY + NOON)
    cluster.repair()
    assert [slot for slot, _ in cluster.runs("invoice")] == [orders_ms(day) for day in days]


def test_with_any_succeeded_each_success_passes_on_its_own_slot(start):
    cluster = start(ORDERS, RATES, replace(INVOICE, require=Require.ANY_SUCCEEDED))
    cluster.run_until(MONDAY + NOON)
    assert cluster.runs("invoice") == [(rates_ms(0), {"rates": rates_ms(0)}), (orders_ms(0), {"orders": orders_ms(0)})]


def test_a_slot_that_a_calendar_excludes_is_no_problem(start):
    cluster = start()
    cluster.must(SetCalendar("closed", ("tue",)))
    cluster.must(PutJob(replace(RATES, exclude=("closed",))))
    cluster.run_until(MONDAY + 2 * DAY + NOON)
    assert (cluster.runs("invoice"), cluster.lines()) == (invoices(0, 2), [])


def test_a_weekly_slot_on_an_excluded_day_meets_the_nearest_included_slot(start):
    cluster = start(scheduled("orders", "0 2 * * 2"), RATES, INVOICE)
    cluster.must(SetCalendar("closed", ("tue",)))
    cluster.must(PutJob(replace(RATES, exclude=("closed",))))
    cluster.run_until(MONDAY + 3 * DAY)
    assert cluster.runs("invoice") == [(orders_ms(1), {"orders": orders_ms(1), "rates": rates_ms(2)})]


def test_a_paused_slot_is_listed_but_is_no_problem(start):
    cluster = start(ORDERS, RATES, INVOICE, MAIL)
    cluster.must(PauseJob("default/rates"))
    cluster.run_until(MONDAY + NOON)
    cluster.must(ResumeJob("default/rates"))
    cluster.run_until(MONDAY + DAY + NOON)
    assert (cluster.runs("invoice"), cluster.lines()) == (invoices(1), [("stopped", "rates", False)])
    cluster.repair()
    assert (cluster.runs("invoice"), cluster.lines()) == (invoices(1, 0), [])


def test_runs_by_hand_pair_with_each_other_and_never_with_a_slot(start):
    cluster = start()
    cluster.run_until(MONDAY + 100 * MINUTE)
    cluster.must(RunJob("default/orders"))
    cluster.run_until(MONDAY + NOON)
    assert cluster.runs("invoice") == invoices(0)
    cluster.must(RunJob("default/rates"))
    cluster.settle()
    by_hand = {name: next(row.slot_ms for row in cluster.rows(name) if row.manual) for name in ("orders", "rates")}
    assert cluster.runs("invoice")[1][1] == by_hand


def test_a_run_without_a_schedule_counts_for_the_nearest_slot(start):
    cluster = start(ORDERS, step("rates"), INVOICE)
    slots = []
    for at_ms in (orders_ms(1) - HOUR, orders_ms(2) + 5 * HOUR):
        cluster.run_until(at_ms)
        cluster.must(RunJob("default/rates"))
        slots.append(cluster.now_ms)
    cluster.settle()
    assert [(slot, found["rates"]) for slot, found in cluster.runs("invoice")] == [
        (orders_ms(1), slots[0]),
        (orders_ms(2), slots[1]),
    ]
    assert cluster.lines() == [("unfinished", "invoice", True)], "Monday had no rates"


def test_a_run_without_a_schedule_on_sunday_does_not_count_for_monday(start):
    cluster = start(scheduled("orders", "0 2 * * 1-5"), step("rates"), INVOICE, start_ms=rates_ms(-1))
    for at_ms in (rates_ms(-1), orders_ms(0) + HOUR):
        cluster.run_until(at_ms)
        cluster.must(RunJob("default/rates"))
    monday_ms = cluster.now_ms
    cluster.settle()
    assert [found["rates"] for _, found in cluster.runs("invoice")] == [monday_ms]


def test_the_repair_of_a_paused_join_begins_with_the_job_that_failed_before_it(start):
    cluster = start()
    cluster.must(PauseJob("default/invoice"))
    cluster.fail("rates", rates_ms(0))
    cluster.run_until(MONDAY + NOON)
    assert {line["command"] for line in cluster.report()["troubles"]} == {
        f"peercron flow retry {cluster.rows()[0].flow}"
    }


def test_without_any_schedule_a_retry_completes_its_own_pair(start):
    cluster = start(step("orders"), step("rates"), INVOICE)
    cluster.must(RunJob("default/orders"))
    failed = cluster.must(RunJob("default/rates"))
    first = {"orders": cluster.now_ms - 1, "rates": cluster.now_ms}
    cluster.fail("rates", cluster.now_ms)
    cluster.settle()
    for command in (RunJob("default/orders"), RetryFlow(failed)):
        cluster.must(command)
        cluster.settle()
    assert [found for _, found in cluster.runs("invoice")] == [first]


@pytest.mark.parametrize("edited", [scheduled("orders", "0 3 * * *"), scheduled("rates", "0 1 * * *")])
def test_an_edit_of_a_schedule_keeps_the_slot_under_way(start, edited):
    cluster = start()
    cluster.run_until(MONDAY + 100 * MINUTE)
    cluster.must(PutJob(edited))
    cluster.run_until(MONDAY + NOON)
    assert ([found["rates"] for _, found in cluster.runs("invoice")], cluster.lines()) == ([rates_ms(0)], [])


def test_a_job_that_becomes_a_join_finds_the_run_that_has_ended_before(start):
    cluster = start(ORDERS, RATES, step("invoice", "orders"), step("archive", "rates"))
    cluster.must(PauseJob("default/archive"))
    cluster.run_until(MONDAY + 100 * MINUTE)
    cluster.must(PutJob(INVOICE))
    cluster.run_until(MONDAY + NOON)
    assert cluster.runs("invoice") == invoices(0)


def test_a_job_that_stops_being_a_join_does_not_lose_its_slot_silently(start):
    cluster = start()
    cluster.run_until(MONDAY + 100 * MINUTE)
    cluster.must(PutJob(step("invoice", "rates")))
    assert cluster.lines() == [("unfinished", "invoice", True)]
    cluster.repair()
    assert ([slot for slot, _ in cluster.runs("invoice")], len(cluster.runs("rates"))) == ([rates_ms(0)], 1)


def test_a_deleted_join_leaves_nothing(start):
    cluster = start()
    cluster.run_until(MONDAY + DAY + 100 * MINUTE)
    assert len(cluster.state.upstream_ends) == len(cluster.state.nights) == 1
    cluster.must(DeleteJob("default/invoice"))
    cluster.run_until(MONDAY + 2 * DAY)
    assert cluster.state.upstream_ends == cluster.state.nights == {}


@pytest.mark.parametrize("is_shifted", [False, True])
def test_a_join_that_is_half_filled_goes_on_when_the_level_rises(start, is_shifted):
    cluster = start(level=3)
    cluster.fail("rates", *[rates_ms(0)] * is_shifted)
    cluster.run_until(MONDAY + NOON)
    if is_shifted:
        cluster.repair()  # at level 3, this end waits for Tuesday
    cluster.run_until(MONDAY + DAY + 100 * MINUTE)
    assert (len(cluster.state.joins), cluster.state.upstream_ends, cluster.state.nights) == (1, {}, {})
    cluster.must(OpenSession(info("a"), 2))
    cluster.seen.clear()
    cluster.run_until(MONDAY + 2 * DAY + NOON)
    assert (cluster.runs("invoice"), cluster.state.joins) == (invoices(1, 2), {})


def test_the_same_pairing_from_two_leaders_runs_the_join_once(start):
    cluster = start()
    cluster.run_until(orders_ms(0) - 1)
    cluster.outcome = lambda run: None
    cluster.run_until(orders_ms(0))
    cluster.outcome = lambda run: AttemptState.SUCCEEDED
    cluster._end_a_run()
    command, _ = JoinSlots(cluster.state, job(cluster.state, "invoice"), cluster.now_ms).command()
    for _ in range(2):
        cluster.do(replace(command, done=()))
    cluster.planner = Planner(cluster.state)
    cluster.settle()
    assert (cluster.runs("invoice"), reasons(cluster)) == (invoices(0), [])
    assert not hasattr(cluster.do(PairEnds(command.job_uid, 0, (), ())), "value")


def test_the_kept_slots_and_the_waiting_ends_are_limited(start, monkeypatch):
    monkeypatch.setattr(joins, "NIGHTS_KEPT_PER_JOB", 2)
    monkeypatch.setattr(joins, "JOIN_ENDS_WAITING_MAX", 2)
    cluster = start(start_ms=MONDAY + 2 * DAY + NOON)
    cluster.backfill("orders", MONDAY, cluster.now_ms)
    cluster.settle()
    assert [reason.partition(":")[0] for reason in reasons(cluster)] == ["the end of orders was dropped"]
    cluster.backfill("rates", MONDAY, cluster.now_ms)
    cluster.run_until(MONDAY + 4 * DAY + NOON)
    assert sorted(cluster.runs("invoice")) == invoices(0, 1, 2, 3, 4)
    assert [len(slots) for slots in cluster.state.nights.values()] == [2]


def test_a_join_is_told_of_a_result_beyond_the_limit(start, monkeypatch):
    monkeypatch.setattr(join_queries, "RESULTS_PER_FLOW_BYTES_MAX", 30)
    cluster = start()
    cluster.outcome = lambda run: None if run.job_key == "default/invoice" else AttemptState.SUCCEEDED
    cluster.run_until(MONDAY + NOON)
    results = earlier_results(cluster.state, only_run(cluster.state, "invoice"))
    assert list(results.found) == ["default/orders"]
    assert [why.partition(":")[0] for why in results.missing] == ["the result of rates was dropped"]


CHAIN = (scheduled("extract", "0 2 * * *"), step("clean", "extract"), step("load", "clean"))


def hang(cluster, name, until_ms):
    cluster.outcome = lambda run: None if run.job_key == f"default/{name}" else AttemptState.SUCCEEDED
    cluster.run_until(until_ms)
    cluster.outcome = lambda run: AttemptState.SUCCEEDED


@pytest.mark.parametrize("name", ["extract", "clean", "load"])
def test_a_slot_that_overlap_cuts_short_is_a_problem_until_it_is_repaired(start, name):
    cluster = start(*[replace(each, is_forbid_explicit=True) for each in CHAIN])
    hang(cluster, name, MONDAY + DAY + NOON)
    cluster.settle()
    assert list(cluster.state.problems) == ["unfinished default/extract"], "Monday's success does not help Tuesday"
    cluster.run_until(MONDAY + 2 * DAY + NOON)
    assert cluster.lines() == [("unfinished", name, True)], "Wednesday's success does not help either"
    cluster.repair()
    assert ([slot for slot, _ in cluster.runs("load")], cluster.lines()) == ([orders_ms(day) for day in (0, 2, 1)], [])


def test_a_cancelled_slot_is_listed_but_is_no_problem(start):
    cluster = start(*CHAIN)
    hang(cluster, "clean", MONDAY + NOON)
    cluster.must(CancelFlow(only_run(cluster.state, "clean").flow))
    cluster.settle()
    assert (cluster.lines(), cluster.state.problems) == ([("stopped", "clean", False)], {})


def test_a_step_that_is_repaired_alone_leaves_its_slot_unfinished(start):
    cluster = start(*CHAIN)
    cluster.fail("clean", orders_ms(0))
    cluster.run_until(MONDAY + NOON)
    cluster.must(RunJob("default/clean", again=cluster.rows("clean")[0].run_id, alone=True))
    cluster.settle()
    assert ("unfinished", "load", True) in cluster.lines()


def test_a_failed_step_that_a_retry_makes_needless_is_no_problem(start):
    cluster = start(*CHAIN, step("tidy", "load", require=Require.ANY_FAILED))
    for name in ("load", "tidy"):
        cluster.fail(name, orders_ms(0))
    cluster.run_until(MONDAY + NOON)
    cluster.repair()
    assert (cluster.lines(), cluster.state.problems) == ([], {})


def test_a_failed_run_by_hand_is_over_after_a_later_success(start):
    cluster = start(*CHAIN)
    cluster.must(RunJob("default/extract"))
    cluster.fail("clean", cluster.now_ms)
    cluster.run_until(MONDAY + NOON)
    assert cluster.lines() == [("failed", "clean", False)]
