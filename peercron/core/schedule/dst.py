"""Converts local times to instants, and handles the local times that a clock change skips or repeats.

A time zone is a sequence of periods with one offset each. The change between two periods either skips some local times
(a gap) or repeats some (an overlap, with a first and a second pass). All values are seconds: instants since 1970 in
UTC, and local times counted in the same way.
"""

from __future__ import annotations

from datetime import UTC, datetime
from typing import Protocol
from zoneinfo import ZoneInfo

from peercron.core.model.triggers import DstGap, DstOverlap
from peercron.core.schedule.zones import last_change, next_change, offset_at
from peercron.core.struct_rows import as_struct

#: Longer than any clock change. The longest was 24 h, when the date line moved.
SHIFT_MAX_S = 25 * 3600
#: Slots are searched from the beginning of 1970 up to this second.
LAST_S = int(datetime(9000, 1, 1, tzinfo=UTC).timestamp()) - 1


class LocalTimes(Protocol):
    """The local times that a cron expression matches. They are the same in every time zone."""

    def wall_after(self, above: int) -> int | None:
        """Return the first match after a local time, or None if there is none."""

    def wall_through(self, below: int) -> int | None:
        """Return the last match at or before a local time, or None if there is none."""


@as_struct
class Slots:
    """The slots of a cron expression in a time zone: the instants at which its local times occur.

    `gap` is the rule for local times that a clock change skips, `overlap` the rule for those that it repeats.
    """

    local: LocalTimes
    zone: ZoneInfo
    gap: DstGap
    overlap: DstOverlap

    def first_after(self, after: int) -> int | None:
        """Return the first slot strictly after an instant, or None if there is none.

        The search goes through the periods between clock changes, one after another.
        """
        if after >= LAST_S:
            return None
        here = max(after, -1)
        offset = offset_at(self.zone, here)
        asked = self._above(here, offset)
        wall = self.local.wall_after(asked)
        ahead = SHIFT_MAX_S if self.overlap is DstOverlap.SECOND else 0
        while wall is not None and wall - offset <= LAST_S:
            change = next_change(self.zone, here, wall - offset + ahead)
            if change is None or wall - offset < change.at - self._dropped_before(change.repeated):
                return wall - offset
            if self.gap is DstGap.RUN_AFTER and wall < change.at + change.after:
                return change.at
            here, offset = change.at, change.after
            above = here + offset + self._dropped_after(change.repeated) - 1
            # The last search began at the local time `asked` and found `wall`. That result is out of date if the clock
            # was set back to before `asked`, or set forward past `wall`.
            if above < asked or wall <= above:
                asked, wall = above, self.local.wall_after(above)
        return None

    def last_through(self, through: int) -> int | None:
        """Return the last slot at or before an instant, or None if there is none. This mirrors `first_after`."""
        if through < 0:
            return None
        here = min(through, LAST_S)
        offset = offset_at(self.zone, here)
        asked = self._below(here, offset)
        wall = self.local.wall_through(asked)
        behind = SHIFT_MAX_S if self.overlap is DstOverlap.FIRST else 0
        while wall is not None and wall - offset >= 0:
            change = last_change(self.zone, wall - offset - behind, here)
            if change is None or wall - offset >= change.at + self._dropped_after(change.repeated):
                return wall - offset
            if self.gap is DstGap.RUN_AFTER and wall >= change.at + change.before:
                return change.at
            here, offset = change.at - 1, change.before
            below = here + offset - self._dropped_before(change.repeated)
            if below > asked or wall > below:
                asked, wall = below, self.local.wall_through(below)
        return None

    def _dropped_before(self, repeated: int) -> int:
        """Return how many seconds before a clock change have no slots.

        `repeated` is the number of seconds by which the clock is set back, so that they occur twice.
        """
        return repeated if self.overlap is DstOverlap.SECOND else 0

    def _dropped_after(self, repeated: int) -> int:
        """Return how many seconds after a clock change have no slots.

        `repeated` is the number of seconds by which the clock is set back, so that they occur twice.
        """
        return repeated if self.overlap is DstOverlap.FIRST else 0

    def _above(self, here: int, offset: int) -> int:
        """Return the local time after which `first_after` begins its search.

        This is usually the local time of `here`. But with DstOverlap.FIRST, the second pass of repeated local times has
        no slots. If `here` is in that pass, the search starts after the last repeated local time.
        """
        if self.overlap is DstOverlap.FIRST and (change := last_change(self.zone, here - SHIFT_MAX_S, here)):
            return max(here + offset, change.at + change.before - 1)
        return here + offset

    def _below(self, here: int, offset: int) -> int:
        """Return the local time from which to search backwards for the last slot at or before `here`.

        This is usually the local time of `here`. But with DstOverlap.SECOND, the first pass of repeated local times has
        no slots. If `here` is in that pass, the search starts at the last local time before the repeated ones.
        """
        if self.overlap is DstOverlap.SECOND and (change := next_change(self.zone, here, here + SHIFT_MAX_S)):
            return min(here + offset, change.at + change.after - 1)
        return here + offset
