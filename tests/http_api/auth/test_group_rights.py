"""People get the scopes that namespaces allow their groups, in the browser and with their personal token."""

from unittest.mock import AsyncMock

import pytest
from msgspec import msgpack

from peercron.core.limits import PERSONAL_TOKEN_MS
from peercron.core.model.namespaces import Namespace
from peercron.core.model.tokens import Scope
from peercron.errors import NoLeader
from peercron.formats.api.frames import PATH, RequestFrame, Requests, Responses
from peercron.http_api.auth.auth import GroupRights
from tests.http_api.auth.test_reverse_proxies import BEARER, SIGN_IN, with_token
from tests.proxy_secret import FROM_PROXY

ADA = {"X-User": "ada@shop.example", "X-Groups": "all-staff, shop-devs"} | FROM_PROXY
PERSONAL = "/v1/tokens:personal"


async def allow(site, groups, namespace="shop"):
    assert (await site.ask("PUT", f"/v1/namespaces/{namespace}", {"allow": groups}, headers=BEARER)).status < 300


async def put(site, headers, key="shop/k"):
    return (await site.ask("PUT", f"/v1/state/{key}", b"1", headers=headers)).status


async def token_of(site, user):
    return {"Authorization": f"Bearer {(await site.ask('POST', PERSONAL, headers=user)).json['token']}"}


@pytest.fixture
async def shop(start_site):
    site = await with_token(await start_site(**SIGN_IN | {"proxy_scopes": None}))
    await allow(site, {"shop-devs": ["data"]})
    return site


@pytest.fixture(params=["signed in", "personal token"])
async def ada(shop, request):
    return ADA if request.param == "signed in" else await token_of(shop, ADA)


async def test_the_rights_follow_allow_at_once(shop, ada):
    assert (await put(shop, ada), await put(shop, ada, "bank/k")) == (200, 403)
    await allow(shop, {"shop-devs": ["read"]})
    await allow(shop, {"shop-devs": ["data"]}, "bank")
    assert (await put(shop, ada), await put(shop, ada, "bank/k")) == (403, 200)


async def test_a_star_allows_everybody_who_has_signed_in(shop):
    await allow(shop, {"*": ["data"]})
    assert (await put(shop, {"X-User": "bob"} | FROM_PROXY), await put(shop, {})) == (200, 401)


async def test_an_open_stream_loses_each_namespace_that_is_withdrawn(shop, ada):
    async def define(key):
        await shop.ask("PUT", f"/v1/jobs/{key}", {"shell": "true"}, headers=BEARER)

    await allow(shop, {"shop-devs": ["read"]}, "bank")
    async with shop.session.get(f"{shop.url}/v1/events?kind=job", headers=ada) as stream:
        assert stream.status == 200
        await allow(shop, {})
        await define("shop%2Fhidden")
        await define("bank%2Fshown")
        before = await stream.content.readuntil(b"bank/shown")
        await allow(shop, {}, "bank")
        await define("bank%2Fhidden")
        after = await stream.content.read()
    assert (b"hidden" in before + after, b"forbidden" in after) == (False, True)


async def test_an_open_websocket_loses_what_is_withdrawn(shop, ada):
    async with shop.session.ws_connect(shop.url + PATH, headers=ada) as socket:
        for status in (200, 403):
            request = RequestFrame(status, "PUT", "/v1/state/shop/k", {}, b"1")
            await socket.send_bytes(msgpack.encode(Requests([request])))
            assert msgpack.decode(await socket.receive_bytes(), type=Responses).responses[0].status == status
            await allow(shop, {})


async def test_a_node_that_has_just_started_learns_of_allow_before_it_decides(shop, ada, start_site, monkeypatch):
    started = await start_site("n2", **SIGN_IN)
    monkeypatch.setattr(started.node, "read_barrier", lambda _: allow(shop, {}))
    assert await put(started, ada) == 403


async def test_a_person_can_read_without_a_leader(shop, ada, start_site, monkeypatch):
    started = await start_site("n2", **SIGN_IN)
    monkeypatch.setattr(started.node, "read_barrier", AsyncMock(side_effect=NoLeader("no leader")))
    assert (await started.get("/v1/status?consistency=stale", headers=ada)).status == 200
    assert await put(started, ada) == 503


async def test_a_personal_token_has_the_name_of_its_person_at_each_node_for_12_hours(shop, start_site):
    token, other = await token_of(shop, ADA), await start_site("n2")
    row = (await other.get("/v1/tokens", headers=BEARER)).json["tokens"][-1]
    assert (row["user"], row["scopes"]) == ("ada@shop.example", ["data@shop", "read@shop"])
    assert (await other.get("/v1/status", headers=token)).json["caller"] == "user ada@shop.example"
    other.clock.advance(PERSONAL_TOKEN_MS / 1000 - 1)
    assert await put(other, token) == 200
    other.clock.advance(1)
    assert "get a new one in the dashboard" in (await other.get("/v1/status", headers=token)).json["detail"]


async def test_a_new_token_ends_only_the_earlier_one_of_that_person(shop):
    tokens = [await token_of(shop, ADA | {"X-User": name}) for name in ("李", "王", "a/b " * 24, "李")]
    assert [await put(shop, token) for token in tokens] == [401, 200, 200, 200]


async def test_only_a_sign_in_with_rights_gives_a_personal_token_and_that_makes_no_other(start_site):
    site, admin = await start_site(**SIGN_IN), ADA | {"X-Groups": "ops"}
    assert (await site.ask("POST", PERSONAL, headers=admin)).status == 409
    token = await token_of(await with_token(site), admin)
    for headers, status in ((token, 400), (admin | token, 403), (BEARER, 400), (ADA, 403)):
        assert (await site.ask("POST", PERSONAL, headers=headers)).status == status
    assert (await site.ask("POST", "/v1/tokens", {"name": "x", "scopes": ["read"]}, headers=token)).status == 403


def test_rights_are_computed_once_for_each_table_of_namespaces():
    index, table = GroupRights(), {"shop": Namespace("shop", allow=(("devs", (Scope.RUN,)),))}
    index.follow(table)
    first = index.rights((), ["devs", "one"])
    index.follow(table)
    assert index.rights((), ["other", "devs"]) is first
