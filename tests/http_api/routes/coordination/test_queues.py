"""Routes of queues. A new item goes to the receiver that began to wait first."""

from __future__ import annotations

import asyncio
import json
from typing import Any

import aiohttp
import pytest

from peercron.core.commands.leases import ExpireLease
from peercron.core.commands.message_queues import PutItem, ReceiveItems
from peercron.core.limits import VISIBILITY_MS
from peercron.errors import NoLeader
from peercron.http_api.interfaces import QUEUE_WAITERS
from tests.http_api.conftest import NOW_MS, Answer, Site, StartSite
from tests.polling import until

pytestmark = pytest.mark.usefixtures("idle_time")

MAIL = "/v1/queues/default/mail"


async def put(site: Site, payload: Any = "x", **more: Any) -> int:
    answer = await site.ask("POST", f"{MAIL}/items", {"payload": payload, **more})
    assert answer.status in (200, 201), answer.text
    return int(answer.json["id"])


async def receive(site: Site, **body: Any) -> Any:
    answer = await site.ask("POST", f"{MAIL}:receive", body)
    assert answer.status == 200, answer.text
    return answer.json


async def settle(site: Site, what: str, item: int, token: int, **more: Any) -> Answer:
    return await site.ask("POST", f"{MAIL}/items/{item}:{what}", {"token": token, **more})


async def start_receivers(site: Site, count: int, **body: Any) -> list[asyncio.Task[Any]]:
    """Start receivers one after the other. Each waits for an item."""
    waiting = []
    for n in range(count):
        waiting.append(asyncio.create_task(receive(site, wait="60s", **body)))
        await until(lambda n=n: _count_waiting(site) == n + 1)
    return waiting


def _count_waiting(site: Site) -> int:
    waiters = site.queue_waiters._waiters  # type: ignore[attr-defined]
    return len(waiters["default/mail"][0]._receivers) if "default/mail" in waiters else 0


@pytest.fixture
async def site(start_site: StartSite) -> Site:
    """Return a node. The tests can count the receivers that wait there."""
    site = await start_site()
    site.queue_waiters = site.app[QUEUE_WAITERS]  # type: ignore[attr-defined]
    return site


async def test_an_item_is_received_and_then_acknowledged(site: Site) -> None:
    item = await put(site, {"to": [1, "é"]}, priority=2, group="g", key="k")
    got = await receive(site, owner="n1/9/Thread-2")
    assert got["expires_in"] == VISIBILITY_MS / 1_000
    (seen,) = got["items"]
    assert seen | {"put_at": "", "not_before": ""} == {
        "id": item,
        "payload": {"to": [1, "é"]},
        "key": "k",
        "group": "g",
        "priority": 2,
        "attempts": 1,
        "put_at": "",
        "not_before": "",
        "origin": "",
        "reason": "",
    }
    assert site.node.state.deliveries[got["token"]].owner == "n1/9/Thread-2"
    assert (await receive(site)) == {"token": None, "items": []}
    acked = await settle(site, "ack", item, got["token"])
    assert (acked.status, acked.json) == (200, {"token": got["token"], "left": 0})
    late = await settle(site, "ack", item, got["token"])
    assert (late.status, late.json["code"]) == (409, "stale_token")


async def test_binary_payloads_are_unchanged(site: Site) -> None:
    answer = await site.ask("POST", f"{MAIL}/items", {"payload_base64": "AP8="})
    assert answer.status == 201
    (item,) = (await receive(site))["items"]
    assert (item["payload_base64"], "payload" in item) == ("AP8=", False)


async def test_an_item_with_the_same_key_is_put_once(site: Site) -> None:
    item = await put(site, key="k")
    again = await site.ask("POST", f"{MAIL}/items", {"payload": "other", "key": "k"})
    assert (again.status, again.json["id"]) == (200, item)


async def test_an_item_becomes_a_dead_letter_after_its_last_attempt_and_can_be_replayed(site: Site) -> None:
    put_settings = await site.ask("PUT", MAIL, {"visibility": "5s", "max_attempts": 2})
    assert (put_settings.json["visibility"], put_settings.json["dead_letters"]) == ("5s", "mail.dead")
    item = await put(site)
    for _ in range(2):
        got = await receive(site)
        assert (await settle(site, "nack", item, got["token"], reason="no route")).status == 200
    counts = (await site.get(MAIL)).json
    assert (counts["items"], counts["dead"]) == (0, 1)
    (dead,) = (await site.get("/v1/queues/default/mail.dead/items")).json["items"]
    assert (dead["origin"], dead["reason"], dead["attempts"]) == ("default/mail", "no route", 2)
    assert (await site.ask("POST", f"{MAIL}:replay")).json["replayed"] == 1
    assert (await receive(site))["items"][0]["attempts"] == 1


async def test_a_delivery_can_be_settled_whole_or_in_part(site: Site) -> None:
    items = [await put(site) for _ in range(3)]
    token = (await receive(site, max=3))["token"]
    assert (await site.ask("POST", f"{MAIL}:ack", {"token": token, "items": items[:1]})).json["left"] == 2
    assert (await site.ask("POST", f"{MAIL}:nack", {"token": token})).json["left"] == 0
    assert (await site.get(MAIL)).json["ready"] == 2


async def test_extending_a_delivery_needs_a_command_only_for_another_visibility_timeout(site: Site) -> None:
    item = await put(site)
    token = (await receive(site))["token"]
    index = site.node.state.index
    assert (await settle(site, "extend", item, token)).json["expires_in"] == VISIBILITY_MS / 1_000
    assert (site.node.state.index, site.node.renewed) == (index, [token])
    assert (await settle(site, "extend", item, token, visibility="90s")).json["expires_in"] == 90
    assert site.node.state.leases[token].ttl_ms == 90_000
    await site.node.do(ExpireLease(token))
    assert (await settle(site, "extend", item, token)).status == 409


async def test_the_items_of_a_queue_can_be_listed_and_purged(site: Site) -> None:
    await put(site, "now", priority=1)
    await put(site, "first", group="g")
    await put(site, "second", group="g")
    await put(site, "late", delay="1h")
    await receive(site)
    listed = (await site.get("/v1/queues")).json["queues"]
    assert [(q["name"], q["items"], q["ready"], q["delayed"], q["in_flight"], q["behind"]) for q in listed] == [
        ("mail", 4, 1, 1, 1, 1)
    ]
    items = (await site.get(f"{MAIL}/items")).json["items"]
    assert {item["payload"]: item["state"] for item in items} == {
        "first": "ready",
        "now": "in_flight",
        "second": "behind",
        "late": "delayed",
    }
    assert items[0]["payload"] == "first"
    assert (await site.ask("DELETE", f"{MAIL}/items")).json["purged"] == 4
    assert (await site.ask("DELETE", MAIL)).status == 200
    assert (await site.get(MAIL)).status == 404


@pytest.mark.parametrize(
    ("path", "body", "field"),
    [
        (f"{MAIL}/items", {}, "payload"),
        (f"{MAIL}/items", {"payload": 1, "payload_base64": ""}, "payload"),
        (f"{MAIL}/items", {"payload_base64": "a?"}, "payload_base64"),
        (f"{MAIL}/items", {"payload": 1, "delay": "soon"}, "delay"),
        (f"{MAIL}/items", {"payload": 1, "prio": 1}, "prio"),
        (f"{MAIL}:receive", {"max": "all"}, "max"),
        (f"{MAIL}:receive", {"wait": True}, "wait"),
        (f"{MAIL}:ack", {}, "token"),
        (f"{MAIL}:ack", {"token": 1, "items": ["a"]}, "items"),
    ],
    ids=str,
)
async def test_the_error_names_the_invalid_body_field(site: Site, path: str, body: Any, field: str) -> None:
    answer = await site.ask("POST", path, body)
    assert (answer.status, [error["path"] for error in answer.json["errors"]]) == (422, [field])


async def test_a_delivery_cannot_be_settled_through_another_queue(site: Site) -> None:
    item = await put(site)
    token = (await receive(site))["token"]
    answer = await site.ask("POST", f"/v1/queues/default/other/items/{item}:ack", {"token": token})
    assert (answer.status, answer.json["code"]) == (409, "stale_token")


async def test_a_waiting_receiver_gets_a_new_item_at_once(site: Site) -> None:
    (waiting,) = await start_receivers(site, 1)
    index = site.node.state.index
    item = await put(site)
    assert (await waiting)["items"][0]["id"] == item
    assert site.node.state.index == index + 2  # one command for the put and one for the receive


async def test_a_new_item_wakes_only_the_first_receiver(site: Site) -> None:
    waiting = await start_receivers(site, 5)
    index = site.node.state.index
    first, second = await put(site), await put(site)
    assert [(await task)["items"][0]["id"] for task in waiting[:2]] == [first, second]
    assert not any(task.done() for task in waiting[2:])
    assert site.node.state.index == index + 4
    for _ in waiting[2:]:
        await put(site)
    await asyncio.gather(*waiting)


async def test_a_new_receiver_does_not_overtake_a_waiting_one(site: Site) -> None:
    (waiting,) = await start_receivers(site, 1)
    await site.node.do(PutItem("default", "mail", b"1"))
    assert (await receive(site)) == {"token": None, "items": []}
    assert (await waiting)["items"][0]["payload"] == 1


async def test_receiving_from_an_empty_queue_proposes_no_command(site: Site) -> None:
    # Before its first POST request, a new node needs an extra read barrier to learn the access tokens.
    await receive(site)
    index, barriers = site.node.state.index, site.node.barriers
    assert (await receive(site)) == {"token": None, "items": []}
    assert site.node.barriers == barriers + 1  # the node catches up with the leader before it reports an empty queue
    assert site.node.state.index == index


async def test_a_receiver_gets_nothing_after_its_timeout(site: Site) -> None:
    (waiting,) = await start_receivers(site, 1, max=1)
    short = await receive(site, wait="20ms")
    assert short == {"token": None, "items": []}
    site.node.has_leader = False
    answer = await site.ask("POST", f"{MAIL}:receive", {"wait": "20ms"})
    assert (answer.status, answer.json["code"]) == (503, "no_leader")
    site.node.has_leader = True
    await put(site)
    await waiting


async def test_a_returned_item_wakes_a_receiver(site: Site) -> None:
    item = await put(site)
    token = (await receive(site))["token"]
    (waiting,) = await start_receivers(site, 1)
    await settle(site, "nack", item, token)
    assert (await waiting)["items"][0]["attempts"] == 2


async def test_a_delayed_item_wakes_a_receiver_without_a_command(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    item = await put(site, delay="100ms")
    (waiting,) = await start_receivers(site, 1)
    index = site.node.state.index
    site.clock.advance(0.1)
    monkeypatch.setattr("tests.http_api.conftest.NOW_MS", NOW_MS + 100)
    assert (await waiting)["items"][0]["id"] == item
    assert site.node.state.index == index + 1


async def test_a_disconnected_client_receives_no_item(site: Site) -> None:
    async with aiohttp.ClientSession() as session:
        asking = asyncio.create_task(session.post(f"{site.url}{MAIL}:receive", json={"wait": "60s"}))
        await until(lambda: _count_waiting(site) == 1)
        asking.cancel()
        with pytest.raises(asyncio.CancelledError):
            await asking
    (other,) = await start_second_receiver(site)
    await asyncio.sleep(0.05)  # until the server notices the closed connection
    item = await put(site)
    assert (await other)["items"][0]["id"] == item
    assert site.node.state.items["default/mail"][item].attempts == 1


async def start_second_receiver(site: Site) -> list[asyncio.Task[Any]]:
    waiting = [asyncio.create_task(receive(site, wait="60s"))]
    await until(lambda: _count_waiting(site) == 2)
    return waiting


async def test_items_for_a_client_that_disconnected_meanwhile_are_returned_and_count_no_attempt(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    item = await put(site)
    asked = iter((False, False, True))
    monkeypatch.setattr("peercron.http_api.auth.disconnects.is_disconnected", lambda _: next(asked, True))
    assert (await receive(site)) == {"token": None, "items": []}
    row = site.node.state.items["default/mail"][item]
    assert (row.token, row.attempts) == (0, 0)


async def test_a_repeated_receive_ends_if_its_client_has_disconnected(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def ask() -> Any:
        return (await site.ask("POST", f"{MAIL}:receive", {}, headers={"Idempotency-Key": "abc"})).json

    await put(site)
    first, asked = await ask(), iter([True] * 100)  # a loop without an end would freeze the node, and this test
    with monkeypatch.context() as patch:
        patch.setattr("peercron.http_api.auth.disconnects.is_disconnected", lambda _: next(asked, False))
        assert await ask() == {"token": None, "items": []}
    assert (await ask())["token"] == first["token"]


async def test_a_receiver_that_was_woken_for_nothing_keeps_waiting(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    (waiting,) = await start_receivers(site, 1)
    take = site.node.propose

    async def too_late(command: Any, *rest: Any) -> Any:
        if isinstance(command, ReceiveItems):
            monkeypatch.setattr(site.node, "propose", take)
            await site.node.do(command)  # another client receives the item through another node
        return await take(command, *rest)

    first = PutItem("default", "mail", b"1")
    monkeypatch.setattr(site.node, "propose", too_late)
    await site.node.do(first)
    await until(lambda: site.node.propose == take and site.node.state.deliveries)
    assert not waiting.done()
    item = await put(site)
    assert (await waiting)["items"][0]["id"] == item


async def test_a_failed_receive_does_not_block_the_next_one(site: Site) -> None:
    await put(site)
    site.node.fails = NoLeader()
    assert (await site.ask("POST", f"{MAIL}:receive", {"wait": "60s"})).status == 503
    site.node.fails = None
    assert (await receive(site))["token"]


@pytest.mark.parametrize("id_", [0, -1, 10**30, "1", None, True])
async def test_an_invalid_item_id_is_rejected(site: Site, id_: Any) -> None:
    answer = await site.ask("POST", f"{MAIL}:ack", {"token": 1, "items": [id_]})
    assert (answer.status, answer.json["errors"][0]["path"]) == (422, "items")


async def test_a_reserved_item_can_still_be_received_at_the_timeout(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The item is reserved for a slow receiver. A second receiver, which cannot wait any longer, takes it anyway."""
    await put(site)
    held, propose = asyncio.Event(), site.node.propose

    async def slow(command: Any, timeout_s: float, once: Any = None, by: str = "") -> Any:
        if isinstance(command, ReceiveItems) and command.owner == "slow":
            await held.wait()
        return await propose(command, timeout_s, once)

    monkeypatch.setattr(site.node, "propose", slow)
    first = asyncio.create_task(receive(site, owner="slow"))
    await until(lambda: any(waiters._reserved for waiters, _ in site.queue_waiters._waiters.values()))  # type: ignore[attr-defined]
    assert len((await receive(site))["items"]) == 1
    held.set()
    assert await first == {"token": None, "items": []}


async def test_a_delivery_that_ended_before_the_response_has_an_unknown_outcome(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    await put(site)
    propose = site.node.propose

    async def late(command: Any, timeout_s: float, once: Any = None, by: str = "") -> Any:
        done = await propose(command, timeout_s, once)
        if isinstance(command, ReceiveItems):
            await site.node.do(ExpireLease(done.index))
            site.node.fails = NoLeader()
        return done

    monkeypatch.setattr(site.node, "propose", late)
    answer = await site.ask("POST", f"{MAIL}:receive", {})
    assert (answer.status, answer.json["code"]) == (504, "unknown_outcome")


@pytest.mark.parametrize("action", ["ack", "nack"])
async def test_an_empty_list_of_items_settles_none(site: Site, action: str) -> None:
    for _ in range(2):
        await put(site)
    body = {"token": (await receive(site, max=2))["token"], "items": []}
    assert (await site.ask("POST", f"{MAIL}:{action}", body)).json["left"] == 2
    assert (await site.get(MAIL)).json["in_flight"] == 2
    assert (await site.ask("POST", f"{MAIL}:{action}", body, skip_auto_headers=["User-Agent"])).json["left"] == 2


async def test_an_empty_list_of_items_settles_none_in_a_batch(site: Site) -> None:
    await put(site)
    body = json.dumps({"token": (await receive(site))["token"], "items": []})
    batch = {"operations": [{"method": "POST", "path": f"{MAIL}:ack", "body": body}]}
    (response,) = (await site.ask("POST", "/v1/batch", batch)).json["responses"]
    assert json.loads(response["body"])["left"] == 1
    assert (await site.get(MAIL)).json["in_flight"] == 1
