"""No request holds the event loop: a walk over all routes of a large state finds the longest turn of each.

Turns are measured in processor time of the loop's thread. On a busy or slow machine the same work needs more of that
too, so a turn counts as too long only if it also takes longer than a fixed piece of work right after it. The client and
the history run in other threads. With `pytest -s`, the test prints the longest turns.
"""

from __future__ import annotations

import asyncio
import gc
import gzip
import http.client
import json
import time
from base64 import b64encode
from collections.abc import Awaitable, Iterator
from contextlib import closing, contextmanager
from hashlib import sha256
from typing import Any

import pytest

from peercron.background.alerts.problem_watcher import ProblemWatcher
from peercron.client.backup_files import list_backups
from peercron.core.commands.members import ExpireSession, OpenSession
from peercron.core.commands.snapshot_restore import AdoptSnapshot
from peercron.core.commands.tokens import CreateToken
from peercron.core.limits import JOBS_PER_FILE_MAX, LEDGER_KEPT_PER_JOB
from peercron.core.model.tokens import Scope
from peercron.daemon.python_gc import GcTuning, gc_paused
from peercron.formats.api.credentials import digest_of, fresh_token, run_credential
from peercron.formats.wire.snapshot_parts_reader import Staging
from peercron.http_api.interfaces import BACKGROUND, CERTIFICATES, NODE
from peercron.node.replication.gradual_release import release_gradually, replaceable_tables
from peercron.system.net.tls.certificates import NodeCertificates
from peercron.system.net.tls.issued_certificate import IssuedCertificate
from peercron.views.runs.history import known_rows
from tests.core.builders import info, only_run
from tests.core.fleet import add_fleet, end_patch, lose, start_patch
from tests.http_api.conftest import NOW_MS, Site
from tests.http_api.large_state import Size, add_live_runs, fill
from tests.polling import until
from tests.proxy_secret import FROM_PROXY

pytestmark = pytest.mark.processes

TURN_MS_MAX = 100
#: `reference_ms` needs about TURN_MS_MAX for this many rounds on an idle core of a small virtual machine.
REFERENCE_ROUNDS = 7_500
#: These requests can exceed the limit at the full size. One atomic command creates or deletes about 20,000 jobs. The
#: longest step of a restore is near the limit.
ATOMIC = {"POST /v1/apply", "POST /v1/apply?prune=1", "PUT /v1/snapshot?force=1"}


def reference_ms() -> float:
    """Return the processor time that this thread now needs for a fixed piece of work."""
    began_s = time.thread_time()
    for n in range(REFERENCE_ROUNDS):
        json.loads(json.dumps({"run": f"job/{n}", "attempts": [n, n]}))
    return (time.thread_time() - began_s) * 1_000


class Walk:
    """Sends requests, and notes the longest turn of the event loop during each."""

    def __init__(self, site: Site) -> None:
        self.site, self.state = site, site.node.state
        self.longest_ms: dict[str, float] = {}
        self.refused: list[str] = []
        self._what = ""

    @contextmanager
    def timing_turns(self) -> Iterator[None]:
        loop: Any = asyncio.get_running_loop()
        run_once = loop._run_once

        def timed() -> None:
            began_s = time.thread_time()
            run_once()
            took_ms = (time.thread_time() - began_s) * 1_000
            if took_ms > TURN_MS_MAX:
                took_ms *= min(1, TURN_MS_MAX / reference_ms())
            self.longest_ms[self._what] = max(took_ms, self.longest_ms.get(self._what, 0))

        loop._run_once = timed
        try:
            yield
        finally:
            del loop._run_once

    async def measure(self, what: str, work: Awaitable[Any]) -> Any:
        await asyncio.sleep(0)
        self._what = what
        result = await work
        await asyncio.sleep(0)
        self._what = ""
        return result

    async def ask(self, line: str, body: Any = None, kind: str = "application/json", **headers: str) -> Any:
        """Send a request such as "GET /v1/jobs". Return the body of the response, parsed if it is short JSON."""
        return await self.measure(line, asyncio.to_thread(self._exchange, line, body, {"Content-Type": kind} | headers))

    async def each(self, lines: str) -> None:
        for line in lines.strip().splitlines():
            await self.ask(line.strip())

    def _exchange(self, line: str, body: Any, headers: dict[str, str]) -> Any:
        data = body if body is None or isinstance(body, bytes) else json.dumps(body).encode()
        with closing(http.client.HTTPConnection(self.site.url.removeprefix("http://"), timeout=300)) as connection:
            connection.request(*line.split(), data, {"Accept-Encoding": "gzip"} | headers)
            response = connection.getresponse()
            content = response.read()
        if response.headers["Content-Encoding"] == "gzip":
            content = gzip.decompress(content)
        if response.status >= 400:
            self.refused.append(f"{line}: {response.status} {content[:300]!r}")
        is_short_json = response.headers.get_content_type() == "application/json" and len(content) < 100_000
        return json.loads(content) if is_short_json else content

    def routes_not_served(self) -> set[tuple[str, str]]:
        """Return the routes that have not answered any request with success."""
        app = self.site.app
        served = {(method, path) for method, path, status in app[NODE].counters.requests if status < "4xx"}
        return {(r.method, r.resource.canonical) for r in app.router.routes() if r.method != "HEAD"} - served


async def read_views(walk: Walk) -> None:
    await walk.each("""
        GET /
        GET /ui/main.js
        GET /ui/lib/dom.js
        GET /livez
        GET /readyz
        GET /metrics
        GET /openapi.json
        GET /v1/status
        GET /v1/digest
        GET /v1/cluster/rewind
        GET /v1/report
        GET /v1/doctor
        GET /v1/alerts
        GET /v1/health
        GET /v1/slices
        GET /v1/events?last=1000&follow=0
        GET /v1/overview?limit=100
        GET /v1/overview/slots?hours=168
        GET /v1/overview/navigation
        GET /v1/overview/activity?since=168h
        GET /v1/overview/namespaces?order=attention&slots=14&open=default:200
        GET /v1/overview/jobs?q=true&order=match&limit=8
        GET /v1/problems
        GET /v1/history?limit=1000
        GET /v1/history?limit=1000&state=running&node=n1
        GET /v1/history/rows?limit=2000
        GET /v1/history/audit
        GET /v1/logs?text=x
        GET /v1/runs?limit=1000
        GET /v1/runs?limit=1000&state=cancelled
        GET /v1/jobs?limit=10000
        GET /v1/jobs?owner=nobody
        GET /v1/jobs?namespace=default
        GET /v1/export
        GET /v1/export?format=toml
        GET /v1/flows?limit=1000
        GET /v1/flows?job=chain-99
    """)
    plain = await walk.ask("GET /v1/overview/jobs?limit=200000", **{"Accept-Encoding": "identity"})
    assert plain == await walk.ask("GET /v1/overview/jobs")
    for name in ("wide", "wide-0", "chain", "chain-99"):
        for view in ("", "/explain", "/next?n=100", "/runs", "/ledger", "/history", "/durations", "/slot?at=1s"):
            await walk.ask(f"GET /v1/jobs/{name}{view}")
    await walk.measure("the problem watcher", ProblemWatcher(walk.site.node, walk.site.clock, None).look())


async def use_flows(walk: Walk) -> None:
    for name in ("wide", "chain"):
        (flow,) = (await walk.ask(f"GET /v1/jobs/{name}/runs"))["runs"]
        await walk.ask(f"GET /v1/flows/{flow['id']}")
        await walk.ask(f"POST /v1/flows/{flow['id']}:retry", {"dry_run": True})
        await walk.ask(f"POST /v1/flows/{flow['id']}:dismiss")
        await walk.ask(f"POST /v1/flows/{flow['id']}:retry", {})
        await walk.ask(f"GET /v1/flows/{flow['id']}")
        await walk.ask(f"GET /v1/flows/{flow['id']}:compare")
        await walk.ask(f"POST /v1/flows/{flow['id']}:cancel")


async def use_runs(walk: Walk) -> None:
    run = only_run(walk.state, "job-000000")
    token = run.attempts[-1].token
    (walk.site.node.folder / f"{token}.log").write_text("a line\n" * 100_000)
    await walk.ask(f"GET /v1/runs/{run.id}")
    await walk.ask(f"GET /v1/runs/{run.id}/log")
    await walk.ask(f"GET /v1/runs/{run.id}/log/lines?line=0&before=1000")
    await walk.ask(f"GET /v1/runs/{run.id}/log/matches?text=line&line=50000&limit=1000")
    secret = run_credential(walk.site.node.credential_key, walk.site.node.settings.cluster, run.id, token)
    defaults = {"token": token, "params": {"db": "prod"}}
    await walk.ask(f"POST /v1/runs/{run.id}:defaults", defaults, Authorization=f"Bearer {secret}")
    await walk.ask(f"POST /v1/runs/{run.id}:checkpoint", {"token": token, "data": 1}, Authorization=f"Bearer {secret}")
    await walk.ask(f"POST /v1/runs/{run.id}:cancel")
    await walk.site.node.finish_attempt(run.id)
    await walk.ask(f"POST /v1/runs/{run.id}:retry")
    await walk.ask(f"PUT /v1/outputs/{token}-run.log", gzip.compress(b"a line\n" * 100_000), "application/octet-stream")
    copy = {"base64": b64encode(gzip.compress(bytes(8_000), 0)).decode(), "written_ms": 0}
    copies = [{"name": f"{n}-short.log", **copy} for n in range(50)]
    await walk.ask("POST /v1/outputs:keep", {"copies": copies, "holder": "n1"})
    await walk.ask("POST /v1/outputs:check", {"names": [f"{token}-run.log"], "damaged": []})
    await walk.ask("GET /v1/relay")
    await walk.ask("POST /v1/relay", b'{"type": "Beat"}', "application/octet-stream")


async def change_jobs(walk: Walk, size: Size) -> None:
    table = {"every": "1h", "shell": "true"}
    await walk.ask("POST /v1/jobs", table | {"name": "new", "mode": "standby"})
    await walk.ask("PUT /v1/jobs/hooked", {"webhook": True, "shell": "true"})
    await walk.ask("PATCH /v1/jobs/wide", {"timeout": "1h"})
    await walk.ask("PATCH /v1/jobs/chain-99", {"after": ["chain-97"]})
    for view in ("revisions", "revisions/1", "diff"):
        await walk.ask(f"GET /v1/jobs/chain-99/{view}")
    await walk.ask("POST /v1/jobs/chain-99:rollback")
    await walk.ask("POST /v1/jobs", {"name": "moving", "every": "1s", "shell": "true"})
    await walk.ask("POST /v1/plan?draft=1&replaces=moving", {"jobs": [table | {"name": "a", "every": "1s"}]})
    await walk.ask("POST /v1/jobs/moving:move", {"name": "moved"})
    past = {"from": "2027-01-11T08:00:00Z", "to": "2027-01-15T07:00:00Z"}
    backfill_id = (await walk.ask("POST /v1/jobs/new:backfill", past))["id"]
    await walk.each(f"GET /v1/backfills\nGET /v1/backfills/{backfill_id}\nPOST /v1/backfills/{backfill_id}:cancel")
    started = await walk.ask("POST /v1/hooks/hooked", {"data": ["x" * 100_000]})
    await walk.each(f"""
        GET /v1/runs/{started.get("id")}/payload
        POST /v1/events/something
        POST /v1/jobs/chain:run
        POST /v1/jobs/new:pause
        POST /v1/jobs/new:resume
        POST /v1/jobs/new:failback
        DELETE /v1/jobs/new
        POST /v1/modules:reload
    """)
    names = [f"file-{n}" for n in range(min(size.jobs // 5, JOBS_PER_FILE_MAX))]
    toml = 'owner = "file"\n' + "".join(f'[[jobs]]\nname = "{name}"\nevery = "1h"\nshell = "true"\n' for name in names)
    document = {"owner": "file", "jobs": [table | {"name": name} for name in names]}
    await walk.ask("POST /v1/plan", toml.encode(), "application/toml")
    await walk.ask("POST /v1/plan?prune=1", document)
    await walk.ask("POST /v1/apply?prune=0", document | {"jobs": document["jobs"][:1_000]})
    await walk.ask("POST /v1/apply", document)
    await walk.ask("POST /v1/apply?prune=1", {"owner": "file", "jobs": []})


async def use_shared_data(walk: Walk) -> None:
    await walk.each("""
        GET /v1/state
        GET /v1/state/many/?limit=10000&values=1
        GET /v1/state/many/key-1
        POST /v1/state/many/number:incr
        DELETE /v1/state/many/key-1
        GET /v1/locks?limit=10000
        GET /v1/locks/many/lock-1
        GET /v1/queues?limit=10000
        GET /v1/queues/many/long
        GET /v1/queues/many/long/items?limit=1000
    """)
    await walk.ask("PUT /v1/state/many/new", b"x" * 200_000, "application/octet-stream")
    await walk.ask("POST /v1/state/many/other:cas", {"if_revision": 0, "value": "1"})
    put = {"method": "PUT", "path": "/v1/state/many/batched", "body": "1"}
    await walk.ask("POST /v1/batch", {"operations": [put] * 1_000})
    await _walk_application_jobs(walk)
    client = (await walk.ask("POST /v1/clients", {}))["client"]
    await walk.each(f"GET /v1/clients \n POST /v1/clients/{client}:renew \n DELETE /v1/clients/{client}")
    held = {"token": (await walk.ask("POST /v1/locks/many/new:acquire", {"owner": "me"}))["token"]}
    await walk.ask(f"GET /v1/fence/many/new?token={held['token']}")
    for action in ("renew", "release"):
        await walk.ask(f"POST /v1/locks/many/new:{action}", held)
    queue = "/v1/queues/many/long"
    await walk.ask("PUT /v1/jobs/taker", {"class": "shop:taker", "queue": "taken", "paused": True})
    await walk.ask(f"POST {queue}:move", {"job": "taker"})
    await walk.ask(f"PUT {queue}", {"max_attempts": 1})
    await walk.ask(f"POST {queue}/items", {"payload": 1})
    for action in ("ack", "nack", "extend"):
        received = await walk.ask(f"POST {queue}:receive", {"max": 100})
        item, held = f"{queue}/items/{received['items'][0]['id']}", {"token": received["token"]}
        await walk.ask(f"GET {item}")
        await walk.ask(f"GET {item}/result")
        await walk.ask(f"POST {item}:{action}", held)
        await walk.ask(f"POST {queue}:{action}", held)
    await walk.ask(f"POST {queue}:replay")
    await walk.ask(f"POST {queue}:cancel")
    await walk.ask(f"POST {queue}:reschedule")
    await walk.ask(f"DELETE {queue}/items")
    await walk.ask("DELETE /v1/queues/many/queue-1/items")
    await walk.ask("DELETE /v1/queues/many/queue-1")
    await walk.measure("GET /v1/frames", open_socket(walk.site, "/v1/frames"))
    await walk.measure("GET /v1/workers:connect", open_socket(walk.site, "/v1/workers:connect"))


async def open_socket(site: Site, path: str) -> None:
    async with site.session.ws_connect(f"{site.url}{path}"):
        pass


async def use_workers(walk: Walk, count: int) -> None:
    """Add workers, and read and change them and a run on all of them."""
    add_fleet(walk.state, count)
    run_id = start_patch(walk.state, count)
    reads = f"""
        GET /v1/workers?limit=1000
        GET /v1/workers?name=*1*&tag=disk=ssd&state=online
        GET /v1/workers/web-0001
        GET /v1/status
        GET /v1/overview?limit=100
        GET /v1/overview/activity
        GET /v1/overview/jobs?names=default/patch&slots=14
        GET /v1/problems
        GET /v1/doctor
        GET /metrics
        GET /v1/jobs/patch/explain
        GET /v1/jobs/patch/runs
        GET /v1/runs/{run_id}
        GET /v1/runs/{run_id}/shards?limit=1000
        GET /v1/runs/{run_id}/hosts
        GET /v1/overview/hosts?workers=web
        GET /v1/history?node=web-0030
    """
    await walk.each(reads)
    end_patch(walk.state, run_id, count)
    lose(walk.state, range(count // 3))
    await walk.each(reads)
    await walk.each("""
        POST /v1/workers/web-0001:drain
        POST /v1/workers/web-0001:undrain
        POST /v1/workers/web-0001:confirm-down
        DELETE /v1/workers/web-0001
    """)
    await walk.ask("POST /v1/workers:remove-offline", {"group": "web"})
    admin, token = fresh_token(), fresh_token()
    await walk.site.node.do(CreateToken("walk", digest_of(admin), (Scope.ADMIN,)))
    await walk.site.node.do(CreateToken("app", digest_of(token), (Scope.WORKER,), 0, "web", "default"))
    body = {"module": "app", "jobs": [{"name": "of-app", "class": "app:Job", "every": "1h"}]}
    await walk.ask("POST /v1/workers:import", body, Authorization=f"Bearer {token}")


async def administer(walk: Walk) -> None:
    for kind, body in (
        ("pools", {"size": 1}),
        ("namespaces", {"workers": ["web"]}),
        ("calendars", {"days": ["2027-01-01"]}),
        ("channels", {"kind": "command", "target": "true"}),
    ):
        await walk.ask(f"PUT /v1/{kind}/one", body)
        await walk.ask(f"GET /v1/{kind}")
        await walk.ask("POST /v1/channels/one:test" if kind == "channels" else f"GET /v1/{kind}/one")
        await walk.ask(f"DELETE /v1/{kind}/one")
    await walk.ask("PUT /v1/secrets/default/dsn", {"value": "x" * 65_536})
    await walk.ask("GET /v1/secrets")
    await walk.ask("DELETE /v1/secrets/default/dsn")
    await walk.ask("PUT /v1/alerts/cluster", {"channels": []})
    await walk.ask("POST /v1/alerts:silence", {"pattern": "*", "duration": "1h"})
    await walk.ask("POST /v1/members", {"address": "127.0.0.1:1", "name": "invited"})
    await walk.site.node.do(OpenSession(info("gone"), 1))
    await walk.site.node.do(ExpireSession("id-gone", 1))
    await walk.each("""
        POST /v1/members/gone:confirm-down
        GET /v1/members
        DELETE /v1/members/invited
        POST /v1/members/n1:drain
        POST /v1/members/n1:hand-over
        POST /v1/members/n1:undrain
        POST /v1/leader:transfer
        POST /v1/cluster:pause
        POST /v1/cluster:resume
        POST /v1/cluster:rewind
        GET /v1/tokens
    """)
    token = "pcr_" + "a" * 40
    made = {"name": "one", "scopes": ["admin"], "digest": sha256(token.encode()).hexdigest()}
    await walk.ask("POST /v1/tokens", made, Authorization=f"Bearer {token}")
    await walk.ask("POST /v1/tokens:personal", User="ada", **FROM_PROXY)
    await walk.ask("DELETE /v1/tokens/one?open=1", Authorization=f"Bearer {token}")
    backups = walk.site.app[BACKGROUND].backups
    await until(lambda: list_backups(backups.folder), timeout_s=600)  # the node saves it during the walk
    await walk.ask("GET /v1/backups")
    await walk.ask(f"GET /v1/backups/{list_backups(backups.folder)[0].path.name}")
    saved = await walk.ask("GET /v1/snapshot")
    for held in list(walk.state.live_attempts.values()):  # a restore waits for the running attempts
        for run_id in list(held):
            await walk.site.node.finish_attempt(run_id)
    await walk.ask("POST /v1/snapshot:preview", saved, "application/octet-stream")
    await walk.ask("PUT /v1/snapshot?force=1", saved, "application/octet-stream")


def act_like_a_node(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    """Let the fake node ask its history in a thread, apply each command in its own turn, and restore in steps."""
    node, file, propose = site.node, site.node.history.file, site.node.propose
    staging = Staging()
    file.open()
    for name in ("wide", "chain"):
        uids = [row.uid for row in node.state.jobs.values() if row.definition.name.startswith(name)]
        file.add([row for uid in uids for row in known_rows(node.state, uid, 0, 1 << 60, LEDGER_KEPT_PER_JOB)[0]])

    async def propose_in_own_turn(*arguments: Any, **more: Any) -> Any:
        await asyncio.sleep(0)
        before = replaceable_tables(node.state) if isinstance(arguments[0], AdoptSnapshot) else []
        done = await propose(*arguments, **more)
        release_gradually(before)
        staging.read_on(node.state)
        await asyncio.sleep(0)
        return done

    monkeypatch.setattr(node.history, "ask", lambda question: asyncio.to_thread(file.read, question))
    monkeypatch.setitem(type(node).do.__globals__, "Staging", lambda: staging)
    monkeypatch.setattr(node, "propose", propose_in_own_turn)


@pytest.fixture
async def site(start_site, tmp_path) -> Site:
    """A member with an identity, so that it saves backups."""
    (tmp_path / "data").mkdir()
    (tmp_path / "data" / "identity.json").write_text('{"incarnation": "walk"}')
    (tmp_path / "secret").write_text("s" * 32)
    sign_in = {"trusted_proxies": "127.0.0.1", "proxy_user_header": "User", "proxy_scopes": "*=read"}
    return await start_site(data_dir=str(tmp_path / "data"), secret_file=str(tmp_path / "secret"), **sign_in)


@pytest.fixture
def daemon_gc() -> Iterator[None]:
    tuning = GcTuning()
    tuning.start()
    yield
    tuning.stop()
    gc.unfreeze()
    gc.collect()
    gc.freeze()  # as after the collection of the tests: otherwise each full collection would stall a later one


@pytest.mark.alone  # the work of `reference_ms` needs little memory, so other tests slow it less than these turns
@pytest.mark.usefixtures("daemon_gc")
@pytest.mark.parametrize(
    "size",
    [
        pytest.param(Size(jobs=2_000, steps=300), id="quick"),
        pytest.param(
            Size(jobs=100_000, steps=1_000), id="full", marks=[pytest.mark.exhaustive, pytest.mark.timeout(1_800)]
        ),
    ],
)
async def test_no_route_holds_the_event_loop(site: Site, size: Size, monkeypatch: pytest.MonkeyPatch) -> None:
    asyncio.get_running_loop().set_debug(False)
    with gc_paused():
        fill(site.node.state, size, NOW_MS)
        add_live_runs(site.node.state, size, NOW_MS)
        act_like_a_node(site, monkeypatch)
    walk = Walk(site)
    with walk.timing_turns():
        with monkeypatch.context() as with_tls:
            issued = IssuedCertificate([bytes(32)], "peercron", (), lambda: NOW_MS)
            with_tls.setitem(site.app._state, CERTIFICATES, NodeCertificates(issued))
            await walk.ask("GET /v1/authority")
        await read_views(walk)
        await use_runs(walk)
        await use_flows(walk)
        await change_jobs(walk, size)
        await use_shared_data(walk)
        await administer(walk)
        await use_workers(walk, size.jobs // 50)
    longest = sorted(((round(ms), what) for what, ms in walk.longest_ms.items() if what), reverse=True)
    print(*(f"{ms:6} ms  {what}" for ms, what in longest[:20]), sep="\n")  # noqa: T201
    assert not walk.refused
    assert not walk.routes_not_served(), "add a request for each new route to this walk"
    assert [(ms, what) for ms, what in longest if ms > TURN_MS_MAX and what not in ATOMIC] == []


async def _walk_application_jobs(walk) -> None:
    session = await walk.ask("POST /v1/schedulers", {"label": "web-1:7"})
    job = {"job": "declared"}
    await walk.ask("POST /v1/application-jobs:declare", job | {"function": "a:b", "schedule": "date", "next_ms": 1})
    claimed = await walk.ask(
        "POST /v1/application-jobs:claim", job | session | {"due_ms": 1, "slot_ms": 1, "next_ms": 2}
    )
    await walk.ask("POST /v1/application-jobs:finish", session | {"run": claimed["run"], "outcome": "succeeded"})
    await walk.ask("GET /v1/application-jobs")
    await walk.ask("POST /v1/application-jobs:withdraw", job)
