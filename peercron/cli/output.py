"""Prints results to stdout: as tables for people, and as JSON, YAML or names for programs."""

from __future__ import annotations

import io
import json
import os
import re
import shlex
import shutil
import sys
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from dataclasses import replace
from itertools import chain
from typing import Any, Final, TypeVar, cast

import click

from peercron.cli.options import Options
from peercron.cli.terminal.lines import wrap
from peercron.cli.terminal.tables import Column as Column
from peercron.cli.terminal.tables import Layout, Line, lay_out
from peercron.core.model.problem_kinds import KINDS
from peercron.system.text.control_characters import printable

Row = Mapping[str, Any]
R = TypeVar("R", bound=Mapping[str, object])
#: Text beside a label is never wrapped to fewer cells.
WRAPPED_WIDTH_MIN: Final = 24
#: A cell with an instant of `format_instant`. One word may come before it, such as an outcome.
_INSTANT_CELL: Final = re.compile(r"(?:\w+ )?(\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(?:\.\d{3})?(?:Z|[+-]\d\d:\d\d))")


def terminal_width(options: Options, *, err: bool = False) -> int:
    """Return the number of cells that a line may take. 0: any number, as in a pipe or with -o wide."""
    is_fitted = (sys.stderr if err else sys.stdout).isatty() and options.output != "wide"
    return shutil.get_terminal_size().columns if is_fitted else 0


def fitted(text: str, options: Options, *, err: bool = False, indent: int | None = None) -> str:
    """Wrap each line of a printable text to the terminal, if there is one."""
    width = terminal_width(options, err=err)
    return "\n".join(part for line in text.split("\n") for part in wrap(line, width, indent)) if width else text


def print_line(text: str, *, err: bool = False) -> None:
    """Print one line, which is wrapped on a terminal. Line ends and control characters in the text are escaped."""
    context = click.get_current_context(silent=True)
    options = context.find_object(Options) if context is not None else None
    click.echo(fitted(printable(text), options or Options(), err=err), err=err)


def print_data_line(text: str) -> None:
    """Print exactly one line, also on a terminal. Line ends and control characters in the text are escaped."""
    click.echo(printable(text))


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
        case _:
            with _pager():
                print_table(options, pages, columns)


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
            print_labelled(options, lines)


def print_labelled(options: Options, lines: Sequence[tuple[str, str]], *, err: bool = False) -> None:
    """Print labels and texts in two columns, as `print_record` does for people."""
    width = max((len(label) for label, text in lines if text), default=0)
    for label, text in lines:
        if text:
            first, *others = printable(text, keep="\n\t").split("\n")
            for line in (f"{label:<{width}}  {first}", *(" " * (width + 2) + each for each in others)):
                shown = line.expandtabs() if terminal_width(options) else line
                click.echo(fitted(shown, options, indent=width + 2, err=err), err=err)


def wrapped(text: str, indent: int) -> str:
    """Break a text into lines that fit the terminal beside `indent` columns. Its own line ends are escaped."""
    import textwrap

    width = max(shutil.get_terminal_size().columns - indent, WRAPPED_WIDTH_MIN)
    return textwrap.fill(printable(text), width, break_on_hyphens=False, break_long_words=False)


def print_table(options: Options, pages: Iterable[Sequence[R]], columns: Sequence[Column[R]]) -> None:
    """Print aligned columns page by page, with colors if they are enabled. On a terminal, they fit its width.

    The title of each column of instants names the time zone.
    """
    shown = [column for column in columns if options.output == "wide" or not column.wide]
    cells = ([[printable(column.text(row)) for column in shown] for row in rows] for rows in pages)
    first = next(filter(None, cells), [])
    options.found_nothing = not first
    titled = [_with_zone(options, column, [row[n] for row in first]) for n, column in enumerate(shown)]
    if room := terminal_width(options):
        _print_fitted_table(options, chain([first], cells), titled, room)
    else:
        _print_whole_table(options, chain([first], cells), [column.title for column in titled])


def _with_zone(options: Options, column: Column[R], cells: Sequence[str]) -> Column[R]:
    """Add the output's zone to the title of a column of instants. In UTC, the Z of each instant is name enough."""
    instant = next((found[1] for found in map(_INSTANT_CELL.fullmatch, cells) if found), None)
    if column.below or column.min_width or instant is None or options.zone.name == "UTC":
        return column
    from datetime import datetime

    with suppress(ValueError):  # a user's text may look like an instant, but in another zone
        if options.zone.local(instant).utcoffset() == datetime.fromisoformat(instant).utcoffset():
            return replace(column, title=f"{column.title} ({options.zone.name})")
    return column


def _print_whole_table(options: Options, pages: Iterable[list[list[str]]], titles: Sequence[str]) -> None:
    """Print each row as one line. Later pages can widen the columns."""
    widths = [len(title) for title in titles]
    for number, rows in enumerate(pages):
        widths = [max([width, *(len(row[n]) for row in rows)]) for n, width in enumerate(widths)]
        if uses_colors(options):
            _print_colored_table(titles, rows, widths, show_titles=not number)
        else:
            lines = rows if number else [titles, *rows]
            _print_lines((("  ".join(map(str.ljust, line, widths)).rstrip() for line in lines),))


def _print_fitted_table(
    options: Options, pages: Iterable[list[list[str]]], columns: Sequence[Column[R]], room: int
) -> None:
    """Print a table within `room` cells, and say what is missing. A page with another layout repeats the titles."""
    colored = uses_colors(options)
    last: Layout | None = None
    dropped: dict[str, None] = {}
    is_cut = False
    for rows in filter(None, pages):
        layout = lay_out(columns, rows, room)
        if layout != last:
            _print_spans(layout.titles(), colored=colored, bold=True)
        _print_spans([line for row in rows for line in layout.lines(row)], colored=colored)
        last, is_cut = layout, is_cut or any(map(layout.cuts, rows))
        dropped |= dict.fromkeys(layout.dropped)
    if last is None:
        _print_spans(lay_out(columns, (), room).titles(), colored=colored, bold=True)
    if (dropped or is_cut) and not options.quiet:
        note = f"-o wide has the rest: {', '.join([*dropped, *['the whole of each cell'] * is_cut])}"
        click.secho(fitted(note, options), dim=True, color=colored)


def _print_spans(lines: Iterable[Line], *, colored: bool, bold: bool = False) -> None:
    def styled(text: str, cell: str) -> str:
        style = "bold" if bold else style_of(cell)
        return click.style(text, **_CLICK_STYLES[style]) if colored and style else text

    click.echo("\n".join("".join(styled(*span) for span in line) for line in lines), color=colored)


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
    console = Console(highlight=False, no_color=bool(os.environ.get("NO_COLOR")))  # rich 13 also obeys an empty one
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
    "not planning",
    *(kind.words for kind in KINDS.values() if kind.gravity != "warning"),
)
_DIM = ("paused", "skipped", "cancelled", "unknown", "–")
_CLICK_STYLES: Final[Mapping[str, Mapping[str, Any]]] = {
    "green": {"fg": "green"},
    "red": {"fg": "red"},
    "dim": {"dim": True},
    "bold": {"bold": True},
}


def style_of(text: str) -> str:
    """Return the color for a text, chosen by how the text begins, or "" for no color.

    >>> style_of("online"), style_of("online, drained, faulty")
    ('green', 'red')
    """
    if text.endswith(", faulty"):
        return "red"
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
        click.echo(fitted(printable(text, keep="\n"), options))


def print_result(options: Options, row: Row, text: str, name: str = "name") -> None:
    """Print the result of a change: `text` for people, or `row` for programs. `name` is the key that -o name prints."""
    if options.output in ("table", "wide"):
        print_message(options, text)
    else:
        print_record(options, row, (), name)


def format_instant(instant: str | None, options: Options) -> str:
    """Format an instant for a cell: relative to now if colors are on, otherwise in the zone of the output.

    None becomes a dash.
    """
    if instant is None:
        return "–"
    if not uses_colors(options):
        return options.zone.word(instant)
    from peercron.clock import SystemClock
    from peercron.units import parse_instant_ms

    return relative_time(parse_instant_ms(instant) - SystemClock().wall_ms())


def instant_in_words(instant: str | None, options: Options) -> str:
    """Format an instant for a sentence or a record: like `format_instant`, but with the name of the time zone."""
    return format_instant(instant, options) if instant is None or uses_colors(options) else options.zone.phrase(instant)


def in_zone(text: str | None) -> str:
    """Return a reason or a message of a node, with its instants in the time zone of the running command."""
    context = click.get_current_context(silent=True)
    options = context.find_object(Options) if context is not None else None
    return (options or Options()).zone.sentences(text) if text else ""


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
    """Format a duration with its two largest units, or in ms if it is below a second.

    >>> short_duration(3_725_000)
    '1h 2m'
    """
    from peercron.units import span

    return span(duration_ms) if duration_ms >= 1_000 else f"{duration_ms}ms"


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
