"""Membership: the configuration that this member uses, and the member's own role in it."""

from __future__ import annotations

from collections.abc import Sequence

from peercron.consensus.configurations import Configurations
from peercron.consensus.election_rules import ElectionRules
from peercron.consensus.log_entry import Entry
from peercron.consensus.raft import Kernel
from peercron.consensus.read_index import ReadIndex
from peercron.core.model.members import VOTING, Configuration, Role


class Membership:
    """Follows the configurations in the log, and passes the newest one to the parts that count votes.

    Args:
        configurations: the configurations in the log.
        kernel: counts votes and acknowledgements.
        election_rules: counts pre-votes.
        read_index: counts acknowledgements for reads.
    """

    def __init__(
        self, configurations: Configurations, kernel: Kernel, election_rules: ElectionRules, read_index: ReadIndex
    ) -> None:
        self._kernel, self._election_rules, self._read_index = kernel, election_rules, read_index
        #: True: this member is a voter in the acting configuration, so it may campaign. Even if this is False, the
        #: member answers requests for votes, because the candidate may know a newer configuration.
        self.votes = False
        self.is_witness = False
        self.learners: tuple[str, ...] = ()
        self._was_member = False
        #: (index of the acting configuration, index of the committed one) at the last `detect_change`.
        self._reported = (0, 0)
        self.replace(configurations)

    @property
    def acting(self) -> Configuration:
        """The newest configuration in the log, committed or not."""
        return self.configurations.acting

    @property
    def committed(self) -> Configuration:
        return self.configurations.at(self._committed_index)

    @property
    def settled(self) -> bool:
        """True: the acting configuration is committed."""
        return self.configurations.acting_index <= self._committed_index

    @property
    def removed(self) -> bool:
        """True: this member belonged to the cluster, and its removal is committed."""
        return self._was_member and self.committed.seat(self._kernel.me) is None

    def replace(self, configurations: Configurations) -> None:
        """Switch to these configurations. Called when the member starts, and after a snapshot has replaced the log."""
        self.configurations = configurations
        self._activate()

    def log_changed(self, previous: int, entries: Sequence[Entry]) -> None:
        """Update the configurations, because the log was cut after index `previous` and `entries` were appended."""
        was_cut = self.configurations.cut(previous)
        if self.configurations.append(entries) or was_cut:
            self._activate()

    def detect_change(self) -> bool:
        """Return whether the acting or the committed configuration has changed since the last call."""
        current = self.configurations.acting_index, self.configurations.index_at(self._committed_index)
        if current == self._reported:
            return False
        self._reported = current
        self._was_member |= self.committed.seat(self._kernel.me) is not None
        self.configurations.forget_before(self._kernel.applied)
        return True

    @property
    def _committed_index(self) -> int:
        return max(self._kernel.commit, self._kernel.journal.base[0])

    def _activate(self) -> None:
        acting = self.acting
        self._kernel.configure(acting.voters, acting.learners)
        own = acting.seat(self._kernel.me)
        self.votes = own is not None and own.role in VOTING
        self.is_witness = own is not None and own.role is Role.WITNESS
        self.learners = acting.learners
        self._election_rules.peers = self._read_index.voters = self._kernel.voters
        voting = [seat for seat in acting.seats if seat.role is not Role.LEARNER]
        voting.sort(key=lambda seat: (seat.role is Role.WITNESS, seat.id))
        self._election_rules.order = tuple(seat.id for seat in voting)
