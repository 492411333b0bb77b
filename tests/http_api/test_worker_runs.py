"""A worker's token, its key and the credentials of its runs open only the routes that are listed here."""

import json
import re
from dataclasses import replace
from types import SimpleNamespace
from urllib.parse import quote

import pytest

from peercron.client import Client
from peercron.core.commands.jobs import PutJob
from peercron.core.commands.pools import SetPool
from peercron.core.commands.workers import OpenWorkerSession, RemoveWorker
from peercron.core.model.members import MemberInfo
from peercron.core.model.runs import AttemptState
from peercron.core.model.tokens import Scope
from peercron.errors import Refused
from peercron.formats.api.credentials import digest_of, run_credential
from peercron.http_api.app import ROUTES
from peercron.http_api.routes.coordination.websocket_requests import FRAME_CONNECTIONS
from tests.core.builders import finished, place
from tests.http_api.auth.test_auth import SCOPE_BY_ROUTE, ask, code, create_token, with_token

KEY = "5e" * 32
#: Routes that need no credential at all, or check one of their own kind.
WITHOUT_SCOPE = {route for route, scope in SCOPE_BY_ROUTE.items() if not scope and "hooks" not in route}
OPEN_TO_RUNS = """
    GET /v1/runs/{id} | GET /v1/runs/{id}/log | GET /v1/runs/{id}/payload | GET /v1/frames | POST /v1/batch
    | POST /v1/clients | POST /v1/clients/{id}:renew | DELETE /v1/clients/{id} | POST /v1/events/{name}
    | GET /v1/fence/{name} | GET /v1/locks/{namespace}/{name} | POST /v1/locks/{namespace}/{name}:acquire
    | POST /v1/locks/{namespace}/{name}:renew | POST /v1/locks/{namespace}/{name}:release
    | GET /v1/state/{namespace}/ | GET /v1/state/{namespace}/{key} | PUT /v1/state/{namespace}/{key}
    | DELETE /v1/state/{namespace}/{key} | POST /v1/state/{namespace}/{key}:cas | POST /v1/state/{namespace}/{key}:incr
    | GET /v1/queues/{namespace}/{name} | PUT /v1/queues/{namespace}/{name} | DELETE /v1/queues/{namespace}/{name}
    | GET /v1/queues/{namespace}/{name}/items | POST /v1/queues/{namespace}/{name}/items
    | DELETE /v1/queues/{namespace}/{name}/items | GET /v1/queues/{namespace}/{name}/items/{id}
    | GET /v1/queues/{namespace}/{name}/items/{id}/result
    | POST /v1/queues/{namespace}/{name}/items/{id}:ack | POST /v1/queues/{namespace}/{name}/items/{id}:nack
    | POST /v1/queues/{namespace}/{name}/items/{id}:extend | POST /v1/queues/{namespace}/{name}:ack
    | POST /v1/queues/{namespace}/{name}:nack | POST /v1/queues/{namespace}/{name}:extend
    | POST /v1/queues/{namespace}/{name}:cancel | POST /v1/queues/{namespace}/{name}:reschedule
    | POST /v1/queues/{namespace}/{name}:receive | POST /v1/queues/{namespace}/{name}:replay
"""


@pytest.fixture
async def worker(site):
    """A worker on which the job shop/sync runs."""
    await site.put_job("shop%2Fsync", workers=["web"])
    admin, token = await create_token(site), await create_token(site, Scope.WORKER, name="web-hosts")
    info = MemberInfo("w1.0a", "w1", "", "", level=site.node.state.level)
    await site.node.do(OpenWorkerSession(info, 1, digest_of(KEY), 15_000, digest_of(token)))
    run = (await site.ask("POST", "/v1/jobs/shop%2Fsync:run", **with_token(admin))).json
    fencing_token = run["attempts"][0]["token"]
    credential = run_credential(site.node.credential_key, site.node.settings.cluster, run["id"], fencing_token)
    return SimpleNamespace(
        admin=with_token(admin), token=token, run=run["id"], credential=credential, own=with_token(credential)
    )


async def routes_not_refused(site, credential, namespace="shop", run="1"):
    found = set()
    for route in (f"{each.endpoint.method} {each.endpoint.template}" for each in ROUTES):
        path = route.replace("{namespace}/{name}", f"{namespace}/x").replace("{namespace}", namespace)
        path = path.replace("{name}", f"{namespace}%2Fx").replace("runs/{id}", f"runs/{quote(run, safe='')}")
        if route not in WITHOUT_SCOPE and (await ask(site, path, **with_token(credential))).status not in (401, 403):
            found.add(route)
    return found


async def test_the_token_and_the_key_of_a_worker_open_no_route(site, worker):
    assert await routes_not_refused(site, worker.token) == set()
    assert await routes_not_refused(site, KEY) == set()


async def test_a_run_on_a_worker_uses_only_its_own_run_and_namespace(site, worker):
    await site.ask("POST", "/v1/clients", {}, **worker.own)
    site.node.state.leases[1] = site.node.state.leases[site.node.state.index]
    listed = {" ".join(route.split()) for route in OPEN_TO_RUNS.split("|")}
    assert await routes_not_refused(site, worker.credential, run=worker.run) == listed
    assert await routes_not_refused(site, worker.credential, "default") == {
        "GET /v1/frames",
        "POST /v1/batch",
        "POST /v1/clients",
        "POST /v1/clients/{id}:renew",
        "DELETE /v1/clients/{id}",
    }


async def test_a_name_without_a_namespace_is_in_that_of_the_run(site, worker):
    assert (await site.ask("POST", "/v1/events/ready", {}, **worker.own)).json["event"] == "shop/ready"
    answer = await site.ask("POST", "/v1/events/default%2Fready", {}, **worker.own)
    assert code(answer) == (403, "forbidden")
    assert answer.json["detail"].endswith("other names as shop/NAME")


async def test_each_request_of_a_batch_is_checked(site, worker):
    operations = [{"method": "PUT", "path": f"/v1/state/{each}/k", "body": "1"} for each in ("shop", "bank")]
    answer = await site.ask("POST", "/v1/batch", {"operations": operations}, **worker.own)
    assert [each["status"] for each in answer.json["responses"]] == [200, 403]


async def test_each_request_of_a_frame_connection_is_checked(site, worker):
    async with Client(site.url, token=worker.credential) as client:
        for _ in range(20):  # the client opens its frame connection after a few requests
            await client.state.put("shop:k", 1)
            async with client.lock("shop/l"):
                pass
        assert site.app[FRAME_CONNECTIONS]
        with pytest.raises(Refused, match="namespace shop"):
            await client.state.put("bank:k", 1)
        with pytest.raises(Refused, match="namespace shop"):
            async with client.lock("bank/l"):
                pass
    assert "bank" not in site.node.state.keys


async def test_a_run_on_a_worker_cannot_use_the_session_of_another_client(site, worker):
    theirs = (await site.ask("POST", "/v1/clients", {}, **worker.admin)).json["client"]
    for method, path, body in (
        ("DELETE", f"/v1/clients/{theirs}", None),
        ("POST", f"/v1/clients/{theirs}:renew", None),
        ("POST", "/v1/locks/shop/l:acquire", {"owner": "me", "client": theirs}),
        ("POST", "/v1/queues/shop/q:receive", {"client": theirs}),
    ):
        assert code(await site.ask(method, path, body, **worker.own)) == (403, "forbidden"), path
    assert theirs in site.node.state.leases


@pytest.mark.parametrize("path", ["/v1/queues/shop/q:ack", "/v1/queues/shop/q:extend", "/v1/locks/shop/l:renew"])
async def test_a_lagging_node_passes_on_no_token_that_it_cannot_check(site, worker, path):
    index, barriers = site.node.state.index, site.node.barriers
    answer = await site.ask("POST", path, {"token": index + 5}, **worker.own)
    assert "has not issued" in answer.json["detail"]
    assert (site.node.state.index, site.node.barriers > barriers) == (index, True)


async def test_a_lagging_node_catches_up_before_it_judges_a_new_attempt(site, worker):
    node = site.node
    assert (await site.ask("PUT", "/v1/state/shop/k", "1", **worker.own)).status == 200
    runs, index = node.state.runs, node.state.index
    node.state.runs, node.state.index, node.has_leader = {}, 1, False
    assert code(await site.get("/v1/state/shop/k?consistency=stale", **worker.own)) == (503, "no_leader")

    async def catch_up(_timeout_s):
        node.state.runs, node.state.index = runs, index

    node.read_barrier = catch_up
    assert json.loads((await site.get("/v1/state/shop/k?consistency=stale", **worker.own)).text) == 1


async def test_a_worker_token_has_a_group(site):
    admin = with_token(await create_token(site))
    made = await site.ask("POST", "/v1/tokens", {"name": "w", "scopes": ["worker"], "group": "web"}, **admin)
    assert made.json["group"] == "web"
    assert [row.get("group") for row in (await site.get("/v1/tokens", **admin)).json["tokens"]] == [None, "web"]


async def test_the_node_decides_what_a_retry_may_do_after_its_job_has_moved_to_workers(site, worker):
    node = site.node

    async def put(**keys):
        job = {"shell": "true", "retry": {"max": 1, "backoff": "fixed", "base": "0s"}, **keys}
        assert (await site.ask("PUT", "/v1/jobs/moved", job, **worker.admin)).status < 300

    def own():
        token = node.state.runs[run_id].live_attempt.token
        return with_token(run_credential(node.credential_key, node.settings.cluster, run_id, token))

    await put()
    run_id = (await site.ask("POST", "/v1/jobs/moved:run", **worker.admin)).json["id"]
    assert (await site.get("/v1/jobs", **own())).status == 200
    await put(workers=["web"])
    await node.do(finished(node.state.runs[run_id], AttemptState.FAILED, exit_code=1))
    place(node.state)
    assert node.state.runs[run_id].live_attempt.member == "w1.0a"
    assert code(await site.get("/v1/jobs", **own())) == (403, "forbidden")


@pytest.fixture
async def application(site, worker):
    body = {"name": "shop", "scopes": ["worker"], "group": "web", "namespace": "shop"}
    return (await site.ask("POST", "/v1/tokens", body, **worker.admin)).json["token"]


async def test_the_token_of_an_application_opens_its_namespace_and_the_routes_of_its_jobs(site, application):
    listed = {" ".join(route.split()) for route in OPEN_TO_RUNS.split("|") if "/runs/" not in route}
    of_jobs = {f"POST /v1/application-jobs:{verb}" for verb in ("declare", "withdraw", "claim", "finish")}
    assert await routes_not_refused(site, application) == {
        *listed, *of_jobs, "POST /v1/workers:import", "POST /v1/schedulers", "GET /v1/application-jobs",
    }  # fmt: skip


@pytest.mark.parametrize(
    ("path", "body"),
    [
        ("/v1/schedulers", {"label": "a:1", "namespace": "bank"}),
        ("/v1/application-jobs:declare", {"job": "bank/x", "function": "f", "schedule": "s"}),
        (
            "/v1/application-jobs:declare",
            {"job": "shop/sync", "function": "f", "schedule": "s", "replaces_owner": "ci"},
        ),
        ("/v1/application-jobs:withdraw", {"job": "bank/x"}),
        ("/v1/application-jobs:claim", {"job": "bank/x", "scheduler": 1, "due_ms": 1, "slot_ms": 1}),
        ("/v1/application-jobs:finish", {"run": "1/1", "scheduler": None, "outcome": "failed"}),
    ],
)
async def test_it_cannot_act_for_the_scheduler_of_another_namespace(site, worker, application, path, body):
    theirs = await site.ask("POST", "/v1/schedulers", {"label": "b:1", "namespace": "bank"}, **worker.admin)
    body = {key: theirs.json["scheduler"] if value is None else value for key, value in body.items()}
    assert code(await site.ask("POST", path, body, **with_token(application))) == (403, "forbidden")


async def define(site, token, *tables):
    jobs = [{"name": "mail", "namespace": "shop", "class": "app:Mail", "every": "1h"} | table for table in tables]
    jobs = [{key: value for key, value in job.items() if value is not None} for job in jobs]
    return await site.ask("POST", "/v1/workers:import", {"module": "app", "jobs": jobs}, **with_token(token))


async def test_it_defines_python_jobs_only_for_its_group_and_changes_no_other_job(site, application):
    def groups():
        return {job.key: job.definition.workers for job in site.node.state.jobs.values()}

    answer = await define(site, application, {"workers": ["db"]}, {"name": "sync"})
    assert (answer.json["changed"], [each["job"] for each in answer.json["skipped"]]) == (1, ["shop/sync"])
    assert groups() == {"shop/sync": ("web",), "shop/mail": ("web",)}
    await define(site, application)
    assert list(groups()) == ["shop/sync"]


@pytest.mark.parametrize(("names", "status"), [(["to"], 200), ("to", 422), ([1], 422), (["a b"], 422)])
async def test_it_declares_the_parameters_of_its_functions(site, application, names, status):
    jobs = [{"name": "mail", "namespace": "shop", "class": "app:mail"}]
    body = {"module": "app", "jobs": jobs, "parameters": {"app:mail": names}}
    assert (await site.ask("POST", "/v1/workers:import", body, **with_token(application))).status == status
    assert [job.parameters for job in site.node.state.jobs.values()][1:] == [("to",)] * (status == 200)


async def test_its_steps_get_the_default_limit_for_parts(site, application):
    each = {"after": ["split"], "for_each": {"step": "split", "result": "parts", "param": "part"}}
    jobs = [{"name": "split"}, {"name": "ship"} | each, {"name": "flood", "concurrency": {"per_node": 0}} | each]
    body = {"module": "app", "jobs": [job | {"namespace": "shop", "class": f"app:{job['name']}"} for job in jobs]}
    assert (await site.ask("POST", "/v1/workers:import", body, **with_token(application))).status == 200
    assert [job.default_per_node for job in site.node.state.jobs.values()][1:] == [0, 2, 0]


async def test_it_keeps_a_job_that_another_module_is_about_to_take_over(site, application):
    await define(site, application, {}, {"name": "gone"})
    body = {"module": "app", "jobs": [], "kept": ["shop/mail", "shop/unknown"]}
    assert (await site.ask("POST", "/v1/workers:import", body, **with_token(application))).json["changed"] == 1
    assert set(site.node.state.job_uids) == {"shop/sync", "shop/mail"}


async def test_it_moves_a_job_only_between_the_modules_of_its_group(site, application):
    await define(site, application, {})
    uid = site.node.state.job_uids["shop/mail"]
    body = {"module": "tasks", "jobs": [{"name": n, "namespace": "shop", "class": "tasks:A"} for n in ("mail", "sync")]}
    for more, skipped in (({}, ["app", ""]), ({"moved": ["shop/mail", "shop/sync"]}, [""])):
        answer = await site.ask("POST", "/v1/workers:import", body | more, **with_token(application))
        assert [each["module"] for each in answer.json["skipped"]] == skipped
    assert site.node.state.jobs[uid].definition.task.target == "tasks:A"


async def token_of_group(site, worker, group, namespace="shop"):
    body = {"name": group, "scopes": ["worker"], "group": group, "namespace": namespace}
    return (await site.ask("POST", "/v1/tokens", body, **worker.admin)).json["token"]


@pytest.mark.parametrize("obstacle", ["", "token", "worker", "module"])
async def test_its_jobs_follow_it_to_another_group_once_the_old_one_has_no_token_and_no_worker(site, worker, obstacle):
    old, new = [await token_of_group(site, worker, group) for group in ("old", "new")]
    await define(site, old, {}, {"name": "gone"})
    uid = site.node.state.job_uids["shop/mail"]
    if obstacle == "worker":
        info = MemberInfo("w2.0a", "w2", "", "", level=site.node.state.level)
        await site.node.do(OpenWorkerSession(info, 1, digest_of("6f" * 32), 15_000, digest_of(old)))
    if obstacle != "token":
        await site.ask("DELETE", "/v1/tokens/old", **worker.admin)
    jobs = [{"name": "mail", "class": "app:Mail"}]
    body = {"module": "blog" if obstacle == "module" else "app", "jobs": jobs}
    answer = (await site.ask("POST", "/v1/workers:import", body, **with_token(new))).json
    assert site.node.state.jobs[uid].definition.workers == ("old" if obstacle else "new",)
    assert ("shop/gone" in site.node.state.job_uids, bool(answer["skipped"])) == (bool(obstacle),) * 2
    assert ("peercron token revoke old" in str(answer)) == (obstacle == "token")


async def test_an_import_that_only_waits_for_another_group_does_not_undo_a_later_one(site, worker, application):
    await define(site, application, {})
    await define(site, new := await token_of_group(site, worker, "new"), {}, {"name": "later"})
    index, body = site.node.state.index, {"module": "app", "jobs": [{"name": "mail", "class": "app:Mail"}]}
    answer = await site.ask("POST", "/v1/workers:import", body | {"is_repeated": True}, **with_token(new))
    assert (site.node.state.index, [each["group"] for each in answer.json["skipped"]]) == (index, ["web"])


@pytest.mark.parametrize(
    "table",
    [
        {"class": None, "shell": "id"},
        {"namespace": "bank"},
        {"every": None, "after": ["bank/close"]},
        {"lock": "bank/l"},
        {"every": None, "mode": "queue", "queue": "bank/q"},
        {"every": None, "on": {"event": "bank/e"}},
        {"every": None, "on": {"tcp": "127.0.0.1:1"}},
        {"every": None, "when": 'state("bank:k") > 1'},
        {"ping": "http://127.0.0.1:1/"},
    ],
    ids=str,
)
async def test_its_jobs_reach_neither_the_members_nor_another_namespace(site, application, table):
    index, answer = site.node.state.index, await define(site, application, table)
    assert re.search("outside the token's|must be a Python job|a worker token cannot", answer.text), answer.text
    assert site.node.state.index == index


async def test_the_credentials_of_its_runs_end_when_a_worker_is_removed(site, worker):
    checkpoint = {"token": site.node.state.runs[worker.run].live_attempt.token, "data": 1}
    path = f"/v1/runs/{worker.run}:checkpoint"
    assert (await site.ask("POST", path, checkpoint, **worker.own)).status == 200
    await site.node.do(RemoveWorker("w1.0a"))
    assert await routes_not_refused(site, worker.credential, run=worker.run) == set()
    answer = await site.ask("POST", path, checkpoint, **worker.own)
    assert (code(answer), "worker w1 was removed" in answer.text) == ((401, "stale_token"), True)


async def test_its_jobs_use_only_the_pools_of_its_namespace_or_the_one_that_they_have(site, worker, application):
    for pool in ("db", "shop", "shop.db", "shop.eu.db", "shopping"):
        await site.node.do(SetPool(pool, 1))
        answer = await define(site, application, {"pool": pool})
        assert ("such as shop.db" in answer.text) == (pool not in ("shop", "shop.db")), pool
    await site.node.do(
        PutJob(replace(site.node.state.jobs[site.node.state.job_uids["shop/mail"]].definition, pool="db"))
    )
    assert (await define(site, application, {"pool": "db", "every": "2h"})).json["changed"] == 1
    assert "priority: must be at most 0" in (await define(site, application, {"pool": "db", "priority": 1})).text


async def test_it_declares_only_pools_of_its_namespace_and_changes_none_of_an_operator(site, application):
    def pool(name, size):
        return {"pool": {"name": name, "size": size, "rate": "14/s"}, "priority": 5}

    assert "shop.api" in (await define(site, application, pool("api", 1))).text
    for size in (1, 2):
        assert (await define(site, application, pool("shop.api", size))).json["skipped"] == []
    assert (
        "one Pool" in (await define(site, application, pool("shop.api", 3), pool("shop.api", 4) | {"name": "b"})).text
    )
    await site.node.do(SetPool("shop.db", 1))
    assert "has size 1" in (await define(site, application, pool("shop.db", 9))).text
    assert (site.node.state.pools, list(site.node.state.pool_rates)) == ({"shop.api": 2, "shop.db": 1}, ["shop.api"])
