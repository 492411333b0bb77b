"""Pins: slots that keep their day, although the job's present calendars would give them another one.

The origin of a slot is its local time before any move. An edit of a calendar or of `move` gives an origin a new day,
except in these cases:

- The slot has had its turn. It keeps its instant, so its run, its ledger entry and a later backfill mean the same slot.
- The slot could no longer be decided on the new day: the cursor has passed it, or it is past and excluded, or it is
  outside the dates of the schedule. The slot is *held* on its old day. It runs there, or is missed if that is excluded.

Days are counted from 1970-01-01, which is day 0. Local times are in ms since that day began.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections import defaultdict
from collections.abc import Callable, Iterable, Sequence
from functools import lru_cache
from itertools import pairwise
from typing import Final, NamedTuple
from zoneinfo import ZoneInfo

from peercron.core.limits import MOVE_DAYS_MAX
from peercron.core.model.jobs import FormerCalendars
from peercron.core.model.policies import Move
from peercron.core.schedule.dst import LocalTimes
from peercron.core.schedule.moves import DAY_MS, MovedTimes, Moves, step_of, target_day
from peercron.core.schedule.zoned_instants import wall_reached
from peercron.core.struct_rows import as_struct

#: Maximum number of jobs whose pins are cached, and of cached steps towards them.
PINS_KEPT: Final = 4_096

#: Times of a day, in order.
Times = tuple[range, ...]
ALL_DAY: Final[Times] = (range(DAY_MS),)


class Pin(NamedTuple):
    """The slots of the day `origin` between two times of day, both included, and the day on which they are."""

    origin: int
    first_ms: int
    last_ms: int
    target: int
    is_held: bool


class Pins:
    """The pins of one job. If a day has a pin, its pins cover all its times."""

    def __init__(self, pins: Iterable[Pin] = ()) -> None:
        by_origin, by_target = defaultdict[int, list[Pin]](list), defaultdict[int, list[Pin]](list)
        for pin in pins:
            by_origin[pin.origin].append(pin)
            by_target[pin.target].append(pin)
        self.by_origin, self.by_target, self.targets = dict(by_origin), dict(by_target), sorted(by_target)


NO_PINS: Final = Pins()


class _Edit(NamedTuple):
    """`FormerCalendars` in local times."""

    before: Moves
    #: The origins about which the row knows enough.
    days: range
    edited: int
    cursor: int
    #: All decided slots are after the first of these times, and through the second.
    before_slots: int
    last_slot: int
    #: The backfills since the edit before concern only later times.
    before_backfills: int


def pins_of(
    former: Sequence[FormerCalendars],
    moves: Moves,
    zone: ZoneInfo,
    dates: tuple[int, int],
    times_of: Callable[[FormerCalendars, int], Times],
) -> Pins:
    """Return the pins of a job. `moves` and `dates` are those of its present definition.

    `times_of` says at which times of a day the job had its present origins until an edit.
    """
    edits = [_edit(each, zone) for each in former]
    differing = set[int]()
    for edit, after in zip(edits, [*[each.before for each in edits[1:]], moves], strict=True):
        differing.update(_differing_days(edit.before, after, edit.days))
    first_ms, last_ms = dates
    walls = (wall_reached(zone, first_ms - 1) if first_ms else None, wall_reached(zone, last_ms) if last_ms else None)
    pins = []
    for day in sorted(differing):
        found = list[Pin]()
        rows = [(edit, row) for row, edit in zip(former, edits, strict=True) if day in edit.days]
        known = [(edit, times) for edit, row in rows for times in times_of(row, day)]
        while known and (not found or found[-1].last_ms < DAY_MS - 1):
            found.append(_Origins(day, found[-1].last_ms + 1 if found else 0, walls).follow(known, moves))
        if any(pin.target != target_day(moves, day) for pin in found):
            pins += found
    return Pins(pins) if pins else NO_PINS


def _edit(row: FormerCalendars, zone: ZoneInfo) -> _Edit:
    days = range(row.first_day + MOVE_DAYS_MAX, row.first_day + 8 * len(row.included) - MOVE_DAYS_MAX)
    instants = (row.edited_ms, row.cursor_ms, row.first_slot_ms - 1, row.last_slot_ms, row.backfilled_from_ms - 1)
    walls = [wall_reached(zone, at_ms) for at_ms in instants]
    return _Edit(_former_moves(row.first_day, row.included, row.move), days, *walls)


@lru_cache(maxsize=PINS_KEPT)  # jobs with the same calendars share one object, and so the result of `_differing_days`
def _former_moves(first_day: int, included: bytes, move: Move | None) -> Moves:
    def is_included(day: int) -> bool:
        byte, bit = divmod(day - first_day, 8)
        return not 0 <= byte < len(included) or bool(included[byte] >> bit & 1)

    return Moves(is_included, step_of(move))


@lru_cache(maxsize=PINS_KEPT)
def _differing_days(before: Moves, after: Moves, days: range) -> tuple[int, ...]:
    if not (before.step or after.step):
        return ()
    return tuple([day for day in days if target_day(before, day) != target_day(after, day)])


class _Origins:
    """The times of one day, from `first_ms` on, that all edits treat alike."""

    def __init__(self, day: int, first_ms: int, dates: tuple[int | None, int | None]) -> None:
        self._day, self._first_ms, self._last_ms, self._dates = day, first_ms, DAY_MS - 1, dates

    def follow(self, known: Sequence[tuple[_Edit, range]], present: Moves) -> Pin:
        """Return where these times are after all edits. `known`: each edit with times that it concerns."""
        bounds = [end for _, times in known for end in (times.start, times.stop) if end > self._first_ms]
        self._last_ms = min(bounds, default=DAY_MS) - 1
        edits = [edit for edit, times in known if self._first_ms in times]
        moves = [*[each.before for each in edits], present]
        at, had_turn, is_held = target_day(moves[0], self._day), False, False
        is_passed_over = False  # an edit has moved the slots behind the cursor, where only a backfill gives them a turn
        for edit, (before, after) in zip(edits, pairwise(moves), strict=True):
            new = target_day(after, self._day)
            if not self._is_through(at, edit.cursor):
                is_held = new != at and self._is_lost(new, edit, after) and (self._has_date(at) or self._has_date(new))
                at = at if is_held else new
                continue
            is_decided = self._is_through(at, edit.last_slot) and not self._is_through(at, edit.before_slots)
            is_decided = is_decided and not (is_passed_over and self._is_through(at, edit.before_backfills))
            had_turn = had_turn or (is_decided and (is_held or before.is_included(at)))
            # A slot that was skipped, or is older than the job, follows the edit, but does not run late because of it.
            if not had_turn and (self._is_through(new, edit.cursor) or not self._is_through(new, edit.edited)):
                if new != at:  # a cursor at the time of the edit may have a backlog behind it
                    is_passed_over = edit.cursor < edit.edited and self._is_through(new, edit.cursor)
                at, is_held = new, False
        return Pin(self._day, self._first_ms, self._last_ms, at, is_held)

    def _is_lost(self, day: int, edit: _Edit, after: Moves) -> bool:
        """Return whether the slots would neither run nor be missed on this day."""
        is_skipped = not after.is_included(day) and self._is_through(day, edit.edited)
        return is_skipped or self._is_through(day, edit.cursor) or not self._has_date(day)

    def _has_date(self, day: int) -> bool:
        before, last = self._dates
        return (before is None or not self._is_through(day, before)) and (last is None or self._is_through(day, last))

    def _is_through(self, day: int, wall: int) -> bool:
        """Return whether the times, on this day, are at or before a local time. Drop the later ones if not all are."""
        time_ms = wall - day * DAY_MS
        if time_ms >= self._first_ms:
            self._last_ms = min(self._last_ms, time_ms)
        return time_ms >= self._first_ms


def moved_times(times: LocalTimes, moves: Moves, pins: Pins, day_length: int) -> LocalTimes:
    """Return the local times after moves and pins. `day_length` is a day in the unit of `times`."""
    if pins is NO_PINS:
        return MovedTimes(times, moves, day_length)
    return _PinnedTimes(times, MovedTimes(_UnpinnedTimes(times, pins, day_length), moves, day_length), pins, day_length)


@as_struct
class _UnpinnedTimes:
    """The local times of the days that have no pins."""

    times: LocalTimes
    pins: Pins
    day_length: int

    def wall_after(self, above: int) -> int | None:
        while (wall := self.times.wall_after(above)) is not None and wall // self.day_length in self.pins.by_origin:
            above = (wall // self.day_length + 1) * self.day_length - 1
        return wall

    def wall_through(self, below: int) -> int | None:
        while (wall := self.times.wall_through(below)) is not None and wall // self.day_length in self.pins.by_origin:
            below = wall // self.day_length * self.day_length - 1
        return wall


@as_struct
class _PinnedTimes:
    """The local times of `others`, and those of the pins on their days."""

    times: LocalTimes
    others: LocalTimes
    pins: Pins
    day_length: int

    def wall_after(self, above: int) -> int | None:
        found, targets = self.others.wall_after(above), self.pins.targets
        for target in targets[bisect_left(targets, above // self.day_length) :]:
            if found is not None and target > found // self.day_length:
                break
            for shift, low, high in self._spans(target):
                wall = self.times.wall_after(max(low - 1, above - shift))
                if wall is not None and wall <= high and (found is None or wall + shift < found):
                    found = wall + shift
        return found

    def wall_through(self, below: int) -> int | None:
        found, targets = self.others.wall_through(below), self.pins.targets
        for target in reversed(targets[: bisect_right(targets, below // self.day_length)]):
            if found is not None and target < found // self.day_length:
                break
            for shift, low, high in self._spans(target):
                wall = self.times.wall_through(min(high, below - shift))
                if wall is not None and wall >= low and (found is None or wall + shift > found):
                    found = wall + shift
        return found

    def _spans(self, target: int) -> Iterable[tuple[int, int, int]]:
        """Yield for each pin of a day how far it moves, and its first and last local time before the move."""
        length, unit_ms = self.day_length, DAY_MS // self.day_length
        for pin in self.pins.by_target[target]:
            begin = pin.origin * length
            yield target * length - begin, begin - (-pin.first_ms // unit_ms), begin + pin.last_ms // unit_ms
