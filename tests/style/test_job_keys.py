"""A key of a job is declared once. The files that follow from the declarations are up to date."""

import ast
import re
import tomllib
from contextlib import suppress
from dataclasses import fields

import pytest

from peercron.core.model.jobs import Definition
from peercron.core.stored_format import level_of_field
from peercron.errors import ConfigError
from peercron.formats.jobspec.parse import read_job
from peercron.formats.jobspec.schema import JOB_KEYS, TASK_KEYS
from tests.style.job_keys_page import PAGE, with_tables
from tests.style.project_tools import ROOT
from tests.style.write_job_keys import sources

ADVICE = "run `python -m tests.style.write_job_keys`"


def test_the_types_of_the_keys_are_up_to_date():
    for path, source in sources().items():
        assert ast.dump(ast.parse((ROOT / path).read_text(encoding="utf-8"))) == ast.dump(ast.parse(source)), ADVICE


def test_the_page_of_the_keys_is_up_to_date():
    page = (ROOT / PAGE).read_text(encoding="utf-8")
    assert with_tables(page) == page, ADVICE


def examples():
    """Yield each key of the manual with its example. `script_file` is replaced before a job is read."""
    page = (ROOT / PAGE).read_text(encoding="utf-8").partition("## Name and owner")[2]
    for key, cell in re.findall(r"^\| `([\w.]+)` \|[^|]*\|[^|]*\|([^|]*)\|", page, re.MULTILINE):
        if key != "script_file":
            yield pytest.param(key, tomllib.loads("\n".join(re.findall("`([^`]+)`", cell))), id=key)


def without(value, path):
    if isinstance(value, list):
        return [without(each, path) for each in value]
    name, _, rest = path.partition(".")
    return value | {name: without(value[name], rest)} if rest else {key: value[key] for key in value if key != name}


@pytest.mark.parametrize(("key", "example"), list(examples()))
def test_no_key_is_accepted_and_then_dropped(key, example):
    job = {"name": "example"} | ({} if example.keys() & set(TASK_KEYS) else {"shell": "true"}) | example
    with_key = read_job(job, may_move=True)
    with suppress(ConfigError):  # the key is required
        assert read_job(without(job, key), may_move=True) != with_key, "read the key, or give an example with an effect"


def test_a_key_has_the_level_of_its_field():
    levels = {field.name: max(2, level_of_field(field)) for field in fields(Definition)}
    stored = {name: levels[field] for name, key in JOB_KEYS.items() if (field := key.stored_as or name) in levels}
    assert stored == {name: JOB_KEYS[name].since for name in stored}


def test_a_description_has_no_link_into_the_manual():
    assert JOB_KEYS["script"].description.startswith("a script that travels")
    assert [name for name, key in JOB_KEYS.items() if "](" in key.description] == []


def test_a_description_has_the_default_that_the_type_does_not_show():
    defaults = {"timeout": '`"0s"` (none)', "nodes": "all", "keep_result": '`"1h"`', "workers": "none: the members"}
    assert {name: JOB_KEYS[name].description.partition("; default: ")[2] for name in defaults} == defaults
    assert "default" not in JOB_KEYS["slice"].description, "a required key has none"
