"""The slots of the next hours, counted by minute. Paused jobs are left out."""

from __future__ import annotations

from typing import Any

import pytest

from peercron.http_api.routes.jobs import slots_per_minute
from tests.http_api.conftest import Site


async def put_job(site: Site, name: str, schedule: str, **table: Any) -> None:
    job = {"schedule": schedule, "shell": "true"} | table
    assert (await site.ask("PUT", f"/v1/jobs/{name}", job)).status == 201


async def test_slots_are_counted_by_minute_and_those_of_paused_jobs_are_left_out(site: Site) -> None:
    await put_job(site, "hourly", "0 * * * *")
    await put_job(site, "noon", "0 12 * * *")
    await put_job(site, "paused", "0 12 * * *")
    await site.ask("POST", "/v1/jobs/paused:pause")
    found = (await site.get("/v1/overview/slots")).json
    assert (len(found["minutes"]), sum(minute["slots"] for minute in found["minutes"])) == (24, 25)
    (noon,) = [minute for minute in found["minutes"] if minute["slots"] > 1]
    assert noon["at"][11:16] == "12:00"
    assert set(noon["jobs"]) == {"default/hourly", "default/noon"}
    assert len((await site.get("/v1/overview/slots?hours=2")).json["minutes"]) == 2
    await site.ask("POST", "/v1/cluster:pause")
    assert (await site.get("/v1/overview/slots")).json["minutes"] == []


async def test_an_excluded_day_has_no_slots(site: Site) -> None:
    days = ["2027-01-15", "2027-01-16"]
    assert (await site.ask("PUT", "/v1/calendars/holidays", {"days": days})).status == 200
    await put_job(site, "hourly", "0 * * * *", calendar={"exclude": ["holidays"]})
    assert (await site.get("/v1/overview/slots?hours=12")).json["minutes"] == []


async def test_very_many_slots_end_the_answer_at_a_whole_minute(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(slots_per_minute, "SLOTS_MAX", 100)
    await site.put_job("busy", every="1s")
    found = (await site.get("/v1/overview/slots")).json
    assert [minute["slots"] for minute in found["minutes"]] == [59]
    assert found["until"].endswith(":59.999Z")


async def test_the_first_slots_of_an_overcrowded_first_minute_are_counted(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(slots_per_minute, "SLOTS_MAX", 30)
    await site.put_job("busy", every="1s")
    found = (await site.get("/v1/overview/slots")).json
    assert [minute["slots"] for minute in found["minutes"]] == [31]
    assert found["until"].endswith(":31.000Z")


async def test_slots_on_excluded_days_end_the_answer_too(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(slots_per_minute, "SLOTS_MAX", 100)
    await site.ask("PUT", "/v1/calendars/holidays", {"days": ["2027-01-15", "2027-01-16"]})
    await site.put_job("busy", every="1s", calendar={"exclude": ["holidays"]})
    found = (await site.get("/v1/overview/slots")).json
    assert found["minutes"] == []
    assert found["until"].endswith(":59.999Z")
