"""The client's queues: an item is acknowledged when its `async with` block ends, and returned if the block fails."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from dataclasses import replace
from uuid import UUID

import pytest

from peercron.client import Client
from peercron.core.commands.leases import ExpireLease
from peercron.errors import LeaseLost, Refused, Unreachable
from tests.http_api.conftest import Site

pytestmark = pytest.mark.usefixtures("idle_time")


@pytest.fixture
async def client(site: Site) -> AsyncIterator[Client]:
    async with Client(site.url, label="batch/1") as client:
        yield client


async def test_items_are_put_received_and_acknowledged(client: Client) -> None:
    mail = client.queue("ops/mail")
    first = await mail.put({"to": "a"}, key="x", group="g", priority=3, delay="0s")
    assert await mail.put({"to": "b"}, key="x") == first
    second = await mail.put(b"\x00", priority=-1)
    delivery = await mail.receive(5, visibility="30s")
    assert [(item.id, item.payload, item.attempts) for item in delivery] == [
        (first, {"to": "a"}, 1),
        (second, b"\x00", 1),
    ]
    assert {item.token for item in delivery} == {delivery.token}
    assert await delivery.extend() == 30.0
    delivery.items[0].check()  # does nothing outside an `async with` block
    await delivery.items[0].ack()
    await delivery.items[1].nack(reason="later")
    assert (await mail.status())["items"] == 1
    await (await mail.receive()).nack(delay="1h")
    assert len(await mail.receive()) == 0
    with pytest.raises(Refused):
        await delivery.ack()


async def test_a_visibility_timeout_can_be_given(client: Client, site: Site) -> None:
    await client.queue("mail").put(1)
    delivery = await client.queue("mail").receive(visibility="7s")
    assert site.node.state.leases[delivery.token or 0].ttl_ms == 7_000


async def test_a_delivery_names_its_receiver(client: Client, site: Site) -> None:
    await client.queue("mail").put(1)
    task = asyncio.current_task()
    assert task is not None
    await client.queue("mail").receive()
    assert [each.owner for each in site.node.state.deliveries.values()] == [f"batch/1/{task.get_name()}"]


async def test_each_block_acknowledges_its_item_or_returns_it(client: Client, site: Site) -> None:
    mail, items = client.queue("mail"), client.queue("mail").items()
    waiting = asyncio.ensure_future(anext(items))
    await site.node.waiting.wait()
    await mail.put("one")
    async with await waiting as item:
        assert item.payload == "one"
        item.check()
    assert (await mail.status())["items"] == 0
    await mail.put("two")
    with pytest.raises(KeyError):
        async with await anext(items):
            raise KeyError("oops")
    assert (await mail.status())["delayed"] == 1
    site.node.state.now_ms += 5_000
    async with await anext(items) as item:
        assert (item.payload, item.attempts) == ("two", 2)
    await items.aclose()


async def test_the_block_is_cancelled_when_its_item_is_lost(client: Client, site: Site) -> None:
    mail = client.queue("mail")
    await mail.put(1)
    (item,) = await mail.receive(visibility="300ms")

    async def work() -> None:
        async with item:
            item.check()
            await site.node.do(ExpireLease(item.token))
            await asyncio.sleep(30)

    with pytest.raises(LeaseLost, match=f"item {item.id} was lost"):
        await work()
    with pytest.raises(LeaseLost, match=f"item {item.id} was lost"):
        item.check()


async def test_a_block_without_await_raises_lease_lost_at_its_end(client: Client, site: Site) -> None:
    mail = client.queue("mail")
    await mail.put(1)
    (item,) = await mail.receive()
    with pytest.raises(LeaseLost):
        async with item:
            await site.node.do(ExpireLease(item.token))


async def test_a_delivery_that_took_long_to_arrive_is_extended(client: Client, site: Site) -> None:
    await client.queue("mail").put(1)
    delivery = await client.queue("mail").receive()
    delivery.grant = replace(delivery.grant, sent_s=delivery.grant.sent_s - 20.0)
    assert await delivery.extend_if_stale()
    assert site.node.renewed == [delivery.token]
    await site.node.do(ExpireLease(delivery.token or 0))
    delivery.grant = replace(delivery.grant, sent_s=delivery.grant.sent_s - 20.0)
    assert not await delivery.extend_if_stale()


async def test_the_block_of_an_item_that_has_expired_does_not_begin(client: Client, site: Site) -> None:
    """The visibility timeout of an item may end while its receiver still works on an earlier item of the delivery."""
    mail = client.queue("mail")
    await mail.put(1)
    await mail.put(2)
    delivery = await mail.receive(2, visibility="30s")
    delivery.grant = replace(delivery.grant, sent_s=delivery.grant.sent_s - 40.0)
    async with delivery.items[0]:
        assert site.node.renewed == [delivery.token]
    await site.node.do(ExpireLease(delivery.token or 0))
    delivery.grant = replace(delivery.grant, sent_s=delivery.grant.sent_s - 40.0)
    with pytest.raises(LeaseLost, match="before its block began"):
        async with delivery.items[1]:
            pytest.fail("another client may work on the item")


async def test_the_block_of_an_item_that_may_have_expired_does_not_begin(client: Client) -> None:
    """No node can be reached. By the client's own clock, the visibility timeout is over."""
    await client.queue("mail").put(1)
    (item,) = delivery = await client.queue("mail").receive(visibility="7s")
    delivery.grant = replace(delivery.grant, sent_s=delivery.grant.sent_s - 8.0)

    async def extend() -> float:
        raise Unreachable

    delivery.extend = extend  # type: ignore[method-assign]
    with pytest.raises(LeaseLost, match="was lost before its block began"):
        async with item:
            pytest.fail("others may have received the item")


async def test_an_error_of_the_block_is_raised_even_if_no_node_takes_the_item_back(client: Client) -> None:
    await client.queue("mail").put(1)
    (item,) = await client.queue("mail").receive()

    async def nack(**_: object) -> None:
        raise Unreachable

    item.nack = nack  # type: ignore[method-assign]
    with pytest.raises(KeyError):
        async with item:
            raise KeyError("oops")


async def test_a_delivery_without_items_can_be_acknowledged(client: Client) -> None:
    delivery = await client.queue("mail").receive()
    assert len(delivery) == 0
    await delivery.ack()
    await delivery.nack()


async def test_a_waiting_item_is_moved_and_cancelled_by_its_id_or_its_key(client: Client) -> None:
    mail = client.queue("mail")
    id_ = await mail.put(1, key="k")
    assert await mail.reschedule(id_, delay="1h")
    assert (await mail.status())["delayed"] == 1
    assert [await mail.cancel("k"), await mail.cancel(id_), await mail.reschedule("k")] == [True, False, False]


async def test_a_uuid_is_a_key_and_never_an_id(client: Client) -> None:
    mail = client.queue("mail")
    order = UUID(int=await mail.put(1))
    assert [await mail.reschedule(order), await mail.cancel(order)] == [False, False]
    await mail.put(2, key=order)
    assert [await mail.reschedule(order), await mail.cancel(order)] == [True, True]
