"""The overview: what happens now, in one response."""

from __future__ import annotations

import asyncio
from types import SimpleNamespace

import pytest

from peercron.core.commands.locks import AcquireLock
from peercron.core.commands.message_queues import PutItem
from peercron.core.model.jobs import Cursor
from peercron.core.model.locks import Claim
from peercron.formats.api.overview import ROWS_MAX
from peercron.http_api.routes.monitoring import cluster_overview
from tests.http_api.conftest import NOW_MS, Site


def coming(site: Site, name: str, at_ms: int | None) -> None:
    """Set the next slot of a job, as the leader does."""
    state = site.node.state
    state.cursors[state.job_uids[f"default/{name}"]] = Cursor(NOW_MS, at_ms)


async def test_the_overview_shows_what_happens_now(site: Site) -> None:
    await site.put_job("a")
    run = await site.run_job("a")
    await site.node.start_attempt(run["id"])
    await site.node.do(PutItem("default", "mail", b"1"))
    await site.ask("POST", "/v1/locks/default/db:acquire", {"owner": "me", "ttl": "30s", "wait": "0s"})
    seen = (await site.get("/v1/overview")).json
    assert seen["status"]["leader"] == "n1"
    counts = {"jobs": 1, "runs": 1, "waiting": 0, "queued": 0, "queues": 1, "items": 1, "locks": 1, "waiters": 0}
    assert seen["counts"] == counts
    (row,) = seen["runs"]
    row_of_run = {"id": run["id"], "job": "default/a", "node": "n1", "attempt": 1, "state": "started"}
    assert row_of_run.items() <= row.items()
    assert [(queue["name"], queue["items"]) for queue in seen["queues"]] == [("mail", 1)]
    assert [lock["holders"][0]["owner"] for lock in seen["locks"]] == ["me"]
    assert seen["events"][-1]["what"] == "started"


async def test_the_next_slots_leave_out_paused_jobs(site: Site) -> None:
    for n, name in enumerate(("c", "a", "b", "paused", "never", "unread")):
        await site.put_job(name)
        coming(site, name, {"never": -1, "unread": None}.get(name, NOW_MS + 1_000 * (3 - n)))
    await site.ask("POST", "/v1/jobs/paused:pause")
    asked = await site.get("/v1/overview?limit=2")
    assert [row["job"] for row in asked.json["coming"]] == ["default/b", "default/a"]
    site.clock.advance(cluster_overview.NEXT_SLOTS_REUSED_S)
    assert len((await site.get("/v1/overview")).json["coming"]) == 3
    await site.ask("POST", "/v1/cluster:pause")
    site.clock.advance(cluster_overview.NEXT_SLOTS_REUSED_S)
    assert (await site.get("/v1/overview")).json["coming"] == []


async def test_a_request_during_the_search_for_the_next_slots_waits_for_its_result(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    searches, found = list[None](), asyncio.Event()

    async def search(*_: object) -> list[tuple[int, object]]:
        searches.append(None)
        await found.wait()
        return [(NOW_MS, SimpleNamespace(key="default/a"))]

    monkeypatch.setattr(cluster_overview, "soonest_slots", search)
    slots = cluster_overview.NextSlots()
    requests = [asyncio.ensure_future(slots.soonest(site.node.state, site.clock)) for _ in range(2)]
    await asyncio.sleep(0)
    found.set()
    assert await asyncio.gather(*requests) == [[(NOW_MS, "default/a")]] * 2
    assert len(searches) == 1


async def test_the_overview_shows_only_the_soonest_slots(site: Site) -> None:
    count = ROWS_MAX + 5
    for n in range(count):
        await site.put_job(f"j{n}")
        coming(site, f"j{n}", NOW_MS + (n * 37 % count) * 1_000)
    rows = (await site.get(f"/v1/overview?limit={ROWS_MAX}")).json["coming"]
    assert len(rows) == ROWS_MAX
    assert [row["at"] for row in rows] == sorted(row["at"] for row in rows)
    assert rows[0]["job"] == "default/j0"


async def test_the_longest_queues_and_busiest_locks_come_first(site: Site) -> None:
    for name, items in (("few", 1), ("many", 3), ("some", 2)):
        for _ in range(items):
            await site.node.do(PutItem("default", name, b"1"))
    for lock, owners in (("held", 1), ("wanted", 2)):
        for owner in range(owners):
            claim = Claim(f"{lock}-{owner}", 30_000, f"{lock}-{owner}")
            await site.node.do(AcquireLock("default", lock, claim, wait=True, member="id-n1", session=1))
    seen = (await site.get("/v1/overview?limit=2")).json
    assert [queue["name"] for queue in seen["queues"]] == ["many", "some"]
    assert [(lock["name"], lock["waiting"]) for lock in seen["locks"]] == [("wanted", 1), ("held", 0)]


async def test_the_overview_works_without_a_leader(site: Site) -> None:
    site.node.has_leader = False
    assert (await site.get("/v1/overview")).status == 503
    assert (await site.get("/v1/overview?consistency=stale")).json["status"]["leader"] is None


async def test_all_lists_agree_on_the_next_slots(site: Site) -> None:
    """A calendar excludes today, and the state has no next slot of a job in mode slice."""
    await site.ask("PUT", "/v1/calendars/free", {"days": ["2027-01-15"]})
    await site.put_job("rests", every="1h", calendar={"exclude": ["free"]})
    coming(site, "rests", NOW_MS + 3_600_000)
    await site.put_job("sliced", every="1h", mode="slice", slice="2h")
    expected = [
        {"job": "default/sliced", "at": "2027-01-15T09:00:00.000Z"},
        {"job": "default/rests", "at": "2027-01-16T00:00:00.000Z"},
    ]
    assert (await site.get("/v1/overview")).json["coming"] == expected
    assert (await site.get("/v1/overview/activity")).json["next"] == expected
    assert [{"job": row["key"], "at": row["next"]} for row in (await site.get("/v1/jobs")).json["jobs"]] == expected[
        ::-1
    ]
    await site.ask("POST", "/v1/cluster:pause")
    assert (await site.get("/v1/jobs/sliced")).json["next"] is None
