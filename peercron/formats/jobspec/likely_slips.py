"""Finds the likely slips that only the text of a job file shows.

- A key of the job stands below a header such as [jobs.params]. TOML gives it to that table, which takes any key.
- A param reaches its job in another spelling, such as 1.10 as "1.1".

One scan marks the suspects in the text. The parser then says to which job and table each mark belongs.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterable, Iterator
from heapq import nsmallest
from itertools import islice
from typing import Any, Final, NamedTuple

from peercron.first_use import lazy_pattern
from peercron.formats.jobspec.jobs_toml import parse_jobs
from peercron.system.text.decoding import with_newlines

#: The files of one change get at most this many notes.
NOTES_MAX: Final = 50
#: Stands for the first note beyond that limit.
MORE_SLIPS: Final = f"further notes like these are left out from here on; mend the first {NOTES_MAX} to see them"
#: The tables that take any key, and what they make of it.
_FREE_TABLES: Final = {"params": "a param", "env": "a variable", "headers": "a header", "json": "a field of the JSON"}
_SUBTABLE: Final = lazy_pattern(r"""\[[ \t"']*(?:jobs|defaults)["' \t]*\.""")
#: Matches a token of TOML or JSON. `value` is a number, a date or a time. Texts, comments and other words are matched
#: only to skip them: the lines of a script may look like headers and keys.
_TOKEN: Final = lazy_pattern(
    r"""^[ \t]*+(?P<header>\[\[?[ \t]*+(?=[A-Za-z"'])(?:[\w. \t-]|"[^"\\\n]*+"|'[^'\n]*+')++\]\]?)[ \t]*+(?=\#|$)
    | ^[ \t]*+(?P<quote>["']?)(?P<key>[a-z_]++)(?P=quote)[ \t]*+(?=[=.](?P<rest>.*))
    | '{3}(?s:.*?)'{3,5} | "{3}(?s:[^"\\]++|\\.|"(?!""))*+"{3,5} | '[^'\n]*+' | "(?:[^"\\\n]++|\\.)*+" | \#.*
    | (?P<value>(?:\d{4}-\d\d-\d\d\ (?=\d))?[+-]?(?:\d[\w.:+-]*+|inf|nan))(?=[ \t]*+(?:[,\]}\#]|$))
    | [\w.+-]++""",
    re.MULTILINE | re.VERBOSE,
)
_DECLARATION: Final = lazy_pattern(r"[\s{]*(\}|(default|description|choices|pattern|required)\s*=)")
_PLAIN_INTEGER: Final = lazy_pattern(r"0|-?[1-9][0-9]*")


class Slip(NamedTuple):
    line: int
    #: The position of its job among the jobs of the text. 0 for [defaults].
    job: int
    note: str


class _Suspect(NamedTuple):
    line: int
    #: The last header before it.
    header: str
    token: re.Match[str]


def notes_on_files(texts: Iterable[tuple[str, str]]) -> Iterator[str]:
    """Yield the first notes on job files, each given as (name, text).

    >>> print(*notes_on_files([("a.toml", "jobs = [{name = 'a', params = {version = 1.10, size = 1.5}}]")]))
    a.toml:1: job a: params.version: 1.10 arrives as "1.1"; write "1.10" in quotes to keep it
    """
    slips = ((name, each) for name, text in texts for each in likely_slips(text, NOTES_MAX + 1))
    for count, (name, each) in enumerate(islice(slips, NOTES_MAX + 1)):
        yield f"{name}:{each.line}: {each.note if count < NOTES_MAX else MORE_SLIPS}"


def likely_slips(text: str, most: int = NOTES_MAX) -> list[Slip]:
    """Return the first slips in the TOML or JSON of a job file, or of one job. An invalid text has none."""
    if "params" not in text and not _SUBTABLE.search(text):
        return []
    marked, suspects = _marked(with_newlines(text))
    try:
        return nsmallest(most, _slips(parse_jobs(marked), suspects)) if suspects else []
    except (ValueError, RecursionError):
        return []


def _marked(text: str) -> tuple[str, dict[str, _Suspect]]:
    """Return the text with a unique string in the place of each suspect, and the suspects by these marks."""
    parts, suspects, header, line, end = list[str](), dict[str, _Suspect](), "", 1, 0
    is_free = False
    for token in _TOKEN.finditer(text):
        if token["header"]:
            header = token["header"]
            is_free = any(table in header for table in _FREE_TABLES)
        elif (is_free and token["key"]) or (token["value"] and not _PLAIN_INTEGER.fullmatch(token[0])):
            line += text.count("\n", end, token.start())
            mark = f"\0{len(suspects)}"
            suspects[mark] = _Suspect(line, header, token)
            parts += (text[end : token.start()], json.dumps(mark))
            end = token.end()
    return "".join([*parts, text[end:]]), suspects


def _slips(document: dict[str, Any], suspects: dict[str, _Suspect]) -> Iterator[Slip]:
    for position, label, job in _job_tables(document):
        for path, suspect in _found(job, (), suspects):
            if suspect.token["key"]:
                note = _note_on_key(suspect, path, job)
            else:
                note = _note_on_value(suspect.token[0], path, label)
            if note:
                yield Slip(suspect.line, position, note)


def _job_tables(document: dict[str, Any]) -> Iterator[tuple[int, str, dict[str, Any]]]:
    """Yield [defaults] and each job, with its position and the words that stand before its keys in a note."""
    if isinstance(defaults := document.get("defaults"), dict):
        yield 0, "defaults.", defaults
    jobs = document.get("jobs", [document])
    if isinstance(jobs, dict) and not isinstance(jobs.get("name"), str):  # [jobs.NAME]
        jobs = [{"name": name} | job for name, job in jobs.items() if isinstance(job, dict)]
    for position, job in enumerate(jobs if isinstance(jobs, list) else [jobs]):
        if isinstance(job, dict):
            yield position, f"job {job['name']}: " if "name" in job else "", job


def _found(value: Any, path: tuple[str, ...], suspects: dict[str, _Suspect]) -> Iterator[tuple[list[str], _Suspect]]:
    """Yield the suspects in a part of the marked document, each with the keys that lead to it."""
    if isinstance(value, dict):
        for key, inner in value.items():
            if suspect := suspects.get(key):
                yield list(path), suspect
            yield from _found(inner, (*path, (suspect.token["key"] if suspect else "") or key), suspects)
    elif isinstance(value, list):
        for inner in value:
            yield from _found(inner, path, suspects)
    elif isinstance(value, str) and value in suspects:
        yield list(path), suspects[value]


def _note_on_key(suspect: _Suspect, path: list[str], job: dict[str, Any]) -> str:
    key, table = suspect.token["key"], "json" if "http" in path and "json" in path else "".join(path[-1:])
    if table not in _FREE_TABLES or "params" in path[:-1] or key in job:
        return ""
    if table == "params" and _DECLARATION.match(suspect.token["rest"]):
        return ""
    from peercron.formats.jobspec.schema import JOB_KEYS, TASK_KEYS  # loading it would slow each deployment

    if key not in JOB_KEYS or key in ("name", *TASK_KEYS):
        return ""
    return (
        f"`{key}` stands below {suspect.header}, so it is {_FREE_TABLES[table]} and no key of the job; "
        f"move it up, or write {table} = {{{key} = …}} if you mean that"
    )


def _note_on_value(written: str, path: list[str], label: str) -> str:
    if path[:1] not in (["params"], ["declared_params"]):
        return ""
    read = parse_jobs(f"value = {written}")["value"]  # each number of JSON is also one of TOML
    if (arrives := read if isinstance(read, str) else json.dumps(read)) == written:
        return ""
    return f'{label}{".".join(path)}: {written} arrives as "{arrives}"; write "{written}" in quotes to keep it'
