"""Membership changes: what a leader does to add, remove and promote members."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace

from peercron.consensus.configurations import encode, objection
from peercron.consensus.leadership_transfer import LeadershipTransfer
from peercron.consensus.own_membership import Membership
from peercron.consensus.raft import Kernel
from peercron.consensus.step_output import Outbox
from peercron.core.model.members import Configuration, Role, Seat


class MembershipChanges:
    """Appends configurations to the log of a leader. A new voter or witness begins as a learner and is promoted here.

    Args:
        round_s: a learner is promoted once it finishes a round of catching up in less than this many seconds; see
            `promote_learners`.
        stamp_ms: returns `Configuration.at_ms` for a change that happens now.
    """

    def __init__(
        self,
        kernel: Kernel,
        outbox: Outbox,
        membership: Membership,
        transfer: LeadershipTransfer,
        round_s: float,
        stamp_ms: Callable[[], int],
    ) -> None:
        self._kernel, self._outbox, self._membership, self._transfer = kernel, outbox, membership, transfer
        self._round_s, self._stamp_ms = round_s, stamp_ms
        #: Learner -> its current round: (log index that the learner must reach, start of the round in monotonic
        #: seconds).
        self._rounds: dict[str, tuple[int, float]] = {}

    def change(self, seats: tuple[Seat, ...]) -> str | None:
        """Append a configuration with these seats to the log. It takes effect at once.

        Returns:
            None if the configuration was appended, otherwise the reason why it was refused.
        """
        if not self._kernel.noop_applied:
            return "this member does not lead, or has not committed an entry since its election"
        if not self._membership.settled:
            return "another change of the members is in progress"
        if self._transfer.active:
            return "a transfer of the leadership is in progress"
        acting = self._membership.acting
        reason = objection(acting, seats, self._kernel.me)
        if reason is None:
            entry = self._kernel.append_configuration(encode(Configuration(seats, acting.recoveries, self._stamp_ms())))
            self._membership.log_changed(entry[1] - 1, [entry])
        return reason

    def promote_learners(self) -> None:
        """Promote a learner to its planned role, voter or witness, once it has caught up with the log.

        A learner catches up in rounds. Each round covers the entries that arrived during the previous one, so the
        rounds become shorter (Raft dissertation, section 4.2.1). The learner has caught up when a round takes less than
        `round_s`.
        """
        if not self._membership.learners or not self._kernel.noop_applied:
            return
        self._rounds = {peer: self._rounds[peer] for peer in self._membership.learners if peer in self._rounds}
        last, now_s = self._kernel.journal.last[0], self._kernel.now_s
        for seat in self._membership.acting.seats:
            if seat.role is not Role.LEARNER or seat.becomes is Role.LEARNER:
                continue
            target, started_s = self._rounds.setdefault(seat.id, (last, now_s))
            if seat.id not in self._outbox.connected or self._kernel.match_index(seat.id) < target:
                continue
            self._rounds[seat.id] = last, now_s
            if now_s - started_s < self._round_s and self._promote(seat):
                return

    def _promote(self, learner: Seat) -> bool:
        acting = self._membership.acting
        seats = tuple(replace(seat, role=seat.becomes) if seat.id == learner.id else seat for seat in acting.seats)
        done = self.change(seats) is None
        if done:
            del self._rounds[learner.id]
        return done
