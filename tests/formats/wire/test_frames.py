"""Two ends of a connection between nodes: greetings, proofs of the secret, and frames that were changed on the way."""

from __future__ import annotations

import struct
from contextlib import nullcontext
from itertools import pairwise

import msgpack
import pytest
from hypothesis import assume, given, settings
from hypothesis import strategies as st

from peercron.errors import PeerRejected
from peercron.formats.wire import frames
from peercron.formats.wire.frames import (
    FRAME_BYTES_MAX,
    GREETING_BYTES_MAX,
    MAC_BYTES,
    NONCE_BYTES,
    PROOF_BYTES_MAX,
    Channel,
    Claim,
    Credentials,
    credentials_of,
    secret_key,
)

KEY = secret_key(b"open sesame")
ONE, TWO = bytes(NONCE_BYTES), b"\x01" * NONCE_BYTES
calm = settings(derandomize=True, max_examples=150)
payloads_of = st.lists(st.binary(min_size=1, max_size=40), min_size=1, max_size=6)


def dialing(
    member: str = "b", cluster: str = "c", key: bytes = KEY, nonce: bytes = ONE, expect: str | None = None
) -> Channel:
    return Channel(Credentials(member, cluster, key), nonce, dialer=True, expect=expect)


def listening(member: str = "a", cluster: str = "c", key: bytes = KEY, nonce: bytes = TWO) -> Channel:
    return Channel(Credentials(member, cluster, key), nonce, dialer=False)


def ends(key: bytes = KEY, other: bytes = KEY, nonce: bytes = ONE) -> tuple[Channel, Channel]:
    return dialing(key=key, nonce=nonce, expect="a"), listening(key=other)


def connected(nonce: bytes = ONE) -> tuple[Channel, Channel]:
    dialer, listener = ends(nonce=nonce)
    listener.receive(dialer.greeting())
    dialer.receive(listener.greeting() + listener.take())
    listener.receive(dialer.take())
    return dialer, listener


def pieces(stream: bytes, cuts: list[int]) -> list[bytes]:
    return [stream[a:b] for a, b in pairwise([0, *sorted(cut % (len(stream) + 1) for cut in cuts), len(stream)])]


@calm
@given(payloads_of, st.lists(st.integers(0, 10_000), max_size=12))
def test_any_split_of_the_stream_gives_the_same_payloads(payloads: list[bytes], cuts: list[int]) -> None:
    dialer, listener = ends()
    dialer.receive(listener.greeting())
    stream = dialer.greeting() + dialer.take() + b"".join(dialer.seal(p) for p in payloads)
    received = [payload for piece in pieces(stream, cuts) for payload in listener.receive(piece)]
    assert received == payloads
    assert listener.peer == "b"


@calm
@given(payloads_of, st.integers(0, 10_000), st.integers(1, 255))
def test_a_changed_byte_is_refused_or_never_becomes_a_payload(payloads: list[bytes], at: int, flip: int) -> None:
    dialer, listener = connected()
    stream = bytearray(b"".join(dialer.seal(p) for p in payloads))
    stream[at % len(stream)] ^= flip
    received: list[bytes] = []
    try:
        received = listener.receive(bytes(stream))
    except PeerRejected:
        return
    # If the change made the length of a frame larger, the listener waits for more bytes, and then refuses the frame.
    assert received == payloads[: len(received)]
    assert len(received) < len(payloads)
    with pytest.raises(PeerRejected):
        listener.receive(bytes(FRAME_BYTES_MAX + 65_536))


@calm
@given(payloads_of, st.data())
def test_frames_that_are_dropped_repeated_or_swapped_are_refused(payloads: list[bytes], data: st.DataObject) -> None:
    dialer, listener = connected()
    frames = [dialer.seal(p) for p in payloads]
    order = data.draw(st.lists(st.sampled_from(range(len(frames))), min_size=1, max_size=8))
    assume(order != list(range(len(order))))
    with pytest.raises(PeerRejected):
        listener.receive(b"".join(frames[i] for i in order))


def test_a_frame_sent_back_to_its_sender_is_refused() -> None:
    dialer, listener = connected()
    listener.seal(b"")
    with pytest.raises(PeerRejected):
        dialer.receive(dialer.seal(b"mine"))


def test_a_recorded_connection_cannot_be_replayed() -> None:
    dialer, listener = ends()
    dialer.receive(listener.greeting())
    recorded = dialer.greeting() + dialer.take() + dialer.seal(b"pay me")
    again = listening(nonce=b"\x02" * NONCE_BYTES)
    with pytest.raises(PeerRejected, match="secret"):
        again.receive(recorded)
    assert again.peer is None


def test_connections_with_one_repeated_nonce_have_different_keys() -> None:
    first, _ = connected()
    second, _ = connected(nonce=b"\x07" * NONCE_BYTES)
    assert first.seal(b"x") != second.seal(b"x")


@pytest.mark.parametrize("wrong", [b"", b"open sesam", b"open sesame\n"])
def test_a_wrong_secret_is_refused_on_both_sides(wrong: bytes) -> None:
    dialer, listener = ends(secret_key(wrong))
    listener.receive(dialer.greeting())
    with pytest.raises(PeerRejected, match="a does not share this node's secret"):
        dialer.receive(listener.greeting() + listener.take())
    with pytest.raises(PeerRejected, match="b does not share this node's secret"):
        listener.receive(dialer.take())
    assert dialer.peer is listener.peer is None


def test_no_payload_is_returned_before_the_peer_is_authenticated() -> None:
    dialer, listener = ends()
    dialer.receive(listener.greeting())
    proof = dialer.take()
    assert listener.receive(dialer.greeting()) == []
    with pytest.raises(PeerRejected):
        listener.receive(dialer.seal(b"before the proof"))
    assert listener.peer is None
    assert proof


def test_a_peer_that_is_not_authenticated_can_only_send_a_small_frame() -> None:
    dialer, listener = ends()
    dialer.receive(listener.greeting())
    with pytest.raises(PeerRejected, match="a frame of 1025 bytes; at most 1024"):
        listener.receive(dialer.greeting() + struct.pack(">I", PROOF_BYTES_MAX + 1))


def test_another_cluster_is_refused() -> None:
    stranger = dialing(cluster="other")
    _, listener = ends()
    with pytest.raises(PeerRejected, match="another cluster"):
        listener.receive(stranger.greeting())


def test_another_member_at_the_expected_address_is_refused() -> None:
    dialer, _ = ends()
    other = listening("z")
    with pytest.raises(PeerRejected, match="z answered at the address of a"):
        dialer.receive(other.greeting())


def speaking(monkeypatch: pytest.MonkeyPatch, one: tuple[int, int], other: tuple[int, int]) -> tuple[Channel, Channel]:
    """Return a dialer and a listener that speak these versions (oldest, newest)."""
    both = []
    for dialer, (oldest, newest) in ((True, one), (False, other)):
        monkeypatch.setattr(frames, "OLDEST_VERSION", oldest)
        monkeypatch.setattr(frames, "VERSION", newest)
        both.append(dialing(expect="a") if dialer else listening())
    return both[0], both[1]


@pytest.mark.parametrize(
    ("one", "other", "spoken"), [((1, 1), (1, 2), 1), ((1, 3), (2, 5), 3), ((2, 2), (1, 2), 2), ((1, 4), (1, 4), 4)]
)
def test_both_ends_use_the_newest_common_version(
    monkeypatch: pytest.MonkeyPatch, one: tuple[int, int], other: tuple[int, int], spoken: int
) -> None:
    dialer, listener = speaking(monkeypatch, one, other)
    listener.receive(dialer.greeting())
    dialer.receive(listener.greeting() + listener.take())
    assert listener.receive(dialer.take() + dialer.seal(b"hi")) == [b"hi"]
    assert (dialer.version, listener.version) == (spoken, spoken)


def test_ends_without_a_common_version_refuse_each_other_and_name_the_older_one(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    dialer, listener = speaking(monkeypatch, (1, 1), (2, 3))
    with pytest.raises(PeerRejected, match="b speaks protocol versions 1 to 1, this node 2 to 3: upgrade b"):
        listener.receive(dialer.greeting())
    with pytest.raises(PeerRejected, match="a speaks protocol versions 2 to 3, this node 1 to 1: upgrade this node"):
        dialer.receive(listener.greeting())


def test_a_downgraded_version_in_a_greeting_is_detected(monkeypatch: pytest.MonkeyPatch) -> None:
    """A greeting that was changed on its way cannot make two members use an older version."""
    dialer, listener = speaking(monkeypatch, (1, 3), (1, 3))
    greeting = bytearray(dialer.greeting())
    assert greeting[10] == 3
    greeting[10] = 1
    listener.receive(bytes(greeting))
    dialer.receive(listener.greeting())
    with pytest.raises(PeerRejected, match="secret"):
        listener.receive(dialer.take())


def test_a_longer_greeting_of_a_newer_version_is_accepted() -> None:
    greeting = msgpack.packb((1, 2, "c", "b", ONE, "cafe", "and more"))
    _, listener = ends()
    listener.receive(b"PCRN" + struct.pack(">I", len(greeting)) + greeting)
    assert listener.version == 1


@pytest.mark.parametrize(
    "garbage", [b"GET / HTTP/1.1\r\n", b"\x16\x03\x01", b"\x00", b"PCRM", b"PCRN\x00\x00\x00\x01\xc1"]
)
def test_malformed_greetings_are_refused(garbage: bytes) -> None:
    with pytest.raises(PeerRejected):
        ends()[1].receive(garbage)


@calm
@given(st.binary(max_size=200))
def test_random_greetings_are_never_accepted(body: bytes) -> None:
    _, listener = ends()
    try:
        assert listener.receive(b"PCRN" + struct.pack(">I", len(body)) + body) == []
    except PeerRejected:
        return
    raise AssertionError(f"{body!r} was taken for a greeting")


def test_a_long_greeting_is_refused_before_it_is_read() -> None:
    with pytest.raises(PeerRejected, match="greeting of 1025 bytes"):
        ends()[1].receive(b"PCRN" + struct.pack(">I", GREETING_BYTES_MAX + 1))


def test_a_large_frame_is_refused_before_it_is_read() -> None:
    _, listener = connected()
    assert listener.receive(struct.pack(">I", FRAME_BYTES_MAX)) == []
    _, listener = connected()
    with pytest.raises(PeerRejected, match=f"at most {FRAME_BYTES_MAX}"):
        listener.receive(struct.pack(">I", FRAME_BYTES_MAX + 1))


def test_a_large_frame_is_refused_before_the_peer_is_authenticated() -> None:
    dialer, listener = ends()
    listener.receive(dialer.greeting())
    with pytest.raises(PeerRejected, match="at most"):
        listener.receive(struct.pack(">I", 0xFFFFFFFF) + bytes(MAC_BYTES))


def test_a_payload_that_is_too_large_is_not_sent() -> None:
    dialer, _ = connected()
    with pytest.raises(ValueError, match="at most"):
        dialer.seal(bytes(FRAME_BYTES_MAX + 1))


def test_each_end_learns_the_claim_of_the_other() -> None:
    dialer = Channel(Credentials("b", "c", KEY, "cafe"), ONE, dialer=True, expect="a")
    listener = listening()
    listener.receive(dialer.greeting())
    dialer.receive(listener.greeting())
    assert listener.claimed == Claim("b", "c", "cafe")
    assert dialer.claimed == Claim("a", "c", "")


def test_a_node_without_a_cluster_must_prove_the_secret() -> None:
    guest, host = dialing("new", ""), listening()
    host.receive(guest.greeting())
    guest.receive(host.greeting() + host.take())
    assert host.receive(guest.take() + guest.seal(b"please")) == [b"please"]
    assert (host.peer, host.claimed.cluster) == ("new", "")
    assert (guest.peer, guest.claimed.cluster) == ("a", "c")
    forger, host = dialing("new", "", secret_key(b"guess")), listening()
    host.receive(forger.greeting())
    with pytest.raises(PeerRejected, match="new does not share this node's secret"):
        host.receive(forger.seal(b""))


def test_a_node_without_a_cluster_cannot_be_dialed() -> None:
    member, guest = dialing("a"), listening("new", "")
    with pytest.raises(PeerRejected, match="new belongs to no cluster yet"):
        member.receive(guest.greeting())


def test_unknown_fields_at_the_end_of_a_greeting_are_ignored() -> None:
    old, new = (msgpack.packb((1, 1, "c", "b", ONE, *more)) for more in ((), ("cafe", "b:7400", 7, "more")))
    for greeting, claim in ((old, Claim("b", "c", "")), (new, Claim("b", "c", "cafe", "b:7400", 7))):
        listener = listening()
        listener.receive(b"PCRN" + struct.pack(">I", len(greeting)) + greeting)
        assert listener.claimed == claim


@pytest.mark.parametrize(
    "greeting",
    [
        (1, 1, "c", "b"),
        (1, 1, "c", 7, ONE),
        (1, 1, "c", "b", b"short"),
        (1, 1, "c", "b", ONE, 1),
        (1, 1, "c", "b", ONE, "cafe", "b:7400", "seven"),
        (2, 1, "c", "b", ONE),
    ],
)
def test_a_malformed_greeting_is_refused(greeting: tuple[object, ...]) -> None:
    packed = msgpack.packb(greeting)
    with pytest.raises(PeerRejected, match="unreadable"):
        listening().receive(b"PCRN" + struct.pack(">I", len(packed)) + packed)


@pytest.mark.parametrize(
    ("one", "other", "connect"),
    [
        ("o", "on", True),
        ("on", "no", True),
        ("no", "n", True),
        ("o", "no", False),
        ("o", "n", False),
        ("x", "no", False),
    ],
)
def test_a_node_proves_its_first_secret_and_accepts_both(one: str, other: str, connect: bool) -> None:
    for dialing, dialed in ((one, other), (other, one)):
        a, b = (
            Channel(credentials_of([each.encode() for each in secrets], name, "c", address=""), bytes(32), dialer=dials)
            for name, secrets, dials in (("a", dialing, True), ("b", dialed, False))
        )
        b.receive(a.greeting())
        with nullcontext() if connect else pytest.raises(PeerRejected, match="does not share"):
            a.receive(b.greeting() + b.take())
            assert (b.receive(a.take() + a.seal(b"hi")), a.receive(b.seal(b"ho"))) == ([b"hi"], [b"ho"])
