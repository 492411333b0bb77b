"""Two definitions are compared in words and as lines of TOML."""

from __future__ import annotations

import pytest

from peercron.formats.jobspec.differences import difference
from peercron.formats.jobspec.parse import read_job

BASE = {"name": "a", "schedule": "0 2 * * *", "shell": "true"}


def compared(before, after):
    return difference(read_job(BASE | before).definition, read_job(BASE | after).definition)


@pytest.mark.parametrize(
    ("before", "after", "summary"),
    [
        ({"timeout": "10m"}, {"timeout": "90m"}, "Timeout 10 min → 1 h 30 min"),
        ({}, {"lock": "cards"}, "Lock added"),
        ({"tags": ["x"]}, {}, "Tags removed"),
        ({}, {"schedule": "0 3 * * *"}, "Schedule changed"),
        ({"env": {"KEY": "one"}}, {"env": {"KEY": "two"}}, "Variable KEY changed"),
        ({}, {"shell": "false", "timezone": "Asia/Tokyo"}, "Time zone and command changed"),
        (
            {},
            {"description": "d", "tags": ["x"], "lock": "l", "user": "u"},
            "Description, tags and 2 more keys changed",
        ),
    ],
)
def test_the_summary_names_the_change(before, after, summary) -> None:
    assert compared(before, after).summary == summary


def test_a_long_table_is_compared_key_by_key_under_its_header() -> None:
    env = dict.fromkeys("ABCDEFGH", "some value")
    assert compared({"env": env}, {"env": env | {"H": "new"}, "schedule": "0 3 * * *"}).lines == [
        '  name = "a"',
        '- schedule = "0 2 * * *"',
        '+ schedule = "0 3 * * *"',
        '  shell = "true"',
        "…",
        "  [jobs.env]",
        '  G = "some value"',
        '- H = "some value"',
        '+ H = "new"',
    ]


@pytest.mark.parametrize(
    ("after", "summary"),
    [
        ({}, "No key changed"),
        ({"name": "b"}, "Moved from a"),
        ({"name": "b", "shell": "false"}, "Moved from a and edited"),
        ({"env": {"A": "1", "B": "2"}}, "Variables added"),
    ],
)
def test_the_summary_tells_a_move_from_an_edit(after, summary):
    assert compared({}, after).summary == summary


def test_a_new_job_has_only_added_lines():
    created = difference(None, read_job(BASE).definition)
    assert created.summary == "Created"
    assert '+ shell = "true"' in created.lines
    assert {line[0] for line in created.lines} == {"+"}
