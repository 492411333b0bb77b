"""The longest gap of a schedule, and the note of `plan` on an `expect.success` that is too short for it."""

from __future__ import annotations

from itertools import pairwise

import pytest

from peercron.core.cluster_state import ClusterState
from peercron.core.model.jobs import Job
from peercron.core.model.policies import Expect
from peercron.core.model.triggers import AtTrigger, CronTrigger, EveryTrigger, ManualTrigger
from peercron.core.schedule.calendars import left_out
from peercron.core.schedule.slots import slots_between
from peercron.previews.job_preview import longest_gap, notes
from tests.core.builders import HOUR, SECOND, definition

DAY = 24 * HOUR
#: 2026-12-18 00:00 UTC, a Friday.
NOW = 1_797_552_000_000
CALENDARS = {"holidays": ("12-24", "2027-03-26..2027-03-29"), "weekend": ("sat", "sun")}


@pytest.mark.parametrize(
    ("trigger", "keys", "length_ms"),
    [
        (CronTrigger("0 2 * * 1-5"), {}, 3 * DAY),
        (CronTrigger("0 2 * * 1-5"), {"exclude": ("holidays",)}, 5 * DAY),
        (CronTrigger("0 4 * * *", "Europe/Berlin"), {}, 25 * HOUR),
        (CronTrigger("0 0 1 * *"), {}, 31 * DAY),
        (CronTrigger("0 0 1 1 *"), {}, 366 * DAY),
        (CronTrigger("0 0 29 2 *"), {}, 1_461 * DAY),
        (CronTrigger("* 0-5,20-23 * * *", "Asia/Kolkata"), {}, 14 * HOUR + 60 * SECOND),
        (CronTrigger("0-10,50-59 * * * *"), {}, 40 * 60 * SECOND),
        (CronTrigger("0-10,50-59 * * * * *"), {}, 40 * SECOND),
        (EveryTrigger(5 * SECOND), {}, 5 * SECOND),
        (EveryTrigger(HOUR), {"include": ("weekend",)}, 5 * DAY + HOUR),
    ],
)
def test_the_longest_gap_is_found_at_every_scale(trigger, keys, length_ms) -> None:
    gap = longest_gap(Job("1", definition(trigger=trigger, **keys), 0, 0, 0), CALENDARS, NOW)
    assert gap is not None
    assert gap.length_ms == length_ms


@pytest.mark.parametrize("expression", ["30 1,22 * * 2,3", "0 9 1,2,20 * *", "15 12 * 3-9 5"])
def test_the_longest_gap_is_that_of_a_walk_through_all_slots(expression: str) -> None:
    job = Job("1", definition(trigger=CronTrigger(expression, "America/New_York"), exclude=("holidays",)), 0, 0, 0)
    slots = slots_between(job.definition.trigger, NOW, NOW + 500 * DAY, "1", 10_000)
    out = dict(left_out(job, CALENDARS, slots))
    included = [slot for slot in slots if slot not in out]
    pairs = [pair for pair in pairwise(included) if pair[0] <= included[0] + 367 * DAY]
    assert longest_gap(job, CALENDARS, NOW) == max(pairs, key=lambda pair: pair[1] - pair[0])


@pytest.mark.parametrize("trigger", [AtTrigger(NOW + DAY), ManualTrigger()])
def test_a_job_without_two_slots_has_no_gap(trigger) -> None:
    assert longest_gap(Job("1", definition(trigger=trigger), 0, 0, 0), {}, NOW) is None


def test_plan_says_when_the_schedule_has_a_longer_gap_than_expect_success() -> None:
    def said(hours: int) -> list[str]:
        weekdays = definition(trigger=CronTrigger("0 2 * * 1-5"), expect=Expect(success_ms=hours * HOUR))
        return list(notes(ClusterState(), weekdays, NOW, new=True))

    (note,) = said(26)
    assert note.startswith("expect.success: 1d2h raises false alarms: the job has no slot for 3d after 2026-12-18")
    assert (len(said(72)), said(74)) == (1, [])
