"""A range whose end is smaller than its start wraps around, as in the crontab of Celery."""

from __future__ import annotations

from datetime import UTC, datetime, timedelta
from itertools import islice
from random import Random

import pytest

from peercron.core.model.triggers import CronTrigger
from peercron.core.schedule import cron
from peercron.core.schedule.slots import check, slots_after
from peercron.formats.jobspec.schedules.in_words import cron_in_words

#: A Friday.
NEW_YEAR = datetime(2027, 1, 1, tzinfo=UTC)
DAYS = ("sun", "mon", "tue", "wed", "thu", "fri", "sat")
MONTHS = ("jan", "feb", "mar", "apr", "may", "jun", "jul", "aug", "sep", "oct", "nov", "dec")
#: The values of the five fields, each with its names.
FIELDS = ((range(60), ()), (range(24), ()), (range(1, 32), ()), (range(1, 13), MONTHS), (range(7), DAYS))


def times(trigger: CronTrigger, after: datetime = NEW_YEAR, count: int = 400) -> list[datetime]:
    slots = islice(slots_after(trigger, int(after.timestamp()) * 1_000, "uid"), count)
    return [datetime.fromtimestamp(slot_ms // 1_000, UTC) for slot_ms in slots]


@pytest.mark.parametrize(
    ("wrapping", "listed"),
    [
        ("0 9 * * mon-sun", "0 9 * * *"),
        ("0 9 * * sat-sun", "0 9 * * sat,sun"),
        ("0 9 * * fri-mon", "0 9 * * fri,sat,sun,mon"),
        ("0 22-6 * * *", "0 22,23,0,1,2,3,4,5,6 * * *"),
        ("0 9 1 nov-feb *", "0 9 1 nov,dec,jan,feb *"),
        ("58-1 0 9 * * *", "58,59,0,1 0 9 * * *"),
        ("0 12,22-1,3 * * *", "0 12,22,23,0,1,3 * * *"),
        ("0 9 30-2,L * *", "0 9 30,31,1,2,L * *"),
        # A step counts on across the end of the field. It counts each month as 31 days, and Sunday once.
        ("50-10/7 9 * * *", "50,57,4 9 * * *"),
        ("0 9 28-3/2 * *", "0 9 28,30,1,3 * *"),
        ("0 9 * * fri-tue/2", "0 9 * * fri,sun,tue"),
        ("0 23-1/24 * * *", "0 23 * * *"),
        ("0 9 * * 7-2", "0 9 * * sun,mon,tue"),
        ("0 9 * * 7-3/2", "0 9 * * sun,tue"),
        ("0 9 * * 6-0", "0 9 * * sat,sun"),
        ("0 9 * * 7-0", "0 9 * * sun"),
        ("0 9 * * 7-sat", "0 9 * * *"),
        # One of two day fields is enough.
        ("0 9 13 * sat-sun", "0 9 13 * sat,sun"),
    ],
)
def test_a_range_wraps_around(wrapping: str, listed: str) -> None:
    assert check(CronTrigger(wrapping)) is None
    assert times(CronTrigger(wrapping)) == times(CronTrigger(listed)) == times(CronTrigger(cron.unwrapped(wrapping)))
    assert cron_in_words(wrapping) == cron_in_words(listed)


@pytest.mark.parametrize(("day", "hours"), [("2027-03-27", [22, 23, 0, 1]), ("2027-10-30", [21, 22, 23, 0, 2])])
def test_hours_that_wrap_are_fixed_times_when_the_clocks_change(day: str, hours: list[int]) -> None:
    noon = datetime.fromisoformat(f"{day}T12:00Z")
    night = times(CronTrigger("0 23-3 * * *", "Europe/Berlin"), noon, 10)
    assert [each.hour for each in night if each < noon + timedelta(1)] == hours


def random_field(random: Random, values: range, names: tuple[str, ...]) -> str:
    def term() -> str:
        ends = sorted(random.sample(values, 2), reverse=random.random() < 0.8)
        text = "-".join(names[end - values[0]] if names and random.random() < 0.5 else str(end) for end in ends)
        return text + random.choice(("", f"/{random.randint(1, 4)}", f"/{random.randint(1, len(values))}"))

    return ",".join(term() for _ in range(random.choice((1, 1, 2, 3))))


def times_of_celery(fields: list[str], after: datetime, count: int) -> list[datetime]:
    from celery.schedules import crontab

    keys = dict(zip(("minute", "hour", "day_of_month", "month_of_year", "day_of_week"), fields, strict=True))
    found = [after]
    schedule = crontab(**keys, nowfun=lambda: found[-1])
    for _ in range(count):
        found.append(found[-1] + schedule.remaining_estimate(found[-1]))
    return found[1:]


@pytest.mark.parametrize("seed", range(4))
def test_the_times_are_those_of_celery(seed: int) -> None:
    random = Random(seed)
    for _ in range(100):
        fields = [random_field(random, *field) for field in FIELDS]
        fields[random.choice((2, 4))] = "*"  # Celery requires that a day matches both fields
        for place in range(random.randint(0, 2)):  # few times a day, so that the comparison reaches other months
            fields[place] = "5"
        if "never fires" in (check(trigger := CronTrigger(" ".join(fields))) or ""):
            continue
        after = NEW_YEAR + timedelta(minutes=random.randrange(3_000_000))
        expected = times_of_celery(fields, after, 40)
        assert times(trigger, after, 40) == expected, (trigger.expression, after)
        assert times(CronTrigger(cron.unwrapped(trigger.expression)), after, 40) == expected


@pytest.mark.parametrize(
    "text",
    [
        *("0  8-18/2 * jan-Mar\tMon-fri", "0 0 * * 5-7", "0 0 * * sun-sun", "H(0-29) * * * *", "@daily", "6-2", ""),
        *("0 25-3 * * *", "0 22-3/0 * * *", "0 0 * * fri-x", f"0 3-1/{'9' * 5_000} * * *"),
    ],
    ids=lambda text: text[:30],
)
def test_a_text_without_a_valid_wrap_stays_as_it_is(text: str) -> None:
    assert cron.unwrapped(text) == text
