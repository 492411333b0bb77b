"""Writes what follows from the declarations of a job's keys, and must be a file: their types, and their page.

Run `python -m tests.style.write_job_keys` after a change of a key.
"""

from __future__ import annotations

import subprocess
import sys
import tomllib
from collections.abc import Iterator
from datetime import datetime
from enum import StrEnum
from typing import Any, get_args, get_origin

from peercron.core.limits import TIMEOUT_MS_MAX
from peercron.formats.jobspec import python_values as values
from peercron.formats.jobspec.inner_tables import Table
from peercron.formats.jobspec.schema import JOB_KEYS, UNASKED_KEYS, JobTable, KeyField, fields_of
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

from peercron.formats.jobspec import python_values as values
from peercron.formats.jobspec.python_values import LaterKey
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
        return "Span | float" if key.since > 2 else "Span"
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
    yield _typed_dict("OnceKeys(TypedDict, total=False)", fields, about, "in_process: bool")
    about = '"""The keys of jobs.toml that a Python job may have, and `in_process`."""'
    yield _typed_dict("JobKeys(OnceKeys, total=False)", at, about)


def _example(field: KeyField) -> object:
    if field.key.example:
        return tomllib.loads(f"value = {field.key.example}")["value"]
    return {name: _example(inner) for table in tables_in(field) for name, inner in fields_of(table).items()}


def _by_type(field: KeyField) -> tuple[str, str, str]:
    """Return the test of a value, the form to write and the further test of a keyword, as its type has them."""
    kind = alternatives(field)[0]
    like = f"like {_example(field)!r}".replace("'", '"')
    if field.key.duration:
        return "is_duration", f"a duration {like}, at most {TIMEOUT_MS_MAX // 86_400_000} days", "is_seconds"
    if is_a(kind, Table):
        return f"is_table_with({', '.join(map(repr, fields_of(kind)))})", like, ""
    if is_a(kind, StrEnum):
        return f"is_one_of({', '.join(repr(str(each)) for each in kind)})", f"one of {', '.join(kind)}", ""
    plain = {str: (values.is_text, "text"), bool: (values.is_boolean, "True or False")}
    plain |= {int: (values.is_integer, "a whole number"), tuple: (values.is_text_or_list, f"a list {like}")}
    test, form = plain.get(get_origin(kind) or kind, (None, like))
    return test.__name__ if test else "", form, ""


def _later_keys() -> Iterator[str]:
    for name, field in _FIELDS.items():
        if (python := field.key.python) is not None and field.key.since > 2:
            fits, form, fits_keyword = _by_type(field)
            fits = python.fits.__name__ if python.fits else fits
            fits_keyword = python.fits_keyword.__name__ if python.fits_keyword else fits_keyword
            assert fits, f"{name}: its Key needs python=InPython(fits=…)"
            more = f", values.{fits_keyword}" if fits_keyword else ""
            yield f"{name!r}: LaterKey(values.{fits}, {python.form or form!r}{more}),"


def python_keys() -> str:
    not_attributes = tuple(name for name, key in JOB_KEYS.items() if key.python is None or name == "name")
    lists = f"""\
#: Keys of jobs.toml that are not copied from the attributes of a class.
NOT_ATTRIBUTES: Final = frozenset({not_attributes})
#: An application sends these keys unasked; see `formats.jobspec.schema.UNASKED_KEYS`.
UNASKED_KEYS: Final = {UNASKED_KEYS}
#: The keys that came after release 0.2.0.
LATER_KEYS: Final = {{{"".join(_later_keys())}}}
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
