"""Schedules are described in words, so that users notice their mistakes."""

from __future__ import annotations

import pytest

from peercron.core.model.triggers import AtTrigger, CronTrigger, EveryTrigger, ManualTrigger
from peercron.core.schedule.cron import ExpressionError
from peercron.formats.jobspec.schedules.in_words import cron_in_words, trigger_in_words


@pytest.mark.parametrize(
    ("expression", "words"),
    [
        ("* * * * *", "every minute"),
        ("*/5 * * * *", "every 5 minutes"),
        ("*/25 * * * *", "at minute 0, 25 and 50 of every hour"),
        ("17 * * * *", "at minute 17 of every hour"),
        ("0 */2 * * *", "at minute 0 of every second hour"),
        ("0 8-17 * * mon-fri", "at minute 0 of hour 8 to 17, on Monday to Friday"),
        ("*/15 8-18 * * *", "every 15 minutes from 08:00 to 18:45"),
        ("*/15 8-9 * * *", "every 15 minutes from 08:00 to 09:45"),
        ("0 5 * * 1", "at 05:00, on Monday"),
        ("0 5 * * 0,6", "at 05:00, on Saturday and Sunday"),
        ("0 0 * jan-mar,7 *", "at 00:00, in January to March and July"),
        # A day must match one of the two day fields. If one of them begins with a star, the day must match both.
        ("30 4 1,15 * 5", "at 04:30, on day 1 and 15 of the month and on every Friday"),
        ("0 0 */15 * 1", "at 00:00, on day 1, 16 and 31 of the month, if it is a Monday"),
        ("0 0 1 * 0-6", "at 00:00, on day 1 of the month and on Monday to Sunday"),
        ("0 0 1-31 * 1", "at 00:00, on day 1 to 31 of the month and on every Monday"),
        ("0 0 1-31 * 0-6", "at 00:00"),
        # If there are six fields, the first one has the seconds.
        ("* */15 * * * *", "every second of minute 0, 15, 30 and 45 of every hour"),
        ("*/10 * * * * *", "every 10 seconds"),
        ("30 * * * * *", "at second 30 of every minute"),
        ("5 30 2 * * *", "at second 5 of 02:30"),
        ("* * 3 * * *", "every second of every minute of hour 3"),
        ("0 0 L * *", "at 00:00, on the last day of the month"),
        ("0 0 LW * *", "at 00:00, on the last weekday of the month"),
        ("0 0 * * 5#2", "at 00:00, on the second Friday of the month"),
        ("0 0 * * 5L", "at 00:00, on the last Friday of the month"),
        ("@weekly", "at 00:00, on Sunday"),
        ("H H * * *", "at a time that depends on the job, because H stands for a hash of the job"),
        ("0 1-6 * * *", "at 01:00, 02:00, 03:00, 04:00, 05:00 and 06:00"),
        ("0 1-7 * * *", "at minute 0 of hour 1 to 7"),
        ("5 30 1-6 * * *", "at second 5 of 01:30, 02:30, 03:30, 04:30, 05:30 and 06:30"),
        ("5 30 1-7 * * *", "at second 5 of minute 30 of hour 1 to 7"),
        ("*/20 2,5,9 * * *", "every 20 minutes of hour 2, 5 and 9"),
        ("*/10 2 * * *", "at 02:00, 02:10, 02:20, 02:30, 02:40 and 02:50"),
        ("*/5 2 * * *", "every 5 minutes of hour 2"),
        ("7 */3 * * *", "at minute 7 of every third hour"),
        ("5-59/10 * * * *", "at minute 5, 15, 25, 35, 45 and 55 of every hour"),
        ("0 0 1 * *", "at 00:00, on day 1 of the month"),
        ("0 0 1,2 * *", "at 00:00, on day 1 and 2 of the month"),
        ("0 0 1 * 1,3", "at 00:00, on day 1 of the month and on Monday and Wednesday"),
        ("0 0 1 * 5#1", "at 00:00, on day 1 of the month and on the first Friday of the month"),
        ("0 0 1 * 1,5L", "at 00:00, on day 1 of the month and on Monday and the last Friday of the month"),
    ],
)
def test_a_cron_expression_is_described_in_words(expression: str, words: str) -> None:
    assert cron_in_words(expression) == words


def test_a_job_shows_its_own_numbers_for_h() -> None:
    assert cron_in_words("H H * * *", lambda field: 3) == "at 03:03"


def test_an_invalid_expression_is_refused() -> None:
    with pytest.raises(ExpressionError, match="hour: '25'"):
        cron_in_words("0 25 * * *")


def test_each_kind_of_trigger_is_described_in_words() -> None:
    assert trigger_in_words(CronTrigger("H H * * *", "Europe/Berlin"), "a") == "at 04:37 (Europe/Berlin)"
    assert trigger_in_words(CronTrigger("@daily")) == "at 00:00 (UTC)"
    assert trigger_in_words(CronTrigger("*/5 * * * *", "Europe/Berlin")) == "every 5 minutes"
    assert [trigger_in_words(EveryTrigger(ms)) for ms in (100, 60_000, 5_400_000)] == [
        "every 100 milliseconds",
        "every minute",
        "every 1 hour 30 minutes",
    ]
    assert trigger_in_words(AtTrigger(1_798_135_200_000)) == "once, at 2026-12-24 18:00:00 UTC"
    assert trigger_in_words(AtTrigger(1_798_135_200_320)) == "once, at 2026-12-24 18:00:00.320 UTC"
    assert trigger_in_words(ManualTrigger()) == ""
