"""Turns the output of a program into the text that a reader sees: no escape sequences, nothing that was overwritten.

Only a line feed ends a line, so line numbers are those of `sed` and `grep`. Within a line, the cursor moves as on a
terminal. A move to another row begins a new row of the same line, because a log must not lose what was written before.
The dashboard follows the same rules in `dashboard/log/parser.js`, and a test compares the two.
"""

from __future__ import annotations

import re
import unicodedata
from collections import Counter
from collections.abc import Callable, Iterator
from functools import lru_cache
from itertools import groupby
from typing import Final

from peercron.first_use import lazy_pattern

#: A title, a hyperlink or an image that is longer, or that its line does not terminate, is shown as text.
STRING_CHARS_MAX: Final = 4_096
#: A terminal would have wrapped a longer row. So nothing in it is overwritten.
COLUMNS_MAX: Final = 1_000
TAB_COLUMNS: Final = 8

#: Control characters, other line ends, and changes of the direction of text.
_CONTROLS: Final = r"\x00-\x1f\x7f-\x9f\u2028-\u202e\u2066-\u2069"
_CONTROL: Final = lazy_pattern(f"[{_CONTROLS}]")
_TOKEN: Final = lazy_pattern(
    rf"(?P<text>[^{_CONTROLS}]+)"
    r"|\x1b\[(?P<parameters>[0-?]{0,256})(?P<command>[ -/]{0,8}[@-~])?"
    rf"|\x1b[\]PX^_][^\x07\x1b\n]{{0,{STRING_CHARS_MAX}}}(?:\x07|\x1b\\)"
    r"|\x1b[ -/]{0,4}[0-~]"
    r"|.",
    re.DOTALL,
)
_COLOUR: Final = lazy_pattern(r"\x1b\[[0-9;:]{0,256}m")
#: Encloses the number of a cell's colour. No text has this character, because it is a control character.
_MARK: Final = "\0"
_NUMBERS: Final = lazy_pattern("([0-9]*)[0-9;]*")
#: These leave the row. So does the start of a string that is shown as text, which must not overwrite anything.
_LEAVING: Final = frozenset({"\v", "\f", *(f"\x1b{final}" for final in "8DEMc]PX^_")})
#: The commands of control sequences that leave the row.
_LEAVING_COMMANDS: Final = frozenset("ABEFHLMSTdefru")

#: Separates the rows of a line in the result of `shown_lines`.
ROW_BREAK: Final = "\v"
_LEAVING_CLASS: Final = "".join(sorted(_LEAVING_COMMANDS))
#: The sequences and the control characters that change no cell and do not move the cursor.
_IDLE_SEQUENCE: Final = lazy_pattern(
    r"\x1b(?:\[[0-9;:]{0,256}+m"
    rf"|\[(?![0-9;]{{0,256}}+[{_LEAVING_CLASS}G`CaDKJXP@])[0-?]{{0,256}}+(?:[ -/]{{0,8}}[@-~])?"
    rf"|[\]PX^_][^\x07\x1b\n]{{0,{STRING_CHARS_MAX}}}+(?:\x07|\x1b\\)"
    r"|(?![\[8DEMc\]PX^_])(?:[ -/]{0,4}[0-~])?)"
)
_IDLE_CONTROLS: Final = [
    each
    for each in map(chr, (*range(0xA0), *range(0x2028, 0x206A)))
    if _CONTROL.match(each) and each not in "\b\t\n\v\f\r\x1b"
]
#: These two are applied when no idle sequence is left.
_LEAVING_SEQUENCE: Final = lazy_pattern(rf"\x1b(?:\[[0-9;]*+[{_LEAVING_CLASS}]|[^\[])")
_RETURNING_SEQUENCE: Final = lazy_pattern(r"\x1b\[[01]?G")
#: `LongLine` shortens a longer run of spaces.
_SPACES_MAX: Final = 16 << 20
_ERASE_REST: Final = "\x1b[K"
_ERASE_ROW: Final = "\x1b[2K"
#: All characters outside of this class take one column.
_MAYBE_NOT_NARROW: Final = lazy_pattern(
    r"[^\x00-\xac\xae-\u02ff\u0390-\u03a1\u03a3-\u0482\u2010-\u2027\u2190-\u2319\u2500-\u25fc\u2713-\u2718\u2800-\u28ff\ufffd]"
)


def shown_line(line: str) -> str:
    r"""Return the text that a line shows. Line feeds separate its rows, if it has several.

    >>> shown_line("\x1b[31m10 %\r100 %\x1b(B\x1b[m \x1b]8;;file:///a\x07done\x1b]8;;\x07")
    '100 % done'
    """
    # Most lines have only colours. A sequence that is not complete leaves its ESC behind, and takes the long way.
    if not _CONTROL.search(plain := _COLOUR.sub("", line)):
        return plain.rstrip(" ")
    return _played(line)


def shown_lines(text: str, is_wanted: Callable[[str], bool]) -> str:
    r"""Return what `shown_line` makes of each line of a text, much faster. Rows may keep the spaces at their end.

    `is_wanted` gets one line or many that take long, with at least all characters that they show, except spaces. If it
    returns false, these lines come back empty.

    >>> shown_lines("\x1b[1ma\tb\r\n10 %\r20\nab\bc", lambda _: True)
    'a       b\n20 %\nac'
    """
    if not is_wanted(text):
        return "\n" * text.count("\n")
    text = _simplified(text)
    if (plain := _without_moves_back(text)) is not None:
        return plain
    lines = text.split("\n")
    shown = {line: _shown_rows(line) if is_wanted(line) else "" for line in set(lines)}
    return "\n".join(map(shown.__getitem__, lines))


def _simplified(text: str) -> str:
    """Return a text that shows the same, without idle sequences, and with one form for each frequent move."""
    text = _IDLE_SEQUENCE.sub("", text)
    for control in _IDLE_CONTROLS:
        if control in text:
            text = text.replace(control, "")
    if "\x1b" in text:
        text = _RETURNING_SEQUENCE.sub("\r", text).replace("\x1b[0K", _ERASE_REST)
        text = _LEAVING_SEQUENCE.sub(ROW_BREAK, text)
    return text.replace("\f", ROW_BREAK).replace("\r\n", "\n")


class LongLine:
    r"""Turns one line into what it shows, part by part. A part must not end inside a sequence.

    The results add up to `shown_line`, with ROW_BREAK after each row. Text comes back once nothing can overwrite it.

    >>> line = LongLine()
    >>> line.feed("one\v\r10 %"), line.feed("\r20", is_last=True)
    ('one\x0b', '20 %\x0b')
    """

    def __init__(self) -> None:
        self._screen = _Line()

    def feed(self, part: str, *, is_last: bool = False) -> str:
        first, *drafts = _simplified(part).split("\r")
        if "\t" in first and _is_narrow(first) and not any(control in first for control in "\b\v\x1b"):
            _play(self._screen, first[: 2 * COLUMNS_MAX])
            first = self._screen.without_tabs(first[2 * COLUMNS_MAX :])
        _play(self._screen, "\r".join([first, *_lasting(drafts[:-1]), *drafts[-1:]]))
        return self._screen.take_final(is_last=is_last)


def _lasting(drafts: list[str]) -> list[str]:
    """Return those drafts of a progress bar of which something is left. Each draft is written from the first column."""
    bare = "".join(drafts).replace(_ERASE_REST, "").replace(_ERASE_ROW, "")
    if _CONTROL.search(bare) or not _is_narrow(bare) or max(map(len, drafts), default=0) > COLUMNS_MAX:
        return drafts
    lasting: list[str] = []
    for draft in reversed(drafts):
        if "\x1b" in draft:  # it erases all before it
            return [draft, *lasting[::-1]]
        if not lasting or len(draft) > len(lasting[-1]):
            lasting.append(draft)
    return lasting[::-1]


def _is_narrow(text: str) -> bool:
    return text.isascii() or not _MAYBE_NOT_NARROW.search(text)


def _without_moves_back(text: str) -> str | None:
    """Return what lines show in which the cursor is always at the end of its row. None: these are no such lines."""
    if "\r" in text or "\b" in text or "\x1b" in (text := text.replace(_ERASE_REST, "")):
        return None
    if "\t" not in text:
        return text
    # A carriage return is where `expandtabs` begins a row.
    return text.replace(ROW_BREAK, "\r").expandtabs(TAB_COLUMNS).replace("\r", ROW_BREAK) if _is_narrow(text) else None


def _shown_rows(line: str) -> str:
    """Return what a line without idle sequences shows. Progress bars take a short way."""
    if (plain := _without_moves_back(line)) is not None:
        return plain
    bare = line.replace(_ERASE_REST, "").replace(f"{_ERASE_ROW}\r", "\r").replace(f"\r{_ERASE_ROW}", "\r")
    if "\x1b" in bare or "\b" in bare or "\t" in bare or not _is_narrow(bare):
        return _played(line).replace("\n", ROW_BREAK)
    rows = []
    for number, row in enumerate(line.split(ROW_BREAK)):
        if number:  # the column is unknown until the first carriage return, so nothing is overwritten or erased
            unplaced, _, row = row.partition("\r")  # noqa: PLW2901
            rows.append(unplaced.replace(_ERASE_REST, "").replace(_ERASE_ROW, ""))
        drafts = row.split("\r")
        if len(row) > COLUMNS_MAX and max(map(len, drafts)) > COLUMNS_MAX:
            return _played(line).replace("\n", ROW_BREAK)
        rows.append(_overlaid(drafts))
    return ROW_BREAK.join(rows)


def _overlaid(drafts: list[str]) -> str:
    """Return the row that is left when each of these texts is written over the last, from the first column on."""
    row = ""
    for draft in reversed(drafts):
        if "\x1b" in draft:
            erased, _, kept = draft.replace(_ERASE_REST, "").rpartition(_ERASE_ROW)
            return row + (" " * len(erased.replace(_ERASE_ROW, "")) + kept)[len(row) :]
        if len(draft) > len(row):
            row += draft[len(row) :]
    return row


def coloured_line(line: str) -> tuple[list[str], list[tuple[int, str]]]:
    r"""Return the SGR sequences of a line, and its `shown_line` in parts: (number of sequences in effect, text).

    >>> coloured_line("10 % done\r\x1b[31m20\x1b[m")
    (['\x1b[31m', '\x1b[m'], [(1, '20'), (0, ' % done')])
    """
    if not _COLOUR.search(line):
        return [], [(0, shown_line(line))]
    sequences: list[str] = []
    first, *marked = _played(line, sequences).split(_MARK)
    parts = groupby(zip(marked[::2], marked[1::2], strict=True), key=lambda part: int(part[0]))
    return sequences, [(0, first)] * bool(first) + [(n, "".join(text for _, text in same)) for n, same in parts]


def printed_text(line: str) -> str:
    """Return all that a line prints, also what is overwritten. Of the control characters, tabs and line ends stay."""
    return "".join(token[0] for token in _TOKEN.finditer(line) if token["text"] or token[0] in ("\t", "\n", "\r"))


def _played(line: str, sequences: list[str] | None = None) -> str:
    """Return the text that a line shows. If `sequences` is given, it collects the colours, and cells get marks."""
    screen = _Line()
    _play(screen, line, sequences)
    return screen.text()


def _play(screen: _Line, line: str, sequences: list[str] | None = None) -> None:
    for token in _TOKEN.finditer(line):
        if token["text"]:
            screen.write(token["text"], "" if sequences is None else f"{_MARK}{len(sequences)}{_MARK}")
        elif sequences is not None and _COLOUR.fullmatch(token[0]):
            sequences.append(token[0])
        elif token["command"]:
            if numbers := _NUMBERS.fullmatch(token["parameters"]):
                screen.obey(token["command"], int(numbers[1] or 0))
        else:
            screen.control(token[0])


def _rows_from_end(output: str) -> Iterator[str]:
    """Yield the rows that an output shows, from the last to the first. Blank ones are left out."""
    for line in reversed(output.split("\n")):
        yield from (row for row in reversed(shown_line(line).split("\n")) if row.strip())


def last_shown_line(output: str) -> str:
    r"""Return the last row of an output that is not blank, without its indentation.

    >>> last_shown_line("start\n\x1b[1;31mFATAL\x1b[0m disk full\r\n\x1b[?25h\n")
    'FATAL disk full'
    """
    return next(_rows_from_end(output), "").strip()


@lru_cache(maxsize=8_192)
def _columns_of(character: str) -> int:
    if unicodedata.category(character) in ("Mn", "Me", "Cf"):
        return 0
    return 2 if unicodedata.east_asian_width(character) in "WF" else 1


def _width_of(text: str) -> int:
    return len(text) if _is_narrow(text) else sum(_columns_of(each) * count for each, count in Counter(text).items())


class _Line:
    """The rows of one line, and the cursor in the last of them."""

    def __init__(self) -> None:
        self._rows: list[str] = []
        #: One text for each column. The second column of a wide character is empty.
        self._cells: list[str] = []
        self._column = 0
        #: False: the column that a terminal would have is unknown. The row then only grows.
        self._is_placed = True
        #: The spaces before the cells that `take_final` has held back, because the row may end with them.
        self._spaces = 0
        #: True: `take_final` has removed the beginning of this row.
        self._has_taken = False

    def text(self) -> str:
        self._leave_row()
        return "\n".join(self._rows)

    def take_final(self, *, is_last: bool) -> str:
        """Remove and return the text that can no longer change, with ROW_BREAK after each row."""
        if is_last:
            self._leave_row()
        text, self._rows = "".join(row + ROW_BREAK for row in self._rows), []
        # Such a row only grows. It stays longer than COLUMNS_MAX, and keeps its tab stops.
        if (count := (len(self._cells) - COLUMNS_MAX - 1) // TAB_COLUMNS * TAB_COLUMNS) > 0 and not self._is_placed:
            taken = "".join(self._cells[:count])
            del self._cells[:count]
            self._column -= count
            if kept := taken.rstrip(" "):
                text, self._spaces = text + " " * self._spaces + kept, 0
            self._spaces, self._has_taken = min(self._spaces + len(taken) - len(kept), _SPACES_MAX), True
        return text

    def without_tabs(self, text: str) -> str:
        """Return narrow text that comes next with spaces for its tabs, if the row only grows. That is faster."""
        if len(self._cells) <= COLUMNS_MAX:
            return text
        column = self._column % TAB_COLUMNS
        return (" " * column + text).expandtabs(TAB_COLUMNS)[column:]

    def write(self, text: str, mark: str) -> None:
        if mark or len(text) <= 2 * COLUMNS_MAX:
            self._write_cells(text, mark)
            return
        self._write_cells(text[: COLUMNS_MAX + 1], mark)
        rest = text[COLUMNS_MAX + 1 :]
        if len(self._cells) > COLUMNS_MAX:  # the row only grows, so one cell can hold the rest, if the tab stops stay
            kept = rest.rstrip(" ")
            columns = _width_of(kept) % TAB_COLUMNS
            self._cells[-1:] = [self._cells[-1] + kept, *[""] * columns]
            self._column, rest = self._column + columns, rest[len(kept) :]
        self._write_cells(rest, mark)

    def _write_cells(self, text: str, mark: str) -> None:
        cells = self._cells
        cells += " " * (self._column - len(cells))
        if not mark and _is_narrow(text):
            cells[self._column : self._column + len(text)] = text
            self._column += len(text)
        else:
            for character in text:
                columns = _columns_of(character)
                if columns or not self._column:
                    cells[self._column : self._column + (columns or 1)] = (mark + character, "")[: columns or 1]
                    self._column += columns or 1
                else:
                    cells[self._column - 1] += character
        self._is_placed = self._is_placed and len(cells) <= COLUMNS_MAX

    def control(self, token: str) -> None:
        if token == "\r":
            self._move_to(0, is_absolute=True)
        elif token == "\b":
            self._move_to(self._column - 1)
        elif token == "\t":
            self._column += TAB_COLUMNS - self._column % TAB_COLUMNS
        elif token in _LEAVING:
            self._leave_row()

    def obey(self, command: str, number: int) -> None:
        count = min(number or 1, COLUMNS_MAX)
        if command in _LEAVING_COMMANDS:
            self._leave_row()
        elif command in ("G", "`"):
            self._move_to(count - 1, is_absolute=True)
        elif command in ("C", "a"):
            self._move_to(self._column + count)
        elif command == "D":
            self._move_to(self._column - count)
        elif self._is_placed:
            self._edit(command, number, count)

    def _edit(self, command: str, number: int, count: int) -> None:
        cells, column = self._cells, self._column
        if command in ("K", "J") and number == 0:
            del cells[column:]
        elif command == "K" and number == 1:
            cells[: column + 1] = " " * min(column + 1, len(cells))
        elif command == "K" and number == 2:
            cells.clear()
        elif command == "X":
            cells[column : column + count] = " " * len(cells[column : column + count])
        elif command == "P":
            del cells[column : column + count]
        elif command == "@" and column < len(cells):
            cells[column:column] = " " * count
            if len(cells) > COLUMNS_MAX:
                self._leave_row()

    def _move_to(self, column: int, *, is_absolute: bool = False) -> None:
        if column > COLUMNS_MAX:
            self._leave_row()
        elif self._is_placed or (column >= self._column and not is_absolute):
            self._column = max(0, column)
        else:
            self._leave_row()
            self._column, self._is_placed = column if is_absolute else 0, is_absolute

    def _leave_row(self) -> None:
        # Spaces at the end are dropped cell by cell, because `rstrip` would stop at a mark.
        while self._cells and self._cells[-1].rpartition(_MARK)[2] in (" ", ""):
            self._cells.pop()
        if (row := "".join(self._cells)) or self._has_taken:
            self._rows.append(row and " " * self._spaces + row)
            self._spaces, self._has_taken = 0, False
        self._cells, self._column, self._is_placed = [], 0, False
