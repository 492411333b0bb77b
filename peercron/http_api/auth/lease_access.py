"""Keeps a confined caller to its own client sessions, locks and deliveries, which requests name only by a number.

A team gets the same refusal for a foreign lease as for one that has ended or never was.
"""

from __future__ import annotations

from aiohttp import web

from peercron.core.cluster_state import ClusterState
from peercron.core.model.leases import LeaseKind
from peercron.core.reasons import coded, words
from peercron.errors import Refused
from peercron.http_api.auth.caller_limits import CALLER_LIMITS, beyond_limits
from peercron.http_api.auth.rights import REQUIRED_SCOPE, rights_of
from peercron.http_api.auth.route_access import is_of_team, label_of_namespaces
from peercron.http_api.interfaces import node_of
from peercron.http_api.parsing.request_parameters import path_key
from peercron.http_api.writes.commit import earlier_result
from peercron.node.replication.commit import TIMEOUT_S


async def check_lease(request: web.Request, token: int, reason: str) -> None:
    """Raise Refused if a team sends a fencing token that does not belong to the lock or the queue in the path.

    `reason` is the code of the refusal's reason.
    """
    state, key = await state_with_token(request, token), path_key(request)
    delivery = state.deliveries.get(token)
    is_own = token in state.lock_grants.get(key, ()) or (delivery is not None and delivery.queue == key)
    if is_of_team(request) and not is_own:
        await _refuse_unless_retried(request, token, reason)


async def check_client_session(request: web.Request, client: int) -> None:
    """Raise Refused if a confined caller names a session that was not opened for its namespaces. 0: no session."""
    if not client:
        return
    state = await state_with_token(request, client)
    if is_of_team(request):
        if not is_own_session(request, client):
            await _refuse_unless_retried(request, client, "client_session_ended")
    elif CALLER_LIMITS in request and client in state.leases and not is_own_session(request, client):
        raise beyond_limits(request[CALLER_LIMITS], "open a client session with this credential")


def is_own_session(request: web.Request, client: int) -> bool:
    """Return whether this is an open session that a confined sender may use. A run cannot use that of a scheduler."""
    state, sender = node_of(request).state, request.get(CALLER_LIMITS)
    if (lease := state.leases.get(client)) is None or lease.kind is not LeaseKind.CLIENT:
        return False
    namespace = state.schedulers.get(client, lease.namespace) if sender is None or sender.group else lease.namespace
    return namespace == label_of_namespaces(request) or rights_of(request).has(request[REQUIRED_SCOPE], namespace)


async def state_with_token(request: web.Request, token: int) -> ClusterState:
    """Return the state. For a confined sender, first catch up with the leader if the token is newer than the state."""
    node = node_of(request)
    if token > node.state.index and not rights_of(request).has(request[REQUIRED_SCOPE]):
        await node.read_barrier(TIMEOUT_S)
        if token > node.state.index and not is_of_team(request):
            raise Refused("stale_token", f"the cluster has not issued token {token}")
    return node.state


async def _refuse_unless_retried(request: web.Request, token: int, reason: str) -> None:
    """Raise Refused, unless an earlier try of this request has succeeded, and may have ended the lease."""
    if await earlier_result(request) is None:
        raise Refused("stale_token", words(coded(reason, token)))
