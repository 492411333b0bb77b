"""Leadership transfer: a leader makes another voter the leader (Raft dissertation, section 3.10).

During the transfer, the leader appends no proposals. When the other voter has the whole log, the leader asks it to
campaign.

Four kinds of leaders transfer the leadership without being asked:

- A witness, as soon as another voter can take over. A witness may be elected because it alone has the newest log, but
  it must not stay the leader.
- A member that is unfit, as soon as a fit one can take over. The node decides who is unfit: see `node.leader.planning`.
- A member whose syncs are slow, if a fit voter does much better: see `sync_times`. A leader renews no lease while it
  syncs.
- A member with only one peer, if their clocks have been far apart since this member started. This member cannot tell
  which of the two clocks is wrong, and a wrong time in the log cannot be taken back. The peer may know which clock is
  wrong, because it may have seen that clock jump. This transfer is tried only once.
"""

from __future__ import annotations

from typing import Final

from peercron.consensus.clock_offsets import ClockOffsets, MovedClock
from peercron.consensus.own_membership import Membership
from peercron.consensus.raft import Kernel
from peercron.consensus.step_output import Outbox
from peercron.consensus.sync_times import SyncTimes
from peercron.core.model.members import Role

#: Maximum time for which a leading witness or unfit member holds back proposals while it transfers the leadership.
WITNESS_HOLD_S: Final = 0.5
#: Pause between its failed transfer and its next try. Meanwhile it accepts proposals.
WITNESS_PAUSE_S: Final = 0.5
#: A leader whose clock may be wrong transfers the leadership. Meanwhile it holds back proposals for at most this long.
CLOCK_HOLD_S: Final = 1.0
#: A slow leader holds back proposals for at most this long, plus its longest recent sync.
SLOW_HOLD_S: Final = 0.5
#: Pause between two transfers that a member begins because it is slow.
SLOW_PAUSE_S: Final = 10.0
#: For this long, a slow member does not count on the last leader, which may hang or be about to stop.
LAST_LEADER_S: Final = 30.0


class LeadershipTransfer:
    """Transfers the leadership of this member to another voter."""

    def __init__(
        self, kernel: Kernel, outbox: Outbox, clocks: ClockOffsets, membership: Membership, syncs: SyncTimes
    ) -> None:
        self._kernel, self._outbox, self._clocks, self._membership = kernel, outbox, clocks, membership
        self._until_s = float("-inf")
        self._target: str | None = None
        self._offered_for_clock = False
        self._syncs, self._slow_retry_s = syncs, float("-inf")
        #: The last other member that was known to lead, and when.
        self._last_leader, self._last_leader_s = "", float("-inf")
        #: Ids of the members that could not do the work of a leader. This member may be among them.
        self.unfit: frozenset[str] = frozenset()

    def start(self, target: str | None, until_s: float) -> None:
        """Transfer the leadership to `target`, or to any other voter that runs jobs if `target` is None.

        Proposals wait until the other member leads, but at most until `until_s` (monotonic seconds).
        """
        self._target, self._until_s = target, until_s

    @property
    def active(self) -> bool:
        return self._kernel.now_s < self._until_s

    def should_not_lead(self) -> bool:
        """Return whether this member should leave an election to others."""
        return self._kernel.me in self.unfit or bool(self._faster_voters())

    def step(self) -> None:
        """Start a transfer if this member leads but should not; see the module docstring.

        During a transfer, ask a voter that has the whole log to campaign.
        """
        now_s = self._kernel.now_s
        if not self._kernel.is_leader:
            self._until_s = float("-inf")
            if (leader := self._kernel.leader) is not None:
                self._last_leader, self._last_leader_s = leader, now_s
        elif self._has_better_leader() and now_s > self._until_s + WITNESS_PAUSE_S:
            self.start(None, now_s + WITNESS_HOLD_S)
        elif not self._offered_for_clock and self._clocks.moved() is MovedClock.NEVER_AGREED:
            self._offered_for_clock = True
            self.start(None, now_s + CLOCK_HOLD_S)
        elif not self.active and now_s >= self._slow_retry_s:
            self._start_if_slow(now_s)
        if not self.active:
            return
        last = self._kernel.journal.last[0]
        ready = [
            peer
            for peer in self._candidates(self._target)
            if peer in self._outbox.connected and self._kernel.match_index(peer) == last
        ]
        target = self._target if self._target in ready else None
        if self._target is None and ready:
            target = min(ready, key=self._syncs.reported_ms)
        if target is not None:
            self._outbox.send(target, {"type": "timeout_now", "term": self._kernel.term})

    def _start_if_slow(self, now_s: float) -> None:
        # A voter that hangs reports no slow sync, but it falls behind.
        if faster := [peer for peer in self._faster_voters() if self._kernel.match_index(peer) >= self._kernel.commit]:
            self.start(min(faster, key=self._syncs.reported_ms), now_s + SLOW_HOLD_S + self._syncs.report_ms / 1000)
            self._slow_retry_s = self._until_s + SLOW_PAUSE_S
            self._outbox.output.slow_sync_ms = self._syncs.slow_ms

    def _faster_voters(self) -> list[str]:
        if not self._syncs.slow_ms:
            return []
        return [
            peer for peer in self._fit(Role.VOTER) if self._syncs.does_better(peer) and not self._has_just_led(peer)
        ]

    def _has_just_led(self, peer: str) -> bool:
        return peer == self._last_leader and self._kernel.now_s < self._last_leader_s + LAST_LEADER_S

    def _has_better_leader(self) -> bool:
        if self._kernel.me in self.unfit:
            return bool(self._fit(Role.VOTER) or self._fit(Role.WITNESS))
        return self._membership.is_witness and bool(self._fit(Role.VOTER))

    def _candidates(self, target: str | None) -> list[str]:
        """Return the members that may take over. An unfit voter is the last choice, as for a leader that stops."""
        if target is None and (fit := self._fit(Role.VOTER) or (self._fit(Role.WITNESS) if self.unfit else [])):
            return fit
        return self._others(Role.VOTER)

    def _fit(self, role: Role) -> list[str]:
        return [peer for peer in self._others(role) if peer in self._outbox.connected and peer not in self.unfit]

    def _others(self, role: Role) -> list[str]:
        return [seat.id for seat in self._membership.acting.seats if seat.role is role and seat.id != self._kernel.me]
