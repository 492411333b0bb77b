"""Read index: a leader's proof that it still leads, for linearizable reads (Raft dissertation, section 6.4).

A leader numbers its steps. Its append messages carry the number of the step, and the followers echo the last number
that they have seen. A read that arrived before step n is answered when a majority has seen the number n. This proves
that the leader still led after the read had arrived. For an urgent read, the leader sends a message at once. Other
reads wait for the next heartbeat that the followers must acknowledge.
"""

from __future__ import annotations

from dataclasses import field

from peercron.first_use import dataclass


@dataclass(slots=True)
class ReadIndex:
    """The reads that wait for a proof of leadership."""

    #: Number of the current `Replica.step`, counted since this member started. A new term does not reset the count, so
    #: a late acknowledgement cannot be mistaken for that of a later step.
    step: int = 0
    #: The voters except this member. Only their acknowledgements count.
    voters: tuple[str, ...] = ()
    #: Tokens of the reads that arrived since the last step.
    _new: list[int] = field(default_factory=list)
    _new_urgent: bool = False
    #: The highest step number that `assign_step` has given to an urgent read.
    _urgent_step: int = 0
    #: (step that a majority must have seen, read index, token), in the order of the steps.
    _waiting: list[tuple[int, int, int]] = field(default_factory=list)
    #: Follower -> the last step that it has seen.
    _seen: dict[str, int] = field(default_factory=dict)

    def __bool__(self) -> bool:
        return bool(self._new or self._waiting)

    @property
    def urgent(self) -> bool:
        """True: an urgent read still waits for the proof that this member leads."""
        return any(step <= self._urgent_step for step, _, _ in self._waiting)

    def ask(self, token: int, *, urgent: bool) -> None:
        """Add a read. It must see every write that was acknowledged before this call."""
        self._new.append(token)
        self._new_urgent |= urgent

    def assign_step(self, commit_index: int) -> bool:
        """Make the new reads wait until a majority has echoed the current step number.

        `commit_index` becomes their read index.

        Returns:
            Whether one of the new reads is urgent.
        """
        self._waiting += [(self.step, commit_index, token) for token in self._new]
        self._new = []
        urgent, self._new_urgent = self._new_urgent, False
        if urgent:
            self._urgent_step = self.step
        return urgent

    def acknowledged(self, peer: str, step: int) -> None:
        """Record that the follower `peer` has echoed the step number `step` in an acknowledgement."""
        self._seen[peer] = max(step, self._seen.get(peer, 0))

    def proven(self, quorum: int) -> int:
        """Return the highest step number that `quorum` voters have seen. This member counts as one of them."""
        others = sorted((self._seen.get(peer, 0) for peer in self.voters), reverse=True)
        needed = quorum - 1
        return others[needed - 1] if needed else self.step

    def take_proven(self, quorum: int) -> list[tuple[int, int]]:
        """Remove the reads that may now be answered, and return (token, read index) of each.

        A read may be answered once `quorum` voters have seen the step number that `assign_step` gave it.
        """
        proven = self.proven(quorum)
        done = [(token, index) for step, index, token in self._waiting if step <= proven]
        self._waiting = [waiting for waiting in self._waiting if waiting[0] > proven]
        return done

    def take_all(self) -> list[int]:
        """Remove all reads, because this member does not lead. Returns their tokens."""
        tokens = [*(token for _, _, token in self._waiting), *self._new]
        self._waiting, self._new, self._new_urgent = [], [], False
        return tokens
