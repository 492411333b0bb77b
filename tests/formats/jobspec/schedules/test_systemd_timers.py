"""The hint for a line of a systemd timer has the times that `systemd-analyze calendar` prints."""

from __future__ import annotations

import os
import re
import shutil
import subprocess
from datetime import datetime
from random import Random

import pytest

from tests.formats.jobspec.schedules.followed_hints import START, refusal, times_of_hint

COUNT = 30
HINTS = {
    "weekly": "write '0 0 * * MON'",
    "Weekly Asia/Tokyo": "write '0 0 * * MON' with timezone = \"Asia/Tokyo\"",
    "minutely": "write '* * * * *'",
    "hourly": "write '@hourly'",
    "monthly": "write '@monthly'",
    "yearly": "write '@yearly'",
    "daily UTC": "write '0 0 * * *'",
    "quarterly": "write '0 0 1 1,4,7,10 *'",
    "semiannually": "write '0 0 1 1,7 *'",
    "Mon *-*-* 04:00:00": "write '0 4 * * MON'",
    "OnCalendar=Sat,Sun 10:00": "write '0 10 * * SAT,SUN'",
    "Monday..Wednesday,Fri-Sun, 8..17:30": "write '30 8-17 * * MON-WED,FRI-SUN'",
    "Mon..Sun": "write '0 0 * * *'",
    "*:0/15": "write '*/15 * * * *'",
    "*-*-* 1/6:00": "write '0 1-19/6 * * *'",
    "*:*:0/10": "write '*/10 * * * * *'",
    "04:00:30.000": "write '30 0 4 * * *'",
    "12-25": "write '0 0 25 12 *'",
    "*-*-1/2 06:00 Europe/Berlin": "write '0 6 */2 * *' with timezone = \"Europe/Berlin\"",
    "Sun *-*-01..07 03:00": "write '0 3 * * SUN#1'",
    "Tue,Thu *-*-8..14,29..31": "write '0 0 * * TUE#2,TUE#5,THU#2,THU#5'",
    "*-*~01 23:00": "write '0 23 L * *'",
    "Mon *-05~07/1": "write '0 0 * 5 1L'",
    "*-03..06~03": "write '0 0 29 3,5 *; 0 0 28 4,6 *'",
    "*-01~2..7/2": "write '0 0 26,28,30 1 *'",
    "2027-12-24 18:00": "write at = 2027-12-24T18:00:00Z",
    "Fri 27-12-24 18:00 Asia/Tokyo": "write at = 2027-12-24T18:00:00+09:00",
    "@1900000000": "write at = 2030-03-17T17:46:40Z",
    "2027..2028-*-01": "write '0 0 1 * *' with not_before = 2027-01-01 and not_after = 2028-12-31",
}


def times_of_systemd(line: str, zone: str = "UTC") -> list[datetime] | None:
    """Return the first times after START on a machine in this zone, or None if systemd refuses the line."""
    if shutil.which("systemd-analyze") is None:
        pytest.skip("systemd-analyze is not installed (Debian: systemd)")
    options = [f"--iterations={COUNT}", f"--base-time=@{int(START.timestamp())}"]
    command = ["systemd-analyze", "calendar", *options, line.removeprefix("OnCalendar=")]
    variables = {"PATH": os.environ["PATH"], "TZ": zone}
    result = subprocess.run(command, env=variables, capture_output=True, text=True, check=False)
    found = re.findall(r"(?:elapse|#\d+|\(in UTC\)): \w+ (\S+ \S+) UTC$", result.stdout, re.MULTILINE)
    return None if result.returncode else [datetime.fromisoformat(f"{text}Z") for text in found]


@pytest.mark.parametrize("line", HINTS)
def test_a_line_of_a_timer_gets_its_hint(line: str) -> None:
    assert HINTS[line] in refusal(line)


@pytest.mark.processes
def test_each_hint_is_the_same_schedule() -> None:
    for line in HINTS:
        assert times_of_hint(line, COUNT) == times_of_systemd(line), line


@pytest.mark.processes
def test_a_line_without_a_zone_is_read_in_that_of_the_job() -> None:
    for line in ("Mon *-*-* 04:00:00", "Mon 04:00 UTC", "2027-07-01 04:00"):
        assert times_of_hint(line, COUNT, "Europe/Berlin") == times_of_systemd(line, "Europe/Berlin")
        assert "in UTC unless" not in refusal(line, "Europe/Berlin")
    assert refusal("04:00").endswith("times are in UTC unless the job has a `timezone`")


@pytest.mark.parametrize(
    ("line", "why"),
    [
        ("Fri *-*-13", "both the weekday and the day"),
        ("Mon..Fri *-*~01", "both the weekday and the day"),
        ("Mon 2027-12-24", "both the weekday and the day"),
        ("*-*~03", "the end of February"),
        ("2027/2-01-01", "use `at`"),
        *[(line, "write five") for line in ("04:00:00.5", "25:00", "22..2:00", "*-*~*/2", "*-02-30", "4:00 Mars/Base")],
        *[(line, "write five") for line in ("OnUnitActiveSec=1M", "OnUnitActiveSec=1.5h", "OnBootSec=5min")],
    ],
)
def test_no_other_schedule_is_suggested(line: str, why: str) -> None:
    assert why in refusal(line)
    assert times_of_hint(line, COUNT) is None


def random_line(random: Random) -> str:
    def component(low: int, high: int, star: float) -> str:
        def term() -> str:
            first, last = sorted(random.sample(range(low, high + 1), 2))
            step = random.randint(1, last - first)
            return random.choice((f"{first:02}", str(last), f"{first}..{last}", f"{first}..{last}/{step}"))

        if random.random() < 0.15:
            step = random.randint(1, (high - low) // 2)
            return f"{low + random.randrange(step)}/{step}"
        return "*" if random.random() < star else ",".join(term() for _ in range(random.choice((1, 1, 2))))

    days = ("Mon", "tue", "Wednesday", "Thu", "FRI", "Sat", "Sun")
    first, last = (days[each] for each in sorted(random.sample(range(7), 2)))
    weekdays = random.choice(("", "", "", first, last, f"{first}..{last}", f"{last},{first}"))
    year = random.choice(("", "*-", "*-", "*-", "2027-", "2026..2028-"))
    day = random.choice((f"-{component(1, 31, 0.6)}",) * 3 + (f"~{component(1, 28, 0)}", "~1", "~07/1", "-15..21"))
    date = random.choice(("", *[f"{year}{component(1, 12, 0.5)}{day}"] * 3))
    time = f"{component(0, 23, 0.1)}:{component(0, 59, 0.1)}" + random.choice(("", ":00", f":{component(0, 59, 0.1)}"))
    time = random.choice((time, f"{random.randrange(24)}:{random.randrange(60):02}"))
    return " ".join(filter(None, (weekdays, date, time, random.choice(("", "", "UTC", "Asia/Kolkata")))))


@pytest.mark.processes
@pytest.mark.parametrize("seed", range(2))
def test_random_lines_get_the_same_schedule_or_a_reason(seed: int) -> None:
    random, compared = Random(seed), 0
    for _ in range(60):
        line = random_line(random)
        if not (expected := times_of_systemd(line)):
            continue
        if (found := times_of_hint(line, COUNT)) is None:
            assert "it looks like systemd, but" in refusal(line), line
        else:
            assert found == expected, line
            compared += 1
    assert compared > 30
