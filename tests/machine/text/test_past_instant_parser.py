from __future__ import annotations

from datetime import datetime, timedelta, timezone
from zoneinfo import ZoneInfo

import pytest

from peercron.system.text.past_instant_parser import past_instant

NOW = datetime(2026, 12, 18, 7, 0, tzinfo=timezone(timedelta(hours=1)))


@pytest.mark.parametrize(
    ("text", "instant"),
    [
        ("8h", "2026-12-17T22:00:00Z"),
        ("18:00", "2026-12-17T17:00:00Z"),
        ("06:59", "2026-12-18T05:59:00Z"),
        ("2026-12-01", "2026-11-30T23:00:00Z"),
        ("2026-12-01 02:30", "2026-12-01T01:30:00Z"),
        ("2026-12-01T02:30:00Z", "2026-12-01T02:30:00Z"),
    ],
)
def test_an_instant_of_the_past_is_read_as_people_write_it(text: str, instant: str) -> None:
    assert past_instant(text, NOW, NOW.tzinfo) == datetime.fromisoformat(instant)


@pytest.mark.parametrize("text", ["", "yesterday", "25:00", "8", "9999999d", "12-01"])
def test_other_texts_are_refused_with_the_accepted_form(text: str) -> None:
    with pytest.raises(ValueError, match="a duration like 8h"):
        past_instant(text, NOW, NOW.tzinfo)


def test_a_local_time_that_a_clock_change_skips_means_the_instant_of_the_change() -> None:
    berlin = ZoneInfo("Europe/Berlin")
    assert past_instant("2026-03-29 02:30", NOW, berlin) == datetime.fromisoformat("2026-03-29T01:00:00Z")
    assert past_instant("2026-10-25 02:30", NOW, berlin) == datetime.fromisoformat("2026-10-25T00:30:00Z")
