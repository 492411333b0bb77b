"""A lock and its session send their requests at the right times. The tests have manual time and no node."""

from __future__ import annotations

import asyncio
from typing import Any

import pytest

from peercron.client.endpoints import arguments_of
from peercron.client.leases import ClientLease, Grant, RenewedLease
from peercron.client.lock_holds import ASK_AGAIN_S, WAIT_S_MAX, LockHold, UnfinishedRequests
from peercron.client.lock_options import LockOptions
from peercron.client.session import SessionManager
from peercron.errors import LeaseLost, NoLeader, OutcomeUnknown, PeercronError, Refused, Unreachable
from tests.client.scripted_connection import ScriptedConnection

pytestmark = pytest.mark.usefixtures("idle_time")

ACQUIRE, RELEASE, RENEW = (f"locks/default/db:{action}" for action in ("acquire", "release", "renew"))
GRANT = {"token": 5, "expires_in": None}


class Client:
    """The parts of a client that its locks use."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.connection: Any = ScriptedConnection(monkeypatch)
        self.connection.replies[ACQUIRE] = [GRANT]
        self.sessions = SessionManager(self.connection, "me", 30.0)
        self.background = UnfinishedRequests()
        self.lost: list[str] = []

    def lock(self, **options: Any) -> LockHold:
        given = LockOptions("db", on_lost=self.lost.append, **options)
        return LockHold(self.connection, self.sessions, self.background, given, "me")

    async def close(self) -> None:
        await self.background.close()
        await self.sessions.close()


@pytest.fixture
def client(monkeypatch: pytest.MonkeyPatch) -> Client:
    return Client(monkeypatch)


@pytest.mark.parametrize(
    ("options", "client", "body"),
    [
        ({}, 7, {"client": 7}),
        ({"ttl": "5s"}, 0, {"ttl": "5000ms"}),
        ({"run": "r/1", "attempt": 3}, 0, {"run": "r/1", "attempt": 3}),
        ({"kind": "rw", "shared": True}, 7, {"client": 7, "kind": "rw", "shared": True}),
        ({"permits": 3}, 7, {"client": 7, "permits": 3}),
    ],
)
def test_a_request_has_only_the_options_that_were_given(
    options: dict[str, Any], client: int, body: dict[str, Any]
) -> None:
    chosen = LockOptions("db", **options)
    assert (
        arguments_of(chosen.body("me", "q", 1.5, client))["body"]
        == {"owner": "me", "wait": "1500ms", "request": "q"} | body
    )
    assert chosen.needs_session == (client != 0)


@pytest.mark.parametrize(
    ("wait", "asked", "answer_s"),
    [
        (None, f"{WAIT_S_MAX * 1_000:.0f}ms", ASK_AGAIN_S),
        ("20m", f"{WAIT_S_MAX * 1_000:.0f}ms", ASK_AGAIN_S),
        ("3s", "3000ms", 3.0),
        (0, "0ms", 0.0),
    ],
)
def test_a_node_is_asked_to_wait_within_its_limits(client: Client, wait: Any, asked: str, answer_s: float) -> None:
    async def test() -> None:
        assert await client.lock(wait=wait).acquire() == 5
        await client.close()

    client.connection.run(test())
    assert client.connection.answers_s[1] == answer_s
    assert client.connection.take(ACQUIRE)[0][2]["wait"] == asked


def test_a_wait_goes_on_after_errors_until_its_time_is_up(client: Client) -> None:
    client.connection.replies[ACQUIRE] = [(0.4, NoLeader("why"))]

    async def test() -> None:
        with pytest.raises(NoLeader):
            await client.lock(wait="1s").acquire()
        assert asyncio.get_running_loop().time() == pytest.approx(1.4)
        requests = client.connection.take(ACQUIRE)
        assert [when_s for when_s, *_ in requests] == [0.0, 0.5, 1.0]
        assert [body["wait"] for *_, body in requests] == ["1000ms", "500ms", "0ms"]
        assert len({body["request"] for *_, body in requests}) == 1, "the same request id keeps the place in the queue"
        client.connection.replies[ACQUIRE] = [GRANT]
        await asyncio.sleep(2.0)
        late = client.connection.take()
        assert [(action, body.get("wait"), body.get("token")) for _, action, body in late] == [
            (ACQUIRE, "1ms", None),  # the shortest wait, after which the node removes the waiter
            (RELEASE, None, 5),
        ]
        await client.close()

    client.connection.run(test())


def test_a_lock_that_is_not_waited_for_is_requested_once(client: Client) -> None:
    client.connection.replies[ACQUIRE] = [NoLeader("why"), GRANT]

    async def test() -> None:
        with pytest.raises(NoLeader):
            await client.lock(wait=0).acquire()
        assert asyncio.get_running_loop().time() == 0.0
        await client.close()

    client.connection.run(test())


@pytest.mark.parametrize(
    ("code", "lost_before", "requests"),
    [("locked", False, 5), ("deadlock", False, 1), ("deadlock", True, 7), ("conflict", False, 1), ("limit", True, 1)],
)
def test_only_temporary_refusals_are_waited_for(client: Client, code: str, requests: int, *, lost_before: bool) -> None:
    client.connection.replies[ACQUIRE] = [(0.1 if code == "locked" else 0.0, Refused(code, "why"))]

    async def test() -> None:
        if lost_before:
            client.sessions.recently_lost.add("me", 30.0)
        with pytest.raises(Refused):
            await client.lock(wait="550ms").acquire()
        await client.close()

    client.connection.run(test())
    assert len(client.connection.take(ACQUIRE)) == requests


def test_a_session_that_the_cluster_does_not_know_is_replaced(client: Client) -> None:
    client.connection.replies[ACQUIRE] = [Refused("stale_token", "why"), GRANT]

    async def test() -> None:
        lock = client.lock(wait=0)
        assert not lock.held
        await lock.acquire()
        assert lock.held
        clients = [body["client"] for *_, body in client.connection.take(ACQUIRE)]
        assert clients == [7, 8]
        await client.close()

    client.connection.run(test())


def test_a_lock_that_is_granted_after_the_end_of_its_session_is_requested_again(client: Client) -> None:
    client.connection.replies |= {ACQUIRE: [(31.0, GRANT), GRANT], "clients/7:renew": [NoLeader("why")]}

    async def test() -> None:
        lock = client.lock()
        assert not client.sessions.recently_lost.has("me")
        await lock.acquire()
        assert lock.held
        assert client.sessions.recently_lost.has("me"), "the cluster may still count the first grant"
        requests = [(when_s, body["client"]) for when_s, _, body in client.connection.take(ACQUIRE)]
        assert requests == [(0.0, 7), (31.1, 8)]
        await client.close()

    client.connection.run(test())


def test_a_grant_that_arrives_after_its_ttl_is_requested_once_more(client: Client) -> None:
    client.connection.replies[ACQUIRE] = [
        (3.0, {"token": 5, "expires_in": 3.0}),
        (2.9, {"token": 6, "expires_in": 3.0}),
    ]

    async def test() -> None:
        lock = client.lock(ttl="3s")
        assert await lock.acquire() == 6
        assert lock.held
        await asyncio.sleep(0.1)
        assert not lock.held
        client.connection.replies[ACQUIRE] = [(3.0, {"token": 7, "expires_in": 3.0})]
        client.connection.take()
        with pytest.raises(Unreachable, match="each of two requests for lock"):
            await client.lock(ttl="3s", wait=0).acquire()
        assert len(client.connection.take()) == 2
        await client.close()

    client.connection.run(test())


def test_a_lock_of_an_attempt_needs_no_session(client: Client) -> None:
    client.connection.replies[ACQUIRE] = [Refused("locked", "why"), GRANT]

    async def test() -> None:
        lock = client.lock(run="r/1", attempt=3)
        assert lock.token == 0
        async with lock:
            await asyncio.sleep(99.0)
            assert (lock.held, lock.token) == (True, 5)
        assert not client.sessions.recently_lost.has("run r/1"), "a deadlock of this owner would be a real one"
        await client.close()

    client.connection.run(test())
    assert [action for _, action, _ in client.connection.take()] == [ACQUIRE, ACQUIRE, RELEASE]


def test_a_lock_with_a_ttl_is_renewed_and_needs_no_session(client: Client) -> None:
    client.connection.replies |= {ACQUIRE: [{"token": 5, "expires_in": 9.0}], RENEW: [{"expires_in": 9.0}]}

    async def test() -> None:
        async with client.lock(ttl="9s"):
            await asyncio.sleep(10.0)
        await client.close()

    client.connection.run(test())
    token = {"token": 5}
    requests = client.connection.take()[1:]
    assert requests == [(3.0, RENEW, token), (6.0, RENEW, token), (9.0, RENEW, token), (10.0, RELEASE, token)]


def test_a_block_does_not_wait_for_the_commit_of_its_release(client: Client) -> None:
    client.connection.replies[RELEASE] = [(5.0, NoLeader("why")), {}]

    async def test() -> None:
        recently_lost = client.sessions.recently_lost
        async with client.lock():
            pass
        assert asyncio.get_running_loop().time() == 0.0
        assert recently_lost.releasing == {"me": 1}
        assert recently_lost.has("me")
        await asyncio.sleep(6.0)
        assert recently_lost.releasing == {}
        assert recently_lost.has("me"), "the lock may have expired before its release"
        assert [when_s for when_s, *_ in client.connection.take(RELEASE)] == [0.0, 5.0]
        await client.close()

    client.connection.run(test())


def test_a_release_is_repeated_if_the_end_of_its_block_is_cancelled(client: Client) -> None:
    client.connection.replies[RELEASE] = [(5.0, {}), {}]
    client.connection.accepts = False

    async def block() -> None:
        async with client.lock(run="r/1", attempt=3):
            pass

    async def test() -> None:
        loop, errors = asyncio.get_running_loop(), []
        loop.set_exception_handler(lambda _, context: errors.append(context))
        working = asyncio.ensure_future(block())
        loop.call_later(1.0, working.cancel)
        await asyncio.wait([working])
        assert (working.cancelled(), loop.time()) == (True, 1.0)
        await asyncio.sleep(0.1)
        assert asyncio.all_tasks() == {asyncio.current_task()}, "the client no longer waits for the first answer"
        await asyncio.sleep(9.0)
        assert [when_s for when_s, *_ in client.connection.take(RELEASE)] == [0.0, 1.0]
        assert (errors, client.sessions.recently_lost.releasing) == ([], {})
        await client.close()

    client.connection.run(test())


@pytest.mark.parametrize("error", [Refused("stale_token", "why"), Refused("forbidden", "why"), OutcomeUnknown("why")])
def test_a_release_reports_a_loss_and_repeats_itself(client: Client, error: PeercronError) -> None:
    client.connection.replies[RELEASE] = [error, {}]

    async def test() -> None:
        lock = client.lock()
        await lock.acquire()
        if isinstance(error, Refused) and error.code == "forbidden":
            with pytest.raises(Refused):
                await lock.release()
        else:
            await lock.release()
        await lock.release()
        await asyncio.sleep(1.0)
        stale = isinstance(error, Refused) and error.code == "stale_token"
        assert lock.lost == ("lock db was lost before it was released" if stale else "")
        assert len(client.connection.take(RELEASE)) == (2 if isinstance(error, OutcomeUnknown) else 1)
        await client.close()

    client.connection.run(test())


def test_the_locks_of_a_client_end_when_it_is_closed(client: Client) -> None:
    async def test() -> None:
        lock, released = client.lock(), client.lock()
        await released.acquire()
        await released.release()
        await lock.acquire()
        client.connection.take()
        await client.close()
        assert lock.lost == client.lost[0] == "lock db was lost: the client was closed"
        actions = [action for _, action, _ in client.connection.take()]
        assert actions == [RELEASE, "DELETE clients/7"]

    client.connection.run(test())


def test_a_lock_with_a_ttl_is_not_renewed_after_the_end_of_its_client(client: Client) -> None:
    client.connection.replies |= {ACQUIRE: [{"token": 5, "expires_in": 9.0}], RENEW: [{"expires_in": 9.0}]}

    async def test() -> None:
        lock = client.lock(ttl="9s")
        await lock.acquire()
        await client.close()
        await asyncio.sleep(30.0)
        assert (lock.held, lock.lost) == (False, "lock db was lost: the client was closed")
        assert client.lost == [lock.lost]

    client.connection.run(test())
    assert [(when_s, action) for when_s, action, _ in client.connection.take()] == [(0.0, ACQUIRE), (0.0, RELEASE)]


def test_a_session_is_renewed_and_a_lock_that_it_does_not_list_is_lost(client: Client) -> None:
    connection = client.connection
    connection.replies[ACQUIRE] = [{"token": token, "expires_in": None} for token in (1_000, 6, 1_001)]
    connection.replies["clients/7:renew"] = [{"leases": [6], "expires_in": 30.0}]

    async def test() -> None:
        locks = [client.lock() for _ in range(3)]
        for lock in locks:
            await lock.acquire()
        await asyncio.sleep(20.5)
        assert [lock.held for lock in locks] == [False, True, True], (
            "the third lock is not lost: the node has not applied its grant yet"
        )
        assert locks[0].lost == "lock db was lost: the cluster has released it"
        assert [when_s for when_s, *_ in connection.take(":renew")] == [10.0, 20.0]
        await client.close()

    connection.run(test())


def test_a_lost_session_ends_its_locks_and_is_not_closed(client: Client) -> None:
    client.connection.replies["clients/7:renew"] = [Refused("stale_token", "unknown client")]

    async def test() -> None:
        lock = client.lock()
        await lock.acquire()
        await asyncio.sleep(10.5)
        assert not lock.held
        assert "client session 7 was lost: unknown client" in lock.lost
        client.connection.take()
        await client.sessions.close()
        assert client.connection.take() == []
        await client.close()

    client.connection.run(test())


def test_an_owner_is_remembered_while_the_cluster_may_count_its_lost_lock(client: Client) -> None:
    async def test() -> None:
        lost = client.sessions.recently_lost
        lost.add("me", 10.0)
        lost.add("you", 1.0)
        lost.add("me", 1.0)
        held = []
        for _ in range(24):
            held.append((lost.has("me"), lost.has("you")))
            await asyncio.sleep(1.0)
        assert [sum(each) for each in zip(*held, strict=True)] == [22, 4]
        lost.add("other", 1.0)
        assert list(lost._until_s) == ["other"]

    client.connection.run(test())


def test_a_renewal_is_repeated_until_the_lease_ends(client: Client) -> None:
    async def test() -> None:
        loop = asyncio.get_running_loop()
        tries_s: list[float] = []

        async def renew() -> float:
            tries_s.append(round(loop.time(), 2))
            raise Unreachable

        lease = RenewedLease("lock x", Grant(0.0, 6.0), renew, on_lost=client.lost.append)
        await asyncio.sleep(5.99)
        assert lease.held
        await asyncio.sleep(0.02)
        assert not lease.held
        assert tries_s[:3] == [2.0, 2.3, 2.6]
        assert tries_s[-1] < 6.0
        assert client.lost == [lease.lost] == ["lock x could not be renewed in time"]
        await lease.stop()

    client.connection.run(test())


def test_the_end_of_a_lease_ends_those_that_depend_on_it(client: Client) -> None:
    async def test() -> None:
        session = ClientLease("session", on_lost=client.lost.append)
        lock, ended = (
            ClientLease("lock a", parent=session, on_lost=client.lost.append),
            ClientLease("lock b", parent=session),
        )
        await ended.stop()
        assert list(session.children) == [lock]
        session.lose("gone")
        session.lose("again")
        await asyncio.sleep(0)
        assert client.lost == ["gone", "lock a was lost: gone"]
        with pytest.raises(LeaseLost, match="lock a was lost: gone"):
            lock.check()
        assert (ended.lost, ended.ended, lock.ended) == ("", True, False)

    client.connection.run(test())
