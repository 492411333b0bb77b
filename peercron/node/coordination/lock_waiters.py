"""Acquires a lock for a request: proposes the command, and waits in the lock's queue until the lock is granted or the
request ends.

The queue is part of the replicated state. This node serves the waiters of its own requests: it tells them when they are
granted the lock, and removes them when their client has disconnected.
"""

from __future__ import annotations

import asyncio
from dataclasses import replace
from typing import Final

from peercron.clock import Clock
from peercron.core.cluster_state import ClusterState
from peercron.core.commands.locks import AcquireLock, ForsakeLock, Granted, Waiting, lock_result
from peercron.core.queries.locks import holder_in_refusal
from peercron.core.struct_rows import as_struct
from peercron.errors import Busy, NoLeader, OutcomeUnknown, ProposalError, Refused
from peercron.node.coordination.disconnects import ClientDisconnected, DisconnectMonitor, IsAbandoned
from peercron.node.port import NodePort
from peercron.node.replication.commit import TIMEOUT_S, propose
from peercron.system.background_tasks import Tasks

#: How long a waiter keeps its place after its client has disconnected. Within this time, the client can send the
#: request again, to any node. The cluster recognizes the request by its field `request` or its Idempotency-Key. If the
#: client sent neither, its waiter is removed at once.
RECONNECT_S: Final = 2.0
#: A client gets its lock with at least this share of the TTL left. If the node cannot be sure of that after the wait,
#: it renews the lock before it responds.
FRESH_SHARE: Final = 0.8
#: Pause between two tries to remove an abandoned waiter.
RETRY_PAUSE_S: Final = 0.2
#: Maximum number of tries to remove an abandoned waiter. If all fail, the waiter stays until the node's session ends.
#: If the waiter has been granted the lock, the lock stays taken until its lease ends.
TRIES_MAX: Final = 50


@as_struct
class LockRequest:
    """A parsed request to acquire a lock."""

    command: AcquireLock
    wait_s: float
    #: True: the client sent the field `request` or an Idempotency-Key. So it can repeat the request after a disconnect.
    is_repeatable: bool
    is_abandoned: IsAbandoned
    #: Name of the caller, for the audit log.
    by: str = ""

    @property
    def key(self) -> str:
        return f"{self.command.namespace}/{self.command.name}"

    @property
    def ttl_ms(self) -> int:
        """Lifetime of the grant, or 0 if the grant lasts as long as its client session or its run."""
        return self.command.claim.ttl_ms


@as_struct
class HeldLock:
    """A lock that the client holds now."""

    token: int
    #: Time from the arrival of the client's request at this node until the lock expires. 0: the lock has no TTL.
    left_ms: int


class LockWaiters:
    """Serves the requests for locks that arrive at one node."""

    def __init__(self, node: NodePort, clock: Clock) -> None:
        self._node, self._clock = node, clock
        self._disconnects, self._abandoned = DisconnectMonitor(), AbandonedWaiters(node)

    async def acquire(self, lock_request: LockRequest) -> HeldLock:
        """Acquire the lock, and wait for it as long as the request says.

        Raises:
            Refused: for example with the code locked (the wait timed out), deadlock, or stale_session (the client
                should try again).
            NoLeader, Busy: the request was not carried out.
            OutcomeUnknown: the request may have entered the queue, and the lock may have been granted.
            ClientDisconnected: the client disconnected while waiting. Its waiter is removed in the background.
        """
        return await _LockAcquisition(self._node, self._clock, self._disconnects, self._abandoned, lock_request).run()

    def close(self) -> None:
        """Stop removing abandoned waiters."""
        self._abandoned.close()


class _LockAcquisition:
    """Acquires a lock for one request."""

    def __init__(
        self,
        node: NodePort,
        clock: Clock,
        disconnects: DisconnectMonitor,
        abandoned: AbandonedWaiters,
        lock_request: LockRequest,
    ) -> None:
        self._disconnects, self._abandoned, self._lock_request = disconnects, abandoned, lock_request
        self._node, self._clock = node, clock
        self._started_s = self._clock.monotonic()

    async def run(self) -> HeldLock:
        outcome = await self._propose()
        try:
            while isinstance(outcome, Waiting):
                outcome = await self._wait(outcome) or await self._propose()
            if outcome.is_new:
                return HeldLock(outcome.token, self._lock_request.ttl_ms)
            return await self._renew_if_needed(outcome.token)
        except (NoLeader, Busy) as error:
            detail = f"the request waited for lock {self._lock_request.key} and may hold it now: {error}"
            raise OutcomeUnknown(detail) from error

    async def _propose(self) -> Granted | Waiting:
        """Propose the command with this node's session. Try again if the session was replaced meanwhile."""
        while True:
            member, session = _session_of(self._node)
            try:
                command = replace(self._lock_request.command, member=member, session=session)
                return lock_result(await propose(self._node, command, by=self._lock_request.by))
            except Refused as error:
                if error.code != "not_ready" or (member, session) == _session_of(self._node):
                    raise

    async def _wait(self, waiting: Waiting) -> Granted | None:
        """Wait in the queue until the lock is granted. Leave the queue at the timeout, or if the client disconnects.

        A client may send its request again while this one still waits. If the lock is granted to that duplicate, this
        method returns None. The caller must then propose the command again to move the grant to this request. A grant
        that stayed with the duplicate would be released if the duplicate's connection broke.
        """
        lock_request, until_s = self._lock_request, self._started_s + self._lock_request.wait_s
        leave = ForsakeLock(
            lock_request.command.namespace, lock_request.command.name, waiting.waiter, waiting.asked_index
        )
        try:
            while self._is_in_queue(waiting):
                granted = self._wait_for_grant(waiting, max(0.0, until_s - self._clock.monotonic()))
                if not await self._disconnects.run(lock_request.is_abandoned, granted):
                    return await self._leave_queue(leave)
            if lock_request.is_abandoned():
                raise ClientDisconnected
        except ClientDisconnected:
            await asyncio.sleep(RECONNECT_S if lock_request.is_repeatable else 0)
            # If the lock is granted meanwhile, it must be released, because nobody will use it.
            self._abandoned.remove(replace(leave, release=True))
            raise
        token = _granted_token(self._node.state, lock_request)
        is_ours = self._node.state.lock_grants[lock_request.key][token].served == waiting.asked_index
        return Granted(token, is_new=False) if is_ours else None

    def _is_in_queue(self, waiting: Waiting) -> bool:
        """Tell whether the waiter is in the queue, or will be once this node has applied the command that adds it."""
        state = self._node.state
        return state.index < waiting.asked_index or waiting.waiter in state.lock_waiters.get(self._lock_request.key, {})

    async def _wait_for_grant(self, waiting: Waiting, timeout_s: float) -> bool:
        """Wait until the waiter has left the queue, and return True. Return False at the timeout."""
        if not self._is_in_queue(waiting):  # the waiter may have left since the caller's check
            return True
        return await self._node.wait_for(("waiter", "", str(waiting.waiter)), timeout_s)

    async def _leave_queue(self, leave: ForsakeLock) -> Granted:
        """Leave the queue after the wait has timed out.

        Returns the grant if the lock was granted just before the waiter left. Otherwise raises Refused (locked).
        """
        key, node = self._lock_request.key, self._node
        holders = [
            holder_in_refusal(node.state, key, grant.claim)
            for grant in node.state.lock_grants.get(key, {}).values()
            if not grant.free_ms
        ]
        try:
            done = await node.propose(leave, TIMEOUT_S)
        except (NoLeader, Busy, OutcomeUnknown):
            self._abandoned.remove(replace(leave, release=True))
            raise
        if done.value:
            return Granted(int(done.value), is_new=False)
        holder = f"held by {holders[-1]}" if holders else "taken"
        raise Refused(
            "locked", f"waited {self._lock_request.wait_s:.3g} s for lock {key}, which is {holder}", done.index
        )

    async def _renew_if_needed(self, token: int) -> HeldLock:
        """Renew the grant if less than FRESH_SHARE of its TTL may be left. A grant without a TTL needs no renewal.

        If the client has sent the request more than once, assume that the grant is old: it may be from an earlier try.
        """
        ttl_ms = self._lock_request.ttl_ms
        if not ttl_ms:
            return HeldLock(token, 0)
        waited_ms = (self._clock.monotonic() - self._started_s) * 1_000
        if waited_ms < ttl_ms * (1 - FRESH_SHARE) and self._was_granted_after_waiting(token):
            return HeldLock(token, ttl_ms)
        return HeldLock(token, await self._node.renew(token, TIMEOUT_S) + int(waited_ms))

    def _was_granted_after_waiting(self, token: int) -> bool:
        """Return True if it is certain that the lock was granted after this request arrived.

        Returns False if the client has sent the request more than once: an earlier try may have got the grant.
        """
        grant = self._node.state.lock_grants.get(self._lock_request.key, {}).get(token)
        return grant is not None and grant.waiter == grant.served


def _session_of(node: NodePort) -> tuple[str, int]:
    """Return this node's member id and session number."""
    members = node.state.members.values()
    return next(((m.info.id, m.session) for m in members if m.info.name == node.name), ("", 0))


def _granted_token(state: ClusterState, lock_request: LockRequest) -> int:
    token = state.lock_requests.get(lock_request.key, {}).get(lock_request.command.claim.request, 0)
    if token not in state.lock_grants.get(lock_request.key, {}):
        # The cluster has removed the waiter, because this node's session or the client session has ended.
        raise Refused("stale_session", f"the request lost its place in the queue of lock {lock_request.key}; try again")
    return token


class AbandonedWaiters:
    """Removes waiters from lock queues after their requests have ended. Tries this at most TRIES_MAX times for each."""

    def __init__(self, node: NodePort) -> None:
        self._node = node
        self._tasks = Tasks()

    def remove(self, command: ForsakeLock) -> None:
        """Remove a waiter in the background, unless its client has sent the request again in the meantime."""
        self._tasks.start(self._remove(command))

    def close(self) -> None:
        self._tasks.cancel()

    async def _remove(self, command: ForsakeLock) -> None:
        for _ in range(TRIES_MAX):
            try:
                await self._node.propose(command, TIMEOUT_S)
            except Refused:  # the waiter is already gone, or the client has repeated its request and still waits
                return
            except ProposalError:
                await asyncio.sleep(RETRY_PAUSE_S)
            else:
                return
