"""Opens the frame connection of a client (the WebSocket for its writes), and counts the requests on it."""

from __future__ import annotations

from peercron.client import Client
from peercron.client.frame_connections import FrameConnection
from tests.http_api.conftest import Site


async def frames_to(client: Client, site: Site) -> FrameConnection:
    """Write twice, so that the client opens a frame connection to the node. Return the connection."""
    connections = client._connection._frames
    for _ in range(2):
        await client.state.put("first", 1)
    await connections._opening[site.url]
    return connections._open[site.url]


def requests_of(connection: FrameConnection) -> int:
    """Return how many requests the connection has sent. Each call of this function uses up a request id, so the next
    result is higher by one.
    """
    return next(connection._ids) - 1
