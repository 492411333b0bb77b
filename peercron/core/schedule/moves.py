"""Moves slots from the days that a job's calendars exclude to the next or the previous included day.

A slot keeps its local time of day. The move happens before local times become instants, so the rules for clock changes
apply to the day on which the slot runs. Local times that meet make one slot.

Days are counted from 1970-01-01, which is day 0.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import lru_cache

from peercron.core.limits import MOVE_DAYS_MAX
from peercron.core.model.policies import Move
from peercron.core.schedule.dst import LocalTimes
from peercron.core.struct_rows import as_struct
from peercron.first_use import dataclass

DAY_MS = 86_400_000
#: Maximum number of cached results of `target_day`.
TARGETS_KEPT = 32_768


@dataclass(frozen=True, slots=True, eq=False)
class Moves:
    """The days that the calendars include, and the direction; see `step_of`."""

    is_included: Callable[[int], bool]
    step: int


def step_of(move: Move | None) -> int:
    """Return 1 for the next included day, -1 for the previous one, and 0 if slots stay on their days."""
    return {Move.NEXT: 1, Move.PREVIOUS: -1, None: 0}[move]


@lru_cache(maxsize=TARGETS_KEPT)
def target_day(moves: Moves, day: int) -> int:
    """Return the day that gets the slots of `day`. They stay if no included day is within MOVE_DAYS_MAX.

    A later day never has an earlier target.

    >>> target_day(Moves(lambda day: day % 7 < 5, 1), 5)
    7
    """
    if not moves.step:
        return day
    nearby = range(day, day + moves.step * (MOVE_DAYS_MAX + 1), moves.step)
    return next(filter(moves.is_included, nearby), day)


def origin_days(moves: Moves, day: int) -> range:
    """Return the days whose slots run on `day`."""
    if target_day(moves, day) != day:
        return range(0)
    return range(_furthest_origin(moves, day, -1), _furthest_origin(moves, day, 1) + 1)


def _furthest_origin(moves: Moves, day: int, step: int) -> int:
    """Go from `day` in one direction, over the days whose slots move to `day` or past it. Return the last of them."""
    origin = day
    while (target_day(moves, origin + step) - day) * step <= 0:
        origin += step
    return origin


@as_struct
class MovedTimes:
    """Local times after the move. `day_length` is a day in the unit of `times`."""

    times: LocalTimes
    moves: Moves
    day_length: int

    def wall_after(self, above: int) -> int | None:
        length, found = self.day_length, None
        today, time = divmod(above, length)
        origin = _furthest_origin(self.moves, today, -1)
        while True:
            is_today = target_day(self.moves, origin) == today
            wall = self.times.wall_after(origin * length + (time if is_today else -1))
            if wall is None:
                return found
            origin = wall // length
            target = target_day(self.moves, origin)
            if found is not None and target > found // length:
                return found
            moved = wall + (target - origin) * length
            if moved > above:
                found = moved if found is None else min(found, moved)
            if moved > above or target < today:
                origin += 1

    def wall_through(self, below: int) -> int | None:
        length, found = self.day_length, None
        today, time = divmod(below, length)
        origin = _furthest_origin(self.moves, today, 1)
        while True:
            is_today = target_day(self.moves, origin) == today
            wall = self.times.wall_through(origin * length + (time if is_today else length - 1))
            if wall is None:
                return found
            origin = wall // length
            target = target_day(self.moves, origin)
            if found is not None and target < found // length:
                return found
            moved = wall + (target - origin) * length
            if moved <= below:
                found = moved if found is None else max(found, moved)
            if moved <= below or target > today:
                origin -= 1
