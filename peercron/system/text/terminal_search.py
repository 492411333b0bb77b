"""Shows many lines for a search, and shows those only once that differ in nothing but their numbers.

The lines of a log come from few templates, and a cursor treats all digits alike. So where a search does not ask for a
digit, another one may stand for it.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from peercron.first_use import lazy_pattern
from peercron.system.text.terminal_text import shown_lines

#: A text with more different moves keeps its digits. Each move costs a pass over the text.
MOVES_MAX: Final = 32

_DIGITS: Final = b"0123456789"
#: These control characters stand for the digits of a move while the other digits are replaced.
_STAND_INS: Final = bytes(range(0x10, 0x1A))
_HIDE: Final = bytes.maketrans(_DIGITS, _STAND_INS)
#: The sequences in which the value of a digit changes the text: moves and edits within a row, and ESC 8.
_MOVE: Final = lazy_pattern(rb"\x1b(?:\[[0-9][0-9;]*+[G`CaDKJXP@]|8)")


def shown_for_search(data: bytes, sought: str, is_wanted: Callable[[str], bool]) -> str:
    r"""Return the `shown_lines` of UTF-8, except that a digit which is not in `sought` may be any such digit.

    >>> shown_for_search(b"12 of 34\x1b[2D5\n56 of 78\x1b[2D5", "of 5", lambda _: True)
    '00 of 50\n50 of 50'
    """
    if not any(control in data for control in b"\x1b\r\b"):
        return shown_lines(data.decode(errors="replace"), is_wanted)
    lines = _with_digits_alike(data, sought).split(b"\n")
    different = dict.fromkeys(lines)
    shown = shown_lines(b"\n".join(different).decode(errors="replace"), is_wanted)
    if len(different) == len(lines):
        return shown
    return "\n".join(map(dict(zip(different, shown.split("\n"), strict=True)).__getitem__, lines))


def _with_digits_alike(data: bytes, sought: str) -> bytes:
    others = bytes(digit for digit in _DIGITS if chr(digit) not in sought)
    # An 8 after ESC would be a move.
    if others[:1] in (b"", b"8") or any(each in data for each in _STAND_INS):
        return data
    hidden, start = data, 0
    for _ in range(MOVES_MAX + 1):
        if (move := _MOVE.search(hidden, start)) is None:
            return hidden.translate(bytes.maketrans(others + _STAND_INS, others[:1] * len(others) + _DIGITS))
        hidden, start = hidden.replace(move[0], move[0].translate(_HIDE)), move.end()
    return data
