"""Client sessions of programs. When a session ends, the locks and queue deliveries that it holds end too."""

from typing import Final, TypedDict

from peercron.core.model.tokens import Scope
from peercron.formats.api.endpoint import Access, Endpoint, NoFields, NoQuery, Reads
from peercron.formats.api.field_types import Count, ExpiresIn, JsonObject, LeaseDuration, Number
from peercron.formats.api.parameters import text

TAG: Final = "clients"


class ClientBody(JsonObject):
    """A new client session.

    label: a human-readable name
    ttl: lifetime without a renewal
    """

    label: str | None = None
    ttl: LeaseDuration | None = "30s"


class ClientOpened(TypedDict):
    """A client session.

    expires_in: seconds until the session expires, counted from when the request was sent
    """

    client: Number
    expires_in: ExpiresIn


class ClientRenewed(TypedDict):
    """A client session.

    expires_in: seconds until the session expires, counted from when the request was sent
    leases: fencing tokens of the leases that end with the session, as far as the answering node knows
    """

    client: Number
    expires_in: ExpiresIn
    leases: list[Number]


class ClientClosed(TypedDict):
    """The client session that was closed."""

    closed: Number


class Client(TypedDict):
    """An open client session.

    holds: number of leases that end with the session
    """

    client: Number
    label: str
    ttl_ms: Count
    holds: Count


class ClientList(TypedDict):
    """Open client sessions."""

    clients: list[Client]


_CLIENT = r"/v1/clients/{id:\d{1,15}}"
_ID: Final = {"id": text("id of a client session")}
LIST: Final = Endpoint[NoQuery, ClientList](
    "listClients", "GET", "/v1/clients", Scope.READ, Access.CLUSTER, reads=Reads.BLOCKING
)
OPEN: Final = Endpoint[ClientBody, ClientOpened](
    "openClient", "POST", "/v1/clients", Scope.DATA, Access.BODY, status=201
)
RENEW: Final = Endpoint[NoFields, ClientRenewed](
    "renewClient", "POST", f"{_CLIENT}:renew", Scope.DATA, Access.ID, path_parameters=_ID
)
CLOSE: Final = Endpoint[NoQuery, ClientClosed](
    "closeClient", "DELETE", _CLIENT, Scope.DATA, Access.ID, path_parameters=_ID
)
