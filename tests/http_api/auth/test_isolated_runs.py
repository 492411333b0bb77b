"""The token of a run as another user, of a container or of an HTTP job covers only that run."""

from types import SimpleNamespace
from urllib.parse import quote

import pytest

from peercron.client import Client
from peercron.core.commands.message_queues import TakeItem
from peercron.core.commands.namespaces import SetNamespace
from peercron.core.commands.workers import OpenWorkerSession
from peercron.core.model.members import MemberInfo
from peercron.core.model.runs import AttemptState
from peercron.core.model.task_kinds import CommandTask
from peercron.core.model.tokens import Scope
from peercron.core.reconciler.attempt_specs import AttemptSpec
from peercron.errors import Refused
from peercron.formats.api.credentials import digest_of, run_credential
from peercron.http_api.routes.coordination.websocket_requests import FRAME_CONNECTIONS
from tests.core.builders import finished, place
from tests.http_api.auth.test_auth import code, create_token, with_token
from tests.http_api.test_worker_runs import KEY, OPEN_TO_RUNS, routes_not_refused

NOBODY = {"shell": "true", "user": "nobody"}
CONTAINER = {"container": {"image": "app:1"}}
HTTP = {"http": {"url": "http://127.0.0.1:9/", "send_token": True}}
OWN_RUN = {"GET /v1/runs/{id}", "GET /v1/runs/{id}/log", "GET /v1/runs/{id}/payload"}
#: Each request inside these is checked by itself.
OUTER = {"GET /v1/frames", "POST /v1/batch"}
JOB = "/v1/jobs/shop%2Fsync"


@pytest.fixture
async def admin(site):
    return with_token(await create_token(site))


def credential_of(site, run_id, token):
    return run_credential(site.node.credential_key, site.node.settings.cluster, run_id, token)


def live(site):
    """Return the attempt that was granted last."""
    run = max((run for run in site.node.state.runs.values() if run.live_attempt), key=lambda x: x.live_attempt.token)
    credential = credential_of(site, run.id, token := run.live_attempt.token)
    return SimpleNamespace(run=run, token=token, credential=credential, own=with_token(credential))


async def define(site, admin, table):
    answer = await site.ask("PUT", JOB, table, **admin)
    assert answer.status < 300, answer.text


async def start(site, admin, table):
    await define(site, admin, table)
    await site.ask("POST", f"{JOB}:run", **admin)
    place(site.node.state)
    return live(site)


async def host(site, admin, where):
    """Return the keys that put a job of the namespace shop there."""
    if where == "team":
        await site.node.do(SetNamespace("shop"))
    if where != "worker":
        return {}
    body = {"name": "web", "scopes": [Scope.WORKER], "group": "web"}
    token = (await site.ask("POST", "/v1/tokens", body, **admin)).json["token"]
    info = MemberInfo("w1.0a", "w1", "", "", level=site.node.state.level)
    await site.node.do(OpenWorkerSession(info, 1, digest_of(KEY), 15_000, digest_of(token)))
    return {"workers": ["web"]}


@pytest.mark.parametrize(
    ("table", "where"),
    [(NOBODY, "member"), (CONTAINER, "member"), (HTTP, "member"), (NOBODY, "worker"), (HTTP, "team")],
    ids=["user", "container", "http", "user on a worker", "http of a team"],
)
async def test_the_token_opens_only_its_own_run_and_checkpoint(site, admin, table, where):
    attempt = await start(site, admin, table | await host(site, admin, where))
    assert await routes_not_refused(site, attempt.credential, run=attempt.run.id) == OWN_RUN | OUTER
    other = await site.get("/v1/runs/1%2F1/log", **attempt.own)
    assert (code(other), "shared_data = true" in other.text) == ((403, "forbidden"), table is not HTTP)
    path = f"/v1/runs/{quote(attempt.run.id, safe='')}"
    assert (await site.get(path, **attempt.own)).json["id"] == attempt.run.id
    saved = await site.ask("POST", f"{path}:checkpoint", {"token": attempt.token, "data": 1}, **attempt.own)
    assert saved.status == 200


@pytest.mark.parametrize(("table", "where"), [(NOBODY, "member"), (CONTAINER, "worker")], ids=["user", "container"])
async def test_shared_data_adds_the_data_of_the_own_namespace(site, admin, table, where):
    attempt = await start(site, admin, table | {"shared_data": True} | await host(site, admin, where))
    await site.ask("POST", "/v1/clients", {}, **attempt.own)
    site.node.state.leases[1] = site.node.state.leases[site.node.state.index]
    listed = {" ".join(route.split()) for route in OPEN_TO_RUNS.split("|")}
    assert await routes_not_refused(site, attempt.credential, run=attempt.run.id) == listed
    assert code(await site.ask("POST", "/v1/queues/default/q/items", {"payload": 1}, **attempt.own))[0] == 403


@pytest.mark.parametrize(("table", "status"), [(CONTAINER, 403), (HTTP, 403), ({"shell": "true"}, 200)])
async def test_the_token_has_its_limits_also_from_the_nodes_user_in_a_cluster_without_tokens(site, table, status):
    attempt = await start(site, {}, table)
    assert (await site.get("/v1/jobs", **attempt.own)).status == status
    assert (await site.get(f"/v1/runs/{attempt.run.id}", **attempt.own)).status == 200


async def test_neither_a_batch_nor_a_frame_connection_reaches_the_data(site, admin):
    attempt = await start(site, admin, NOBODY)
    batch = {"operations": [{"method": "PUT", "path": "/v1/state/shop/k", "body": "1"}]}
    assert (await site.ask("POST", "/v1/batch", batch, **attempt.own)).json["responses"][0]["status"] == 403
    async with Client(site.url, token=attempt.credential) as client:
        for _ in range(20):  # the client opens its frame connection after a few requests
            with pytest.raises(Refused, match="shared_data"):
                await client.state.put("shop:k", 1)
        assert site.app[FRAME_CONNECTIONS]
        with pytest.raises(Refused, match="shared_data"):
            async with client.lock("shop/l"):
                pass
    assert (site.node.state.keys, site.node.state.locks) == ({}, {})


async def test_a_shard_reads_the_run_that_it_is_part_of(site, admin):
    attempt = await start(site, admin, NOBODY | {"mode": "parallel"})
    assert await routes_not_refused(site, attempt.credential, run=attempt.run.parent) == OWN_RUN | OUTER


@pytest.mark.parametrize("keys", [{}, {"shared_data": True}], ids=["alone", "with shared data"])
async def test_a_run_reads_its_own_item_and_no_other_of_that_queue(site, admin, keys):
    await define(site, admin, NOBODY | {"queue": "bank/q"} | keys)
    items = "/v1/queues/bank/q/items"
    own, other = [(await site.ask("POST", items, {"payload": n}, **admin)).json["id"] for n in (1, 2)]
    await site.node.do(TakeItem(site.node.state.job_uids["shop/sync"]))
    place(site.node.state)
    attempt = live(site)
    assert (await site.get(f"{items}/{own}", **attempt.own)).json["payload"] == 1
    for path in (f"{items}/{other}", f"/v1/queues/bank/r/items/{own}", items):
        assert code(await site.get(path, **attempt.own)) == (403, "forbidden")


async def test_a_run_gives_no_defaults_to_later_steps(site, admin):
    attempt = await start(site, admin, NOBODY)
    body = {"token": attempt.token, "params": {"db": "prod"}}
    answer = await site.ask("POST", f"/v1/runs/{quote(attempt.run.id, safe='')}:defaults", body, **attempt.own)
    assert (code(answer), live(site).run.signature_defaults) == ((403, "forbidden"), None)


async def test_a_retry_of_the_old_command_gains_nothing_from_an_edit(site, admin):
    retry = {"retry": {"max": 1, "backoff": "fixed", "base": "0s"}}
    first = await start(site, admin, NOBODY | retry)
    await define(site, admin, {"shell": "true"} | retry)
    await site.node.do(finished(first.run, AttemptState.FAILED, exit_code=1))
    place(site.node.state)
    second = live(site)
    assert (second.token > first.token, second.run.definition.task.user) == (True, "nobody")
    assert code(await site.get("/v1/state/shop/", **second.own)) == (403, "forbidden")


@pytest.mark.parametrize(
    ("task", "statuses"),
    [
        (CommandTask(shell="true"), [200, 200]),
        (CommandTask(shell="true", user="nobody", shares_data=True), [403, 200]),
        (CommandTask(shell="true", user="nobody"), [403, 403]),
    ],
)
async def test_a_slice_is_judged_by_the_task_that_it_has_started_with(site, admin, task, statuses):
    await define(site, admin, {"shell": "edited"})
    key = f"{site.node.state.job_uids['shop/sync']}/1700000000000", 1_700_000_000_000
    site.node.running.append(key)
    site.node.specs[key] = AttemptSpec(*key, 1, "shop/sync", key[1], task, 0, 0, {})
    own = with_token(credential_of(site, *key))
    assert [(await site.get(path, **own)).status for path in ("/v1/jobs", "/v1/state/shop/")] == statuses


async def test_an_adopted_attempt_that_the_state_lacks_waits_for_the_state_or_gets_only_its_run(site, admin):
    index = site.node.state.index
    for key, answer in ((("7/1", index + 9), (503, "no_leader")), (("7/1", index), (403, "forbidden"))):
        site.node.running.append(key)
        site.node.specs[key] = None
        assert code(await site.get("/v1/state/default/", **with_token(credential_of(site, *key)))) == answer


@pytest.mark.parametrize(
    ("table", "key"), [(NOBODY | {"shared_data": True}, "shared_data"), (HTTP, "http.send_token")], ids=["data", "http"]
)
async def test_a_cluster_with_an_older_member_names_the_key_that_it_refuses(site, table, key):
    site.node.state.level = 7
    answer = await site.ask("POST", "/v1/apply", {"jobs": [{"namespace": "shop", "name": "sync"} | table]})
    assert (answer.json["code"], f"shop/sync: {key}" in answer.text) == ("unsupported", True)
