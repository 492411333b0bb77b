"""A peer without a network: the test decides what the peer sends, and when."""

from __future__ import annotations

import asyncio
from typing import Any

from peercron.consensus.peer_connection import ConnectionOwner, PeerConnection
from peercron.formats.wire.frames import NONCE_BYTES, Channel, Claim, Credentials
from peercron.formats.wire.untyped_msgpack import pack, unpack


class ScriptedPeer(asyncio.Transport):
    """The peer at the other end of a connection. It is also the socket that the connection writes to.

    Args:
        owner: the transport of the member under test, or an object in its place.
        credentials: the identity and the key of the peer.
        connection: further arguments of the member's `PeerConnection`.
        extra: the values that `get_extra_info` returns.
    """

    def __init__(
        self,
        owner: ConnectionOwner,
        credentials: Credentials,
        *,
        extra: dict[str, Any] | None = None,
        **connection: Any,
    ) -> None:
        super().__init__(extra)
        self.connection = PeerConnection(owner, **{"dials": False, **connection})
        self._channel = Channel(credentials, bytes(NONCE_BYTES), dialer=not self.connection.dials)
        self._unread = b""
        self.buffered_bytes = 0
        self.is_closed = False
        self.connection.connection_made(self)

    # Methods that the connection calls.

    def write(self, data: Any) -> None:
        self._unread += bytes(data)

    def get_write_buffer_size(self) -> int:
        return self.buffered_bytes

    def is_closing(self) -> bool:
        return self.is_closed

    def abort(self) -> None:
        self.lose(None)

    # Methods and properties for the tests.

    @property
    def claim(self) -> Claim:
        """The identity that the member has shown."""
        return self._channel.claimed

    def lose(self, error: Exception | None) -> None:
        """End the connection. As with real sockets, the member is told in the next turn of the event loop."""
        if not self.is_closed:
            self.is_closed = True
            asyncio.get_running_loop().call_soon(self.connection.connection_lost, error)

    def greet(self) -> None:
        """Exchange the greetings."""
        self.connection.data_received(self._channel.greeting())
        self.messages()

    def prove(self, *messages: Any) -> None:
        """Prove that this peer has the secret. The messages arrive together with the proof."""
        self.greet()
        proof = self._channel.take()
        self.connection.data_received(proof + b"".join(self._channel.seal(pack(message)) for message in messages))

    def say(self, message: Any) -> None:
        self.connection.data_received(self._channel.seal(pack(message)))

    def messages(self) -> list[Any]:
        """Return the messages that have arrived here since the last call."""
        unread, self._unread = self._unread, b""
        return [unpack(payload) for payload in self._channel.receive(unread)]

    def unread_bytes(self) -> int:
        """Return how many bytes have arrived here since the last call of `messages`."""
        return len(self._unread)
