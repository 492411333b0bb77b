"""Commands for leases and for the sessions of clients."""

from __future__ import annotations

from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class OpenClient:
    """Open a client session. The result is the id of the session.

    When the session ends, the client loses its locks and its deliveries of queue items.
    """

    #: Human-readable name of the client.
    label: str
    ttl_ms: int


@dataclass(frozen=True, slots=True)
class CloseClient:
    """Close a client session, and release everything that it holds."""

    client: int


@dataclass(frozen=True, slots=True)
class ExpireLease:
    """End a lease that was not renewed in time. The leader proposes this.

    This also ends the client session, lock grant, delivery or key to which the lease belongs.
    """

    lease: int
