"""Transports on real loopback sockets: members connect to each other, and strangers are refused."""

from __future__ import annotations

import asyncio
import logging
import struct
from collections.abc import Mapping
from dataclasses import replace
from typing import Any

import pytest

from peercron.consensus import dialer, peer_connection
from peercron.consensus import transport as transport_module
from peercron.consensus.transport import PeerAdmission, Transport
from peercron.errors import PeerRejected
from peercron.formats.wire.frames import FRAME_BYTES_MAX, NONCE_BYTES, Channel, Claim, Credentials, secret_key
from peercron.formats.wire.untyped_msgpack import pack, unpack
from peercron.system.service_steps import SEE_LOG, ServiceStep, steps_of
from tests.consensus.loopback_transports import HOST, KEY, Network, RecordingListener, ScriptedAdmission
from tests.consensus.scripted_peer import ScriptedPeer
from tests.polling import until

pytestmark = pytest.mark.usefixtures("idle_time")

#: Written out instead of imported, so that these tests fail if the code changes a value.
GUESTS_MAX = 8
UNPROVEN_MAX = 64


async def gone(reader: asyncio.StreamReader) -> bool:
    """Wait until the other end has closed the connection. Ignores all data before that."""
    async with asyncio.timeout(20):
        try:
            while await reader.read(65_536):
                pass
        except ConnectionError:
            pass
    return True


async def refusals(caplog: pytest.LogCaptureFixture) -> list[str]:
    return [record.__dict__["reason"] for record in caplog.records if record.msg == "peer_refused"]


async def introduce(network: Network, me: str, name: str) -> tuple[Channel, asyncio.StreamReader, asyncio.StreamWriter]:
    """Connect to member `me` as the member `name`, with the right secret."""
    reader, writer = await network.raw(me)
    channel = Channel(Credentials(name, "c", KEY), bytes(NONCE_BYTES), dialer=True, expect=me)
    writer.write(channel.greeting())
    while channel.peer is None:
        channel.receive(await reader.read(4_096))
        writer.write(channel.take())
    return channel, reader, writer


async def test_members_connect_and_exchange_messages(network: Network) -> None:
    a, b, c = await network.start("a", "b", "c")
    for name, others in (("a", "bc"), ("b", "ac"), ("c", "ab")):
        await network.listeners[name].until(
            lambda name=name, others=others: network.listeners[name].peers == set(others)
        )  # type: ignore[misc]
    for number in range(50):
        a.send("b", {"n": number, "t": (1, b"x", None)})
    await network.listeners["b"].until(lambda: len(network.listeners["b"].log) >= 52)
    said = [what for who, what in network.listeners["b"].log if who == "a"]
    assert said == [{"n": n, "t": (1, b"x", None)} for n in range(50)]
    assert (b.me, c.me) == ("b", "c")


async def test_a_restarted_peer_is_connected_again(network: Network) -> None:
    await network.start("a")
    (b,) = await network.start("b")
    await network.listeners["a"].until(lambda: "b" in network.listeners["a"].peers)
    await b.close()
    await network.listeners["a"].until(lambda: not network.listeners["a"].peers)
    await network.start("b")
    await network.listeners["a"].until(lambda: "b" in network.listeners["a"].peers)


async def test_messages_without_a_connection_are_dropped(network: Network) -> None:
    (a,) = await network.start("a")
    a.send("b", {"n": 1})
    a.send("nobody", {"n": 1})


async def test_a_wrong_secret_is_refused_and_logged(network: Network, caplog: pytest.LogCaptureFixture) -> None:
    with caplog.at_level(logging.WARNING):
        await network.start("a")
        await network.start("b", key=secret_key(b"guess"))
        for _ in range(3):
            reader, writer = await network.raw("a")
            stranger = Channel(Credentials("c", "c", secret_key(b"guess")), bytes(NONCE_BYTES), dialer=True)
            writer.write(stranger.greeting())
            # Read only the greeting of "a". The proof of "a" would make `stranger.receive` raise an error, and then the
            # stranger would send no proof.
            greeting = await reader.readexactly(4 + 4)
            greeting += await reader.readexactly(struct.unpack(">I", greeting[4:])[0])
            stranger.receive(greeting)
            writer.write(stranger.take())
            assert await gone(reader)
            writer.close()
    assert network.listeners["a"].log == []
    assert (await refusals(caplog)).count("c does not share this node's secret (--secret-file)") == 3


async def test_a_peer_with_a_wrong_secret_also_learns_the_reason(network: Network) -> None:
    await network.start("a")
    reader, writer = await network.raw("a")
    stranger = Channel(Credentials("b", "c", secret_key(b"guess")), bytes(NONCE_BYTES), dialer=True)
    head = await reader.readexactly(4 + 4)
    stranger.receive(head + await reader.readexactly(struct.unpack(">I", head[4:])[0]))
    writer.write(stranger.greeting() + stranger.take())  # "a" gets the greeting and the wrong proof together
    with pytest.raises(PeerRejected, match="a does not share this node's secret"):
        stranger.receive(await reader.read())
    writer.close()


@pytest.mark.parametrize(
    ("bytes_sent", "said"),
    [
        (b"GET / HTTP/1.1\r\nHost: x\r\n\r\n", "the greeting is missing"),
        (b"PCRN" + struct.pack(">I", 1 << 31), "a greeting of"),
        (b"PCRN" + struct.pack(">I", 4) + b"\xc1\xc1\xc1\xc1", "the greeting is unreadable"),
        (Channel(Credentials("b", "other", KEY), bytes(32), dialer=True).greeting(), "another cluster"),
    ],
)
async def test_strangers_are_refused(
    network: Network, caplog: pytest.LogCaptureFixture, bytes_sent: bytes, said: str
) -> None:
    with caplog.at_level(logging.WARNING):
        await network.start("a")
        for _ in range(3):
            reader, writer = await network.raw("a")
            writer.write(bytes_sent)
            assert await gone(reader)
            writer.close()
    assert network.listeners["a"].log == []
    (reason,) = set(await refusals(caplog))
    assert said in reason


async def test_an_oversized_frame_ends_the_connection(network: Network) -> None:
    await network.start("a")
    _, reader, writer = await introduce(network, "a", "b")
    await network.listeners["a"].until(lambda: network.listeners["a"].peers == {"b"})
    writer.write(struct.pack(">I", FRAME_BYTES_MAX + 1))
    assert await gone(reader)
    writer.close()
    await network.listeners["a"].until(lambda: not network.listeners["a"].peers)


async def test_a_forged_frame_ends_the_connection(network: Network) -> None:
    await network.start("a")
    channel, reader, writer = await introduce(network, "a", "b")
    forged = bytearray(channel.seal(b"\x01"))
    forged[6] ^= 1
    writer.write(bytes(forged))
    assert await gone(reader)
    writer.close()
    await network.listeners["a"].until(lambda: ("disconnected", "b") in network.listeners["a"].log)
    assert [what for who, what in network.listeners["a"].log if who == "b"] == []


@pytest.mark.parametrize("payload", [b"\xa8nonsense", b"\xc1", b"\x92\x01", b"\x01\x01"])
async def test_a_malformed_message_closes_only_its_connection(network: Network, payload: bytes) -> None:
    await network.start("a")
    channel, reader, writer = await introduce(network, "a", "b")
    writer.write(channel.seal(payload))
    assert await gone(reader)
    writer.close()
    again, reader, writer = await introduce(network, "a", "b")
    writer.write(again.seal(b"\x07"))
    await network.listeners["a"].until(lambda: ("b", 7) in network.listeners["a"].log)
    writer.close()


async def test_a_new_connection_replaces_the_old_one(network: Network) -> None:
    (a,) = await network.start("a")
    _, old, first = await introduce(network, "a", "b")
    channel, reader, writer = await introduce(network, "a", "b")
    assert await gone(old)
    await network.listeners["a"].until(lambda: len(network.listeners["a"].log) == 3)
    assert network.listeners["a"].log == [("connected", "b"), ("disconnected", "b"), ("connected", "b")]
    a.send("b", {"n": 1})
    received: list[bytes] = []
    while not received:
        received = channel.receive(await reader.read(4_096))
    assert received == [b"\x81\xa1n\x01"]
    for end in (first, writer):
        end.close()


async def test_the_number_of_unproven_connections_is_limited_and_members_still_connect(network: Network) -> None:
    (a,) = await network.start("a")
    strangers = [await network.raw("a") for _ in range(2 * UNPROVEN_MAX)]
    assert await gone(strangers[0][0])
    assert len(a._unproven) <= UNPROVEN_MAX
    await network.start("b")
    await network.listeners["a"].until(lambda: "b" in network.listeners["a"].peers)
    for _, writer in strangers:
        writer.close()


async def test_a_transport_that_is_closing_takes_no_new_connection(network: Network) -> None:
    (a,) = await network.start("a", known="a")
    a.closing = True
    reader, writer = await network.raw("a")
    assert await asyncio.wait_for(reader.read(), 5) == b""
    writer.close()


async def test_a_connection_without_a_greeting_is_closed(network: Network, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(transport_module, "KEEP_ALIVE_S", 0.01)
    monkeypatch.setattr(peer_connection, "HANDSHAKE_TIMEOUT_S", 0.02)
    await network.start("a")
    reader, writer = await network.raw("a")
    assert await gone(reader)
    writer.close()


async def test_a_silent_peer_is_disconnected(network: Network, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(transport_module, "KEEP_ALIVE_S", 0.01)
    monkeypatch.setattr(peer_connection, "SILENCE_S", 0.05)
    await network.start("a")
    _, reader, writer = await introduce(network, "a", "b")
    assert await gone(reader)
    writer.close()
    await network.listeners["a"].until(lambda: ("disconnected", "b") in network.listeners["a"].log)


async def test_a_peer_that_reads_nothing_is_disconnected(network: Network, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(peer_connection, "WRITE_BUFFER_BYTES_MAX", 1 << 20)
    (a,) = await network.start("a")
    _, _, writer = await introduce(network, "a", "b")
    await network.listeners["a"].until(lambda: network.listeners["a"].peers == {"b"})
    for _ in range(200):
        a.send("b", {"data": bytes(1 << 17)})
    await network.listeners["a"].until(lambda: not network.listeners["a"].peers)
    writer.close()


async def test_the_peers_of_a_running_transport_can_change(network: Network) -> None:
    a, b = await network.start("a", "b", known="ab")
    await network.connected("a", "b")
    (c,) = await network.start("c", known="c")
    for transport in (a, b):
        transport.set_peers(network.where("a", "b", "c"))
    c.set_peers(network.where("a", "b", "c"))
    await network.connected("a", "b", "c")
    for transport in (a, c):
        transport.set_peers(network.where("a", "c"))
    b.set_peers({})
    await b.close()
    await network.connected("a", "c")


async def test_only_peers_and_hinted_addresses_are_dialed(network: Network) -> None:
    (a,) = await network.start("a", known="abc")
    aims = a._dialer._tasks
    kept = aims["c", (HOST, network.ports["c"])]
    a.set_peers(network.where("c", "a") | {"d": (HOST, 1)}, [(HOST, 1), (HOST, 2)])
    assert set(aims) == {("c", (HOST, network.ports["c"])), ("d", (HOST, 1)), (None, (HOST, 2))}
    assert aims["c", (HOST, network.ports["c"])] is kept
    a.set_peers({"c": (HOST, 3)})
    assert set(aims) == {("c", (HOST, 3))}


@pytest.mark.parametrize("mover", ["a", "b"])
async def test_a_peer_with_a_new_address_is_found_by_either_end(
    network: Network, monkeypatch: pytest.MonkeyPatch, mover: str
) -> None:
    monkeypatch.setattr(dialer, "SECOND_DIAL_S", 0.05)
    transports = {t.me: t for t in await network.start("a", "b", known="ab")}
    await network.connected("a", "b")
    (other,) = {"a", "b"} - {mover}
    await transports[mover].close()
    del network.ports[mover]
    await network.start(mover, known="ab")
    await network.connected("a", "b")
    transports[other].set_peers(network.where("a", "b"))
    await network.connected("a", "b")


async def test_members_that_dial_each_other_at_once_stay_connected(
    network: Network, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(dialer, "SECOND_DIAL_S", 0.0)
    await network.start(*"abc")
    await network.connected(*"abc")


class FakeConnection:
    """The attributes and methods of a connection that the transport uses."""

    def __init__(self, peer: str, *, dials: bool, session: int = 0, incarnation: str = "") -> None:
        self.dials, self.discovers, self.is_closed = dials, False, False
        self.claim = Claim(peer, "c", incarnation or "cafe", session=session)

    def close(self) -> None:
        self.is_closed = True


@pytest.mark.parametrize(("me", "peer"), [("a", "b"), ("b", "a")])
@pytest.mark.parametrize("first_dials", [True, False])
@pytest.mark.parametrize("second_dials", [True, False])
async def test_both_ends_agree_which_of_two_connections_stays(
    network: Network, me: str, peer: str, first_dials: bool, second_dials: bool
) -> None:
    transport = network.make(me, known="ab")
    first, second = FakeConnection(peer, dials=first_dials), FakeConnection(peer, dials=second_dials)
    transport._add(first, peer)  # type: ignore[arg-type]
    transport._add(second, peer)  # type: ignore[arg-type]
    of_the_larger = me > peer
    stays = second if first_dials == second_dials or second_dials == of_the_larger else first
    assert transport.connection_to(peer) is stays
    assert [first.is_closed, second.is_closed] == [stays is not first, stays is not second]
    transport._connections.clear()


@pytest.mark.parametrize("dials", [True, False])
@pytest.mark.parametrize("sessions", [(1, 2), (2, 1)])
async def test_a_peer_with_a_newer_session_gets_the_connection(
    network: Network, dials: bool, sessions: tuple[int, int]
) -> None:
    """If the newest connection always won, two processes with copies of one data directory would replace each other
    forever.
    """
    transport = network.make("b", known="ab")
    first, second = [FakeConnection("a", dials=d, session=s) for d, s in zip((dials, not dials), sessions, strict=True)]
    transport._add(first, "a")  # type: ignore[arg-type]
    transport._add(second, "a")  # type: ignore[arg-type]
    assert [first.is_closed, second.is_closed] == [sessions == (1, 2), sessions == (2, 1)]
    transport._connections.clear()


@pytest.mark.parametrize("sessions", [(0, 3), (3, 0), (3, 3)])
@pytest.mark.parametrize("second_dials", [True, False])
async def test_without_two_session_numbers_the_member_with_the_larger_id_makes_the_connection(
    network: Network, sessions: tuple[int, int], second_dials: bool
) -> None:
    """A peer of release 0.2.0 sends no session number. The missing number counts as 0."""
    transport = network.make("b", known="ab")
    first = FakeConnection("a", dials=not second_dials, session=sessions[0])
    second = FakeConnection("a", dials=second_dials, session=sessions[1])
    transport._add(first, "a")  # type: ignore[arg-type]
    transport._add(second, "a")  # type: ignore[arg-type]
    assert [first.is_closed, second.is_closed] == [second_dials, not second_dials]
    transport._connections.clear()


async def test_a_peer_with_a_new_data_directory_replaces_its_old_connection(network: Network) -> None:
    """The new data directory begins with session 1 again, so session numbers do not show which connection is newer."""
    transport = network.make("b", known="ab")
    old = FakeConnection("a", dials=False, session=7)
    new = FakeConnection("a", dials=False, session=1, incarnation="new")
    transport._add(old, "a")  # type: ignore[arg-type]
    transport._add(new, "a")  # type: ignore[arg-type]
    assert (old.is_closed, new.is_closed) == (True, False)
    transport._connections.clear()


async def test_a_peer_learns_that_another_process_has_a_newer_session(network: Network) -> None:
    judge, told = ScriptedAdmission(), ScriptedAdmission()
    judge.sessions["b"] = 7
    await network.start("a", admission=judge)
    await network.start("b", admission=told)
    await told.heard.wait()
    assert (told.reported[0], told.refusals) == (7, [])
    assert network.listeners["a"].log == []


async def test_an_address_where_a_member_may_be_is_dialed(network: Network, monkeypatch: pytest.MonkeyPatch) -> None:
    rounds = asyncio.Semaphore(0)
    monkeypatch.setattr(dialer.Dialer, "_pause", lambda *_: asyncio.sleep(0, rounds.release()))
    (a,) = await network.start("a", known="a")
    await network.start("b", known="b")
    a.set_peers({}, [(HOST, network.ports["b"]), (HOST, network.ports["a"])])
    await network.connected("a", "b")
    for _ in range(50):
        await rounds.acquire()
    before = len(network.listeners["a"].log)
    for _ in range(50):
        await rounds.acquire()
    assert len(network.listeners["a"].log) == before, "connected members and this member itself are not dialed"
    a.set_peers({})


async def test_a_former_peer_keeps_its_connection(network: Network, monkeypatch: pytest.MonkeyPatch) -> None:
    """A removed founder learns of its removal over its old connection, so no new connection may replace that one."""
    _, b = await network.start("a", "b", known="ab")
    await network.connected("a", "b")
    rounds = asyncio.Semaphore(0)
    monkeypatch.setattr(dialer.Dialer, "_pause", lambda *_: asyncio.sleep(0, rounds.release()))
    before = {name: list(network.listeners[name].log) for name in "ab"}
    b.set_peers({}, [(HOST, network.ports["a"])])
    async with asyncio.timeout(20):
        for _ in range(50):
            await rounds.acquire()
    assert {name: network.listeners[name].log for name in "ab"} == before
    b.set_peers({})


async def test_a_rejected_member_is_told_why(network: Network, caplog: pytest.LogCaptureFixture) -> None:
    """The rejected member learns the reason, whichever end has opened the connection."""
    for me, other in (("a", "b"), ("b", "a")):
        network.ports.clear()
        admission, sent_away = ScriptedAdmission(**{other: "wiped"}), ScriptedAdmission()
        (transport,) = await network.start(me, known="ab", admission=admission)
        with caplog.at_level(logging.WARNING):
            (second,) = await network.start(other, known="ab", admission=sent_away, born="cafe")
            async with asyncio.timeout(20):
                await sent_away.heard.wait()
        assert sent_away.refusals[0] == (me, "wiped", f"{other} is wiped")
        assert admission.claims[0] == Claim(other, "c", "cafe")
        assert not network.listeners[me].peers
        await transport.close()
        await second.close()
    assert "b is wiped" in await refusals(caplog)


async def test_only_the_expected_member_may_answer_a_call(network: Network, caplog: pytest.LogCaptureFixture) -> None:
    await network.start("a", known="a")
    b = network.make("b", known="b")
    for expected, proven in (("c", False), ("a", True), (None, True)):
        connection = await b.dial((HOST, network.ports["a"]), expected)
        assert connection is not None
        if proven:
            await until(lambda connection=connection: connection.peer == "a")  # type: ignore[misc]
            assert connection.discovers == (expected is None)
            connection.close()
        assert await connection.closed is proven
    assert network.listeners["b"].log == [("connected", "a"), ("disconnected", "a")] * 2
    assert await b.dial((HOST, network.ports["b"]), "a") is None, "nobody listens there"


async def test_a_connected_member_is_rejected_after_its_removal(
    network: Network, caplog: pytest.LogCaptureFixture
) -> None:
    admission, sent_away = ScriptedAdmission(), ScriptedAdmission()
    (a,) = await network.start("a", known="ab", admission=admission)
    await network.start("b", known="ab", admission=sent_away)
    await network.connected("a", "b")
    admission.rejected["b"] = "removed"
    a.review()
    assert not network.listeners["a"].peers
    async with asyncio.timeout(20):
        await sent_away.heard.wait()
    assert sent_away.refusals == [("a", "removed", "b is removed")]
    assert not await refusals(caplog), "a removal is no problem, so nothing is logged as a warning"


async def test_a_rejected_peer_that_stays_is_disconnected(network: Network, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(transport_module, "KEEP_ALIVE_S", 0.01)
    monkeypatch.setattr(peer_connection, "HANDSHAKE_TIMEOUT_S", 0.05)
    await network.start("a", admission=ScriptedAdmission(b="removed"))
    channel, reader, writer = await introduce(network, "a", "b")
    for _ in range(3):
        writer.write(channel.seal(b"\x07"))
    assert await gone(reader)
    writer.close()
    assert network.listeners["a"].log == []


async def test_a_peer_with_the_same_id_is_refused(network: Network, caplog: pytest.LogCaptureFixture) -> None:
    with caplog.at_level(logging.WARNING):
        await network.start("a")
        _, reader, writer = await introduce(network, "a", "a")
        assert await gone(reader)
        writer.close()
    assert "was a data directory copied?" in (await refusals(caplog))[0]


async def guest_of(
    network: Network, me: str, name: str = "new", key: bytes = KEY
) -> tuple[Channel, asyncio.StreamReader, asyncio.StreamWriter]:
    reader, writer = await network.raw(me)
    channel = Channel(Credentials(name, "", key), bytes(NONCE_BYTES), dialer=True)
    writer.write(channel.greeting())
    while channel.peer is None:
        channel.receive(await reader.read(4_096))
        writer.write(channel.take())
    return channel, reader, writer


async def answer(channel: Channel, reader: asyncio.StreamReader) -> Any:
    async with asyncio.timeout(20):
        while True:
            for payload in channel.receive(await reader.read(4_096)):
                return unpack(payload)


async def test_a_guests_question_reaches_only_the_admission(network: Network) -> None:
    admission = ScriptedAdmission()
    await network.start("a", admission=admission)
    channel, reader, writer = await guest_of(network, "a")
    for question in ("one", "two"):
        writer.write(channel.seal(pack(question)))
        assert await answer(channel, reader) == {"answer": question}
    assert admission.asked == ["one", "two"]
    assert network.listeners["a"].log == []
    writer.close()


@pytest.mark.parametrize("questions", [("crash",), ("wait", "more")])
async def test_a_guest_whose_question_fails_is_disconnected(
    network: Network, caplog: pytest.LogCaptureFixture, questions: tuple[str, ...]
) -> None:
    admission = ScriptedAdmission()
    await network.start("a", admission=admission)
    if len(questions) > 1:
        admission.may_answer.clear()
    channel, reader, writer = await guest_of(network, "a")
    for question in questions:
        writer.write(channel.seal(pack(question)))
    assert await gone(reader)
    writer.close()
    assert ("guest_request_failed" in caplog.text) == (questions == ("crash",))


async def test_the_number_and_the_time_of_guests_are_limited(network: Network, monkeypatch: pytest.MonkeyPatch) -> None:
    (a,) = await network.start("a", admission=ScriptedAdmission())
    ends = [await guest_of(network, "a", f"g{n}") for n in range(GUESTS_MAX + 2)]
    assert await gone(ends[0][1])
    assert await gone(ends[1][1])
    assert len(a._guests) <= GUESTS_MAX
    monkeypatch.setattr(peer_connection, "GUEST_S", 0.0)
    for end in ends[2:]:
        assert await gone(end[1])
    for end in ends:
        end[2].close()


async def test_a_transport_without_admission_accepts_no_guests(network: Network) -> None:
    await network.start("a")
    _, reader, writer = await guest_of(network, "a")
    assert await gone(reader)
    writer.close()


def transport_of(
    admission: PeerAdmission | None = None, peers: Mapping[str, tuple[str, int]] | None = None
) -> tuple[Transport, RecordingListener]:
    """Return (transport, listener) of member "a". The transport opens no sockets."""
    listener = RecordingListener()
    return Transport(Credentials("a", "c", KEY), peers or {}, listener, admission=admission), listener


def scripted(transport: Transport, name: str, *, cluster: str = "c", address: str = "", **more: Any) -> ScriptedPeer:
    return ScriptedPeer(transport, Credentials(name, cluster, KEY, address=address), **more)


async def test_guests_that_arrive_in_one_turn_of_the_event_loop_are_limited_too() -> None:
    transport, _ = transport_of(ScriptedAdmission())
    guests = [scripted(transport, f"g{n}", cluster="") for n in range(GUESTS_MAX + 3)]
    for guest in guests:
        guest.prove()
    assert [guest.is_closed for guest in guests] == [True] * 3 + [False] * GUESTS_MAX


async def test_only_the_newest_connection_of_a_peer_counts() -> None:
    transport, listener = transport_of()
    first, second = scripted(transport, "b"), scripted(transport, "b")
    first.prove(1)
    second.prove(2)
    first.say(3)
    assert await first.connection.closed
    second.say(4)
    transport.send("b", {"n": 5})
    assert listener.log == [("connected", "b"), ("b", 1), ("disconnected", "b"), ("connected", "b"), ("b", 2), ("b", 4)]
    assert (second.messages(), second.is_closed) == ([{"n": 5}], False)


async def test_a_connection_that_looks_for_members_replaces_none() -> None:
    transport, listener = transport_of()
    known = scripted(transport, "A")
    known.prove()
    # This member has dialed `found`, and has the larger id ("a" > "A"). So `found` would replace `known` if it were an
    # ordinary connection.
    found = scripted(transport, "A", dials=True, discovers=True)
    found.prove()
    new = scripted(transport, "d", dials=True, discovers=True)
    new.prove()
    assert [peer.is_closed for peer in (known, found, new)] == [False, True, False]
    assert listener.log == [("connected", "A"), ("connected", "d")]


@pytest.mark.parametrize("discovers", [True, False])
async def test_this_member_is_no_peer_of_itself(caplog: pytest.LogCaptureFixture, discovers: bool) -> None:
    """A connection to a peer with the member's own id is closed.

    If the member did not know who listens at the address, it may have reached itself. So no refusal is logged.
    """
    transport, listener = transport_of()
    itself = scripted(transport, "a", dials=True, discovers=discovers)
    itself.prove()
    refused = "the peer has the id of this node, a; was a data directory copied?"
    assert (itself.is_closed, listener.log) == (True, [])
    assert await refusals(caplog) == ([] if discovers else [refused])


async def test_the_oldest_unproven_connection_makes_room_for_a_new_one() -> None:
    transport, _ = transport_of(ScriptedAdmission())
    member, guest = scripted(transport, "b"), scripted(transport, "g", cluster="")
    member.prove()
    guest.prove()
    strangers = [scripted(transport, "s") for _ in range(UNPROVEN_MAX)]
    assert not any(peer.is_closed for peer in (member, guest, *strangers)), "only strangers count"
    strangers.append(scripted(transport, "s"))
    assert (member.is_closed, guest.is_closed) == (False, False)
    assert [stranger.is_closed for stranger in strangers] == [True] + [False] * UNPROVEN_MAX


async def test_the_oldest_guest_makes_room_for_a_new_one() -> None:
    transport, _ = transport_of(ScriptedAdmission())
    guests = [scripted(transport, f"g{number}", cluster="") for number in range(GUESTS_MAX + 1)]
    for guest in guests[:-1]:
        guest.prove()
    assert not any(guest.is_closed for guest in guests)
    guests[-1].prove()
    assert [guest.is_closed for guest in guests] == [True] + [False] * GUESTS_MAX


async def test_a_guest_that_has_left_gets_no_answer() -> None:
    admission = ScriptedAdmission()
    admission.may_answer.clear()
    transport, _ = transport_of(admission)
    guest = scripted(transport, "g", cluster="")
    guest.prove("one")
    await until(lambda: admission.asked)
    (task,) = transport._guests.values()
    assert task is not None
    guest.lose(None)
    await asyncio.wait([task])
    assert task.cancelled()


@pytest.mark.parametrize(
    ("message", "reported", "told"),
    [
        ({"code": "copied", "detail": "twice", "session": 7}, [7], []),
        ({"code": "copied", "detail": "twice"}, [], [("b", "copied", "twice")]),
        ({"code": "wiped", "detail": "gone", "session": 7}, [], [("b", "wiped", "gone")]),
    ],
)
async def test_a_rejection_by_a_peer_reaches_the_admission(
    caplog: pytest.LogCaptureFixture,
    message: dict[str, Any],
    reported: list[int],
    told: list[tuple[str, str, str]],
) -> None:
    admission = ScriptedAdmission()
    for one in (admission, None):
        transport, listener = transport_of(one)
        peer = scripted(transport, "b")
        peer.prove({"type": "refused", **message})
        assert (peer.is_closed, peer.connection.rejected_by_peer) == (True, True)
        assert listener.log == [("connected", "b")]
    assert (admission.reported, admission.refusals, await refusals(caplog)) == (reported, told, [])


@pytest.mark.parametrize(
    ("address", "known", "invalid_for"),
    [
        ("old:7400", "", None),
        ("new:7400", "", "new"),
        ("new:7400", "old", "new"),
        ("", "old", None),
        ("", "new", "new"),
        ("", "", None),
    ],
)
async def test_a_certificate_is_compared_with_the_stated_address_or_else_with_the_known_one(
    address: str, known: str, invalid_for: str | None
) -> None:
    transport, listener = transport_of(peers={"b": (known, 7400)} if known else {})
    peer = scripted(transport, "b", address=address, extra={"peercert": {"subjectAltName": (("DNS", "old"),)}})
    peer.prove()
    detail = f"the TLS certificate of the node at {invalid_for} is not valid for that address"
    rejection = {"type": "refused", "code": "certificate", "detail": detail}
    assert peer.messages() == ([rejection | {"steps": ()}] if invalid_for else [])
    assert listener.peers == (set() if invalid_for else {"b"})


@pytest.mark.parametrize(
    ("more", "steps"), [({"steps": [{"action": "see_log"}]}, (SEE_LOG,)), ({"steps": []}, ()), ({}, ())]
)
async def test_a_refusal_has_the_steps_that_the_peer_sends(
    more: dict[str, Any], steps: tuple[ServiceStep, ...]
) -> None:
    admission = ScriptedAdmission()
    transport, _ = transport_of(admission)
    scripted(transport, "b").prove({"type": "refused", "code": "removed", "detail": "restart it", **more})
    assert [steps_of(detail) for _, _, detail in admission.refusals] == [steps]


async def test_a_rejected_copy_of_a_member_does_not_end_the_connection_of_that_member() -> None:
    admission = ScriptedAdmission()
    transport, listener = transport_of(admission)
    member, copy = scripted(transport, "b"), scripted(transport, "b")
    member.prove()
    admission.sessions["b"] = 7
    copy.prove()
    transport.send("b", {"n": 1})
    detail = "the peer claims session 0, but its open session is 7"
    assert copy.messages() == [{"type": "refused", "code": "copied", "detail": detail, "steps": (), "session": 7}]
    assert (member.messages(), listener.log) == ([{"n": 1}], [("connected", "b")])


async def test_only_members_that_are_no_longer_accepted_are_rejected() -> None:
    admission = ScriptedAdmission()
    transport, listener = transport_of(admission)
    b, c = (scripted(transport, name) for name in "bc")
    b.prove()
    c.prove()
    admission.rejected["b"] = "removed"
    transport.review()
    assert (listener.peers, c.messages()) == ({"c"}, [])
    assert b.messages() == [{"type": "refused", "code": "removed", "detail": "b is removed", "steps": ()}]
    await transport.close()
    assert b.is_closed, "the member that was rejected has not closed the connection itself"


async def test_a_closed_transport_has_no_connection_and_dials_nobody(network: Network) -> None:
    (started,) = await network.start("a", known="ab")
    await started.close()
    started.set_peers({})
    started.set_peers(network.where("b"))
    transport, _ = transport_of(ScriptedAdmission())
    transport.set_peers(network.where("b"))
    assert [task for each in (started, transport) for task in each._dialer.tasks if not task.done()] == []
    peers = [scripted(transport, "b"), scripted(transport, "g", cluster=""), scripted(transport, "s")]
    for peer in peers[:2]:
        peer.prove()
    await transport.close()
    assert [peer.is_closed for peer in peers] == [True] * 3


async def test_a_new_session_is_shown_to_the_next_peers() -> None:
    transport, _ = transport_of()
    before = scripted(transport, "b")
    transport.set_session(7)
    after = scripted(transport, "c")
    for peer in (before, after):
        peer.prove()
    assert (before.claim, after.claim) == (Claim("a", "c", ""), Claim("a", "c", "", session=7))


async def test_a_member_that_reaches_itself_through_a_name_suspects_no_copy(network, caplog):
    (transport,) = await network.start("a")
    transport.credentials = replace(transport.credentials, session=7)
    transport.set_peers({}, ((HOST, network.ports["a"]),))
    seen, proven = [], transport.proven
    transport.proven = lambda connection, claim: (seen.append(connection.dials), proven(connection, claim))
    await until(lambda: False in seen)
    assert await refusals(caplog) == []
