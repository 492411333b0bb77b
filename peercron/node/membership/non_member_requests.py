"""Sends the requests of a node that belongs to no cluster yet. Each request gets its own connection and one answer."""

from __future__ import annotations

import asyncio
import os
import ssl
from collections.abc import Mapping
from typing import Any, Final

from peercron.consensus.transport import DIAL_TIMEOUT_S, connect
from peercron.errors import PeerRejected
from peercron.formats.wire.frames import NONCE_BYTES, OTHER_SECRET, Channel, Credentials
from peercron.formats.wire.untyped_msgpack import pack, unpack
from peercron.system.net.address import split_address
from peercron.system.net.tls.certificates import NodeCertificates
from peercron.system.net.tls.handshake_errors import is_without_tls, tls_errors
from peercron.system.service_steps import advised, change_setting

READ_BYTES: Final = 65_536
#: The question whether a node belongs to a cluster.
LOOK: Final = {"type": "look"}


class ClusterWithoutTls(Exception):
    """A node with the secret has answered without TLS, and this node has TLS only by default."""


async def ask_as_new_node(
    address: str,
    own: Credentials,
    request: Mapping[str, Any],
    certificates: NodeCertificates | None,
    *,
    may_drop_tls: bool,
) -> Mapping[str, Any]:
    """Like `ask_member`. With `may_drop_tls`, this also raises ClusterWithoutTls."""
    try:
        return await ask_member(address, own, request, certificates)
    except ssl.SSLError as error:
        if not (may_drop_tls and is_without_tls(error)):
            raise
    # Anyone can answer without TLS. Only a node that proves the secret there can make this one drop it.
    await ask_member(address, own, LOOK, None)
    raise ClusterWithoutTls(address)


async def ask_member(
    address: str, own: Credentials, request: Mapping[str, Any], certificates: NodeCertificates | None
) -> Mapping[str, Any]:
    """Send a request to the node at an address, and return its answer.

    Raises:
        PeerRejected: the other node has a different secret, or is not a peercron node.
        OSError, TimeoutError: there is no answer.
    """
    tls = certificates.current.peer_client if certificates else None
    with tls_errors():
        reader = asyncio.StreamReader()
        transport, protocol = await connect(
            lambda: asyncio.StreamReaderProtocol(reader), *split_address(address), tls, DIAL_TIMEOUT_S
        )
        writer = asyncio.StreamWriter(transport, protocol, reader, asyncio.get_running_loop())
    try:
        channel = Channel(own, os.urandom(NONCE_BYTES), dialer=True)
        answer = await _exchange(channel, request, reader, writer, uses_tls=tls is not None)
    finally:
        writer.transport.abort()
    if not isinstance(answer, dict):
        raise PeerRejected("the answer cannot be read")
    return answer


async def _exchange(
    channel: Channel,
    request: Mapping[str, Any],
    reader: asyncio.StreamReader,
    writer: asyncio.StreamWriter,
    *,
    uses_tls: bool,
) -> Any:
    writer.write(channel.greeting())
    payloads: list[bytes] = []
    asked = False
    while not payloads:
        data = await read(reader)
        if not data and channel.claimed.member and channel.peer is None:
            # The member closed the connection before it proved that it knows the secret. So it has probably rejected
            # this node's proof.
            raise PeerRejected(f"{channel.claimed.member} {OTHER_SECRET}")
        if not data:
            reason = "the member closed the connection"
            if not (channel.claimed.member or uses_tls):
                advice = "if it uses TLS, give --tls auto or --tls-cert"
                reason = advised(f"{reason}; {advice}", change_setting("--tls", "auto"))
            raise OSError(reason)
        payloads = channel.receive(data)
        writer.write(channel.take())
        if channel.peer is not None and not asked:
            asked = True
            writer.write(channel.seal(pack(request)))
    return unpack(payloads[0])


async def read(reader: asyncio.StreamReader) -> bytes:
    """Return the next bytes, or b"" if the connection is closed or broken."""
    try:
        return await reader.read(READ_BYTES)
    except ConnectionError:
        return b""
