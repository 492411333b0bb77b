r"""Regular expressions for the values of params, matched without backtracking.

`apply` cannot give a user's pattern to `re`: `(a+)+b` would stop every node for years, and the syntax and the Unicode
tables of `re` differ between versions of Python. This module has the part of the syntax that `re`, RE2 and JavaScript
share. It runs Glushkov's automaton, whose time is at most the pattern's size times the text's length.

>>> matches(r"OPS-\d{1,5}", "OPS-42"), matches(r"OPS-\d{1,5}", "OPS-42; reboot"), matches("(a+)+b", "a" * 99)
(True, False, False)
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from functools import lru_cache
from typing import Final, NamedTuple, NoReturn

from peercron.core.limits import PATTERN_DEPTH_MAX, PATTERN_STEPS_MAX, PATTERNS_SIZE_MAX
from peercron.core.reasons import ReasonError, coded
from peercron.first_use import lazy_pattern

#: Ranges of code points, each with its first and its last one.
_Ranges = tuple[tuple[int, int], ...]

_LAST_CODE_POINT: Final = 0x10FFFF
_CLASSES: Final[dict[str, _Ranges]] = {
    "d": ((0x30, 0x39),),
    "s": ((0x09, 0x0D), (0x20, 0x20)),
    "w": ((0x30, 0x39), (0x41, 0x5A), (0x5F, 0x5F), (0x61, 0x7A)),
}
_CONTROLS: Final = {"n": "\n", "r": "\r", "t": "\t"}
_REPEATS: Final = {"?": (0, 1), "*": (0, None), "+": (1, None)}
#: Even the smallest match takes as long as this many steps.
_STEPS_MIN: Final = 200
_COUNT: Final = lazy_pattern(r"\{([0-9]{1,9})(,([0-9]{1,9})?)?\}")


class _Characters(NamedTuple):
    ranges: _Ranges
    #: The size of a part is the number of its parts, with all repetitions written out.
    size: int = 1


class _Group(NamedTuple):
    alternatives: tuple[tuple[_Part, ...], ...]
    size: int


class _Repeat(NamedTuple):
    part: _Part
    least: int
    #: None: no limit.
    most: int | None
    size: int


_Part = _Characters | _Group | _Repeat


def size_of(pattern: str) -> int:
    """Return the length of a pattern, or its size with all counts written out if that is larger.

    Raises ReasonError if the pattern is invalid.

    >>> size_of("[a-z]+"), size_of("[0-9a-f]{40}")
    (6, 41)
    """
    return len(pattern) if len(pattern) > PATTERNS_SIZE_MAX else max(len(pattern), _parse(pattern).size)


@lru_cache(maxsize=256)
def matches(pattern: str, text: str) -> bool:
    """Return whether the whole text matches. The caller has checked the pattern and its size with `size_of`."""
    return _Automaton(_parse(pattern)).accepts(text)


def matcher_for_all(pattern: str, texts: Sequence[str]) -> Callable[[str], bool] | None:
    """Return `matches` for these texts, with one automaton for all. None: they take more than PATTERN_STEPS_MAX."""
    if size_of(pattern) * sum(map(len, texts)) > PATTERN_STEPS_MAX:
        return None
    return _Automaton(_parse(pattern)).accepts


class Matcher:
    """Matches values for one command, within PATTERN_STEPS_MAX. An event or a flow can start hundreds of jobs at once.

    The steps follow from the sizes alone, so all nodes count the same, whatever their caches hold. The patterns of a
    single job always fit.
    """

    def __init__(self) -> None:
        self._steps = 0
        self._results: dict[tuple[str, str], bool] = {}

    def matches(self, pattern: str, text: str) -> bool | None:
        """Return whether the whole text matches. None: no steps are left. A repeated question takes no steps."""
        if (pattern, text) not in self._results and self._steps <= PATTERN_STEPS_MAX:
            size = size_of(pattern)
            self._steps += _STEPS_MIN + size * (size // 4 + len(text))  # for building the automaton, and running it
            if self._steps <= PATTERN_STEPS_MAX:
                self._results[pattern, text] = matches(pattern, text)
        return self._results.get((pattern, text))


@lru_cache(maxsize=256)
def _parse(pattern: str) -> _Group:
    return _Parser(pattern).whole()


class _Parser:
    def __init__(self, pattern: str) -> None:
        self._pattern, self._at = pattern, 0

    def whole(self) -> _Group:
        group = self._group(0)
        if self._peek():
            self._refuse("pattern_unexpected", self._at, self._peek())
        return group

    def _peek(self, ahead: int = 0) -> str:
        return self._pattern[self._at + ahead : self._at + ahead + 1]

    def _skip(self, text: str) -> bool:
        is_there = self._pattern.startswith(text, self._at)
        self._at += len(text) * is_there
        return is_there

    def _refuse(self, code: str, at: int, *arguments: str | int) -> NoReturn:
        raise ReasonError(coded(code, at + 1, *arguments))

    def _group(self, depth: int) -> _Group:
        alternatives = [self._sequence(depth)]
        while self._skip("|"):
            alternatives.append(self._sequence(depth))
        size = len(alternatives) + sum(part.size for parts in alternatives for part in parts)
        return _Group(tuple(alternatives), size)

    def _sequence(self, depth: int) -> tuple[_Part, ...]:
        """Read one alternative. The whole value must match anyway, so ^ and $ around it change nothing."""
        parts = []
        if depth == 0:
            self._skip("^")
        while self._peek() not in ("", "|", ")"):
            if depth == 0 and self._peek(1) in ("", "|") and self._skip("$"):
                break
            parts.append(self._repeated(self._atom(depth)))
        return tuple(parts)

    def _atom(self, depth: int) -> _Part:
        start = self._at
        if self._skip("("):
            if depth == PATTERN_DEPTH_MAX:
                self._refuse("pattern_too_deep", start, PATTERN_DEPTH_MAX)
            if not self._skip("?:") and self._peek() == "?":
                self._refuse("pattern_unsupported", start, "(?")
            group = self._group(depth + 1)
            if not self._skip(")"):
                self._refuse("pattern_not_closed", start, "(")
            return group
        if self._skip("["):
            return _Characters(self._set(start))
        if self._skip("."):
            return _Characters(_complement(_only("\n")))
        if self._peek() in "?*+{^$":
            self._refuse("pattern_unexpected", start, self._peek())
        return _Characters(self._character())

    def _repeated(self, part: _Part) -> _Part:
        least: int
        most: int | None
        if self._peek() in _REPEATS:
            least, most = _REPEATS[self._peek()]
            self._at += 1
        elif count := _COUNT.match(self._pattern, self._at):
            least = int(count[1])
            most = int(count[3]) if count[3] else None if count[2] else least
            if most is not None and most < least:
                self._refuse("pattern_range", self._at, count[0])
            self._at = count.end()
        else:
            return part
        self._skip("?")  # a lazy repetition accepts the same texts
        return _Repeat(part, least, most, part.size * max(1, least, most or 0))

    def _set(self, start: int) -> _Ranges:
        is_negated, ranges = self._skip("^"), list[tuple[int, int]]()
        while not (ranges and self._skip("]")):
            at = self._at
            if not self._peek():
                self._refuse("pattern_not_closed", start, "[")
            if self._peek() in "[]":  # dialects disagree about these, as in [[:alpha:]]
                self._refuse("pattern_unexpected", at, self._peek())
            first = self._character()
            if self._peek(1) not in ("", "]") and self._skip("-"):
                last = self._character()
                if not (_is_one(first) and _is_one(last) and first <= last):
                    self._refuse("pattern_range", at, self._pattern[at : self._at])
                first = ((first[0][0], last[0][0]),)
            ranges += first
        return _complement(tuple(ranges)) if is_negated else tuple(ranges)

    def _character(self) -> _Ranges:
        is_escaped = self._skip("\\")
        character = self._peek()
        self._at += 1
        if not is_escaped or (character and character.isascii() and not character.isalnum()):
            return _only(character)
        if character in _CONTROLS:
            return _only(_CONTROLS[character])
        if character in _CLASSES:
            return _CLASSES[character]
        if character not in ("D", "S", "W"):
            self._refuse("pattern_unsupported", self._at - 2, f"\\{character}")
        return _complement(_CLASSES[character.lower()])


def _only(character: str) -> _Ranges:
    return ((ord(character), ord(character)),)


def _is_one(ranges: _Ranges) -> bool:
    return len(ranges) == 1 and ranges[0][0] == ranges[0][1]


def _complement(ranges: _Ranges) -> _Ranges:
    gaps, start = [], 0
    for first, last in sorted(ranges):
        gaps += [(start, first - 1)] if start < first else []
        start = max(start, last + 1)
    return (*gaps, (start, _LAST_CODE_POINT))


class _Ends(NamedTuple):
    """The positions with which a part can begin and end, one bit for each, and whether it matches the empty text."""

    first: int = 0
    last: int = 0
    may_be_empty: bool = True


class _Automaton:
    """Each character of the written-out pattern is a position. A state is a set of positions, as the bits of an int."""

    def __init__(self, pattern: _Group) -> None:
        #: For each position: those that may follow it. Position 0 is the start.
        self._follow = [0]
        #: The positions of each set of characters, by its identity: all copies of a repeated part share their sets.
        self._sets: dict[int, tuple[_Ranges, int]] = {}
        self._accepting = self._then(_Ends(1, 1, may_be_empty=False), self._add(pattern)).last

    def accepts(self, text: str) -> bool:
        state, following, allowed = 1, dict[int, int](), dict[str, int]()
        for character in text:
            if state not in following:
                following[state] = 0
                for position in _bits(state):
                    following[state] |= self._follow[position]
            if character not in allowed:
                allowed[character] = self._positions_of(ord(character))
            state = following[state] & allowed[character]
            if not state:
                return False
        return bool(state & self._accepting)

    def _positions_of(self, code: int) -> int:
        found = 0
        for ranges, positions in self._sets.values():
            for first, last in ranges:
                if first <= code <= last:
                    found |= positions
        return found

    def _add(self, part: _Part) -> _Ends:
        if isinstance(part, _Repeat):
            return self._add_repeat(part)
        if isinstance(part, _Characters):
            bit = 1 << len(self._follow)
            self._follow.append(0)
            self._sets[id(part)] = (part.ranges, self._sets.get(id(part), ((), 0))[1] | bit)
            return _Ends(bit, bit, may_be_empty=False)
        found = _Ends(may_be_empty=False)
        for parts in part.alternatives:
            ends = _Ends()
            for each in parts:
                ends = self._then(ends, self._add(each))
            found = _Ends(found.first | ends.first, found.last | ends.last, found.may_be_empty or ends.may_be_empty)
        return found

    def _add_repeat(self, repeat: _Repeat) -> _Ends:
        """Write x{2,4} out as xx(x(x)?)?, and x{2,} as xx+."""
        ends = _Ends()
        for number in range(max(1, repeat.least) if repeat.most is None else repeat.most, 0, -1):
            copy = self._add(repeat.part)
            if repeat.most is None and number >= repeat.least:
                self._then(copy, copy)
            ends = self._then(copy, ends)
            ends = ends._replace(may_be_empty=ends.may_be_empty or number > repeat.least)
        return ends

    def _then(self, before: _Ends, after: _Ends) -> _Ends:
        """Let one part follow another, and return the ends of both together."""
        for position in _bits(before.last):
            self._follow[position] |= after.first
        return _Ends(
            before.first | (after.first if before.may_be_empty else 0),
            after.last | (before.last if after.may_be_empty else 0),
            before.may_be_empty and after.may_be_empty,
        )


def _bits(number: int) -> Iterator[int]:
    while number:
        position = number.bit_length() - 1
        number ^= 1 << position
        yield position
