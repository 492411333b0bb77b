"""The keys that decide what the token of a run covers, and who gets it."""

import pytest

from peercron.core.model.task_kinds import HttpTask
from peercron.errors import ConfigError
from peercron.formats.jobspec.parse import read_document
from peercron.formats.jobspec.render import render_job

URL = "http://shop/"


def definition_of(table, **more):
    return read_document({"version": 1, "jobs": [{"name": "a"} | table], **more}).specs[0].definition


@pytest.mark.parametrize(
    "table",
    [
        {"shell": "true", "user": "nobody", "shared_data": True},
        {"container": {"image": "app:1"}, "shared_data": True},
        *[{"http": {"method": "GET", "url": URL} | keys} for keys in ({}, {"send_token": True}, {"send_token": False})],
    ],
    ids=str,
)
def test_the_keys_are_shown_as_they_were_written(table):
    assert render_job(definition_of(table)) == {"name": "a"} | table


def test_an_unchanged_file_matches_the_jobs_that_an_older_release_has_stored():
    assert definition_of({"http": {"url": URL}}).task == HttpTask("GET", URL)
    refusing = definition_of({"http": {"url": URL, "send_token": False}})
    assert refusing.task == HttpTask("GET", URL, sends_token=False)


@pytest.mark.parametrize(
    ("table", "more"),
    [
        ({"shell": "true", "shared_data": False}, {}),
        ({"shell": "true", "shared_data": True}, {}),
        ({"http": {"url": URL, "send_token": True}, "shared_data": True}, {}),
        ({"shell": "true", "user": "nobody"}, {"defaults": {"shared_data": True}}),
    ],
    ids=str,
)
def test_only_a_job_with_a_user_or_a_container_can_say_shared_data(table, more):
    with pytest.raises(ConfigError, match="shared_data"):
        definition_of(table, **more)
