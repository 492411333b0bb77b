"""Finds keys of a job that stand below a header such as [jobs.params]. TOML gives them to that table, which takes any.

Only the text shows this. In `params = {user = "x"}` the same key is where its author wants it.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Final, NamedTuple

#: One text gets at most this many notes.
NOTES_MAX: Final = 50
#: The tables that take any key, and what they make of it.
_FREE_TABLES: Final = {"params": "a param", "env": "a variable", "headers": "a header", "json": "a field of the JSON"}
_SUBTABLE: Final = re.compile(r"""^[ \t]*\[[\[ \t"']*(?:jobs|defaults)["' \t]*\.""", re.MULTILINE)
#: Texts and comments are matched only to skip them: the lines of a script may look like headers and keys.
_TOKEN: Final = re.compile(
    r"""^[ \t]*(?P<header>\[\[?[\w."' \t-]++\]\]?)[ \t]*(?=\#|$)
    | ^[ \t]*["']?(?P<key>\w+)["']?[ \t]*(?=[=.](?P<value>.*))
    | '{3}(?s:.*?)'{3,5} | "{3}(?s:[^\\]|\\.)*?"{3,5} | '[^'\n]*' | "(?:[^"\\\n]|\\.)*+" | \#.*""",
    re.MULTILINE | re.VERBOSE,
)
_DECLARATION: Final = re.compile(r"[\s{]*(\}|(default|description|choices|pattern|required)\s*=)")


class MisplacedKey(NamedTuple):
    line: int
    #: The position of its job among the [[jobs]] of the text. 0 for [defaults].
    job: int
    note: str


def misplaced_keys(text: str) -> list[MisplacedKey]:
    """Return the keys of a valid TOML text that were probably meant for the job."""
    found: list[MisplacedKey] = []
    for token, job, header, table in _keys_of_free_tables(text) if _SUBTABLE.search(text) else ():
        key = token["key"]
        if _is_optional_job_key(key) and not (table == "params" and _DECLARATION.match(token["value"])):
            note = (
                f"`{key}` stands below {header}, so it is {_FREE_TABLES[table]} and no key of the job; "
                f"move it up, or write {table} = {{{key} = …}} if you mean that"
            )
            found.append(MisplacedKey(text.count("\n", 0, token.start()) + 1, job, note))
            if len(found) == NOTES_MAX:
                break
    return found


def _keys_of_free_tables(text: str) -> Iterator[tuple[re.Match[str], int, str, str]]:
    """Yield each key with the position of its job, its header and its table. The job's own keys are left out."""
    jobs, header, path, own = 0, "", [""], set[str]()
    for token in _TOKEN.finditer(text):
        if token["header"]:
            header = token["header"]
            path = [part.strip("[]\"' \t") for part in header.split(".")]
            jobs += path == ["jobs"]
            own = own if path[1:] else set()
        elif token["key"] and not path[1:]:
            own.add(token["key"])
        elif token["key"] and path[0] in ("jobs", "defaults") and token["key"] not in own:
            table = "json" if "http" in path and "json" in path else path[-1]
            if table in _FREE_TABLES and "params" not in path[:-1]:
                yield token, max(0, jobs - 1) if path[0] == "jobs" else 0, header, table


def _is_optional_job_key(key: str) -> bool:
    if not key.islower():  # most variables and headers; loading the schema would slow each deployment
        return False
    from peercron.formats.jobspec.schema import JOB_KEYS, TASK_KEYS

    return key in JOB_KEYS and key not in ("name", *TASK_KEYS)
