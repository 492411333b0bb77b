"""Session leases: how long a member may run its work. Both the member and the leader measure the time.

A member renews its session by messages that are not log entries. The member measures the lease from the time when it
sent the last renewal that the leader has confirmed. The leader measures the lease from a later time: the arrival of the
renewal.

The leader confirms a renewal only after a majority has confirmed that this leader still leads. So any later leader is
elected after the lease began. A new leader waits for the full length of a lease before it gives the member's work to
others. By then the lease has also ended by the member's own clock.

An attempt with a `lost_after` outlives the lease by that time, and `AttemptLeases` makes the leader wait for it.
"""

from __future__ import annotations

from dataclasses import field
from typing import Final

from peercron.first_use import dataclass

#: Maximum difference in speed between the clocks of two machines, as a fraction (2 %).
CLOCK_RATE_SHARE: Final = 0.02
Session = tuple[str, int]  # (member id, session number)
SessionAttempt = tuple[str, int, int]  # (run id, token, session number)

#: Maximum number of unconfirmed renewals that a member remembers. The oldest is forgotten first.
RENEWALS_REMEMBERED: Final = 64


@dataclass(slots=True)
class SessionLease:
    """The lease of this member's session. Times are monotonic seconds."""

    #: When the last confirmed renewal was sent.
    sent_s: float = float("-inf")
    #: Round-trip time to the leader.
    rtt_ms: float | None = None
    #: This member's wall clock minus the leader's, in ms.
    clock_ms: int | None = None
    _last_number: int = 0
    #: Number of a renewal -> (when it was sent, wall clock at that time).
    _unconfirmed: dict[int, tuple[float, int]] = field(default_factory=dict)

    def renewal(self, now_s: float, wall_ms: int) -> int:
        """Begin a renewal that is sent now. Returns its number."""
        self._last_number += 1
        self._unconfirmed[self._last_number] = (now_s, wall_ms)
        if len(self._unconfirmed) > RENEWALS_REMEMBERED:
            del self._unconfirmed[next(iter(self._unconfirmed))]
        return self._last_number

    def confirmed(self, number: int, now_s: float, held_ms: float, leader_wall_ms: int) -> bool:
        """Extend the lease, because the leader has confirmed a renewal.

        `held_ms` is the time between the arrival of the renewal and the leader's answer.

        Returns:
            False if the renewal is not remembered. Then the lease is not extended.
        """
        sent = self._unconfirmed.pop(number, None)
        if sent is None:
            return False
        self.sent_s = max(self.sent_s, sent[0])
        self.rtt_ms = max(0.0, (now_s - sent[0]) * 1000 - held_ms)
        own_wall_ms = sent[1] + (now_s - sent[0]) * 1000 - self.rtt_ms / 2
        self.clock_ms = round(own_wall_ms - leader_wall_ms)
        return True

    def begin(self, sent_s: float) -> None:
        """Begin the lease of a new session, which was opened by a command sent at `sent_s`."""
        self._unconfirmed.clear()
        self.sent_s = sent_s


@dataclass(slots=True)
class SessionLeases:
    """The leases of all sessions, as the leader measures them. A new leader restarts the timer of every lease.

    Once the leader has proposed the end of a session, it never confirms that session again. Even if the proposal seems
    lost, it may still be committed.
    """

    lease_s: float
    #: The leases of sessions that have their own length, as those of workers do.
    own_lease_s: dict[Session, float] = field(default_factory=dict)
    _heard_s: dict[Session, float] = field(default_factory=dict)
    #: Sessions that have sent a renewal to this leader. Without a renewal, a session's lease begins when `expired`
    #: first sees the session.
    _renewed: set[Session] = field(default_factory=set)
    #: Sessions whose lease has ended. The leader proposes to end them, and confirms none of their renewals any more.
    _doomed: set[Session] = field(default_factory=set)
    _checked_s: float | None = None

    def heard(self, session: Session, now_s: float) -> bool:
        """Record a renewal. Returns whether it is the session's first renewal at this leader."""
        first = session not in self._renewed
        self._renewed.add(session)
        self._heard_s[session] = now_s
        return first

    def silence_s(self, session: Session, now_s: float) -> float:
        """Return the time since the session's last renewal."""
        return now_s - self._heard_s.get(session, now_s)

    def is_doomed(self, session: Session) -> bool:
        """Return whether the lease of the session has ended. If so, the leader must not confirm any further renewal."""
        return session in self._doomed

    def expired(self, open_sessions: list[Session], now_s: float, every_s: float) -> list[Session]:
        """Return the sessions whose lease has certainly ended. Later calls return them again until they are closed.

        Args:
            open_sessions: the sessions in the replicated state.
            now_s: monotonic seconds.
            every_s: the normal interval between calls. If more than twice this time has passed since the last call,
                this process was stalled, and renewals may be waiting unread. Then the leases are extended by the time
                since the last call.
        """
        if self._checked_s is not None and now_s - self._checked_s > 2 * every_s:
            delay_s = now_s - self._checked_s
            self._heard_s = {session: min(now_s, at + delay_s) for session, at in self._heard_s.items()}
        self._checked_s = now_s
        self._heard_s = {session: self._heard_s.get(session, now_s) for session in open_sessions}
        self._doomed &= set(open_sessions)
        self._renewed &= set(open_sessions)
        self._doomed |= {
            session
            for session, at in self._heard_s.items()
            if now_s - at > self.own_lease_s.get(session, self.lease_s) * (1 + CLOCK_RATE_SHARE)
        }
        return [session for session in open_sessions if session in self._doomed]


@dataclass(slots=True)
class AttemptLeases:
    """How long disconnected attempts may still live, as the leader measures it. A new leader starts every count again.

    The leader sees the end of a session only after the member has sent its last confirmed renewal. So the attempt is
    dead one lease and its `lost_after` later. The session is part of the key: after an adoption, a count starts anew.
    """

    lease_s: float
    _ends_s: dict[SessionAttempt, float] = field(default_factory=dict)

    def watch(self, lost_after_s: dict[SessionAttempt, float], now_s: float) -> None:
        """Count for exactly these attempts. The count of one that is new begins now."""
        self._ends_s = {
            attempt: self._ends_s.get(attempt, now_s + self.wait_s(seconds))
            for attempt, seconds in lost_after_s.items()
        }

    def wait_s(self, lost_after_s: float) -> float:
        return (self.lease_s + lost_after_s) * (1 + CLOCK_RATE_SHARE)

    def expired(self, now_s: float) -> list[SessionAttempt]:
        """Return the attempts that are certainly dead, unless a new session has adopted them."""
        return [attempt for attempt, end_s in self._ends_s.items() if now_s > end_s]
