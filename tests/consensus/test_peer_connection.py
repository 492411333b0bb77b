"""One connection to a scripted peer: its time limits, what it logs, and what it passes on."""

from __future__ import annotations

import asyncio
import socket
import ssl
from types import SimpleNamespace
from typing import Any

import pytest

from peercron.clock import ManualClock
from peercron.consensus.peer_connection import PeerConnection
from peercron.formats.wire.frames import Claim, Credentials, secret_key
from tests.consensus.scripted_peer import ScriptedPeer

#: Written out instead of imported, so that these tests fail if the code changes a value.
GUEST_S = 30.0
HANDSHAKE_TIMEOUT_S = 2.0
SILENCE_S = 5.0
WRITE_BUFFER_BYTES_MAX = 32 << 20

KEY = secret_key(b"open sesame")
MEMBER, GUEST = Credentials("b", "c", KEY), Credentials("b", "", KEY)
REFUSAL = {"type": "refused", "code": "wiped"}


class RecordingOwner:
    """Takes the place of the transport. With `rejects`, it rejects peers even after a valid proof of the secret."""

    def __init__(self, *, is_closing: bool = False, rejects: bool = False) -> None:
        self.credentials, self.senders = Credentials("a", "c", KEY), None
        self.is_closing, self.rejects = is_closing, rejects
        self.log: list[Any] = []

    def opened(self, connection: PeerConnection) -> bool:
        return not self.is_closing

    def proven(self, connection: PeerConnection, claim: Claim) -> None:
        self.log.append(("proven", claim.member))
        if self.rejects:
            connection.reject(REFUSAL)

    def message(self, connection: PeerConnection, message: Any) -> None:
        if message == "crash":
            raise KeyError
        self.log.append(message)

    def lost(self, connection: PeerConnection) -> None:
        self.log.append("lost")

    def log_refusal(self, origin: str, reason: str) -> None:
        self.log.append((origin, reason))


@pytest.fixture
async def clock(monkeypatch: pytest.MonkeyPatch) -> ManualClock:
    """Return the clock of the connections."""
    clock = ManualClock(monotonic=100.0)
    monkeypatch.setattr(asyncio.get_running_loop(), "time", clock.monotonic)
    return clock


async def test_a_proven_peer_exchanges_messages(clock: ManualClock) -> None:
    owner = RecordingOwner()
    peer = ScriptedPeer(owner, MEMBER)
    peer.prove("with the proof")
    peer.say("later")
    peer.connection.send(b"\x07")
    assert owner.log == [("proven", "b"), "with the proof", "later"]
    assert peer.messages() == [7]
    peer.connection.close()
    assert await peer.connection.closed
    assert owner.log[3:] == ["lost"]


async def test_a_connection_that_ends_before_the_proof_is_not_proven(clock: ManualClock) -> None:
    peer = ScriptedPeer(RecordingOwner(), MEMBER)
    peer.greet()
    peer.connection.close()
    assert not await peer.connection.closed


async def test_a_closing_transport_sends_no_greeting(clock: ManualClock) -> None:
    peer = ScriptedPeer(RecordingOwner(is_closing=True), MEMBER)
    assert (peer.is_closed, peer.unread_bytes()) == (True, 0)


async def test_a_rejected_peer_gets_one_message_and_is_ignored(clock: ManualClock) -> None:
    owner = RecordingOwner(rejects=True)
    peer = ScriptedPeer(owner, MEMBER)
    peer.prove("with the proof")
    peer.say("later")
    peer.connection.reject(REFUSAL)
    assert owner.log == [("proven", "b")]
    assert (peer.messages(), peer.is_closed) == ([REFUSAL], False)


@pytest.mark.parametrize(
    ("credentials", "steps", "limit_s"),
    [
        (MEMBER, "", HANDSHAKE_TIMEOUT_S),
        (MEMBER, "greet", HANDSHAKE_TIMEOUT_S),
        (MEMBER, "prove", SILENCE_S),
        (MEMBER, "prove reject", HANDSHAKE_TIMEOUT_S),
        (GUEST, "prove", GUEST_S),
        (GUEST, "prove reject", HANDSHAKE_TIMEOUT_S),
    ],
)
async def test_a_connection_is_closed_after_its_time_limit(
    clock: ManualClock, credentials: Credentials, steps: str, limit_s: float
) -> None:
    peer = ScriptedPeer(RecordingOwner(), credentials)
    for step in steps.split():
        clock.advance(1.0)  # the steps happen at different times, so the test sees from which step the limit counts
        if step == "reject":
            peer.connection.reject(REFUSAL)
        else:
            getattr(peer, step)()
    since_s = 100.0 if (credentials is GUEST and "reject" not in steps) or steps == "greet" else clock.monotonic()
    peer.connection.check(since_s + limit_s)
    assert not peer.is_closed
    peer.connection.check(since_s + limit_s + 0.001)
    assert peer.is_closed


async def test_only_members_get_keep_alives(clock: ManualClock) -> None:
    sent = {}
    for name, credentials in (("member", MEMBER), ("guest", GUEST)):
        peer = ScriptedPeer(RecordingOwner(), credentials)
        peer.prove()
        peer.messages()
        peer.connection.check(clock.monotonic())
        sent[name] = peer.unread_bytes() > 0
        assert peer.messages() == [], "a keep-alive is no message"
    assert sent == {"member": True, "guest": False}


async def test_a_peer_that_reads_too_slowly_is_disconnected(clock: ManualClock) -> None:
    owner = RecordingOwner()
    peer = ScriptedPeer(owner, MEMBER)
    peer.prove()
    peer.buffered_bytes = WRITE_BUFFER_BYTES_MAX
    peer.connection.send(b"\x07")
    assert not peer.is_closed
    peer.buffered_bytes += 1
    peer.connection.send(b"\x07")
    assert peer.is_closed
    assert owner.log[1:] == [("b", "send buffer full: the peer reads too slowly; reconnecting")]
    peer.messages()
    peer.connection.send(b"\x07")
    assert peer.unread_bytes() == 0, "nothing is written to a closed connection"


@pytest.mark.parametrize(
    ("proves", "peername", "origin"),
    [(True, ("10.0.0.7", 7400), "b"), (False, ("10.0.0.7", 7400), "10.0.0.7"), (False, None, "?")],
)
async def test_a_refusal_names_the_peer_or_its_address(
    clock: ManualClock, proves: bool, peername: tuple[str, int] | None, origin: str
) -> None:
    owner = RecordingOwner()
    peer = ScriptedPeer(owner, MEMBER, extra={"peername": peername})
    if proves:
        peer.prove("crash")
        assert owner.log == [("proven", "b"), (origin, "KeyError")]
    else:
        peer.connection.data_received(b"GET / HTTP/1.1")
        assert owner.log == [(origin, "not a peercron member: the greeting is missing")]
    assert peer.is_closed


@pytest.mark.parametrize("proves", [True, False])
async def test_a_tls_error_is_logged_only_if_the_peer_refused_the_certificate(clock: ManualClock, proves: bool) -> None:
    """After the peer has proved that it knows the secret, a TLS error only means that the connection broke."""
    refused, closed_here = ssl.SSLError(1, "alert"), ssl.SSLError(1, "data")
    refused.reason, closed_here.reason = "TLSV13_ALERT_CERTIFICATE_REQUIRED", "APPLICATION_DATA_AFTER_CLOSE_NOTIFY"
    for error, logged in (
        (refused, [] if proves else [("?", "TLS: the peer requires a certificate")]),
        (closed_here, []),
        (ConnectionResetError(), []),
        (None, []),
    ):
        owner = RecordingOwner()
        peer = ScriptedPeer(owner, MEMBER)
        if proves:
            peer.prove()
            owner.log.clear()
        peer.lose(error)
        assert await peer.connection.closed is proves
        assert owner.log == [*logged, "lost"]


@pytest.mark.parametrize(
    ("dials", "certificate", "is_valid"),
    [
        (False, None, True),
        (False, {"subjectAltName": (("DNS", "here"),)}, True),
        (False, {"subjectAltName": (("DNS", "elsewhere"),)}, False),
        (True, {"subjectAltName": (("DNS", "elsewhere"),)}, True),
    ],
)
async def test_only_the_certificate_of_a_dialing_peer_is_checked_here(
    clock: ManualClock, dials: bool, certificate: Any, is_valid: bool
) -> None:
    peer = ScriptedPeer(RecordingOwner(), MEMBER, dials=dials, extra={"peercert": certificate})
    assert peer.connection.is_valid_for("here") is is_valid


@pytest.mark.parametrize(("family", "options"), [(socket.AF_INET, 1), (socket.AF_INET6, 1), (socket.AF_UNIX, 0)])
async def test_small_messages_are_sent_without_delay(
    clock: ManualClock, family: socket.AddressFamily, options: int
) -> None:
    seen: list[tuple[int, int, int]] = []
    raw = SimpleNamespace(family=family, setsockopt=lambda *option: seen.append(option))
    ScriptedPeer(RecordingOwner(), MEMBER, extra={"socket": raw})
    assert seen == [(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)] * options
