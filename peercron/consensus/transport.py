"""Transport: one authenticated TCP connection to each peer, re-established whenever it breaks.

If two members have dialed each other, they keep the connection that was made by the member with the larger id. Each
member sends an empty frame once a second, to show that it is alive. A member that has received nothing for some seconds
closes the connection.
"""

from __future__ import annotations

import asyncio
import logging
import random
import ssl
from collections.abc import Callable, Collection, Iterable, Mapping
from contextlib import suppress
from dataclasses import replace
from typing import Any, Final, Protocol, TypeVar

from peercron.consensus.dialer import Address, Dialer
from peercron.consensus.messages import ProtocolError
from peercron.consensus.peer_connection import PeerConnection
from peercron.errors import PeerRejected
from peercron.formats.service_steps import received, step_views
from peercron.formats.wire.frames import Claim, Credentials
from peercron.formats.wire.untyped_msgpack import pack
from peercron.system import periodic
from peercron.system.background_tasks import start_task
from peercron.system.net.acceptor import Acceptor
from peercron.system.net.address import join_address, split_address
from peercron.system.net.host_addresses import look_up
from peercron.system.net.local_users import Sender
from peercron.system.net.tls.certificates import NodeCertificates
from peercron.system.net.tls.handshake_errors import tls_errors, tls_failure

log = logging.getLogger(__name__)

#: Time limit for connecting to one IP address, including the TLS handshake.
DIAL_TIMEOUT_S: Final = 1.0
#: Interval of the empty frames that show that a member is alive.
KEEP_ALIVE_S: Final = 1.0
#: Maximum number of connections whose peer has not proven that it has the cluster's secret.
UNPROVEN_MAX: Final = 64
#: Maximum number of guests: nodes that belong to no cluster yet.
GUESTS_MAX: Final = 8
#: Rejection code: another process seems to use a copy of the peer's data directory.
COPIED: Final = "copied"


class Listener(Protocol):
    """Gets the messages of the peers, and learns which peers are connected."""

    def peer_connected(self, peer: str) -> None: ...
    def peer_disconnected(self, peer: str) -> None: ...
    def peer_message(self, peer: str, message: Any) -> None:
        """Handle a message. If this raises an error, the connection is closed."""


class PeerAdmission(Protocol):
    """Accepts or rejects peers that have the cluster's secret. It is also told when a peer rejects this member."""

    def rejection(self, claim: Claim) -> tuple[str, str] | None:
        """Return why a peer must be rejected, as (code, detail), or None if the peer is accepted."""

    def refused(self, peer: str, code: str, detail: str) -> None:
        """Handle a rejection of this member by a peer."""

    def session_of_copy(self, claim: Claim) -> int:
        """Check whether a second process seems to use a copy of the peer's data directory.

        Returns the number of the session that the second process has opened, or 0 if there seems to be no such process.
        """

    def session_reported(self, session: int) -> None:
        """Handle a peer's report that another process seems to have opened a session under this member's id."""

    async def answer_guest(self, request: Any) -> Mapping[str, Any]:
        """Answer the question of a node that belongs to no cluster yet."""


class Transport:
    """The connections of one member.

    Args:
        credentials: what this member uses to identify and authenticate itself in the handshake.
        peers: member id -> (host, port). `set_peers` changes them.
        listener: gets the messages.
        admission: decides which members are accepted. None: every member that has the cluster's secret is accepted, and
            every node that belongs to no cluster yet is rejected.
        rng: random generator for the pauses between two attempts to connect.
        certificates: for TLS between members; None: no TLS.
        senders: the only ones who may be peers, if there is no secret. None: the secret decides.
    """

    def __init__(
        self,
        credentials: Credentials,
        peers: Mapping[str, Address],
        listener: Listener,
        *,
        admission: PeerAdmission | None = None,
        rng: random.Random | None = None,
        certificates: NodeCertificates | None = None,
        senders: frozenset[Sender] | None = None,
    ) -> None:
        self.credentials, self.senders = credentials, senders
        self._peers, self._listener, self._admission = dict(peers), listener, admission
        self._certificates = certificates
        self._hints: tuple[Address, ...] = ()
        self._connections: dict[str, PeerConnection] = {}
        #: Connections whose peer was rejected, or has not yet proven that it has the cluster's secret. Oldest first.
        self._unproven: dict[PeerConnection, None] = {}
        #: Guest -> the task that answers its question; None: no question is open. Oldest first.
        self._guests: dict[PeerConnection, asyncio.Task[None] | None] = {}
        self._dialer = Dialer(self, rng or random.Random())
        self._keep_alive: asyncio.Task[None] | None = None
        self._acceptor = Acceptor(
            lambda: PeerConnection(self, dials=False),
            tls=lambda _: certificates.current.peer_server if certificates else None,
            failed=lambda address, error: self.log_refusal(address, tls_failure(error)),
        )
        self.closing = False

    @property
    def me(self) -> str:
        """This member's id."""
        return self.credentials.member

    async def start(self, host: str, port: int) -> None:
        """Listen, and dial the peers.

        Raises:
            OSError: the address is not available.
        """
        await self.listen(host, port)
        self._keep_alive = start_task(self._check_connections())
        self._dialer.set_targets(self._peers, self._hints)

    async def listen(self, host: str, port: int) -> None:
        """Accept connections. Raises OSError if the address is not available."""
        await self._acceptor.listen(host, port)

    def listen_at(self, addresses: Collection[str], port: int) -> Mapping[str, OSError]:
        """Accept connections at these IP addresses from now on. Returns the error of each that is not available."""
        return self._acceptor.listen_at(addresses, port)

    async def close(self) -> None:
        self.closing = True
        tasks = [task for task in (self._keep_alive, *self._guests.values(), *self._dialer.tasks) if task is not None]
        for task in tasks:
            task.cancel()
        try:
            await asyncio.gather(*tasks, return_exceptions=True)
        finally:
            await self._acceptor.close()
            for connection in self._all_connections():
                connection.close()

    def set_session(self, session: int) -> None:
        """Set the session number that this member sends in the handshakes of new connections."""
        self.credentials = replace(self.credentials, session=session)

    def set_peers(self, peers: Mapping[str, Address], hints: Iterable[Address] = ()) -> None:
        """Change the peers. Existing connections stay; `review` closes those that are no longer accepted.

        Args:
            peers: member id -> its address.
            hints: further addresses at which members may be found.
        """
        self._peers = {peer: address for peer, address in peers.items() if peer != self.me}
        self._hints = tuple(hint for hint in hints if hint not in peers.values())
        if self._keep_alive is not None and not self.closing:
            self._dialer.set_targets(self._peers, self._hints)

    def review(self) -> None:
        """Check all connections again, because the members have changed. Rejects those that are no longer accepted."""
        for connection in list(self._connections.values()):
            self._reject_unwelcome(connection)

    def send(self, peer: str, message: Mapping[str, Any]) -> None:
        """Send a message, or drop it if there is no connection."""
        connection = self._connections.get(peer)
        if connection is not None:
            connection.send(pack(message))

    # Called by the dialer.

    def connection_to(self, peer: str) -> PeerConnection | None:
        return self._connections.get(peer)

    async def dial(self, address: Address, expect: str | None) -> PeerConnection | None:
        """Return a new connection; None if it cannot be opened.

        Args:
            address: where to connect.
            expect: the member id that the peer must have, or None to accept any member.
        """
        tls = self._certificates.current.peer_client if self._certificates else None
        try:
            with tls_errors():
                _, connection = await connect(
                    lambda: PeerConnection(self, dials=True, expect=expect, discovers=expect is None),
                    *address,
                    tls,
                    DIAL_TIMEOUT_S,
                )
        except ssl.SSLError as error:
            self.log_refusal(join_address(*address), tls_failure(error))
            return None
        except (OSError, TimeoutError):
            return None
        return connection

    # Called by the connections.

    def opened(self, connection: PeerConnection) -> bool:
        """Register a new connection. Returns False if this transport is closing.

        If too many peers have not yet proven that they have the cluster's secret, the oldest of their connections is
        closed. A member sends its proof at once, so strangers cannot lock a member out with idle connections.
        """
        if self.closing:
            return False
        while len(self._unproven) >= UNPROVEN_MAX:
            oldest = next(iter(self._unproven))
            del self._unproven[oldest]
            oldest.close()
        self._unproven[connection] = None
        return True

    def proven(self, connection: PeerConnection, claim: Claim) -> None:
        """Use or reject a connection whose peer has proven that it has the cluster's secret."""
        if (host := self._host_of(claim)) and not connection.is_valid_for(host):
            detail = f"the TLS certificate of the node at {host} is not valid for that address"
            self._reject(connection, "certificate", detail)
        elif connection.is_guest:
            self._add_guest(connection)
        elif claim.member == self.me:
            # A name in DNS may lead to this node itself. A copy has another session.
            if not connection.discovers and not 0 < claim.session == self.credentials.session:
                raise PeerRejected(f"the peer has the id of this node, {self.me}; was a data directory copied?")
            connection.close()
        elif not self._reject_unwelcome(connection) and not self._reject_copy(connection):
            self._add(connection, claim.member)

    def message(self, connection: PeerConnection, message: Any) -> None:
        assert connection.peer is not None
        if connection in self._guests:
            self._on_question(connection, message)
        elif isinstance(message, dict) and message.get("type") == "refused":
            self._on_refused(connection, message)
        elif self._connections.get(connection.peer) is connection:
            self._listener.peer_message(connection.peer, message)

    def lost(self, connection: PeerConnection) -> None:
        self._unproven.pop(connection, None)
        task = self._guests.pop(connection, None)
        if task is not None:
            task.cancel()
        if self._connections.get(connection.claim.member) is connection:
            self._remove(connection.claim.member)

    def log_refusal(self, origin: str, reason: str, level: int = logging.WARNING) -> None:
        """Log why a peer was refused. Repeated entries are left out of the log; see `logging_setup.RepeatFilter`."""
        log.log(level, "peer_refused", extra={"origin": origin, "reason": reason})

    # Connections to members.

    def _add(self, connection: PeerConnection, peer: str) -> None:
        """Use a new connection to a peer. If there is an older one, close one of the two; see `_replaces`."""
        older = self._connections.get(peer)
        if older is not None:
            if connection.discovers or not self._replaces(connection, older):
                connection.close()
                return
            older.close()
            self._remove(peer)
        self._unproven.pop(connection, None)
        self._connections[peer] = connection
        self._listener.peer_connected(peer)

    def _replaces(self, connection: PeerConnection, older: PeerConnection) -> bool:
        """Return whether a new connection to the same peer must replace the older one.

        Usually it must, because the other end of the older one may be dead. But if each member has dialed the other,
        both keep the connection that the member with the larger id has dialed.
        """
        new, old = connection.claim, older.claim
        if new.session and old.session and new.session != old.session and new.incarnation == old.incarnation:
            # The peer has restarted, or a second process runs with a copy of its data directory. In both cases, keep
            # the connection of the newer process. If the older process still runs, it reconnects, and then
            # `_reject_copy` checks whether the data directory is in use twice.
            return new.session > old.session
        return older.dials == connection.dials or older.dials != (self.me > new.member)

    def _reject_copy(self, connection: PeerConnection) -> bool:
        """Reject the peer if its data directory seems to be in use twice. Returns whether it was rejected.

        The peer then decides whether it must stop, because only the peer knows all session numbers that it has used. If
        it keeps running, it dials again.
        """
        session = self._admission.session_of_copy(connection.claim) if self._admission is not None else 0
        if session:
            detail = f"the peer claims session {connection.claim.session}, but its open session is {session}"
            self._reject(connection, COPIED, detail, session=session)
        return bool(session)

    def _reject_unwelcome(self, connection: PeerConnection) -> bool:
        """Reject the peer if `admission` does not accept it. Returns whether it was rejected."""
        rejection = self._admission.rejection(connection.claim) if self._admission is not None else None
        if rejection is None:
            return False
        self._reject(connection, *rejection)
        return True

    def _reject(self, connection: PeerConnection, code: str, detail: str, **more: int) -> None:
        """Tell the peer why it is refused, and stop using the connection."""
        peer = connection.claim.member
        # A removed member stops by itself when it is told of its removal, so operators need no warning.
        self.log_refusal(peer, detail, logging.INFO if code == "removed" else logging.WARNING)
        connection.reject({"type": "refused", "code": code, "detail": detail, "steps": step_views(detail), **more})
        self._unproven[connection] = None
        if self._connections.get(peer) is connection:
            self._remove(peer)

    def _host_of(self, claim: Claim) -> str:
        """Return the host of the peer's address, or "" if the address is unknown.

        The address in the peer's claim takes precedence over the configured one, because the peer may have moved.
        """
        with suppress(ValueError):
            return split_address(claim.address)[0]
        return self._peers[claim.member][0] if claim.member in self._peers else ""

    def _remove(self, peer: str) -> None:
        del self._connections[peer]
        self._listener.peer_disconnected(peer)

    def _on_refused(self, connection: PeerConnection, message: Mapping[str, Any]) -> None:
        connection.rejected_by_peer = True
        connection.close()
        if self._admission is None:
            return
        if message.get("code") == COPIED and isinstance(session := message.get("session"), int):
            self._admission.session_reported(session)
        else:
            detail = received(str(message.get("detail")), message.get("steps"))
            self._admission.refused(connection.claim.member, str(message.get("code")), detail)

    async def _check_connections(self) -> None:
        loop = asyncio.get_running_loop()
        while True:
            await periodic.pause(KEEP_ALIVE_S)
            now_s = loop.time()
            for connection in self._all_connections():
                connection.check(now_s)

    def _all_connections(self) -> list[PeerConnection]:
        return [*self._connections.values(), *self._unproven, *self._guests]

    # Connections to guests.

    def _add_guest(self, connection: PeerConnection) -> None:
        if self._admission is None:
            raise PeerRejected(f"{connection.claim.member} belongs to no cluster")
        self._unproven.pop(connection, None)
        self._guests[connection] = None
        # A closed connection stays in `_guests` until the next turn of the event loop, so there may be several.
        for surplus in list(self._guests)[:-GUESTS_MAX]:
            surplus.close()

    def _on_question(self, connection: PeerConnection, request: Any) -> None:
        """Answer a guest's question. The guest must wait for the answer before it asks another one."""
        if self._guests[connection] is not None:
            raise ProtocolError("a guest sent a second question before the first was answered")
        self._guests[connection] = start_task(self._answer(connection, request))

    async def _answer(self, connection: PeerConnection, request: Any) -> None:
        assert self._admission is not None
        try:
            answer = await self._admission.answer_guest(request)
        except Exception:
            log.exception("guest_request_failed")
            connection.close()
            return
        if connection in self._guests:
            self._guests[connection] = None
            connection.send(pack(answer))


# Connects to a member by TCP. The DNS look-up and the connection attempt have separate time limits.

#: Time limit for the look-up of a host name. By default, Linux waits 5 s before it asks the second name server.
LOOK_UP_TIMEOUT_S: Final = 15.0

P = TypeVar("P", bound=asyncio.BaseProtocol)


async def connect(
    make_protocol: Callable[[], P], host: str, port: int, tls: ssl.SSLContext | None, timeout_s: float
) -> tuple[asyncio.Transport, P]:
    """Connect to a host. Its addresses are tried in turn, until one accepts the connection.

    Args:
        make_protocol: creates the asyncio protocol object for the connection.
        host: a name or an IP address.
        port: the TCP port.
        tls: the TLS settings; None: connect without TLS.
        timeout_s: time limit for each address, including the TLS handshake. The look-up of the name does not count.

    Raises:
        OSError, TimeoutError: the look-up or the TLS handshake failed, or no address accepted the connection in time.
    """
    loop = asyncio.get_running_loop()
    async with asyncio.timeout(LOOK_UP_TIMEOUT_S):
        addresses = await look_up(host)
    while True:
        address = addresses.pop(0)
        try:
            async with asyncio.timeout(timeout_s):
                return await loop.create_connection(
                    make_protocol, address, port, ssl=tls, server_hostname=host if tls else None
                )
        except OSError as error:  # a TimeoutError is an OSError too
            if isinstance(error, ssl.SSLError) or not addresses:
                raise
