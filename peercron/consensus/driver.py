"""Driver: runs a replica on an asyncio loop, with real sockets and a real disk.

The driver works in turns. A turn runs when a message or a proposal needs one, or when the replica's timer is due. Each
turn runs one step of the replica and sends the messages that need no flush (`Output.early`). Then it flushes the
journal once, sends the other messages, and wakes the callers that wait for a result.

The only member of a cluster rests while its node is idle: instead of heartbeats, it has one turn on each shared tick.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable, Iterator, Mapping
from typing import Any, Final, Protocol

from peercron.clock import Clock
from peercron.consensus.file_operations import TRANSIENT_ERRORS
from peercron.consensus.messages import ELECTION_MESSAGES, ProtocolError
from peercron.consensus.replica import Replica
from peercron.consensus.snapshotter import SEGMENT_BYTES_MAX, SNAPSHOT_JOURNAL_BYTES, Snapshotter
from peercron.consensus.step_output import Output
from peercron.core.model.members import Seat
from peercron.errors import NoLeader, PeercronError
from peercron.system import periodic
from peercron.system.host.full_disk_errors import is_no_room
from peercron.system.telemetry.counters import Counters

log = logging.getLogger(__name__)

#: If a turn is late by more than this many heartbeat intervals, this process was stalled. Then messages of the peers
#: may be waiting unread, so a silent peer must not count as failed.
LATE_HEARTBEATS: Final = 2


class DriverListener(Protocol):
    """The interface that the driver needs from the node."""

    def before_turn(self) -> None:
        """Propose the commands that must be part of the turn that now begins."""

    def after_turn(self, out: Output) -> None:
        """Act on the output of a turn. The journal has been flushed."""

    def mail(self, peer: str, kind: str, body: Any) -> None:
        """Handle a peer's message that is not about the consensus."""

    def halted(self, reason: str) -> None:
        """React to an error that has halted the consensus. Nothing more is acknowledged until the node restarts."""

    def connections_changed(self) -> None: ...
    def snapshot_blocks(self) -> Iterator[bytes]:
        """Return the state as it is now, as blocks of a snapshot."""


class PeerTransport(Protocol):
    """Carries messages to the peers. Messages on one connection arrive in order."""

    def send(self, peer: str, message: Mapping[str, Any]) -> None:
        """Send a message, or drop it if there is no connection."""

    async def close(self) -> None: ...


class Driver:
    """Runs one replica.

    Args:
        replica: the replica to run.
        clock: monotonic and wall time.
        listener: gets the output of each turn.
        heartbeat_s: the heartbeat interval in seconds.
        journal_bytes_max: see `Snapshotter`.
        counters: metrics that record the duration of each flush and snapshot, and the lag of the event loop.
    """

    def __init__(
        self,
        replica: Replica,
        clock: Clock,
        listener: DriverListener,
        heartbeat_s: float,
        journal_bytes_max: int = SNAPSHOT_JOURNAL_BYTES,
        counters: Counters | None = None,
    ) -> None:
        self.replica, self._clock, self._listener, self._heartbeat_s = replica, clock, listener, heartbeat_s
        self.counters = counters or Counters()
        self.transport: PeerTransport | None = None
        self.halt_reason: str | None = None
        self.halt_error: Exception | None = None
        #: The last exception of the listener after a turn. Its reader resets it.
        self.listener_error = ""
        self.connected: set[str] = set()
        #: Connected peer -> when its last message arrived, in monotonic seconds.
        self.heard_s: dict[str, float] = {}
        self.turns = 0
        #: Called for each turn and each message: at least once in each heartbeat interval, unless the driver rests.
        self.on_activity: Callable[[], None] = lambda: None
        #: Asked after each turn of an only member. True: the listener needs no turn for each heartbeat interval.
        self.is_idle: Callable[[], bool] = lambda: False
        self._loop = asyncio.get_running_loop()
        self._turn_scheduled = self._in_turn = self._is_closed = False
        self._timer: asyncio.TimerHandle | None = None
        self._timer_due_s = float("inf")
        #: Token of a read -> future of the log index that must be applied before the read.
        self._reads: dict[int, asyncio.Future[int]] = {}
        self._read_tokens = 0
        #: (log index, future that is resolved when this entry is applied).
        self._applied_waiters: list[tuple[int, asyncio.Future[None]]] = []
        self._snapshotter = Snapshotter(replica, clock, listener.snapshot_blocks, journal_bytes_max, self.counters)

    def start(self, transport: PeerTransport) -> None:
        self.transport = transport
        self.replica.start(self._clock.monotonic())
        self.schedule_turn()

    async def stop(self) -> None:
        """Stop the turns, and close the transport. Acknowledged entries have been flushed already."""
        self._stop_timer()
        if self.halt_reason is None:
            self.halt_reason = "closed"
        await self._snapshotter.close()
        transport, self.transport = self.transport, None
        if transport is not None:
            await transport.close()

    async def close(self) -> None:
        """Stop, and close the journal."""
        self._is_closed = True
        await self.stop()
        self.replica.journal.close()

    def schedule_turn(self) -> None:
        """Run a turn as soon as the event loop is free. Until then, proposals and messages to peers wait."""
        if not self._turn_scheduled and self.halt_reason is None:
            self._turn_scheduled = True
            self._loop.call_soon(self._turn)

    @property
    def rests(self) -> bool:
        """True: unless something schedules a turn, the next one comes with the shared tick."""
        return self.replica.may_rest and self.is_idle()

    def change_members(self, seats: tuple[Seat, ...]) -> str | None:
        """Change the members; see `Replica.change`. The change gets the time of this call, also after a rest."""
        now_s = self._clock.monotonic()
        self.replica.kernel.set_time(now_s)
        self.replica.clocks.read(self._clock.wall_ms(), now_s)
        self.schedule_turn()
        return self.replica.change(seats)

    async def read_barrier(self, deadline_s: float, *, urgent: bool = True) -> None:
        """Wait until the state of this node holds every write that any node acknowledged before this call.

        Args:
            deadline_s: monotonic seconds.
            urgent: if False, the read may wait for one of the next heartbeats, which saves messages.

        Raises:
            NoLeader: no leader answered in time, this node did not catch up in time, or this node has halted.
        """
        while self.halt_reason is None and self._clock.monotonic() < deadline_s:
            if self.replica.is_current_alone:
                return
            index = await self._read_index(deadline_s, urgent=urgent)
            if index is not None:
                await self._wait_applied(index, deadline_s)
                return
            await asyncio.sleep(self._heartbeat_s / 5)
        raise NoLeader

    def take_snapshot(self, *, is_optional: bool = False) -> asyncio.Task[None] | None:
        """Write a snapshot in the background, unless one is being written already. This also works after `stop`.

        Returns the writing task, or None if nothing is new or no snapshot can begin. A node that has halted may have
        applied only a part of an entry, so its state is never saved.

        `is_optional`: a disk error does not halt the node, as long as the journal can go on in its old segment.
        A lack of room is always treated so, up to SEGMENT_BYTES_MAX.
        """
        is_new = self.replica.kernel.applied > self.replica.storage.snapshot_index
        if self.halt_error is not None or self._is_closed or not is_new:
            return None
        try:
            return self._snapshotter.begin()
        except Exception as error:  # noqa: BLE001 - the journal could not begin a segment
            journal = self.replica.journal
            can_wait = is_optional or (is_no_room(error) and journal.bytes < SEGMENT_BYTES_MAX)
            may_fail = self.halt_reason is not None or (can_wait and not journal.has_failed_to_publish)
            if isinstance(error, OSError) and (error.errno in TRANSIENT_ERRORS or may_fail):
                self._snapshotter.postpone(error)
            else:
                self._halt(error)
            return None

    def hold_snapshots_for(self, wait: Callable[[], Awaitable[None]]) -> None:
        """Await this function before each own snapshot replaces log entries."""
        self._snapshotter.before_publishing = wait

    @property
    def is_busy_for_snapshot(self) -> bool:
        """True: a snapshot that can wait should wait."""
        return self._snapshotter.is_busy

    # Called by the transport.

    def peer_connected(self, peer: str) -> None:
        if self.halt_reason is None:
            self.connected.add(peer)
            self.heard_s[peer] = self._clock.monotonic()
            self.replica.connected(peer, self._clock.monotonic())
            self._listener.connections_changed()
            self.schedule_turn()

    def peer_disconnected(self, peer: str) -> None:
        if self.halt_reason is None:
            self.connected.discard(peer)
            self.heard_s.pop(peer, None)
            lost_leader = peer == self.replica.kernel.leader
            self.replica.disconnected(peer, self._clock.monotonic())
            self._listener.connections_changed()
            self._turn_for_election() if lost_leader else self.schedule_turn()

    def peer_message(self, peer: str, message: Any) -> None:
        if self.halt_reason is not None:
            return
        self.on_activity()
        now_s = self._clock.monotonic()
        if peer in self.heard_s:
            self.heard_s[peer] = now_s
        try:
            needs_turn = self.replica.receive(peer, message, now_s)
        except ProtocolError:
            raise
        except Exception as error:  # noqa: BLE001 - a wrong log is worse than a stopped node
            self._halt(error)
            return
        if needs_turn:
            self._turn_for_election() if message["type"] in ELECTION_MESSAGES else self.schedule_turn()

    # Running turns.

    def _turn_for_election(self) -> None:
        """Run a turn at once, because a busy event loop may start a scheduled turn late.

        If a turn is already running, schedule another one instead.
        """
        if self._in_turn:
            self.schedule_turn()
        else:
            self._turn()

    def _turn(self) -> None:
        self._turn_scheduled = False
        if self.halt_reason is not None or self.transport is None:
            return
        self.on_activity()
        self._in_turn = True
        try:
            self._run_turn(self.transport)
        finally:
            self._in_turn = False

    def _run_turn(self, transport: PeerTransport) -> None:
        try:
            self._listener.before_turn()
            out = self._step(transport)
            self.replica.after_flush(out)
        except Exception as error:  # noqa: BLE001 - after any error, nothing more may be acknowledged
            self._halt(error)
            return
        if out.more:
            self.schedule_turn()
        try:
            self._deliver(out)
        except Exception as error:
            # The listener has failed, but the consensus is intact. Do not halt, because the peers need this member.
            log.exception("turn_listener_failed")
            self.listener_error = f"{type(error).__name__}: {error}"
        if self.halt_reason is None:
            self._start_timer()
        if self._snapshotter.is_due:
            self.take_snapshot()

    def _step(self, transport: PeerTransport) -> Output:
        now_s = self._clock.monotonic()
        self.turns += 1
        late = now_s - self._timer_due_s > LATE_HEARTBEATS * self._heartbeat_s
        out = self.replica.step(now_s, self._clock.wall_ms(), late=late)
        for peer, message in out.early:
            transport.send(peer, message)
        self._flush(transport)
        for peer, message in out.late:
            transport.send(peer, message)
        return out

    def _flush(self, transport: PeerTransport) -> None:
        if self.replica.journal.dirty:
            started_s = self._clock.monotonic()
            self.replica.journal.flush()
            now_s = self._clock.monotonic()
            self.counters.flush_s.observe(now_s - started_s)
            for peer, message in self.replica.synced(began_s=started_s, now_s=now_s):
                transport.send(peer, message)

    def _deliver(self, out: Output) -> None:
        if out.slow_sync_ms:
            reason = "another voter syncs much faster, so this node hands leadership over; check its disk"
            log.warning("leader_disk_slow", extra={"sync_ms": out.slow_sync_ms, "reason": reason})
        self._answer_reads(out)
        self._wake_applied_waiters()
        self._listener.after_turn(out)
        for peer, kind, body in out.mail:
            self._listener.mail(peer, kind, body)

    def _start_timer(self) -> None:
        if self.rests:
            tick_s = periodic.tick_within()
            if self._timer is None or self._timer.when() < tick_s - periodic.EARLY_S:
                self._stop_timer()
                self._timer = self._loop.call_at(tick_s, self._on_timer)
                self._timer_due_s = self._clock.monotonic() + tick_s - self._loop.time()
            return
        due_s = self.replica.next_due_s()
        if self._timer is None or due_s < self._timer_due_s - 0.001 or self._timer_due_s < self._clock.monotonic():
            self._stop_timer()
            self._timer_due_s = due_s
            delay_s = max(0.001, due_s - self._clock.monotonic())
            self._timer = self._loop.call_later(delay_s, self._on_timer)

    def _on_timer(self) -> None:
        # Each heartbeat postpones the election time-out. To save work, this timer is not rescheduled each time, so it
        # may fire before a turn is due.
        self._timer = None
        self.counters.lag_s.observe(max(0.0, self._clock.monotonic() - self._timer_due_s))
        if self.replica.next_due_s() <= self._clock.monotonic() + 0.001:
            if self.replica.kernel.is_leader and not self._turn_scheduled:
                self._turn()  # a heartbeat is due, and a further turn of the event loop would only cost time
            else:
                self.schedule_turn()
        else:
            self._start_timer()

    def _stop_timer(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None

    def _halt(self, error: Exception) -> None:
        expected = isinstance(error, PeercronError)  # its message is enough: log no traceback
        self.halt_reason = str(error) if expected else f"{type(error).__name__}: {error}"
        self.halt_error = error
        self._stop_timer()
        log.critical("consensus_halted", extra={"reason": self.halt_reason}, exc_info=None if expected else error)
        waiting: list[asyncio.Future[Any]] = [*self._reads.values(), *(future for _, future in self._applied_waiters)]
        for future in waiting:
            if not future.done():
                future.set_exception(NoLeader(f"this node has stopped: {self.halt_reason}"))
        if self.transport is not None:
            self._closing = self._loop.create_task(self.transport.close())
        self._listener.halted(self.halt_reason)

    # Linearizable reads.

    async def _read_index(self, deadline_s: float, *, urgent: bool) -> int | None:
        """Return the log index that must be applied before a read, or None if no leader answers in time."""
        self._read_tokens += 1
        token = self._read_tokens
        future: asyncio.Future[int] = self._loop.create_future()
        self._reads[token] = future
        self.replica.read(token, urgent=urgent)
        if urgent:
            self.schedule_turn()
        try:
            async with asyncio.timeout(max(0.0, deadline_s - self._clock.monotonic())):
                return await future
        except TimeoutError:
            return None
        except _NoAnswer:
            return None
        finally:
            self._reads.pop(token, None)

    def _answer_reads(self, out: Output) -> None:
        for token, index in out.reads:
            future = self._reads.get(token)
            if future is None or future.done():
                continue
            if index is None:
                future.set_exception(_NoAnswer())
            else:
                future.set_result(index)

    async def _wait_applied(self, index: int, deadline_s: float) -> None:
        if self.replica.kernel.applied >= index:
            return
        future: asyncio.Future[None] = self._loop.create_future()
        self._applied_waiters.append((index, future))
        try:
            async with asyncio.timeout(max(0.0, deadline_s - self._clock.monotonic())):
                await future
        except TimeoutError:
            raise NoLeader("this node has not caught up with the leader in time") from None

    def _wake_applied_waiters(self) -> None:
        if self._applied_waiters:
            applied = self.replica.kernel.applied
            for index, future in self._applied_waiters:
                if index <= applied and not future.done():
                    future.set_result(None)
            self._applied_waiters = [(i, f) for i, f in self._applied_waiters if not f.done()]


class _NoAnswer(Exception):
    """No leader has answered the read."""
