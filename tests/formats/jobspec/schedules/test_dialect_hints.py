"""Cron expressions of other products are refused. The error shows the expression that means the same here, if any."""

from __future__ import annotations

import re
from datetime import datetime, timedelta

import pytest

from peercron.core.model.triggers import CronTrigger
from peercron.formats.jobspec.schedules.dialect_hints import check_with_hints
from tests.formats.jobspec.schedules.followed_hints import refusal, times_of_hint


@pytest.mark.parametrize(
    ("expression", "instead"),
    [
        # In Quartz and AWS, a question mark means the same as a star, and Sunday is day 1 of the week.
        ("0 12 ? * MON", "write '0 12 * * MON'"),
        ("0 0 12 ? * 2-6", "Quartz; write '0 0 12 * * 1-5'"),
        ("0 0 12 * * ?", "Quartz; write '0 0 12 * * *'"),
        ("0 15 10 ? * 6L 2026-2028", "no field for the year here; write '0 15 10 * * 5L'"),
        ("0 15 10 ? * 6#3", "write '0 15 10 * * 5#3'"),
        ("0 0 12 ? * 6-2", "Quartz; write '0 0 12 * * 5-1'"),
        ("0 0 12 ? * 2/2", "Quartz; write '0 0 12 * * 1-6/2': at 12:00, on Monday, Wednesday and Friday"),
        ("0 0 12 ? * 02", "Quartz; write '0 0 12 * * 1'"),
        # Quartz refuses these two, so their weekdays are those of cron.
        ("0 15 10 * * 6 2026", "no field for the year; write '0 15 10 * * 6'"),
        ("0 0 12 ? * 0-4", "accepted; write '0 0 12 * * 0-4'"),
        ("cron(0 18 ? * 2-6 *)", "AWS; write '0 18 * * 1-5'"),
        ("0 18 ? * MON-FRI *", "AWS; write '0 18 * * MON-FRI'"),
        ("rate(5 minutes)", 'write every = "5m"'),
        ("@every 1h30m", 'write every = "1h30m"'),
        ("daily", "write '@daily'"),
        ("midnight", "write '@midnight'"),
        ("0 2 * * MON *", "no field for the year; write '0 2 * * MON': "),
        ("0 0 2 * * * /srv/backup.sh", "the key `shell`; write '0 0 2 * * *'"),
        ("0 0 2 * * mon /srv/backup.sh", "the key `shell`; write '0 0 2 * * MON'"),
        ("0 2 * Sept Tues-Thursday", "write '0 2 * SEP TUE-THU'"),
        ("Mon..Fri 02:30", "systemd; write '30 2 * * MON-FRI'"),
        ("*-*-* 04:00:00", "systemd; write '0 4 * * *'"),
        ("0 2 * * MON-FRI 15", "the seconds come first; write '15 0 2 * * MON-FRI'"),
        ("0 2 * * * 2027", "no field for the year; write '0 2 * * *'"),
        ("0 2 * * * /srv/backup.sh --all", "the key `shell`; write '0 2 * * *'"),
        ("0 2 * * 1–5", "write '0 2 * * 1-5'"),
        ("0 2 * * Monday", "write '0 2 * * MON'"),
    ],
)
def test_the_message_has_the_expression_to_write(expression: str, instead: str) -> None:
    assert instead in (check_with_hints(CronTrigger(expression)) or "")


def test_only_a_path_or_a_program_with_a_suffix_is_taken_for_a_command() -> None:
    assert "`shell`" in (check_with_hints(CronTrigger("0 2 * * * backup.sh")) or "")
    assert "`shell`" not in (check_with_hints(CronTrigger("0 2 * * MON x")) or "")


@pytest.mark.parametrize(
    "expression",
    [
        *("0 25 * * *", "0 2 * *", "0 0 15W * ?", "nonsense", "", "?" * 2_000, "0 2 * * mön"),
        *("0 2 * * monthly", "0 0 24 * * *", "0 0 31 2 ?", "? 12 * * *", "0 0 12 ? * 8", "0 0 12 ? * MON/2"),
        *("every 0 minutes", "rate(400 days)", "@every night", "cron(0 2 * *)"),
    ],
    ids=lambda text: text[:30],
)
def test_no_expression_is_suggested_for_other_texts(expression: str) -> None:
    assert not re.search("write ('|every)", refusal(expression))


@pytest.mark.parametrize(
    ("expression", "zone", "first", "pause"),
    [
        ("*/90 * * * *", "UTC", "2026-01-01T01:30Z", timedelta(minutes=90)),
        ("0 */90 * * * *", "UTC", "2026-01-01T01:30Z", timedelta(minutes=90)),
        ("0 0/90 * * * ?", "UTC", "2026-01-01T01:30Z", timedelta(minutes=90)),
        ("cron(0/90 * * * ? *)", "UTC", "2026-01-01T01:30Z", timedelta(minutes=90)),
        ("*/90 * * * * *", "UTC", "2026-01-01T00:01:30Z", timedelta(seconds=90)),
        ("0 */48 * * *", "UTC", "2026-01-03T00:00Z", timedelta(hours=48)),
        ("30 */36 * * *", "UTC", "2026-01-01T00:30Z", timedelta(hours=36)),
        ("15 4 */45 * *", "America/Lima", "2026-01-01T04:15-05:00", timedelta(days=45)),
        ("every 2 hours", "UTC", "2026-01-01T02:00Z", timedelta(hours=2)),
        ("OnUnitActiveSec=1h 30min", "UTC", "2026-01-01T01:30Z", timedelta(minutes=90)),
        ("OnUnitActiveSec=900", "UTC", "2026-01-01T00:15Z", timedelta(minutes=15)),
    ],
)
def test_a_step_beyond_its_field_gets_the_interval(expression: str, zone: str, first: str, pause: timedelta) -> None:
    assert 'write every = "' in refusal(expression, zone)
    start = datetime.fromisoformat(first)
    assert times_of_hint(expression, 3, zone) == [start, start + pause, start + 2 * pause]


@pytest.mark.parametrize(
    "expression",
    ["*/90 9-17 * * *", "*/90 * * * mon", "5/90 * * * *", "* */36 * * *", "0 0 */25 9 * *"],
)
def test_no_interval_is_given_that_would_lose_a_field(expression: str) -> None:
    assert refusal(expression).endswith("for a longer interval, use `every` instead of `schedule`")


@pytest.mark.parametrize(
    ("expression", "zone", "expected"),
    [
        ("0 18 24 12 * 2027", "UTC", ["2027-12-24T18:00Z"]),
        ("0 18 24 dec * 2027", "Europe/Berlin", ["2027-12-24T18:00+01:00"]),
        ("30 0 18 24 7 ? 2027", "Europe/Berlin", ["2027-07-24T18:00:30+02:00"]),
        ("30 0 18 24 7 * 2027", "UTC", ["2027-07-24T18:00:30Z"]),
        ("cron(0 18 24 12 ? 2027)", "UTC", ["2027-12-24T18:00Z"]),
        ("0 18 24 6,12 * 2027", "Asia/Tokyo", ["2027-06-24T18:00+09:00", "2027-12-24T18:00+09:00"]),
        ("0 0 1 1 * 2027-2028,2029", "UTC", ["2027-01-01T00:00Z", "2028-01-01T00:00Z", "2029-01-01T00:00Z"]),
        ("0 0 9 ? 12 6L 2027", "UTC", ["2027-12-31T09:00Z"]),
    ],
)
def test_a_year_gets_keys_with_the_same_times(expression: str, zone: str, expected: list[str]) -> None:
    assert re.search("write at = |use `at`", refusal(expression, zone))
    assert times_of_hint(expression, 5, zone) == list(map(datetime.fromisoformat, expected))


@pytest.mark.parametrize(
    "expression",
    [
        *("0 0 1 1 * 2027,2029", "0 0 1 1 * 2027/2", "0 0 1 1 * 2029-2027", "0 0 1 1 * 1969"),
        *("0 0 29 2 * 2027", "30 2 28 3 * 2027"),
    ],
)
def test_years_that_no_keys_express_get_no_value(expression: str) -> None:
    assert "no field for the year; use `at`" in refusal(expression, "Europe/Berlin")


@pytest.mark.parametrize("expression", ["*/90 * * * *", "0 18 24 12 * 2027", "04:00 Asia/Tokyo"])
def test_keys_for_one_of_several_expressions_need_a_job_of_their_own(expression: str) -> None:
    assert ", in a job of its own" in (check_with_hints(CronTrigger("@daily", more=(expression,))) or "")
