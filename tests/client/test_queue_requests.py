"""A queue and its items send their requests at the right times. The tests have manual time and no node."""

from __future__ import annotations

import asyncio
from typing import Any

import pytest

from peercron.client.queues import PAUSE_S, REASON_LENGTH_MAX, WAIT_S, Queue
from peercron.client.session import SessionManager
from peercron.errors import LeaseLost, NoLeader, Refused
from tests.client.scripted_connection import ScriptedConnection

ITEM = {"id": 3, "payload": {"n": 1}, "key": "k", "group": "g", "attempts": 2}
RECEIVE, ACK, NACK, EXTEND = (
    f"queues/default/mail{end}" for end in (":receive", "/items/3:ack", "/items/3:nack", ":extend")
)


def delivery(*items: dict[str, Any], token: int | None = 5, expires_in: float | None = 10.0) -> dict[str, Any]:
    return {"token": token, "expires_in": expires_in, "items": list(items)}


EMPTY = delivery(token=None, expires_in=None)


class Client:
    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.connection: Any = ScriptedConnection(monkeypatch)
        self.connection.replies |= {RECEIVE: [delivery(ITEM)], EXTEND: [{"expires_in": 10.0}], ACK: [{}], NACK: [{}]}
        self.sessions = SessionManager(self.connection, "me", 30.0)
        self.queue = Queue(self.connection, self.sessions, "mail", "me")


@pytest.fixture
def client(monkeypatch: pytest.MonkeyPatch) -> Client:
    return Client(monkeypatch)


def test_an_item_has_only_the_options_that_were_given(client: Client) -> None:
    client.connection.replies["queues/default/mail/items"] = [{"id": 3}]

    async def test() -> None:
        assert await client.queue.put({"n": 1}) == 3
        await client.queue.put(b"\xff", key="k", group="g", delay="1s", priority=2)

    client.connection.run(test())
    assert [body for *_, body in client.connection.take()] == [
        {"payload": {"n": 1}},
        {"payload_base64": "/w==", "key": "k", "group": "g", "delay": "1000ms", "priority": 2},
    ]


def test_a_delivery_has_the_items_and_how_long_they_are_hidden(client: Client) -> None:
    client.connection.replies[RECEIVE] = [delivery(ITEM, ITEM | {"payload_base64": "/w=="})]

    async def test() -> None:
        found = await client.queue.receive(2, visibility="10s")
        assert (len(found), found.token, found.expires_in_s, found.session) == (2, 5, 10.0, None)
        first, second = found
        assert (first.id, first.payload, first.key, first.group, first.attempts, first.token) == (
            3,
            {"n": 1},
            "k",
            "g",
            2,
            5,
        )
        assert second.payload == b"\xff"
        assert first.payload_as(dict[str, int]) == {"n": 1}
        with pytest.raises(TypeError, match="item 3"):
            first.payload_as(int)

    client.connection.run(test())
    body = {"max": 2, "owner": "me", "wait": "0ms", "visibility": "10000ms"}
    assert client.connection.take() == [(0.0, RECEIVE, body)]


def test_without_a_visibility_timeout_items_belong_to_the_session(client: Client) -> None:
    async def test() -> None:
        found = await client.queue.receive()
        assert found.session is await client.sessions.current()
        await client.sessions.close()

    client.connection.run(test())
    assert client.connection.take(":receive")[0][2] == {"owner": "me", "wait": "0ms", "client": 7}


def test_a_long_wait_is_several_requests(client: Client) -> None:
    client.connection.replies[RECEIVE] = [(WAIT_S, EMPTY), (WAIT_S, EMPTY), (5.0, EMPTY)]

    async def test() -> None:
        assert len(await client.queue.receive(visibility="10s", wait=2 * WAIT_S + 5)) == 0
        assert asyncio.get_running_loop().time() == 2 * WAIT_S + 5

    client.connection.run(test())
    waits = [(when_s, body["wait"]) for when_s, _, body in client.connection.take()]
    assert waits == [(0.0, "20000ms"), (WAIT_S, "20000ms"), (2 * WAIT_S, "5000ms")]
    assert client.connection.answers_s == [WAIT_S, WAIT_S, 5.0]


@pytest.mark.parametrize(("delay_s", "extended"), [(2.0, False), (2.5, True)])
def test_a_delivery_that_arrives_late_is_extended(client: Client, delay_s: float, *, extended: bool) -> None:
    client.connection.replies[RECEIVE] = [(delay_s, delivery(ITEM))]

    async def test() -> None:
        found = await client.queue.receive(visibility="10s")
        assert found.grant.sent_s == (delay_s if extended else 0.0)

    client.connection.run(test())
    assert client.connection.take(":extend") == ([(delay_s, EXTEND, {"token": 5})] if extended else [])


def test_a_delivery_that_has_expired_is_received_again(client: Client) -> None:
    client.connection.replies |= {RECEIVE: [(9.0, delivery(ITEM)), delivery(ITEM, token=6)]}
    client.connection.replies[EXTEND] = [Refused("stale_token", "why")]

    async def test() -> None:
        assert (await client.queue.receive(visibility="10s")).token == 6
        client.connection.replies |= {RECEIVE: [(9.0, delivery(ITEM))], EXTEND: [Refused("forbidden", "why")]}
        with pytest.raises(Refused, match="why"):
            await client.queue.receive(visibility="10s")

    client.connection.run(test())


def test_a_session_that_the_cluster_does_not_know_is_replaced(client: Client) -> None:
    client.connection.replies[RECEIVE] = [Refused("stale_token", "why"), delivery(ITEM), Refused("forbidden", "why")]

    async def test() -> None:
        assert len(await client.queue.receive()) == 1
        assert [body["client"] for *_, body in client.connection.take(":receive")] == [7, 8]
        with pytest.raises(Refused, match="why"):
            await client.queue.receive()
        client.connection.replies[RECEIVE] = [Refused("stale_token", "why")]
        with pytest.raises(Refused, match="why"):
            await client.queue.receive(visibility="10s")
        await client.sessions.close()

    client.connection.run(test())


def test_items_come_one_by_one_also_after_errors(client: Client) -> None:
    client.connection.replies[RECEIVE] = [delivery(ITEM, ITEM | {"id": 4}), NoLeader("why"), delivery(ITEM | {"id": 5})]

    async def test() -> None:
        items = client.queue.items(visibility="10s")
        assert [(await anext(items)).id for _ in range(3)] == [3, 4, 5]
        assert asyncio.get_running_loop().time() == PAUSE_S
        await items.aclose()

    client.connection.run(test())
    assert client.connection.take()[0][2]["wait"] == "20000ms"


def test_an_item_extends_its_whole_delivery(client: Client) -> None:
    async def test() -> None:
        (item,) = await client.queue.receive(visibility="10s")
        assert await item.extend() == 10.0

    client.connection.run(test())
    assert client.connection.take()[1:] == [(0.0, EXTEND, {"token": 5})]


def test_a_block_extends_its_item_and_acknowledges_it(client: Client) -> None:
    async def test() -> None:
        (item,) = await client.queue.receive(visibility="10s")
        async with item:
            item.check()
            await asyncio.sleep(7.0)
        await asyncio.sleep(30.0)

    client.connection.run(test())
    token = {"token": 5}
    requests = [(round(when_s, 1), action, body) for when_s, action, body in client.connection.take()[1:]]
    assert requests == [(3.3, EXTEND, token), (6.7, EXTEND, token), (7.0, ACK, token)]


def test_a_block_that_fails_returns_its_item(client: Client) -> None:
    async def test() -> None:
        (item,) = await client.queue.receive(visibility="10s")
        with pytest.raises(ValueError, match="x"):
            async with item:
                raise ValueError("x" * 999)
        await item.nack(delay="2s", reason="later")

    client.connection.run(test())
    first, second = [body for *_, body in client.connection.take(":nack")]
    assert first == {"token": 5, "reason": ("ValueError('" + "x" * 999)[:REASON_LENGTH_MAX], "delay": "30000ms"}
    assert second == {"token": 5, "reason": "later", "delay": "2000ms"}


def test_an_item_that_others_may_have_is_reported_as_lost(client: Client) -> None:
    client.connection.replies[ACK] = [Refused("stale_token", "why"), Refused("forbidden", "why")]

    async def test() -> None:
        (item,) = await client.queue.receive(visibility="10s")
        with pytest.raises(LeaseLost, match="item 3 was lost before it was done"):
            async with item:
                pass
        (item,) = await client.queue.receive(visibility="10s")
        with pytest.raises(Refused):
            async with item:
                pass

    client.connection.run(test())


@pytest.mark.parametrize(
    ("waited_s", "answer", "begins"),
    [
        (2.0, Refused("stale_token", "why"), True),
        (2.5, Refused("stale_token", "why"), False),
        (9.5, NoLeader("why"), True),
        (10.0, NoLeader("why"), False),
        (99.0, {"expires_in": 10.0}, True),
    ],
)
def test_a_block_begins_only_while_nobody_else_can_have_its_item(
    client: Client, waited_s: float, answer: Any, *, begins: bool
) -> None:
    client.connection.replies[EXTEND] = [answer]

    async def test() -> None:
        (item,) = await client.queue.receive(visibility="10s")
        await asyncio.sleep(waited_s)
        try:
            await item.begin()
        except LeaseLost:
            assert not begins
        else:
            assert begins
            await item.end(None)

    client.connection.run(test())


@pytest.mark.parametrize(("attempts", "delay"), [(1, "5000ms"), (2, "30000ms"), (4, "900000ms"), (77, "900000ms")])
def test_the_item_of_a_failed_block_waits_longer_each_time(client: Client, attempts: int, delay: str) -> None:
    client.connection.replies[RECEIVE] = [delivery(ITEM | {"attempts": attempts})]

    async def test() -> None:
        (item,) = await client.queue.receive(visibility="10s")
        with pytest.raises(ConnectionError):
            async with item:
                raise ConnectionError

    client.connection.run(test())
    assert [body.get("delay") for *_, body in client.connection.take(":nack")] == [delay]


def test_the_item_of_a_cancelled_block_is_ready_at_once(client: Client) -> None:
    async def test() -> None:
        (item,) = await client.queue.receive(visibility="10s")
        with pytest.raises(asyncio.CancelledError):
            async with item:
                raise asyncio.CancelledError

    client.connection.run(test())
    assert [body.get("delay") for *_, body in client.connection.take(":nack")] == [None]
