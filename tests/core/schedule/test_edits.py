"""No edit drops a slot in silence, and none runs a slot twice."""

from __future__ import annotations

import random
from collections import Counter
from dataclasses import replace
from datetime import UTC, date, datetime, timedelta
from zoneinfo import ZoneInfo

import pytest

from peercron.core.commands.calendars import DeleteCalendar, SetCalendar
from peercron.core.commands.jobs import PutJob, RollBackJob
from peercron.core.commands.members import OpenSession
from peercron.core.commands.runs import Backfill
from peercron.core.feature_level import LEVEL
from peercron.core.limits import BACKLOGS_MAX, FORMER_CALENDARS_KEPT
from peercron.core.model.policies import Misfire, MisfirePolicy, Mode, Move, Overlap
from peercron.core.model.triggers import AtTrigger, CronTrigger, EveryTrigger, ManualTrigger
from peercron.core.planner.cursors import next_fire
from peercron.core.queries.runs.lookups import entries_of
from peercron.core.reasons import code_of
from peercron.core.schedule.calendars import schedule_of
from peercron.core.schedule.job_slots import slots_in_range
from peercron.core.schedule.moved_slots import moved_to, origins_of
from peercron.core.schedule.slots import latest_slots, slots_between
from tests.core.apply.flows.nightly_cluster import DAY, MINUTE, NightlyCluster, scheduled
from tests.core.builders import HOUR, definition, info, job
from tests.core.schedule.test_moves import at, cluster_at, moving, ran

WEEKEND = ("sat", "sun")
ALL = {"misfire": Misfire(MisfirePolicy.ALL, 400 * DAY, 100), "overlap": Overlap.QUEUE_ALL}


def ledger(cluster):
    """Return the time, the outcome and the reason of each entry."""
    return [
        " ".join([f"{datetime.fromtimestamp(e.slot_ms / 1_000, UTC):%m-%d %H}", e.outcome, code_of(e.reason)]).strip()
        for e in entries_of(cluster.state, job(cluster.state).uid)
    ]


def problems(cluster):
    return [problem.kind.value for problem in cluster.state.problems.values()]


def slots_now(cluster, first_ms, last_ms):
    state, row = cluster.state, job(cluster.state)
    return slots_in_range(row, state.cursors[row.uid], state.calendars, first_ms=first_ms, last_ms=last_ms, limit=999)


def test_a_slot_that_can_no_longer_move_to_today_is_missed_and_a_problem():
    cluster = cluster_at("2027-02-09T12:00", moving("0 9 10 * *", Move.PREVIOUS))
    cluster.must(SetCalendar("closed", ("02-10",)))
    cluster.run_until(at("2027-02-12T00:00"))
    assert (ledger(cluster), problems(cluster)) == (["02-10 09 missed calendar_cannot_move"], ["missed"])


def test_such_a_slot_is_missed_also_if_the_clocks_skip_its_time():
    nightly = definition(trigger=CronTrigger("0 2 * * *", "Europe/Berlin"), exclude=("closed",), move=Move.PREVIOUS)
    cluster = cluster_at("2027-03-27T00:00", nightly, rules=("01-01",))
    cluster.run_until(at("2027-03-27T12:00"))
    cluster.must(SetCalendar("closed", ("03-28",)))
    cluster.run_until(at("2027-03-28T12:00"))
    assert ledger(cluster) == ["03-27 01 succeeded", "03-28 01 missed calendar_cannot_move"]


def test_the_report_repairs_such_a_slot(tmp_path):
    cluster = NightlyCluster(tmp_path, start_ms=at("2027-02-09T12:00"))
    for command in (SetCalendar("closed", WEEKEND), PutJob(moving("0 9 10 * *", Move.PREVIOUS))):
        cluster.must(command)
    cluster.must(SetCalendar("closed", ("02-10",)))
    cluster.run_until(at("2027-02-11T00:00"))
    cluster.repair()
    assert (ran(cluster), [wrong for *_, wrong in cluster.lines() if wrong]) == (["02-10 09"], [])
    cluster.close()


def test_such_a_slot_runs_if_the_holiday_is_taken_back():
    cluster = cluster_at("2027-02-09T00:00", moving("0 9 9,10 * *", Move.PREVIOUS))
    cluster.run_until(at("2027-02-09T12:00"))
    for rules in (("02-10",), WEEKEND):
        cluster.must(SetCalendar("closed", rules))
        cluster.settle()
    cluster.run_until(at("2027-02-12T00:00"))
    assert ledger(cluster) == ["02-09 09 succeeded", "02-10 09 succeeded"]


#: 1 May 2027 is a Saturday.
@pytest.mark.parametrize(
    ("before", "edited", "after", "expected"),
    [
        (Move.NEXT, "05-02T12", None, ["05-03 09 succeeded"]),
        (Move.NEXT, "05-02T12", Move.PREVIOUS, ["04-30 09 succeeded"]),
        (None, "04-30T12", Move.PREVIOUS, ["04-30 09 succeeded"]),
        (None, "05-02T12", Move.NEXT, ["05-01 09 skipped calendar_excluded", "05-03 09 succeeded"]),
        (None, "05-04T12", Move.NEXT, ["05-01 09 skipped calendar_excluded"]),
        (Move.PREVIOUS, "04-30T12", None, ["04-30 09 succeeded"]),
        (Move.PREVIOUS, "05-02T12", Move.NEXT, ["04-30 09 succeeded"]),
    ],
)
def test_move_is_added_changed_or_taken_out(before, edited, after, expected):
    cluster = cluster_at("2027-04-28T00:00", moving("0 9 1 * *", before))
    cluster.run_until(at(f"2027-{edited}:00"))
    cluster.must(PutJob(moving("0 9 1 * *", after)))
    cluster.run_until(at("2027-05-06T00:00"))
    assert ledger(cluster) == expected


def test_a_rollback_and_the_removal_of_the_calendar_keep_a_moved_slot():
    cluster = cluster_at("2027-04-30T00:00", scheduled("job", "0 9 1 * *"), moving("0 9 1 * *", Move.NEXT))
    cluster.run_until(at("2027-05-02T12:00"))
    cluster.must(RollBackJob("default/job"))
    cluster.must(DeleteCalendar("closed"))
    cluster.run_until(at("2027-05-06T00:00"))
    assert ledger(cluster) == ["05-01 09 succeeded"]


def test_a_new_schedule_does_not_revive_a_slot_that_was_before_the_job():
    cluster = cluster_at("2027-02-10T00:00", moving("0 9 10 * *", Move.PREVIOUS), rules=("02-10",))
    cluster.run_until(at("2027-02-10T12:00"))
    for command in (SetCalendar("closed", WEEKEND), PutJob(moving("0 9 25 * *", Move.PREVIOUS))):
        cluster.must(command)
        cluster.settle()
    assert ledger(cluster) == []


@pytest.mark.parametrize(("is_backfilled", "expected"), [(False, "02-10"), (True, "02-11")])
def test_a_slot_that_has_moved_within_the_past_keeps_that_day_only_after_a_backfill(is_backfilled, expected):
    cluster = cluster_at("2027-02-09T00:00", moving("0 9 10,13 * *", None), rules=("02-10",))
    cluster.run_until(at("2027-02-13T12:00"))
    cluster.must(PutJob(moving("0 9 10,13 * *", Move.NEXT)))
    if is_backfilled:
        cluster.must(Backfill("default/job", (at("2027-02-11T09:00"),)))
    cluster.settle()
    cluster.must(SetCalendar("closed", ("01-01",)))
    found = slots_now(cluster, at("2027-02-09T00:00"), at("2027-02-12T00:00"))
    assert found.slots == (at(f"2027-{expected}T09:00"),)


def test_a_slot_that_would_move_beyond_the_last_date_is_missed():
    trigger = CronTrigger("0 9 10 * *", not_after_ms=at("2027-02-10T23:59"))
    cluster = cluster_at("2027-02-08T00:00", definition(trigger=trigger, exclude=("closed",), move=Move.NEXT))
    cluster.must(SetCalendar("closed", ("02-10",)))
    cluster.run_until(at("2027-02-12T00:00"))
    assert ledger(cluster) == ["02-10 09 missed calendar_cannot_move"]


def test_a_slot_keeps_its_instant_when_last_years_holidays_leave_the_calendar():
    cluster = cluster_at("2026-12-31T12:00", moving("0 9 1 * *", Move.NEXT), rules=("2027-01-01", *WEEKEND))
    cluster.run_until(at("2027-01-05T00:00"))
    cluster.now_ms = at("2027-12-20T00:00")
    cluster.must(SetCalendar("closed", ("2028-01-01", *WEEKEND)))
    assert slots_now(cluster, at("2027-01-01T00:00"), at("2027-01-31T00:00")).slots == (at("2027-01-04T09:00"),)


def test_a_slot_that_ran_does_not_move_when_its_day_is_excluded_later():
    cluster = cluster_at("2027-02-10T00:00", moving("0 9 10 * *", None))
    cluster.run_until(at("2027-02-10T12:00"))
    cluster.must(SetCalendar("closed", ("02-10",)))
    cluster.must(PutJob(moving("0 9 10 * *", Move.NEXT)))
    cluster.run_until(at("2027-02-12T00:00"))
    assert ledger(cluster) == ["02-10 09 succeeded"]


def test_a_slot_that_had_moved_to_before_the_creation_of_the_job_can_come_back():
    cluster = cluster_at("2027-02-09T12:00", moving("0 9 10 * *", Move.PREVIOUS), rules=("02-10",))
    cluster.must(SetCalendar("closed", WEEKEND))
    cluster.run_until(at("2027-02-12T00:00"))
    assert ledger(cluster) == ["02-10 09 succeeded"]


@pytest.mark.parametrize(("is_backfilled", "expected"), [(False, "01-09"), (True, "01-11")])
def test_a_slot_before_the_creation_of_the_job_keeps_its_instant_only_after_a_backfill(is_backfilled, expected):
    cluster = cluster_at("2027-02-08T00:00", moving("0 9 9 * *", Move.NEXT))
    january = at("2027-01-01T00:00"), at("2027-01-31T00:00")
    if is_backfilled:
        cluster.backfill("job", *january)
    cluster.run_until(at("2027-02-09T12:00"))
    cluster.must(SetCalendar("closed", ("sun",)))
    assert slots_now(cluster, *january).slots == (at(f"2027-{expected}T09:00"),)


def test_a_new_schedule_does_not_inherit_the_held_days_of_the_old_one():
    cluster = cluster_at("2027-02-01T00:00", moving("0 9 1 * *", Move.NEXT))
    cluster.run_until(at("2027-02-07T12:00"))
    for expression in ("0 9 1 * *", "0 9 6 * *"):
        cluster.must(PutJob(moving(expression, None)))
    cluster.run_until(at("2027-02-09T00:00"))
    assert ran(cluster) == ["02-01 09"]


def test_the_past_slots_of_a_new_schedule_follow_the_present_calendars():
    cluster = cluster_at("2027-02-05T00:00", moving("0 8 6 * *", Move.NEXT))
    cluster.run_until(at("2027-02-09T12:00"))
    for command in (SetCalendar("closed", ("sun",)), PutJob(moving("0 9 6 * *", Move.NEXT))):
        cluster.must(command)
    february = at("2027-02-01T00:00"), cluster.now_ms
    assert slots_now(cluster, *february).slots == (at("2027-02-06T09:00"),)
    cluster.backfill("job", *february)
    cluster.must(SetCalendar("closed", ("sun", "02-20")))
    assert slots_now(cluster, *february).slots == (at("2027-02-06T09:00"),)


@pytest.mark.parametrize(("is_backfilled", "expected"), [(False, "02-06"), (True, "02-08")])
def test_a_slot_before_the_start_of_its_schedule_keeps_its_instant_only_after_a_backfill(is_backfilled, expected):
    cluster = cluster_at("2027-02-04T12:00", moving("0 2 * * *", Move.NEXT))
    cluster.backfill("job", at("2027-02-01T00:00"), cluster.now_ms)
    cluster.run_until(at("2027-02-09T12:00"))
    cluster.must(PutJob(moving("0 9 6 * *", Move.NEXT)))
    february = at("2027-02-01T00:00"), cluster.now_ms
    if is_backfilled:
        cluster.backfill("job", *february)
    cluster.must(SetCalendar("closed", ("sun",)))
    assert slots_now(cluster, *february).slots == (at(f"2027-{expected}T09:00"),)


def test_a_backfill_of_the_old_schedule_pins_no_slot_of_the_new_one():
    cluster = cluster_at("2027-02-09T12:00", moving("0 2 * * *", Move.NEXT))
    february = at("2027-02-01T00:00"), cluster.now_ms
    cluster.must(Backfill("default/job", slots_now(cluster, *february).slots))
    cluster.must(PutJob(moving("0 9 6 * *", Move.NEXT)))
    cluster.run_until(cluster.now_ms + HOUR)
    cluster.must(SetCalendar("closed", ("sun",)))
    assert slots_now(cluster, *february).slots == (at("2027-02-06T09:00"),)


def test_a_moved_slot_that_waits_behind_a_coming_one_is_missed_when_the_schedule_is_replaced():
    row = definition(trigger=CronTrigger("0 9 8 * *", more=("0 15 7 * *",)), exclude=("closed",), move=Move.NEXT)
    cluster = cluster_at("2027-02-06T00:00", row)
    cluster.run_until(at("2027-02-08T03:00"))
    cluster.must(PutJob(moving("0 9 20 * *", Move.NEXT)))
    cluster.settle()
    assert ledger(cluster) == ["02-07 15 missed due_at_edit"]


def test_a_slot_that_a_new_schedule_has_missed_keeps_its_instant():
    cluster = cluster_at("2027-02-09T00:00", moving("30 2 * * *", Move.NEXT))
    cluster.run_until(at("2027-02-09T02:15"))
    cluster.must(PutJob(moving("0 2 * * *", Move.NEXT)))
    cluster.settle()
    cluster.must(SetCalendar("closed", ("02-09",)))
    state, row = cluster.state, job(cluster.state)
    assert origins_of(row, state.calendars, at("2027-02-10T02:00")) == [at("2027-02-10T02:00")]


def test_a_slot_that_ran_is_not_moved_by_a_calendar_that_came_under_another_schedule():
    cluster = cluster_at("2027-02-06T00:00", scheduled("job", "0 9 6 * *"))
    cluster.run_until(at("2027-02-07T00:00"))
    for row in (scheduled("job", "0 9 20 * *"), moving("0 9 20 * *", Move.NEXT), moving("0 9 6 * *", Move.NEXT)):
        cluster.must(PutJob(row))
    cluster.run_until(at("2027-02-09T00:00"))
    assert ran(cluster) == ["02-06 09"]


def test_a_slot_keeps_its_instant_when_its_schedule_comes_back():
    cluster = cluster_at("2027-02-05T00:00", moving("0 9 6 * *", Move.NEXT))
    cluster.run_until(at("2027-02-09T00:00"))
    for command in (
        PutJob(moving("0 9 20 * *", Move.NEXT)),
        SetCalendar("closed", ("sun",)),
        RollBackJob("default/job"),
    ):
        cluster.must(command)
    assert slots_now(cluster, at("2027-02-01T00:00"), cluster.now_ms).slots == (at("2027-02-08T09:00"),)


def test_a_day_is_excluded_between_two_of_its_slots():
    row = definition(trigger=CronTrigger("0 9 8 * *", more=("0 15 7 * *",)), exclude=("closed",), move=Move.NEXT)
    cluster = cluster_at("2027-02-06T00:00", row)
    cluster.run_until(at("2027-02-08T12:00"))
    cluster.must(SetCalendar("closed", (*WEEKEND, "02-08")))
    cluster.run_until(at("2027-02-11T00:00"))
    assert ledger(cluster) == ["02-08 09 succeeded", "02-09 15 succeeded"]


@pytest.mark.parametrize("trigger", [CronTrigger("30 2 * * *"), ManualTrigger(), AtTrigger(at("2027-02-11T02:00"))])
def test_slots_that_are_due_when_the_trigger_is_replaced_are_decided(trigger):
    cluster = cluster_at("2027-02-08T12:00", scheduled("job", "0 2 * * *"))
    cluster.now_ms = at("2027-02-11T03:00")  # a new leader applies the edit before it plans
    cluster.must(PutJob(definition(trigger=trigger)))
    cluster.settle()
    assert ledger(cluster) == ["02-09 02 missed misfire_window", "02-10 02 missed misfire_window", "02-11 02 succeeded"]
    assert not cluster.state.cursors[job(cluster.state).uid].backlogs


@pytest.mark.parametrize(
    ("before", "edited", "after", "expected"),
    [
        ("30 2 * * *", "02:15", "0 2 * * *", ["02-09 02 missed due_at_edit"]),
        ("30 2 * * *", "01:45", "0 2 * * *", ["02-09 02 succeeded"]),
        ("0 2 * * *", "03:00", "30 2 * * *", ["02-09 02 succeeded"]),
        ("0 20 * * *", "15:00", "0 2 * * tue", []),
        ("30 23 * * *", "23:10", "0 * * * *", []),
    ],
)
def test_a_night_that_an_earlier_time_costs_is_missed(before, edited, after, expected):
    cluster = cluster_at("2027-02-09T00:00", scheduled("job", before))
    cluster.run_until(at(f"2027-02-09T{edited}"))
    cluster.must(PutJob(scheduled("job", after)))
    cluster.run_until(at("2027-02-09T23:20"))
    assert ledger(cluster) == expected


@pytest.mark.parametrize(
    ("expressions", "expected"),
    [
        (["0 10 1 * *"], ["05-03 10 succeeded"]),
        (["0 9 15 * *"], ["05-01 09 missed due_at_edit"]),
        (["0 9 15 * *", "0 9 1 * *"], ["05-01 09 missed due_at_edit", "05-03 09 skipped calendar_had_turn"]),
    ],
)
def test_the_schedule_is_replaced_while_a_moved_slot_waits(expressions, expected):
    cluster = cluster_at("2027-04-30T00:00", moving("0 9 1 * *", Move.NEXT))
    cluster.run_until(at("2027-05-02T12:00"))
    for expression in expressions:
        cluster.must(PutJob(moving(expression, Move.NEXT)))
        cluster.settle()
    cluster.run_until(at("2027-05-04T00:00"))
    assert ledger(cluster) == expected


def test_an_at_of_a_later_day_does_not_take_the_place_of_a_moved_slot():
    cluster = cluster_at("2027-04-30T00:00", moving("0 9 1 * *", Move.NEXT))
    cluster.run_until(at("2027-05-02T12:00"))
    cluster.must(PutJob(definition(trigger=AtTrigger(at("2027-05-20T09:00")))))
    cluster.settle()
    assert ledger(cluster) == ["05-01 09 missed due_at_edit"]


def test_a_paused_job_misses_nothing_through_an_edit():
    cluster = cluster_at("2027-02-09T00:00", scheduled("job", "30 2 * * *"))
    cluster.run_until(at("2027-02-09T02:15"))
    cluster.must(PutJob(scheduled("job", "0 2 * * *"), paused=True))
    cluster.settle()
    assert (ledger(cluster), problems(cluster)) == (["02-09 02 skipped job_paused"], [])


def test_a_long_backlog_takes_several_commands():
    cluster = cluster_at("2027-02-08T12:00", definition(trigger=EveryTrigger(MINUTE)))
    cluster.now_ms += 600 * MINUTE
    cluster.must(PutJob(definition(trigger=ManualTrigger())))
    cluster.settle()
    assert Counter(line.split()[2] for line in ledger(cluster)) == {"missed": 599, "succeeded": 1}


def test_a_due_slot_is_missed_if_the_nodes_take_over_with_another_trigger():
    cluster = cluster_at("2027-02-08T12:00", definition(trigger=EveryTrigger(HOUR)))
    cluster.now_ms += HOUR
    cluster.must(PutJob(definition(trigger=EveryTrigger(2 * HOUR), mode=Mode.SLICE, slice_ms=DAY, nodes=("a",))))
    cluster.settle()
    assert ledger(cluster) == ["02-08 13 missed due_at_edit"]


def test_an_old_trigger_that_this_node_cannot_read_does_not_hold_up_the_new_one():
    cluster = cluster_at("2027-02-08T12:00", scheduled("job", "0 2 * * *", "Mars/Olympus"))
    cluster.must(PutJob(scheduled("job", "0 13 * * *")))
    cluster.run_until(at("2027-02-08T14:00"))
    assert ran(cluster) == ["02-08 13"]


def test_at_is_set_to_an_instant_that_has_just_passed():
    cluster = cluster_at("2027-02-08T12:30", definition(trigger=AtTrigger(at("2027-02-09T00:00"))))
    for text in ("2027-02-08T12:00", "2027-02-08T09:00", "2027-02-08T12:00"):
        cluster.must(PutJob(definition(trigger=AtTrigger(at(text)))))
        cluster.settle()
    assert ledger(cluster) == ["02-08 12 succeeded", "02-08 09 skipped already_past"]


def test_another_zone_gives_a_single_slot_no_second_turn():
    row = definition(trigger=AtTrigger(at("2027-02-05T20:00")), exclude=("closed",), move=Move.NEXT)
    cluster = cluster_at("2027-02-05T19:00", row)
    cluster.run_until(at("2027-02-05T21:00"))
    cluster.must(PutJob(replace(row, trigger=replace(row.trigger, timezone="Asia/Tokyo"))))
    cluster.run_until(at("2027-02-09T00:00"))
    assert ran(cluster) == ["02-05 20"]


def test_what_a_job_remembers_is_bounded():
    cluster = cluster_at("2027-02-08T12:00", moving("0 9 * * *", Move.NEXT))
    for n in range(2 * FORMER_CALENDARS_KEPT):
        cluster.must(PutJob(moving(f"{n % 60} 9 * * *", (Move.PREVIOUS, Move.NEXT)[n % 2])))
    row = job(cluster.state)
    assert len(row.former_calendars) == FORMER_CALENDARS_KEPT
    assert len(cluster.state.cursors[row.uid].backlogs) == BACKLOGS_MAX


@pytest.mark.parametrize(
    ("before", "expression", "after", "expected"),
    [
        (None, "0 9 10 * *", Move.NEXT, ["02-10 09", "03-11 09"]),
        (Move.PREVIOUS, "0 9 10 * *", Move.NEXT, ["02-10 09", "03-11 09"]),
        (Move.NEXT, "0 8 10 * *", Move.NEXT, ["02-10 09", "03-11 08"]),
    ],
)
def test_at_level_4_an_edit_gives_no_slot_a_second_turn(before, expression, after, expected):
    cluster = NightlyCluster(None, start_ms=at("2027-02-08T00:00"), level=4)
    cluster.must(SetCalendar("closed", ("03-10",)))
    cluster.must(PutJob(moving("0 9 10 * *", before)))
    cluster.run_until(at("2027-02-10T12:00"))
    cluster.must(PutJob(moving(expression, after)))
    cluster.run_until(at("2027-03-12T00:00"))
    assert ran(cluster) == expected


@pytest.mark.parametrize("edited_at_level_4", [True, False])
def test_a_slot_that_ran_early_at_level_4_does_not_run_again(edited_at_level_4, monkeypatch):
    def as_release_0_4(job, cursor, *, calendars, **times):
        fire = next_fire(job, cursor, calendars=calendars, **times)
        if cluster.state.level > 4 or not fire.included_slots:
            return fire
        return replace(fire, last_origin_ms=origins_of(job, calendars, fire.included_slots[-1])[-1])

    monkeypatch.setattr("peercron.core.planner.planner.next_fire", as_release_0_4)
    cluster = NightlyCluster(None, start_ms=at("2027-02-08T00:00"), level=4)
    cluster.must(SetCalendar("closed", ("02-10",)))
    cluster.must(PutJob(moving("0 9 10 * *", Move.PREVIOUS)))
    cluster.run_until(at("2027-02-09T12:00"))
    commands = [SetCalendar("closed", WEEKEND), OpenSession(info("a", level=LEVEL), 2)]
    for command in commands if edited_at_level_4 else reversed(commands):
        cluster.must(command)
    assert cluster.state.level == LEVEL
    cluster.run_until(at("2027-03-11T00:00"))
    assert ran(cluster) == ["02-09 09", "03-10 09"]


@pytest.mark.parametrize("seed", range(40))
def test_each_origin_gets_one_turn_whatever_is_edited(seed):
    """Each origin has its own minute, so the minute of a ledger entry tells which origin it stands for."""
    rng = random.Random(seed)
    zone, first = ZoneInfo(rng.choice(["UTC", "Europe/Berlin", "Pacific/Auckland"])), date(2027, 3, 20)
    origins = {n: datetime(2027, 3, 24 + n % 8, rng.choice([0, 9, 15, 23]), n, tzinfo=zone) for n in range(12)}
    texts = [f"{n} {each.hour} {each.day} 3 *" for n, each in origins.items()]

    def some_rules():
        return ("01-01", *[str(first + timedelta(n)) for n in range(2, 14) if rng.random() < 0.35])

    def some_job():
        trigger = CronTrigger(texts[0], zone.key, more=tuple(texts[1:]))
        return definition(trigger=trigger, exclude=("closed",), move=rng.choice([*Move, None]), **ALL)

    cluster = cluster_at("2027-03-18T00:00", some_job(), rules=some_rules())
    for _ in range(12):
        cluster.now_ms += rng.randrange(40) * HOUR + 30 * MINUTE
        for _ in range(rng.choice([0, 1, 1, 1])):  # otherwise the edit comes before the leader has planned
            cluster.settle()
        cluster.must(rng.choice([SetCalendar("closed", some_rules()), PutJob(some_job())]))
    cluster.now_ms = at("2027-04-20T00:00")
    cluster.settle()
    state, row = cluster.state, job(cluster.state)
    found = list(entries_of(state, row.uid))
    turns = [entry.slot_ms for entry in found if entry.outcome != "skipped"]
    assert {entry.slot_ms // MINUTE % 60 for entry in found} == set(origins)
    assert len({slot_ms // MINUTE % 60 for slot_ms in turns}) == len(turns)
    schedule, span = schedule_of(row, state.calendars), (at("2027-03-01T00:00"), cluster.now_ms, row.uid, 99)
    assert len(slots := slots_between(schedule, *span)) == len(origins)
    assert set(turns) <= set(slots) == set(latest_slots(schedule, *span))
    for slot_ms in turns:
        origin_ms = int(origins[slot_ms // MINUTE % 60].timestamp()) * 1_000
        assert origins_of(row, state.calendars, slot_ms) == [origin_ms]
        assert moved_to(row, state.calendars, origin_ms) == slot_ms
