"""Declared params in jobs.toml and JSON."""

from __future__ import annotations

from typing import Any

import pytest

from peercron.core.model.jobs import Definition
from peercron.core.model.params import DeclaredParam
from peercron.errors import ConfigError
from peercron.formats.jobspec.commands import apply_command, parts_of
from peercron.formats.jobspec.differences import difference
from peercron.formats.jobspec.params import as_patch
from peercron.formats.jobspec.parse import read_document, read_job
from peercron.formats.jobspec.references import with_references_apart
from peercron.formats.jobspec.render import render_job

PARAMS = {
    "size": 5,
    "day": {"default": "mon", "choices": ["mon", "tue"], "description": "Day of the report"},
    "full": {"choices": [True, False]},
    "ticket": {"required": True, "pattern": r"OPS-\d+"},
    "note": {},
}


def read(**keys: Any) -> Definition:
    return read_job({"name": "report", "shell": "true", **keys}).definition


def test_one_table_declares_all_params_of_the_job() -> None:
    found = read(params=PARAMS)
    assert found.params == (("size", "5"), ("day", "mon"))
    assert found.declared_params == (
        DeclaredParam("size"),
        DeclaredParam("day", "Day of the report", ("mon", "tue")),
        DeclaredParam("full", choices=("true", "false")),
        DeclaredParam("ticket", pattern=r"OPS-\d+", required=True),
        DeclaredParam("note"),
    )
    assert read(params={"day": "mon"}).declared_params == ()


@pytest.mark.parametrize("params", [PARAMS, {"day": {"default": ""}}, {"day": {}}, {"day": "mon"}])
def test_a_file_and_a_response_give_the_same_definition_back(params: dict[str, Any]) -> None:
    wanted = read(params=params)
    response = with_references_apart(render_job(wanted))
    assert read_job(render_job(wanted)).definition == wanted == read_job(response).definition
    assert all(isinstance(value, str) for value in response.get("params", {}).values())


@pytest.mark.parametrize(
    ("keys", "message"),
    [
        ({"params": {"day": {"choises": ["a"]}}}, "params.day.choises: unknown key; did you mean choices?"),
        ({"params": {"day": {"choices": []}}}, "params.day.choices: must have at least one value"),
        ({"params": {"day": {"choices": [["a"]]}}}, "params.day.choices[0]: must be"),
        ({"params": {"day": {"default": ["a"]}}}, "params.day.default: must be"),
        ({"params": {"day": ["mon", "tue"]}}, "write {choices = […]}"),
        ({"params": {"day": {"default": "sun", "choices": ["mon"]}}}, "params.day: must be one of mon; got 'sun'"),
        ({"params": {"n": {"default": "x", "pattern": "[0-9]"}}}, "params.n: must match the pattern [0-9]; got 'x'"),
        ({"params": {"n": {"required": True}}, "every": "1h"}, "params.n.required: the job starts by itself"),
        ({"declared_params": {"day": "mon"}}, "declared_params.day: must be a table"),
        ({"declared_params": {"day": {}}, "params": {"day": {}}}, "declared_params.day: must not stand beside"),
    ],
)
def test_a_mistake_is_named(keys: dict[str, Any], message: str) -> None:
    with pytest.raises(ConfigError) as raised:
        read(**keys)
    assert message in str(raised.value)


def test_a_job_gives_a_default_to_a_param_that_the_defaults_declare() -> None:
    jobs = [{"name": "a", "shell": "true"}, {"name": "b", "shell": "true", "every": "1h", "params": {"env": "test"}}]
    document = {"defaults": {"params": {"env": {"choices": ["test", "live"], "required": True}}}, "jobs": jobs}
    by_hand, hourly = read_document(document).definitions
    assert by_hand.declared_params == (DeclaredParam("env", choices=("test", "live"), required=True),)
    assert hourly.declared_params == (DeclaredParam("env", choices=("test", "live")),)
    assert hourly.params == (("env", "test"),)


def test_a_difference_shows_only_the_changed_param_with_its_neighbours() -> None:
    found = difference(read(params=PARAMS), read(params=PARAMS | {"note": {"pattern": ".+"}}))
    assert (found.keys, found.lines[-1]) == (["params"], '+ note = {pattern = ".+"}')


def test_a_patch_keeps_the_declaration_and_the_default() -> None:
    present = {"day": {"pattern": "..."}, "n": "3", "gone": {}}
    patch = as_patch(present, {"day": "tue", "n": {"choices": [3]}, "gone": None})
    assert patch == {"day": {"default": "tue"}, "n": {"default": "3", "choices": [3]}, "gone": None}


def test_a_part_of_a_file_has_few_long_patterns() -> None:
    jobs = [{"name": f"job{n}", "shell": "true", "params": {"a": {"pattern": "x" * 1_000}}} for n in range(20)]
    sizes = [len(part.definitions) for part in parts_of(apply_command(read_document({"jobs": jobs}), prune=False))]
    assert (sum(sizes), max(sizes) < 10) == (20, True)
