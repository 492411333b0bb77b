"""Random operations on locks and semaphores: acquire, hold, renew, release, show, and let them expire."""

from __future__ import annotations

from collections import deque
from dataclasses import dataclass
from typing import Any

from tests.e2e.http_client import HttpResponse
from tests.e2e.recorded_clients import TRIES, Client, Outcome, OutcomeUnknown, Reply, seconds_left

#: Longest pause between two operations on a held lock.
HOLD_MAX_S = 0.05
TTL_S = 0.5, 1.2
WAIT_S = 0.3
SESSION_S = 1.2
#: Number of old claims that a client keeps, to use their tokens again.
OLD_KEPT = 20


@dataclass(frozen=True, slots=True)
class LockKind:
    """A kind of lock: the log of its operations, the prefix of its names, and how many locks are in use at a time."""

    log: str
    name: str
    count: int
    permits: int = 1
    #: How long the lock stays taken after a holder's lease has expired. Clients don't queue for locks with a delay:
    #: the first client in the queue would get the lock a moment after the delay. In this moment the lock would be free,
    #: but other clients would be refused. The check would report that as a violation.
    delay_s: float | None = None


MUTEX, DELAYED = LockKind("lock", "m", 2), LockKind("lock", "d", 1, delay_s=0.4)
SEMAPHORE = LockKind("semaphore", "s", 2, permits=2)


@dataclass(slots=True)
class Claim:
    """An acquire request of a client, and its token once granted."""

    key: str
    request: str
    ttl_s: float
    wait_s: float = 0
    #: The client session that the lock is tied to. 0: none.
    session: int = 0
    #: The session stays open at least until this time.
    session_until: float = 0
    token: int = 0


class Locks:
    """Operations of one client on one kind of lock."""

    def __init__(self, client: Client, kind: LockKind) -> None:
        self._client, self._kind = client, kind
        self._old_claims: deque[Claim] = deque(maxlen=OLD_KEPT)

    def act(self) -> None:
        client = self._client
        chosen = client.random.random()
        if chosen < 0.12:
            self._show()
        elif chosen < 0.24 and self._old_claims:
            self._use_old_token(client.random.choice(self._old_claims))
        elif chosen < 0.34 and self._kind.delay_s is None:
            self._within_session()
        else:
            self._hold_and_release(self._claim())

    def _claim(self) -> Claim:
        kind, client = self._kind, self._client
        key = f"{kind.name}{client.history.generation}-{client.random.randrange(kind.count)}"
        wait_s = WAIT_S if kind.delay_s is None and client.chance(0.5) else 0
        return Claim(key, client.unique(), client.random.choice(TTL_S), wait_s)

    def _hold_and_release(self, claim: Claim) -> None:
        if not self._acquire(claim):
            return
        client = self._client
        client.pause(HOLD_MAX_S)
        while client.chance(0.2) and self._renew(claim):
            client.pause(HOLD_MAX_S)
        if not client.chance(0.06):  # without a release, the lock expires
            self._release(claim)
        self._old_claims.append(claim)

    def _within_session(self) -> None:
        """Hold a lock that is tied to a client session. Then release it, close the session, or let both expire."""
        client, claim = self._client, self._claim()
        opened = client.request("POST", "/v1/clients", {"ttl": SESSION_S}, parse=session)
        if opened.outcome is not Outcome.ANSWERED:
            return
        claim.session, left_s = opened.result
        claim.session_until = opened.call + left_s
        if self._acquire(claim):
            client.pause(HOLD_MAX_S)
            while client.chance(0.3) and self._renew_session(claim):
                client.pause(HOLD_MAX_S)
            if client.chance(0.4):
                self._release(claim)
            self._old_claims.append(claim)
        if not client.chance(0.1):
            self._close_session(claim)

    def _acquire(self, claim: Claim) -> bool:
        client, kind = self._client, self._kind
        for attempt in range(TRIES):
            reply = client.request(
                "POST", f"{path(claim)}:acquire", self._body(claim), parse=granted, node_offset=attempt
            )
            token, left_s = reply.result or (False, 0)
            client.record(kind.log, claim.key, "acquire", (claim.request, attempt > 0), reply, token)
            if reply.outcome is Outcome.UNKNOWN:
                # The lock may have been granted. If the client waited for it, the node may release it at any time,
                # because the client is gone. Otherwise the lock expires.
                expires = claim.session_until or reply.call + claim.ttl_s
                self._add_possible_lease(claim, reply.call if claim.wait_s else expires)
            if token:
                claim.token = token
                self._add_lease(claim, claim.session_until or reply.call + left_s)
            if reply.outcome is Outcome.ANSWERED or client.stopped:
                return bool(token)
        return False

    def _body(self, claim: Claim) -> dict[str, Any]:
        kind = self._kind
        body = {"owner": claim.request, "request": claim.request, "wait": claim.wait_s}
        body |= {"client": claim.session} if claim.session else {"ttl": claim.ttl_s}
        body |= {"kind": "semaphore", "permits": kind.permits} if kind.permits > 1 else {}
        return body | {"delay": kind.delay_s or 0}

    def _renew(self, claim: Claim) -> bool:
        reply = self._with_token(claim, "renew")
        if reply.result:
            self._add_lease(claim, reply.call + reply.result)
        return bool(reply.result)

    def _renew_session(self, claim: Claim) -> bool:
        reply = self._client.request("POST", f"/v1/clients/{claim.session}:renew", parse=seconds_left)
        if reply.result:
            claim.session_until = max(claim.session_until, reply.call + reply.result)
            self._add_lease(claim, claim.session_until)
        return bool(reply.result)

    def _release(self, claim: Claim) -> None:
        """Send the release up to TRIES times, until there is an answer. Without an answer the lock expires."""
        for node_offset in range(TRIES):
            if self._with_token(claim, "release", node_offset).outcome is Outcome.ANSWERED or self._client.stopped:
                return

    def _with_token(self, claim: Claim, operation: str, node_offset: int = 0) -> Reply:
        body = {"token": claim.token}
        reply = self._client.request(
            "POST", f"{path(claim)}:{operation}", body, parse=seconds_left, node_offset=node_offset
        )
        argument = claim.request, claim.token
        self._client.record(self._kind.log, claim.key, operation, argument, reply, reply.result is not False)
        return reply

    def _close_session(self, claim: Claim) -> None:
        reply = self._client.request("DELETE", f"/v1/clients/{claim.session}", parse=seconds_left)
        self._client.record(self._kind.log, claim.key, "close", claim.request, reply, reply.result is not False)

    def _show(self) -> None:
        claim = self._claim()
        reply = self._client.request("GET", path(claim), parse=holders)
        self._client.record(self._kind.log, claim.key, "show", None, reply)

    def _use_old_token(self, claim: Claim) -> None:
        """Send a request with the token of a claim that was released or left to expire."""
        operation = self._client.random.choice(["fence", "renew", "release"])
        if operation == "fence":
            reply = self._client.request("GET", f"/v1/fence/chaos/{claim.key}?token={claim.token}", parse=is_valid)
            self._client.record(self._kind.log, claim.key, "fence", (claim.request, claim.token), reply)
        elif operation == "release":
            self._with_token(claim, "release")
        elif not claim.session:
            self._renew(claim)

    def _add_lease(self, claim: Claim, until: float) -> None:
        holder = claim.request, claim.token
        self._client.history.add_lease(self._kind.log, claim.key, holder, until, self._kind.delay_s)

    def _add_possible_lease(self, claim: Claim, until: float) -> None:
        holder = claim.request, None
        self._client.history.add_possible_lease(self._kind.log, claim.key, holder, until, self._kind.delay_s)


def path(claim: Claim) -> str:
    return f"/v1/locks/chaos/{claim.key}"


def granted(response: HttpResponse) -> tuple[int, float] | bool:
    """Return (token, seconds until the lease ends), or False if the lock is taken.

    Raises OutcomeUnknown if the claim's session has ended, or if the lock was granted and expired before the node could
    respond.
    """
    if response.ok:
        return response.body["token"], response.body["expires_in"] or 0.0
    if response.code == "stale_token":
        raise OutcomeUnknown
    return {"locked": False}[response.code]


def session(response: HttpResponse) -> tuple[int, float]:
    return {201: (response.body["client"], response.body["expires_in"])}[response.status]


def holders(response: HttpResponse) -> tuple[tuple[str, int], ...]:
    return tuple((holder["owner"], holder["token"]) for holder in response.body["holders"])


def is_valid(response: HttpResponse) -> bool:
    return not response.body["stale"]
