"""Routes of locks: list, read, acquire, renew, release, and check whether a fencing token is stale."""

from __future__ import annotations

import secrets
from itertools import islice

from aiohttp import web

from peercron.access.sight import sight_of
from peercron.core.cluster_state import ClusterState
from peercron.core.commands.locks import AcquireLock, ReleaseLock
from peercron.core.model.leases import LeaseKind
from peercron.core.model.locks import Claim, Grant, LockKind, Waiter
from peercron.core.queries.nodes.member_names_and_sessions import name_of
from peercron.core.row_copies import replace
from peercron.errors import Refused
from peercron.formats.api import locks as api
from peercron.formats.api.endpoint import NoQuery
from peercron.formats.api.field_types import millis
from peercron.http_api.auth.auth import authenticate_attempt, caller_of
from peercron.http_api.auth.disconnects import watch_caller
from peercron.http_api.auth.lease_access import check_client_session, check_lease
from peercron.http_api.auth.route_access import is_of_team
from peercron.http_api.auth.visible_node import check_readable, visible_node
from peercron.http_api.endpoints import Reply, serves
from peercron.http_api.interfaces import LOCK_WAITERS, node_of
from peercron.http_api.parsing.request_parameters import (
    check_names,
    fresh_state,
    own_key,
    path_key,
)
from peercron.http_api.requests.idempotency import idempotency_key
from peercron.http_api.requests.parameters import WAIT_MS_MAX
from peercron.http_api.server.subrequests import InnerRequest
from peercron.http_api.writes.commit import once_of
from peercron.node.coordination.disconnects import IsAbandoned
from peercron.node.coordination.lock_waiters import LockRequest
from peercron.node.port import NodePort
from peercron.node.replication.commit import TIMEOUT_S, propose
from peercron.system.cooperative_iteration import list_cooperatively
from peercron.views import json_rows
from peercron.views.pagination import page_of_names
from peercron.views.runs.waiting_runs import visible_claim


@serves(api.LIST)
async def list_locks(request: web.Request, query: api.LocksQuery) -> api.LockList:
    """List the locks that are held or waited for, in order of name. ?namespace= selects one namespace.

    If there are more locks than `limit`, the response has `next`. Give it as `after` to get the next page.
    """
    state, namespace = visible_node(request).state, query.namespace
    check_readable(request, query.namespace)
    keys = [key for key in state.locks if namespace is None or key.startswith(f"{namespace}/")]
    names, more = page_of_names(keys, query.after, query.limit)
    page: api.LockList = {"locks": await list_cooperatively(lock_view(state, key) for key in names), "total": len(keys)}
    if more:
        page["next"] = more["next"]
    return page


@serves(api.GET)
async def get_lock(request: web.Request, _: NoQuery) -> api.LockView:
    """Read a lock: its holders, and its waiters in the order of their requests. A lock that was never used is free."""
    return lock_view((visible_node if is_of_team(request) else node_of)(request).state, path_key(request))


def lock_view(state: ClusterState, key: str) -> api.LockView:
    """Return the JSON of a lock."""
    namespace, _, name = key.partition("/")
    lock, grants, waiters = state.locks.get(key), state.lock_grants.get(key, {}), state.lock_waiters.get(key, {})
    line = list(islice(waiters.values(), api.WAITERS_LISTED))
    if not sight_of(state).is_whole:
        grants = {token: replace(each, claim=visible_claim(state, key, each.claim)) for token, each in grants.items()}
        line = [replace(each, claim=visible_claim(state, key, each.claim)) for each in line]
    return {
        "namespace": namespace,
        "name": name,
        "kind": lock.kind.value if lock else None,
        "permits": lock.permits if lock else None,
        "holders": [_holder_view(token, grant) for token, grant in grants.items() if not grant.free_ms],
        "lost": [
            {**_holder_view(token, grant), "free_at": json_rows.instant(grant.free_ms)}
            for token, grant in grants.items()
            if grant.free_ms
        ],
        "waiting": len(waiters),
        "line": [_waiter_view(state, waiter) for waiter in line],
    }


def _holder_view(token: int, grant: Grant) -> api.Holder:
    return {"token": token, "since": json_rows.instant(grant.granted_ms), **_claim_view(grant.claim)}


def _waiter_view(state: ClusterState, waiter: Waiter) -> api.Waiter:
    node = name_of(state, waiter.member)
    return {"since": json_rows.instant(waiter.since_ms), "node": node, **_claim_view(waiter.claim)}


def _claim_view(claim: Claim) -> api.ClaimView:
    return {
        "owner": claim.owner,
        "shared": claim.shared,
        "ttl_ms": claim.ttl_ms or None,
        "client": claim.client or None,
        "run": claim.run_id or None,
    }


@serves(api.ACQUIRE)
async def acquire(request: web.Request, body: api.AcquireBody) -> Reply[api.Granted]:
    """Acquire a lock. With `wait`, wait for the lock at most that long. Waiters get it in the order of their requests.

    The response has the fencing token and `expires_in`: the lifetime in seconds, counted from when the request was
    SENT. Track the lifetime with a monotonic clock, and stop working when it is over. You then stop before another
    client can hold the lock. If `expires_in` is null, the lock ends with its client session or its run.

    A client can retry at any node if it sends the same id in the field `request` (or the same Idempotency-Key). It then
    gets the same grant while that lasts, or keeps its place in the queue. After the grant has ended, it acquires anew.

    If `run` and `attempt` are given, the lock ends with that attempt. The client must then send the attempt's
    PEERCRON_TOKEN.

    Errors: locked (not free within `wait`), deadlock, conflict (the lock is in use as another kind), limit,
    stale_session (the place in the queue was lost; try again). After unknown_outcome the lock may be held: send the
    same `request` again to find out.
    """
    await check_client_session(request, body.client)
    with watch_caller(request) as is_abandoned:
        wanted = _lock_request(request, body, is_abandoned)
        held = await request.app[LOCK_WAITERS].acquire(wanted)
    expires_in = held.left_ms / 1_000 if held.left_ms else None
    granted: api.Granted = {"lock": wanted.key, "token": held.token, "expires_in": expires_in}
    return Reply(granted, headers={"Peercron-Index": str(held.token)})


def _lock_request(request: web.Request, body: api.AcquireBody, is_abandoned: IsAbandoned) -> LockRequest:
    default_kind = LockKind.RW if body.shared else LockKind.SEMAPHORE if body.permits > 1 else LockKind.MUTEX
    kind, wait_ms = LockKind(body.kind or default_kind), min(WAIT_MS_MAX, millis(body.wait))
    chosen_name = body.request or idempotency_key(request.headers)
    claim = Claim(
        owner=body.owner,
        ttl_ms=millis(body.ttl, 0 if body.client or body.run else api.TTL_MS),
        request=chosen_name or secrets.token_hex(8),
        shared=body.shared,
        delay_ms=millis(body.delay),
        client=body.client,
        run_id=body.run or "",
        attempt=body.attempt,
    )
    if claim.run_id:
        claim = replace(claim, run_id=authenticate_attempt(request, claim.run_id, claim.attempt))
    namespace, name = request.match_info["namespace"], request.match_info["name"]
    command = AcquireLock(namespace, name, claim, wait_ms > 0, kind, body.permits)
    return LockRequest(
        command,
        wait_ms / 1_000,
        is_repeatable=bool(chosen_name),
        is_abandoned=is_abandoned,
        by=caller_of(request),
    )


@serves(api.RENEW)
async def renew(request: web.Request, body: api.TokenBody) -> api.Granted:
    """Renew a lock. The new lifetime is counted from when the client sent the request.

    Fails with `stale_token` if the lock was lost.
    """
    token = body.token
    await check_lease(request, token, "lease_ended")
    node, key = node_of(request), path_key(request)
    lease, grant = node.state.leases.get(token), node.state.lock_grants.get(key, {}).get(token)
    if lease is not None and (lease.kind is not LeaseKind.LOCK or f"{lease.namespace}/{lease.name}" != key):
        raise Refused("stale_token", f"token {token} does not belong to lock {key}")
    if lease is None and grant is not None and not grant.free_ms:
        # There is no lease to renew: the lock is held until the attempt that took it ends.
        return {"lock": key, "token": token, "expires_in": None}
    left_ms = await node.renew(token, TIMEOUT_S)
    return {"lock": key, "token": token, "expires_in": left_ms / 1_000}


@serves(api.RELEASE)
async def release(request: web.Request, body: api.TokenBody) -> Reply[api.Released]:
    """Release a lock; the next waiter gets it.

    Fails with `stale_token`, and changes nothing, if the token does not hold the lock.
    """
    token, node = body.token, node_of(request)
    command, once = (
        ReleaseLock(request.match_info["namespace"], request.match_info["name"], token),
        await once_of(request),
    )
    if isinstance(request, InnerRequest) and request.on_accepted is not None and is_accepted(node, command):
        request.on_accepted()
    done = await propose(node, command, once, caller_of(request))
    return Reply({"lock": path_key(request), "released": token}, headers={"Peercron-Index": str(done.index)})


def is_accepted(node: NodePort, command: ReleaseLock) -> bool:
    """Return whether this release is sure to succeed, unless the leader changes.

    If so, the client need not wait for the commit, because its next commands will be applied after the release. The
    result is always False on a follower, because only the leader decides the order of commands.
    """
    grant = node.state.lock_grants.get(f"{command.namespace}/{command.name}", {}).get(command.token)
    return grant is not None and not grant.free_ms and node.leader() == node.name


@serves(api.FENCE)
async def fence(request: web.Request, query: api.FenceQuery) -> api.Fence:
    """Check whether ?token= is stale, which means that it does not hold the lock now.

    A service can call this before it accepts a write from a lock holder. `current` is the newest token that holds the
    lock, or null. A service that remembers the largest token it has seen and rejects smaller ones does not need this
    call.
    """
    key = own_key(request, request.match_info["name"])
    namespace, _, name = key.partition("/")
    check_names({"namespace": namespace, "name": name})
    state = await fresh_state(request)
    held = [token for token, grant in state.lock_grants.get(key, {}).items() if not grant.free_ms]
    found: api.Fence = {"lock": key, "current": max(held, default=None)}
    return found if query.token is None else {**found, "token": query.token, "stale": query.token not in held}
