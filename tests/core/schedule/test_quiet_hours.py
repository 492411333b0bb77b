"""Quiet hours of a channel, and the time of its daily message."""

from __future__ import annotations

from datetime import datetime
from zoneinfo import ZoneInfo

import pytest

from peercron.core.schedule.quiet_hours import is_quiet, last_time_of_day, minute_of_day, quiet_minutes


def at(text: str, zone: str = "UTC") -> int:
    return int(datetime.fromisoformat(text).replace(tzinfo=ZoneInfo(zone)).timestamp()) * 1_000


@pytest.mark.parametrize(
    ("text", "minute"),
    [
        ("00:00", 0),
        ("07:05", 425),
        ("19:59", 1199),
        ("23:59", 1439),
        ("24:00", None),
        ("12:60", None),
        ("7:00", None),
        ("", None),
        ("07:00 ", None),
    ],
)
def test_a_time_of_day_has_two_digits_for_the_hour_and_the_minute(text: str, minute: int | None) -> None:
    assert minute_of_day(text) == minute


@pytest.mark.parametrize("text", ["", "07:00", "07:00-", "-07:00", "07:00-07:00", "22:00-25:00"])
def test_quiet_hours_need_two_different_times(text: str) -> None:
    assert quiet_minutes(text) is None
    assert not is_quiet(text, "UTC", at("2026-12-24T07:00"))


@pytest.mark.parametrize(
    ("hours", "clock", "quiet"),
    [
        ("11:30-13:00", "11:29", False),
        ("11:30-13:00", "11:30", True),
        ("11:30-13:00", "12:59", True),
        ("11:30-13:00", "13:00", False),
        ("22:00-07:00", "21:59", False),
        ("22:00-07:00", "22:00", True),
        ("22:00-07:00", "06:59", True),
        ("22:00-07:00", "07:00", False),
    ],
)
def test_quiet_hours_begin_with_their_first_minute_and_end_before_their_last(
    hours: str, clock: str, quiet: bool
) -> None:
    for zone in ("UTC", "Asia/Kolkata"):
        assert is_quiet(hours, zone, at(f"2026-12-24T{clock}", zone)) is quiet
    assert is_quiet(hours, "", at(f"2026-12-24T{clock}")) is quiet, "without a zone, the hours are in UTC"


@pytest.mark.parametrize(
    ("now", "last"),
    [
        ("2026-12-24T07:29:59", "2026-12-23T07:30"),
        ("2026-12-24T07:30", "2026-12-24T07:30"),
        ("2026-12-24T23:59", "2026-12-24T07:30"),
        ("2026-10-25T12:00", "2026-10-25T07:30"),
        ("2026-10-25T06:00", "2026-10-24T07:30"),
    ],
)
def test_the_daily_message_was_last_due_today_or_yesterday(now: str, last: str) -> None:
    zone = "Europe/Berlin"
    assert last_time_of_day("07:30", zone, at(now, zone) + 999) == at(last, zone)
    assert last_time_of_day("7:30", zone, at(now, zone)) == 0


def test_the_message_is_due_from_the_first_instant_of_its_minute() -> None:
    now_ms = at("2026-12-24T07:30")
    assert last_time_of_day("07:30", "", now_ms) == now_ms
    assert last_time_of_day("07:30", "", now_ms - 1) == now_ms - 86_400_000


def test_a_time_that_the_clock_repeats_is_the_first_one() -> None:
    first = at("2026-10-25T02:30", "Europe/Berlin")
    for now_ms in (first, first + 3_600_000, first + 2 * 3_600_000):
        assert last_time_of_day("02:30", "Europe/Berlin", now_ms) == first
