"""Prints results to stdout: as tables for people, and as JSON, YAML or names for programs."""

from __future__ import annotations

import io
import json
import os
import shlex
import shutil
import sys
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from itertools import chain
from typing import Any, Final, Generic, TypeVar, cast

import click

from peercron.cli.options import Options
from peercron.text.control_characters import printable

Row = Mapping[str, Any]
R = TypeVar("R", bound=Mapping[str, object])
R_contra = TypeVar("R_contra", bound=Mapping[str, object], contravariant=True)
#: The smallest width to which a column is cut, in characters.
NARROWEST: Final = 8


@dataclass(frozen=True, slots=True)
class Column(Generic[R_contra]):
    """A column of a table: its title, and a function that returns a row's text. `wide`: shown only with -o wide."""

    title: str
    text: Callable[[R_contra], str]
    wide: bool = False


def print_line(text: str, *, err: bool = False) -> None:
    """Print exactly one line. Line ends and control characters in the text are escaped."""
    click.echo(printable(text), err=err)


def print_rows(options: Options, rows: Sequence[R], columns: Sequence[Column[R]], name: str = "name") -> None:
    """Print rows in the chosen format. `name` is the key that -o name prints."""
    print_pages(options, (rows,), columns, name)


def print_pages(
    options: Options, pages: Iterable[Sequence[R]], columns: Sequence[Column[R]], name: str = "name"
) -> None:
    """Print rows that arrive page by page. Each page is printed as soon as it arrives.

    JSON and YAML are an exception: all pages form one document, which is printed after the last page.
    """
    match options.output:
        case "json":
            click.echo(json.dumps(list(chain.from_iterable(pages)), indent=2))
        case "yaml":
            click.echo(to_yaml(list(chain.from_iterable(pages))))
        case "jsonl":
            _print_lines(map(json.dumps, rows) for rows in pages)
        case "name":
            _print_lines((str(_name(row, name)) for row in rows) for rows in pages)
        case form:
            shown = [column for column in columns if form == "wide" or not column.wide]
            with _pager():
                table = TablePrinter([column.title for column in shown], options)
                for rows in pages:
                    table.print([[column.text(row) for column in shown] for row in rows])


@contextmanager
def printed_rows(options: Options, name: str = "name") -> Iterator[list[Row]]:
    """Collect the results of a command that changes several things, and print them in a format for programs.

    If one change fails, the results of the earlier ones are printed before the error.
    """
    rows: list[Row] = []
    try:
        yield rows
    finally:
        if rows and options.output not in ("table", "wide"):
            print_rows(options, rows, (), name)


class _PagerInput(io.TextIOWrapper):
    """The standard input of a pager. It pretends to be a terminal, so that tables get colors and fit the screen."""

    def isatty(self) -> bool:
        return True


@contextmanager
def _pager() -> Iterator[None]:
    """Send the output through a pager if it goes to a terminal. `less` exits at once if the output fits the screen."""
    command = shlex.split(os.environ.get("PAGER") or "less")
    if not sys.stdout.isatty() or not command or shutil.which(command[0]) is None:
        yield
        return
    import subprocess  # imported here, because most commands need no pager

    environ = {"LESS": "FRX", **os.environ}
    pager = subprocess.Popen(command, stdin=subprocess.PIPE, env=environ)
    assert pager.stdin is not None
    terminal, sys.stdout = sys.stdout, _PagerInput(pager.stdin, encoding="utf-8", errors="replace")
    try:
        yield
        sys.stdout.flush()
    except BrokenPipeError:
        pass  # the user has closed the pager
    finally:
        with suppress(BrokenPipeError):
            sys.stdout.close()
        sys.stdout = terminal
        while pager.poll() is None:
            with suppress(KeyboardInterrupt):  # Ctrl-C is meant for the pager, which has the terminal
                pager.wait()


def _print_lines(pages: Iterable[Iterable[str]]) -> None:
    for lines in pages:
        if text := "\n".join(lines):
            click.echo(text)


def _name(row: Row, key: str) -> Any:
    """Return what -o name prints for a row.

    Outside the namespace "default", a name is printed as namespace/name, so that other commands accept it.
    """
    namespace = row.get("namespace", "default")
    return row[key] if key != "name" or namespace == "default" else f"{namespace}/{row[key]}"


def print_record(options: Options, row: Row, lines: Sequence[tuple[str, str]], name: str = "name") -> None:
    """Print one row in the chosen format.

    If a text has several lines, all but the first are indented, so that they are not mistaken for labels.

    Args:
        options: the options of the command, with the format.
        row: the data for programs.
        lines: labels and texts for people. Lines with an empty text are left out.
        name: the key that -o name prints.
    """
    match options.output:
        case "json":
            click.echo(json.dumps(row, indent=2))
        case "jsonl":
            click.echo(json.dumps(row))
        case "yaml":
            click.echo(to_yaml(row))
        case "name":
            click.echo(_name(row, name))
        case _:
            width = max((len(label) for label, text in lines if text), default=0)
            for label, text in lines:
                if text:
                    indented = printable(text, keep="\n\t").replace("\n", "\n" + " " * (width + 2))
                    click.echo(f"{label:<{width}}  {indented}")


def wrapped(text: str, indent: int) -> str:
    """Break a text into lines that fit the terminal beside `indent` columns. Its own line ends are escaped."""
    import textwrap

    width = max(shutil.get_terminal_size().columns - indent, 3 * NARROWEST)
    return textwrap.fill(printable(text), width, break_on_hyphens=False, break_long_words=False)


def print_table(titles: Sequence[str], rows: Sequence[Sequence[str]], options: Options, whole: str = "") -> None:
    """Print aligned columns, with colors if they are enabled. `whole` is the title of a column that is never cut."""
    TablePrinter(titles, options, whole).print(rows)


class TablePrinter:
    """Prints a table part by part, with the titles above the first part. Later parts can widen the columns.

    On a terminal, long cells are cut so that each row fits on a line, if possible. With -o wide, no cell is cut.
    """

    def __init__(self, titles: Sequence[str], options: Options, whole: str = "") -> None:
        self._titles, self._whole, self._colored = titles, whole, uses_colors(options)
        self._room = shutil.get_terminal_size().columns if sys.stdout.isatty() and options.output != "wide" else 0
        self._widths = [len(title) for title in titles]
        self._begun = False

    def print(self, rows: Sequence[Sequence[str]]) -> None:
        """Print the next rows."""
        rows = [[printable(text) for text in row] for row in rows]
        self._widths = [
            max(width, *map(len, column)) for width, column in zip(self._widths, zip(*rows, strict=True), strict=False)
        ] or self._widths
        titles, self._begun = (() if self._begun else (self._titles,)), True
        widths = self._widths
        if self._room:
            kept = self._titles.index(self._whole) if self._whole else None
            widths = fitted(self._widths, self._room, kept)
        rows = [[_cut(text, width) for text, width in zip(row, widths, strict=True)] for row in rows]
        if self._colored:
            _print_colored_table(self._titles, rows, widths, show_titles=bool(titles))
            return
        lines = [
            "  ".join(text.ljust(width) for text, width in zip(row, widths, strict=True)).rstrip()
            for row in (*titles, *rows)
        ]
        _print_lines((lines,))


def fitted(widths: Sequence[int], room: int, kept: int | None = None) -> list[int]:
    """Shrink the column widths until a row fits into `room` characters, if possible. Returns the new widths.

    The widest columns are cut first. The first column has the names, so it is cut only if nothing else helps. The
    column with the index `kept` is never cut.

    >>> fitted([20, 30, 9], 50), fitted([60, 30, 9], 50), fitted([5, 6], 50)
    ([20, 17, 9], [30, 8, 8], [5, 6])
    """
    found = list(widths)
    for columns in ([n for n in range(1, len(found)) if n != kept], [0]):
        while sum(found) + 2 * (len(found) - 1) > room:
            widest = max(columns, key=found.__getitem__, default=0)
            if not columns or found[widest] <= NARROWEST:
                break
            found[widest] -= 1
    return found


def _cut(text: str, width: int) -> str:
    return text if len(text) <= width else f"{text[: width - 1]}…"


def _print_colored_table(
    titles: Sequence[str], rows: Sequence[Sequence[str]], widths: Sequence[int], *, show_titles: bool
) -> None:
    from rich.console import Console
    from rich.table import Table
    from rich.text import Text

    grid = Table(box=None, pad_edge=False, padding=(0, 2, 0, 0), header_style="bold", show_header=show_titles)
    for title, width in zip(titles, widths, strict=True):
        grid.add_column(title, no_wrap=True, min_width=width)
    for row in rows:
        grid.add_row(*(Text(text, style=style_of(text)) for text in row))
    console = Console(highlight=False)
    # Print each row as one line even if the terminal is narrower. The terminal wraps it, and `grep` finds the whole
    # row.
    console.width = max(console.width, console.measure(grid, options=console.options.update(width=10_000)).maximum)
    console.print(grid)


_GOOD = ("succeeded", "leader", "active", "healthy", "online")
_BAD = (
    "disconnected",
    "failed",
    "lost",
    "refused",
    "timed_out",
    "missed",
    "unreachable",
    "halted",
    "degraded",
    "no leader",
    "workers lost",
)
_DIM = ("paused", "skipped", "cancelled", "unknown", "–")


def style_of(text: str) -> str:
    """Return the color for a text, chosen by how the text begins, or "" for no color."""
    for words, style in ((_GOOD, "green"), (_BAD, "red"), (_DIM, "dim")):
        if text.startswith(words):
            return style
    return ""


def uses_colors(options: Options) -> bool:
    """Return whether to print colors.

    --color overrides FORCE_COLOR. Without either, colors are on if stdout is a color terminal and NO_COLOR is not set.
    """
    if options.color != "auto":
        return options.color == "always"
    if os.environ.get("FORCE_COLOR"):
        return True
    return sys.stdout.isatty() and not os.environ.get("NO_COLOR") and os.environ.get("TERM") != "dumb"


def print_message(options: Options, text: str) -> None:
    """Print a message. Prints nothing with --quiet and in formats for programs."""
    if options.for_people:
        click.echo(printable(text, keep="\n"))


def print_result(options: Options, row: Row, text: str, name: str = "name") -> None:
    """Print the result of a change: `text` for people, or `row` for programs. `name` is the key that -o name prints."""
    if options.output in ("table", "wide"):
        print_message(options, text)
    else:
        print_record(options, row, (), name)


def format_instant(instant: str | None, options: Options, timezone: str = "UTC") -> str:
    """Format an instant: relative to now if colors are on, otherwise as a time in `timezone`. None becomes a dash."""
    if instant is None:
        return "–"
    if not uses_colors(options):
        return local_time(instant, timezone)
    from peercron.clock import SystemClock
    from peercron.units import parse_instant_ms

    return relative_time(parse_instant_ms(instant) - SystemClock().wall_ms())


def local_time(instant: str, timezone: str) -> str:
    """Convert an instant from the API to a time zone, and leave out fractions of a second.

    >>> local_time("2026-12-24T01:00:00.000Z", "Europe/Berlin")
    '2026-12-24T02:00:00+01:00'
    """
    from datetime import datetime

    from peercron.core.schedule.zones import zone_named

    at = datetime.fromisoformat(instant).replace(microsecond=0)
    zone = zone_named(timezone)
    return (at.astimezone(zone) if zone is not None else at).isoformat().replace("+00:00", "Z")


def with_full_names(key: str, rows: Sequence[R]) -> list[R]:
    """Return the rows, each with "namespace/name" under `key` as its first field."""
    return [cast("R", {key: f"{row['namespace']}/{row['name']}", **row}) for row in rows]


def short_name(key: str) -> str:
    """Return the name of a job, a lock or a queue from its key. Leaves out the namespace "default"."""
    return key.removeprefix("default/")


def relative_time(distance_ms: int) -> str:
    """Format the distance from now to an instant.

    >>> relative_time(61_000), relative_time(-5_000)
    ('in 1m 1s', '5s ago')
    """
    return f"in {short_duration(distance_ms)}" if distance_ms >= 0 else f"{short_duration(-distance_ms)} ago"


def short_duration(duration_ms: int) -> str:
    """Format a duration with its two largest units.

    >>> short_duration(3_725_000)
    '1h 2m'
    """
    seconds = duration_ms // 1_000
    for unit, size, finer, finer_size in (("d", 86_400, "h", 3_600), ("h", 3_600, "m", 60), ("m", 60, "s", 1)):
        if seconds >= size:
            return f"{seconds // size}{unit} {seconds % size // finer_size}{finer}"
    return f"{seconds}s" if seconds else f"{duration_ms}ms"


def to_yaml(value: Any, indent: str = "") -> str:
    """Return a value as YAML in block style. Scalars are written as JSON, which is also valid YAML.

    Control characters in strings are escaped, even those that JSON would leave as they are.
    """
    if isinstance(value, Mapping) and value:
        return "\n".join(f"{indent}{json.dumps(key)}:{_nested_yaml(each, indent)}" for key, each in value.items())
    if isinstance(value, list | tuple) and value:
        return "\n".join(f"{indent}-{_nested_yaml(each, indent)}" for each in value)
    return f"{indent}{printable(json.dumps(value, ensure_ascii=False))}"


def _nested_yaml(value: Any, indent: str) -> str:
    if isinstance(value, Mapping | list | tuple) and value:
        return "\n" + to_yaml(value, indent + "  ")
    return f" {printable(json.dumps(value, ensure_ascii=False))}"
