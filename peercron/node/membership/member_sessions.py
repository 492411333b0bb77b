"""Keeps this node's session with the cluster open and, while this node leads, expires the sessions of silent nodes."""

from __future__ import annotations

import asyncio
import contextlib
import logging
import math
from collections.abc import Callable
from typing import Any, Final, Protocol

from peercron.clock import Clock
from peercron.consensus.driver import Driver
from peercron.consensus.member_leases import Session, SessionLease, SessionLeases
from peercron.core.command_result import Done, Refusal, Refused
from peercron.core.commands.members import ExpireSession, OpenSession, StopSession
from peercron.core.feature_level import row_in_level, with_late_fields
from peercron.core.limits import LOST_AFTER_MS_MAX
from peercron.core.model.members import Member, MemberInfo
from peercron.core.queries.attempts.uncertain_attempts import is_only_member
from peercron.core.queries.nodes.member_names_and_sessions import has_open_session
from peercron.core.reasons import words
from peercron.errors import DataDirError, NoLeader, ProposalError
from peercron.node.data_dir.data_dir import DataDir, Identity, is_of_copy
from peercron.node.leader.attempt_expiry import AttemptExpiry
from peercron.node.membership.lease_length import LeaseLength
from peercron.node.replication.proposals import Proposals
from peercron.node.replication.state_machine import StateMachine
from peercron.system import periodic
from peercron.system.background_tasks import Tasks
from peercron.system.config.timeouts import Timers
from peercron.system.service_steps import advised, change_setting

log = logging.getLogger(__name__)

OPEN_TIMEOUT_S: Final = 2.0
OPEN_PAUSE_S: Final = 0.05
EXPIRE_TIMEOUT_S: Final = 2.0
#: How long a stopping node waits until its session is marked. After that, it goes on and repeats the request.
MARK_TIMEOUT_S: Final = 0.5
#: If the last confirmed renewal is older than this many renewal intervals, the node renews more often: once per
#: heartbeat. Otherwise its lease could run out, because a leader with many due jobs is slow to confirm renewals.
LATE_AFTER: Final = 1.5
#: How often the leader checks for expired sessions within one renewal interval.
CHECKS_PER_RENEWAL: Final = 3


class SessionOwner(Protocol):
    """The interface that `NodeSessions` needs from the node."""

    def describe(self) -> MemberInfo:
        """Return this node's description of itself for the cluster."""

    def session_opening(self, session: int) -> None:
        """Prepare for a session with this number, which is about to be opened."""

    def lease_extended(self, stop_at_s: float, kill_at_s: float) -> None:
        """Handle an extension of the session's lease.

        If the lease is not extended again, the attempts that need it get TERM at `stop_at_s`, and KILL at `kill_at_s`
        (monotonic clock). Both are infinite while this node is the only member.
        """

    def session_refused(self, code: str, detail: str) -> None:
        """Handle the cluster's refusal to open a session for this node."""

    def held_attempts(self) -> tuple[tuple[str, int], ...]:
        """Return (run id, token) of the attempts that a new session must adopt."""

    async def session_lost(self, *, for_good: bool) -> None:
        """Stop the attempts that cannot outlive the ended session. Returns when all of them have exited.

        `for_good`: this process will open no further session, so the attempts with a `lost_after` stop too.
        """


class NodeSessions:
    """Keeps this node's own session open. While this node leads, also confirms and expires the sessions of all nodes.

    Args:
        owner: the node, which is notified of changes of its session.
        identity: the ids of this node, and the number of the first session that this process opens.
        data_dir: provides the numbers of further sessions.
        machine: holds the replicated state, which lists all sessions.
        driver: the consensus, which carries renewals and proves leadership.
        proposals: submits commands to the cluster's log.
        timers: lease and renewal times.
        clock: monotonic and wall time.
        was_moved: whether attempts of this node's previous session may be alive on another machine. See
            `DataDir.was_moved`.
        growth_max_ms: by how much this node's lease may grow.
    """

    def __init__(
        self,
        owner: SessionOwner,
        *,
        identity: Identity,
        data_dir: DataDir,
        machine: StateMachine,
        driver: Driver,
        proposals: Proposals,
        timers: Timers,
        clock: Clock,
        was_moved: bool = False,
        growth_max_ms: int = LOST_AFTER_MS_MAX,
    ) -> None:
        self._owner, self.identity, self._data_dir = owner, identity, data_dir
        self._member_id = identity.member
        self._machine, self._driver, self._proposals = machine, driver, proposals
        self._timers, self._clock = timers, clock
        #: Called right after each request for a session. Its proposals follow that request in the log.
        self.on_request: Callable[[], None] = lambda: None
        # Data about this node's own session.
        self.lease = SessionLease()
        self._length = LeaseLength(timers, growth_max_ms)
        #: True: the last lease that the owner got has no end, because this node is the only member.
        self._is_endless = False
        #: When this process last saw a session open, and a change of the leader, in monotonic seconds.
        self._opened_s, self._leader_changed_s = math.inf, -math.inf
        self._leader: str | None = None
        #: Set when a renewal cannot wait: the leader is new, or the lease has got an end.
        self._must_renew = asyncio.Event()
        #: False: the current leader has not confirmed a renewal yet, so the next renewal follows soon.
        self._confirmed = False
        #: A session number, and when this session was first requested. Any of the repeated requests may have opened the
        #: session, so the node must measure its lease from the first request.
        self._requested = 0, float("-inf")
        #: The last session that this process has had and lost. None: there is none.
        self._lost_session: int | None = None
        self._must_wait_for_last = was_moved
        #: False: this process has just started, and its state may lack the newest entries of the log.
        self._has_caught_up = False
        #: True: the peers refuse connections with this node's session number, so this node needs another number.
        self._needs_number = False
        #: True: this node is shutting down, and needs no further session.
        self._stops = False
        #: True: this node is about to stop, so each of its sessions must be marked as stopping.
        self._marks = False
        #: True: this node is sending its updated settings to the cluster.
        self._reporting = False
        #: The cluster's feature level after the last turn.
        self._level = machine.state.level
        #: Why the cluster has refused this node's last request for a session, with advice. Empty: it has not.
        self.refusal = ""
        # Data about the sessions of all nodes, while this node leads.
        self.leader_sessions: SessionLeases | None = None
        self._attempt_expiry: AttemptExpiry | None = None
        self._checked_s = float("-inf")
        self._expiring: set[Session] = set()
        #: Tasks in the background. `close` cancels them.
        self._tasks = Tasks()
        #: Member id -> (round-trip time to the leader, clock offset from the leader) in ms. The member sends both when
        #: it renews its session.
        self.reported: dict[str, tuple[float | None, int | None]] = {}

    @property
    def member(self) -> Member | None:
        """This node's row in the replicated state."""
        return self._machine.state.members.get(self._member_id)

    @property
    def is_open(self) -> bool:
        member = self.member
        return member is not None and member.open and member.session == self.identity.session

    @property
    def is_endless(self) -> bool:
        """Whether this node has an open session that needs no renewal, because it is the only member."""
        return self._is_endless

    @property
    def awaits_grown_lease(self) -> bool:
        """Whether `_last_has_ended` keeps this node waiting for longer than a lease of the profile."""
        member, waits = self.member, self._must_wait_for_last and self._has_caught_up
        return waits and member is not None and member.open and member.info.lease_ms > self._timers.lease_ms

    async def run(self) -> None:
        """Keep a session open for ever: open it, renew it, and open a new one when it has expired."""
        while True:
            self._adapt_length()
            if not self.is_open:
                await self._open()
                self._opened_s = self._clock.monotonic()
                self.refusal = ""  # the session may have been opened by a request whose verdict was lost
            self._report_changes()
            if self._marks:
                self._tasks.start(self.mark_stopping())
            self._must_renew.clear()
            if self._is_endless and self._confirmed and not self._marks:
                await periodic.pause(periodic.TICK_S, unless=self._must_renew.wait)
                continue
            self._renew()
            # A new leader ignores renewals until it has committed an entry, so send the first renewals in quick
            # succession.
            is_late = self._clock.monotonic() - self.lease.sent_s > LATE_AFTER * self._timers.renew_ms / 1000
            # A lease that has grown needs less haste, which would add to the load of a starved cluster.
            hasty_ms = self._timers.heartbeat_ms * self._length.wanted_ms / self._timers.lease_ms
            pause_ms = min(self._timers.renew_ms, math.inf if self._confirmed and not is_late else hasty_ms)
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(pause_ms / 1000):
                    await self._must_renew.wait()

    def after_turn(self) -> None:
        """Renew this node's session if the leader is new. While this node leads, expire the sessions of silent nodes.

        A new leader gets a renewal at once, because this node's lease may have run out while there was no leader.
        Until the node has a lease again, it cannot start runs, except in mode slice.

        Called after each turn of the consensus loop. Heartbeats cause turns often enough that the expiry needs no timer
        of its own. An only member pauses them only while no other session and no attempt can expire.
        """
        leader = self._driver.replica.kernel.leader
        if leader != self._leader:
            self._leader, self._confirmed = leader, leader is None
            self._leader_changed_s = self._clock.monotonic()
            self._must_renew.set()
        if self._machine.state.level != self._level:
            # This cannot wait for the next renewal: without the settings, new attempts get no `lost_after`.
            self._level = self._machine.state.level
            self._report_changes()
        if self._is_endless and not self._needs_no_lease():
            self._extend_lease()
        now_s, every_s = self._clock.monotonic(), self._timers.renew_ms / CHECKS_PER_RENEWAL / 1000
        if self.leader_sessions is not None and now_s - self._checked_s >= every_s:
            self._checked_s = now_s
            self._expire_silent(self.leader_sessions, now_s, every_s)
            if self._attempt_expiry is not None:
                self._attempt_expiry.check(self._machine.state, now_s)

    def lead(self) -> None:
        """Start to confirm and expire the sessions of all nodes, because this node leads."""
        if self.leader_sessions is None:
            lease_s, longest_s = self._timers.lease_ms / 1000, self._timers.longest_lease_ms / 1000
            self.leader_sessions = SessionLeases(lease_s)
            self._attempt_expiry = AttemptExpiry(lease_s, self._proposals.submit_as_leader, longest_s)

    def stop_leading(self) -> None:
        if self._attempt_expiry is not None:
            self._attempt_expiry.close()
        self.leader_sessions = self._attempt_expiry = None

    async def mark_stopping(self) -> None:
        """Tell the cluster to give this node no new runs. Waits at most MARK_TIMEOUT_S. Failures are only logged."""
        self._marks, member = True, self.member
        can_mark = self._leader is not None
        if can_mark and self.is_open and member is not None and not member.stopping:
            try:
                await self._proposals.submit(StopSession(self._member_id, member.session), MARK_TIMEOUT_S)
            except ProposalError as error:
                log.info("session_not_marked_yet", extra={"reason": str(error)})

    async def leave(self) -> None:
        """End this node's session, so that the cluster need not wait for its expiry. Failures are only logged."""
        self._stops = True
        if self.is_open:
            try:
                command = ExpireSession(self._member_id, self.identity.session)
                await self._proposals.submit(command, EXPIRE_TIMEOUT_S)
            except ProposalError as error:
                log.info("session_not_ended", extra={"reason": str(error)})

    def on_mail(self, peer: str, kind: str, body: Any) -> None:
        """Handle a message of another node: `renew` from a follower, `renewed` from the leader."""
        now_s = self._clock.monotonic()
        if kind == "renew":
            self._on_renew(peer, body, now_s)
        elif kind == "renewed":
            number, held_ms, wall_ms = body
            if self.lease.confirmed(number, now_s, held_ms, wall_ms):
                self._confirmed = True
                self._extend_lease()

    def session_reported(self, session: int) -> None:
        """Handle a peer's report that another process seems to have opened a session under this node's id.

        One of the two processes must stop. `session` is the number of the reported session.
        """
        if self._is_of_copy(session):
            self._tasks.start(self._end_as_copy(session))
        elif is_of_copy(session, self.identity.session):
            # Two processes use this node's id. The other one has the smaller session number, so it will stop. This one
            # goes on, but the peers refuse its connections until it has a new session number.
            self._needs_number = True

    def close(self) -> None:
        self.stop_leading()
        self._tasks.cancel()

    # Methods for this node's own session.

    async def _open(self) -> None:
        while not self.is_open:
            if not await self._choose_number():
                await asyncio.sleep(OPEN_TIMEOUT_S)
                continue
            if not self._has_caught_up:
                # Catch up first: an outdated state may show a lower feature level than the cluster has. OpenSession
                # would then leave out settings that the cluster can already store.
                self._has_caught_up = await self._catch_up()
                if not self._has_caught_up:
                    await asyncio.sleep(OPEN_PAUSE_S)
                continue
            if self._must_wait_for_last and not await self._last_has_ended():
                await asyncio.sleep(OPEN_PAUSE_S)
                continue
            if self._requested[0] != self.identity.session:
                self._requested = self.identity.session, self._clock.monotonic()
            level = self._machine.state.level
            if self.member is not None:
                self._length.inherit(self.member.info, self._clock.monotonic())
            info = row_in_level(self._describe(), level)
            command = row_in_level(OpenSession(info, self.identity.session, self._attempts_to_adopt()), level)
            try:
                opening = self._proposals.submit(command, OPEN_TIMEOUT_S)
                self.on_request()
                verdict = await opening
            except NoLeader:
                pass
            except ProposalError as error:
                log.info("session_not_open_yet", extra={"reason": str(error)})
            else:
                if isinstance(verdict, Done):
                    self._needs_number = False
                    self.lease.begin(self._requested[1])
                    self._extend_lease()
                    log.info("session_opened", extra={"session": self.identity.session})
                    return
                await self._wait_after_refusal(verdict)
            await asyncio.sleep(OPEN_PAUSE_S)

    def _describe(self) -> MemberInfo:
        return self._length.asked_in(self._owner.describe())

    def _attempts_to_adopt(self) -> tuple[tuple[str, int], ...]:
        """Return the attempts that the owner holds, and those that this process has got but not launched yet."""
        state = self._machine.state
        live = state.live_attempts.get(self._member_id, {}).items()
        own = [key for key in live if state.runs[key[0]].attempts[-1].session == self._lost_session]
        return tuple(dict.fromkeys((*self._owner.held_attempts(), *own)))

    async def _wait_after_refusal(self, refused: Refused) -> None:
        """Report the refusal, and return when another request may succeed. Each request is a log entry."""
        revision, own = self._machine.state.roster_revision, self._owner.describe()
        others = [each.info for each in self._machine.state.members.values() if each.info.id != own.id]
        namesake = next((each for each in others if each.name == own.name), None)
        is_name_taken = namesake is not None and refused.code is Refusal.CONFLICT
        self.refusal = f"the cluster refuses its session: {words(refused.detail)}"
        if namesake is not None and is_name_taken:
            self.refusal = advised(
                f"it was started with the name {own.name}, which the member at {namesake.address} has;"
                f" restart the node at {own.address} with a name of its own (--name or PEERCRON_NAME)",
                change_setting("--name").of("member"),
            )
        log.error("session_refused", extra={"reason": self.refusal})
        self._owner.session_refused(str(refused.code), words(refused.detail))
        await asyncio.sleep(OPEN_TIMEOUT_S)
        while is_name_taken and self._machine.state.roster_revision == revision:  # noqa: ASYNC110 - no event
            await asyncio.sleep(OPEN_TIMEOUT_S)

    def _report_changes(self) -> None:
        """Send this node's settings to the cluster again, if its lease has changed or the cluster can store more.

        When a node opens a session, it sends only the settings that the cluster's feature level supports. That level
        may rise later. In a new cluster, it rises when all members have opened a session.
        """
        member = self.member
        if member is None or not self.is_open or self._reporting:
            return
        own = with_late_fields(member.info, self._describe())
        if (info := row_in_level(own, self._machine.state.level)) != member.info:
            self._reporting = True
            self._tasks.start(self._report(OpenSession(info, member.session)))

    async def _report(self, command: OpenSession) -> None:
        try:
            await self._proposals.submit(command, OPEN_TIMEOUT_S)
        except ProposalError as error:
            log.info("settings_not_reported_yet", extra={"reason": str(error)})
        finally:
            self._reporting = False

    async def _catch_up(self) -> bool:
        """Wait until this node has applied the newest entries of the log. Return False if there is no leader."""
        try:
            await self._driver.read_barrier(self._clock.monotonic() + OPEN_TIMEOUT_S)
        except NoLeader:
            return False
        return True

    async def _last_has_ended(self) -> bool:
        """Return whether the previous session of this node is over, so that this node may open a new one.

        If the data directory was moved or copied, attempts of the previous session may be alive on another machine.
        Opening a new session would end the previous one at once, and the cluster would run the same work a second time.
        So this node waits until the previous session expires. By then, the other machine has killed the attempts
        without a `lost_after`. The leader waits for the others.
        """
        if not await self._catch_up():
            return False
        member, leases = self.member, self.leader_sessions
        if member is not None and member.open and len(self._machine.state.members) > 1:
            # The previous session is still open. A follower waits until the leader ends that session. A leader cannot
            # wait for this, because it needs a new session before it can end the old one. So a leader waits only
            # until the old session's lease has run out.
            is_over = leases is not None and leases.is_doomed((self._member_id, member.session))
        else:
            is_over = True
        self._must_wait_for_last = not is_over
        return is_over

    async def _choose_number(self) -> bool:
        """Make sure that `identity.session` is an unused number. Return False if the node cannot open a session now.

        If the number was already used or the peers refuse it, end the attempts that cannot outlive the old session, and
        take a new number.
        """
        member = self.member
        if member is None or self._stops:
            return not self._stops
        copied = member.info.incarnation == self.identity.incarnation and self._is_of_copy(member.session)
        if member.session < self.identity.session and not copied and not self._needs_number:
            return True
        log.warning("session_lost", extra={"session": self.identity.session})
        await self._owner.session_lost(for_good=copied)
        if copied:
            self._refuse_copy(member.session)
            return False
        if member.session == self.identity.session == self._requested[0]:
            self._lost_session = member.session
        try:
            while self.identity.session <= member.session or self._needs_number:
                self.identity = self._data_dir.next_session(self.identity)
                self._must_wait_for_last = self._must_wait_for_last or self._needs_number
                self._needs_number = False
        except DataDirError as error:
            log.warning("session_number_not_saved", extra={"reason": str(error)})
            return False
        self._owner.session_opening(self.identity.session)
        return True

    def _is_of_copy(self, session: int) -> bool:
        """Return whether this process must stop because another process runs with a copy of its data directory.

        `session` is the newest session number that the cluster knows for this node. If only the other process has
        requested a session, this process stops. If both have requested one, the process with the smaller session number
        stops. So exactly one of them stops.
        """
        own = self.identity.session
        return session > own if self._proposals.session_used else is_of_copy(session, own)

    def _refuse_copy(self, session: int) -> None:
        reason = "another node runs with a copy of this data directory, or the directory was set back to an older state"
        self._owner.session_refused("copied", f"{reason} (the cluster knows session {session} of this node)")

    async def _end_as_copy(self, session: int) -> None:
        await self._owner.session_lost(for_good=True)
        self._refuse_copy(session)

    def _renew(self) -> None:
        replica, now_s = self._driver.replica, self._clock.monotonic()
        leader = replica.kernel.leader
        if leader is None or not self.is_open:
            return
        number = self.lease.renewal(now_s, self._clock.wall_ms())
        body = (self.identity.session, number, self.lease.rtt_ms, self.lease.clock_ms)
        if leader == replica.me:
            self._on_renew(replica.me, body, now_s)
        else:
            replica.mail(leader, "renew", body)
            self._driver.schedule_turn()

    def _adapt_length(self) -> None:
        now_s, since_s = self._clock.monotonic(), max(self.lease.sent_s, self._opened_s)
        waited_s = 0.0 if self._is_endless else max(0.0, now_s - since_s)
        self._length.observe(waited_s, now_s, has_new_leader=self._leader_changed_s >= since_s)
        if self.member is not None and self.is_open:
            self._length.see(self.member.info, now_s)

    def _extend_lease(self) -> None:
        was_endless, self._is_endless = self._is_endless, self._needs_no_lease()
        if was_endless and not self._is_endless:
            self._end_endless_lease()
        sent_s = math.inf if self._is_endless else self.lease.sent_s
        growth = self._length.usable_ms(self.lease.sent_s) / self._timers.lease_ms
        stop_s, kill_s = growth * self._timers.stop_ms / 1000, growth * self._timers.kill_ms / 1000
        self._owner.lease_extended(sent_s + stop_s, sent_s + kill_s)

    def _end_endless_lease(self) -> None:
        """Start a finite lease now, because this node is no longer the only member.

        An only member sends no renewals, so its last renewal may be of any age. Counting from now is as safe as a
        confirmed renewal: no other member can lead without this node's vote, and this node, as the leader, also counts
        the lease from now.
        """
        self._must_renew.set()
        if self.is_open and self.leader_sessions is not None:
            now_s = self._clock.monotonic()
            self.leader_sessions.heard((self._member_id, self.identity.session), now_s)
            self.lease.sent_s = now_s

    def _needs_no_lease(self) -> bool:
        """Return whether only this node could end its session: it is the only member, also by its newest entries."""
        if not is_only_member(self._machine.state, self._member_id) or not self.is_open:
            return False
        leases = self.leader_sessions
        is_ending = leases is not None and leases.is_doomed((self._member_id, self.identity.session))
        return len(self._driver.replica.configuration.seats) == 1 and not is_ending

    def lease_s_of(self, member_id: str) -> float:
        """Return the length of a member's lease, as every leader counts it."""
        member = self._machine.state.members.get(member_id)
        return max(self._timers.lease_ms, member.info.lease_ms if member else 0) / 1000

    # Methods for the sessions of all nodes, while this node leads.

    def _on_renew(self, peer: str, body: Any, now_s: float) -> None:
        session, number, rtt_ms, clock_ms = body
        member = self._machine.state.members.get(peer)
        if self.leader_sessions is None or member is None or not member.open or member.session != session:
            return
        # Little of the lease may be left after a silence or an election. Then the answer must not wait for a heartbeat.
        is_late = self.leader_sessions.silence_s((peer, session), now_s) > LATE_AFTER * self._timers.renew_ms / 1000
        urgent = self.leader_sessions.heard((peer, session), now_s) or is_late
        self.reported[peer] = (rtt_ms, clock_ms)
        self._tasks.start(self._confirm(self.leader_sessions, (peer, session), number, now_s, urgent=urgent))

    async def _confirm(
        self, sessions: SessionLeases, session: Session, number: int, heard_s: float, *, urgent: bool
    ) -> None:
        """Confirm the renewal of a session, but only after a majority has agreed that this node still leads."""
        try:
            await self._driver.read_barrier(heard_s + self.lease_s_of(session[0]), urgent=urgent)
        except NoLeader:
            return
        now_s = self._clock.monotonic()
        if self.leader_sessions is not sessions or sessions.is_doomed(session):
            return
        if not has_open_session(self._machine.state, *session):
            return  # it ended meanwhile, and the count for its attempts must begin after its last confirmed renewal
        body = (number, (now_s - heard_s) * 1000, self._clock.wall_ms())
        if session[0] == self._member_id:
            self.on_mail(self._member_id, "renewed", body)
        else:
            self._driver.replica.mail(session[0], "renewed", body)
            self._driver.schedule_turn()

    def _expire_silent(self, sessions: SessionLeases, now_s: float, every_s: float) -> None:
        open_sessions = [(id_, member.session) for id_, member in self._machine.state.members.items() if member.open]
        sessions.own_lease_s = {session: self.lease_s_of(session[0]) for session in open_sessions}
        if self._is_endless:
            sessions.heard((self._member_id, self.identity.session), now_s)
        for session in sessions.expired(open_sessions, now_s, every_s):
            if session not in self._expiring and not self.refusal:  # the log would fill with refused proposals
                self._expiring.add(session)
                self._tasks.start(self._expire(session))

    async def _expire(self, session: Session) -> None:
        member, number = session
        log.warning("session_expired", extra={"member": member, "session": number})
        try:
            # Propose this only while this node leads, because a later leader may have confirmed a renewal of the
            # session.
            await self._proposals.submit_as_leader(ExpireSession(member, number), EXPIRE_TIMEOUT_S)
        except ProposalError as error:
            log.info("session_not_expired_yet", extra={"member": member, "reason": str(error)})
        finally:
            self._expiring.discard(session)
