"""Both connections and the calls of jobs follow one rule for a write that got no answer."""

from __future__ import annotations

import asyncio

import pytest

from peercron.client.blocking_connection import Answer, Connection
from peercron.client.connection import AsyncConnection
from peercron.client.request_encoding import Request
from peercron.clock import ManualClock
from peercron.errors import NoLeader, OutcomeUnknown, Refused, Unreachable
from peercron.http_api.requests.errors import STATUS
from peercron.jobs import cluster_queues
from peercron.jobs.interfaces import Options
from tests.manual_time_loop import run_in_manual_time

ONE, TWO = ["http://a:1"], ["http://a:1", "http://b:1"]


class Cluster:
    """Answers the tries with `errors`, and then with success. Each try raises the index, and the level to 2."""

    def __init__(self):
        self.level, self.index, self.errors = 2, 7, [OutcomeUnknown("no response")]
        #: How many more connections are refused.
        self.down_count = 0
        self.probes_count = 0
        self.tries = []

    def answer(self, request):
        if self.down_count:
            self.down_count -= 1
            raise Unreachable
        if request.path in ("/livez", "/v1/status"):
            self.probes_count += 1
        else:
            self.tries.append(dict(request.headers))
            self.level, self.index = 2, self.index + 1
            if self.errors:
                raise self.errors.pop(0)
        return Answer(
            200, {"peercron-level": str(self.level), "peercron-index": str(self.index)}, b'{"id": 1, "added": true}'
        )


@pytest.fixture
def cluster(monkeypatch):
    cluster = Cluster()

    async def send(connection, address, request, timeout_s):
        is_up = not cluster.down_count
        try:
            return cluster.answer(request)
        finally:
            if is_up:
                connection._record_progress(cluster.index, cluster.level)

    monkeypatch.setattr(AsyncConnection, "_send", send)
    monkeypatch.setattr(Connection, "_send", lambda _, address, request, timeout_s: cluster.answer(request))
    monkeypatch.setattr(cluster_queues, "start_if_down", lambda: None)
    monkeypatch.setenv("PEERCRON_ADDR", ONE[0])
    return cluster


def blocking(method="POST", path="/v1/x"):
    clock = ManualClock()
    Connection(TWO, clock=clock, pause=clock.advance).request(method, path)


def with_asyncio(method="POST", path="/v1/x"):
    run_in_manual_time(AsyncConnection(TWO).request(method, path))


def with_asyncio_and_one_node():
    run_in_manual_time(AsyncConnection(ONE).request("POST", "/v1/x"))


def as_a_call():
    clock = ManualClock()
    cluster_queues.ClusterQueues(clock, clock.advance).put_sync("default/q", {}, Options())


each_connection = pytest.mark.parametrize("send", [blocking, with_asyncio])
each_sender = pytest.mark.parametrize("send", [blocking, with_asyncio, with_asyncio_and_one_node, as_a_call])


@each_sender
def test_a_repeated_write_has_its_key_and_the_index_from_before_the_first_try(cluster, send):
    cluster.errors.append(NoLeader())
    send()
    first, *later = cluster.tries
    assert "Idempotency-Key" in first
    assert later == [first | {"Idempotency-Since": "7"}] * 2


@each_connection
@pytest.mark.parametrize(
    "route", ["DELETE /v1/members/n1", "POST /v1/leader:transfer", "POST /v1/channels/ops:test", "PUT /v1/snapshot"]
)
def test_a_write_is_sent_once_if_its_route_ignores_keys(cluster, send, route):
    with pytest.raises(OutcomeUnknown, match="asked no other node"):
        send(*route.split())
    assert len(cluster.tries) == 1


@each_connection
def test_a_read_is_always_repeated(cluster, send):
    send("GET")
    assert cluster.tries == [{}, {}]


@each_sender
def test_after_a_lost_answer_only_the_refusal_of_the_command_is_final(cluster, send):
    for code, status in (STATUS | {"internal": 500}).items():
        cluster.errors = [OutcomeUnknown("no response"), Refused(code, "why")]
        with pytest.raises(Refused if status == 409 or code == "invalid" else OutcomeUnknown, match="why"):
            send()


@each_connection
def test_after_a_try_without_effect_each_refusal_is_final(cluster, send):
    cluster.errors = [NoLeader(), Refused("unauthenticated")]
    with pytest.raises(Refused):
        send()


def test_a_write_that_has_waited_for_its_node_to_start_can_be_repeated(cluster):
    cluster.down_count = 4
    with_asyncio_and_one_node()
    assert len(cluster.tries) == 2


@pytest.mark.parametrize("send", [with_asyncio_and_one_node, as_a_call])
def test_a_write_is_sent_although_a_proxy_refuses_the_probe(cluster, send):
    cluster.down_count, cluster.errors = 1, []
    send()
    assert (cluster.probes_count, len(cluster.tries)) == (0, 1)


def test_a_token_that_may_not_read_the_status_writes_and_is_refused_only_once(cluster, monkeypatch):
    refused = []

    def send(_connection, _address, request, _timeout_s):
        if request.path == "/v1/status":
            refused.append(request)
            raise Refused("forbidden", "permission denied")
        return cluster.answer(request)

    monkeypatch.setattr(Connection, "_send", send)
    clock = ManualClock()
    for _ in range(2):
        Connection(TWO, token="pcr_of_a_worker", clock=clock, pause=clock.advance).request("POST", "/v1/x")
    assert (len(refused), [each.get("Idempotency-Since") for each in cluster.tries]) == (1, [None, "7", None])


def test_calls_in_quick_succession_ask_for_the_index_once(cluster):
    clock, cluster.errors = ManualClock(), []
    queues = cluster_queues.ClusterQueues(clock, clock.advance)
    for _ in range(6):
        queues.put_sync("default/q", {}, Options())
        clock.advance(cluster_queues.PROGRESS_KEPT_S * 0.4)
    assert cluster.probes_count == 2


@pytest.mark.parametrize("method", ["PUT", "DELETE", "POST"])
async def test_a_write_whose_node_dies_before_it_answers_has_an_unknown_outcome(method):
    """Left alone, aiohttp sends PUT and DELETE again, and reports only that it cannot connect."""

    async def answer_once_and_die(reader, writer):
        await reader.readuntil(b"\r\n\r\n")
        writer.write(b"HTTP/1.1 200 OK\r\nPeercron-Index: 1\r\nContent-Length: 0\r\n\r\n")
        await reader.readuntil(b"\r\n\r\n")
        server.close()
        writer.close()

    server = await asyncio.start_server(answer_once_and_die, "127.0.0.1", 0)
    address = f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}"
    connection = AsyncConnection([address], timeout_s=60)
    try:
        await connection.request("GET", "/livez")
        with pytest.raises(OutcomeUnknown):
            await connection._send_separately(address, Request(method, "/v1/x"), 60)
    finally:
        await connection.close()
