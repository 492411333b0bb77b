"""Keeps a worker's session open: sends heartbeats, changes the voter, and opens a new session after an expiry."""

from __future__ import annotations

import asyncio
import logging
import random
from dataclasses import replace
from typing import Final, Protocol

from peercron.clock import Clock
from peercron.errors import DataDirError
from peercron.formats.wire import worker_messages as wire
from peercron.worker.connections import Connection, Connector
from peercron.worker.identity import IdentityFile
from peercron.worker.lease import (
    FAILOVER_SHARE,
    HEARTBEAT_SHARE,
    KILL_SHARE,
    LATE_FAILOVER_SHARE,
    LATE_HEARTBEATS_MAX,
    STOP_SHARE,
    WorkerLease,
    until_next_heartbeat_s,
)
from peercron.worker.reports import Reports
from peercron.worker.voter_search import Found, VoterAddresses, VoterSearch

log = logging.getLogger(__name__)

#: The longest random wait before the next session, as a share of the lease.
REOPEN_SHARE: Final = 1 / 15

ForOwner = wire.Assigned | wire.Spec | wire.Checks | wire.ReadOutput | wire.ClusterTime


class SessionOwner(Protocol):
    """The interface that `WorkerSession` needs from the worker."""

    def hello(self, state_index: int) -> wire.Hello:
        """Return the first message of a connection."""

    def lease_extended(self, stop_at_s: float, kill_at_s: float, renew_s: float) -> None:
        """Handle new deadlines for TERM and KILL, in monotonic seconds. `renew_s` is the time between heartbeats."""

    def received(self, message: ForOwner) -> None:
        """Handle a message about the worker's work. An `Assigned` is never older than an earlier one."""

    async def session_lost(self) -> None:
        """Forget the assignments, and wait until the attempts that cannot outlive the session are dead."""


class WorkerSession:
    """The worker's session, and the connection that serves it. Call `run` as a task."""

    def __init__(
        self,
        owner: SessionOwner,
        file: IdentityFile,
        connector: Connector,
        addresses: VoterAddresses,
        clock: Clock,
        rng: random.Random,
    ) -> None:
        self._owner, self._file, self._addresses, self._clock, self._rng = owner, file, addresses, clock, rng
        self._search = VoterSearch(connector, addresses, lambda: owner.hello(self._state_index), clock, rng)
        self.reports = Reports()
        #: The URL of the voter that serves the session, or that served it last.
        self.url = ""
        #: The number of connections that voters have welcomed.
        self.connections = 0
        #: The last welcome of the current session. None: it has had none.
        self.welcome: wire.Welcome | None = None
        #: True: open no further session.
        self.is_last = False
        self._lease = WorkerLease()
        #: The highest state index of the current session.
        self._state_index = 0
        self._connection: Connection | None = None
        self._reader: asyncio.Task[None] | None = None
        self._heartbeats: asyncio.TimerHandle | None = None
        #: Whether the voter has sent anything since the last heartbeat, and whether that has excused its delay.
        self._has_heard = self._was_patient = False
        #: When it last confirmed a heartbeat although a later one had been sent, in monotonic seconds.
        self._confirmed_late_s = float("-inf")
        #: Set while the worker needs another connection.
        self._troubled = asyncio.Event()
        #: The message with which the voter has closed the connection, until `run` has handled it.
        self._farewell: wire.Expired | wire.Rejected | None = None
        addresses.learn(file.identity.voters)

    @property
    def problem(self) -> str:
        """Why no voter serves the worker now. Empty: one does."""
        return (
            "" if self._connection is not None and not self._troubled.is_set() else self._search.problem or "connecting"
        )

    @property
    def may_be_open(self) -> bool:
        """Whether a voter serves the session, or its lease still runs."""
        is_leased = self._clock.monotonic() < self._lease.begins_s + self._lease_s
        return self.welcome is not None and (is_leased or not self.problem)

    @property
    def _lease_s(self) -> float:
        return (self.welcome or self._file.identity).lease_ms / 1000

    async def run(self) -> None:
        """Keep a session open until one expires while `is_last`. Raises the errors of `VoterSearch.find`."""
        try:
            while True:
                found = await self._search.find(self._lease_s, self.url, self._needs_no_search)
                if found is not None:
                    self._take(found)
                await self._wait_for_trouble()
                farewell, self._farewell = self._farewell, None
                if isinstance(farewell, wire.Rejected):
                    self._search.check(self.url, farewell, self._lease_s)
                elif farewell is not None:
                    await self._end_session()
                    if self.is_last:
                        return
                    await asyncio.sleep(self._rng.uniform(0, self._lease_s * REOPEN_SHARE))
                    self._file.next_session(farewell.last_session)
        finally:
            self._disconnect()
            self.reports.give_up()

    def send(self, message: wire.FromWorker) -> None:
        """Send a message if there is a connection."""
        if self._connection is not None:
            self._connection.send(wire.pack(message))

    def _needs_no_search(self) -> bool:
        return self._farewell is not None or not self.problem

    async def _wait_for_trouble(self) -> None:
        """Return some random time after the voter has failed, so that its workers do not all connect at once."""
        if self._farewell is not None:
            return
        await self._troubled.wait()
        if not isinstance(self._farewell, wire.Expired):
            share = LATE_FAILOVER_SHARE if self._was_patient else FAILOVER_SHARE
            await asyncio.sleep(self._rng.uniform(0, self._lease_s * (REOPEN_SHARE if self.is_last else share)))

    def _take(self, found: Found) -> None:
        """Replace the connection with one that a voter has welcomed, unless the session is over."""
        answer, last = found.answer, self.welcome
        if isinstance(answer, wire.Expired):
            self._farewell = answer
        elif last is not None and (answer.cluster, answer.recoveries) != (last.cluster, last.recoveries):
            self._farewell = wire.Expired()  # the log has lost entries, so its indexes count anew
        if isinstance(answer, wire.Expired) or isinstance(self._farewell, wire.Expired):
            found.connection.close()
            return
        self._disconnect()
        self._farewell, self.url = None, found.url
        if answer.state_index < self._state_index:
            found.connection.close()
            self._fail("its state is older than one that this worker has seen")
            return
        self._connection, self._state_index = found.connection, answer.state_index
        self.connections += 1
        self._troubled.clear()
        self._remember(answer)
        session = self._file.identity.session
        log.info("worker_connected", extra={"url": self.url, "group": answer.group, "session": session})
        self._reader = asyncio.get_running_loop().create_task(self._read(found.connection))
        self._beat(is_first=True)
        self.reports.use(self.send)

    def _remember(self, welcome: wire.Welcome) -> None:
        self.welcome = welcome
        self._addresses.learn(welcome.voters)
        voters = tuple(sorted(welcome.voters))
        try:
            self._file.save(
                replace(self._file.identity, cluster=welcome.cluster, lease_ms=welcome.lease_ms, voters=voters)
            )
        except DataDirError as error:
            log.warning("voters_not_saved", extra={"reason": str(error)})

    def _beat(self, *, is_first: bool = False) -> None:
        """Send a heartbeat. If the last one is unconfirmed, look for another voter, but keep this one meanwhile.

        A voter that still sends messages gets more time. If all its workers left, their handshakes would overload the
        other voters too.
        """
        unconfirmed = 0 if is_first else self._lease.unconfirmed
        is_recent = self._clock.monotonic() - self._confirmed_late_s < 2 * self._lease_s * HEARTBEAT_SHARE
        is_slow = is_recent and unconfirmed <= LATE_HEARTBEATS_MAX
        if not unconfirmed:
            self._was_patient = False
        elif is_slow or (unconfirmed == 1 and self._has_heard):
            self._was_patient = True
        elif not self._troubled.is_set():
            self._fail(f"it has confirmed no heartbeat for {self._lease_s * HEARTBEAT_SHARE:g} s")
        self._has_heard = False
        self.send(wire.Heartbeat(self._lease.heartbeat(self._clock.monotonic())))
        next_s = until_next_heartbeat_s(self._lease_s, self._clock.wall_ms())
        self._heartbeats = asyncio.get_running_loop().call_later(next_s, self._beat)

    async def _read(self, connection: Connection) -> None:
        reason = "the connection is closed"
        try:
            while (data := await connection.receive()) is not None:
                self._has_heard = True
                if (message := wire.unpack_from_voter(data)) is not None:
                    self._handle(message)
                if self._farewell is not None:
                    reason = self._farewell.reason if isinstance(self._farewell, wire.Rejected) else ""
                    break
        except wire.MalformedMessage as error:
            reason = f"its message is unreadable: {error}"
        except Exception:
            log.exception("message_not_handled")
        self._reader = None
        self._disconnect()
        self._fail(reason)

    def _handle(self, message: wire.FromVoter) -> None:
        match message:
            case wire.Confirmed(number):
                if self._lease.confirm(number):
                    self._troubled.clear()
                    if self._lease.unconfirmed:
                        self._confirmed_late_s = self._clock.monotonic()
                    begins_s, lease_s = self._lease.begins_s, self._lease_s
                    stop_at_s, kill_at_s = begins_s + lease_s * STOP_SHARE, begins_s + lease_s * KILL_SHARE
                    self._owner.lease_extended(stop_at_s, kill_at_s, lease_s * HEARTBEAT_SHARE)
            case wire.Waiting():
                if self._lease.unconfirmed <= 2:  # the overdue heartbeat, and the one that it answers
                    self._was_patient = True
                    self._troubled.clear()
            case wire.Answer():
                self.reports.answered(message)
            case wire.Welcome():
                self._remember(message)
            case wire.Assigned():
                if message.state_index >= self._state_index:
                    self._state_index = message.state_index
                    self._owner.received(message)
            case wire.Spec() | wire.Checks() | wire.ReadOutput() | wire.ClusterTime():
                self._owner.received(message)
            case wire.Expired() | wire.Rejected():
                self._farewell = message

    def _fail(self, reason: str) -> None:
        if reason:
            self._search.note(self.url, reason)
        self._troubled.set()

    def _disconnect(self) -> None:
        for running in (self._reader, self._heartbeats):
            if running is not None:
                running.cancel()
        if self._connection is not None:
            self._connection.close()
        self._connection = self._reader = self._heartbeats = None
        self.reports.use(None)

    async def _end_session(self) -> None:
        self._disconnect()
        if self.welcome is not None and not self.is_last:
            log.warning("session_lost", extra={"session": self._file.identity.session})
        self.welcome, self._lease, self._state_index = None, WorkerLease(), 0
        await self._owner.session_lost()
