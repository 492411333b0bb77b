"""Slices: time is cut into equal parts that the nodes of a job own in turn.

Slice k is [k * slice_ms, (k + 1) * slice_ms) in UTC, and belongs to nodes[k mod n]. A slot belongs to the node in whose
slice it is scheduled. So two nodes with the same assignment never take the same slot, whatever their clocks say. A node
with a wrong clock fires its slots too early or too late, but never the slots of another node.

Nothing runs in the guard band at the end of each slice. The band is longer than the greatest difference between two
clocks (2 * CLOCK_BOUND_MS). So an attempt is dead before the next slice begins on any node.

If the nodes of a job or the length of its slices change, the job gets a new assignment. It begins at the end of a slice
some time ahead, so that all connected nodes change at the same slot. A disconnected node continues with the assignment
that it knows.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

from peercron.core.limits import (
    SLICE_GUARD_MS,
    SLICE_HANDOVER_MS,
    SLICE_ROOM_MS_MIN,
    SLICE_SEARCH_AHEAD_MS_MAX,
    SLICE_SLOTS_SEARCHED_MAX,
)
from peercron.core.model.slice_mode import Share, SliceEntry, Slices
from peercron.core.model.triggers import Trigger
from peercron.core.reasons import coded
from peercron.core.row_copies import replace
from peercron.core.schedule.slots import latest_slots, next_slot

#: Later than any instant.
INSTANT_NEVER = 1 << 62


class Slice(NamedTuple):
    """The time from `begin_ms` until just before `end_ms`, and the node that owns it ("" if no node does)."""

    owner: str
    begin_ms: int
    end_ms: int


class TimeLeft(NamedTuple):
    """Time that an attempt has in its slice, from now: SIGTERM after `stop_ms`, SIGKILL after `kill_ms`."""

    stop_ms: int
    kill_ms: int


def slice_at(shares: Sequence[Share], slot_ms: int) -> Slice | None:
    """Return the slice that contains an instant, or None if the instant is before the job's first assignment.

    >>> slice_at((Share(0, 5_000, ("a", "b")),), 12_000)
    Slice(owner='a', begin_ms=10000, end_ms=15000)
    """
    at = _share_at(shares, slot_ms)
    if at is None:
        return None
    share, until_ms = at
    k = slot_ms // share.slice_ms
    owner = share.nodes[k % len(share.nodes)] if share.nodes else ""
    begin_ms, end_ms = k * share.slice_ms, (k + 1) * share.slice_ms
    return Slice(owner, max(begin_ms, share.since_ms + 1), end_ms if until_ms is None else min(end_ms, until_ms + 1))


def time_left(slice_: Slice, now_ms: int, kill_grace_ms: int) -> TimeLeft | None:
    """Return how long an attempt that starts now can run, or None if too little of the slice is left.

    The grace period between SIGTERM and SIGKILL is `kill_grace_ms`, but at most a quarter of the remaining time.

    >>> time_left(Slice("a", 10_000, 20_000), 10_000, 1_000)
    TimeLeft(stop_ms=6500, kill_ms=7500)
    """
    left_ms = slice_.end_ms - SLICE_GUARD_MS - now_ms
    if left_ms < SLICE_ROOM_MS_MIN:
        return None
    return TimeLeft(left_ms - min(kill_grace_ms, left_ms // 4), left_ms)


class NodeSlots(NamedTuple):
    """The slots of a job that belong to one node.

    >>> from peercron.core.model.triggers import EveryTrigger
    >>> own = NodeSlots("b", EveryTrigger(5_000), "1", (Share(0, 5_000, ("a", "b")),))
    >>> own.next_after(12_000)
    (15000, 15000)
    >>> own.between(0, 30_000, 9)
    (5000, 15000, 25000)
    """

    node: str
    trigger: Trigger
    uid: str
    shares: tuple[Share, ...]

    def next_after(self, after_ms: int, slots_max: int = SLICE_SLOTS_SEARCHED_MAX) -> tuple[int | None, int]:
        """Search for the node's first slot after `after_ms`. Return (slot, instant at which the search stopped).

        Examines at most `slots_max` slots, including those of other nodes.

        The slot is None if the search found none. The caller can then continue the search from the returned instant.
        If that instant is INSTANT_NEVER, the node has no more slots. Raises ScheduleError.
        """
        at_ms = max(after_ms, self.shares[0].since_ms)
        # Limit how far ahead the search goes, because a node may never get a slot. For example, if three nodes take
        # turns every 5 s, a daily slot at 02:00 always belongs to the same node.
        until_ms = at_ms + SLICE_SEARCH_AHEAD_MS_MAX
        for _ in range(slots_max):
            slot_ms = next_slot(self.trigger, at_ms, self.uid)
            if slot_ms is None:
                return None, INSTANT_NEVER
            if self.owns(slot_ms):
                return slot_ms, slot_ms
            turn_ms = self._turn_after(slot_ms)
            if turn_ms is None:
                return None, INSTANT_NEVER
            at_ms = max(slot_ms, turn_ms - 1)
            if at_ms > until_ms:
                break
        return None, at_ms

    def between(self, after_ms: int, through_ms: int, limit: int) -> tuple[int, ...]:
        """Return the node's last `limit` slots after one instant and up to another, in order. Raises ScheduleError.

        Searches backwards, and examines at most SLICE_SLOTS_SEARCHED_MAX slots, including those of other nodes. If the
        search reaches this limit, the node's older slots are missing from the result.
        """
        after_ms, found = max(after_ms, self.shares[0].since_ms), list[int]()
        for _ in range(SLICE_SLOTS_SEARCHED_MAX):
            latest = latest_slots(self.trigger, after_ms, through_ms, self.uid, 1) if len(found) < limit else ()
            if not latest:
                break
            if self.owns(latest[0]):
                found.append(latest[0])
                through_ms = latest[0] - 1
            else:
                through_ms = self._turn_ended(latest[0])
        return tuple(reversed(found))

    def owns(self, slot_ms: int) -> bool:
        at = slice_at(self.shares, slot_ms)
        return at is not None and at.owner == self.node

    def _turn_after(self, slot_ms: int) -> int | None:
        """Return when the node's next slice or the next assignment begins, whichever is earlier.

        Return None if the node has no further slice and no further assignment follows.
        """
        found = _share_at(self.shares, slot_ms)
        assert found is not None, "only slots after the start of the first assignment are examined"
        share, until_ms = found
        ends = [] if until_ms is None else [until_ms + 1]
        if self.node in share.nodes:
            k, place, n = slot_ms // share.slice_ms, share.nodes.index(self.node), len(share.nodes)
            ends.append((k + (place - k - 1) % n + 1) * share.slice_ms)
        return min(ends, default=None)

    def _turn_ended(self, slot_ms: int) -> int:
        """Return the instant at which a backward search continues after it has found a slot of another node.

        This is the last instant of this node's latest slice before `slot_ms`. If the node had no such slice under the
        slot's assignment, it is the last instant of the previous assignment.
        """
        found = _share_at(self.shares, slot_ms)
        assert found is not None, "only slots after the start of the first assignment are examined"
        share = found[0]
        if self.node not in share.nodes:
            return share.since_ms
        k, place, n = slot_ms // share.slice_ms, share.nodes.index(self.node), len(share.nodes)
        return max(share.since_ms, (k - (k - place - 1) % n) * share.slice_ms - 1)


def rearranged(slices: Slices, slice_ms: int, nodes: tuple[str, ...], now_ms: int, keep: int) -> Slices:
    """Return the job's assignments, updated so that the last one has this slice length and these nodes.

    An assignment says which node owns which slice from some instant on. The function first drops the assignments that
    begin more than SLICE_HANDOVER_MS from now. Then it appends a new assignment, unless the last remaining one already
    has these nodes and this slice length. The new assignment begins at the end of a slice, at least SLICE_HANDOVER_MS
    from now. By then, every connected node knows it.

    `keep`: maximum number of returned assignments.
    """
    due_ms = now_ms + SLICE_HANDOVER_MS
    shares = slices.shares[:1] + tuple(share for share in slices.shares[1:] if share.since_ms <= due_ms)
    last = shares[-1]
    if (last.slice_ms, last.nodes) != (slice_ms, nodes):
        end_ms = (max(due_ms, last.since_ms + 1) // last.slice_ms + 1) * last.slice_ms
        shares = (*shares, Share(end_ms - 1, slice_ms, nodes))
    return Slices(shares[-keep:])


def stands_for_all(entry: SliceEntry, after_ms: int) -> SliceEntry:
    """Return a copy of the entry that also stands for all earlier slots since `after_ms`, and says so in its reason.

    The ledger has no room for a separate entry for each of these slots.
    """
    return replace(entry, reason=coded("stands_for_all", entry.reason, after_ms))


def _share_at(shares: Sequence[Share], instant_ms: int) -> tuple[Share, int | None] | None:
    """Return the assignment of slices to nodes that is valid at an instant, and when it ends (None: never)."""
    until_ms: int | None = None
    for share in reversed(shares):
        if share.since_ms < instant_ms:
            return share, until_ms
        until_ms = share.since_ms
    return None
