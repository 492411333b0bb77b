"""Peer connection: one TCP connection to a peer, from the handshake to the end."""

from __future__ import annotations

import asyncio
import os
import socket
import ssl
from collections.abc import Mapping
from typing import Any, Final, Protocol

from peercron.errors import PeerRejected
from peercron.formats.wire.frames import NONCE_BYTES, Channel, Claim, Credentials
from peercron.formats.wire.untyped_msgpack import pack, unpack
from peercron.system.net.local_users import Sender, sender_of
from peercron.system.net.tls.certificate_hosts import is_valid_for
from peercron.system.net.tls.handshake_errors import is_closed_here, tls_failure
from peercron.system.service_steps import advised, change_setting

#: Time limit for a peer to prove that it has the cluster's secret, and for a rejected peer to close the connection.
HANDSHAKE_TIMEOUT_S: Final = 2.0
#: A connection is closed if the member at its other end has sent nothing for this long.
SILENCE_S: Final = 5.0
#: Maximum duration of a guest's connection. A guest is a node that belongs to no cluster yet.
GUEST_S: Final = 30.0
#: Maximum number of bytes that wait to be sent to one peer. If there are more, this member closes the connection.
#: After a reconnect, the peer catches up.
WRITE_BUFFER_BYTES_MAX: Final = 32 << 20


class ConnectionOwner(Protocol):
    """The interface that a connection needs from the transport."""

    credentials: Credentials
    senders: frozenset[Sender] | None

    def opened(self, connection: PeerConnection) -> bool:
        """Register a new connection. Returns False if the transport is closing."""

    def proven(self, connection: PeerConnection, claim: Claim) -> None:
        """Use or reject a connection whose peer has proven that it has the cluster's secret."""

    def message(self, connection: PeerConnection, message: Any) -> None: ...
    def lost(self, connection: PeerConnection) -> None: ...
    def log_refusal(self, origin: str, reason: str) -> None: ...


class PeerConnection(asyncio.Protocol):
    """One connection.

    Args:
        owner: the transport.
        dials: whether this member makes the connection.
        expect: the member id that the peer must have, or None to accept any member.
        discovers: whether this member dials an address without knowing which member listens there. If the two members
            are already connected, the transport closes the new connection.
    """

    def __init__(
        self, owner: ConnectionOwner, *, dials: bool, expect: str | None = None, discovers: bool = False
    ) -> None:
        self._owner, self.dials, self.discovers = owner, dials, discovers
        self._channel = Channel(owner.credentials, os.urandom(NONCE_BYTES), dialer=dials, expect=expect)
        self._loop = asyncio.get_running_loop()
        #: Done when the connection has ended. The result says whether the peer had proven that it has the cluster's
        #: secret.
        self.closed: asyncio.Future[bool] = self._loop.create_future()
        self._socket: asyncio.Transport | None = None
        self._received_s = self._since_s = self._loop.time()
        #: The peer's member id, once it has proven that it has the cluster's secret.
        self.peer: str | None = None
        #: True: this member has rejected the peer, and ignores its further messages. The connection ends soon.
        self.rejected = False
        #: True: the peer has rejected this member.
        self.rejected_by_peer = False

    @property
    def claim(self) -> Claim:
        return self._channel.claimed

    @property
    def is_guest(self) -> bool:
        """True: the peer has the cluster's secret, and belongs to no cluster yet."""
        return self.peer is not None and not self.claim.cluster

    def is_valid_for(self, host: str) -> bool:
        """Return whether the peer's certificate is valid for the address `host`.

        Always True without TLS. Also always True if this member made the connection, because OpenSSL has checked the
        certificate against the address that was dialed.
        """
        certificate = self._socket.get_extra_info("peercert") if self._socket is not None else None
        return self.dials or certificate is None or is_valid_for(certificate, host)

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        assert isinstance(transport, asyncio.Transport)
        self._socket = transport
        raw = transport.get_extra_info("socket")
        if raw is not None and raw.family in {socket.AF_INET, socket.AF_INET6}:
            raw.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if not self._owner.opened(self):
            transport.abort()
            return
        transport.write(self._channel.greeting())

    def data_received(self, data: bytes) -> None:
        self._received_s = self._loop.time()
        try:
            payloads = self._channel.receive(data)
            self._write(self._channel.take())
            if self.peer is None and self._channel.peer is not None:
                self._check_user()
                self.peer = self._channel.peer
                self._owner.proven(self, self.claim)
            for payload in payloads:
                if not self.rejected:
                    self._owner.message(self, unpack(payload))
        except Exception as error:  # noqa: BLE001 - no message of a peer may stop the event loop
            self._write(self._channel.take())  # send the rest of the handshake, so that the peer sees the error too
            self._refuse(error)

    def connection_lost(self, exc: Exception | None) -> None:
        if self.peer is None and isinstance(exc, ssl.SSLError) and not is_closed_here(exc):
            # In TLS 1.3, the handshake of the client ends before the server has checked the client's certificate. So
            # the client learns only here that the server has refused the certificate.
            self._owner.log_refusal(self._origin(), tls_failure(exc))
        self._owner.lost(self)
        if not self.closed.done():
            self.closed.set_result(self.peer is not None)

    def send(self, payload: bytes) -> None:
        self._write(self._channel.seal(payload))

    def reject(self, message: Mapping[str, Any]) -> None:
        """Send a last message, and ignore everything that the peer sends afterwards.

        Closing is left to the peer. If this member closed at once, the message could get lost: closing a socket with
        unread bytes resets the connection.
        """
        if not self.rejected:
            self.rejected = True
            self._since_s = self._loop.time()
            self.send(pack(message))

    def check(self, now_s: float) -> None:
        """Close the connection if a time limit has passed. Otherwise send a keep-alive if the peer is a member."""
        limit_s = GUEST_S if self.is_guest and not self.rejected else HANDSHAKE_TIMEOUT_S
        if self.peer is None or self.rejected or self.is_guest:
            if now_s - self._since_s > limit_s:
                self.close()
        elif now_s - self._received_s > SILENCE_S:
            self.close()
        else:
            self.send(b"")

    def close(self) -> None:
        if self._socket is not None:
            self._socket.abort()

    def _check_user(self) -> None:
        if self._owner.senders is not None and sender_of(self._socket) not in self._owner.senders:
            reason = "it runs as another user or on another host; give all nodes the same --secret-file to allow that"
            raise PeerRejected(advised(reason, change_setting("--secret-file")))

    def _write(self, data: bytes) -> None:
        if not data or self._socket is None or self._socket.is_closing():
            return
        self._socket.write(data)
        if self._socket.get_write_buffer_size() > WRITE_BUFFER_BYTES_MAX:
            self._refuse(PeerRejected("send buffer full: the peer reads too slowly; reconnecting"))

    def _refuse(self, error: Exception) -> None:
        self._owner.log_refusal(self._origin(), advised(str(error) or type(error).__name__, error))
        self.close()

    def _origin(self) -> str:
        address = self._socket.get_extra_info("peername") if self._socket else None
        return self.peer or (str(address[0]) if address else "?")
