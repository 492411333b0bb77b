"""Decides what a replica without a leader does: wait, recover the cluster (--recover-after), or join a recovered one.

Recovery can lose acknowledged writes. If the network is split and DNS hides the other part, both parts run the jobs.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from enum import Enum, auto

from peercron.first_use import dataclass
from peercron.node.membership.bootstrap import Answer, Member, Waiting


class Step(Enum):
    WAIT = auto()
    #: Make this node the only member of a new cluster.
    RECOVER = auto()
    #: Delete the log and join again, because another survivor has recovered the cluster.
    REJOIN = auto()


@dataclass(slots=True)
class Survivor:
    """Remembers since when the majority is gone. Use a new one for each time without a leader.

    Args:
        me: the address of this node.
        recover_after_s: how long the lost voters must be gone. None: this node never recovers the cluster.
    """

    me: str
    recover_after_s: float | None
    _gone_since_s: float | None = None

    def decide(
        self, own: Member, voters: Collection[str], listed: Collection[str], answers: Mapping[str, Answer], now_s: float
    ) -> Step:
        """Decide after a round of questions.

        Args:
            own: this node's own answer.
            voters: the addresses of the voters in this node's log.
            listed: the addresses that DNS has now.
            answers: the answer from each other address of `voters` and `listed`.
            now_s: monotonic seconds.
        """
        members = {address: answer for address, answer in answers.items() if isinstance(answer, Member)}
        related = {address: member for address, member in members.items() if member.founders == own.founders}
        if any(member.recoveries > own.recoveries and member.has_leader for member in related.values()):
            return Step.REJOIN
        # A voter whose address now belongs to a node without data is gone too.
        gone = [
            address
            for address in voters
            if isinstance(answers.get(address), Waiting) or address not in {self.me, *listed, *members}
        ]
        # If DNS does not even list this node, it says nothing about the others.
        is_lost = self.me in listed and 2 * (len(voters) - len(gone)) <= len(voters)
        if not is_lost or any(member.has_leader for member in members.values()):
            self._gone_since_s = None
            return Step.WAIT
        if self._gone_since_s is None:
            self._gone_since_s = now_s
        if self.recover_after_s is None or now_s - self._gone_since_s < self.recover_after_s:
            return Step.WAIT
        is_anyone_silent = any(answers.get(address) is None for address in listed if address != self.me)
        newest = max({**related, self.me: own}.items(), key=lambda each: (each[1].recoveries, each[1].last, each[0]))
        return Step.RECOVER if newest[0] == self.me and not is_anyone_silent else Step.WAIT
