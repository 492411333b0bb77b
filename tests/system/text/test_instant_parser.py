from __future__ import annotations

import time
from collections.abc import Iterator
from datetime import UTC, datetime, timedelta, timezone
from zoneinfo import ZoneInfo

import pytest

from peercron.system.text.instant_parser import parse_period

NOW = datetime(2026, 12, 18, 7, 0, tzinfo=timezone(timedelta(hours=1)))


@pytest.mark.parametrize(
    ("text", "instant"),
    [
        ("8h", "2026-12-17T22:00:00Z"),
        ("18:00", "2026-12-17T17:00:00Z"),
        ("06:59", "2026-12-18T05:59:00Z"),
        ("2026-12-01", "2026-11-30T23:00:00Z"),
        ("2026-12-01 02:30", "2026-12-01T01:30:00Z"),
        ("now", "2026-12-18T06:00:00Z"),
        ("2026-12-01 02:30 Asia/Tokyo", "2026-11-30T17:30:00Z"),
        ("2026-10-25 02:30:00+01:00 Europe/Berlin", "2026-10-25T01:30:00Z"),
        ("2026-12-01T02:30:00Z", "2026-12-01T02:30:00Z"),
    ],
)
def test_an_instant_of_the_past_is_read_as_people_write_it(text: str, instant: str) -> None:
    assert parse_period(text, NOW, NOW.tzinfo).first == datetime.fromisoformat(instant)


@pytest.mark.parametrize(
    "text",
    ["", "yesterday", "25:00", "8", "9999999d", "12-01", "0001-01-01", "UTC", "2026-12-01 Mars/Base"],
)
def test_other_texts_are_refused_with_the_accepted_form(text: str) -> None:
    with pytest.raises(ValueError, match="a duration like 8h"):
        parse_period(text, NOW, NOW.tzinfo)


@pytest.mark.parametrize(
    ("text", "instant"),
    [("+8h", "2026-12-18T14:00:00Z"), ("18:00", "2026-12-18T17:00:00Z"), ("07:00", "2026-12-19T06:00:00Z")],
)
def test_in_the_future_a_duration_and_a_time_of_day_lie_ahead(text: str, instant: str) -> None:
    assert parse_period(text, NOW, NOW.tzinfo, is_future=True).first == datetime.fromisoformat(instant)


@pytest.fixture(params=["named", "of the C library"])
def berlin(request: pytest.FixtureRequest) -> Iterator[ZoneInfo | None]:
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("TZ", "CET-1CEST,M3.5.0,M10.5.0/3")
        time.tzset()
        yield ZoneInfo("Europe/Berlin") if request.param == "named" else None
    time.tzset()


@pytest.mark.parametrize(
    ("text", "first", "last"),
    [
        pytest.param("2026-03-29 02:30", "2026-03-29T01:00:00Z", "2026-03-29T01:00:00Z", id="skipped"),
        pytest.param("2026-10-25 02:30", "2026-10-25T00:30:00Z", "2026-10-25T01:30:00Z", id="repeated"),
        pytest.param("2026-03-29", "2026-03-28T23:00:00Z", "2026-03-29T21:59:59.999Z", id="23 hours"),
        pytest.param("2026-10-25", "2026-10-24T22:00:00Z", "2026-10-25T22:59:59.999Z", id="25 hours"),
        pytest.param("2026-09-06 America/Santiago", "2026-09-06T04:00Z", "2026-09-07T02:59:59.999Z", id="no midnight"),
    ],
)
def test_clock_changes(berlin: ZoneInfo | None, text: str, first: str, last: str) -> None:
    assert parse_period(text, NOW, berlin)[:2] == (datetime.fromisoformat(first), datetime.fromisoformat(last))


def test_between_the_two_occurrences_of_a_time_the_next_one_is_the_second(berlin: ZoneInfo | None) -> None:
    between = datetime(2026, 10, 25, 0, 45, tzinfo=UTC)
    assert parse_period("02:30", between, berlin, is_future=True).first == between + timedelta(minutes=45)


def test_a_date_at_the_end_of_time_is_refused_as_too_far_away():
    with pytest.raises(ValueError, match="too far away"):
        parse_period("9999-12-31", datetime(2026, 1, 1, tzinfo=UTC), UTC)
