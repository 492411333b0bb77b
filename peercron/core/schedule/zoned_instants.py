"""The local times of `every` and `at`. Their slots are instants, but a move keeps the local time of day.

Instants and local times are in ms since 1970.
"""

from __future__ import annotations

from typing import Final
from zoneinfo import ZoneInfo

from peercron.core.schedule.dst import LAST_S, LocalTimes
from peercron.core.schedule.zones import DAY, last_change, offset_at
from peercron.core.struct_rows import as_struct

_SECOND_MS: Final = 1_000


def _offset_ms(zone: ZoneInfo, at_ms: int) -> int:
    return offset_at(zone, min(max(at_ms // _SECOND_MS, 0), LAST_S)) * _SECOND_MS


def wall_at(zone: ZoneInfo, at_ms: int) -> int:
    """Return the local time of an instant."""
    return at_ms + _offset_ms(zone, at_ms)


def wall_reached(zone: ZoneInfo, at_ms: int) -> int:
    """Return the latest local time up to an instant. It is not the present one if the clocks have just gone back."""
    second = min(max(at_ms // _SECOND_MS, 0), LAST_S)
    change = last_change(zone, second - DAY, second)
    return max(wall_at(zone, at_ms), (change.at + change.before) * _SECOND_MS - 1) if change else wall_at(zone, at_ms)


def _readings(zone: ZoneInfo, wall: int) -> list[int]:
    """Return the instants that a local time means under the offsets around it, in order."""
    return sorted({wall - _offset_ms(zone, wall + days * DAY * _SECOND_MS) for days in (-1, 1)})


@as_struct
class WallTimes:
    """The local times of instants."""

    instants: LocalTimes
    zone: ZoneInfo

    def wall_after(self, above: int) -> int | None:
        found = [self.instants.wall_after(at_ms) for at_ms in _readings(self.zone, above)]
        walls = [wall_at(self.zone, at_ms) for at_ms in found if at_ms is not None]
        return min((wall for wall in walls if wall > above), default=None)

    def wall_through(self, below: int) -> int | None:
        found = [self.instants.wall_through(at_ms) for at_ms in _readings(self.zone, below)]
        walls = [wall_at(self.zone, at_ms) for at_ms in found if at_ms is not None]
        return max((wall for wall in walls if wall <= below), default=None)


@as_struct
class MovedInstants:
    """The instants of `moved`, which are the local times of `instants` after a move.

    A slot that moves into skipped local times is at the end of the gap. One that moves into repeated local times is in
    the first pass. A slot that stays keeps its instant, also in the second pass. Equal local times make one slot.
    """

    instants: LocalTimes
    moved: LocalTimes
    zone: ZoneInfo

    def wall_after(self, above: int) -> int | None:
        wall, own = self.moved.wall_after(wall_reached(self.zone, above)), self.instants.wall_after(above)
        found = []
        while wall is not None:
            found.append(at_ms := self._instant(wall))
            # After a slot in the second pass, a later local time can still be an earlier instant.
            wall = self.moved.wall_after(wall) if wall < wall_reached(self.zone, at_ms) else None
        return min([*found, own] if own is not None and self._stays(own) else found, default=None)

    def wall_through(self, below: int) -> int | None:
        wall, own = self.moved.wall_through(wall_reached(self.zone, below)), self.instants.wall_through(below)
        while wall is not None and self._instant(wall) > below:
            wall = self.moved.wall_through(wall - 1)
        found = [self._instant(wall)] if wall is not None else []
        return max([*found, own] if own is not None and self._stays(own) else found, default=None)

    def _stays(self, at_ms: int) -> bool:
        wall = wall_at(self.zone, at_ms)
        return self.moved.wall_through(wall) == wall

    def _instant(self, wall: int) -> int:
        readings = _readings(self.zone, wall)
        real = [at_ms for at_ms in readings if wall_at(self.zone, at_ms) == wall]
        if not real and (gap := last_change(self.zone, readings[0] // _SECOND_MS, readings[-1] // _SECOND_MS)):
            return gap.at * _SECOND_MS
        return next((at_ms for at_ms in real if self.instants.wall_through(at_ms) == at_ms), (real or readings)[0])
