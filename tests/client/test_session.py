"""The client session is opened on first use. Its renewals write nothing to the Raft log. Its leases end with it."""

from __future__ import annotations

import asyncio
import os
import socket
from collections.abc import AsyncIterator
from typing import Any

import pytest

from peercron.client import Client
from peercron.client.leases import ClientLease
from peercron.core.commands.leases import CloseClient, ExpireLease
from peercron.core.commands.locks import ReleaseLock
from peercron.core.model.leases import LeaseKind
from peercron.errors import LeaseLost, NoLeader, OutcomeUnknown, PeercronError, Refused
from tests.http_api.conftest import Site, StartSite
from tests.polling import until

pytestmark = pytest.mark.usefixtures("idle_time")


@pytest.fixture
def session_ttl() -> str:
    """The session outlasts a stall of the machine. The fake node would never expire one that its client has lost."""
    return "60s"


@pytest.fixture
async def client(site: Site, session_ttl: str) -> AsyncIterator[Client]:
    async with Client(site.url, label="batch", session_ttl=session_ttl) as client:
        yield client


WAITS_FOR_A_RENEWAL = pytest.mark.parametrize("session_ttl", ["2s"])


def sessions(site: Site) -> list[int]:
    return [id_ for id_, lease in site.node.state.leases.items() if lease.kind is LeaseKind.CLIENT]


def held(site: Site) -> list[str]:
    grants = [grant for granted in site.node.state.lock_grants.values() for grant in granted.values()]
    return [grant.claim.owner for grant in grants if not grant.free_ms]


async def test_the_session_is_opened_by_the_first_lock(client: Client, site: Site) -> None:
    await client.state.put("k", 1)
    await client.queue("mail").put(1)
    assert sessions(site) == []
    async with client.lock("a", owner="me"), client.lock("b", permits=2, owner="me"):
        (session,) = sessions(site)
        assert site.node.state.leases[session].name == f"{socket.gethostname()}/batch-{os.getpid()}"
        assert len(site.node.state.client_leases[session]) == 2
    (delivery,) = [await client.queue("mail").receive()]
    assert sessions(site) == [session]
    assert site.node.state.leases[delivery.token or 0].client == session


@WAITS_FOR_A_RENEWAL
async def test_one_renewal_serves_all_locks(client: Client, site: Site) -> None:
    async with client.lock("a"), client.lock("b"):
        index = site.node.state.index
        await until(lambda: len(site.node.renewed) >= 2)
        assert set(site.node.renewed) == set(sessions(site))
        assert site.node.state.index == index, "renewals write no log entries"


async def test_concurrent_locks_open_one_session(client: Client, site: Site) -> None:
    await asyncio.gather(*[client.lock(f"l{n}").acquire() for n in range(5)])
    assert len(sessions(site)) == 1


async def test_leases_with_their_own_ttl_need_no_session(client: Client, site: Site) -> None:
    await client.queue("mail").put(1)
    await client.queue("mail").receive(visibility="30s")
    async with client.lock("a", ttl="30s"):
        assert sessions(site) == []


async def test_a_lost_session_is_reported_to_all_its_holders(site: Site) -> None:
    reasons: list[str] = []
    async with Client(site.url, session_ttl="300ms", on_lost=reasons.append) as client:

        async def work(name: str) -> None:
            async with client.lock(name, on_lost=reasons.append):
                await asyncio.sleep(30)

        working = [asyncio.ensure_future(work(name)) for name in ("a", "b")]
        await until(lambda: len(held(site)) == 2)
        (session,) = sessions(site)
        await site.node.do(ExpireLease(session))
        for each in working:
            with pytest.raises(LeaseLost, match=f"lock . was lost: client session {session} was lost"):
                await each
        assert len(reasons) == 3
        async with client.lock("c") as lock:  # the client opens another session
            assert lock.held
            assert sessions(site) != [session]


@WAITS_FOR_A_RENEWAL
async def test_an_item_ends_with_its_session(client: Client, site: Site) -> None:
    await client.queue("mail").put(1)
    (item,) = await client.queue("mail").receive()

    async def work() -> None:
        async with item:
            await site.node.do(ExpireLease(sessions(site)[0]))
            await asyncio.sleep(30)

    with pytest.raises(LeaseLost, match=f"item {item.id} was lost: client session"):
        await work()
    assert site.node.state.items["default/mail"][item.id].token == 0


@WAITS_FOR_A_RENEWAL
async def test_a_session_that_cannot_be_renewed_is_lost_in_time(client: Client, site: Site) -> None:
    async def work() -> None:
        async with client.lock("a") as lock:
            site.node.fails = NoLeader()
            assert lock.held
            await asyncio.sleep(30)

    with pytest.raises(LeaseLost, match="could not be renewed in time"):
        await work()


@WAITS_FOR_A_RENEWAL
async def test_the_next_renewal_reports_a_lock_that_the_cluster_released(client: Client, site: Site) -> None:
    async with client.lock("b") as other:

        async def work() -> None:
            async with client.lock("a") as lock:
                await site.node.do(ExpireLease(lock.token))
                await asyncio.sleep(30)

        with pytest.raises(LeaseLost, match="the cluster has released it"):
            await work()
        assert other.held


@WAITS_FOR_A_RENEWAL
async def test_a_renewal_by_a_node_that_is_behind_loses_no_lock(
    client: Client, site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The node that answers the renewal has not applied the grant yet, so its answer does not list the lock."""
    async with client.lock("a") as lock:
        state = site.node.state
        monkeypatch.setattr(state, "client_leases", {})
        monkeypatch.setattr(state, "index", lock.token - 1)
        renewed = len(site.node.renewed)
        await until(lambda: len(site.node.renewed) >= renewed + 2)
        assert lock.held
        monkeypatch.undo()


async def test_a_session_that_ended_unnoticed_is_replaced(client: Client, site: Site) -> None:
    await client.lock("a").acquire()
    (first,) = sessions(site)
    await site.node.do(CloseClient(first))
    async with client.lock("b", wait=0) as lock:
        assert lock.held
    await site.node.do(CloseClient(sessions(site)[0]))
    await client.queue("mail").put(1)
    assert len(await client.queue("mail").receive()) == 1


async def test_an_owner_that_lost_a_lock_waits_for_it_instead_of_getting_a_deadlock(client: Client, site: Site) -> None:
    """After a client has lost a lock, the cluster still counts the lock as held for a moment. If the owner asks for the
    lock in that time, the owner seems to wait for itself.
    """

    async def work() -> None:
        async with client.lock("a", owner="worker", ttl="300ms"):
            site.node.fails = NoLeader()
            await asyncio.sleep(30)

    with pytest.raises(LeaseLost):
        await work()
    site.node.fails = None
    (stale_token,) = site.node.state.lock_grants["default/a"]
    again = asyncio.ensure_future(client.lock("a", owner="worker").acquire())
    async with Client(site.url) as other:
        with pytest.raises(Refused, match="worker waits for default/a, which worker holds"):
            await other.lock("a", owner="worker").acquire()
    assert not again.done()
    await site.node.do(ReleaseLock("default", "a", stale_token))
    assert await again > stale_token


async def test_closing_the_client_releases_everything_at_once(site: Site) -> None:
    client = Client(site.url)
    bound, timed = client.lock("a"), client.lock("b", ttl="30s")
    await bound.acquire()
    await timed.acquire()
    await client.queue("mail").put(1)
    await client.queue("mail").receive()
    await client.close()
    state = site.node.state
    assert (state.lock_grants, state.deliveries, state.leases) == ({}, {}, {})
    assert "was closed" in bound.lost
    assert "was closed" in timed.lost
    with pytest.raises(PeercronError, match="closed"):
        await client.status()


async def test_a_block_that_outlives_its_client_raises_lease_lost(site: Site) -> None:
    client, begun = Client(site.url), asyncio.Event()

    async def work() -> None:
        async with client.lock("a"):
            begun.set()
            await asyncio.sleep(30)

    working = asyncio.ensure_future(work())
    await begun.wait()
    await client.close()
    with pytest.raises(LeaseLost, match="was closed"):
        await working


async def test_a_lock_that_is_granted_while_its_client_closes_is_lost(site: Site) -> None:
    """When the session ends, the cluster releases its locks. So the `async with` block of the lock must end."""
    client = Client(site.url)
    session = await client._sessions.current()
    closing = asyncio.ensure_future(client.close())
    await asyncio.sleep(0)
    assert session.held
    late = ClientLease("lock a", parent=session)
    await closing
    assert late.lost == "lock a was lost: the client was closed"


async def test_a_cancelled_acquire_leaves_no_lock_behind(client: Client, site: Site) -> None:
    """The cluster grants the lock just as the caller stops waiting."""
    taken = await client.lock("a").acquire()
    assert taken
    propose = site.node.propose

    async def slowly(*asked: Any) -> Any:
        done = await propose(*asked)
        if type(asked[0]).__name__ == "AcquireLock":
            asking.cancel()
        return done

    asking = asyncio.ensure_future(client.lock("b").acquire())
    site.node.propose = slowly  # type: ignore[method-assign]
    with pytest.raises(asyncio.CancelledError):
        await asking
    site.node.propose = propose  # type: ignore[method-assign]
    await until(lambda: list(site.node.state.lock_grants) == ["default/a"])


async def test_a_cancelled_acquire_before_close_leaves_no_lock_behind(site: Site) -> None:
    """A lock with a TTL of its own does not end with the session, so the client must release the lock."""
    propose = site.node.propose

    async def slowly(*asked: Any) -> Any:
        done = await propose(*asked)
        if type(asked[0]).__name__ == "AcquireLock":
            asking.cancel()
        return done

    async with Client(site.url) as client:
        asking = asyncio.ensure_future(client.lock("b", ttl="1h").acquire())
        site.node.propose = slowly  # type: ignore[method-assign]
        with pytest.raises(asyncio.CancelledError):
            await asking
        site.node.propose = propose  # type: ignore[method-assign]
    assert not held(site)


async def test_a_release_without_an_answer_is_retried(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("peercron.client.lock_holds.RETRY_PAUSE_S", 0.02)
    async with Client(site.url, timeout="100ms") as client:
        async with client.lock("a"):
            site.node.fails = NoLeader()
        assert held(site)
        site.node.fails = None
        await until(lambda: not held(site))


async def test_a_cancelled_release_is_finished_in_the_background(client: Client, site: Site) -> None:
    """The release hangs at a node, and its caller stops waiting."""
    propose = site.node.propose

    async def hang(*_: Any) -> Any:
        releasing.cancel()
        await asyncio.sleep(30)

    lock = client.lock("a")
    await lock.acquire()
    site.node.propose = hang  # type: ignore[method-assign]
    releasing = asyncio.ensure_future(lock.release())
    with pytest.raises(asyncio.CancelledError):
        await releasing
    assert held(site)
    site.node.propose = propose  # type: ignore[method-assign]
    await until(lambda: not held(site))


async def test_a_repeated_release_does_not_count_as_a_loss(
    start_site: StartSite, monkeypatch: pytest.MonkeyPatch
) -> None:
    first, second = await start_site(), await start_site("n2")
    propose = first.node.propose

    async def lost(*asked: Any) -> Any:
        await propose(*asked)
        raise OutcomeUnknown

    async with Client([first.url, second.url]) as client:
        async with client.lock("a") as lock:
            monkeypatch.setattr(first.node, "propose", lost)
        assert lock.lost == ""
    assert held(first) == []


async def test_refusals_that_do_not_concern_the_session_are_raised(client: Client, site: Site) -> None:
    async with client.lock("a", owner="me"):
        with pytest.raises(Refused) as refused:
            await client.lock("a", owner="you", wait=0).acquire()
        assert refused.value.code == "locked"
        with pytest.raises(Refused, match="in use as a mutex"):
            await client.lock("a", permits=2).acquire()
    assert len(sessions(site)) == 1
