"""Routes of client sessions. Locks and deliveries that a program takes in a session end with the session."""

from __future__ import annotations

from typing import Any

from aiohttp import web

from peercron.core.commands import CloseClient, OpenClient
from peercron.core.model.leases import LeaseKind
from peercron.core.model.tokens import Scope
from peercron.errors import Refused
from peercron.http.body_fields import read_fields
from peercron.http.commit import commit, was_committed_before
from peercron.http.interfaces import node_of
from peercron.http.request_parameters import BLOCKING_PARAMETERS, Route
from peercron.http.response import blocking_response, json_response
from peercron.node.commit import TIMEOUT_S

TTL_MS = 30_000


async def list_clients(request: web.Request) -> web.Response:
    """List the open client sessions, and how many leases each one holds."""
    node = node_of(request)

    def view() -> dict[str, Any]:
        held = node.state.client_leases
        return {
            "clients": [
                {"client": id_, "label": lease.name, "ttl_ms": lease.ttl_ms, "holds": len(held.get(id_, ()))}
                for id_, lease in node.state.leases.items()
                if lease.kind is LeaseKind.CLIENT
            ]
        }

    return await blocking_response(request, view)


async def open_client(request: web.Request) -> web.Response:
    """Open a client session. It ends if it is not renewed within `ttl`.

    `expires_in` is the lifetime in seconds. It is counted from the moment when the client sent the request.
    """
    fields = await read_fields(request, "label", "ttl")
    label, ttl_ms = fields.text("label", ""), fields.duration_ms("ttl", TTL_MS)
    fields.check()
    is_repeated = await was_committed_before(request)
    done = await commit(request, OpenClient(label, ttl_ms))
    if is_repeated:  # an earlier try of this request opened the session; renew it so that its lifetime starts now
        ttl_ms = await node_of(request).renew(int(done.value or 0), TIMEOUT_S)
    return json_response({"client": done.value, "expires_in": ttl_ms / 1_000}, status=201)


async def renew_client(request: web.Request) -> web.Response:
    """Renew a client session. The new lifetime is counted from when the client sent the request.

    `leases` has the fencing tokens of the leases that end with the session. The list shows the state at the log
    index in the response's Peercron-Index header. Fails with `stale_token` if the session has ended.
    """
    await read_fields(request)
    client, node = int(request.match_info["id"]), node_of(request)
    lease = node.state.leases.get(client)
    if lease is not None and lease.kind is not LeaseKind.CLIENT:
        raise Refused("stale_token", f"client session {client} has ended")
    left_ms = await node.renew(client, TIMEOUT_S)
    leases = list(node.state.client_leases.get(client, ()))
    body = {"client": client, "expires_in": left_ms / 1_000, "leases": leases}
    return json_response(body, headers={"Peercron-Index": str(node.state.index)})


async def close_client(request: web.Request) -> web.Response:
    """Close a client session and release everything that it holds."""
    client = int(request.match_info["id"])
    await commit(request, CloseClient(client))
    return json_response({"closed": client})


ROUTES = (
    Route("GET", "/v1/clients", list_clients, Scope.READ, BLOCKING_PARAMETERS),
    Route("POST", "/v1/clients", open_client, Scope.DATA),
    Route("POST", r"/v1/clients/{id:\d{1,15}}:renew", renew_client, Scope.DATA),
    Route("DELETE", r"/v1/clients/{id:\d{1,15}}", close_client, Scope.DATA),
)
