"""Writes what follows from the declarations of a job's keys, and must be a file: their types, and their page.

Run `python -m tests.style.write_job_keys` after a change of a key.
"""

from __future__ import annotations

import subprocess
import sys
from collections.abc import Iterator
from datetime import datetime
from typing import Any, get_args, get_origin

from peercron.formats.jobspec.inner_tables import Table
from peercron.formats.jobspec.schema import JOB_KEYS, JobTable, KeyField, fields_of
from tests.style.job_keys_page import PAGE, alternatives, is_a, tables_in, with_tables
from tests.style.project_tools import ROOT

_GENERATED = "`python -m tests.style.write_job_keys` writes this file from `formats.jobspec.schema`."
_FIELDS = fields_of(JobTable)
#: The first three are fields that each view of a job has. The last one is never stored.
_NOT_IN_DEFINITIONS = ("name", "mode", "paused", "moved_from")

_DEFINITION = f'''\
"""The definition of a job in a response, for type checkers.

{_GENERATED}
"""

from typing import TypedDict

from peercron.formats.api.field_types import AnyJson

#: The definition of a job, with the keys of jobs.toml. A missing key has its default value.
JobDefinition = TypedDict("JobDefinition", {{%s}}, total=False)
'''

_PYTHON_KEYS = f'''\
"""The keys of a Python job. Type checkers cannot read their declarations, and attempts start faster without them.

{_GENERATED}
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from datetime import date, datetime, timedelta
from typing import Final, TypedDict

from peercron.jobs.pools import Pool

Span = str | timedelta
Names = str | Sequence[str]
Table = Mapping[str, object]
'''


def _json_type(kind: Any) -> str:
    if get_origin(kind) is tuple:
        return f"list[{_json_type(get_args(kind)[0])}]"
    if get_origin(kind) is dict or is_a(kind, Table):
        return "dict[str, AnyJson]"
    return "str" if kind is datetime or is_a(kind, str) else kind.__name__


def _type_in_responses(field: KeyField) -> str:
    if field.key.form == "declared_params":
        return "dict[str, dict[str, AnyJson]]"
    # A response has a reference in a key of its own.
    return "str" if field.key.form == "text_or_reference" else " | ".join(map(_json_type, alternatives(field)))


def job_definition() -> str:
    fields = {name: field for name, field in _FIELDS.items() if name not in _NOT_IN_DEFINITIONS}
    return _DEFINITION % "".join(f"{name!r}: {_type_in_responses(field)}," for name, field in fields.items())


def _python_type(field: KeyField) -> str:
    key = field.key
    if key.python is not None and key.python.type:
        return key.python.type
    if key.duration:
        return "Span | float"
    short = [_python_type(fields_of(table)[key.main_key]) for table in tables_in(field) if key.main_key]
    return " | ".join([*short, *map(_python_type_of, alternatives(field))])


def _python_type_of(kind: Any) -> str:
    if get_origin(kind) is tuple:
        item = _python_type_of(get_args(kind)[0])
        return "Names" if item == "str" else f"Sequence[{item}]"
    if get_origin(kind) is dict or is_a(kind, Table):
        return "Table"
    return "str | datetime" if kind is datetime else "str" if is_a(kind, str) else kind.__name__


def _typed_dict(head: str, fields: dict[str, KeyField], *first: str) -> str:
    lines = [*first, *(f"{name}: {_python_type(field)}" for name, field in fields.items())]
    return f"class {head}:\n" + "".join(f"    {line}\n" for line in lines)


def _typed_dicts() -> Iterator[str]:
    """Yield the keys of the decorators. A type like `RetryKeys` among them gets the keys of `RetryTable`."""
    fields = {name: field for name, field in _FIELDS.items() if field.key.python is not None}
    for field in fields.values():
        for table in tables_in(field):
            if (name := table.__name__.replace("Table", "Keys")) in _python_type(field):
                inner = dict(fields_of(table))
                is_total = all(each.required for each in inner.values())
                yield _typed_dict(f"{name}(TypedDict{'' if is_total else ', total=False'})", inner)
    at = {"at": fields.pop("at")}
    about = '"""All of `JobKeys` but `at`, which is a parameter of `once`."""'
    yield _typed_dict("OnceKeys(TypedDict, total=False)", fields, about, "in_process: bool", "tz: str | None")
    about = '"""The keys of jobs.toml that a Python job may have, `in_process`, and `tz` for `timezone`."""'
    yield _typed_dict("JobKeys(OnceKeys, total=False)", at, about)


def python_keys() -> str:
    not_attributes = tuple(name for name, key in JOB_KEYS.items() if key.python is None)
    lists = f"""\
#: Keys of jobs.toml that a Python job cannot have.
NOT_ATTRIBUTES: Final = frozenset({not_attributes})
"""
    return "\n".join([_PYTHON_KEYS + lists, *_typed_dicts()])


def _formatted(path: str, source: str) -> str:
    command = [sys.executable, "-m", "ruff", "format", "--stdin-filename", path]
    return subprocess.check_output(command, input=source, text=True, cwd=ROOT, timeout=60)


def sources() -> dict[str, str]:
    """Return path -> unformatted text of each module."""
    return {"peercron/formats/api/job_definition.py": job_definition(), "peercron/jobs/keys.py": python_keys()}


if __name__ == "__main__":
    for path, source in sources().items():
        (ROOT / path).write_text(_formatted(path, source), encoding="utf-8")
    (ROOT / PAGE).write_text(with_tables((ROOT / PAGE).read_text(encoding="utf-8")), encoding="utf-8")
