"""The requests for one grant of a lock, from the wait in the cluster's queue to the release."""

from __future__ import annotations

import asyncio
import secrets
from collections.abc import Awaitable, Callable
from functools import cached_property, partial
from types import TracebackType
from typing import Final

from peercron.client.connection import AsyncConnection
from peercron.client.endpoints import arguments_of, call, path_of
from peercron.client.leases import TRANSIENT, ClientLease, Grant, RenewedLease
from peercron.client.lock_options import LockOptions
from peercron.client.request_encoding import format_duration, name_parameters, seconds
from peercron.client.session import CLOSED, Session, SessionManager
from peercron.clock import LeaseClock
from peercron.core.row_copies import replace
from peercron.errors import NoLeader, PeercronError, Refused, Unreachable
from peercron.formats.api import locks as api
from peercron.system.background_tasks import Tasks

#: The longest wait that a node accepts. A client that waits longer must ask again, and moves to the end of the queue.
WAIT_S_MAX: Final = 600.0
#: After this long without an answer, the client asks again, because the node may hang. The client keeps its place in
#: the queue.
ASK_AGAIN_S: Final = 15.0
#: Pause between two attempts to acquire a lock.
PAUSE_S: Final = 0.1
#: A node keeps the place of a waiter for about this long after the waiter has disconnected.
ABANDONED_S: Final = 2.0


class LockHold:
    """Asks the cluster for one grant of a lock, renews it and releases it. `Lock` makes one for each acquisition."""

    def __init__(
        self,
        connection: AsyncConnection,
        sessions: SessionManager,
        background: UnfinishedRequests,
        options: LockOptions,
        owner: str,
    ) -> None:
        self._connection, self._sessions, self._background = connection, sessions, background
        self._options, self._owner, self._contender = options, owner, options.contender(owner)
        self._clock = LeaseClock()
        self._request_id = secrets.token_hex(8)
        #: Fencing token of this grant. It is larger than those of all earlier grants of any lock. 0: not held yet.
        self.token: int = 0
        self._lease: ClientLease | None = None
        self._session: Session | None = None
        #: Body of the last acquire request. None: none was sent.
        self._last_body: api.AcquireBody | None = None

    @property
    def held(self) -> bool:
        """Whether the lock is still held, according to this program's clock."""
        return self._lease is not None and self._lease.held

    @property
    def lost(self) -> str:
        """Why the lock was lost, or "" if it was not."""
        return self._lease.lost if self._lease is not None else ""

    async def acquire(self) -> int:
        """Wait for the grant and return its fencing token. `Lock.acquire` describes the errors."""
        until_s = None if self._options.wait is None else self._clock.monotonic() + seconds(self._options.wait)
        try:
            return await self._acquire(until_s)
        except (*TRANSIENT, asyncio.CancelledError):
            self._sessions.recently_lost.add(self._contender, ABANDONED_S)
            self._background.add(self._release_late_grant)
            raise

    async def _acquire(self, until_s: float | None) -> int:
        while True:
            try:
                return await self._ask(until_s)
            except TRANSIENT:
                if until_s is not None and self._clock.monotonic() >= until_s:
                    raise
                await asyncio.sleep(PAUSE_S)
            except Refused as error:
                if not self._may_ask_again(error, until_s):
                    raise
                await asyncio.sleep(PAUSE_S if error.code == "deadlock" else 0)

    async def _ask(self, until_s: float | None) -> int:
        """Request the lock. If its TTL has already run out when the answer arrives, request the lock a second time.

        After the TTL, another client may have taken the lock. The second request renews the lock if this client still
        holds it, and otherwise waits in the lock's queue again.
        """
        for _ in range(2):
            answer, sent_s = await self._request_grant(until_s)
            ttl_s = answer["expires_in"]
            if ttl_s is None or self._clock.monotonic() < sent_s + ttl_s:
                self.token = int(answer["token"])
                self._lease = self._new_lease(ttl_s, sent_s)
                self._background.at_close(self, partial(self._close, self._lease))
                return self.token
        slow = f"took longer than its TTL of {ttl_s:g} s"
        raise Unreachable(f"each of two requests for {self._what} {slow}; use a longer `ttl`")

    async def _request_grant(self, until_s: float | None) -> tuple[api.Granted, float]:
        """Send an acquire request. Returns the answer, and when the request was sent, in seconds of LeaseClock."""
        session = await self._sessions.current() if self._options.needs_session else None
        client = session.id if session is not None else 0
        sent_s = self._clock.monotonic()
        left_s = WAIT_S_MAX if until_s is None else max(0.0, min(WAIT_S_MAX, until_s - sent_s))
        # The request id identifies the waiter. So the client keeps its place in the queue when it sends the request
        # again, even to another node. A new session needs a new id.
        body = self._options.body(self._owner, f"{self._request_id}.{client}", left_s, client)
        self._session, self._last_body = session, body
        answer = await call(self._connection, api.ACQUIRE, body, self._path, answer_s=min(left_s, ASK_AGAIN_S))
        if session is not None and not session.held:
            self._sessions.recently_lost.add(self._contender, session.ttl_s)
            raise NoLeader(f"{session.what} ended before {self._what} could be used")
        return answer, sent_s

    def _new_lease(self, ttl_s: float | None, sent_s: float) -> ClientLease:
        # The callback does not refer to this object: that cycle would cost each lock a visit of the garbage collector.
        recently_lost, contender, report = self._sessions.recently_lost, self._contender, self._options.on_lost
        lasts_s = self._session.ttl_s if self._session is not None else ttl_s or 0.0

        def on_lost(reason: str) -> None:
            recently_lost.add(contender, lasts_s)
            if report is not None:
                report(reason)

        if self._options.ttl is not None and ttl_s is not None:
            return RenewedLease(self._what, Grant(sent_s, float(ttl_s)), self._renew, self._clock, on_lost=on_lost)
        lease = ClientLease(self._what, parent=self._session, on_lost=on_lost)
        if self._session is not None:
            self._session.add_lease(self.token, lease)
        return lease

    def _may_ask_again(self, error: Refused, until_s: float | None) -> bool:
        if error.code == "stale_token" and self._session is not None:
            self._sessions.mark_ended(self._session)
            return True
        # If this owner has just lost a lock, the cluster may still count it as held and report a deadlock. That lock
        # will expire soon, so the request can be retried. The last try does not wait, and so is told "locked".
        if error.code == "deadlock" and self._sessions.recently_lost.has(self._contender):
            return self._last_body is not None and self._last_body.wait != format_duration(0)
        return error.code == "locked" and (until_s is None or self._clock.monotonic() < until_s - PAUSE_S)

    async def _release_late_grant(self) -> None:
        """Leave the lock's queue, or release the lock if it was granted after the caller stopped waiting.

        A request that does not wait would leave the waiter in the queue. One that waits takes it over, and removes it.
        """
        if self._last_body is not None:
            body = replace(self._last_body, wait="1ms")
            answer = await call(self._connection, api.ACQUIRE, body, self._path)
            await call(self._connection, api.RELEASE, api.TokenBody(answer["token"]), self._path)

    async def release(self) -> None:
        """Release the lock, and wait for the commit. If no node can be reached, go on in the background."""
        await self._end(self._release)

    async def _end(self, release: Callable[[], Awaitable[None]]) -> None:
        lease, session = self._lease, self._session
        if lease is None or lease.ended:
            return
        self._background.discard(self)
        if session is not None:
            session.remove_lease(self.token)
        try:
            await lease.stop()
            if lease.lost:
                self._sessions.recently_lost.add(self._contender, lease.ttl_s)
                return
            await release()
        except TRANSIENT:
            self._background.add(self._release)
        except asyncio.CancelledError:  # release in the background: otherwise the lock would stay held for a while
            self._background.add(self._release)
            raise
        except Refused as error:
            if error.code != "stale_token":
                raise
            lease.lost = f"{self._what} was lost before it was released"

    def guard_block(self) -> None:
        """From now until `__aexit__`, a loss of the lock cancels the current task."""
        if self._lease is not None:
            self._lease.guard_block()

    async def __aenter__(self) -> LockHold:
        await self.acquire()
        self.guard_block()
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        await self._end(self._release_soon)
        if self._lease is not None:
            self._lease.finish_block(error)

    async def _close(self, lease: ClientLease) -> None:
        """Mark the lock as lost and release it, because the client is closed."""
        lease.lose(f"{self._what} was lost: {CLOSED}")
        await lease.stop()
        await self._release()

    async def _release(self, on_accepted: Callable[[], object] | None = None) -> None:
        # `call` would decode the response, which is not needed.
        path, arguments = path_of(api.RELEASE, self._path), arguments_of(api.TokenBody(self.token))
        await self._connection.request(api.RELEASE.method, path, **arguments, on_accepted=on_accepted)

    async def _release_soon(self) -> None:
        """Send the release, and return as soon as it is in the leader's log. The cluster commits it in the background.

        If the leader is lost meanwhile, the release is sent again.
        """
        loop = asyncio.get_running_loop()
        accepted: asyncio.Future[None] = loop.create_future()

        def accept(*_: object) -> None:
            if not accepted.done():
                accepted.set_result(None)

        recently_lost, ttl_s = self._sessions.recently_lost, self._lease.ttl_s if self._lease is not None else 0.0

        def confirm(release: asyncio.Task[None]) -> None:
            recently_lost.releasing[self._contender] -= 1
            if not recently_lost.releasing[self._contender]:
                del recently_lost.releasing[self._contender]
            if not release.cancelled() and isinstance(release.exception(), TRANSIENT):
                recently_lost.add(self._contender, ttl_s)

        recently_lost.releasing[self._contender] += 1
        releasing = loop.create_task(self._release(accept))
        releasing.add_done_callback(confirm)
        releasing.add_done_callback(accept)
        try:
            await accepted
        except asyncio.CancelledError:
            releasing.cancel()  # `_end` sends the release again
            raise
        if releasing.done():
            releasing.result()
        else:
            self._background.finish(releasing, self._release)

    async def _renew(self) -> float:
        answer = await call(self._connection, api.RENEW, api.TokenBody(self.token), self._path)
        return float(answer["expires_in"] or 0)

    @property
    def _what(self) -> str:
        return f"lock {self._options.name}"

    @cached_property
    def _path(self) -> dict[str, str]:
        return name_parameters("lock", self._options.name)


# Requests that are finished in the background after the caller has returned.

#: Pause between two attempts when no node could take the request.
RETRY_PAUSE_S: Final = 0.5
#: How long `close` waits for requests that are still in flight.
CLOSE_TIMEOUT_S: Final = 0.5

SendRequest = Callable[[], Awaitable[object]]


class UnfinishedRequests:
    """Retries requests until a node has answered, or until the client is closed."""

    def __init__(self) -> None:
        self._tasks = Tasks()
        #: The requests to send when the client is closed. The key is the owner of the request, such as a Lock.
        self._at_close: dict[object, SendRequest] = {}

    def add(self, send: SendRequest) -> None:
        """Send the request now, and again until a node answers. A refusal also ends the retries."""
        self._tasks.start(_send_until_answered(send))

    def finish(self, request: asyncio.Task[None], send: SendRequest) -> None:
        """Let a request in flight finish in the background. If it gets no answer, call `send` until a node answers."""
        self._tasks.keep(request)

        def send_again(request: asyncio.Task[None]) -> None:
            if not request.cancelled() and isinstance(request.exception(), TRANSIENT):
                self.add(send)

        request.add_done_callback(send_again)

    def at_close(self, owner: object, send: SendRequest) -> None:
        """Register a request to send when the client is closed. `discard(owner)` withdraws it."""
        self._at_close[owner] = send

    def discard(self, owner: object) -> None:
        self._at_close.pop(owner, None)

    async def close(self) -> None:
        """Send each request that was registered with `at_close`, without retries.

        Then wait up to CLOSE_TIMEOUT_S for the background requests, and cancel those that have not finished.
        """
        at_close, self._at_close = self._at_close, {}
        await asyncio.gather(*[_is_answered(send) for send in at_close.values()])
        await self._tasks.wait(CLOSE_TIMEOUT_S)
        await self._tasks.close()


async def _send_until_answered(send: SendRequest) -> None:
    answered = await _is_answered(send)
    while not answered:
        await asyncio.sleep(RETRY_PAUSE_S)
        answered = await _is_answered(send)


async def _is_answered(send: SendRequest) -> bool:
    try:
        await send()
    except TRANSIENT:
        return False
    except PeercronError:
        return True  # the cluster refused: the change was already made, or is impossible
    return True
