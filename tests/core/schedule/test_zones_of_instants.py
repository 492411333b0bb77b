"""Calendars judge `every` and `at` by the days of the job's time zone."""

from __future__ import annotations

import random
from datetime import UTC, datetime, timedelta
from zoneinfo import ZoneInfo

import pytest

from peercron.core.model.jobs import Job
from peercron.core.model.policies import Move
from peercron.core.model.triggers import AtTrigger, EveryTrigger
from peercron.core.schedule.calendars import day_of, left_out
from peercron.core.schedule.moved_slots import origins_of
from peercron.formats.jobspec.parse import read_job
from peercron.formats.jobspec.render import render_job
from tests.core.apply.flows.nightly_cluster import DAY, MINUTE
from tests.core.builders import definition
from tests.core.schedule.test_moves import at, cluster_at, ran, slots_of

WEEKEND = ("sat", "sun")
IN_TOKYO = {"name": "job", "shell": "true", "timezone": "Asia/Tokyo", "calendar": {"exclude": ["closed"]}}


def test_monday_morning_in_tokyo_is_no_sunday():
    cluster = cluster_at("2027-02-07T12:00", read_job(IN_TOKYO | {"at": "2027-02-08T08:00:00"}).definition)
    cluster.run_until(at("2027-02-08T00:00"))
    assert ran(cluster) == ["02-07 23"]


def test_an_interval_pauses_for_the_weekend_of_its_zone():
    row = read_job(IN_TOKYO | {"every": "90m"}).definition
    slots = slots_of(row, at("2027-02-05T00:00"), at("2027-02-09T00:00"))
    skipped = [slot_ms for slot_ms, _ in left_out(Job("1", row, 0, 0, 0), {"closed": WEEKEND}, slots)]
    assert (skipped[0], skipped[-1]) == (at("2027-02-05T15:00"), at("2027-02-07T13:30"))


@pytest.mark.parametrize(
    "keys",
    [
        {"every": "20s"},
        {"every": "7m", "not_after": "2027-12-31"},
        {"every": "7m", "anchor": "1970-01-01T00:00:00Z"},
        {"at": "2027-02-08T08:00:00"},
    ],
)
def test_a_job_keeps_its_zone(keys):
    row = read_job({"name": "job", "shell": "true", "timezone": "Asia/Tokyo"} | keys).definition
    shown = render_job(row)
    assert (shown["timezone"], shown.get("not_after")) == ("Asia/Tokyo", keys.get("not_after"))
    assert read_job(shown).definition == row


def test_a_moved_slot_keeps_its_local_time_when_the_clocks_change():
    row = definition(trigger=AtTrigger(at("2027-03-27T08:00"), "Europe/Berlin"), exclude=("closed",), move=Move.NEXT)
    assert slots_of(row, 0, at("2028-01-01T00:00"), WEEKEND) == [at("2027-03-29T07:00")]
    assert origins_of(Job("1", row, 0, 0, 0), {"closed": WEEKEND}, at("2027-03-29T07:00")) == [at("2027-03-27T08:00")]


@pytest.mark.parametrize("seed", range(40))
def test_moved_intervals_are_their_instants_at_the_same_local_time(seed):
    rng = random.Random(seed)
    zone, move = ZoneInfo(rng.choice(["Europe/Berlin", "Asia/Tokyo", "America/Havana"])), rng.choice(list(Move))
    first_ms = at(rng.choice(["2027-03-10T00:00", "2027-03-24T00:00", "2027-10-27T00:00", "2027-11-03T00:00"]))
    trigger = EveryTrigger(rng.choice([40, 50, 90, 410, 2_000]) * MINUTE, rng.randrange(60) * MINUTE, timezone=zone.key)
    closed, expected = rng.choice([WEEKEND, ("sat",), ("mon",), ("fri", "sat")]), set()
    instants = slots_of(definition(trigger=trigger), first_ms - 4 * DAY, first_ms + 12 * DAY)
    origins = [datetime.fromtimestamp(at_ms / 1_000, zone) for at_ms in instants]
    own = {origin.replace(tzinfo=None) for origin in origins}
    for origin in origins:
        local = origin
        while f"{local:%a}".lower() in closed:
            local += timedelta(1 if move is Move.NEXT else -1)
        while local.astimezone(UTC).astimezone(zone).time() != local.time():  # in a gap
            local += timedelta(minutes=1)
        if local is origin or local.replace(tzinfo=None) not in own:
            expected.add(int(local.timestamp()) * 1_000)
    row = definition(trigger=trigger, exclude=("closed",), move=move)
    found = slots_of(row, first_ms, first_ms + 8 * DAY, closed)
    assert found == sorted(at_ms for at_ms in expected if first_ms < at_ms <= first_ms + 8 * DAY)
    assert not {f"{day_of(trigger, at_ms):%a}".lower() for at_ms in found} & set(closed)
