"""Frame connections: a client sends many writes over one WebSocket. Each behaves like an HTTP request of its own."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from typing import Any

import aiohttp
import msgspec
import pytest

from peercron.client import Client
from peercron.client import frame_connections as client_frames
from peercron.client.blocking_connection import Answer
from peercron.client.connection import SEPARATE_REQUESTS_MAX, AsyncConnection
from peercron.client.idempotency import STATUS
from peercron.client.request_encoding import Request
from peercron.core.commands.leases import ExpireLease
from peercron.core.commands.locks import ReleaseLock
from peercron.core.commands.tokens import CreateToken, RevokeToken
from peercron.core.model.tokens import Scope
from peercron.errors import Busy, ConfigError, LeaseLost, OutcomeUnknown, Refused
from peercron.formats.api.credentials import digest_of, fresh_token
from peercron.formats.api.frames import PATH, RequestFrame, Requests
from peercron.http_api import app
from peercron.http_api.app import ROUTES
from peercron.http_api.routes.coordination import websocket_requests as server_frames
from peercron.node.coordination import disconnects, lock_waiters
from tests.client.frame_connections import frames_to, requests_of
from tests.http_api.conftest import Site, StartSite

pytestmark = pytest.mark.usefixtures("idle_time")


@pytest.fixture
async def client(site: Site) -> AsyncIterator[Client]:
    async with Client(site.url) as client:
        yield client


async def test_writes_and_their_errors_are_those_of_separate_requests(client: Client, site: Site) -> None:
    connection = await frames_to(client, site)
    revision = await client.state.put("ops:a/b c", b"\xff", ttl="1m", if_revision=0)
    assert (await client.state.entry("ops:a/b c")).revision == revision  # type: ignore[union-attr]
    with pytest.raises(Refused, match="revision") as refused:
        await client.state.put("ops:a/b c", 1, if_revision=0)
    assert refused.value.code == "conflict"
    assert [await client.state.delete("ops:a/b c") for _ in range(2)] == [True, False]
    async with client.lock("db", owner="me"):
        with pytest.raises(Refused, match="me"):
            await client.lock("db", owner="you", wait=0).acquire()
    assert requests_of(connection) == 8


async def test_many_writes_are_proposed_together(client: Client, site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    await frames_to(client, site)
    propose, all_proposed, count = site.node.propose, asyncio.Event(), 0

    async def wait_for_others(*asked: Any) -> Any:
        nonlocal count
        count += 1
        if count == 50:
            all_proposed.set()
        async with asyncio.timeout(5):
            await all_proposed.wait()
        return await propose(*asked)

    monkeypatch.setattr(site.node, "propose", wait_for_others)
    assert sorted(await asyncio.gather(*[client.state.incr("n") for _ in range(50)])) == list(range(1, 51))


@pytest.fixture
def separate(monkeypatch: pytest.MonkeyPatch) -> list[str]:
    """Return the paths of the requests that the client has sent outside its frame connection."""
    send, paths = AsyncConnection._send_separately, list[str]()

    async def note(self: AsyncConnection, address: str, request: Request, timeout_s: float) -> Answer:
        paths.append(request.path)
        return await send(self, address, request, timeout_s)

    monkeypatch.setattr(AsyncConnection, "_send_separately", note)
    return paths


async def test_a_burst_of_first_writes_shares_a_connection(start_site: StartSite, separate: list[str]) -> None:
    """If each write opened its own connection, the node would be busy for too long, and all writes would time out."""
    first, second = await start_site(), await start_site("n2")
    async with Client([first.url, second.url]) as client:
        assert sorted(await asyncio.gather(*[client.state.incr("n") for _ in range(200)])) == list(range(1, 201))
    assert separate.count(STATUS) == 1
    assert len(separate) == SEPARATE_REQUESTS_MAX + 1


async def test_a_burst_waits_for_room_on_the_connection(
    client: Client, site: Site, monkeypatch: pytest.MonkeyPatch, separate: list[str]
) -> None:
    monkeypatch.setattr(client_frames, "WAITING_MAX", 20)
    await frames_to(client, site)
    separate.clear()
    assert sorted(await asyncio.gather(*[client.state.incr("n") for _ in range(200)])) == list(range(1, 201))
    assert len(separate) == SEPARATE_REQUESTS_MAX


@pytest.mark.parametrize("breaks", [True, False])
async def test_a_write_without_an_answer_is_carried_out_once(
    start_site: StartSite, monkeypatch: pytest.MonkeyPatch, *, breaks: bool
) -> None:
    """The client sends the retry as a separate request to another node, which must recognize the write."""
    first, second = await start_site(), await start_site("n2")
    propose = first.node.propose
    async with Client([first.url, second.url]) as client:
        connection = await frames_to(client, first)

        async def lost(*asked: Any) -> object:
            await propose(*asked)
            if breaks:
                await connection.close()
            raise OutcomeUnknown

        monkeypatch.setattr(first.node, "propose", lost)
        revision = await client.state.put("ops:ä/b c:+%&=~", "x", ttl=1.5)
        assert (await client.state.entry("ops:ä/b c:+%&=~")).revision == revision  # type: ignore[union-attr]
        assert revision == second.node.state.index
        assert await client.state.incr("n") == 1


async def test_a_node_without_frame_connections_gets_separate_requests(
    start_site: StartSite, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(app, "ROUTES", tuple(route for route in ROUTES if route.endpoint.path != PATH))
    site = await start_site()
    async with Client(site.url) as client:
        frames, tries = client._connection._frames, 0
        open_socket = frames._open_socket

        async def count(address: str) -> Any:
            nonlocal tries
            tries += 1
            return await open_socket(address)

        frames._open_socket = count
        with pytest.raises(KeyError):
            await frames_to(client, site)
        assert [await client.state.incr("n") for _ in range(3)] == [1, 2, 3]
        assert tries == 1, "after a failure, the client waits before it opens another frame connection"


async def test_a_revoked_token_ends_the_access_of_an_open_connection(site: Site) -> None:
    tokens = fresh_token(), fresh_token()
    for name, token in zip(("admin", "ops"), tokens, strict=True):
        await site.node.do(CreateToken(name, digest_of(token), (Scope.ADMIN,)))
    async with Client(site.url, token=tokens[1]) as client:
        connection = await frames_to(client, site)
        await site.node.do(RevokeToken("ops"))
        with pytest.raises(Refused, match="revoked") as refused:
            await client.state.put("k", 1)
        assert refused.value.code == "unauthenticated"
        assert requests_of(connection) == 1


async def test_a_cancelled_wait_leaves_the_queue_of_the_lock(
    client: Client, site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(disconnects, "CHECK_INTERVAL_S", 0.01)
    monkeypatch.setattr(lock_waiters, "RECONNECT_S", 0.0)
    await frames_to(client, site)
    async with client.lock("db", owner="me"):
        site.node.waiting.clear()
        acquiring = asyncio.ensure_future(client.lock("db", owner="you").acquire())
        await site.node.waiting.wait()
        assert len(site.node.state.lock_waiters["default/db"]) == 1
        (answering,) = [task for task in asyncio.all_tasks() if task.get_coro().__name__ == "_answer"]
        acquiring.cancel()
        async with asyncio.timeout(5):
            while site.node.state.lock_waiters.get("default/db"):
                await site.node.wait_changed(site.node.state.index, 5)
            await answering  # nobody awaits this task, so asyncio would log its exception as an error


async def test_a_block_ends_before_its_release_is_committed(start_site: StartSite) -> None:
    """At its end, the block `async with client.lock(...)` releases the lock.

    If the client is connected to the leader, the block does not wait until the release is committed. If the client is
    connected to a follower, the block waits, because a later request could overtake the release.
    """
    for name, leads in (("n1", True), ("n2", False)):
        site = await start_site(name)
        async with Client(site.url) as client:
            await frames_to(client, site)
            commits, entered = hold_releases(site), asyncio.Event()

            async def work(client: Client = client, entered: asyncio.Event = entered) -> None:
                async with client.lock("db", owner="me"):
                    entered.set()

            working = asyncio.ensure_future(work())
            await entered.wait()
            # During these two writes, the block can end. It does so only if the client is connected to the leader.
            await client.state.put("k", 1)
            await client.state.put("k", 2)
            assert working.done() == leads
            releasing = client._sessions.recently_lost.releasing
            assert site.node.state.lock_grants["default/db"]
            commits.set()
            await working
            assert await client.lock("db", wait="5s").acquire()
            assert not releasing


def hold_releases(site: Site) -> asyncio.Event:
    """Delay all lock releases at the node until the returned event is set."""
    propose, commits = site.node.propose, asyncio.Event()

    async def held(command: Any, *asked: Any) -> Any:
        if isinstance(command, ReleaseLock) and not commits.is_set():
            await commits.wait()
        return await propose(command, *asked)

    site.node.propose = held  # type: ignore[method-assign]
    return commits


async def test_a_release_is_sent_again_if_its_connection_breaks(start_site: StartSite) -> None:
    first, second = await start_site(), await start_site("n2")
    async with Client([first.url, second.url]) as client:
        connection = await frames_to(client, first)
        hold_releases(first)
        async with client.lock("db", owner="me"):
            pass
        assert second.node.state.lock_grants["default/db"]
        connection._socket._response.close()
        async with Client(second.url) as other, other.lock("db", owner="you", wait="5s") as lock:
            assert lock.held


async def test_an_owner_can_ask_again_while_its_release_is_not_committed(client: Client, site: Site) -> None:
    """The cluster reports a deadlock, because the owner seems to wait for itself. So the client must repeat the request
    until the release is committed.
    """
    await frames_to(client, site)
    commits = hold_releases(site)
    async with client.lock("db", owner="me"):
        pass
    acquiring = asyncio.ensure_future(client.lock("db", owner="me", wait="5s").acquire())
    for n in range(2):
        await client.state.put("k", n)
    assert not acquiring.done()
    commits.set()
    assert await acquiring


async def test_a_block_reports_a_lost_lock_on_a_frame_connection(client: Client, site: Site) -> None:
    await frames_to(client, site)

    async def work() -> None:
        async with client.lock("db") as lock:
            await site.node.do(ExpireLease(lock.token))

    with pytest.raises(LeaseLost, match="before it was released"):
        await work()


async def test_a_release_is_not_held_up_by_requests_that_wait(
    client: Client, site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(client_frames, "WAITING_MAX", 1)
    connection = await frames_to(client, site)
    async with client.lock("db", owner="me"):
        site.node.waiting.clear()
        waiting = asyncio.ensure_future(client.lock("db", owner="you").acquire())
        await site.node.waiting.wait()
        sent = requests_of(connection)
    assert requests_of(connection) == sent + 1, "the release was a separate request"
    assert await waiting


async def test_a_node_limits_the_pending_requests_of_a_connection(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(server_frames, "PENDING_MAX", 1)
    async with site.session.ws_connect(site.url + PATH) as socket:
        frames = [RequestFrame(n, "PUT", f"/v1/state/default/{n}", {}, b"1") for n in range(2)]
        await socket.send_bytes(msgspec.msgpack.encode(Requests(frames)))
        statuses: dict[int, int] = {}
        while len(statuses) < 2:
            message = msgspec.msgpack.decode(await socket.receive_bytes())
            statuses |= {response[0]: response[1] for response in message[2]}
    assert statuses == {0: 200, 1: 429}
    assert list(site.node.state.keys["default"]) == ["0"]


async def test_writes_continue_when_their_connection_closes(start_site: StartSite) -> None:
    first, second = await start_site(), await start_site("n2")
    async with Client([first.url, second.url]) as client:
        connection = await frames_to(client, first)
        writes = [asyncio.ensure_future(client.state.incr("n")) for _ in range(5)]
        await connection._socket.close()
        assert sorted(await asyncio.gather(*writes)) == [1, 2, 3, 4, 5]


async def test_a_connection_that_breaks_is_opened_again(client: Client, site: Site) -> None:
    connection = await frames_to(client, site)
    await connection._socket.close()
    for _ in range(4):
        await client.state.incr("n")
    again = client._connection._frames._open[site.url]
    assert again is not connection
    assert requests_of(again) >= 1


async def test_a_body_that_cannot_be_encoded_takes_no_room_on_the_connection(client: Client, site: Site) -> None:
    connection = await frames_to(client, site)
    with pytest.raises(ConfigError, match="finite"):
        await client.queue("mail").put(float("nan"))
    with pytest.raises(TypeError):
        await client.queue("mail").put(object())
    assert (connection._waiting, connection._deadlines_s) == ({}, {})


async def test_an_invalid_message_closes_the_connection(site: Site) -> None:
    for message in (b"\xc1", msgspec.msgpack.encode({"requests": 1})):
        async with site.session.ws_connect(site.url + PATH) as socket:
            await socket.send_bytes(message)
            assert (await socket.receive()).type is aiohttp.WSMsgType.CLOSE
            assert socket.close_code == aiohttp.WSCloseCode.UNSUPPORTED_DATA


async def test_a_frame_connection_refuses_requests_that_change_no_data(site: Site) -> None:
    async with site.session.ws_connect(site.url + PATH) as socket:
        targets = [
            ("GET", PATH),
            ("POST", "/v1/cluster:pause"),
            ("GET", "/v1/status"),
            ("PUT", "/v1/state/default/a b"),
        ]
        frames = [RequestFrame(n, method, target, {}, b"") for n, (method, target) in enumerate(targets)]
        await socket.send_bytes(msgspec.msgpack.encode(Requests(frames)))
        statuses: dict[int, int] = {}
        while len(statuses) < len(frames):
            message = msgspec.msgpack.decode(await socket.receive_bytes())
            statuses |= {response[0]: response[1] for response in message[2]}
    assert set(statuses.values()) == {400}
    assert not site.node.state.keys


async def test_pages_of_other_sites_cannot_open_a_connection(site: Site) -> None:
    with pytest.raises(aiohttp.WSServerHandshakeError) as refused:
        await site.session.ws_connect(site.url + PATH, origin="http://evil.example")
    assert refused.value.status == 403


async def test_plain_writes_have_the_responses_of_separate_requests(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The node carries out plain writes on a fast path, without routing and middlewares. The test repeats each write as
    a separate request with the same idempotency key, so both must get the same response.
    """
    await site.ask("PUT", "/v1/state/default/first", b"1")  # this write waits until the node knows all access tokens
    token = (await site.ask("POST", "/v1/locks/ops/db:acquire", {"owner": "me"})).json["token"]
    keys = [
        "default/k",
        "ops/a%2Fb.c_d-e",
        "ops/%C3%A4",
        "a%2Fb/k",
        "default/a/b",
        "default/k?ttl=1m",
        "default/k?ttl=x",
    ]
    puts = [("PUT", f"/v1/state/{key}", body) for key in (*keys, f"default/{'k' * 2_000}") for body in (b"1", b"{")]
    tokens = [b'{"token": %d}' % token, b'{"token": %d}' % token, b'{"token": 0}', b'{"token": 1, "a": 1}', b"{", b""]
    await site.ask("POST", "/v1/locks/ops/held:acquire", {"owner": "me"})
    asks = [b'{"owner": "you"}', b'{"owner": ""}', b'{"owner": "you", "a": 1}', b"{", b""]
    asks.append(b'{"owner": "you", "run": "r", "attempt": 1}')
    cases = [*puts, *(("POST", "/v1/locks/ops/db:release", body) for body in tokens)]
    cases += [("POST", f"/v1/locks/ops/{name}:acquire", body) for name in ("held", "%C3%A4") for body in asks]
    async with site.session.ws_connect(site.url + PATH) as socket:
        for fails in (None, Busy("why"), ZeroDivisionError()):
            monkeypatch.setattr(site.node, "fails", fails)
            for n, (method, target, body) in enumerate(cases * 2):
                kind = "application/json" if n < len(cases) else "application/octet-stream"
                headers = {"Idempotency-Key": f"{fails}-{n}", "Content-Type": kind}
                frame = RequestFrame(n, method, target, headers, body)
                await socket.send_bytes(msgspec.msgpack.encode(Requests([frame])))
                _, _, [[id_, status, received, content]] = msgspec.msgpack.decode(await socket.receive_bytes())
                alone = await site.ask(method, target, body, headers=headers)
                assert (id_, status, content) == (n, alone.status, alone.body)
                assert received.items() <= {name: alone.headers[name] for name in received}.items()
                assert ("ETag" in received) == (status == 200 and method == "PUT")
