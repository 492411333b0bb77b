"""Access control: a route can require a scope. Access tokens, running attempts and the cluster's secret give scopes."""

from __future__ import annotations

import asyncio
import hashlib
import hmac
import json
import re
from pathlib import Path
from typing import Any
from unittest.mock import MagicMock

import pytest
from aiohttp.test_utils import make_mocked_request

from peercron.clock import ManualClock
from peercron.core.commands.message_queues import PutItem
from peercron.core.commands.runs import RunJob
from peercron.core.commands.shared_state import PutKey
from peercron.core.commands.tokens import CreateToken, RevokeToken
from peercron.core.model.policies import Mode
from peercron.core.model.tokens import KnownTokens, Scope, Token, allowed
from peercron.core.model.triggers import ManualTrigger
from peercron.errors import NoLeader
from peercron.formats.api.credentials import ROOT_MS, digest_of, fresh_token, root_credential, run_credential
from peercron.http_api.app import ROUTES
from peercron.http_api.auth.auth import TOKEN_SYNC, TokenSync
from peercron.http_api.auth.rights import REQUIRED_SCOPE
from peercron.http_api.interfaces import CLOCK, NODE
from peercron.http_api.server.write_fast_path import may_write
from tests.core.builders import done, only_run, place, put
from tests.http_api.conftest import NOW_MS, Answer, Site, StartSite
from tests.http_api.openapi_check import DOCUMENT
from tests.polling import until

STATE = "/v1/state/default/k"
#: Scope -> the routes that require it. "": public routes, and routes whose handlers check access.
ROUTES_BY_SCOPE = {
    "": """
        GET /livez | GET /readyz | GET /openapi.json | POST /v1/hooks/{name} | POST /v1/runs/{id}:checkpoint
        | POST /v1/runs/{id}:defaults
        | GET / | GET /ui/{file} | GET /ui/{folder}/{file} | GET /v1/workers:connect | GET /v1/authority
    """,
    "metrics": "GET /metrics",
    "read": """
        GET /v1/calendars | GET /v1/calendars/{name} | GET /v1/clients | GET /v1/digest | GET /v1/doctor
        | GET /v1/cluster/rewind | GET /v1/namespaces | GET /v1/namespaces/{namespace}
        | GET /v1/events | GET /v1/export | GET /v1/fence/{name} | GET /v1/health | GET /v1/jobs | GET /v1/jobs/{name}
        | GET /v1/jobs/{name}/explain | GET /v1/jobs/{name}/ledger | GET /v1/jobs/{name}/next | GET /v1/jobs/{name}/runs
        | GET /v1/locks | GET /v1/locks/{namespace}/{name} | GET /v1/members | GET /v1/pools | GET /v1/pools/{name}
        | GET /v1/queues | GET /v1/queues/{namespace}/{name} | GET /v1/queues/{namespace}/{name}/items
        | GET /v1/queues/{namespace}/{name}/items/{id}/result
        | GET /v1/queues/{namespace}/{name}/items/{id} | GET /v1/runs | GET /v1/runs/{id} | GET /v1/runs/{id}/log
        | GET /v1/runs/{id}/log/lines | GET /v1/runs/{id}/log/matches
        | GET /v1/backfills | GET /v1/backfills/{id}
        | GET /v1/runs/{id}/payload | GET /v1/flows | GET /v1/flows/{id} | GET /v1/flows/{id}:compare
        | GET /v1/alerts | GET /v1/channels | GET /v1/workers | GET /v1/workers/{name} | GET /v1/runs/{id}/shards
        | GET /v1/overview/hosts | GET /v1/runs/{id}/hosts
        | GET /v1/overview | GET /v1/overview/jobs | GET /v1/overview/slots
        | GET /v1/overview/namespaces | GET /v1/overview/navigation | GET /v1/overview/activity | GET /v1/problems
        | GET /v1/logs | GET /v1/history | GET /v1/history/rows | GET /v1/report
        | GET /v1/jobs/{name}/history | GET /v1/jobs/{name}/slot
        | GET /v1/slices | GET /v1/state | GET /v1/state/{namespace}/ | GET /v1/state/{namespace}/{key} | GET /v1/status
        | GET /v1/application-jobs | GET /v1/secrets
        | GET /v1/jobs/{name}/durations
        | GET /v1/jobs/{name}/revisions | GET /v1/jobs/{name}/revisions/{number} | GET /v1/jobs/{name}/diff
        | GET /v1/backups | GET /v1/history/audit | GET /v1/tokens | POST /v1/plan
        | POST /v1/tokens:personal
    """,
    "data": """
        GET /v1/frames | POST /v1/batch | POST /v1/clients | POST /v1/clients/{id}:renew | DELETE /v1/clients/{id}
        | POST /v1/events/{name} | POST /v1/locks/{namespace}/{name}:acquire | POST /v1/locks/{namespace}/{name}:renew
        | POST /v1/locks/{namespace}/{name}:release | PUT /v1/queues/{namespace}/{name}
        | DELETE /v1/queues/{namespace}/{name} | POST /v1/queues/{namespace}/{name}/items
        | DELETE /v1/queues/{namespace}/{name}/items | POST /v1/queues/{namespace}/{name}/items/{id}:ack
        | POST /v1/queues/{namespace}/{name}/items/{id}:extend | POST /v1/queues/{namespace}/{name}/items/{id}:nack
        | POST /v1/queues/{namespace}/{name}:ack | POST /v1/queues/{namespace}/{name}:extend
        | POST /v1/queues/{namespace}/{name}:nack | POST /v1/queues/{namespace}/{name}:receive
        | POST /v1/queues/{namespace}/{name}:cancel | POST /v1/queues/{namespace}/{name}:reschedule
        | POST /v1/queues/{namespace}/{name}:replay | PUT /v1/state/{namespace}/{key}
        | POST /v1/queues/{namespace}/{name}:move
        | DELETE /v1/state/{namespace}/{key} | POST /v1/state/{namespace}/{key}:cas
        | POST /v1/state/{namespace}/{key}:incr
    """,
    "run": """
        POST /v1/jobs/{name}:run | POST /v1/jobs/{name}:pause | POST /v1/jobs/{name}:resume
        | POST /v1/jobs/{name}:failback | POST /v1/jobs/{name}:backfill | POST /v1/runs/{id}:cancel
        | POST /v1/backfills/{id}:cancel | POST /v1/alerts:silence
        | POST /v1/runs/{id}:retry | POST /v1/flows/{id}:retry | POST /v1/flows/{id}:cancel
        | POST /v1/flows/{id}:dismiss
    """,
    "jobs": """
        POST /v1/workers:import | POST /v1/modules:reload
        | POST /v1/schedulers | POST /v1/application-jobs:declare | POST /v1/application-jobs:withdraw
        | POST /v1/jobs/{name}:move | POST /v1/jobs/{name}:rollback
        | POST /v1/application-jobs:claim | POST /v1/application-jobs:finish
        | POST /v1/jobs | PUT /v1/jobs/{name} | PATCH /v1/jobs/{name} | DELETE /v1/jobs/{name} | POST /v1/apply
        | PUT /v1/secrets/{namespace}/{name} | DELETE /v1/secrets/{namespace}/{name}
        | PUT /v1/pools/{name} | DELETE /v1/pools/{name} | PUT /v1/calendars/{name} | DELETE /v1/calendars/{name}
    """,
    "admin": """
        PUT /v1/alerts/cluster | PUT /v1/channels/{name} | DELETE /v1/channels/{name} | POST /v1/channels/{name}:test
        | POST /v1/members | DELETE /v1/members/{name} | POST /v1/members/{name}:drain | POST /v1/members/{name}:undrain
        | POST /v1/members/{name}:hand-over | GET /v1/backups/{name} | POST /v1/outputs:check | POST /v1/outputs:keep
        | POST /v1/members/{name}:confirm-down | DELETE /v1/workers/{name} | POST /v1/workers:remove-offline
        | POST /v1/workers/{name}:drain | POST /v1/workers/{name}:undrain | POST /v1/workers/{name}:confirm-down
        | POST /v1/snapshot:preview | GET /v1/snapshot
        | POST /v1/leader:transfer | PUT /v1/snapshot | POST /v1/cluster:pause | PUT /v1/outputs/{name}
        | POST /v1/cluster:rewind | POST /v1/cluster:resume | POST /v1/tokens | DELETE /v1/tokens/{name}
        | GET /v1/relay | POST /v1/relay | PUT /v1/namespaces/{namespace} | DELETE /v1/namespaces/{namespace}
    """,
}
#: These routes need the credential of a run.
OF_RUN = ("POST /v1/runs/{id}:checkpoint", "POST /v1/runs/{id}:defaults")
SCOPE_BY_ROUTE = {" ".join(key.split()): scope for scope, keys in ROUTES_BY_SCOPE.items() for key in keys.split("|")}


async def create_token(site: Site, *scopes: Scope, name: str = "ops", ttl_ms: int = 0) -> str:
    """Create a token and return it."""
    token = fresh_token()
    group = "web" if Scope.WORKER in scopes else ""
    await site.node.do(CreateToken(name, digest_of(token), scopes or (Scope.ADMIN,), ttl_ms, group))
    return token


def with_token(token: str) -> dict[str, Any]:
    return {"headers": {"Authorization": f"Bearer {token}"}}


async def ask(site: Site, route: str, **more: Any) -> Answer:
    """Send a request to a route, with a value for each path parameter."""
    method, path = route.split()
    path = re.sub(r"\{\w+\}", "1", path.replace("{folder}/{file}", "lib/dom.js").replace("{file}", "main.js")) + (
        "?follow=0" if path == "/v1/events" else ""
    )
    return await site.ask(method, path, **more)


def code(answer: Answer) -> tuple[int, str]:
    return answer.status, answer.json["code"]


def test_every_route_declares_its_scope() -> None:
    """A new route must be listed in ROUTES_BY_SCOPE, under its scope."""
    assert {
        f"{route.endpoint.method} {route.endpoint.template}": route.endpoint.scope or "" for route in ROUTES
    } == SCOPE_BY_ROUTE


@pytest.mark.parametrize("scope", Scope)
async def test_a_scope_gives_access_to_its_routes_only(site: Site, scope: Scope) -> None:
    await create_token(site)
    mine = with_token(await create_token(site, scope, name="mine"))
    # A webhook without a secret needs the scope `run`.
    for route, wanted in {**SCOPE_BY_ROUTE, "POST /v1/hooks/{name}": "run"}.items():
        answer = await ask(site, route, **mine)
        if wanted and wanted not in allowed((scope,)):
            assert code(answer) == (403, "forbidden"), route
            assert f"permission denied: this request needs scope {wanted}; token mine has" in answer.json["detail"]
        elif route not in OF_RUN:
            assert answer.status not in (401, 403), (route, answer.text)


async def test_only_a_reader_of_the_whole_cluster_also_gets_the_metrics(site: Site) -> None:
    await create_token(site)
    reader, of_team = await create_token(site, Scope.READ, name="reader"), fresh_token()
    await site.node.do(CreateToken("team", digest_of(of_team), (), confined=((Scope.JOBS, "shop"),)))
    assert (await site.get("/metrics", **with_token(reader))).status == 200
    assert code(await site.get("/metrics", **with_token(of_team))) == (403, "forbidden")


@pytest.mark.parametrize("credential", ["", "Bearer ", "Basic b3BzOm9wcw==", "Bearer pcr_" + "0" * 40, "Bearer \udcff"])
async def test_without_a_valid_token_only_public_routes_work(site: Site, credential: str) -> None:
    await create_token(site)
    headers = {"Authorization": credential} if credential else {}
    for route, wanted in SCOPE_BY_ROUTE.items():
        answer = await ask(site, route, headers=headers)
        if wanted or "hooks" in route:
            assert code(answer) == (401, "unauthenticated"), route
            assert answer.headers["WWW-Authenticate"] == "Bearer"
        elif route not in OF_RUN and ":connect" not in route:
            assert answer.status == (404 if route == "GET /v1/authority" else 200), route  # this node has no TLS


async def test_a_cluster_without_tokens_needs_no_token(site: Site) -> None:
    for credential in ("", "Bearer pcr_" + "0" * 40):
        for route in SCOPE_BY_ROUTE:
            if route not in OF_RUN:
                answer = await ask(site, route, headers={"Authorization": credential} if credential else {})
                assert answer.status not in (401, 403), route


def test_the_openapi_document_names_the_scopes() -> None:
    for key, wanted in SCOPE_BY_ROUTE.items():
        method, path = key.split()
        security = DOCUMENT["paths"][path][method.lower()].get("security", [])
        run = [{"run": []}] if wanted in ("metrics", "read", "data") else []
        if wanted:
            assert security == [{}, {"token": [wanted]}, *run], key
    assert DOCUMENT["paths"]["/v1/runs/{id}:checkpoint"]["post"]["security"] == [{"run": []}]
    assert DOCUMENT["paths"]["/v1/hooks/{name}"]["post"]["security"] == [{}, {"token": ["run"]}]
    assert "security" not in DOCUMENT["paths"]["/livez"]["get"]


async def test_a_revoked_token_is_rejected(site: Site) -> None:
    await create_token(site)
    mine = with_token(await create_token(site, Scope.DATA, name="mine"))
    assert (await site.ask("PUT", STATE, b"1", **mine)).status == 200
    await site.node.do(RevokeToken("mine"))
    assert code(await site.ask("PUT", STATE, b"2", **mine)) == (401, "unauthenticated")
    assert code(await site.get(STATE, **mine)) == (401, "unauthenticated")


async def test_a_token_expires_by_the_nodes_clock_or_the_clusters_time(start_site: StartSite) -> None:
    one, two = await start_site("n1"), await start_site("n2")
    await create_token(one)
    mine = with_token(await create_token(one, Scope.READ, name="mine", ttl_ms=60_000))
    one.clock.advance(59.9)
    assert (await one.get("/v1/jobs", **mine)).status == 200
    one.clock.advance(0.1)
    answer = await one.get("/v1/jobs", **mine)
    assert code(answer) == (401, "unauthenticated")
    assert "token mine expired at 2027-01-15T08:01:00.000Z" in answer.json["detail"]
    assert (await two.get("/v1/jobs", **mine)).status == 200, "the clock of n2 is behind, so it still accepts the token"
    two.node.state.now_ms = NOW_MS + 60_000
    assert code(await two.get("/v1/jobs", **mine)) == (401, "unauthenticated")


async def test_a_token_that_was_just_created_at_another_node_is_found(site: Site) -> None:
    """A node that does not know a token catches up with the leader, and then looks for the token again."""
    await create_token(site)
    token = fresh_token()
    barrier = site.node.read_barrier

    async def catch_up(timeout_s: float) -> None:
        await site.node.do(CreateToken("new", digest_of(token), (Scope.READ,)))
        site.node.read_barrier = barrier  # type: ignore[method-assign]

    site.node.read_barrier = catch_up  # type: ignore[method-assign]
    assert (await site.get("/v1/status", **with_token(token))).status == 200


async def test_many_unknown_tokens_cause_few_look_ups(site: Site) -> None:
    await create_token(site)
    barriers = site.node.barriers
    answers = await asyncio.gather(*(site.get("/v1/status", **with_token(fresh_token())) for _ in range(50)))
    assert {answer.status for answer in answers} == {401}
    assert site.node.barriers - barriers < 25


async def test_without_a_leader_a_node_uses_the_tokens_that_it_knows(site: Site) -> None:
    token = await create_token(site)
    site.node.has_leader = False
    assert (await site.get("/v1/status", **with_token(token))).status == 200
    assert code(await site.get("/v1/status", **with_token(fresh_token()))) == (401, "unauthenticated")
    assert (await site.get("/readyz")).status == 200


async def test_a_node_that_has_just_started_catches_up_before_it_trusts_anybody(site: Site) -> None:
    """A node that does not know the access tokens yet must neither accept a write nor return data."""

    async def catch_up(timeout_s: float) -> None:
        if not site.node.state.tokens:
            await create_token(site)

    site.node.read_barrier = catch_up  # type: ignore[method-assign]
    assert code(await site.ask("PUT", STATE, b"1")) == (401, "unauthenticated")
    await site.node.do(RevokeToken("ops", open=True))
    assert code(await site.get("/v1/jobs")) == (401, "unauthenticated")


async def test_a_node_that_has_not_applied_its_log_yet_already_checks_the_tokens_in_it(site: Site) -> None:
    site.node.has_leader = False
    token = fresh_token()
    known = {digest_of(token): Token("ops", (Scope.ADMIN,), 0)}
    site.node.logged_tokens = KnownTokens(known, required=True)
    for path in ("/v1/status", "/v1/jobs?consistency=stale", "/metrics"):
        assert code(await site.get(path)) == (401, "unauthenticated")
        assert (await site.get(path, **with_token(token))).status == 200


async def test_a_node_whose_log_has_a_restored_snapshot_catches_up_before_it_asks_for_a_token(site: Site) -> None:
    """Until the node has applied the snapshot, it does not know whether the cluster has tokens."""
    site.node.logged_tokens = KnownTokens({}, required=True)
    site.node.has_leader = False
    assert code(await site.get("/v1/jobs?consistency=stale")) == (503, "no_leader")

    async def catch_up(timeout_s: float) -> None:
        site.node.logged_tokens = None

    site.node.read_barrier = catch_up  # type: ignore[method-assign]
    assert (await site.get("/v1/jobs?consistency=stale")).status == 200


async def test_the_first_write_after_a_start_needs_a_leader(site: Site) -> None:
    site.node.has_leader = False
    assert code(await site.ask("PUT", STATE, b"1")) == (503, "no_leader")
    site.node.has_leader = True
    assert (await site.ask("PUT", STATE, b"1")).status == 200
    barriers = site.node.barriers
    assert (await site.ask("PUT", STATE, b"1")).status == 200
    assert site.node.barriers == barriers, "the node catches up only once"


async def test_a_blocking_read_checks_the_token_again_before_its_response(site: Site) -> None:
    await create_token(site)
    mine = with_token(await create_token(site, Scope.READ, name="mine"))
    index = (await site.get("/v1/jobs", **mine)).headers["Peercron-Index"]
    site.node.waiting.clear()
    waits = asyncio.create_task(site.get(f"/v1/jobs?index={index}&wait=1m", **mine))
    await site.node.waiting.wait()
    await site.node.do(RevokeToken("mine"))
    assert code(await waits) == (401, "unauthenticated")


async def test_a_stream_ends_when_its_token_is_revoked(site: Site) -> None:
    await create_token(site)
    mine = with_token(await create_token(site, Scope.READ, name="mine"))
    site.node.waiting.clear()
    async with site.session.get(f"{site.url}/v1/state/default/?watch=1", **mine) as answer:
        await answer.content.readline()
        await site.node.waiting.wait()
        await site.node.do(RevokeToken("mine"))
        await site.node.do(PutKey("default", "k", b"what comes then"))
        *_, last = (await answer.content.read()).splitlines()
    assert json.loads(last)["error"]["code"] == "unauthenticated"
    assert b"what comes then" not in last


async def revoke_during(site: Site, path: str, **body: Any) -> asyncio.Task[Answer]:
    """Start a request, and revoke its token once it waits."""
    await create_token(site)
    mine = with_token(await create_token(site, Scope.DATA, name="mine"))
    site.node.waiting.clear()
    waiting = asyncio.create_task(site.ask("POST", path, {"wait": "30s", **body}, **mine))
    await site.node.waiting.wait()
    await site.node.do(RevokeToken("mine"))
    return waiting


async def test_a_waiting_receiver_gets_no_item_after_its_token_is_revoked(site: Site) -> None:
    waiting = await revoke_during(site, "/v1/queues/default/q:receive")
    await site.node.do(PutItem("default", "q", b"1"))
    assert ((await waiting).status, site.node.state.deliveries) == (401, {})


@pytest.mark.usefixtures("idle_time")
async def test_a_waiting_receiver_of_an_empty_queue_learns_that_its_token_is_revoked(site: Site) -> None:
    waiting = await revoke_during(site, "/v1/queues/default/q:receive", wait="1s")
    assert (await waiting).status == 401


@pytest.mark.usefixtures("idle_time")
@pytest.mark.parametrize("is_released", [True, False])
async def test_a_waiter_gets_no_lock_after_its_token_is_revoked(site: Site, is_released: bool) -> None:
    path, state = "/v1/locks/default/l", site.node.state
    held = (await site.ask("POST", f"{path}:acquire", {"owner": "first"})).json
    other = with_token(await create_token(site, name="other"))
    waiting = await revoke_during(site, f"{path}:acquire", owner="second")
    if is_released:
        await site.ask("POST", f"{path}:release", {"token": held["token"]}, **other)
    assert (await waiting).status == 401
    await until(lambda: not state.lock_waiters and bool(state.lock_grants) != is_released)


async def run_of(site: Site) -> tuple[str, int, dict[str, Any]]:
    await site.put_job()
    run = await site.run_job()
    token = run["attempts"][0]["token"]
    return (
        run["id"],
        token,
        with_token(run_credential(site.node.credential_key, site.node.settings.cluster, run["id"], token)),
    )


async def test_the_credential_of_a_run_has_scope_data(site: Site) -> None:
    run_id, token, own = await run_of(site)
    await create_token(site)
    for route, wanted in SCOPE_BY_ROUTE.items():
        if wanted:
            answer = await ask(site, route, **own)
            may = wanted in ("metrics", "read", "data")
            assert (answer.status not in (401, 403)) if may else (code(answer) == (403, "forbidden")), route
    path = f"/v1/runs/{run_id.replace('/', '%2F')}:checkpoint"
    assert (await site.ask("POST", path, {"token": token, "data": 1}, **own)).status == 200
    claim = {"owner": "n1/1/x", "run": run_id, "attempt": token}
    assert (await site.ask("POST", "/v1/locks/default/l:acquire", claim, **own)).status == 200


async def saved(site: Site, run_id: str, token: int, pass_: dict[str, Any]) -> int:
    path = f"/v1/runs/{run_id.replace('/', '%2F')}:checkpoint"
    return (await site.ask("POST", path, {"token": token, "data": 1}, **pass_)).status


async def test_without_secret_and_tokens_a_run_can_use_any_node(site: Site) -> None:
    """Without a secret, each node signs the credentials of runs with its own key. Other nodes cannot check these
    signatures, so they accept any.
    """
    run_id, token, _ = await run_of(site)
    others = with_token(run_credential(b"of another node", "peercron", run_id, token))
    assert await saved(site, run_id, token, others) == 200
    assert await saved(site, run_id, token, with_token(run_credential(b"", "peercron", run_id, token + 1))) == 403
    await create_token(site)
    assert await saved(site, run_id, token, others) == 403


async def test_with_a_secret_run_credentials_must_be_signed_with_it(guarded: Site) -> None:
    await guarded.node.do(RevokeToken("ops", open=True))
    run_id, token, own = await run_of(guarded)
    for secret in (b"", b"another"):
        assert await saved(guarded, run_id, token, with_token(run_credential(secret, "peercron", run_id, token))) == 403
    assert await saved(guarded, run_id, token, own) == 200


async def test_the_credential_of_a_run_ends_with_its_attempt(site: Site) -> None:
    run_id, _, own = await run_of(site)
    await create_token(site)
    await site.node.finish_attempt(run_id)
    answer = await site.get(STATE, **own)
    assert code(answer) == (401, "stale_token")
    assert "has ended, so its credential is no longer valid" in answer.json["detail"]


@pytest.mark.parametrize("call", ["read", "lock", "checkpoint"])
async def test_a_restarted_node_catches_up_before_it_judges_the_credential_of_a_run(site: Site, call: str) -> None:
    """The attempt is a shard that calls with the id of its parent run, as with `losers = "skip"`."""
    await create_token(site)
    state, node = site.node.state, site.node
    put(state, mode=Mode.PARALLEL, trigger=ManualTrigger())
    done(state, RunJob("default/job"))
    place(state)
    parent = only_run(state).id
    ((shard, token),) = state.live_attempts["id-n1"].items()
    own = with_token(run_credential(node.credential_key, node.settings.cluster, shard, token))
    asked = {
        "read": ("GET", "/v1/locks", None),
        "lock": ("POST", "/v1/locks/default/l:acquire", {"owner": "n1/1/x", "run": parent, "attempt": token}),
        "checkpoint": ("POST", f"/v1/runs/{parent.replace('/', '%2F')}:checkpoint", {"token": token, "data": 1}),
    }[call]
    runs, state.runs, node.has_leader = state.runs, {}, False
    assert code(await site.ask(*asked, **own)) == (503, "no_leader")
    state.runs, node.has_leader = runs, True
    assert (await site.ask(*asked, **own)).status == 200


async def test_a_run_writes_on_the_fast_path_only_after_its_node_has_caught_up(site: Site) -> None:
    await create_token(site)
    site.node.running.append(("7/1", 3))
    own = with_token(run_credential(site.node.credential_key, site.node.settings.cluster, "7/1", 3))
    app = {NODE: site.node, CLOCK: ManualClock(), TOKEN_SYNC: TokenSync()}
    connection = make_mocked_request("GET", "/", **own, app=MagicMock(__getitem__=lambda _, key: app[key]))
    connection[REQUIRED_SCOPE] = Scope.DATA
    assert not may_write(connection)
    app[TOKEN_SYNC].caught_up = True
    assert may_write(connection)


async def test_a_run_in_mode_slice_is_known_at_its_own_node(site: Site) -> None:
    """In mode slice, a node starts attempts that the cluster does not know yet."""
    await create_token(site)
    own = with_token(run_credential(site.node.credential_key, site.node.settings.cluster, "7/1700000000000", 3))
    assert code(await site.get("/v1/jobs", **own)) == (401, "stale_token")
    site.node.running.append(("7/1700000000000", 3))
    assert (await site.get("/v1/jobs", **own)).status == 200


async def test_a_forwarded_log_request_carries_the_clients_token(start_site: StartSite) -> None:
    one, two = await start_site("n1"), await start_site("n2")
    await one.put_job(nodes=["n2"])
    run = await one.run_job()
    (two.node.folder / f"{run['attempts'][0]['token']}.log").write_bytes(b"from two\n")
    mine = with_token(await create_token(one))
    path = f"/v1/runs/{run['id'].replace('/', '%2F')}/log"
    answer = await one.get(path, **mine)
    assert (answer.text, answer.headers["Peercron-Log"]) == ("from two\n", "file")
    assert code(await two.get(path, headers={"Peercron-Forwarded": "n1"})) == (401, "unauthenticated")


async def test_a_followed_log_is_aborted_when_the_token_is_revoked(site: Site) -> None:
    run_id, token, _ = await run_of(site)
    await create_token(site)
    mine = with_token(await create_token(site, Scope.READ, name="mine"))
    (site.node.folder / f"{token}.log").write_bytes(b"first\n")
    url = f"{site.url}/v1/runs/{run_id.replace('/', '%2F')}/log?follow=1"
    async with site.session.get(url, **mine) as answer:
        assert await answer.content.readline() == b"first\n"
        await site.node.do(RevokeToken("mine"))
        with pytest.raises(Exception, match="payload"):
            await answer.content.read()


async def test_a_webhook_with_a_secret_needs_no_token(site: Site, tmp_path: Path) -> None:
    secret, body = tmp_path / "secret", b"{}"
    secret.write_text("top\n")
    await site.ask("PUT", "/v1/jobs/open", {"shell": "true", "overlap": "allow", "webhook": True})
    signed = {"webhook_secret": {"file": str(secret)}}
    await site.ask("PUT", "/v1/jobs/signed", {"shell": "true", "overlap": "allow", "webhook": True} | signed)
    await create_token(site)
    mine = with_token(await create_token(site, Scope.RUN, name="mine"))["headers"]
    kind = {"Content-Type": "application/json"}
    signature = {"X-Hub-Signature-256": "sha256=" + hmac.new(b"top", body, hashlib.sha256).hexdigest()}
    assert (await site.ask("POST", "/v1/hooks/signed", body, headers=kind | signature)).status == 202
    assert code(await site.ask("POST", "/v1/hooks/signed", body, headers=kind | mine)) == (403, "forbidden")
    assert (await site.ask("POST", "/v1/hooks/open", body, headers=kind | mine)).status == 202
    for name in ("open", "nobody"):  # a client without access cannot find out which jobs exist
        assert code(await site.ask("POST", f"/v1/hooks/{name}", body, headers=kind)) == (401, "unauthenticated")


@pytest.fixture
async def guarded(start_site: StartSite, tmp_path: Path) -> Site:
    """A node of a cluster that has a secret and a token."""
    (tmp_path / "secret").write_bytes(b"the secret of the cluster, long enough\n")
    site = await start_site(secret_file=str(tmp_path / "secret"))
    await create_token(site)
    return site


def root(site: Site, **changes: Any) -> dict[str, Any]:
    """Return the headers of a request with a root credential, which is made from the cluster's secret."""
    made = {"secret": site.node.settings.secret, "cluster": "peercron", "now_ms": NOW_MS} | changes
    return with_token(root_credential(**made))


async def test_the_secret_gives_root_access(guarded: Site) -> None:
    for route, wanted in SCOPE_BY_ROUTE.items():
        if wanted:
            assert (await ask(guarded, route, **root(guarded))).status not in (401, 403), route


@pytest.mark.parametrize(
    "changes",
    [{"secret": b"another"}, {"cluster": "payroll"}, {"now_ms": NOW_MS - ROOT_MS}, {"now_ms": NOW_MS + ROOT_MS + 1}],
)
async def test_a_root_credential_is_bound_to_secret_cluster_and_time(guarded: Site, changes: dict[str, Any]) -> None:
    assert code(await guarded.get("/v1/tokens", **root(guarded, **changes))) == (401, "unauthenticated")


async def test_without_a_secret_there_is_no_root_access(site: Site) -> None:
    await create_token(site)
    assert site.node.credential_key == b""
    assert code(await site.get("/v1/tokens", **with_token(root_credential(b"", "peercron", NOW_MS)))) == (
        401,
        "unauthenticated",
    )
    for credential in ("pcr_root_", "pcr_root_x_0", "pcr_root_99999999999999999999_0", "pcr_root_\u0661_0"):
        assert code(await site.get("/v1/tokens", **with_token(credential))) == (401, "unauthenticated")


async def test_errors_do_not_repeat_the_credential(site: Site) -> None:
    token = await create_token(site, name="ops", ttl_ms=1)
    site.clock.advance(1)
    site.node.fails = NoLeader()
    for credential in (token, fresh_token()):
        answer = await site.ask("PUT", STATE, b"1", **with_token(credential))
        assert answer.status == 401
        assert credential not in answer.text


async def test_the_first_write_does_not_wait_for_a_lost_leader(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    waited: list[float] = []

    async def lost_at_first(timeout_s: float) -> None:
        waited.append(timeout_s)
        if len(waited) == 1:
            raise NoLeader

    monkeypatch.setattr(site.node, "read_barrier", lost_at_first)
    assert (await site.ask("PUT", "/v1/state/default/k", b"v")).status == 200
    assert len(waited) == 2
    assert sum(waited) < 1.0
