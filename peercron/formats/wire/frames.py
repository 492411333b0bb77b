"""Frames: turn the byte stream between two members into authenticated payloads, and back. This module does no IO.

Both ends send a greeting with their name and a fresh nonce. They derive one key per direction from the cluster's secret
and both greetings. Each end then proves with its first frame that it has the secret. Each frame carries a MAC (keyed
BLAKE2b) of its sequence number and its content, so frames cannot be forged, changed, repeated or dropped unnoticed.
Only the greeting is parsed before it is authenticated; its size is limited. The content is not encrypted here; use TLS
for that.

The greeting names the oldest and the newest protocol version that its sender speaks. Both ends use the newest version
that they share. New versions may only add elements at the end of the greeting, because all versions must be able to
read it.
"""

from __future__ import annotations

import hashlib
import hmac
import struct
from collections.abc import Sequence
from typing import Final

import msgpack

from peercron.core.struct_rows import as_struct
from peercron.errors import PeerRejected
from peercron.system.service_steps import advised, change_setting

#: The protocol versions that this build speaks. Neighbouring releases share at least one version.
OLDEST_VERSION: Final = 1
VERSION: Final = 1
GREETING_BYTES_MAX: Final = 1_024
#: Larger frames are refused before they are read.
FRAME_BYTES_MAX: Final = 4 << 20
#: The limit for the payload of a peer's first frame. The MAC of this frame proves that the peer has the secret. The
#: payload is empty in this version, but a later version may put something into it.
PROOF_BYTES_MAX: Final = 1_024
MAC_BYTES: Final = 16
NONCE_BYTES: Final = 32
#: The message does not blame the peer, because either end may have the wrong secret.
OTHER_SECRET: Final = "does not share this node's secret (--secret-file)"
_MAGIC: Final = b"PCRN"
#: The first bytes of a TLS alert and of a TLS handshake.
_TLS_RECORDS: Final = (b"\x15\x03", b"\x16\x03")
_LENGTH: Final = struct.Struct(">I")
_COUNTER: Final = struct.Struct(">Q")


def secret_key(secret: bytes) -> bytes:
    """Derive a key from the cluster's secret. If the secret is empty, anyone can derive the key and pass as a peer."""
    return hashlib.blake2b(secret, person=b"peercron-secret", digest_size=32).digest()


@as_struct
class Credentials:
    """The identity of this member, and the key that proves it to its peers."""

    member: str
    #: The cluster's id. Members of other clusters are refused. Empty: this node belongs to no cluster yet.
    cluster: str
    #: The key that `secret_key` derives from the cluster's secret.
    key: bytes
    #: The id of the data directory. A wiped directory gets a new one.
    incarnation: str = ""
    #: HOST:PORT at which other members reach this one.
    address: str = ""
    #: The number of this member's newest session. It has a random part, so two processes that use copies of the same
    #: data directory get different numbers.
    session: int = 0
    #: While the secret is being changed: the key of the other one, with which a peer may prove itself too.
    second_key: bytes = b""


def credentials_of(
    secrets: Sequence[bytes], member: str, cluster: str, *, address: str, incarnation: str = "", session: int = 0
) -> Credentials:
    """Return the credentials of a node that has no secret, one, or two with its own first."""
    key, second_key, *_ = (*map(secret_key, secrets or [b""]), b"")
    return Credentials(member, cluster, key, incarnation, address, session, second_key)


@as_struct
class Claim:
    """The identity that a peer claims in its greeting."""

    member: str
    cluster: str
    incarnation: str
    #: HOST:PORT at which other members reach the peer, as the peer states it. Empty: it states none.
    address: str = ""
    #: The number of the peer's newest session. 0: the peer has no session yet.
    session: int = 0


class Channel:
    """One end of a connection: turns received bytes into payloads, and payloads into bytes to send.

    Args:
        credentials: this member's identity and key.
        nonce: NONCE_BYTES of fresh randomness.
        dialer: True: this end made the connection.
        expect: the member id that must answer; None: any member with the secret.

    Example:
        >>> a = Channel(Credentials("a", "c", secret_key(b"s")), bytes(32), dialer=True, expect="b")
        >>> b = Channel(Credentials("b", "c", secret_key(b"s")), bytes(32), dialer=False)
        >>> b.receive(a.greeting()), a.receive(b.greeting() + b.take())
        ([], [])
        >>> b.receive(a.take() + a.seal(b"hi"))
        [b'hi']
    """

    def __init__(self, credentials: Credentials, nonce: bytes, *, dialer: bool, expect: str | None = None) -> None:
        self._credentials, self._dialer, self._expect = credentials, dialer, expect
        self._oldest, self._newest = OLDEST_VERSION, VERSION
        identity = (credentials.cluster, credentials.member, nonce, credentials.incarnation, credentials.address)
        self._greeting: bytes = msgpack.packb((self._oldest, self._newest, *identity, credentials.session))
        self._buffer = bytearray()
        self._outgoing = b""
        self._send_key = self._receive_key = self._second_receive_key = b""
        self._sent = self._received = 0
        #: The peer's member id. None: the peer has not proven yet that it has the secret.
        self.peer: str | None = None
        #: The protocol version that both ends speak. 0: the peer's greeting has not arrived yet.
        self.version = 0
        #: The identity that the peer claims. Do not trust it before `peer` is set. If `claimed.cluster` is empty, the
        #: peer belongs to no cluster yet.
        self.claimed = Claim("", "", "")

    def greeting(self) -> bytes:
        """Return the bytes to send first."""
        return _MAGIC + _LENGTH.pack(len(self._greeting)) + self._greeting

    def take(self) -> bytes:
        """Return the pending handshake bytes, which the caller must send to the peer. Each byte is returned once."""
        outgoing, self._outgoing = self._outgoing, b""
        return outgoing

    def seal(self, payload: bytes) -> bytes:
        """Return a payload as a frame.

        Raises:
            ValueError: the payload is too large. The peer would refuse it and close the connection.
        """
        if len(payload) > FRAME_BYTES_MAX:
            raise ValueError(f"a frame of {len(payload)} bytes; at most {FRAME_BYTES_MAX} are accepted")
        mac = self._mac(self._send_key, self._sent, payload)
        self._sent += 1
        return _LENGTH.pack(len(payload)) + mac + payload

    def receive(self, data: bytes) -> list[bytes]:
        """Process bytes from the peer, and return the payloads of the frames that are now complete.

        Raises:
            PeerRejected: the peer is not a member of this cluster, or the stream was changed. Close the connection.
        """
        self._buffer += data
        payloads: list[bytes] = []
        if not self._receive_key and not self._receive_greeting():
            return payloads
        start = 0
        view = self._buffer
        while len(view) - start >= _LENGTH.size:
            (length,) = _LENGTH.unpack_from(view, start)
            most = PROOF_BYTES_MAX if self.peer is None else FRAME_BYTES_MAX
            if length > most:
                raise PeerRejected(f"a frame of {length} bytes; at most {most} are accepted")
            end = start + _LENGTH.size + MAC_BYTES + length
            if len(view) < end:
                break
            payload = bytes(view[start + _LENGTH.size + MAC_BYTES : end])
            self._open(bytes(view[start + _LENGTH.size : start + _LENGTH.size + MAC_BYTES]), payload, payloads)
            start = end
        del self._buffer[:start]
        return payloads

    def _receive_greeting(self) -> bool:
        """Read the peer's greeting. Returns whether it is complete."""
        buffer = self._buffer
        if buffer.startswith(_TLS_RECORDS):
            reason = "the peer uses TLS, and this node does not; give all nodes the same --tls"
            raise PeerRejected(advised(reason, change_setting("--tls")))
        if not buffer.startswith(_MAGIC[: len(buffer)]):
            raise PeerRejected("not a peercron member: the greeting is missing")
        head = len(_MAGIC) + _LENGTH.size
        if len(buffer) < head:
            return False
        (length,) = _LENGTH.unpack_from(buffer, len(_MAGIC))
        if length > GREETING_BYTES_MAX:
            raise PeerRejected(f"a greeting of {length} bytes; at most {GREETING_BYTES_MAX} are accepted")
        if len(buffer) < head + length:
            return False
        theirs = bytes(buffer[head : head + length])
        del buffer[: head + length]
        self._agree(theirs)
        return True

    def _agree(self, theirs: bytes) -> None:
        """Check the peer's greeting, and derive the keys from both greetings."""
        oldest, newest, claim = _parse_greeting(theirs)
        self.version = min(newest, self._newest)
        if self.version < max(oldest, self._oldest):
            versions = f"{oldest} to {newest}, this node {self._oldest} to {self._newest}"
            behind = "this node" if self._newest < oldest else claim.member
            raise PeerRejected(f"{claim.member} speaks protocol versions {versions}: upgrade {behind}")
        self._check_cluster(claim)
        if self._expect is not None and claim.member != self._expect:
            raise PeerRejected(f"{claim.member} answered at the address of {self._expect}")
        dialed, dialing = (theirs, self._greeting) if self._dialer else (self._greeting, theirs)
        transcript = _LENGTH.pack(len(dialing)) + dialing + dialed
        own, second = self._credentials.key, self._credentials.second_key
        out, back = (b">", b"<") if self._dialer else (b"<", b">")
        self._send_key, self._receive_key, self._second_receive_key = (
            hashlib.blake2b(transcript + way, key=key, digest_size=32).digest()
            for key, way in ((own, out), (own, back), (second or own, back))
        )
        self.claimed = claim
        self._outgoing += self.seal(b"")  # the proof: only a holder of the secret can make this frame

    def _check_cluster(self, claim: Claim) -> None:
        cluster = self._credentials.cluster
        # A node that belongs to no cluster yet may dial a member in order to join. The other direction is refused: a
        # member must not dial such a node.
        joining = not cluster if self._dialer else not claim.cluster
        if self._dialer and cluster and not claim.cluster:
            raise PeerRejected(f"{claim.member} belongs to no cluster yet")
        if claim.cluster != cluster and not joining:
            raise PeerRejected(
                f"{claim.member} belongs to another cluster ({claim.cluster}) than this node ({cluster}): "
                "the clusters began with different --peers, or one of them was recovered since; "
                "after a recovery, stop the old members, and let them return with `recover --from-peers`"
            )

    def _open(self, mac: bytes, payload: bytes, payloads: list[bytes]) -> None:
        """Authenticate a frame. The first one proves that the peer has the secret. Later empty ones are keep-alives."""
        if self.peer is None and hmac.compare_digest(mac, self._mac(self._second_receive_key, 0, payload)):
            self._receive_key = self._second_receive_key
        if not hmac.compare_digest(mac, self._mac(self._receive_key, self._received, payload)):
            if self.peer is None:
                raise PeerRejected(f"{self.claimed.member} {OTHER_SECRET}")
            raise PeerRejected(f"a frame of {self.peer} was changed on its way")
        self._received += 1
        if self.peer is None:
            self.peer = self.claimed.member
        elif payload:
            payloads.append(payload)

    @staticmethod
    def _mac(key: bytes, number: int, payload: bytes) -> bytes:
        digest = hashlib.blake2b(_COUNTER.pack(number), key=key, digest_size=MAC_BYTES)
        digest.update(payload)
        return digest.digest()


def _parse_greeting(data: bytes) -> tuple[int, int, Claim]:
    """Return (oldest version, newest version, claim of the sender).

    A newer version may append more elements to the greeting. They are ignored.

    Raises:
        PeerRejected: the greeting is malformed.
    """
    try:
        oldest, newest, cluster, member, nonce, *more = msgpack.unpackb(data, use_list=False)
        incarnation, address = (*more, "", "")[:2]
        session = more[2] if len(more) > 2 else 0
        numbers = all(isinstance(number, int) for number in (oldest, newest, session)) and oldest <= newest
        texts = all(isinstance(text, str) for text in (cluster, member, incarnation, address))
        sound = numbers and texts and isinstance(nonce, bytes) and len(nonce) == NONCE_BYTES
    except (ValueError, TypeError, msgpack.UnpackException):
        sound = False
    if not sound:
        raise PeerRejected("not a peercron member: the greeting is unreadable")
    return oldest, newest, Claim(member, cluster, incarnation, address, session)
