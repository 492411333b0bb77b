"""Prints a part of a run's output: a range of lines, or the lines that have a text."""

from __future__ import annotations

import re
import sys
from collections.abc import Callable, Iterable
from typing import TYPE_CHECKING, Any, Final, TypeVar

import click

from peercron.cli.errors import DEGRADED, NOT_FOUND, OK
from peercron.cli.options import Options
from peercron.cli.output import print_data_line, print_line
from peercron.formats.api import routes
from peercron.formats.api.routes import Route

if TYPE_CHECKING:
    from peercron.formats.api.run_logs import LogLines, LogMatches, LostLines

#: The number of lines that one request asks for.
PAGE_LINES: Final = 1_000
_RANGE: Final = re.compile(r"([1-9][0-9]{0,11})(-([1-9][0-9]{0,11})?)?")

#: Returns the text that stands before a line with this time.
Stamp = Callable[[int | None], str]

Page = TypeVar("Page", "LogLines", "LogMatches")


def line_range(text: str) -> range:
    """Return the numbers that --lines names.

    >>> line_range("38"), line_range("30-40")
    (range(38, 39), range(30, 41))
    """
    if found := _RANGE.fullmatch(text):
        last = int(found[3] or sys.maxsize - 1) if found[2] else int(found[1])
        if numbers := range(int(found[1]), last + 1):
            return numbers
    raise click.BadParameter(f"{text!r}: must be like 38, 30-40 or 30-; the first line is 1", param_hint="--lines")


def print_lines(options: Options, run_id: str, attempt: int, numbers: range, *, stamp: Stamp | None = None) -> int:
    """Print these lines as they were written. Return the exit code."""
    line = numbers.start
    lost: dict[int, LostLines] = {}
    while True:
        limit = min(PAGE_LINES, numbers.stop - line)
        page = _read(options, routes.READ_RUN_LOG_LINES.of(run_id), attempt=attempt, line=line, limit=limit)
        if page["missing"]:
            print_line(f"the lines cannot be counted: {page['missing']}", err=True)
            return DEGRADED
        if numbers.start > page["total"]:
            print_line(f"the output has no line {numbers.start}: it ends at line {page['total']}", err=True)
            return DEGRADED if _name_lost_end(page) else NOT_FOUND
        lost |= _lost_among(page, numbers)
        rows, gap = [], page.get("gap")
        for number, time_ms, text in zip(page["numbers"], page["times"], page["lines"], strict=True):
            if gap and number == gap["line"] and numbers.start < number:
                rows.append(f"... {gap['bytes']} bytes dropped ...")
            if number < numbers.stop:
                rows.append((stamp(time_ms) if stamp else "") + text)
            line = number + 1
            if line >= numbers.stop:
                break
        sys.stdout.buffer.write("".join(f"{row}\n" for row in rows).encode())
        attempt = page["attempt"]
        if line >= numbers.stop or line > page["total"]:
            _name_lost(lost.values())
            return DEGRADED if (line < numbers.stop and _name_lost_end(page)) or lost else OK


def print_matches(
    options: Options, run_id: str, attempt: int, numbers: range, text: str, *, stamp: Stamp | None = None
) -> int:
    """Print those of these lines that have the text, each after its number. Return the exit code."""
    line, route = numbers.start, routes.FIND_RUN_LOG_MATCHES.of(run_id)
    lost: dict[int, LostLines] = {}
    while True:
        page = _read(options, route, attempt=attempt, text=text, line=line, limit=PAGE_LINES, excerpts=1, onward=1)
        lost |= _lost_among(page, numbers)
        matches = [each for each in page["lines"] if line <= each["line"] < numbers.stop]
        for match in matches:
            for row in match.get("text", "").split("\n"):
                print_data_line(f"{match['line']}:{stamp(match.get('time_ms')) if stamp else ''}{row}")
            attempt, line = page["attempt"], match["line"] + 1
        if page["missing"]:
            print_line(f"incomplete: {page['missing']}; the numbers count only the lines that are known", err=True)
            return DEGRADED
        if len(matches) < PAGE_LINES:
            break
    _name_lost(lost.values())
    if (numbers.stop > page["total"] + 1 and _name_lost_end(page)) or lost:
        return DEGRADED
    if line == numbers.start:
        print_line("no line has this text", err=True)
        return NOT_FOUND
    return OK


def _read(options: Options, route: Route[Page], **query: Any) -> Page:
    page = options.get(route, gaps=1, **query)
    return options.get(route, gaps=1, lost=1, **query) if page["missing"] else page


def _lost_among(page: LogLines | LogMatches, numbers: range) -> dict[int, LostLines]:
    """Return the damaged parts that touch these lines. The lines before and after a part may be cut."""
    parts = [each for each in page.get("lost", ()) if numbers.start <= each["line"]]
    return {each["line"]: each for each in parts if each["line"] - each["lines"] <= numbers.stop}


def _name_lost(parts: Iterable[LostLines]) -> None:
    for part in parts:
        first = max(1, part["line"] - part["lines"] - 1)
        print_line(f"incomplete: from line {first} to line {part['line']}: {part['why']}", err=True)


def _name_lost_end(page: LogLines | LogMatches) -> bool:
    """Say so if the output may have had more lines. Returns whether it may."""
    if cause := page.get("lost_end"):
        print_line(f"later lines may be missing: {cause}", err=True)
    return bool(cause)
