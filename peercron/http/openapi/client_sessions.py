"""Client sessions of programs. When a session ends, the locks and queue deliveries that it holds end too."""

from __future__ import annotations

from typing import Final

from peercron.api.field_types import Count, ExpiresIn, JsonObject, LeaseDuration, Number
from peercron.http.openapi.operation import Operation, optional
from peercron.http.openapi.parameters import text


class ClientBody(JsonObject):
    """A new client session.

    label: a human-readable name
    ttl: lifetime without a renewal
    """

    label: str | None = None
    ttl: LeaseDuration | None = "30s"


class ClientOpened(JsonObject):
    """A client session.

    expires_in: seconds until the session expires, counted from when the request was sent
    """

    client: Number
    expires_in: ExpiresIn


class ClientRenewed(JsonObject):
    """A client session.

    expires_in: seconds until the session expires, counted from when the request was sent
    leases: fencing tokens of the leases that end with the session, as far as the answering node knows
    """

    client: Number
    expires_in: ExpiresIn
    leases: list[Number]


class ClientClosed(JsonObject):
    """The client session that was closed."""

    closed: Number


class Client(JsonObject):
    """An open client session.

    holds: number of leases that end with the session
    """

    client: Number
    label: str
    ttl_ms: Count
    holds: Count


class ClientList(JsonObject):
    """Open client sessions."""

    clients: list[Client]


_ID: Final = {"id": text("id of a client session")}
OPERATIONS: Final = {
    "GET /v1/clients": Operation("listClients", {200: ClientList}),
    "POST /v1/clients": Operation("openClient", {201: ClientOpened}, body=optional(ClientBody)),
    "POST /v1/clients/{id}:renew": Operation("renewClient", {200: ClientRenewed}, parameters=_ID),
    "DELETE /v1/clients/{id}": Operation("closeClient", {200: ClientClosed}, parameters=_ID),
}
