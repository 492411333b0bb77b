"""Changes that cross teams: the notes for a caller with several, and the edits of an administrator's job."""

import pytest

from peercron.core.commands.namespaces import SetNamespace
from tests.http_api.auth.test_route_access import JOB, LOAD, caller
from tests.http_api.auth.test_route_access import by as by

EXPORT = "/v1/jobs/billing%2Fexport"
BILLING = {"shell": "true", "workers": ["etl"]}


@pytest.fixture(autouse=True)
async def _billing(site, by):
    await site.node.do(SetNamespace("billing", workers=("etl",)))


def file_of(*keys, owner=None, **more):
    jobs = [
        dict(zip(("namespace", "name"), key.split("/"), strict=True)) | (JOB if "shop" in key else BILLING) | more
        for key in keys
    ]
    return {"version": 1, "jobs": jobs} | ({"owner": owner} if owner else {})


@pytest.mark.parametrize("route", ["plan", "apply"])
async def test_a_file_without_workers_gets_the_finding_of_doctor_at_once(by, route):
    (change,) = (await by.admin(f"POST /v1/{route}", file_of("shop/load", workers=[]))).json["changes"]
    await by.admin("POST /v1/apply", file_of("shop/load", workers=[]))
    (found,) = [each for each in (await by.admin("GET /v1/doctor")).json["findings"] if "_team" in each["check"]]
    assert f"workers: {found['what']}; {found['advice']}" in change["notes"]


async def test_an_edit_a_rollback_and_a_move_say_where_the_job_runs(by):
    assert "workers: it runs on the members" in (await by.admin(f"PUT {LOAD}", {"shell": "true"})).text
    assert "workers: it runs" not in (await by.admin(f"PATCH {LOAD}", {"workers": ["web"]})).text
    assert "workers: it runs on the members" in (await by.admin(f"POST {LOAD}:rollback", {"dry_run": True})).text
    moved = await by.admin(f"POST {LOAD}:move", {"namespace": "billing", "name": "load"})
    assert "group web, where the team of shop can read its secrets" in moved.text


@pytest.mark.parametrize("route", ["plan", "apply"])
async def test_a_person_in_two_teams_prunes_only_the_teams_of_the_files(site, by, route):
    both = await caller(site, "jobs@shop", "jobs@billing")
    await both("POST /v1/apply", file_of("shop/load", "billing/export", owner="git"))
    refusal = await both(f"POST /v1/{route}?prune=1", file_of("shop/load", owner="git"))
    assert (refusal.status, "billing/export" in refusal.text) == (409, True)
    assert (await both("POST /v1/apply?prune=1&take_over=1", file_of("shop/load", owner="git"))).status == 200
    assert list(site.node.state.job_uids) == ["shop/load"]
    assert (await by.shop("POST /v1/apply?prune=1", file_of(owner="git"))).json["changed"] == 1


async def test_a_file_has_not_lost_the_ownerless_jobs_of_another_team(site, by):
    await by.admin("POST /v1/apply", file_of("billing/export", "shop/load", "shop/old"))
    for ask, route in ((await caller(site, "read"), "plan"), (by.admin, "apply")):
        assert (await ask(f"POST /v1/{route}", file_of("shop/load"))).status == 200
        refused = await ask(f"POST /v1/{route}", file_of("shop/load", "shop/new"))
        assert ("shop/old" in refused.text, "billing" in refused.text) == (True, False)


async def test_a_team_edits_its_follower_but_not_what_it_follows(site, by):
    for name in ("export", "salaries"):
        await by.admin(f"PUT /v1/jobs/billing%2F{name}", BILLING)
    await by.admin(f"PUT {LOAD}", JOB | {"after": ["billing/export"]})
    for patch in ({"description": "loads"}, {"shell": "./load"}):
        assert (await by.shop(f"PATCH {LOAD}", patch)).status == 200
    assert (await by.shop("POST /v1/apply", file_of("shop/load", after=["billing/export"]))).status == 200
    refused = [
        await by.shop(f"PATCH {LOAD}", {"after": ["billing/salaries"]}),
        await by.shop(f"PATCH {LOAD}", {"require": "all_done"}),
        await by.shop(f"POST {LOAD}:move", {"namespace": "shop", "name": "other"}),
        await by.shop("POST /v1/apply", file_of("shop/copy", after=["billing/export"])),
    ]
    await by.admin(f"PATCH {LOAD}", {"after": None})
    refused.append(await by.shop(f"POST {LOAD}:rollback", {}))
    assert [(each.status, "jobs@billing" in each.text) for each in refused] == [(403, True)] * 5


@pytest.mark.parametrize("workers", [[], ["etl"]])
async def test_a_team_describes_a_job_on_foreign_hosts_but_does_not_change_what_it_runs(by, workers):
    for shell in ("./earlier", "true"):
        await by.admin(f"PUT {LOAD}", {"shell": shell, "workers": workers})
    assert (await by.shop(f"PATCH {LOAD}", {"description": "loads", "every": "1d"})).status == 200
    refused = [await by.shop(f"PATCH {LOAD}", patch) for patch in ({"shell": "id"}, {"env": {"PATH": "/tmp"}})]
    refused.append(await by.shop(f"POST {LOAD}:rollback", {"number": 1}))
    assert [(each.status, "more than its description" in each.text) for each in refused] == [(403, True)] * 3


@pytest.mark.parametrize("route", ["plan", "apply"])
async def test_a_team_moves_its_job_into_a_file_with_an_owner(site, by, route):
    team = await caller(site, "jobs@shop")
    await team(f"PUT {LOAD}", JOB)
    answer = await team(f"POST /v1/{route}", file_of("shop/fetch", owner="git", moved_from="load"))
    assert [(each["job"], each["action"]) for each in answer.json["changes"]] == [("shop/fetch", "update")]


async def test_a_ping_whose_url_a_team_can_set_gets_a_note(by):
    answer = await by.admin(f"PUT {LOAD}", JOB | {"ping": {"secret": "hc"}})
    assert "ping: a member requests the URL in secret hc, which its team can set" in answer.text
