"""Schedules of crontab lines are read as Debian's cron 3.0pl1 reads them."""

from __future__ import annotations

import pytest

from peercron.cli.jobs.crontab.schedules import read_schedule


@pytest.mark.parametrize(
    ("written", "expression"),
    [
        ("*/5 8-18/2 1,15 jan-MAR Mon-fri", "*/5 8-18/2 1,15 jan-MAR Mon-fri"),
        ("0 0 * * 5-7", "0 0 * * 5-7"),
        ("@daily", "@daily"),
        # A step that is larger than the range matches only the first value. The star must stay, because
        # cron requires that both day fields match if one of them begins with a star.
        ("*/90 * * * *", "*/60 * * * *"),
        ("0 0 */40 * 1", "0 0 */31 * 1"),
        ("0-30/45 */24 * * *", "0-30/45 */24 * * *"),
    ],
)
def test_a_schedule_means_the_same_as_under_cron(written: str, expression: str) -> None:
    schedule = read_schedule(written)
    assert (schedule.expression, schedule.problem, schedule.never) == (expression, "", False)


def test_a_step_beyond_the_field_is_pointed_out() -> None:
    assert read_schedule("*/90 * * * *").remarks == (
        "minute: '*/90' matches only 0: the step is larger than the range",
    )


@pytest.mark.parametrize(
    ("written", "problem"),
    [
        ("5/15 * * * *", "minute: '5/15' must have a range before the step: write 5-59/15, or 5"),
        ("*/ * * * *", "minute: '*/' is not accepted; write 0-59, "),
        ("*/0 * * * *", "minute: '*/0' must have a step of at least 1"),
        ("0 0 0 * *", "day-of-month: '0' is not accepted; write 1-31, "),
        ("0 0 * january *", "month: 'january' is not accepted; write 1-12 or JAN-DEC, "),
        ("1,,2 * * * *", "minute: '' is not accepted; "),
        ("0 0 ? * *", "day-of-month: '?' is not accepted; write * instead of ?"),
        ("H * * * *", "minute: 'H' is not accepted; H is known to Jenkins"),
        ("@Daily", "@Daily is unknown to cron; use one of @yearly, "),
    ],
)
def test_a_schedule_that_cron_refuses_is_refused_with_the_cure(written: str, problem: str) -> None:
    schedule = read_schedule(written)
    assert schedule.problem.startswith(problem)
    assert (schedule.expression, schedule.refused) == ("", True)


@pytest.mark.parametrize(
    ("written", "problem"),
    [
        # Cron reads 5#2 as every Friday and 0~59 as minute 0. It never starts a line whose range runs backwards.
        ("0 0 * * 5#2", "day-of-week: '5#2' is not accepted; "),
        ("5\N{NO-BREAK SPACE}* * * * *", "minute: '5\\xa0*' has the character U+00A0; type the blanks"),
        ("0~59 * * * *", "minute: '0~59' is not accepted; Debian's cron does not know random times"),
        ("0 22-2 * * *", "hour: '22-2' runs backwards, so that cron never starts the line; write 22-23,0-2"),
        ("0 0 * * sat-sun", "day-of-week: 'sat-sun' runs backwards, so that cron never starts the line; write 6,0"),
        ("0 22-6/3 * * *", "hour: '22-6/3' runs backwards, so that cron never starts the line; write 22,1-4/3"),
        ("0 0 * * 7-2", "day-of-week: '7-2' runs backwards, so that cron never starts the line; write 0-2"),
        # Cron starts these lines at 12:00, and on the first of the month.
        ("0 12,22-2 * * *", "hour: '22-2' runs backwards, so that cron ignores this range; write 22-23,0-2, or"),
        ("0 0 1 * fri-mon", "day-of-week: 'fri-mon' runs backwards, so that cron ignores this range; write 5-6,0-1"),
    ],
)
def test_a_schedule_that_cron_misreads_is_refused_too(written: str, problem: str) -> None:
    schedule = read_schedule(written)
    assert schedule.problem.startswith(problem)
    assert (schedule.expression, schedule.refused) == ("", False)


def test_a_date_that_never_comes_is_no_error() -> None:
    assert read_schedule("0 0 31 2 *").never
    assert read_schedule("0 0 31 2 *").problem == ""


def test_a_schedule_that_is_too_long_is_refused() -> None:
    schedule = read_schedule(f"{'0,' * 600}0 * * * *")
    assert schedule.problem.startswith("expression: 1209 characters")
    assert not schedule.never
