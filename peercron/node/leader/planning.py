"""Knows which members can plan slots, and so whether the cluster plans any.

Each member examines itself. One that cannot plan tells the others, hands leadership over, and lets them win elections.
None of this enters the log, because a leader that cannot plan may be unable to write.
"""

from __future__ import annotations

import logging
from collections.abc import Callable
from enum import StrEnum
from typing import Any, Final, NamedTuple

from peercron.consensus.driver import Driver
from peercron.formats.service_steps import received, step_views
from peercron.node.leader.planner_loop import PlannerLoop
from peercron.node.membership.member_sessions import NodeSessions
from peercron.system.service_steps import RESTART, SEE_LOG, advised

log = logging.getLogger(__name__)

MAIL: Final = "cannot_plan"
#: The report of another member counts for this long. Each check repeats it.
FRESH_S: Final = 5.0
#: A planner has failed if this many checks in a row find it without progress. After the failure of another member's
#: planner the cause is probably common to all, and people must learn that soon. So fewer checks are enough then.
STALLED_CHECKS, STALLED_CHECKS_AFTER_ANOTHER = 6, 3
#: The consensus loop has failed if this many checks in a row find an exception of it.
FAILED_TURN_CHECKS: Final = 2
#: A member may need a lease for its next session. It cannot plan if it has none for this much longer.
SESSION_S: Final = 4.0
#: Only a leader can try its planner. So after a failure, a member leaves the leadership to others for this long.
ABSTAIN_S: Final = 600.0
REASON_CHARS_MAX: Final = 500
AWAITS_LEASE: Final = "its lease from before a reboot or a move had grown, and has not ended yet; wait for its end"


class Cause(StrEnum):
    SESSION = "session"
    CLOCK = "clock"
    PLANNER = "planner"
    #: The planner has failed within ABSTAIN_S. It may work again.
    EARLIER = "earlier"


class Obstacle(NamedTuple):
    """Why a member cannot plan. Other releases may send further causes."""

    cause: str
    #: A clause about the member, and advice after its last "; ".
    reason: str
    #: When this node learned of the cause, in monotonic seconds.
    since_s: float = 0.0


class Planning:
    """Examines this member, and collects the reports of the others. Call `check` every two seconds.

    Args:
        now_s: returns monotonic seconds.
    """

    def __init__(
        self, driver: Driver, planner: PlannerLoop, sessions: NodeSessions, now_s: Callable[[], float]
    ) -> None:
        self._driver, self._planner, self._sessions = driver, planner, sessions
        self._now_s = now_s
        self._own: Obstacle | None = None
        #: Member id -> its last report, and when that arrived.
        self._reported: dict[str, tuple[Obstacle, float]] = {}
        #: Since when this member has known a leader, but has had no session. None: it has one, or knows no leader.
        self._sessionless_s: float | None = None
        self._stalled_checks = self._failed_turn_checks = 0
        #: The last failure of this member's planner, and when it was seen.
        self._failure: tuple[str, float] | None = None

    @property
    def obstacles(self) -> dict[str, Obstacle]:
        """Member id -> why it cannot plan (absent: nothing is known against it)."""
        now_s = self._now_s()
        found = {member: obstacle for member, (obstacle, at_s) in self._reported.items() if now_s - at_s < FRESH_S}
        return found | ({self._driver.replica.me: self._own} if self._own else {})

    @property
    def lacks_session(self) -> bool:
        """Whether this member has no session, and will not get one soon."""
        return self._own is not None and self._own.cause == Cause.SESSION and not self._sessions.is_open

    @property
    def without_session(self) -> set[str]:
        """The members that report no session. The state may still have one of their earlier process."""
        if not (self._reported or self._own):
            return set()
        found = {member for member, obstacle in self.obstacles.items() if obstacle.cause == Cause.SESSION}
        return found if self.lacks_session else found - {self._driver.replica.me}

    def check(self) -> None:
        """Examine this member, and tell the consensus and the other members."""
        failure = self._failure_of_planner()
        own = self._of_session() or self._of_clock() or failure
        self._reported = {member: each for member, each in self._reported.items() if member in self._driver.connected}
        self._publish(own)

    def session_refused(self) -> None:
        """Act on a refusal at once, without waiting for the next check."""
        self._publish(self._of_session() or self._own)

    def on_mail(self, peer: str, body: Any) -> None:
        """Store the report of another member. None: it can plan again."""
        if body is None:
            self._reported.pop(peer, None)
        else:
            cause, reason, *more = body
            reported = Obstacle(str(cause), received(str(reason)[:REASON_CHARS_MAX], more[0] if more else None))
            self._reported[peer] = self._dated(reported, self.obstacles.get(peer)), self._now_s()
        self._driver.replica.set_unfit(self.obstacles)

    def _dated(self, obstacle: Obstacle, before: Obstacle | None) -> Obstacle:
        return obstacle._replace(since_s=before.since_s if before and before.cause == obstacle.cause else self._now_s())

    def _publish(self, own: Obstacle | None) -> None:
        before = self._own
        own = self._own = own and self._dated(own, before)
        self._driver.replica.set_unfit(self.obstacles)
        if own is None and before is None:
            return
        if own is None:
            log.info("can_plan_again")
        elif own.cause in (Cause.SESSION, Cause.PLANNER) and own != before and own.reason != self._sessions.refusal:
            log.error("cannot_plan", extra={"reason": own.reason})
        for peer in sorted(self._driver.connected):
            self._driver.replica.mail(peer, MAIL, own and (str(own.cause), own.reason, step_views(own.reason)))
        self._driver.schedule_turn()

    def _of_session(self) -> Obstacle | None:
        """A member without a session can propose nothing."""
        now_s = self._now_s()
        if self._sessions.is_open:
            self._sessionless_s = None
            return None
        if refusal := self._sessions.refusal:
            return Obstacle(Cause.SESSION, refusal)
        if self._own is not None and self._own.cause == Cause.SESSION and self._own.reason != AWAITS_LEASE:
            return self._own
        if self._driver.replica.kernel.leader is None:  # then no member can open one
            self._sessionless_s = None
        elif self._sessionless_s is None:
            self._sessionless_s = now_s
        elif now_s - self._sessionless_s > self._sessions.lease_s_of(self._driver.replica.me) + SESSION_S:
            return Obstacle(Cause.SESSION, advised("it has opened no session; see its log and check its disk", SEE_LOG))
        # A node that waits for its grown lease to run out should not lead, because all other nodes would wait too.
        return Obstacle(Cause.SESSION, AWAITS_LEASE) if self._sessions.awaits_grown_lease else None

    def _of_clock(self) -> Obstacle | None:
        is_wrong = self._driver.replica.clocks.suspect
        return Obstacle(Cause.CLOCK, "its clock is off the median of all clocks; set it") if is_wrong else None

    def _failure_of_planner(self) -> Obstacle | None:
        now_s, leads = self._now_s(), self._driver.replica.kernel.is_leader
        turn_error, self._driver.listener_error = self._driver.listener_error, ""
        self._failed_turn_checks = self._failed_turn_checks + 1 if turn_error else 0
        error, is_stalled = self._planner.review()
        # Without a session or a right clock no progress is possible, and the planner is not to blame.
        is_stalled = is_stalled and leads and self._sessions.is_open and not self._of_clock()
        self._stalled_checks = self._stalled_checks + 1 if is_stalled else 0
        after_another = any(each.cause == Cause.EARLIER for each in self.obstacles.values())
        if error or self._failed_turn_checks >= FAILED_TURN_CHECKS:
            what = f"internal error: {error or turn_error}"[: REASON_CHARS_MAX // 2]
        elif self._stalled_checks >= (STALLED_CHECKS_AFTER_ANOTHER if after_another else STALLED_CHECKS):
            what = "its commands get no result"
        else:
            if self._failure is not None and (now_s - self._failure[1] > ABSTAIN_S or (leads and not is_stalled)):
                self._failure = None
            if self._failure is None:
                return None
            reason = f"its planner has failed ({self._failure[0]}); see its log, and restart it to let it lead again"
            return Obstacle(Cause.EARLIER, advised(reason, SEE_LOG, RESTART))
        self._failure = what, now_s
        reason = f"its planner fails ({what}); check its load and its log, or restart it"
        return Obstacle(Cause.PLANNER, advised(reason, SEE_LOG, RESTART))
