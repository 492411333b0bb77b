"""The interface of a worker's connections to voters. `websockets.py` has the real ones."""

from __future__ import annotations

from typing import Protocol


class ConnectFailed(Exception):
    """No connection was made. `needs_operator`: a wrong token or certificate is the cause, which time does not cure."""

    def __init__(self, reason: str, *, needs_operator: bool = False) -> None:
        super().__init__(reason)
        self.needs_operator = needs_operator


class Connection(Protocol):
    """Carries whole messages, in order. No method raises because of the network."""

    def send(self, message: bytes) -> None:
        """Send a message soon. Does nothing if the connection is closed."""

    async def receive(self) -> bytes | None:
        """Return the next message, or None when the connection is closed."""

    def close(self) -> None:
        """Close the connection without waiting for the voter."""


class Connector(Protocol):
    async def connect(self, url: str) -> Connection:
        """Connect to the voter with this base URL. Raises ConnectFailed. The caller limits the time."""

    async def close(self) -> None:
        """Wait until the closed connections are released."""
