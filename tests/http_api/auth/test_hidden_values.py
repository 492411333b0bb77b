"""Only a caller that may edit a job gets the values that may be secret. `jobspec.hidden_values` says which they are."""

import tomllib
from itertools import product

import msgspec
import pytest

from peercron.core.commands.namespaces import SetNamespace
from peercron.core.model.tokens import Scope
from peercron.formats.api.credentials import run_credential
from peercron.http_api.route_table import ROUTES
from tests.http_api.auth.test_route_access import caller, with_credential
from tests.teams.requests import request

#: Each planted value has this word.
SECRET = "hunter2"


def planted(version):
    """Return jobs with a value in each place that is hidden."""
    value, url = f"{SECRET}{version}", f"https://ann:{SECRET}{version}@db.example/x"
    checks = [{"name": "up", "service": {"http": {"url": url}}}, {"name": "ok", "service": {"command": ["curl", url]}}]
    return {
        "dump": {
            "every": "1h",
            "shell": f"psql {url}",
            "env": {"PGPASSWORD": value, "SAME": f"${{{SECRET}}}", "DSN": {"file": "/run/dsn"}},
            "ping": f"https://ping.example/{value}",
        },
        "call": {"every": "1h", "http": {"url": url, "headers": {"X-Key": f"{value} $KEY"}, "json": {"a": 1}}},
        "box": {"on": {"http": {"url": url}}, "container": {"image": "a", "command": [url]}, "env": {"KEY": value}},
        "step": {"after": ["dump"], "class": "shop.jobs:Step", "env": {"KEY": value}},
        "script": {"every": "1h", "script": f"#!/bin/sh\ncurl {url}\n", "checks": checks},
        "gone": {"every": "1h", "command": ["curl", url], "env": {"KEY": value}},
    }


def document(version):
    jobs = [{"name": name, "namespace": "shop"} | table for name, table in planted(version).items()]
    return {"owner": "git", "jobs": jobs}


@pytest.fixture
async def admin(site):
    admin = await caller(site, "admin")
    await site.node.do(SetNamespace("other"))
    channel = {"kind": "command", "target": f"curl https://ann:{SECRET}@chat.example"}
    assert (await admin("PUT /v1/channels/chat", channel)).status == 200
    for version in "ab":
        assert (applied := await admin("POST /v1/apply", document(version))).status == 200, applied.text
    return admin


async def start(admin, name):
    return (await admin(f"POST /v1/jobs/shop%2F{name}:run")).json


def reads(ids):
    """Yield a request for each route that reads, for each object that it can name."""
    keys = [f"shop/{name}" for name in planted("")]
    in_path = {"name": keys, "id": ids, "number": [1, 2], "namespace": ["shop"], "key": ["k"]}
    in_query = {"name": keys, "job": keys, "format": ["toml"], "q": ["db.example"], "kind": ["audit"]}
    needed = {"follow": 0, "last": 200, "text": "db"}
    for endpoint in (route.endpoint for route in ROUTES):
        if endpoint.method != "GET" or endpoint.scope in (None, Scope.DATA):
            continue
        names = [name for name in in_path if f"{{{name}}}" in endpoint.template]
        fields = {field.encode_name for field in msgspec.structs.fields(endpoint.takes)}
        queries = [{}, *({name: each} for name in in_query.keys() & fields for each in in_query[name])]
        for values, query in product(product(*(in_path[name] for name in names)), queries):
            given = {name: value for name, value in needed.items() if name in fields}
            yield request(endpoint.id, **given | query | dict(zip(names, values, strict=True)))


@pytest.mark.parametrize("scopes", ["read", "data run", "read@shop run@shop", "read jobs@other", "a run"])
async def test_no_route_shows_a_value_to_a_caller_that_may_not_edit_the_job(site, admin, scopes):
    runs = [await start(admin, name) for name in ("call", "gone", "dump", "dump")]
    for run in runs[:2]:
        await site.node.finish_attempt(run["id"], exit_code=1)
    await admin("DELETE /v1/jobs/shop%2Fgone")
    live, node = runs[2], site.node
    signed = run_credential(node.credential_key, node.settings.cluster, live["id"], live["attempts"][0]["token"])
    reader = with_credential(site, signed) if scopes == "a run" else await caller(site, *scopes.split())
    answers = {}
    for sent in reads([*(run["id"] for run in runs[:3]), *node.state.flows]):
        if sent.route.startswith(("getOverview", "listJob")):
            await admin(str(sent))  # the node may reuse this answer
        answers[str(sent)] = await reader(str(sent))
    for action in ("pause", "resume", "run"):
        answers[action] = await reader(f"POST /v1/jobs/shop%2Fdump:{action}")
    bare = {"owner": "git", "jobs": [{"name": name, "namespace": "shop", "shell": "true"} for name in planted("")]}
    answers["plan"] = await reader("POST /v1/plan?prune=1", bare)
    for job in bare["jobs"]:
        route = f"POST /v1/plan?draft=1&replaces=shop/{job['name']}"
        answers[route] = await reader(route, {"jobs": [job | {"namespace": "shop"}]})
    assert [sent for sent, answer in answers.items() if SECRET.encode() in answer.body] == []
    assert answers["GET /v1/jobs/shop%2Fdump"].json["env"] == {
        "DSN": {"file": "/run/dsn"},
        "PGPASSWORD": "<hidden>",
        "SAME": "<hidden>",
    }


@pytest.mark.parametrize("scope", ["jobs", "jobs@shop"])
async def test_a_caller_that_may_edit_a_job_sees_and_exports_its_values(site, admin, scope):
    editor = await caller(site, scope)
    assert (await editor("GET /v1/jobs/shop%2Fdump")).json["env"] == planted("b")["dump"]["env"]
    assert f'+ PGPASSWORD = "{SECRET}b"' in (await editor("GET /v1/jobs/shop%2Fdump/diff")).json["diff"]
    exported = (await editor("GET /v1/export")).json
    assert (await admin("POST /v1/apply", exported)).json["changed"] == 0


async def test_a_search_does_not_tell_whether_a_job_has_a_password(site, admin):
    reader = await caller(site, "read")
    found = [(await reader(f"GET /v1/overview/jobs?q={word}")).json["jobs"] for word in ("psql", SECRET)]
    assert list(map(len, found)) == [1, 0]


async def test_a_plan_tells_a_reader_which_values_differ(site, admin):
    reader = await caller(site, "read")
    assert {each["action"] for each in (await reader("POST /v1/plan", document("b"))).json["changes"]} == {"unchanged"}
    answer = await reader("POST /v1/plan", document("c"))
    assert {each["action"] for each in answer.json["changes"]} == {"update"}
    before, after = answer.json["changes"][0]["fields"]["env"]
    assert before == {"DSN": {"file": "/run/dsn"}, "PGPASSWORD": "<hidden>", "SAME": "<hidden>"}
    assert after == before | {"PGPASSWORD": "<hidden, changed>"}
    assert f"{SECRET}b" not in answer.text


async def test_a_reader_sees_which_variable_a_revision_has_changed(site, admin):
    await admin("PATCH /v1/jobs/shop%2Fstep", {"env": {"KEY": "new"}})
    found = (await (await caller(site, "read"))("GET /v1/jobs/shop%2Fstep/diff")).json
    assert (found["summary"], found["keys"]) == ("Variable KEY changed", ["env"])
    assert [line for line in found["diff"] if line[0] != " "] == [
        '- env = {KEY = "<hidden>"}',
        '+ env = {KEY = "<hidden, changed>"}',
    ]


@pytest.mark.parametrize("name", planted(""))
async def test_what_a_reader_got_cannot_overwrite_the_values(site, admin, name):
    reader, path, before = await caller(site, "read"), f"/v1/jobs/shop%2F{name}", dict(site.node.state.jobs)
    tries = {
        f"PUT {path}": (await reader(f"GET {path}")).json,
        f"PATCH {path}": (await reader(f"GET {path}/revisions/1")).json["definition"],
        "POST /v1/apply": tomllib.loads((await reader(f"GET /v1/export?format=toml&name=shop/{name}")).text),
    }
    for route, body in tries.items():
        answer = await admin(route, body)
        assert (answer.status, "a token with scope jobs" in answer.text) == (422, True), route
    assert site.node.state.jobs == before


async def test_the_export_of_a_reader_cannot_overwrite_the_password_of_a_channel(site, admin):
    exported = (await (await caller(site, "read"))("GET /v1/export")).json
    answer = await admin("POST /v1/apply", {"channels": exported["channels"]})
    assert (answer.status, "channels[0].target" in answer.text) == (422, True)
