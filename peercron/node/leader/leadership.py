"""Tracks which node leads the cluster, starts and stops this node's duties as leader, and hands leadership over."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable
from typing import Final

from peercron.clock import Clock
from peercron.consensus.driver import Driver
from peercron.consensus.proposer import Proposer
from peercron.core.model.members import Role
from peercron.errors import NoLeader, Refused
from peercron.node.coordination.client_leases import Leases
from peercron.node.leader.planner_loop import PlannerLoop
from peercron.node.membership.cluster_status import ClusterStatus
from peercron.node.membership.member_sessions import NodeSessions
from peercron.system.config.timeouts import Timers
from peercron.system.service_steps import advised

log = logging.getLogger(__name__)

#: Time limit for handing leadership over. Meanwhile the leader holds proposals back.
HANDOVER_S: Final = 1.0
#: A node without a leader logs a warning after WARN_AFTER_S, and again every WARN_EVERY_S.
WARN_AFTER_S: Final = 3.0
WARN_EVERY_S: Final = 30.0
#: A new leader is logged once it has told its name, with its first session. The line waits at most this long for that.
NAME_WAIT_S: Final = 2.0


class Leadership:
    """Starts the duties of a leader once this node has committed an entry in its term. Stops them when this node no
    longer leads.

    A leader whose clock is wrong plans nothing and hands leadership over.

    Args:
        driver: the consensus.
        clock: monotonic time.
        timers: election timeouts.
        proposer: sends pending proposals again when the leader changes.
        planner, sessions, leases: the duties of a leader.
        status: names of members, and which of them are reachable.
        changed: called at once when there is a new leader.
        elected: called with the name of each new leader; see NAME_WAIT_S.
    """

    def __init__(
        self,
        *,
        driver: Driver,
        clock: Clock,
        timers: Timers,
        proposer: Proposer,
        planner: PlannerLoop,
        sessions: NodeSessions,
        leases: Leases,
        status: ClusterStatus,
        changed: Callable[[], None],
        elected: Callable[[str], None],
    ) -> None:
        self._driver, self._clock, self._proposer = driver, clock, proposer
        self._planner, self._sessions, self._leases, self._status = planner, sessions, leases, status
        self._on_change, self._elected = changed, elected
        #: The leader that is not logged yet, its term, and until when the line waits for its name (monotonic seconds).
        self._unannounced: tuple[str | None, int, float] | None = None
        #: The current term, if this node is the leader and has committed an entry in this term. Otherwise None.
        self._term: int | None = None
        self._wait_s = 2 * timers.election_max_ms / 1000
        #: When a check last found a leader, in monotonic seconds. Initially the time at which this node started.
        self._leaderless_s = clock.monotonic()
        #: When this node last warned that there is no leader, in monotonic seconds.
        self._warned_s = float("-inf")
        self._clock_suspect = self._stopped = False
        self._changed = asyncio.Event()
        #: The last result of `ClusterStatus.reached`. When the result changes, the leader sends the status at once.
        self._reached: dict[str, bool] = {}
        #: Member id of the current leader. None: this node knows no leader.
        self.leader: str | None = None
        #: How many times the leader has changed or was lost.
        self.changes = 0

    def before_turn(self) -> None:
        """Check for a new leader before each turn of the consensus loop. A new leader gets all pending proposals."""
        leader = self._driver.replica.kernel.leader
        if leader is not None and leader != self.leader:
            self._change_leader(leader)

    def after_turn(self) -> None:
        """Follow changes of leader and term. Called after each turn of the consensus loop."""
        kernel = self._driver.replica.kernel
        if kernel.leader != self.leader:
            self._change_leader(kernel.leader)
        self._announce(waits=True)
        term = kernel.term if kernel.noop_applied else None
        is_new = term != self._term
        if is_new:
            self.stop_duties()
            self._term = term
        if term is None:
            return
        self._sessions.lead()
        self._leases.lead()
        # The plans of a leader whose session is refused would enter the log, only to be refused there.
        if self._driver.replica.clocks.suspect or (self._sessions.refusal and not self._sessions.is_open):
            self._planner.stop()
        else:
            self._planner.lead()
        if is_new or self._reached != self._status.reached():
            self._reached = self._status.reached()
            self._status.send()

    def stop_duties(self) -> None:
        """Stop everything that this node does as leader."""
        self._planner.stop()
        self._leases.stop()
        self._sessions.stop_leading()

    def stop(self) -> None:
        """Wake all callers that wait for a leader, because this node no longer belongs to the cluster."""
        self._stopped = True
        self._changed.set()

    def check_clock(self) -> None:
        """Log when this node's clock becomes wrong or right again.

        A leader with a wrong clock hands leadership over.
        """
        replica = self._driver.replica
        if replica.clocks.suspect != self._clock_suspect:
            self._clock_suspect = replica.clocks.suspect
            level = logging.ERROR if self._clock_suspect else logging.INFO
            event = "clock_wrong" if self._clock_suspect else "clock_right"
            log.log(level, event, extra={"off_ms": replica.clocks.deviation_ms()})
        if self._clock_suspect and replica.kernel.is_leader:
            self.begin_hand_over(None)

    def warn_without_leader(self) -> None:
        """Log a warning if there has been no leader for a while."""
        now_s = self._clock.monotonic()
        if self.leader is not None:
            self._leaderless_s = now_s
        elif now_s - max(self._leaderless_s + WARN_AFTER_S, self._warned_s + WARN_EVERY_S) > 0:
            self._warned_s = now_s
            log.warning("no_leader", extra={"reason": self._status.missing_voters()})

    def begin_hand_over(self, to: str | None) -> None:
        """Start to hand leadership to another member. Does nothing if this node does not lead.

        Args:
            to: member id. None: any voter that has the whole log.
        """
        self._driver.replica.transfer_leadership(to, self._clock.monotonic() + HANDOVER_S)
        self._driver.schedule_turn()

    async def hand_over(self) -> None:
        """Hand leadership over if this node leads and others are connected. This takes at most HANDOVER_S."""
        if self._driver.connected:
            self.begin_hand_over(None)
            await self._until(lambda: self.leader != self._driver.replica.me, HANDOVER_S)

    async def wait_for_leader(self, timeout_s: float) -> None:
        """Wait until there is a leader, for at most `timeout_s`.

        The wait is also limited to two election timeouts, so that a client gets the error soon and can try another
        node.

        Raises:
            NoLeader: this node knows no leader.
        """
        # Nearly every read calls this method, so avoid the cost of the timer in `_until` if the leader is known.
        if self.leader is None:
            await self._until(lambda: self.leader is not None or self._stopped, min(timeout_s, self._wait_s))
        if self.leader is None:
            raise NoLeader(f"this node knows no leader: {self._status.missing_voters()}")

    async def transfer(self, name: str | None) -> None:
        """Transfer leadership from the current leader to another member.

        Args:
            name: the member's name. None: any voter that has the whole log.

        Raises:
            NoLeader: there is no leader.
            Refused: there is no such voter, or it did not become the leader.
        """
        to = self._voter_id(name) if name is not None else None
        before = self._driver.replica.kernel.leader
        if before is None:
            raise NoLeader
        if to == before:
            return
        if before == self._driver.replica.me:
            self.begin_hand_over(to)
        else:
            self._driver.replica.mail(before, "transfer", to)
            self._driver.schedule_turn()
        if not await self._until(
            lambda: self.leader == to if to is not None else self.leader not in {before, None}, 2 * HANDOVER_S
        ):
            target = name or "another member"
            advice = "the new leader must be connected and have the whole log; see `peercron status`"
            raise Refused("not_ready", f"leadership was not transferred to {target}: {advice}")

    def _voter_id(self, name: str) -> str:
        seats = {self._status.name_of(seat.id): seat for seat in self._status.seats}
        seat = seats.get(name)
        if seat is None:
            raise Refused(
                "not_found", f"there is no member {name}; the members are {', '.join(sorted(map(str, seats)))}"
            )
        if seat.role is not Role.VOTER:
            raise Refused("not_ready", f"{name} is a {seat.role}, and only voters can lead")
        if obstacle := self._status.obstacles().get(seat.id):
            raise Refused("not_ready", advised(f"{name} cannot lead: {obstacle.reason}", obstacle.reason))
        return seat.id

    def _change_leader(self, leader: str | None) -> None:
        self.leader = leader
        self.changes += 1
        self._changed.set()
        self._announce(waits=False)
        self._unannounced = leader, self._driver.replica.kernel.term, self._clock.monotonic() + NAME_WAIT_S
        self._announce(waits=True)
        if leader is not None:
            self._on_change()
            self._proposer.resend(self._clock.monotonic())
            self._driver.schedule_turn()

    def _announce(self, *, waits: bool) -> None:
        """Log the last change of leader, unless that is done. `waits`: put it off while the name may still come."""
        if self._unannounced is None:
            return
        leader, term, until_s = self._unannounced
        if waits and leader is not None and not self._status.knows_name(leader) and self._clock.monotonic() < until_s:
            return
        self._unannounced, name = None, self._status.name_of(leader)
        log.info("leader_changed", extra={"leader": name, "term": term})
        if name is not None:
            self._elected(name)

    async def _until(self, condition: Callable[[], bool], timeout_s: float) -> bool:
        """Wait until the condition is true. Return False if the time is up first."""
        try:
            async with asyncio.timeout(timeout_s):
                while not condition():
                    self._changed.clear()
                    await self._changed.wait()
        except TimeoutError:
            return False
        return True
