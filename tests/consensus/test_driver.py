"""Tests the driver with three members on real sockets and files, and with a single member in virtual time."""

from __future__ import annotations

import asyncio
import errno
import logging
import random
from collections.abc import AsyncIterator, Callable, Iterator, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import pytest

from peercron import __version__
from peercron.clock import ManualClock, SystemClock
from peercron.consensus.configurations import founding
from peercron.consensus.driver import Driver
from peercron.consensus.file_operations import FolderDisk
from peercron.consensus.journal import Journal
from peercron.consensus.log_storage import LogStorage
from peercron.consensus.messages import Message, ProtocolError
from peercron.consensus.replica import Replica
from peercron.consensus.snapshot_store import SnapshotStore
from peercron.consensus.step_output import Output
from peercron.consensus.transport import Transport
from peercron.core.model.members import Role, Seat
from peercron.errors import DiskFull, NoLeader, TooOld
from peercron.formats.wire.frames import Credentials, secret_key
from tests.consensus.replica_harness import Timing, Values, caught_up_disk, command, voters
from tests.polling import until_idle
from tests.reserved_ports import free_port

pytestmark = pytest.mark.usefixtures("idle_time")

HOST = "127.0.0.1"
#: Small, so that a few entries are enough for a snapshot.
JOURNAL_BYTES_MAX = 20_000
HEARTBEAT_S = 0.05


@dataclass
class RecordingListener:
    """Takes the place of a node, and records what the driver reports."""

    machine: Values
    moved: asyncio.Event
    mails: list[tuple[str, str, Any]] = field(default_factory=list)
    reason: str | None = None
    fails: bool = False

    def before_turn(self) -> None:
        """Do nothing, because this listener has nothing to propose."""

    def after_turn(self, out: Output) -> None:
        self.moved.set()
        if self.fails:
            raise RuntimeError("an error in the listener")

    def mail(self, peer: str, kind: str, body: Any) -> None:
        self.mails.append((peer, kind, body))

    def halted(self, reason: str) -> None:
        self.reason = reason
        self.moved.set()

    def connections_changed(self) -> None:
        self.moved.set()

    def snapshot_blocks(self) -> Iterator[bytes]:
        yield b" ".join(self.machine.values)


class Member:
    """One member with its disk and its transport."""

    def __init__(self, name: str, ports: dict[str, int], folder: Path, moved: asyncio.Event) -> None:
        self.name = name
        self.machine = Values()
        self.listener = RecordingListener(self.machine, moved)
        self.disk = FolderDisk(folder, durable=False)
        clock = SystemClock()
        others = {peer: (HOST, port) for peer, port in ports.items() if peer != name}
        journal = Journal(self.disk, founding(voters(*sorted(ports))))
        storage = LogStorage(journal, SnapshotStore(self.disk))
        self.replica = Replica(name, storage, self.machine, Timing(), random.Random(name), clock.monotonic())
        self.driver = Driver(self.replica, clock, self.listener, HEARTBEAT_S, JOURNAL_BYTES_MAX)
        self.transport = Transport(Credentials(name, "c", secret_key(b"s")), others, self.driver)
        self.port = ports[name]

    async def start(self) -> None:
        await self.transport.start(HOST, self.port)
        self.driver.start(self.transport)

    def propose(self, payload: bytes) -> None:
        self.replica.propose([(1, payload)])
        self.driver.schedule_turn()


class ThreeMembers:
    def __init__(self, folder: Path) -> None:
        self.folder, self.moved = folder, asyncio.Event()
        self.ports = {name: free_port() for name in "abc"}
        self.members = [self.make(name) for name in "abc"]

    def make(self, name: str) -> Member:
        return Member(name, self.ports, self.folder / name, self.moved)

    async def until(self, condition: Callable[[], bool]) -> None:
        async with asyncio.timeout(30):
            while not condition():
                self.moved.clear()
                await self.moved.wait()

    async def leader(self) -> Member:
        found: list[Member] = []

        def led() -> bool:
            alive = [m for m in self.members if m.driver.halt_reason is None]
            found[:] = [m for m in alive if m.replica.kernel.noop_applied]
            return len(found) == 1 and all(m.replica.kernel.leader == found[0].name for m in alive)

        await self.until(led)
        return found[0]


@pytest.fixture
async def three(tmp_path: Path) -> AsyncIterator[ThreeMembers]:
    three = ThreeMembers(tmp_path)
    for member in three.members:
        await member.start()
    yield three
    for member in three.members:
        await member.driver.close()


def soon() -> float:
    return asyncio.get_running_loop().time() + 20


async def test_a_proposal_of_any_member_is_applied_by_all(three: ThreeMembers) -> None:
    await three.leader()
    for member in three.members:
        member.propose(member.name.encode())
    await three.until(lambda: all(sorted(m.machine.values) == [b"a", b"b", b"c"] for m in three.members))
    first, *others = three.members
    assert all(m.machine.values == first.machine.values for m in others)


async def test_flushes_and_campaigns_are_counted(three: ThreeMembers) -> None:
    leader = await three.leader()
    counters = leader.driver.counters
    before = counters.flush_s.count
    leader.propose(b"x")
    await three.until(lambda: b"x" in leader.machine.values)
    assert counters.flush_s.count > before
    assert counters.flush_s.sum > 0
    assert sum(member.replica.campaigns for member in three.members) >= 1


async def test_a_read_sees_what_was_written_before_it(three: ThreeMembers) -> None:
    leader = await three.leader()
    for number in range(5):
        leader.propose(b"%d" % number)
        await three.until(lambda number=number: len(leader.machine.values) == number + 1)  # type: ignore[misc]
        for member in three.members:
            await member.driver.read_barrier(soon())
            assert len(member.machine.values) == number + 1


async def test_a_read_continues_as_soon_as_its_entry_is_applied(three: ThreeMembers) -> None:
    leader = await three.leader()
    next_index = leader.replica.kernel.applied + 1
    waiting = asyncio.ensure_future(leader.driver._wait_applied(next_index, asyncio.get_running_loop().time() + 3))
    await asyncio.sleep(0)
    leader.propose(b"x")
    await waiting
    assert leader.machine.values == [b"x"]


async def test_a_read_does_not_wait_for_an_entry_that_is_applied(three: ThreeMembers) -> None:
    leader = await three.leader()
    waiting = leader.driver._wait_applied(leader.replica.kernel.applied, soon())
    with pytest.raises(StopIteration):
        waiting.send(None)


async def test_the_answer_to_a_cancelled_read_is_ignored(three: ThreeMembers) -> None:
    driver = (await three.leader()).driver
    cancelled = driver._reads[0] = asyncio.get_running_loop().create_future()
    cancelled.cancel()
    driver._answer_reads(Output(reads=[(0, 5), (0, None), (99, 5)]))


async def test_a_read_fails_without_a_majority(three: ThreeMembers) -> None:
    leader = await three.leader()
    for member in three.members:
        if member is not leader:
            await member.driver.close()
    with pytest.raises(NoLeader):
        await leader.driver.read_barrier(asyncio.get_running_loop().time() + 0.3)


async def test_a_stopped_leader_is_replaced_and_catches_up_after_its_restart(three: ThreeMembers) -> None:
    leader = await three.leader()
    leader.propose(b"before")
    await three.until(lambda: all(m.machine.values == [b"before"] for m in three.members))
    await leader.driver.close()
    next_leader = await three.leader()
    assert next_leader is not leader
    next_leader.propose(b"after")
    again = three.make(leader.name)
    three.members[three.members.index(leader)] = again
    await again.start()
    await three.until(lambda: again.machine.values == [b"before", b"after"])


async def test_a_member_with_a_failed_disk_stops_and_acknowledges_nothing_more(
    three: ThreeMembers, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    leader = await three.leader()
    said: list[str] = []
    send = leader.transport.send

    def heard(peer: str, message: Any) -> None:
        said.append(message["type"])
        send(peer, message)

    monkeypatch.setattr(leader.transport, "send", heard)

    def full(name: str) -> None:
        said.append("full")
        raise DiskFull("no room left in log: No space left on device (0 of 6 MiB free); make room there")

    monkeypatch.setattr(leader.disk, "sync", full)
    with caplog.at_level(logging.CRITICAL):
        leader.propose(b"lost?")
        await three.until(lambda: leader.listener.reason is not None)
    assert leader.listener.reason == "no room left in log: No space left on device (0 of 6 MiB free); make room there"
    assert isinstance(leader.driver.halt_error, DiskFull)
    assert [record.exc_info for record in caplog.records if record.message == "consensus_halted"] == [None]
    assert said[said.index("full") :] == ["full"]
    assert leader.machine.values == []
    other = await three.leader()
    assert other is not leader
    with pytest.raises(NoLeader):
        await leader.driver.read_barrier(soon())


async def test_a_member_that_is_too_old_halts_and_takes_no_snapshot(
    three: ThreeMembers, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    await three.leader()
    old = three.members[0]

    def apply(index: int, now_ms: int, payloads: tuple[bytes, ...]) -> None:
        raise TooOld(f"entry {index} is of an unknown kind")

    monkeypatch.setattr(old.machine, "apply", apply)
    with caplog.at_level(logging.CRITICAL):
        three.members[1].propose(b"x")
        await three.until(lambda: old.listener.reason is not None)
    assert old.listener.reason is not None
    cure = f"this node runs peercron {__version__}; upgrade it, and it continues where it stopped"
    assert old.listener.reason.endswith(f" is of an unknown kind; {cure}")
    assert isinstance(old.driver.halt_error, TooOld)
    assert [record.exc_info for record in caplog.records if record.message == "consensus_halted"] == [None]
    assert old.driver.take_snapshot() is None
    await three.until(lambda: all(m.machine.values == [b"x"] for m in three.members[1:]))


async def test_an_error_in_the_listener_does_not_stop_the_turns(
    three: ThreeMembers, caplog: pytest.LogCaptureFixture
) -> None:
    leader = await three.leader()
    with caplog.at_level(logging.ERROR):
        leader.listener.fails = True
        leader.propose(b"x")
        await three.until(lambda: all(m.machine.values == [b"x"] for m in three.members))
        before = leader.driver.turns
        await three.until(lambda: leader.driver.turns > before + 3)
        leader.listener.fails = False
    assert leader.driver.halt_reason is None
    assert "turn_listener_failed" in caplog.text


async def test_snapshots_are_taken_in_the_background_and_shrink_the_journal(
    three: ThreeMembers,
) -> None:
    leader = await three.leader()
    for number in range(60):
        leader.propose(b"%d-" % number + b"x" * 1_000)
        await three.until(lambda number=number: len(leader.machine.values) == number + 1)  # type: ignore[misc]
    await three.until(lambda: all(m.replica.storage.snapshot_index > 1 for m in three.members))
    assert len([n for n in leader.disk.names() if n.startswith("wal-")]) <= 2
    values = leader.machine.values
    await leader.driver.close()
    again = three.make(leader.name)
    three.members[three.members.index(leader)] = again
    await again.start()
    await three.until(lambda: again.machine.values == values)


async def test_a_snapshot_that_lacks_a_file_descriptor_is_tried_again(
    three: ThreeMembers, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("peercron.consensus.snapshotter.RETRY_S", 0.01)
    leader = await three.leader()
    publish, failures = leader.disk.publish, 3

    def fail_at_first(name: str, final: str) -> None:
        nonlocal failures
        failures -= 1
        if failures >= 0:
            raise OSError(errno.EMFILE, "Too many open files")
        publish(name, final)

    monkeypatch.setattr(leader.disk, "publish", fail_at_first)
    for number in range(60):
        leader.propose(b"%d-" % number + b"x" * 1_000)
        await three.until(lambda number=number: len(leader.machine.values) == number + 1)  # type: ignore[misc]
    await three.until(lambda: leader.replica.storage.snapshot_index > 1)
    assert leader.driver.halt_reason is None
    assert leader.driver.counters.snapshots["failed"] == 3


async def test_mail_reaches_the_listener_of_the_peer(three: ThreeMembers) -> None:
    await three.leader()
    a, b, _ = three.members
    a.replica.mail("b", "greeting", (1, "x"))
    a.driver.schedule_turn()
    await three.until(lambda: b.listener.mails != [])
    assert b.listener.mails == [("a", "greeting", (1, "x"))]


async def test_simultaneous_requests_share_a_turn(three: ThreeMembers) -> None:
    """A burst of messages must not cost one turn for each message."""
    driver = (await three.leader()).driver
    before = driver.turns
    for _ in range(100):
        driver.schedule_turn()
    for _ in range(3):
        await asyncio.sleep(0)
    assert before < driver.turns < before + 50


# One member in virtual time. The test plays its peers.


class LoneDriver:
    """Runs the driver of member "a", and takes the place of its transport."""

    def __init__(self, clock: ManualClock, *peers: str) -> None:
        self.clock = clock
        self.disk = caught_up_disk("a", *peers)
        machine = Values()
        storage = LogStorage(Journal(self.disk, founding(voters("a", *peers))), SnapshotStore(self.disk))
        self.replica = Replica("a", storage, machine, Timing(), random.Random(2), clock.monotonic())
        self.listener = RecordingListener(machine, asyncio.Event())
        self.driver = Driver(self.replica, clock, self.listener, HEARTBEAT_S)
        #: (monotonic seconds, peer, message) of what was sent since the last call of `take` or `lead`.
        self.sent: list[tuple[float, str, Message]] = []
        self.is_closed = False
        self.driver.start(self)
        for peer in peers:
            self.driver.peer_connected(peer)

    # The interface of the transport.

    def send(self, peer: str, message: Mapping[str, Any]) -> None:
        self.sent.append((self.clock.monotonic(), peer, dict(message)))

    async def close(self) -> None:
        self.is_closed = True

    # Called by the test.

    def take(self, kind: str) -> list[tuple[float, str]]:
        """Return (monotonic seconds, peer) of the sent messages of this type, and forget all messages."""
        sent, self.sent = self.sent, []
        return [(at_s, peer) for at_s, peer, message in sent if message["type"] == kind]

    def receive(self, peer: str, kind: str, **fields: Any) -> None:
        self.driver.peer_message(
            peer, {"type": kind, "_t": self.replica.kernel.term, "_w": self.clock.wall_ms(), **fields}
        )

    def acknowledge(self, peer: str) -> None:
        """Let a peer acknowledge the whole log and the last message of this leader."""
        index, step = self.replica.journal.last[0], self.replica._read_index.step
        self.receive(peer, "next_node_idx", next_node_idx=index + 1, reset=False, success=True, step=step)

    async def run(self, seconds: float = 0.0) -> None:
        """Let time pass in small steps. As with real clocks, timers fire a little after their due time."""
        end_s = self.clock.monotonic() + seconds
        await settle()
        while self.clock.monotonic() < end_s:
            self.clock.advance(0.0047)
            await settle()

    async def lead(self) -> None:
        """Let "b" elect this member as the leader, and acknowledge its whole log."""
        while not self.sent or self.sent[-1][2]["type"] != "prevote":
            await self.run(0.01)
        self.receive("b", "prevote_ok", round=self.sent[-1][2]["round"])
        await self.run()
        self.receive("b", "response_vote", term=self.replica.kernel.term)
        await self.run()
        self.acknowledge("b")
        await self.run()
        assert self.replica.kernel.noop_applied
        self.sent.clear()


async def settle() -> None:
    """Run all callbacks that are ready."""
    await until_idle()


@pytest.fixture
async def clock(monkeypatch: pytest.MonkeyPatch) -> ManualClock:
    """Return the clock of the event loop and of the member."""
    clock = ManualClock(monotonic=1_000.0, wall_ms=1_000_000)
    monkeypatch.setattr(asyncio.get_running_loop(), "time", clock.monotonic)
    return clock


async def test_an_idle_leader_only_sends_heartbeats(clock: ManualClock) -> None:
    member = LoneDriver(clock, "b", "c")
    await member.lead()
    turns, flushes = member.driver.turns, member.driver.counters.flush_s.count
    timers = member.driver.counters.lag_s.count
    for _ in range(5):
        await member.run(0.2)
        member.acknowledge("b")
    beats = [at_s for at_s, peer in member.take("append_entries") if peer == "b"]
    assert 17 <= len(beats) <= 21
    assert member.driver.turns - turns <= len(beats) + 1, "an idle leader takes turns only for its heartbeats"
    assert member.driver.counters.flush_s.count == flushes
    assert member.driver.counters.lag_s.count - timers <= 2 * len(beats), "its timer sleeps between two heartbeats"
    assert member.driver.counters.lag_s.sum < 0.1


async def idle_only_member(clock: ManualClock) -> LoneDriver:
    member = LoneDriver(clock)
    member.driver.is_idle = lambda: True
    await member.run(0.1)
    assert member.driver.rests
    return member


async def test_an_only_member_syncs_and_applies_in_one_turn_and_reads_without_one(clock: ManualClock) -> None:
    member = await idle_only_member(clock)
    turns, applied_at_sync = member.driver.turns, []
    member.disk.before = lambda _: applied_at_sync.extend(member.listener.machine.values)
    member.replica.propose([(1, b"x")])
    member.driver.schedule_turn()
    await member.run()
    await member.driver.read_barrier(soon())
    assert (member.listener.machine.values, applied_at_sync, member.driver.turns - turns) == ([b"x"], [], 1)


async def test_an_only_member_applies_nothing_that_its_disk_has_refused(clock: ManualClock) -> None:
    member = await idle_only_member(clock)
    member.disk.sync_fails = True
    member.replica.propose([(1, b"x")])
    member.driver.schedule_turn()
    await member.run()
    assert member.listener.machine.values == []
    with pytest.raises(NoLeader):
        await member.driver.read_barrier(soon())


async def test_an_only_member_has_one_turn_a_second_unless_its_node_needs_more(clock: ManualClock) -> None:
    member = await idle_only_member(clock)
    turns, timers = member.driver.turns, member.driver.counters.lag_s.count
    await member.run(3)
    assert (member.driver.turns - turns, member.driver.counters.lag_s.count - timers) == (3, 3)
    member.driver.is_idle = lambda: False
    member.driver.schedule_turn()
    await member.run(1)
    assert member.driver.turns - turns >= 20


async def test_a_learner_ends_the_rest_and_its_seat_has_the_time_of_the_change(clock: ManualClock) -> None:
    member = await idle_only_member(clock)
    clock.advance(30.0)
    seats = member.replica.configuration.seats
    assert member.driver.change_members((*seats, Seat("b", "b", "b:1", Role.LEARNER, Role.LEARNER))) is None
    assert member.replica.configuration.at_ms == clock.wall_ms()
    assert not member.replica.is_alone, "a seat counts before its commit"
    await member.run(0.1)
    assert not member.driver.rests
    member.driver.peer_connected("b")
    await member.run(0.5)
    assert len(member.take("append_entries")) >= 8
    assert member.driver.change_members(seats) is None
    assert not member.replica.is_alone, "the removal is not committed"
    member.driver.peer_disconnected("b")
    await member.run()
    assert member.driver.rests


async def test_a_proposal_that_waits_for_a_transfer_keeps_an_only_member_awake(clock: ManualClock) -> None:
    member = await idle_only_member(clock)
    member.replica.transfer_leadership(None, clock.monotonic() + 0.2)
    member.replica.propose([(1, b"x")])
    member.driver.schedule_turn()
    await member.run(0.4)
    assert (member.listener.machine.values, member.driver.rests) == ([b"x"], True)


async def test_the_silence_of_a_leader_counts_unless_this_process_was_stalled(clock: ManualClock) -> None:
    heartbeat = {"term": 1, "commit_index": 1, "prevLogIdx": 1, "prevLogTerm": 0, "entries": (), "step": 1}
    for stalls in (False, True):
        member = LoneDriver(clock, "b", "c")
        member.receive("b", "append_entries", quiet=False, **heartbeat)
        await member.run(0.2)
        assert member.take("prevote") == []
        if stalls:
            lag_s = member.driver.counters.lag_s.sum
            clock.advance(30.0)
            await settle()
            assert member.driver.counters.lag_s.sum - lag_s > 29.0
            assert member.take("prevote") == [], "the leader's messages may be waiting unread"
        await member.run(0.5)
        assert {peer for _, peer in member.take("prevote")} == {"b", "c"}
        await member.driver.close()


async def test_a_leader_that_falls_silent_after_many_heartbeats_is_replaced(clock: ManualClock) -> None:
    """A heartbeat without news only postpones the next election. The driver runs no turn for it."""
    member = LoneDriver(clock, "b", "c")
    heartbeat = {"term": 1, "commit_index": 1, "prevLogIdx": 1, "prevLogTerm": 0, "entries": (), "step": 1}
    member.receive("b", "append_entries", quiet=False, **heartbeat)
    await member.run()
    turns = member.driver.turns
    for _ in range(12):
        await member.run(0.1)
        member.receive("b", "append_entries", quiet=True, **heartbeat)
    assert (member.take("prevote"), member.driver.turns - turns) == ([], 0)
    await member.run(0.6)
    assert {peer for _, peer in member.take("prevote")} == {"b", "c"}


async def test_messages_of_elections_are_answered_before_other_work(clock: ManualClock) -> None:
    member = LoneDriver(clock, "b", "c")
    await settle()
    log = {"last_log_index": 1, "last_log_term": 0}
    member.sent.clear()
    member.receive("b", "prevote", round=7, term=1, **log)
    assert [peer for _, peer in member.take("prevote_ok")] == ["b"]
    member.receive("b", "request_vote", term=1, transfer=False, **log)
    assert [peer for _, peer in member.take("response_vote")] == ["b"]
    member.receive("b", "read", id=1)
    assert member.sent == []
    await settle()
    assert [peer for _, peer in member.take("read_at")] == ["b"]


async def test_a_new_connection_is_used_at_once(clock: ManualClock) -> None:
    member = LoneDriver(clock, "b")
    await settle()
    for change in (member.driver.peer_disconnected, member.driver.peer_connected):
        member.sent.clear()
        member.listener.moved.clear()
        change("b")
        assert member.listener.moved.is_set(), "the node shows its connections, so it must hear of each change"
        await settle()
    assert [peer for _, peer in member.take("position")] == ["b"]


async def test_commands_that_are_proposed_before_a_turn_are_part_of_it(
    clock: ManualClock, monkeypatch: pytest.MonkeyPatch
) -> None:
    member = LoneDriver(clock, "b")
    await member.lead()
    last = member.replica.journal.last[0]
    many = [(seq, b"x") for seq in range(1_000)]
    monkeypatch.setattr(member.listener, "before_turn", lambda: member.replica.propose([many.pop()] if many else []))
    member.driver.schedule_turn()
    await settle()
    assert member.replica.journal.last[0] == last + 1
    member.replica.propose(many)
    many.clear()
    member.driver.schedule_turn()
    await settle()
    assert member.replica.journal.last[0] == last + 1 + 32, "the turns go on until all proposals are in the log"


async def test_the_loss_of_the_leader_is_handled_before_other_work(clock: ManualClock) -> None:
    member = LoneDriver(clock, "b", "c")
    heartbeat = {"term": 1, "commit_index": 1, "prevLogIdx": 1, "prevLogTerm": 0, "entries": (), "step": 1}
    member.receive("b", "append_entries", quiet=False, **heartbeat)
    await settle()
    turns = member.driver.turns
    member.driver.peer_disconnected("c")
    assert (member.driver.turns, member.driver.connected) == (turns, {"b"})
    await settle()
    member.driver.peer_connected("c")
    await settle()
    turns = member.driver.turns
    member.sent.clear()
    member.driver.peer_disconnected("b")
    assert (member.driver.turns, member.driver.connected) == (turns + 1, {"c"})
    assert [peer for _, peer in member.take("prevote")] == ["c"]


@pytest.mark.parametrize("urgent", [True, False])
async def test_only_an_urgent_read_sends_messages_at_once(clock: ManualClock, urgent: bool) -> None:
    member = LoneDriver(clock, "b", "c")
    await member.lead()
    await member.run(HEARTBEAT_S / 2)
    member.sent.clear()
    began_s = clock.monotonic()
    reading = asyncio.ensure_future(member.driver.read_barrier(began_s + 1.0, urgent=urgent))
    await member.run()
    assert bool(member.take("append_entries")) is urgent
    await member.run(HEARTBEAT_S)
    beats = [message for _, peer, message in member.sent if (peer, message["type"]) == ("b", "append_entries")]
    assert {not message["quiet"] for message in beats} == {urgent}, "other reads wait for a regular acknowledgement"
    member.acknowledge("b")
    await member.run()
    assert reading.done()
    await reading
    assert member.driver._reads == {}


async def test_a_read_ends_at_its_deadline(clock: ManualClock) -> None:
    member = LoneDriver(clock, "b", "c")
    await member.lead()
    applied = member.replica.kernel.applied
    began_s = clock.monotonic()
    unconfirmed = asyncio.ensure_future(member.driver.read_barrier(began_s + 0.2))
    behind = asyncio.ensure_future(member.driver._wait_applied(applied + 1, began_s + 0.2))
    await member.run(0.19)
    assert not unconfirmed.done()
    assert not behind.done()
    await member.run(0.03)
    with pytest.raises(NoLeader):
        await unconfirmed
    with pytest.raises(NoLeader, match="this node has not caught up with the leader in time"):
        await behind
    assert member.driver._reads == {}
    member.replica.propose([(1, b"x")])
    member.driver.schedule_turn()
    await member.run()
    member.acknowledge("b")
    await member.run()
    assert member.driver._applied_waiters == []


async def test_a_read_at_a_follower_waits_until_the_follower_has_caught_up(clock: ManualClock) -> None:
    member = LoneDriver(clock, "b", "c")
    leader = {"term": 1, "prevLogIdx": 1, "prevLogTerm": 0, "step": 1, "quiet": False}
    member.receive("b", "append_entries", commit_index=1, entries=(), **leader)
    reading = asyncio.ensure_future(member.driver.read_barrier(clock.monotonic() + 0.2))
    await member.run()
    member.receive("b", "read_at", id=1, index=2)
    await member.run()
    assert not reading.done()
    member.receive("b", "append_entries", commit_index=2, entries=((command(b"x"), 2, 1),), **leader)
    await member.run()
    await reading
    assert member.listener.machine.values == [b"x"]


async def test_a_read_without_a_leader_asks_again_from_time_to_time(clock: ManualClock) -> None:
    member = LoneDriver(clock, "b", "c")
    late = asyncio.ensure_future(member.driver.read_barrier(clock.monotonic()))
    await member.run()
    assert (late.done(), member.driver._read_tokens) == (True, 0), "no time is left, so nobody is asked"
    assert isinstance(late.exception(), NoLeader)
    reading = asyncio.ensure_future(member.driver.read_barrier(clock.monotonic() + 0.2))
    await member.run(0.25)
    with pytest.raises(NoLeader):
        await reading
    assert 5 <= member.driver._read_tokens <= 0.2 / (HEARTBEAT_S / 5) + 1


async def test_a_closed_member_serves_nothing(clock: ManualClock) -> None:
    member = LoneDriver(clock, "b", "c")
    await member.lead()
    turns, timers = member.driver.turns, member.driver.counters.lag_s.count
    member.driver.schedule_turn()
    await member.driver.close()
    assert member.is_closed
    with pytest.raises(NoLeader):
        await member.driver.read_barrier(clock.monotonic() + 1.0)
    assert member.driver.take_snapshot() is None
    await member.run(1.0)
    assert (member.driver.turns, member.driver.counters.lag_s.count) == (turns, timers)
    unused = Driver(member.replica, clock, member.listener, HEARTBEAT_S)
    await unused.close()  # a node that fails to start may close its driver before the driver has a transport


async def test_a_closed_member_writes_no_snapshot(clock: ManualClock) -> None:
    member = LoneDriver(clock, "b", "c")
    await member.lead()
    writing = member.driver.take_snapshot()
    await member.driver.close()
    assert writing.cancelled()


async def test_each_read_waits_for_its_own_entry(clock: ManualClock) -> None:
    member = LoneDriver(clock, "b", "c")
    await member.lead()
    applied = member.replica.kernel.applied
    waiting = [
        asyncio.ensure_future(member.driver._wait_applied(applied + more, clock.monotonic() + 9)) for more in (1, 2)
    ]
    done = []
    for _ in range(2):
        member.replica.propose([(1, b"x")])
        member.driver.schedule_turn()
        await member.run()
        member.acknowledge("b")
        await member.run()
        done.append([read.done() for read in waiting])
    assert done == [[True, False], [True, True]]


async def test_a_member_that_has_halted_does_nothing_more(clock: ManualClock, caplog: pytest.LogCaptureFixture) -> None:
    member = LoneDriver(clock, "b", "c")
    await member.lead()
    reading = asyncio.ensure_future(member.driver.read_barrier(clock.monotonic() + 9))
    applying, given_up = [
        asyncio.ensure_future(member.driver._wait_applied(1_000, clock.monotonic() + 9)) for _ in range(2)
    ]
    await member.run()
    given_up.cancel()
    member.disk.sync_fails = True
    member.replica.propose([(1, b"x")])
    member.driver.schedule_turn()
    await member.run()
    reason = "OSError: [Errno 5] Input/output error"
    assert (member.driver.halt_reason, member.listener.reason, member.is_closed) == (reason, reason, True)
    for ended in (reading, applying):
        with pytest.raises(NoLeader, match="this node has stopped: OSError"):
            await ended
    turns, timers = member.driver.turns, member.driver.counters.lag_s.count
    member.sent.clear()
    member.driver.peer_disconnected("b")
    member.driver.peer_connected("d")
    member.driver.peer_message("c", "nonsense")
    member.driver.schedule_turn()
    await member.run(1.0)
    assert (member.driver.turns, member.sent, member.driver.connected) == (turns, [], {"b", "c"})
    assert member.driver.counters.lag_s.count == timers
    (halted,) = [record for record in caplog.records if record.message == "consensus_halted"]
    assert halted.exc_info is not None, "the error is unexpected, so the log needs its traceback"
    assert halted.__dict__["reason"] == reason
    await member.driver.close()
    assert member.driver.halt_reason == reason


async def test_a_member_halts_if_a_peer_contradicts_its_log(clock: ManualClock) -> None:
    member = LoneDriver(clock, "b", "c")
    await member.lead()
    with pytest.raises(ProtocolError):
        member.driver.peer_message("c", "nonsense")
    assert member.driver.halt_reason is None, "only the connection to the peer ends"
    term = member.replica.kernel.term
    heartbeat = {"term": term, "commit_index": 1, "prevLogIdx": 1, "prevLogTerm": 0, "entries": (), "step": 1}
    member.receive("c", "append_entries", quiet=False, **heartbeat)
    reason = f"SafetyViolation: c leads term {term}, and so does this member"
    assert (member.driver.halt_reason, member.listener.reason) == (reason, reason)
    await member.driver.close()


async def test_a_snapshot_that_cannot_begin_halts_the_member_unless_the_error_will_pass(
    clock: ManualClock, monkeypatch: pytest.MonkeyPatch
) -> None:
    for number, reason in ((errno.EMFILE, None), (errno.EIO, "OSError: [Errno 5] broken")):
        member = LoneDriver(clock, "b", "c")
        await member.lead()
        member.replica.storage.snapshot_wanted = True

        def fail(name: str, final: str, number: int = number) -> None:
            raise OSError(number, "broken")

        monkeypatch.setattr(member.disk, "publish", fail)
        await member.run(2 * HEARTBEAT_S)
        assert member.driver.halt_reason == reason
        assert member.driver.counters.snapshots["failed"] == (reason is None)
        await member.driver.close()
