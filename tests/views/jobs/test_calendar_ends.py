"""The next slot that a job's calendars allow, and findings on calendars that run out."""

from __future__ import annotations

import random
from dataclasses import replace
from datetime import UTC, date, datetime, timedelta

import pytest

from peercron.core.commands.calendars import SetCalendar
from peercron.core.model.jobs import Job
from peercron.core.model.triggers import AtTrigger, CronTrigger, EveryTrigger
from peercron.core.schedule.calendars import WEEKDAYS, left_out, next_included_slot
from peercron.core.schedule.slots import slots_between
from peercron.previews.job_preview import preview
from peercron.views.findings import Severity
from peercron.views.jobs.calendar_ends import calendar_trouble
from peercron.views.json_rows import upcoming_slot
from tests.core.builders import HOUR, cluster, definition, done, fired, put

DAY = 24 * HOUR
FRIDAY = int(datetime(2026, 12, 25, tzinfo=UTC).timestamp()) * 1_000
NIGHTLY = CronTrigger("0 2 * * *")


def with_calendar(rules, key, trigger=NIGHTLY):
    state = cluster("a")
    done(state, SetCalendar("days", rules), FRIDAY)
    return state, put(state, trigger=trigger, now_ms=FRIDAY, **{key: ("days",)})


def test_the_next_slot_of_a_job_is_never_on_an_excluded_day():
    state, job = with_calendar(("2026-12-25", "sat", "sun"), "exclude")
    fired(state, now_ms=FRIDAY, next_ms=FRIDAY + 2 * HOUR)
    assert upcoming_slot(state, job) == FRIDAY + 3 * DAY + 2 * HOUR
    assert calendar_trouble(state, job, FRIDAY) is None


def test_a_job_whose_calendar_has_run_out_has_no_next_slot_and_a_warning():
    state, job = with_calendar(("2026-12-01..2026-12-24",), "include")
    fired(state, now_ms=FRIDAY, next_ms=FRIDAY + 2 * HOUR)
    assert upcoming_slot(state, job) is None
    found = calendar_trouble(state, job, FRIDAY)
    assert (found.severity, found.check) == (Severity.WARNING, "calendar_ended")
    assert "has no day after 2026-12-24" in found.what
    assert any("no day after" in note for note in preview(state, job.definition, FRIDAY, "")["notes"])


@pytest.mark.parametrize(("last", "check"), [("2027-01-24", "calendar_ends"), ("2027-01-25", None)])
def test_the_end_of_a_calendar_is_announced_a_month_before(last, check):
    state, job = with_calendar((f"2026-01-01..{last}",), "include")
    found = calendar_trouble(state, job, FRIDAY)
    assert (found and found.check) == check


def test_a_schedule_that_only_meets_excluded_days_has_a_warning():
    state, job = with_calendar(("sat",), "exclude", CronTrigger("0 2 * * sat"))
    assert calendar_trouble(state, job, FRIDAY).check == "calendar_ended"


def test_the_preview_of_a_frequent_job_reaches_across_excluded_days():
    state, job = with_calendar(("2026-12-25..2027-01-06",), "exclude", EveryTrigger(1_000))
    assert preview(state, job.definition, FRIDAY, "")["next"][0] == "2027-01-07T00:00:00+00:00"


def test_days_at_the_end_of_all_dates_raise_nothing():
    state, job = with_calendar(("9999-12-31",), "include")
    assert next_included_slot(job, state.calendars, FRIDAY) is None


@pytest.mark.parametrize("seed", range(20))
def test_the_search_finds_the_same_slot_as_a_look_at_every_slot(seed):
    rng = random.Random(seed)

    def rule():
        day = date(2027, 3, 1) + timedelta(rng.randrange(60))
        return rng.choice(
            [f"{day}", f"{day}..{day + timedelta(rng.randrange(20))}", rng.choice(WEEKDAYS), f"{day:%m-%d}"]
        )

    calendars = {name: tuple(rule() for _ in range(rng.randint(1, 4))) for name in "ab"}
    # The clocks of Havana and Santiago change at midnight.
    zone = rng.choice(["UTC", "America/Havana", "America/Santiago", "Pacific/Auckland"])
    trigger = CronTrigger(rng.choice(["0 0 * * *", "30 23 * * *", "0 */6 * * *", "0 9 * * mon"]), zone)
    job = Job("1", definition(trigger=trigger, include=("a",) * rng.randrange(2), exclude=("b",)), 0, 0, 0)
    slots = slots_between(trigger, FRIDAY + 60 * DAY, FRIDAY + 140 * DAY, "1", 1_000)
    excluded = dict(left_out(job, calendars, slots))
    for after_ms in slots[::3]:
        expected = next((slot for slot in slots if slot > after_ms and slot not in excluded), None)
        found = next_included_slot(job, calendars, after_ms)
        assert found == expected or (expected is None and (found is None or found > slots[-1]))


@pytest.mark.parametrize("trigger", [AtTrigger(FRIDAY - DAY), CronTrigger("0 2 * * *", "No/Where")])
def test_calendars_are_not_blamed_if_the_trigger_gives_no_slot(trigger):
    state, job = with_calendar(("2026-12-01..2026-12-24",), "include")
    assert calendar_trouble(state, replace(job, definition=replace(job.definition, trigger=trigger)), FRIDAY) is None
