"""Commands for leases and for the sessions of clients."""

from __future__ import annotations

from peercron.core.commands.declaration import NAME, Command, command
from peercron.core.stored_format import since


@command("open_client", since=2, is_data=True, bounds={"label": NAME, "namespace": NAME})
class OpenClient(Command):
    """Open a client session. The result is the id of the session.

    When the session ends, the client loses its locks and its deliveries of queue items.
    """

    #: Human-readable name of the client.
    label: str
    ttl_ms: int
    #: The namespace of the run on a worker that opens the session. Empty for all other clients.
    namespace: str = since(4, default="")


@command("close_client", since=2, is_data=True)
class CloseClient(Command):
    """Close a client session, and release everything that it holds."""

    client: int


@command("expire_lease", since=2)
class ExpireLease(Command):
    """End a lease that was not renewed in time. The leader proposes this.

    This also ends the client session, lock grant, delivery or key to which the lease belongs.
    """

    lease: int
