"""Turns the output of a run into lines for `peercron top`. Of all escape sequences, only colors and styles remain."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from rich.ansi import AnsiDecoder
from rich.console import Console
from rich.style import Style
from rich.text import Text

from peercron.core.terminal_text import coloured_line

#: A longer row is cut, in characters.
ROW_LENGTH_MAX: Final = 2_000
#: Concealed text is shown, because a log must not hide anything.
_VISIBLE: Final = Style(conceal=False)


def output_rows(lines: Sequence[str], console: Console) -> list[Text]:
    """Return the rows that show these lines, wrapped to the width of the console. A color lasts beyond its line."""
    decoder = AnsiDecoder()
    rows: list[Text] = []
    for line in lines:
        sequences, spans = coloured_line(line)
        styles = [decoder.style]
        for sequence in sequences:
            decoder.decode_line(_with_semicolons(sequence))
            styles.append(decoder.style)
        for row in Text.assemble(*((text, styles[n] + _VISIBLE) for n, text in spans)).split(allow_blank=True):
            row.truncate(ROW_LENGTH_MAX, overflow="ellipsis")
            rows += row.wrap(console, console.width, overflow="fold") if row.cell_len > console.width else [row]
    return rows


def _with_semicolons(sequence: str) -> str:
    r"""Rewrite the parameters that have colons, which rich does not read.

    >>> _with_semicolons("\x1b[4:3;38:2::1:2:3;48:5:9m")
    '\x1b[4;38;2;1;2;3;48;5;9m'
    """
    codes = []
    for parameter in sequence[2:-1].split(";"):
        code, *more = parameter.split(":")
        if code in ("38", "48") and more:
            codes += [code, more[0], *more[1:][-3:]]
        else:
            codes.append("24" if parameter == "4:0" else code)
    return f"\x1b[{';'.join(codes)}m"
