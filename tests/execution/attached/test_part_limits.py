"""An application's steps with `for_each` get a default concurrency, and all other jobs stay as they are."""

import pytest

from peercron.execution.attached.part_limits import with_part_limits
from peercron.execution.interfaces import ImportedModule
from peercron.node.python_jobs.module_documents import read_module

EACH = {"after": ["split"], "for_each": {"step": "split", "result": "parts", "param": "part"}}


def module_with(**keys):
    job = {"name": "ship", "class": "shop:ship", **keys}
    return ImportedModule("shop", {"version": 1, "owner": "import:shop", "jobs": [job]})


def test_a_step_with_for_each_runs_two_parts_for_each_process():
    assert read_module(with_part_limits(module_with(**EACH)).document, {}).defaults_per_node == {"default/ship": 2}
    assert read_module(module_with(**EACH).document, {}).defaults_per_node == {"default/ship": 0}, "no application"


@pytest.mark.parametrize(
    "keys",
    [
        EACH | {"concurrency": {"per_job": 50}},
        EACH | {"concurrency": {"per_node": 0}},
        EACH | {"pool": "bank"},
        {"mode": "parallel", "sync": True},
        {"mode": "parallel", "shards": 32},
        {"mode": "parallel", "shards": 200, "concurrency": {"per_node": 0}},
        {"mode": "parallel", "shards": "many"},
        {"after": ["split"]},
        {"refused": "has no run(self, ctx)"},
    ],
)
def test_a_job_with_a_limit_or_with_parts_that_start_together_is_unchanged(keys):
    assert with_part_limits(module_with(**keys)) == module_with(**keys)


def test_a_module_that_cannot_be_imported_keeps_its_problem():
    broken = ImportedModule("shop", problem="SyntaxError")
    assert with_part_limits(broken) == broken
