"""Adds line numbers and job names to the problems of a job file, so that people find them."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator, Sequence
from typing import TYPE_CHECKING

from peercron.errors import ConfigError, Problem
from peercron.units import counted

if TYPE_CHECKING:
    from peercron.formats.jobspec.jobs_toml import JobsFile

#: Maximum number of equal problems that are shown one by one. The others are only counted.
EQUAL_SHOWN = 3
#: Maximum number of different problems that are shown. Users would not read a longer list.
PROBLEMS_SHOWN = 50
_JOB = re.compile(r"jobs\[(\d+)\](?:\.(.+))?")
_HEADER = re.compile(r"\s*\[\[\s*jobs\s*\]\]")
#: Matches quoted values and numbers. They are ignored when deciding whether two problems are equal.
_VALUE = re.compile(r"'[^']*'|\"[^\"]*\"|\d+")


def located(error: ConfigError, file: JobsFile) -> ConfigError:
    """Return the error with line numbers and job names instead of key paths like `jobs[2].name`.

    If many problems are alike, the first ones are listed and the rest are only counted.
    """
    lines = file.text.split("\n")
    headers = [at for at, line in enumerate(lines) if _HEADER.match(line)]
    return ConfigError(_summary(error.problems, lambda problem: _located(problem, file, lines, headers)))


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


def _located(problem: Problem, file: JobsFile, lines: Sequence[str], headers: Sequence[int]) -> Problem:
    """Return the problem with its location in the file: the line and the name of the job, as far as they are known.

    `headers` has the indexes of the [[jobs]] lines in `lines`.
    """
    found = _JOB.fullmatch(problem.path)
    if found is None:
        line = _line_of_key(lines, problem.path)
        return Problem("", f"{file.name}:{line}: {problem}") if line else problem
    number, key = int(found[1]), found[2] or ""
    jobs = file.document.get("jobs")
    job = jobs[number] if isinstance(jobs, list) and number < len(jobs) else None
    name = job.get("name") if isinstance(job, dict) else None
    if number < len(headers):
        line = _line_of_job(lines, headers[number], (*headers, len(lines))[number + 1], key)
    else:  # the file is JSON, or its jobs have no [[jobs]] headers
        line = _line_of_name(lines, name)
    place = f"{file.name}:{line}: " if line else f"{file.name}: "
    if not isinstance(name, str):
        return Problem("", f"{place}{problem}")
    return Problem("", f"{place}job {name}: {key}{': ' if key else ''}{problem.message}")


def _line_of_key(lines: Sequence[str], path: str) -> int:
    """Return the number of the first line that sets the key at the end of `path`, or 0 if no line sets it."""
    assigned = re.compile(rf"[\s{{\[]*{re.escape(path.rpartition('.')[2])}[\s\]]*(=|$)")
    return next((at for at, line in enumerate(lines, 1) if path and assigned.match(line)), 0)


def _line_of_name(lines: Sequence[str], name: object) -> int:
    """Return the number of the line that contains a job's name in quotes. Return 0 if no line or several lines do."""
    named = [at for at, line in enumerate(lines, 1) if isinstance(name, str) and f'"{name}"' in line]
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
