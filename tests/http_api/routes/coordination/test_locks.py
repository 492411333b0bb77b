"""Routes of locks: acquire, wait, renew and release. A grant wakes only one waiter."""

from __future__ import annotations

import asyncio
from typing import Any

import aiohttp
import pytest

from peercron.core.apply import apply
from peercron.core.commands.leases import ExpireLease
from peercron.core.commands.locks import ReleaseLock
from peercron.core.commands.members import ExpireSession, OpenSession
from peercron.errors import NoLeader
from peercron.node.coordination import lock_waiters
from peercron.node.coordination.disconnects import CHECK_INTERVAL_S
from tests.http_api.conftest import NOW_MS, Answer, Site, StartSite
from tests.metrics.test_metrics import value
from tests.polling import until

pytestmark = pytest.mark.usefixtures("idle_time")

LOCK = "/v1/locks/reports/db"


async def acquire(site: Site, owner: str = "A", path: str = LOCK, **body: Any) -> Answer:
    return await site.ask("POST", f"{path}:acquire", {"owner": owner, **body})


async def token_of(site: Site, owner: str = "A", path: str = LOCK, **body: Any) -> int:
    answer = await acquire(site, owner, path, **body)
    assert answer.status == 200, answer.text
    return int(answer.json["token"])


async def release(site: Site, token: int, path: str = LOCK) -> Answer:
    return await site.ask("POST", f"{path}:release", {"token": token})


def queue_of(site: Site, key: str = "reports/db") -> list[str]:
    return [waiter.claim.owner for waiter in site.node.state.lock_waiters.get(key, {}).values()]


async def start_waiting(site: Site, owner: str, **body: Any) -> asyncio.Task[Answer]:
    """Start a request that waits for the lock, and return when it is in the queue."""
    task = asyncio.create_task(acquire(site, owner, **({"wait": "60s"} | body)))
    await until(lambda: task.done() or owner in queue_of(site))
    return task


async def test_an_invalid_lock_name_is_rejected(site: Site) -> None:
    for path in ("/v1/locks/ops/a%2Fb", "/v1/locks/-ops/a", "/v1/fence/a/b/c"):
        answer = await site.get(path)
        assert (answer.status, answer.json["code"]) == (422, "invalid")
        assert "must be ASCII letters, digits" in answer.json["detail"]


async def test_a_lock_is_exclusive_until_it_is_released(site: Site) -> None:
    first = await acquire(site, "n1/7/Thread-2", ttl="30s")
    assert first.json == {"lock": "reports/db", "token": first.json["token"], "expires_in": 30.0}
    second = await acquire(site, "B")
    assert (second.status, second.json["code"], second.json["retryable"]) == (409, "locked", True)
    assert "held by n1/7/Thread-2 with token" in second.json["detail"]
    assert (await release(site, first.json["token"])).json["released"] == first.json["token"]
    assert await token_of(site, "B") > first.json["token"]


async def test_a_stale_token_cannot_release_or_renew(site: Site) -> None:
    token = await token_of(site)
    await release(site, token)
    other = await token_of(site, "B")
    for action in ("release", "renew"):
        answer = await site.ask("POST", f"{LOCK}:{action}", {"token": token})
        assert (answer.status, answer.json["code"]) == (409, "stale_token"), action
    assert (await site.get(LOCK)).json["holders"][0]["token"] == other
    elsewhere = await token_of(site, path="/v1/locks/other/db")
    answer = await site.ask("POST", f"{LOCK}:renew", {"token": elsewhere})
    assert answer.json["code"] == "stale_token", "the token belongs to another lock"
    key = await site.ask("PUT", "/v1/state/reports/db?ttl=30s", 7)
    answer = await site.ask("POST", f"{LOCK}:renew", {"token": key.json["revision"]})
    assert answer.json["code"] == "stale_token", "the token belongs to a key with the same name"


async def test_renewing_a_lock_returns_its_ttl(site: Site) -> None:
    token = await token_of(site, ttl="10s")
    answer = await site.ask("POST", f"{LOCK}:renew", {"token": token})
    assert answer.json == {"lock": "reports/db", "token": token, "expires_in": 10.0}
    assert site.node.renewed == [token]


async def test_waiters_get_the_lock_in_order(site: Site) -> None:
    token = await token_of(site)
    waiting = [await start_waiting(site, owner) for owner in "BCD"]
    for task in waiting:
        await release(site, token)
        answer = await task
        assert answer.status == 200
        assert not any(other.done() for other in waiting[waiting.index(task) + 1 :])
        assert answer.json["token"] > token
        token = answer.json["token"]


async def test_each_grant_wakes_one_of_two_hundred_waiters(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    """There is no polling: a waiter checks the lock only when it arrives and when it is notified."""
    many, woken = 200, 0
    before = site.node.wait_for

    async def counted(resource: Any, timeout_s: float) -> bool:
        nonlocal woken
        is_changed = await before(resource, timeout_s)
        woken += is_changed
        return is_changed

    monkeypatch.setattr(site.node, "wait_for", counted)
    connector = aiohttp.TCPConnector(limit=0)
    async with aiohttp.ClientSession(connector=connector) as session:
        crowd = Site(site.node, site.url, session, site.clock)
        token, tasks = await token_of(site), []
        for number in range(many):
            tasks.append(asyncio.create_task(acquire(crowd, f"o{number}", wait="60s")))
            if number % 50 == 49:
                await until(lambda: len(queue_of(site)) == len(tasks))
        order = queue_of(site)
        assert len(order) == many
        passed: list[int] = []
        for owner in order[:20]:
            await release(site, token)
            ((token, grant),) = site.node.state.lock_grants["reports/db"].items()
            assert grant.claim.owner == owner
            await until(lambda: woken > len(passed))
            passed.append(token)
        assert sum(task.done() for task in tasks) <= 20
        assert woken == 20
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)
    # The server cancels the requests of clients that have disconnected. The event loop must not end before that.
    await until(lambda: queue_of(site) == [])


async def test_the_wait_ends_at_its_timeout(site: Site) -> None:
    token = await token_of(site)
    answer = await acquire(site, "B", wait=0.05)
    assert (answer.status, answer.json["code"]) == (409, "locked")
    assert "waited 0.05 s for lock reports/db, which is held by A" in answer.json["detail"]
    assert queue_of(site) == []
    await release(site, token)
    assert site.node.state.locks == {}


async def test_a_disconnected_waiter_is_skipped(site: Site) -> None:
    token = await token_of(site)
    async with aiohttp.ClientSession() as session:
        gone = await start_waiting(Site(site.node, site.url, session, site.clock), "B")
        rest = await start_waiting(site, "C")
        gone.cancel()
        await asyncio.gather(gone, return_exceptions=True)
    await release(site, token)
    assert (await rest).status == 200
    assert [h["owner"] for h in (await site.get(LOCK)).json["holders"]] == ["C"]
    async with asyncio.timeout(10):
        while await value(site, "peercron_http_requests_total", status="gone") == 0:
            pass  # the server has not noticed yet that B has disconnected
    assert await value(site, "peercron_http_requests_total", status="5xx") == 0


async def test_a_disconnected_waiter_leaves_the_queue(site: Site) -> None:
    await token_of(site)
    async with aiohttp.ClientSession() as session:
        gone = await start_waiting(Site(site.node, site.url, session, site.clock), "B")
        gone.cancel()
        await asyncio.gather(gone, return_exceptions=True)
    await until(lambda: queue_of(site) == [])


async def test_the_same_request_at_another_node_keeps_its_place(start_site: StartSite) -> None:
    one, two = await start_site("n1"), await start_site("n2")
    token = await token_of(one)
    first = await start_waiting(one, "B", request="b1")
    await start_waiting(one, "C")
    again = asyncio.create_task(acquire(two, "B", request="b1", wait="60s"))
    key = "reports/db"
    await until(lambda: next(iter(one.node.state.lock_waiters[key].values())).member == "id-n2")
    await one.node.do(ExpireSession("id-n1", 1))
    assert queue_of(one) == ["B"], "the waiters of n1 are gone, but B waits at n2 now"
    await release(two, token)
    answer = await again
    assert (await acquire(two, "B", request="b1")).json["token"] == answer.json["token"]
    first.cancel()


async def test_a_repeated_request_renews_its_grant(site: Site) -> None:
    token = await token_of(site, request="a1", ttl="10s")
    again = await acquire(site, request="a1", ttl="10s")
    assert (again.json["token"], again.json["expires_in"]) == (token, 10.0)
    assert site.node.renewed == [token]
    keyed = await site.ask("POST", f"{LOCK}:acquire", {"owner": "A", "ttl": "10s"}, headers={"Idempotency-Key": "a1"})
    assert keyed.json["token"] == token


async def test_after_a_long_wait_the_whole_lifetime_is_left(site: Site) -> None:
    """After a long wait, the server renews the lock before it responds. `expires_in` counts from the time of the
    request, so it is then the sum of the wait and the ttl.
    """
    token = await token_of(site)
    waiting = await start_waiting(site, "B", ttl="10s")
    site.clock.advance(7.0)
    await release(site, token)
    assert (await waiting).json["expires_in"] == 17.0
    waiting = await start_waiting(site, "C", ttl="10s")
    site.clock.advance(1.0)
    await release(site, site.node.renewed[-1])
    assert (await waiting).json["expires_in"] == 10.0, "after a short wait, the grant is not renewed"


async def test_a_grant_right_after_queueing_is_not_missed(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    """The lock is granted just after the request has joined the queue, and before the request waits for changes."""
    token, propose = await token_of(site), site.node.propose

    def give_back() -> None:
        apply(site.node.state, ReleaseLock("reports", "db", token), NOW_MS)
        site.node._waiters.notify()

    async def at_once(command: Any, timeout_s: float, once: Any = None, by: str = "") -> Any:
        done = await propose(command, timeout_s, once)
        asyncio.get_running_loop().call_soon(give_back)
        return done

    monkeypatch.setattr(site.node, "propose", at_once)
    async with asyncio.timeout(20):
        assert await token_of(site, "B", wait="60s") > token


async def test_a_waiter_that_cannot_leave_the_queue_is_removed_later(site: Site) -> None:
    await token_of(site)
    waiting = await start_waiting(site, "B", wait=0.2)
    site.node.fails = NoLeader()
    answer = await waiting
    assert (answer.status, answer.json["code"]) == (504, "unknown_outcome")
    assert queue_of(site) == ["B"]
    site.node.fails = None
    await until(lambda: queue_of(site) == [])


async def test_a_disconnected_waiter_is_removed_when_there_is_a_leader_again(site: Site) -> None:
    await token_of(site)
    async with aiohttp.ClientSession() as session:
        gone = await start_waiting(Site(site.node, site.url, session, site.clock), "B")
        site.node.fails = NoLeader()
        gone.cancel()
        await asyncio.gather(gone, return_exceptions=True)
    await asyncio.sleep(2 * CHECK_INTERVAL_S)
    assert queue_of(site) == ["B"]
    site.node.fails = None
    await until(lambda: queue_of(site) == [])


async def test_a_grant_that_cannot_be_renewed_has_an_unknown_outcome(site: Site) -> None:
    """After a long wait, the node must renew the lock before it responds. It cannot do that without a leader."""
    token = await token_of(site)
    waiting = await start_waiting(site, "B", ttl="10s")
    site.clock.advance(7.0)
    site.node.fails = NoLeader()
    await site.node.do(ReleaseLock("reports", "db", token))
    answer = await waiting
    assert (answer.status, answer.json["code"]) == (504, "unknown_outcome")
    assert [h["owner"] for h in (await site.get(LOCK)).json["holders"]] == ["B"]


async def test_a_delayed_copy_of_a_request_does_not_release_the_lock(
    start_site: StartSite, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A client waits for a lock at one node, and sends the same request to a second node. When the first node grants
    the lock, the client closes its connection to the second. The second node must not release the lock.
    """
    monkeypatch.setattr(lock_waiters, "RECONNECT_S", 0.0)
    one, two = await start_site("n1"), await start_site("n2")
    token, key = await token_of(one), "reports/db"
    asking = await start_waiting(one, "B", request="b1", wait="60s")
    async with aiohttp.ClientSession() as session:
        lost = Site(two.node, two.url, session, two.clock)
        echo = asyncio.create_task(acquire(lost, "B", request="b1", wait="60s"))
        await until(lambda: next(iter(one.node.state.lock_waiters[key].values())).member == "id-n2")
        await release(one, token)
        answer = await asking
        echo.cancel()
        await asyncio.gather(echo, return_exceptions=True)
    assert answer.status == 200
    await asyncio.sleep(2 * CHECK_INTERVAL_S)
    assert [h["token"] for h in (await one.get(LOCK)).json["holders"]] == [answer.json["token"]]


async def test_a_restarted_node_queues_its_waiters_with_its_new_session(site: Site) -> None:
    await token_of(site)
    info = site.node.state.members["id-n1"].info
    await site.node.do(OpenSession(info, 2))
    waiting = await start_waiting(site, "B")
    assert queue_of(site) == ["B"]
    waiting.cancel()


async def test_a_waiter_whose_node_lost_its_session_must_ask_again(site: Site) -> None:
    """The node has a new session, because the old one has expired. The old session's waiters have left the queue."""
    await token_of(site)
    waiting = await start_waiting(site, "B")
    await site.node.do(OpenSession(site.node.state.members["id-n1"].info, 2))
    answer = await waiting
    assert (answer.status, answer.json["code"], answer.json["retryable"]) == (503, "stale_session", True)


async def test_readers_share_a_lock(site: Site) -> None:
    for owner in "AB":
        assert await token_of(site, owner, shared=True)
    writer = await start_waiting(site, "W", kind="rw")
    reader = await start_waiting(site, "R", shared=True)
    view = (await site.get(LOCK)).json
    assert (view["kind"], view["waiting"], [w["owner"] for w in view["line"]]) == ("rw", 2, ["W", "R"])
    assert [w["node"] for w in view["line"]] == ["n1", "n1"]
    for task in (writer, reader):
        task.cancel()


async def test_permits_make_a_lock_a_semaphore(site: Site) -> None:
    for owner in "AB":
        assert await token_of(site, owner, permits=2)
    assert (await acquire(site, "C", permits=2)).json["code"] == "locked"
    assert (await acquire(site, "C")).json["code"] == "conflict"


async def test_a_deadlock_is_reported_at_once(site: Site) -> None:
    one, two = "/v1/locks/default/one", "/v1/locks/default/two"
    await token_of(site, "A", one)
    await token_of(site, "B", two)
    waiting = asyncio.create_task(acquire(site, "A", two, wait="60s"))
    await until(lambda: queue_of(site, "default/two") == ["A"])
    answer = await acquire(site, "B", one, wait="60s")
    assert (answer.status, answer.json["code"]) == (409, "deadlock")
    assert answer.json["detail"] == ("B waits for default/one, which A holds; A waits for default/two, which B holds")
    waiting.cancel()


async def test_locks_of_a_client_session_end_with_it(site: Site) -> None:
    opened = await site.ask("POST", "/v1/clients", {"label": "batch/1", "ttl": "20s"})
    client = opened.json["client"]
    assert (opened.status, opened.json["expires_in"]) == (201, 20.0)
    await token_of(site, client=client, delay=0)
    assert (await site.get("/v1/clients")).json["clients"] == [
        {"client": client, "label": "batch/1", "ttl_ms": 20_000, "holds": 1}
    ]
    assert (await site.ask("POST", f"/v1/clients/{client}:renew")).json["expires_in"] == 20.0
    assert (await site.ask("DELETE", f"/v1/clients/{client}")).status == 200
    assert await token_of(site, "B")
    for gone in (
        await site.ask("POST", f"/v1/clients/{client}:renew"),
        await site.ask("DELETE", f"/v1/clients/{client}"),
        await acquire(site, "C", "/v1/locks/x/y", client=client),
    ):
        assert (gone.status, gone.json["code"]) == (409, "stale_token")


async def test_fence_reports_a_stale_token(site: Site) -> None:
    token = await token_of(site, delay="1s")
    assert (await site.get(f"/v1/fence/reports/db?token={token}")).json == {
        "lock": "reports/db",
        "token": token,
        "current": token,
        "stale": False,
    }
    await site.node.do(ExpireLease(token))
    fence = (await site.get(f"/v1/fence/reports/db?token={token}")).json
    assert (fence["stale"], fence["current"]) == (True, None)
    view = (await site.get(LOCK)).json
    assert (view["holders"], view["lost"][0]["owner"]) == ([], "A")
    assert (await site.get("/v1/fence/db")).json == {"lock": "default/db", "current": None}


async def test_locks_are_listed_by_namespace(site: Site) -> None:
    await token_of(site)
    await token_of(site, path="/v1/locks/other/x")
    assert [row["name"] for row in (await site.get("/v1/locks")).json["locks"]] == ["x", "db"]
    assert [row["name"] for row in (await site.get("/v1/locks?namespace=reports")).json["locks"]] == ["db"]
    free = (await site.get("/v1/locks/reports/free")).json
    assert (free["holders"], free["kind"], free["waiting"]) == ([], None, 0)


async def test_the_error_names_the_invalid_field(site: Site) -> None:
    answer = await site.ask("POST", f"{LOCK}:acquire", {"ttl": "soon", "permits": 0, "kind": "mutax"})
    assert answer.status == 422
    problems = {problem["path"]: problem["message"] for problem in answer.json["errors"]}
    assert set(problems) == {"owner", "ttl", "permits", "kind"}
    assert "mutex" in problems["kind"]
    unknown = await acquire(site, "A", tll="3s")
    assert unknown.json["errors"] == [{"path": "tll", "message": "unknown field; did you mean ttl?"}]
    assert (await acquire(site, "A", ttl="1ms")).json["code"] == "invalid"
    assert (await site.ask("POST", f"{LOCK}:release", {})).status == 422
