"""Routes of client sessions. Locks and deliveries that a program takes in a session end with the session."""

from __future__ import annotations

from aiohttp import web

from peercron.core.commands.leases import OpenClient
from peercron.core.model.leases import LeaseKind
from peercron.formats.api import client_sessions as api
from peercron.formats.api.endpoint import NoFields, NoQuery
from peercron.formats.api.field_types import millis
from peercron.http_api.auth.lease_access import check_client_session
from peercron.http_api.auth.route_access import label_of_namespaces
from peercron.http_api.endpoints import Reply, serves
from peercron.http_api.interfaces import node_of
from peercron.http_api.requests import schedulers
from peercron.http_api.server.subrequests import HttpRequest
from peercron.http_api.writes.commit import commit, was_committed_before
from peercron.node.replication.commit import TIMEOUT_S


@serves(api.LIST)
async def list_clients(request: web.Request, _: NoQuery) -> api.ClientList:
    """List the open client sessions, and how many leases each one holds."""
    state = node_of(request).state
    held = state.client_leases
    return {
        "clients": [
            {"client": id_, "label": lease.name, "ttl_ms": lease.ttl_ms, "holds": len(held.get(id_, ()))}
            for id_, lease in state.leases.items()
            if lease.kind is LeaseKind.CLIENT
        ]
    }


@serves(api.OPEN)
async def open_client(request: web.Request, body: api.ClientBody) -> api.ClientOpened:
    """Open a client session. It ends if it is not renewed within `ttl`.

    `expires_in` is the lifetime in seconds. It is counted from the moment when the client sent the request.
    """
    ttl_ms, is_repeated = millis(body.ttl), await was_committed_before(request)
    client = int((await commit(request, OpenClient(body.label or "", ttl_ms, label_of_namespaces(request)))).value or 0)
    await check_client_session(request, client)  # a retry gets the first result for its key, whoever asked for that
    if is_repeated:  # an earlier try of this request opened the session; renew it so that its lifetime starts now
        ttl_ms = await node_of(request).renew(client, TIMEOUT_S)
    return {"client": client, "expires_in": ttl_ms / 1_000}


@serves(api.RENEW)
async def renew_client(request: web.Request, body: NoFields) -> Reply[api.ClientRenewed]:
    """Renew a client session. The new lifetime is counted from when the client sent the request.

    `leases` has the fencing tokens of the leases that end with the session. The list shows the state at the log
    index in the response's Peercron-Index header. Fails with `stale_token` if the session has ended.
    """
    await check_client_session(request, int(request.match_info["id"]))
    renewed = await schedulers.renew_session(HttpRequest(request), body)
    return Reply(renewed, headers={"Peercron-Index": str(node_of(request).state.index)})


@serves(api.CLOSE)
async def close_client(request: web.Request, query: NoQuery) -> api.ClientClosed:
    """Close a client session and release everything that it holds."""
    await check_client_session(request, int(request.match_info["id"]))
    return await schedulers.close_session(HttpRequest(request), query)
