"""Triggers of APScheduler fire at the same times in peercron as in APScheduler itself."""

from __future__ import annotations

import random
from datetime import UTC, datetime, timedelta
from typing import Any

import pytest
from apscheduler.triggers.cron import CronTrigger as Oracle
from apscheduler.triggers.interval import IntervalTrigger as IntervalOracle

from peercron.apscheduler.triggers.cron import CronTrigger
from peercron.apscheduler.triggers.interval import IntervalTrigger
from peercron.core.model.triggers import CronTrigger as Slots
from peercron.core.schedule.slots import next_slot, slots_between
from peercron.errors import ConfigError
from peercron.formats.jobspec.parse import read_job
from peercron.units import instant_ms

START = datetime(2026, 12, 24, 11, 17, 42, tzinfo=UTC)
COUNT = 12
VALUES: dict[str, list[Any]] = {
    "month": ["*", 3, "1-6", "jan,jul", "*/4"],
    "day": ["*", 1, "last", "2nd fri", "last mon", "10-20", "*/9", "15, last", "1st mon,3rd  wed", "*/9,last sun"],
    "day_of_week": ["*", 0, 6, "mon-fri", "0-4", "sat,sun", "sat-sun", "*/2", "1-5/2", "4-6"],
    "hour": ["*", 2, "8-18", "*/5", "8, 20"],
    "minute": ["*", 30, "*/7", "5,55"],
    "second": ["*", 0, "*/20"],
}


def test_cron_triggers_have_the_same_slots_as_in_apscheduler() -> None:
    chooser, compared = random.Random(1), 0
    while compared < 300:
        names = chooser.sample(list(VALUES), chooser.randint(1, 4))
        fields = {name: chooser.choice(VALUES[name]) for name in names}
        fields |= chooser.choice(({}, {"year": "*"}, {"week": "*"}))
        try:
            expression = CronTrigger(**fields).keys["schedule"]
        except ValueError:
            assert {"day", "day_of_week"} <= set(fields), fields
            continue
        compared += 1
        oracle, at, now_ms = Oracle(**fields, timezone="UTC"), START, int(START.timestamp() * 1_000) - 1
        for _ in range(COUNT):
            expected = oracle.get_next_fire_time(None, at)
            found = next_slot(Slots(expression), now_ms, "x")
            assert found == (expected and expected.timestamp() * 1_000), (fields, expression)
            if expected is None or found is None:
                break
            at, now_ms = expected + timedelta(seconds=1), found


@pytest.mark.parametrize(
    "fields",
    [
        {"second": "50-10"},
        {"minute": "0,50-10/5"},
        {"hour": "22-6"},
        {"day": "last,28-3"},
        {"month": "nov-feb"},
        {"day_of_week": "fri-mon"},
    ],
    ids=str,
)
def test_no_range_wraps_around_as_in_apscheduler(fields: dict[str, str]) -> None:
    with pytest.raises(ValueError, match="must not be higher than the maximum"):
        Oracle(**fields)
    with pytest.raises(ValueError, match=f"{next(iter(fields))}: .* runs backwards") as raised:
        CronTrigger(**fields)
    assert isinstance(raised.value, ConfigError) or "day_of_week" in fields


def test_intervals_begin_at_their_start_date_as_in_apscheduler() -> None:
    limits = {"start_date": "2026-12-24 09:30:00", "end_date": "2026-12-25 11:00:00", "timezone": "Asia/Tokyo"}
    oracle, trigger = IntervalOracle(hours=7, **limits), IntervalTrigger(hours=7, **limits)
    slots = read_job({"name": "x", "shell": "x", **trigger.keys}).definition.trigger
    assert trigger.start is not None
    assert trigger.end is not None
    expected, previous = [], None
    while (previous := oracle.get_next_fire_time(previous, trigger.start)) is not None:
        expected.append(round(previous.timestamp() * 1_000))
    assert len(expected) == 4
    assert expected == list(slots_between(slots, instant_ms(trigger.start) - 1, instant_ms(trigger.end), "x", COUNT))
