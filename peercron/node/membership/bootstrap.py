"""Decides whether a node without data founds a cluster, joins one, or waits (--expect).

The nodes find each other in DNS, which may show different addresses to each node. Each node announces a list of
founders. A cluster is founded only if all founders announce the same list at the same time. A node that has begun to
found a cluster keeps its list for as long as other nodes may rely on it.

Two clusters can arise only by a rare accident: before there is a leader, the nodes are split into two parts that do not
find each other in DNS. One part has most of the founders. The other part has at least `expect` nodes, and founds
another cluster.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import field
from typing import Final

from peercron.core.struct_rows import as_struct
from peercron.first_use import dataclass
from peercron.system.service_steps import RESTART, advised

#: After a node has announced a list of founders to another node, it must not announce a different list for this long.
#: The other node needs this time to finish its round of questions, and to found the cluster.
HOLD_S: Final = 10.0
#: A node founds a cluster only if the answers of the others are at most this old. After that time, the others may have
#: announced a different list of founders.
ROUND_S_MAX: Final = 3.0


@as_struct
class Waiting:
    """The answer of a node that belongs to no cluster yet."""

    expect: int
    #: The founders of the cluster that the node is ready to found. Empty: the node is not ready.
    founders: tuple[str, ...] = ()
    #: The addresses of other nodes that the answering node has found.
    sees: tuple[str, ...] = ()
    #: True: the node has seen a cluster, so it founds none, and no other node may.
    has_seen: bool = False


@dataclass(frozen=True, slots=True)
class Member:
    """The answer of a node that belongs to a cluster."""

    founders: tuple[str, ...]
    #: False: the cluster has not had a leader yet. It gets one only if a majority of its founders starts.
    had_leader: bool
    #: False: the node knows no leader now.
    has_leader: bool = True
    #: How often the cluster was recovered, and the term and index of the last entry in the node's log.
    recoveries: int = 0
    last: tuple[int, int] = (0, 0)


#: The answer of another node. None: the node has not answered.
Answer = Waiting | Member | None


@as_struct
class Found:
    """The decision to found the cluster with these founders."""

    founders: tuple[str, ...]


@as_struct
class Join:
    """The decision to join the cluster of these members."""

    members: tuple[str, ...]


@as_struct
class Wait:
    """The decision to wait, with the reason."""

    reason: str


@dataclass(slots=True)
class Bootstrap:
    """Decides whether a node founds a cluster, joins one or waits. Remembers the founders that it announced to others.

    Args:
        me: the address of this node.
        expect: the number of founders.
        may_found: False if this node must only join.
        recover_after_s: this node may found a cluster when the one that it has seen is gone this long. None: never.
        seen_s: when this node last saw a cluster. None: it has seen none.
    """

    me: str
    expect: int
    may_found: bool = True
    recover_after_s: float | None = None
    seen_s: float | None = None
    #: The founders of the cluster that this node is ready to found. Empty: this node is not ready.
    _founders: tuple[str, ...] = ()
    #: The addresses of the other nodes that this node has found.
    _sees: tuple[str, ...] = ()
    #: The list of founders that this node last announced to another node, and when.
    _named: tuple[str, ...] = ()
    _named_s: float = field(default=float("-inf"))

    def answer(self, now_s: float) -> Waiting:
        """Return the answer for a node that looks for a cluster. Remember which founders the answer names."""
        if self._founders:
            self._named, self._named_s = self._founders, now_s
        return Waiting(self.expect, self._founders, self._sees, self._remembers_cluster(now_s))

    def decide(
        self, addresses: Iterable[str], answers: Mapping[str, Answer], began_s: float, now_s: float
    ) -> Found | Join | Wait:
        """Decide whether this node founds a cluster, joins one or waits. Call this after asking all known nodes.

        Args:
            addresses: the other nodes that are in DNS now, or that have asked this node a short time ago.
            answers: address -> the answer of the node there.
            began_s: when the first question was sent, in monotonic seconds.
            now_s: monotonic seconds.
        """
        self._sees = tuple(sorted(addresses))
        members = {address: answer for address, answer in answers.items() if isinstance(answer, Member)}
        established = tuple(address for address, member in members.items() if member.had_leader)
        if established or (self.seen_s is not None and None in answers.values()):  # a silent node may be a member
            self.seen_s = now_s
        if led := tuple(address for address in established if members[address].has_leader):
            return Join(led)
        if objection := self._objection(established, answers, now_s):
            self._commit_to((), now_s)
            return Wait(objection)
        if begun := {member.founders for member in members.values()}:
            return self._follow(begun, now_s)
        founders, reason = self._choose(answers)
        if not self._commit_to(founders, now_s):
            return Wait(reason or "this node agreed to other founders a few seconds ago")
        others = [address for address in founders if address != self.me]
        differing = [each for each in others if not _names(answers[each], founders)]
        if differing:
            return Wait(f"{', '.join(differing)} must also be ready to found the cluster of {', '.join(founders)}")
        if now_s - began_s > ROUND_S_MAX:
            return Wait("the other nodes answered too slowly")
        return Found(founders)

    def _remembers_cluster(self, now_s: float) -> bool:
        after_s = self.recover_after_s
        return self.seen_s is not None and (after_s is None or now_s - self.seen_s < after_s)

    def _objection(self, established: tuple[str, ...], answers: Mapping[str, Answer], now_s: float) -> str:
        """Return why this node must not found a cluster, or ""."""
        if established:
            return f"the cluster of {', '.join(established)} has no leader; the log there says how to recover it"
        if not self.may_found:
            return "no cluster answers, and PEERCRON_BOOTSTRAP=0 forbids a new one"
        others = (address for address, answer in answers.items() if isinstance(answer, Waiting) and answer.has_seen)
        if witnesses := sorted({*others, *[self.me] * self._remembers_cluster(now_s)}):
            return (
                f"the cluster that {', '.join(witnesses)} saw is gone; to start a new, empty one, replace all replicas "
                "at once without their data directories, or set recover_after"
            )
        return ""

    def _follow(self, begun: set[tuple[str, ...]], now_s: float) -> Found | Wait:
        """Take part in a cluster that another node has begun to found, if this node is one of its founders."""
        founders = next(iter(begun))
        if len(begun) == 1 and self.me in founders and self._commit_to(founders, now_s):
            return Found(founders)
        names = " and the cluster of ".join(", ".join(each) for each in sorted(begun))
        return Wait(
            advised(
                f"no leader yet in the cluster of {names}; if most of these nodes are gone for good, restart the rest",
                RESTART,
            )
        )

    def _choose(self, answers: Mapping[str, Answer]) -> tuple[tuple[str, ...], str]:
        """Choose the founders. Return (founders, why this node must wait).

        If the founders cannot be chosen yet, the tuple of founders is empty. If this node is one of the founders, it
        has no reason to wait, and the text is "".
        """
        waiting = {address: answer for address, answer in answers.items() if isinstance(answer, Waiting)}
        known = {self.me, *self._sees, *answers, *(seen for answer in waiting.values() for seen in answer.sees)}
        if silent := sorted(known - waiting.keys() - {self.me}):
            return (), f"no answer from {', '.join(silent)}, which may already belong to a cluster"
        if differing := [
            f"{address} has {each.expect}" for address, each in waiting.items() if each.expect != self.expect
        ]:
            return (), f"--expect must be the same everywhere: this node has {self.expect}, {', '.join(differing)}"
        if len(known) < self.expect:
            return (), f"{len(known)} of {self.expect} expected nodes are there: {', '.join(sorted(known))}"
        founders = tuple(sorted(known)[: self.expect])
        return founders, "" if self.me in founders else f"the cluster must first be founded by {', '.join(founders)}"

    def _commit_to(self, founders: tuple[str, ...], now_s: float) -> bool:
        """Announce these founders to other nodes from now on, and return True.

        If this node is not one of them, or has announced a different list within HOLD_S, announce no founders and
        return False.
        """
        is_held = self._named != founders and now_s - self._named_s < HOLD_S
        self._founders = founders if self.me in founders and not is_held else ()
        return bool(self._founders)


def _names(answer: Answer, founders: tuple[str, ...]) -> bool:
    return isinstance(answer, Waiting) and answer.founders == founders
