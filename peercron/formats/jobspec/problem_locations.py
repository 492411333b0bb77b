"""Adds line numbers and job names to the problems of a job file, so that people find them."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator, Sequence
from itertools import islice

from peercron.errors import ConfigError, Problem
from peercron.first_use import lazy_pattern
from peercron.formats.jobspec.jobs_file import JobsFile
from peercron.units import counted

#: Maximum number of equal problems that are shown one by one. The others are only counted.
EQUAL_SHOWN = 3
#: Maximum number of different problems that are shown. Users would not read a longer list.
PROBLEMS_SHOWN = 50
_ENTRY = lazy_pattern(r"(\w+)\[(\d+)\](?:\.(.+))?")
_HEADER = lazy_pattern(r"\s*\[\[\s*(\w+)\s*\]\]")
#: Matches a key whose text has several lines, such as a script. These lines may look like keys and headers.
_LONG_TEXT = lazy_pattern(r"""^([ \t]*\w+[ \t]*=)[ \t]*('{3}|"{3}).*?\2""", re.MULTILINE | re.DOTALL)
#: Matches a header such as [defaults.retry], or the key at the start of a line.
_TABLE_OR_KEY = lazy_pattern(r"""\s*+(?:\[++(?P<table>[\w.\s"'-]++)\]++\s*+(?:#|$)|(?P<key>[\w.\s"'-]++)=)""")
_PART_OF_KEY = lazy_pattern(r"[\w-]+")
#: Matches quoted values and numbers. They are ignored when deciding whether two problems are equal.
_VALUE = lazy_pattern(r"'[^']*'|\"[^\"]*\"|\d+")


def located(error: ConfigError, file: JobsFile) -> ConfigError:
    """Return the error with line numbers and job names instead of key paths like `jobs[2].name`.

    If many problems are alike, the first ones are listed and the rest are only counted.
    """
    return summarized(error.problems, Locator(file).located)


def summarized(problems: Sequence[Problem], locate: Callable[[Problem], Problem]) -> ConfigError:
    """Return an error that lists the first problems of each kind, as `locate` words them, and counts the others."""
    return ConfigError(_summary(problems, locate))


def _summary(problems: Sequence[Problem], locate: Callable[[Problem], Problem]) -> Iterator[Problem]:
    """Yield the first problems of each kind with their locations, and then how many more of this kind there are.

    Only these first problems are located, because locating a problem in every job of a large file would take hours.
    """
    kinds: dict[str, list[Problem]] = {}
    for problem in problems:
        kinds.setdefault(_VALUE.sub("…", str(problem)), []).append(problem)
    for equal in list(kinds.values())[:PROBLEMS_SHOWN]:
        yield from map(locate, equal[:EQUAL_SHOWN])
        if len(equal) > EQUAL_SHOWN:
            yield Problem("", f"… and {len(equal) - EQUAL_SHOWN:,} more like this")
    if len(kinds) > PROBLEMS_SHOWN:
        yield Problem("", f"… and {counted(len(kinds) - PROBLEMS_SHOWN, 'other kind')} of problems")


class Locator:
    """Finds the lines of key paths, such as `jobs[2].name`, in one file."""

    def __init__(self, file: JobsFile, *, is_only_file: bool = True) -> None:
        self._is_only_file = is_only_file
        self._file, self._lines = file, _LONG_TEXT.sub(_blanked, file.text).split("\n")
        #: Section -> the indexes of its lines like [[jobs]].
        self._headers: dict[str, list[int]] = {}
        for at, line in enumerate(self._lines):
            if header := _HEADER.match(line):
                self._headers.setdefault(header[1], []).append(at)

    def located(self, problem: Problem) -> Problem:
        """Return the problem with the file, the line and the name of its entry, as far as they are known."""
        found = _ENTRY.fullmatch(problem.path)
        if found is None and self._is_only_file and not self._line(problem.path):
            return problem
        name = self._name(found[1], int(found[2])) if found else None
        if found is None or name is None:
            return Problem("", f"{self.place(problem.path)}: {problem}")
        kind, key = found[1].removesuffix("s"), f"{found[3]}: " if found[3] else ""
        return Problem("", f"{self.place(problem.path)}: {kind} {name}: {key}{problem.message}")

    def place(self, path: str) -> str:
        """Return "file:line", or only the name of the file if the line is not known."""
        line = self._line(path)
        return f"{self._file.name}:{line}" if line else self._file.name

    def _line(self, path: str) -> int:
        if (found := _ENTRY.fullmatch(path)) is None:
            return _line_of_path(self._lines, path) or _line_of_key(self._lines, path)
        number, headers = int(found[2]), self._headers.get(found[1], [])
        if number >= len(headers):  # the file is JSON, or its entries have no headers like [[jobs]]
            return _line_of_name(self._lines, found[1], self._name(found[1], number))
        end = headers[number + 1] if number + 1 < len(headers) else len(self._lines)
        return _line_of_job(self._lines, headers[number], end, found[3] or "")

    def _name(self, section: str, number: int) -> str | None:
        entries, name = self._file.document.get(section), None
        if isinstance(entries, list) and number < len(entries) and isinstance(entries[number], dict):
            name = entries[number].get("name")
        elif isinstance(entries, dict):  # one [jobs], or several [jobs.NAME]
            name = (
                entries["name"] if isinstance(entries.get("name"), str) else next(islice(entries, number, None), None)
            )
        return name if isinstance(name, str) else None


def _blanked(long_text: re.Match[str]) -> str:
    return long_text[1] + "\n" * long_text[0].count("\n")


def _line_of_path(lines: Sequence[str], path: str) -> int:
    """Return the number of the line that sets a path such as `defaults.retry.max`, or the inline table that has it.

    Returns 0 if there is none.
    """
    wanted, table = _PART_OF_KEY.findall(re.sub(r"\[\d+\]", "", path)), list[str]()
    for at, line in enumerate(lines if wanted else (), 1):
        if (found := _TABLE_OR_KEY.match(line)) is None:
            continue
        if found["table"]:
            table = _PART_OF_KEY.findall(found["table"])
        parts = table + _PART_OF_KEY.findall(found["key"] or "")
        if parts[: len(wanted)] == wanted or (found["key"] and parts and parts == wanted[: len(parts)]):
            return at
    return 0


def _line_of_key(lines: Sequence[str], path: str) -> int:
    """Return the number of the first line that sets the key at the end of `path`, or 0 if no line sets it."""
    assigned = re.compile(rf"[\s{{\[]*{re.escape(path.rpartition('.')[2])}[\s\]]*(=|$)")
    return next((at for at, line in enumerate(lines, 1) if path and assigned.match(line)), 0)


def _line_of_name(lines: Sequence[str], section: str, name: str | None) -> int:
    """Return the number of the line that has a name in quotes or as [section.name]. Return 0 unless just one does."""
    forms = (f'"{name}"', f"[{section}.{name}]") if name is not None else ()
    named = [at for at, line in enumerate(lines, 1) if any(form in line for form in forms)]
    return named[0] if len(named) == 1 else 0


def _line_of_job(lines: Sequence[str], start: int, end: int, key: str) -> int:
    """Return the number of the line that sets `key` in one job. The lines of the job are `lines[start:end]`.

    If no line sets the key, look for its parent, such as `retry` for `retry.max`. If that is missing too, return the
    number of the job's first line.
    """
    for part in reversed(re.split(r"[.\[\]]+", key)):
        if part and not part.isdigit():
            assigned = re.compile(rf"(^|[\s{{,]){re.escape(part)}\s*=")
            found = next((at for at in range(start, end) if assigned.search(lines[at])), None)
            if found is not None:
                return found + 1
    return start + 1
