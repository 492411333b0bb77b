"""Each `Key` must fit its field and the definition."""

from dataclasses import fields
from typing import get_args

import pytest

from peercron.core.model.jobs import Definition
from peercron.formats.jobspec.schema import JOB_KEYS, STORED_KEYS, TASK_KEYS, JobTable, fields_of, table_types

FIELDS = {f"{table.__name__}.{name}": field for table in table_types() for name, field in fields_of(table).items()}


def test_a_stored_key_names_a_field_of_the_definition_with_its_unit():
    assert STORED_KEYS.keys() <= {field.name for field in fields(Definition)}
    assert len(STORED_KEYS) == sum(bool(key.stored_as) for key in JOB_KEYS.values())
    assert all(field.endswith("_ms") == JOB_KEYS[key].duration for field, key in STORED_KEYS.items())


def test_the_tasks_of_a_key_exist():
    assert {task for key in JOB_KEYS.values() for task in key.tasks} <= set(TASK_KEYS)


@pytest.mark.parametrize("name", [name for name, field in FIELDS.items() if field.key.main_key])
def test_a_main_key_is_a_key_of_its_table(name):
    field = FIELDS[name]
    assert field.key.main_key in fields_of((get_args(field.kind) or [field.kind])[0])


def test_only_keys_of_the_job_have_facts_that_are_read_only_there():
    keys = [field.key for table in table_types() if table is not JobTable for field in fields_of(table).values()]
    advice = "these facts have no effect in an inner table; read and render its keys in the module of their part"
    assert [key for key in keys if key.role or key.mode or key.tasks or key.stored_as or not key.in_defaults] == [], (
        advice
    )
    assert [key for key in keys if key.section or key.since != 2] == [], advice
