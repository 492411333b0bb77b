"""Remembers when this node last heard from each member."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

#: If two calls of `LastSeen.update` are further apart than this, this node itself was paused, for example because its
#: machine was suspended.
GAP_S_MAX: Final = 10.0


class LastSeen:
    """The time of the last contact with each member, in monotonic seconds. `update` must be called every two seconds.

    For a member that was never connected, the stored time is that of the first `update` that listed the member.
    """

    def __init__(self) -> None:
        self._seen_s: dict[str, float] = {}
        self._updated_s = float("inf")
        #: When this node became the leader, or resumed after a pause (see GAP_S_MAX). Infinity if it is not the leader.
        #: `silent_while_leading_s` counts only from this time, because a member may have talked to another leader
        #: before.
        self._leading_s = float("inf")

    def update(self, members: Iterable[str], connected: Iterable[str], now_s: float) -> None:
        """Record which of the members are connected now. Members that left the cluster are forgotten."""
        present, seen_s = set(connected), self._seen_s
        if now_s - self._updated_s > GAP_S_MAX:
            self._leading_s = max(self._leading_s, now_s)
        self._updated_s = now_s
        self._seen_s = {id_: now_s if id_ in present else seen_s.get(id_, now_s) for id_ in members}

    def set_leading(self, now_s: float, *, leading: bool) -> None:
        """Record whether this node leads."""
        self._leading_s = min(self._leading_s, now_s) if leading else float("inf")

    def silent_s(self, member: str, now_s: float) -> float:
        """Return for how long this node has not heard from the member."""
        return max(0.0, now_s - self._seen_s.get(member, now_s))

    def silent_while_leading_s(self, member: str, now_s: float) -> float:
        """Return for how long this node has led without hearing from the member."""
        return min(self.silent_s(member, now_s), max(0.0, now_s - self._leading_s))
