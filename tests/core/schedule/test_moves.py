"""Slots that move to an included day, several expressions, and the first and last date of a schedule."""

from __future__ import annotations

import random
from dataclasses import replace
from datetime import UTC, date, datetime, timedelta
from itertools import takewhile
from zoneinfo import ZoneInfo

import pytest
from cronsim import CronSim

from peercron.core.command_result import Refusal
from peercron.core.commands.calendars import SetCalendar
from peercron.core.commands.jobs import Fire, PutJob
from peercron.core.limits import MOVE_DAYS_MAX
from peercron.core.model.jobs import Job
from peercron.core.model.policies import Expect, Misfire, MisfirePolicy, Move
from peercron.core.model.triggers import AtTrigger, CronTrigger, EveryTrigger
from peercron.core.planner.planner import Planner
from peercron.core.queries.alerts.expectations import broken_expectations
from peercron.core.schedule.calendars import holds, schedule_of
from peercron.core.schedule.moved_slots import origins_of
from peercron.core.schedule.slots import latest_slots, mean_period_ms, slots_between
from peercron.views.jobs.explain import explain
from peercron.views.jobs.explain_slot import explain_slot
from peercron.views.json_rows import upcoming_slot
from tests.core.apply.flows.nightly_cluster import DAY, NightlyCluster, instant_ms, queued_step, scheduled
from tests.core.builders import HOUR, definition, entries, job

CLOSED = ("sat", "sun", "01-01", "12-24", "2027-03-26", "2027-03-29")
BERLIN = "Europe/Berlin"


def at(text):
    return instant_ms(f"{text}Z")


def moving(expression, move, name="job", **changes):
    return scheduled(name, expression, exclude=("closed",), move=move, **changes)


def slots_of(row, first_ms, last_ms, rules=CLOSED):
    """Return the slots, and check that the search backwards finds the same ones."""
    schedule = schedule_of(Job("1", row, 0, 0, 0), {"closed": rules})
    found = slots_between(schedule, first_ms, last_ms, "1", 10_000)
    assert latest_slots(schedule, first_ms, last_ms, "1", 10_000) == found
    return list(found)


def by_cronsim(expression, first, last):
    return list(takewhile(lambda each: each <= last, CronSim(expression, first)))


def cluster_at(start, *definitions, rules=CLOSED):
    cluster = NightlyCluster(None, start_ms=at(start))
    cluster.must(SetCalendar("closed", rules))
    for each in definitions:
        cluster.must(PutJob(each))
    cluster.settle()
    return cluster


def ran(cluster, name="job"):
    return [f"{datetime.fromtimestamp(slot_ms / 1_000, UTC):%m-%d %H}" for slot_ms, _ in cluster.runs(name)]


@pytest.mark.parametrize("seed", range(30))
def test_moved_slots_are_those_of_cronsim_on_the_nearest_included_day(seed):
    rng = random.Random(seed)
    zone, move = ZoneInfo(rng.choice(["UTC", BERLIN, "America/New_York", "Australia/Sydney"])), rng.choice(list(Move))
    texts = rng.sample(["0 9 1 * *", "0 18 L * *", "30 5,20 * * 6", "15 7 * * 1", "0 12 */3 * *", "59 23 * * *"], 2)
    begins = [date(2027, 2, 1) + timedelta(rng.randrange(90)) for _ in range(5)]
    rules = (*rng.sample(CLOSED, 2), *(f"{day}..{day + timedelta(rng.choice([0, 0, 2, 9, 40]))}" for day in begins))
    step, expected = timedelta(1 if move is Move.NEXT else -1), set()
    for text in texts:
        for slot in by_cronsim(text, datetime(2026, 12, 1, tzinfo=zone), datetime(2027, 8, 1, tzinfo=zone)):
            nearby = [slot + step * n for n in range(MOVE_DAYS_MAX + 1)]
            expected.add(
                int(next((each for each in nearby if not holds(rules, each.date())), slot).timestamp()) * 1_000
            )
    row = definition(trigger=CronTrigger(texts[0], zone.key, more=(texts[1],)), exclude=("closed",), move=move)
    first_ms, last_ms = at("2027-01-20T00:00") + rng.randrange(9 * DAY), at("2027-06-01T00:00") + rng.randrange(9 * DAY)
    assert slots_of(row, first_ms, last_ms, rules) == sorted(ms for ms in expected if first_ms < ms <= last_ms)


@pytest.mark.parametrize("start", ["2027-03-27", "2027-10-30"])
def test_each_expression_follows_its_own_rule_for_clock_changes(start):
    texts = ("30 2 * * *", "*/20 1-3 * * *", "0 3 * * *")
    first = datetime.fromisoformat(start).replace(tzinfo=ZoneInfo(BERLIN))
    last = first + timedelta(days=3)
    expected = sorted({int(slot.timestamp()) * 1_000 for text in texts for slot in by_cronsim(text, first, last)})
    row = definition(trigger=CronTrigger(texts[0], BERLIN, more=texts[1:]))
    assert slots_of(row, int(first.timestamp()) * 1_000, int(last.timestamp()) * 1_000) == expected


def test_clock_changes_apply_on_the_day_to_which_a_slot_moves():
    week = at("2027-03-25T00:00"), at("2027-03-31T00:00")
    into_gap = moving("30 2 27 3 *", Move.NEXT, timezone=BERLIN)
    assert slots_of(into_gap, *week, ("sat",)) == [at("2027-03-28T01:00")]
    assert origins_of(Job("1", into_gap, 0, 0, 0), {"closed": ("sat",)}, at("2027-03-28T01:00")) == [
        at("2027-03-27T02:00")
    ]
    assert slots_of(moving("30 2 28 3 *", Move.NEXT, timezone=BERLIN), *week, ("sun",)) == [at("2027-03-29T00:30")]
    twice = moving("30 2 30 10 *", Move.NEXT, timezone=BERLIN)
    assert slots_of(twice, at("2027-10-29T00:00"), at("2027-11-02T00:00"), ("sat",)) == [at("2027-10-31T00:30")]


def test_intervals_and_single_slots_move_too():
    span = at("2027-01-07T00:00"), at("2027-01-12T00:00")
    row = definition(trigger=EveryTrigger(2 * DAY, at("2027-01-09T06:00")), exclude=("closed",), move=Move.PREVIOUS)
    assert slots_of(row, *span) == [at("2027-01-07T06:00"), at("2027-01-08T06:00"), at("2027-01-11T06:00")]
    cluster = cluster_at("2027-01-08T06:30", replace(row, trigger=AtTrigger(at("2027-01-09T06:00"))))
    assert ran(cluster) == ["01-08 06"], "its new time has just passed, so it runs late"


def test_the_first_and_the_last_business_day_run_and_are_shown():
    cluster = cluster_at("2027-01-01T12:00", moving("0 9 1 * *", Move.NEXT), moving("0 9 L * *", Move.PREVIOUS, "last"))
    state, row = cluster.state, job(cluster.state)
    assert upcoming_slot(state, row) == at("2027-01-04T09:00")
    assert "moved it from" in str(explain(state, row))
    assert "move 2027-05-01 09:00:00 to 2027-05-03" in " ".join(
        explain_slot(state, row, at("2027-05-01T09:00"), (), None, ())
    )
    cluster.run_until(at("2027-03-02T00:00"))
    assert (ran(cluster), ran(cluster, "last")) == (["01-04 09", "02-01 09", "03-01 09"], ["01-29 09", "02-26 09"])
    assert len(entries(state)) == 3


def test_misfire_judges_moved_slots_after_a_time_without_a_leader():
    rule = Misfire(MisfirePolicy.LATEST, window_ms=DAY)
    cluster = cluster_at("2027-01-07T12:00", moving("0 9 * * *", Move.NEXT, misfire=rule))
    cluster.now_ms = at("2027-01-11T12:00")
    cluster.settle()
    assert ran(cluster) == ["01-11 09"]
    assert sorted(entries(cluster.state)) == [at("2027-01-08T09:00"), at("2027-01-11T09:00")]


@pytest.mark.parametrize(
    ("move", "before", "edited", "after", "expected"),
    [
        (Move.PREVIOUS, "01-01", "2027-02-03T12:00", "02-10", ["02-09 09"]),  # the next slot comes earlier
        (Move.PREVIOUS, "01-01", "2027-02-09T12:00", "02-10", ["02-09 09"]),  # it has passed, and runs late
        (Move.NEXT, "02-10", "2027-02-10T12:00", "01-01", ["02-10 09"]),  # so does one that no longer moves
        (Move.PREVIOUS, "02-10", "2027-02-09T12:00", "01-01", ["02-09 09"]),  # it has run early
        (Move.NEXT, "01-01", "2027-02-10T12:00", "02-10", ["02-10 09"]),  # it has run on its own day
    ],
)
def test_an_edit_of_the_calendar_neither_loses_nor_doubles_a_slot(move, before, edited, after, expected):
    cluster = cluster_at("2027-02-02T00:00", moving("0 9 10 * *", move), rules=(before,))
    cluster.run_until(at(edited))
    had_run = bool(ran(cluster))
    cluster.must(SetCalendar("closed", (after,)))
    cluster.settle()
    if had_run:
        assert upcoming_slot(cluster.state, job(cluster.state)) == at("2027-03-10T09:00")
    cluster.run_until(at("2027-02-13T00:00"))
    assert ran(cluster) == expected
    assert len(entries(cluster.state)) == 1


@pytest.mark.parametrize(
    ("before", "after", "expected"),
    [
        ({}, {"exclude": ("closed",), "move": Move.NEXT}, ["02-10 09"]),
        ({"exclude": ("closed",)}, {"exclude": ("closed",), "move": Move.NEXT}, ["02-11 09"]),
        ({"exclude": ("closed",), "move": Move.PREVIOUS}, {"exclude": ("closed",), "move": Move.NEXT}, ["02-09 09"]),
    ],
)
def test_an_edit_of_the_job_gives_a_slot_one_turn(before, after, expected):
    cluster = cluster_at("2027-02-08T00:00", scheduled("job", "0 9 10 * *", **before), rules=("02-10",))
    cluster.run_until(at("2027-02-10T12:00"))
    cluster.must(PutJob(scheduled("job", "0 9 10 * *", **after)))
    cluster.run_until(at("2027-02-12T00:00"))
    assert ran(cluster) == expected


def test_a_plan_from_before_the_edit_of_a_calendar_is_refused():
    cluster = cluster_at("2027-02-02T00:00")
    cluster.must(PutJob(moving("0 9 10 * *", Move.PREVIOUS)))
    planner = Planner(cluster.state)
    (old,) = planner.plan(cluster.now_ms)
    cluster.must(SetCalendar("closed", ("02-10",)))
    assert cluster.do(old).code is Refusal.STALE_PLAN
    assert [each.next_ms for each in planner.plan(cluster.now_ms) if isinstance(each, Fire)] == [at("2027-02-09T09:00")]


def test_a_join_runs_on_the_days_of_the_moved_schedule():
    jobs = scheduled("a", "0 2 * * *"), moving("0 3 * * *", Move.NEXT, "b"), queued_step("job", "a b")
    cluster = cluster_at("2027-01-08T00:00", *jobs)
    cluster.run_until(at("2027-01-11T12:00"))
    assert cluster.runs("job") == [
        (at(f"2027-01-{day}T03:00"), {"a": at(f"2027-01-{day}T02:00"), "b": at(f"2027-01-{day}T03:00")})
        for day in ("08", "11")
    ]
    assert len(entries(cluster.state)) == 2


@pytest.mark.parametrize(("after", "skipped"), [("a b", 2), ("b a", 0)])
def test_a_join_does_not_use_the_last_run_of_an_ended_schedule_again(after, skipped):
    ending = definition("b", trigger=CronTrigger("0 1 * * *", not_after_ms=at("2027-01-08T23:00")))
    cluster = cluster_at("2027-01-08T00:00", scheduled("a", "0 2 * * *"), ending, queued_step("job", after))
    cluster.run_until(at("2027-01-10T20:00"))
    assert (len(ran(cluster)), len(entries(cluster.state))) == (1, 1 + skipped)


@pytest.mark.parametrize("trigger", [CronTrigger("0 0 * * *"), EveryTrigger(DAY)])
def test_a_job_runs_and_is_expected_only_between_its_dates(trigger):
    dated = replace(trigger, not_before_ms=at("2027-01-11T00:00"), not_after_ms=at("2027-01-12T00:00"))
    row = definition(trigger=dated, expect=Expect(success_ms=DAY + HOUR))
    assert slots_of(row, 0, at("2028-01-01T00:00")) == [dated.not_before_ms, dated.not_after_ms]
    cluster = cluster_at("2027-01-08T00:00", row)
    for day in range(9, 16):
        cluster.run_until(at(f"2027-01-{day:02}T12:00"))
        assert not list(broken_expectations(cluster.state, job(cluster.state), cluster.now_ms))
    assert ran(cluster) == ["01-11 00", "01-12 00"]


def test_the_mean_period_counts_a_shared_instant_once():
    assert mean_period_ms(CronTrigger("0 2,14 * * *", more=("0 2,8,20 * * *",)), "") == 6 * HOUR
