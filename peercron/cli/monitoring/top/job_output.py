"""Turns the output of a run into lines for `peercron top`. Of all escape sequences, only colors and styles remain."""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Sequence
from typing import TYPE_CHECKING, Final

from rich.ansi import AnsiDecoder
from rich.console import Console
from rich.style import Style
from rich.text import Text

from peercron.formats.api import routes
from peercron.system.text.terminal_text import coloured_line

if TYPE_CHECKING:
    from peercron.client import Connection

#: Only this many lines from the end of an output are shown. No further page is read after LOG_CHARS_MAX.
LOG_LINES: Final = 2_000
LOG_CHARS_MAX: Final = 1 << 20
#: The number of lines that one request asks for.
PAGE_LINES: Final = 1_000
#: No output has a line with this number.
_AFTER_THE_END: Final = 10**12
#: A longer row is cut, in characters.
ROW_LENGTH_MAX: Final = 2_000
#: Concealed text is shown, because a log must not hide anything.
_VISIBLE: Final = Style(conceal=False)


def last_lines(connection: Connection, run_id: str) -> list[str]:
    """Return the end of a run's output, with a line for each part that is missing. Raises PeercronError."""
    lines: list[str] = []
    first, attempt, style, missing = _AFTER_THE_END, 0, "", ""
    while first > 1 and len(lines) < LOG_LINES and sum(map(len, lines)) < LOG_CHARS_MAX and not missing:
        before = min(PAGE_LINES, LOG_LINES - len(lines))
        params = {"attempt": attempt, "line": first, "before": before, "limit": 0, "gaps": 1}
        page = connection.ask(routes.READ_RUN_LOG_LINES.of(run_id), params=params)
        missing = page["missing"]
        if not page["lines"] or (missing and lines):  # without its source, an output has other line numbers
            break
        texts = page["lines"]
        if not lines and (cause := page.get("lost_end")):
            texts.append(f"... later output may be missing: {cause} ...")
        if (gap := page.get("gap")) and page["first"] < gap["line"] <= max(page["numbers"][-1], first if lines else 0):
            texts.insert(bisect_left(page["numbers"], gap["line"]), f"... {gap['bytes']} bytes dropped ...")
        lines, first, attempt, style = texts + lines, page["first"], page["attempt"], page["style"]
    lines[:1] = [style + line for line in lines[:1]]
    return [f"... earlier output may be missing: {missing} ...", *lines] if missing else lines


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
