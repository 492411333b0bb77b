from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest

from peercron.core.commands.jobs import DeleteJob
from peercron.core.model.history_rows import Incident
from peercron.core.reasons import coded
from peercron.node.history.weekly_statistics import WEEK_MS
from tests.http_api.conftest import Site
from tests.node.history.rows import MINUTE, MONDAY, row

DAY = 86_400_000
#: 02:00 in Berlin, on the last Wednesday before NOW_MS.
SLOT = MONDAY + 2 * DAY + 60 * MINUTE


@pytest.fixture
async def nightly(site: Site) -> Site:
    """Return a node with the history of a nightly job."""
    await site.put_job("backup", schedule="0 2 * * *", timezone="Europe/Berlin", every=None)
    await site.get("/v1/history")
    job = site.node.state.jobs[site.node.state.job_uids["default/backup"]]
    site.node.state.jobs[job.uid] = replace(job, created_ms=0, updated_ms=0)

    def night(slot_ms: int, minutes: int) -> Any:
        run = row(slot_ms, "backup", run_id=f"{job.uid}/{slot_ms}", job_uid=job.uid)
        return replace(run, ended_ms=slot_ms + minutes * MINUTE)

    why = coded("and", coded("no_leader"), coded("misfire_skip"))
    missed = replace(night(SLOT, 7), outcome="skipped", reason=why, attempts=0, nodes="", started_ms=None)
    site.node.history.file.add(
        [
            *(night(SLOT - n * DAY, 48) for n in (1, 2)),
            *(night(SLOT - 3 * WEEK_MS - n * DAY, 36) for n in (0, 1)),
            missed,
            night(SLOT + DAY, 48),
            Incident(SLOT - MINUTE, "member", "down", "n3"),
            Incident(SLOT + 7 * MINUTE, "member", "up", "n3"),
        ]
    )
    return site


async def test_the_history_of_a_job_has_weeks_and_a_trend(nightly: Site) -> None:
    answer = (await nightly.get("/v1/jobs/backup/history?days=28")).json
    newest, oldest = answer["weeks"]
    assert (newest["runs"], newest["missed"], newest["median_ms"]) == (3, 1, 48 * MINUTE)
    assert (oldest["runs"], oldest["median_ms"], answer["change"]) == (2, 36 * MINUTE, 0.33)
    assert (await nightly.get("/v1/jobs/nobody/history")).status == 404


async def explained(site: Site, at: str) -> str:
    answer = await site.get(f"/v1/jobs/backup/slot?at={at}")
    assert answer.status == 200, answer.text
    return "\n".join(answer.json["why"])


async def test_a_missed_slot_is_explained(nightly: Site) -> None:
    """The explanation has the slot, why it was missed, the lost node, and the next run."""
    text = await explained(nightly, "2027-01-13 02:00")
    slot, outcome, node, following = text.splitlines()
    assert slot.startswith("2027-01-13 02:00:00 Europe/Berlin was a slot: ")
    assert "the job did not run: the cluster had no leader when the slot was due" in outcome
    assert node == "node n3 was away from 2027-01-13 01:59:00 to 2027-01-13 02:07:00"
    assert following == "the next slot was 2027-01-14 02:00:00: the job ran on n1 and succeeded after 48m 0s"


async def test_a_short_run_is_explained_without_a_duration_of_zero(nightly: Site) -> None:
    slot_ms = SLOT + 2 * DAY
    nightly.node.history.file.add([replace(row(slot_ms, "backup"), ended_ms=slot_ms + 200)])
    assert "succeeded within a second" in await explained(nightly, "2027-01-15 02:00")


async def test_a_minute_with_more_slots_than_are_listed_says_where_to_continue(nightly: Site) -> None:
    begin_ms = SLOT + 10 * MINUTE
    nightly.node.history.file.add([row(begin_ms + second * 1_000, "backup") for second in range(21)])
    answer = (await nightly.get("/v1/jobs/backup/slot?at=2027-01-13 02:10")).json
    assert len(answer["runs"]) == 20
    more, following = answer["why"][-2:]
    assert more.startswith("this minute has more slots or runs than these 20; ")
    assert more.endswith(" --at 2027-01-13T01:10:20Z")
    assert following.startswith("the first slot after this minute was 2027-01-14 02:00:00")
    assert "02:10:20: the job ran" in await explained(nightly, more.split()[-1])
    assert "more slots" not in await explained(nightly, "2027-01-13T01:10:01Z"), "exactly 20 slots"


async def test_a_slot_of_a_deleted_job_is_explained(nightly: Site) -> None:
    await nightly.node.do(DeleteJob("default/backup"))
    assert "the job did not run: the cluster had no leader" in await explained(nightly, "2027-01-13 01:00")


async def test_a_time_without_a_slot_is_explained(nightly: Site) -> None:
    text = await explained(nightly, "2027-01-13 03:00")
    assert "2027-01-13 03:00:00 Europe/Berlin was not a slot" in text
    assert "the first slot after this time is 2027-01-14 02:00:00" in text
    changed = await explained(nightly, "2026-03-29 02:30")
    assert "2026-03-29 03:00:00 Europe/Berlin was a slot" in changed, "the slot of a skipped time follows the gap"
    assert "clocks in Europe/Berlin were changed on this day" in changed


async def test_slots_that_are_still_to_come_are_not_put_in_the_past(nightly: Site) -> None:
    assert "2027-01-16 02:00:00 Europe/Berlin is a slot: " in await explained(nightly, "2027-01-16 02:00")
    assert "2027-01-16 03:00:00 Europe/Berlin is not a slot: " in await explained(nightly, "2027-01-16 03:00")
    await nightly.put_job("often", every="20s")
    (slots, *_) = (await nightly.get("/v1/jobs/often/slot?at=0s")).json["why"]
    assert " UTC are slots: " in slots


async def test_a_time_of_day_means_its_last_occurrence(nightly: Site) -> None:
    answer = (await nightly.get("/v1/jobs/backup/slot?at=02:00")).json
    assert answer["at"] == "2027-01-15T01:00:00.000Z"
    assert (await nightly.get("/v1/jobs/backup/slot?at=soon")).status == 400
    assert (await nightly.get("/v1/jobs/nobody/slot?at=02:00")).status == 404


async def test_an_instant_after_the_year_9998_is_refused(nightly: Site) -> None:
    answer = await nightly.get("/v1/jobs/backup/slot?at=9999-12-31T23:59:59Z")
    assert (answer.status, "year 9998" in answer.text) == (400, True)
