"""Confined callers where namespaces meet, and the rights of runs. `tests/teams` has the teams that share nothing."""

import asyncio
from collections import Counter
from types import SimpleNamespace
from urllib.parse import quote

import pytest

from peercron.core.commands.jobs import PutJob
from peercron.core.commands.message_queues import TakeItem
from peercron.core.commands.namespaces import SetNamespace
from peercron.core.commands.runs import RunJob
from peercron.core.commands.tokens import CreateToken
from peercron.core.model.tokens import Scope, parse_scopes
from peercron.core.queries.runs import lookups as run_queries
from peercron.core.row_copies import replace
from peercron.formats.api.credentials import digest_of, fresh_token, root_credential, run_credential
from peercron.http_api.auth.auth import NAMESPACES_HEADER
from peercron.system import cooperative_iteration
from tests.http_api.conftest import NOW_MS

JOB = {"shell": "true", "workers": ["web"]}
LOAD = "/v1/jobs/shop%2Fload"


def with_credential(site, credential):
    async def ask(route, body=None, **headers):
        headers = {name.replace("_", "-"): value for name, value in headers.items()}
        return await site.ask(*route.split(), body, headers={"Authorization": f"Bearer {credential}", **headers})

    return ask


async def caller(site, *texts):
    token, (scopes, confined) = fresh_token(), parse_scopes(texts)
    await site.node.do(CreateToken(f"t{len(site.node.state.tokens)}", digest_of(token), scopes, confined=confined))
    return with_credential(site, token)


@pytest.fixture
async def by(site):
    await site.node.do(SetNamespace("shop", workers=("web",), pools=("db",), channels=("chat",)))
    return SimpleNamespace(admin=await caller(site, "admin"), shop=await caller(site, "jobs@shop", "data@shop"))


async def run_on_member(site, by, key, table):
    path = f"/v1/jobs/{quote(key, safe='')}"
    await by.admin(f"PUT {path}", table)
    run = (await by.admin(f"POST {path}:run")).json
    signed = run_credential(
        site.node.credential_key, site.node.settings.cluster, run["id"], run["attempts"][0]["token"]
    )
    return with_credential(site, signed)


async def test_a_teams_run_on_a_member_has_only_its_namespace(site, by):
    run = await run_on_member(site, by, "shop/load", {"shell": "true"})
    routes = ("PUT /v1/state/shop/k", "PUT /v1/state/bi/k", "GET /v1/jobs", "GET /v1/snapshot")
    assert [(await run(route)).status for route in routes] == [200, 403, 403, 403]


async def test_a_retry_counts_once_although_its_namespace_has_become_a_team(site, by):
    run = await run_on_member(site, by, "bi/load", {"shell": "true"})
    first = await run("POST /v1/state/bi/n:incr", {}, Idempotency_Key="k")
    await site.node.do(SetNamespace("bi"))
    assert (await run("POST /v1/state/bi/n:incr", {}, Idempotency_Key="k")).json == first.json


@pytest.mark.parametrize(
    ("scope", "allowed"),
    [("run", ["shop/*", "bi/x"]), ("run@shop", ["shop/*", "shop/n1"]), ("jobs", ["shop/*", "bi/x", "*", "n1"])],
)
async def test_run_silences_the_alerts_of_jobs_but_not_of_nodes(site, by, scope, allowed):
    ask = await caller(site, scope)
    for pattern in ("shop/*", "bi/x", "*", "n1"):
        await ask("POST /v1/alerts:silence", {"pattern": pattern, "duration": "1h"})
    assert list(site.node.state.silences) == allowed


async def test_a_flow_needs_the_scope_in_all_its_namespaces(site, by):
    await by.shop(f"PUT {LOAD}", JOB)
    await by.admin("PUT /v1/jobs/bi%2Freport", {"shell": "true", "after": ["shop/load"]})
    flow = quote((await by.shop(f"POST {LOAD}:run")).json["id"], safe="")
    on_call, both = await caller(site, "run@shop", "read"), await caller(site, "run@shop", "run@bi")
    answers = [await ask(f"POST /v1/flows/{flow}:cancel") for ask in (by.shop, on_call, both)]
    assert [each.status for each in answers] == [404, 403, 202]
    assert "needs scope run@bi" in answers[1].text


async def test_a_refusal_asks_for_no_more_than_a_namespace_if_that_is_enough(site, by):
    reader = await caller(site, "read@shop")
    assert "needs scope jobs@NAMESPACE;" in (await reader("POST /v1/apply", {})).text


async def test_a_team_cancels_no_foreign_step_through_a_backfill(by):
    await by.shop(f"PUT {LOAD}", JOB | {"every": "1h"})
    await by.admin("PUT /v1/jobs/bi%2Freport", {"shell": "true", "after": ["shop/load"]})
    period = {"from": "2027-01-01T00:00:00Z", "to": "2027-01-01T01:00:00Z", "force": True}
    path = f"/v1/backfills/{quote((await by.shop(f'POST {LOAD}:backfill', period)).json['id'], safe='')}"
    assert [(await by.shop(route)).status for route in (f"GET {path}", f"POST {path}:cancel")] == [200, 403]


async def test_a_teams_application_notifies_only_the_teams_channels(site, by):
    token = fresh_token()
    await site.node.do(CreateToken("app", digest_of(token), (Scope.WORKER,), 0, "web", "shop"))
    ask, body = (
        with_credential(site, token),
        {"job": "shop/x", "function": "app:f", "schedule": "hourly", "version": "1"},
    )
    answers = [await ask("POST /v1/application-jobs:declare", body | {"notify": [each]}) for each in ("pager", "chat")]
    assert [each.status for each in answers] == [403, 200]


async def test_no_refusal_names_the_foreign_job_that_uses_a_teams_own(by):
    await by.shop(f"PUT {LOAD}", JOB | {"owner": "git"})
    await by.shop("PUT /v1/pools/shop.db", {"size": 1})
    await by.shop("PUT /v1/calendars/shop.days", {"days": ["sat"]})
    uses = {"after": ["shop/load"]}, {"every": "1h", "calendar": {"exclude": ["shop.days"]}}, {"pool": "shop.db"}
    for n, keys in enumerate(uses):
        await by.admin(f"PUT /v1/jobs/bi%2Fhidden{n}", {"shell": "true", "lock": "shop/stock"} | keys)
    for route, body in {
        f"DELETE {LOAD}": None,
        f"POST {LOAD}:move": {"namespace": "shop", "name": "x"},
        "POST /v1/plan?prune=1&take_over=1": {"owner": "git"},
        "DELETE /v1/pools/shop.db": None,
        "DELETE /v1/calendars/shop.days": None,
    }.items():
        assert ["hidden" in (await ask(route, body)).text for ask in (by.shop, by.admin)] == [False, True], route
    await by.admin("POST /v1/jobs/bi%2Fhidden2:run")
    assert "held by another namespace" in (await by.shop("POST /v1/locks/shop/stock:acquire", {"owner": "me"})).text


async def test_no_rollback_brings_a_job_back_to_the_members_and_its_retry_is_not_refused(site, by):
    await by.admin(f"PUT {LOAD}", {"shell": "true"})
    await by.shop(f"PUT {LOAD}", JOB)
    assert [(await by.shop(f"POST {LOAD}:rollback", {"dry_run": dry})).status for dry in (True, False)] == [403, 403]
    await by.admin(f"PUT {LOAD}", {"shell": "false"})
    tries = [await by.shop(f"POST {LOAD}:rollback", {}, Idempotency_Key="k") for _ in range(2)]
    assert [each.json["revision_number"] for each in tries] == [4, 4]


@pytest.mark.parametrize(("action", "body"), [("rollback", {}), ("move", {"namespace": "shop", "name": "x"})])
async def test_a_definition_that_changes_after_its_check_is_not_used(site, by, monkeypatch, action, body):
    await by.shop(f"PUT {LOAD}", JOB)
    await by.shop(f"PUT {LOAD}", JOB | {"shell": "date"})
    (job,), propose = site.node.state.jobs.values(), site.node.propose

    async def after_an_edit(*arguments, **more):
        await site.node.do(PutJob(replace(job.definition, workers=())))
        return await propose(*arguments, **more)

    monkeypatch.setattr(site.node, "propose", after_an_edit)
    assert (await by.shop(f"POST {LOAD}:{action}", body)).json["code"] == "conflict"


async def test_a_session_of_two_namespaces_serves_no_caller_with_only_one(site, by):
    both = await caller(site, "data@shop", "data@web")
    client = (await both("POST /v1/clients", {"ttl": "30s"})).json["client"]
    assert (await by.shop(f"DELETE /v1/clients/{client}")).json["code"] == "stale_token"
    assert [(await both(f"DELETE /v1/clients/{client}", Idempotency_Key="k")).status for _ in range(2)] == [200, 200]


async def test_an_event_does_not_tell_of_foreign_listeners(by):
    await by.admin("PUT /v1/jobs/bi%2Freport", {"shell": "true", "on": {"event": "shop/sold"}})
    for _ in range(2):  # the second event is skipped
        assert (await by.shop("POST /v1/events/shop%2Fsold", {})).json == {"event": "shop/sold", "jobs": 0}


async def test_a_shared_pool_lists_only_the_runs_of_the_caller(by):
    await by.admin("PUT /v1/pools/db", {"size": 0})
    ids = []
    for path in ("/v1/jobs/bi%2Fload", LOAD):
        await by.admin(f"PUT {path}", {"shell": "true", "pool": "db"})
        ids.append((await by.admin(f"POST {path}:run")).json["id"])
    assert (await by.shop("GET /v1/pools/db")).json["waiting"] == ids[1:]
    assert (await by.shop("PUT /v1/pools/db", {"size": 9})).status == 403


async def test_only_an_administrator_changes_a_namespace_by_a_file(site, by):
    file = {"namespaces": [{"name": "shop", "workers": ["web", "etl"], "allow": {"devs": ["jobs"]}}]}
    for ask in (by.shop, await caller(site, "jobs")):
        assert "needs scope admin" in (await ask("POST /v1/apply", file)).text
    assert (await by.admin("POST /v1/apply", file)).json["resource_changes"][0]["action"] == "update"
    assert (await by.shop("POST /v1/apply", file)).json["resource_changes"][0]["action"] == "unchanged"
    exported = (await by.admin("GET /v1/export?format=toml")).text
    await by.admin("DELETE /v1/namespaces/shop")
    await by.admin("POST /v1/apply", exported, Content_Type="application/toml")
    assert (await by.admin("GET /v1/export")).json["namespaces"] == file["namespaces"]


async def test_a_team_applies_an_administrators_export_without_seeing_a_channels_target(by):
    await by.admin("PUT /v1/channels/chat", {"kind": "mail", "target": "hidden@example.org"})
    await by.shop(f"PUT {LOAD}", JOB | {"notify": {"to": ["chat"]}})
    assert (await by.shop("POST /v1/apply", (await by.admin("GET /v1/export?namespace=shop")).json)).status == 200
    plan = await by.shop("POST /v1/plan", {"channels": [{"name": "chat", "kind": "mail", "target": "a@example.org"}]})
    assert (plan.status, "hidden" in plan.text) == (403, False)


async def test_a_forwarded_credential_holds_only_with_its_namespaces(start_site, tmp_path):
    (secret := tmp_path / "secret").write_text("s" * 32)
    secret.chmod(0o600)
    site = await start_site(secret_file=str(secret))
    await caller(site, "admin")
    ask = with_credential(site, root_credential(site.node.credential_key, "peercron\0'shop'", NOW_MS))
    own, more = {NAMESPACES_HEADER: "shop"}, {NAMESPACES_HEADER: "shop,bi"}
    assert [(await ask(f"GET {LOAD}", **headers)).status for headers in (own, more, {})] == [404, 401, 401]
    assert (await ask("GET /v1/jobs/bi%2Fload", **own)).status == (await ask(f"POST {LOAD}:run", **own)).status == 403


async def test_a_team_edits_a_calendar_in_use_and_hears_only_of_its_own_slots(by):
    route, keys = "PUT /v1/calendars/shop.off", {"schedule": "0 3 * * *", "calendar": {"exclude": ["shop.off"]}}
    await by.shop(route, {"days": ["2020-01-01"]})
    await by.shop(f"PUT {LOAD}", JOB | keys)
    await by.admin("PUT /v1/jobs/bi%2Fhidden", JOB | keys)
    edit = {"days": ["mon", "tue", "wed", "thu", "fri", "sat"]}
    assert "bi/hidden" in (await by.admin(route, edit | {"dry_run": True})).text
    planned = await by.shop("POST /v1/plan", {"calendars": [{"name": "shop.off"} | edit]})
    for answer in (planned, await by.shop(route, edit)):
        assert (answer.status, "shop/load" in answer.text, "hidden" in answer.text) == (200, True, False)


async def test_a_refused_move_of_calls_does_not_name_their_foreign_job(by):
    await by.shop(f"PUT {LOAD}", JOB | {"queue": "new"})
    await by.admin("PUT /v1/jobs/bi%2Fhidden", JOB | {"queue": "shop/old"})
    await by.shop("PUT /v1/queues/shop/old", {})
    answers = [await ask("POST /v1/queues/shop/old:move", {"job": "shop/load"}) for ask in (by.shop, by.admin)]
    assert [(each.status, "hidden" in each.text) for each in answers] == [(409, False), (409, True)]


async def test_the_team_of_default_keeps_the_silence_of_a_moved_job_and_silences_no_node(site, by):
    await site.node.do(SetNamespace("default", workers=("web",)))
    ask = await caller(site, "jobs@default")
    await ask("PUT /v1/jobs/load", JOB)
    await ask("POST /v1/alerts:silence", {"pattern": "default/load", "duration": "1h"})
    await ask("POST /v1/jobs/load:move", {"namespace": "default", "name": "n1"})
    assert list(site.node.state.silences) == ["default/n1"]


@pytest.mark.parametrize(("path", "body"), [("pools", {"size": 1}), ("calendars", {"days": ["sat"]})])
async def test_a_team_is_told_how_to_name_its_own_pool_or_calendar(by, path, body):
    assert "name it shop.NAME" in (await by.shop(f"PUT /v1/{path}/x", body)).text


async def test_a_queue_whose_calls_were_moved_shows_no_call_of_the_other_namespace(by):
    await by.admin("PUT /v1/jobs/bi%2Fnew", JOB | {"queue": "new"})
    await by.shop("POST /v1/queues/shop/old/items", {"payload": "{}"})
    await by.admin("POST /v1/queues/shop/old:move", {"job": "bi/new"})
    item = (await by.admin("POST /v1/queues/bi/new/items", {"payload": '{"hidden": 1}'})).json["id"]
    answers = [await ask(f"GET /v1/queues/shop/old/items/{item}/result") for ask in (by.shop, by.admin)]
    assert [(each.json["status"], "hidden" in each.text) for each in answers] == [("expired", False), ("queued", True)]


async def test_a_waiting_item_names_neither_its_foreign_job_nor_the_pool_of_that(site, by):
    await by.admin("PUT /v1/pools/bi.hidden", {"size": 0})
    await by.admin("PUT /v1/jobs/bi%2Fhidden", {"shell": "true", "queue": "shop/q", "pool": "bi.hidden"})
    ids = [(await by.shop("POST /v1/queues/shop/q/items", {"payload": "{}"})).json["id"] for _ in range(2)]
    await site.node.do(TakeItem(site.node.state.job_uids["bi/hidden"]))
    for path in ("", *[f"/items/{each}/result" for each in ids]):
        answers = [await ask(f"GET /v1/queues/shop/q{path}") for ask in (by.shop, by.admin)]
        assert [(each.status, "hidden" in each.text) for each in answers] == [(200, False), (200, True)], path


async def test_a_session_that_does_not_exist_yet_is_refused_before_it_can_become_a_foreign_one(site, by):
    token = fresh_token()
    await site.node.do(CreateToken("app", digest_of(token), (Scope.WORKER,), 0, "etl", "bi"))
    index = site.node.state.index
    for ask, text in ((by.shop, "has ended"), (with_credential(site, token), "has not issued")):
        assert text in (await ask(f"DELETE /v1/clients/{index + 1}")).text
    assert site.node.state.index == index


@pytest.mark.parametrize(
    ("keys", "command"),
    [
        ({"pool": "db"}, "pool set db"),
        ({"notify": {"to": ["chat"]}}, "channel set chat"),
        ({}, "token create"),
        ({"schedule": "@daily", "calendar": {"include": ["past"]}}, "calendar set past"),
    ],
)
async def test_a_team_is_told_which_advice_needs_an_administrator(by, keys, command):
    await by.admin("PUT /v1/calendars/past", {"days": ["2001-01-01"]})
    of_team, other = await by.shop(f"PUT {LOAD}", JOB | keys), await by.admin("PUT /v1/jobs/load", JOB | keys)
    for answer, is_told in ((of_team, True), (other, False)):
        texts = answer.json.get("notes") or [answer.json["detail"]]
        assert ["administrator" in text for text in texts if command in text] == [is_told]


@pytest.mark.parametrize(("pool", "is_shared"), [("db", True), ("shop.db", False)])
async def test_a_team_needs_no_administrator_for_its_own_pool(by, pool, is_shared):
    refused = (await by.shop(f"PUT {LOAD}", JOB | {"pool": pool})).text
    assert ("pool set" in refused, "administrator" in refused) == (True, is_shared)
    assert (await by.shop(f"PUT /v1/pools/{pool}", {"size": 1})).status == (403 if is_shared else 200)


async def test_the_runs_of_a_large_team_are_ordered_in_several_turns(site, by, monkeypatch):
    jobs, turn, ranked = 2 * cooperative_iteration.PART_ITEMS + 1, 0, Counter()
    await by.shop(f"PUT {LOAD}", JOB)
    definition, ids = site.node.state.jobs[site.node.state.job_uids["shop/load"]].definition, []
    for n in range(jobs):
        await site.node.do(PutJob(replace(definition, name=f"j{n}")))
        await site.node.do(RunJob(f"shop/j{n}"))
        ids.append(next(reversed(site.node.state.runs)))

    def counted_rank(place, rank=run_queries.age_rank):
        ranked[turn] += 1
        return rank(place)

    monkeypatch.setattr(cooperative_iteration, "TIME_SLICE_S", -1)
    monkeypatch.setattr(run_queries, "age_rank", counted_rank)
    asking = asyncio.create_task(by.shop("GET /v1/runs?limit=1000"))
    while not asking.done():
        turn += 1
        await asyncio.sleep(0)
    assert [run["id"] for run in asking.result().json["runs"]] == ids[::-1][:1000]
    assert max(ranked.values()) <= cooperative_iteration.PART_ITEMS
