"""Client: jobs, shared state and events through the real HTTP routes."""

from __future__ import annotations

import asyncio
import socket
from collections.abc import AsyncIterator
from datetime import UTC, datetime
from pathlib import Path

import pytest

import peercron.client
from peercron import errors
from peercron.client import Change, Client, Entry
from peercron.client.blocking_connection import Answer
from peercron.client.request_encoding import Request
from peercron.core.apply import idempotency
from peercron.core.apply.coordination import shared_state
from peercron.core.commands.shared_state import PutKey
from peercron.core.commands.tokens import CreateToken
from peercron.core.model.event_log import EventLog
from peercron.core.model.tokens import Scope
from peercron.errors import Compacted, ConfigError, NoLeader, OutcomeUnknown, PeercronError, Refused, Unreachable
from peercron.formats.api.credentials import digest_of, fresh_token, run_credential
from tests.client.refused_addresses import REFUSING, REFUSING_TOO
from tests.core.builders import done
from tests.http_api.conftest import Site, StartSite

pytestmark = pytest.mark.usefixtures("idle_time")


@pytest.fixture
async def client(site: Site) -> AsyncIterator[Client]:
    async with Client([REFUSING, site.url], label="batch/1") as client:
        yield client


async def test_a_client_waits_no_longer_than_its_timeout() -> None:
    with socket.create_server(("127.0.0.1", 0)) as silent:
        async with Client(f"http://127.0.0.1:{silent.getsockname()[1]}", timeout="100ms") as client:
            async with asyncio.timeout(3):
                with pytest.raises(Unreachable):
                    await client.state.get("k")


async def test_values_are_json_or_bytes(client: Client) -> None:
    for value in ({"n": [1, None]}, "text", 7, b"\xff\x00"):
        revision = await client.state.put("a/b c", value)
        assert await client.state.get("a/b c") == value
        assert await client.state.entry("a/b c") == Entry("a/b c", value, revision)
    assert await client.state.get("absent", default=3) == 3


@pytest.mark.parametrize("key", [".", "..", "a/..", "../b", "a?b#c%2F", "\n"])
async def test_a_key_may_look_like_a_part_of_a_url(client: Client, key: str) -> None:
    for value in (1, 2, 3):  # the client may send later writes over a WebSocket
        await client.state.put(key, value)
        assert await client.state.get(key) == value
    assert [entry.key for entry in await client.state.list()] == [key]
    assert await client.state.delete(key)


@pytest.mark.parametrize("value", [float("nan"), {"n": [float("inf")]}])
async def test_nan_and_infinity_are_refused(client: Client, site: Site, value: object) -> None:
    for put in (client.state.put("k", value), client.queue("mail").put(value)):
        with pytest.raises(ConfigError, match=r"(value|payload)(\.n\[0\])?: must be a finite number, got (nan|inf)"):
            await put
    assert not site.node.state.keys
    with pytest.raises(ConfigError, match="must be finite, got inf"):
        await client.state.put("k", 1, ttl=float("inf"))


async def test_empty_names_are_refused(client: Client) -> None:
    for asking in (
        client.state.get(""),
        client.state.put("", 1),
        client.state.delete("ops:"),
        client.queue("").put(1),
        client.queue("/mail").status(),
        client.lock("").acquire(),
        client.jobs.get(""),
        client.jobs.run("ops/"),
        client.jobs.find_run(""),
    ):
        with pytest.raises(ConfigError, match="empty"):
            await asking
    with pytest.raises(ConfigError, match=r"must be NAME or NAMESPACE/NAME, with one slash, got 'a/b/c'"):
        await client.lock("a/b/c").acquire()


async def test_the_namespace_of_a_key_ends_at_the_first_colon(client: Client, site: Site) -> None:
    await client.state.put("ops:a:b", 1)
    assert list(site.node.state.keys["ops"]) == ["a:b"]
    assert [entry.key for entry in await client.state.list(namespace="ops")] == ["a:b"]


async def test_cas_refuses_another_revision(client: Client) -> None:
    revision = await client.state.cas("k", 1, 0)
    with pytest.raises(Refused, match="revision") as refused:
        await client.state.cas("k", 2, 0)
    assert refused.value.code == "conflict"
    await client.state.cas("k", 2, revision)


async def test_a_key_can_be_incremented_expire_and_be_deleted(client: Client, site: Site) -> None:
    assert [await client.state.incr("n", by) for by in (1, 41)] == [1, 42]
    await client.state.put("k", 1, ttl=1.5)
    assert [lease.ttl_ms for lease in site.node.state.leases.values()] == [1_500]
    assert [await client.state.delete("k") for _ in range(2)] == [True, False]


async def test_a_list_can_have_many_pages(client: Client, site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("peercron.client.shared_state.PAGE", 2)
    for n in range(5):
        await client.state.put(f"p/{n}", n)
    await client.state.put("q", 9)
    listing = await client.state.list("p/")
    assert [(entry.key, entry.value) for entry in listing] == [(f"p/{n}", n) for n in range(5)]
    assert (len(listing), listing.index) == (5, site.node.state.index)


async def test_a_list_of_jobs_can_have_many_pages(client: Client, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("peercron.client.jobs.PAGE", 2)
    names = [f"job-{n}" for n in range(5)]
    for name in names:
        await client.jobs.put(name, every="1h", shell="true")
    assert [job["name"] for job in await client.jobs.list()] == names


async def test_a_watch_from_the_index_of_a_list_misses_nothing(client: Client) -> None:
    await client.state.put("k", 1)
    listing = await client.state.list()
    second = await client.state.put("k", 2)
    await client.state.delete("k")
    watched = client.state.watch(after=listing.index)
    changes = [await anext(watched) for _ in range(2)]
    assert changes == [Change("k", second, 2), Change("k", second + 1, None, deleted=True)]
    await watched.aclose()


async def test_a_watch_resumes_at_another_node(start_site: StartSite, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("peercron.http_api.responses.streaming.HEARTBEAT_S", 0.01)
    first, second = await start_site(), await start_site("n2")
    async with Client([first.url, second.url]) as client:
        watched = client.state.watch(after=first.node.state.index)
        reading = asyncio.ensure_future(anext(watched))
        await first.node.waiting.wait()
        assert (await client.state.put("k", 1), (await reading).value) == ((await client.state.entry("k")).revision, 1)
        first.node.has_leader = False  # the node is cut off, and ends the stream
        reading = asyncio.ensure_future(anext(watched))
        await second.node.waiting.wait()
        await second.ask("PUT", "/v1/state/default/k", b"2")
        assert (await reading).value == 2
        await watched.aclose()


async def test_a_watch_that_is_too_far_behind_raises_compacted(
    client: Client, site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(shared_state, "CHANGES_KEPT", 1)
    first = await client.state.put("k", 1)
    for _ in range(3):
        done(site.node.state, PutKey("default", "k", b"2"))
    with pytest.raises(Compacted) as behind:
        await anext(client.state.watch(after=first))
    assert behind.value.index == site.node.state.index


async def test_events_resume_at_another_node(start_site: StartSite, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("peercron.http_api.responses.streaming.HEARTBEAT_S", 0.01)
    first, second = await start_site(), await start_site("n2")
    async with Client([first.url, second.url]) as client:
        events = client.events(after=str(first.node.state.index), kinds=["pool"], name="db")
        await first.ask("PUT", "/v1/pools/other", {"size": 1})
        await first.ask("PUT", "/v1/pools/db", {"size": 1})
        assert (await anext(events))["size"] == 1
        first.node.has_leader = False  # the node is cut off, and ends the stream
        reading = asyncio.ensure_future(anext(events))
        await second.node.waiting.wait()
        await second.ask("PUT", "/v1/pools/db", {"size": 2})
        assert (await reading)["size"] == 2
        await events.aclose()
        first.node.state.event_log = EventLog(first.node.state.index)
        with pytest.raises(Compacted):
            await anext(client.events(after="1"))


async def test_jobs_can_be_defined_run_and_deleted(client: Client, site: Site) -> None:
    job = await client.jobs.put("hello", every="1h", shell="true")
    assert [each["name"] for each in await client.jobs.list()] == ["hello"]
    assert (await client.jobs.get("hello"))["revision"] == job["revision"]
    assert (await client.jobs.pause("hello"))["paused"] is True
    assert (await client.jobs.resume("hello"))["paused"] is False
    run = await client.jobs.run("hello")
    waiting = asyncio.ensure_future(client.jobs.wait(run["id"], "1m"))
    await site.node.start_attempt(run["id"])
    await site.node.finish_attempt(run["id"])
    assert (await waiting)["state"] == "succeeded"
    assert (await client.jobs.find_run(run["id"]))["state"] == "succeeded"
    assert [each["id"] for each in await client.jobs.runs("hello")] == [run["id"]]
    assert (await client.jobs.run("hello", {"day": "1"}, wait="10ms"))["finished_at"] is None
    assert [await client.jobs.delete("hello") for _ in range(2)] == [True, False]
    with pytest.raises(Refused, match="no job"):
        await client.jobs.get("hello")


async def test_the_locks_of_a_client_in_an_attempt_end_with_the_attempt(client: Client, site: Site) -> None:
    await client.jobs.put("hello", every="1h", shell="true")
    run = await client.jobs.run("hello")
    attempt = (run["id"], await site.node.start_attempt(run["id"]))
    credential = run_credential(site.node.credential_key, site.node.settings.cluster, *attempt)
    async with Client(site.url, token=credential, attempt=attempt) as worker:
        await worker.lock("db").acquire()
        with pytest.raises(Refused, match="db"):
            await client.lock("db", wait=0).acquire()
        await site.node.finish_attempt(run["id"])
        assert await client.lock("db", wait=0).acquire()


async def test_a_backfill_is_started_followed_and_cancelled(client: Client, site: Site) -> None:
    await client.jobs.put("hello", every="1h", shell="true")
    first, last = (datetime(2027, 1, 15, hour, tzinfo=UTC) for hour in (5, 6))
    started = await client.jobs.backfill("hello", first, last)
    assert await client.jobs.backfills("hello") == [await client.jobs.find_backfill(started["id"])]
    await site.node.finish_attempt(started["runs"][0])
    assert (await client.jobs.cancel_backfill(started["id"]))["state"] == "running"
    await site.node.finish_attempt(started["runs"][1], exit_code=1)
    ended = await client.jobs.find_backfill(started["id"], wait="1m")
    assert (ended["state"], ended["slots"][0]["state"]) == ("cancelled", "succeeded")


async def test_a_flow_is_found_retried_and_cancelled(client: Client, site: Site) -> None:
    await client.jobs.put("first", every="1h", shell="true")
    await client.jobs.put("second", after=["first"], shell="true")
    run = await client.jobs.run("first")
    await site.node.finish_attempt(run["id"], exit_code=1)
    (flow,) = await client.jobs.flows("second")
    assert flow["retry"] == ["default/first", "default/second"]
    assert (await client.jobs.retry_flow(flow["id"]))["state"] == "running"
    assert (await client.jobs.cancel_flow(flow["id"]))["id"] == flow["id"]
    (again,) = [each["id"] for each in await client.jobs.runs("first") if each["finished_at"] is None]
    await site.node.finish_attempt(again)
    assert (await client.jobs.find_flow(flow["id"]))["state"] == "cancelled"
    assert (await client.jobs.retry_flow(flow["id"], start="first"))["state"] == "running"
    alone = await client.jobs.retry(run["id"], alone=True)
    assert alone["flow"] == ""


async def test_an_invalid_definition_lists_its_problems(client: Client) -> None:
    with pytest.raises(ConfigError) as wrong:
        await client.jobs.put("hello", {"every": "1h", "shell": "true", "overlap": "never"})
    assert [problem.path for problem in wrong.value.problems] == ["overlap"]


async def test_a_write_without_an_answer_is_retried_and_carried_out_once(
    start_site: StartSite, monkeypatch: pytest.MonkeyPatch
) -> None:
    first, second = await start_site(), await start_site("n2")
    propose = first.node.propose

    async def lost(*asked: object) -> object:
        await propose(*asked)  # type: ignore[arg-type]
        raise OutcomeUnknown

    async with Client([first.url, second.url]) as client:
        await client.status()
        monkeypatch.setattr(first.node, "propose", lost)
        assert await client.state.incr("n") == 1
        assert await client.state.get("n") == 1


async def test_a_retry_after_its_key_was_dropped_has_an_unknown_outcome(
    start_site: StartSite, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The cluster keeps a limited number of idempotency keys. It refuses a retry whose key may be gone."""
    monkeypatch.setattr(idempotency, "ANSWERS_KEPT", 2)
    first, second = await start_site(), await start_site("n2")
    propose = first.node.propose

    async def lost(*asked: object) -> object:
        await propose(*asked)  # type: ignore[arg-type]
        for n in range(3):
            await second.ask("PUT", "/v1/state/default/k", b"1", headers={"Idempotency-Key": f"other-{n}"})
        raise OutcomeUnknown

    async with Client([first.url, second.url], timeout="500ms") as client:
        await client.status()
        monkeypatch.setattr(first.node, "propose", lost)
        with pytest.raises(OutcomeUnknown):
            await client.state.incr("n")
        assert await client.state.get("n") == 1


async def test_the_first_write_can_be_retried_when_the_cluster_has_dropped_older_keys(
    start_site: StartSite, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(idempotency, "ANSWERS_KEPT", 2)
    first, second = await start_site(), await start_site("n2")
    for n in range(4):
        await second.ask("PUT", "/v1/state/default/k", b"1", headers={"Idempotency-Key": f"other-{n}"})
    first.node.fails = OutcomeUnknown()
    async with Client([first.url, second.url]) as client:
        assert await client.state.incr("n") == 1
        assert await client.state.get("n") == 1


async def test_the_first_write_is_retried_when_its_node_hangs_up(start_site: StartSite) -> None:
    """The client does not know the cluster's feature level yet, so it asks a node whether a retry is safe."""
    site = await start_site()

    async def hang_up(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.readuntil(b"\r\n\r\n")
        writer.close()

    server = await asyncio.start_server(hang_up, "127.0.0.1", 0)
    url = f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}"
    async with server:
        async with Client([url, site.url]) as client:
            assert await client.state.incr("n") == 1
        site.node.state.level = 1
        async with Client([url, site.url]) as client:
            assert await client.state.put("k", 1), "the write goes to the node that has answered the status request"
    assert list(site.node.state.keys["default"]) == ["n", "k"]


async def test_the_only_known_node_is_asked_whether_a_retry_is_safe(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    lost: list[Request] = []

    async def lose_first(address: str, request: Request, timeout_s: float) -> Answer:
        if not lost:
            lost.append(request)
            raise OutcomeUnknown
        return await send(address, request, timeout_s)

    async with Client(site.url) as client:
        send = client._connection._send
        monkeypatch.setattr(client._connection, "_send", lose_first)
        assert await client.state.incr("n") == 1


async def test_nodes_without_a_leader_are_skipped_and_reported_last(start_site: StartSite) -> None:
    first, second = await start_site(), await start_site("n2")
    first.node.fails = NoLeader()
    async with Client([first.url, second.url], timeout=0.5) as client:
        assert await client.state.put("k", 1)
        second.node.fails = NoLeader()
        with pytest.raises(NoLeader):
            await client.state.put("k", 2)


@pytest.mark.parametrize("write", [True, False])
async def test_a_node_without_a_leader_has_time_to_say_so_beside_dead_nodes(
    site: Site, monkeypatch: pytest.MonkeyPatch, *, write: bool
) -> None:
    """The dead nodes must not use up the live node's time: the error is NoLeader, not Unreachable or OutcomeUnknown."""

    async def nobody_leads(*_: object, **__: object) -> None:
        await asyncio.sleep(0.3)
        raise NoLeader("why")

    monkeypatch.setattr(site.node, "propose", nobody_leads)
    monkeypatch.setattr(site.node, "read_barrier", nobody_leads)
    async with Client([REFUSING, site.url, REFUSING_TOO], timeout="3s") as client:
        with pytest.raises(NoLeader, match="why"):
            await (client.state.put("k", 1) if write else client.state.get("k"))


@pytest.mark.parametrize("addresses", [[], "ftp://x", "http://", "http://[::1", "http://a..b", "http://a:99999"])
def test_invalid_addresses_are_refused(addresses: object) -> None:
    with pytest.raises(ConfigError, match="http://host:8400"):
        Client(addresses)  # type: ignore[arg-type]


async def test_a_cancelled_close_still_closes_the_connections(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    client = Client(site.url)
    await client.status()
    monkeypatch.setattr(client._sessions, "close", asyncio.Event().wait)
    closing = asyncio.ensure_future(client.close())
    await asyncio.sleep(0)
    closing.cancel()
    with pytest.raises(asyncio.CancelledError):
        await closing
    assert client._connection._session is None


def test_the_address_comes_from_the_environment(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PEERCRON_URL", "http://own:1")
    assert Client()._connection.addresses == ("http://own:1",)
    monkeypatch.setenv("PEERCRON_ADDR", "a:1,http://b:2")
    assert Client()._connection.addresses == ("http://a:1", "http://b:2")


async def test_the_ca_file_comes_from_the_environment(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PEERCRON_CACERT", "/nowhere/ca.pem")
    async with Client("https://own:1") as client:
        with pytest.raises(ConfigError, match=r"cannot use /nowhere/ca\.pem"):
            await client.status()
    async with Client("https://own:1", ca_file="/given/ca.pem") as client:
        with pytest.raises(ConfigError, match=r"cannot use /given/ca\.pem"):
            await client.status()
    monkeypatch.setenv("PEERCRON_CACERT", "")
    assert Client("https://own:1")._connection._tls().check_hostname, "an empty variable counts as unset"


def test_an_unknown_name_is_no_attribute_of_the_package() -> None:
    assert not hasattr(peercron.client, "Clients")


def test_all_errors_share_one_base_class() -> None:
    assert issubclass(errors.Compacted, errors.PeercronError)


@pytest.mark.parametrize("token", ["pcr_é", "pcr_1\nX-Other: 1"])
async def test_a_token_that_cannot_be_a_header_is_refused(token: str) -> None:
    with pytest.raises(ConfigError, match="token: must be one line of ASCII characters"):
        Client(REFUSING, token=token)


async def test_the_access_token_is_an_argument_or_comes_from_the_environment(
    site: Site, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    token, path = fresh_token(), tmp_path / "token"
    await site.node.do(CreateToken("ops", digest_of(token), (Scope.ADMIN,)))
    path.write_text(f"{token}\n")
    monkeypatch.setenv("PEERCRON_TOKEN_FILE", str(path))
    monkeypatch.delenv("PEERCRON_TOKEN", raising=False)
    for given in (token, None):
        async with Client(site.url, token=given) as client:
            await client.state.put("k", 1)
    async with Client(site.url, token="") as client:
        with pytest.raises(Refused, match="access token required") as refused:
            await client.state.put("k", 1)
    assert refused.value.code == "unauthenticated"
    path.write_bytes(b"pcr_\xff")
    with pytest.raises(ConfigError, match=f"PEERCRON_TOKEN_FILE: cannot read {path}: line 1: byte 0xff is not UTF-8"):
        Client(site.url)
    path.unlink()
    with pytest.raises(ConfigError, match=f"PEERCRON_TOKEN_FILE: cannot read {path}: No such file or directory"):
        Client(site.url)
    monkeypatch.setenv("PEERCRON_TOKEN", token)
    async with Client(site.url) as client:
        assert await client.state.get("k") == 1


async def test_a_stream_of_a_closed_client_says_that_it_is_closed(site: Site) -> None:
    async with Client(site.url) as client:
        events = client.events(after=str(site.node.state.index), kinds=["pool"])
        await site.ask("PUT", "/v1/pools/db", {"size": 1})
        await anext(events)
    with pytest.raises(PeercronError, match="this client is closed"):
        await anext(events)
