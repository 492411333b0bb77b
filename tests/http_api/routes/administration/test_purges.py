"""A purge that must wait, a purge in a mixed cluster, and the restore of a snapshot from before a purge."""

from __future__ import annotations

from peercron.cli.options import Options
from peercron.http_api.routes.administration import namespaces
from tests.http_api.routes.administration.test_lost_time import preview, restore, save

LAB = "/v1/namespaces/lab"


async def test_a_purge_that_must_wait_says_so_before_its_client_gives_up(site, monkeypatch):
    assert Options().timeout_s - 2 >= namespaces.PURGE_LOOKS_MAX * namespaces.PURGE_LOOK_S
    monkeypatch.setattr(namespaces, "PURGE_LOOK_S", 0)
    await site.ask("PUT", LAB, {})
    await site.put_job("lab%2Fserver")
    await site.node.start_attempt((await site.run_job("lab%2Fserver"))["id"])
    answer = await site.ask("DELETE", f"{LAB}?purge=1")
    assert (answer.status, "lab/server" in answer.text, "repeat" in answer.text) == (409, True, True)


async def test_a_name_that_was_deleted_below_the_level_of_purges_can_still_be_purged(site):
    await site.ask("PUT", LAB, {})
    level, site.node.state.level = site.node.state.level, 6
    await site.ask("DELETE", LAB)
    site.node.state.level = level
    await site.ask("PUT", LAB, {})
    assert (await site.ask("DELETE", f"{LAB}?purge=1")).json["purged"]


async def test_a_restore_that_undoes_a_purge_is_announced_and_found(site):
    await site.ask("PUT", LAB, {})
    await site.put_job("lab%2Fnightly")
    before = await save(site)
    await site.ask("DELETE", f"{LAB}?purge=1")
    await site.ask("PUT", LAB, {})
    assert (await preview(site, await save(site)))["notes"] == []
    (note,) = (await preview(site, before))["notes"]
    assert "peercron namespace rm lab --purge" in note
    await restore(site, before)
    findings = (await site.get("/v1/doctor")).json["findings"]
    assert ["job lab/nightly" in each["what"] for each in findings if each["check"] == "namespace_leftovers"] == [True]
