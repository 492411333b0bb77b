"""A value may be written in any unambiguous form. The error for a wrong key names the right key."""

from __future__ import annotations

from typing import Any

import pytest

from peercron.errors import ConfigError
from peercron.formats.jobspec.parse import read_document, read_job
from peercron.formats.jobspec.render import render_job

PLAIN = {"name": "a", "shell": "true"}


def rendered(**keys: Any) -> dict[str, Any]:
    job = render_job(read_job(PLAIN | keys).definition)
    return {key: value for key, value in job.items() if key not in PLAIN}


def problem(document: object) -> str:
    with pytest.raises(ConfigError) as caught:
        read_document(document)
    (found,) = caught.value.problems
    return str(found)


@pytest.mark.parametrize(
    ("written", "meant"),
    [
        ({"timeout": 900}, {"timeout": "15m"}),
        ({"timeout": 0.5}, {"timeout": "500ms"}),
        ({"timeout": "PT15M"}, {"timeout": "15m"}),
        (
            {"expect": {"start": 300, "end": 600, "success": 900}},
            {"expect": {"start": "5m", "end": "10m", "success": "15m"}},
        ),
        ({"keep": {"history": 86_400, "output": 7_200}}, {"keep": {"history": "1d", "output": "2h"}}),
        ({"every": "5 minutes"}, {"every": "5m"}),
        ({"every": "1 Hour and 30 min"}, {"every": "1h30m"}),
        ({"every": "day"}, {"every": "1d"}),
        ({"schedule": "@every 5m"}, {"every": "5m"}),
        (
            {"schedule": "0 2 * * *", "timezone": "europe/berlin"},
            {"schedule": "0 2 * * *", "timezone": "Europe/Berlin"},
        ),
        ({"at": "2030-12-01T10:00Z"}, {"at": "2030-12-01T10:00:00Z"}),
        (
            {"at": "2030-12-01 10:00", "timezone": "Europe/Berlin"},
            {"at": "2030-12-01T09:00:00Z", "timezone": "Europe/Berlin"},
        ),
        ({"retry": 3}, {"retry": {"max": 3}}),
        ({"retry": {"max": 3, "base": 5}}, {"retry": {"max": 3, "base": "5s"}}),
        ({"retry": {"max": 3.0}}, {"retry": {"max": 3}}),
        ({"retry": {"max": "3", "jitter": "False"}}, {"retry": {"max": 3, "jitter": False}}),
        ({"every": "1h", "misfire": "Skip"}, {"every": "1h", "misfire": {"policy": "skip"}}),
        ({"overlap": "Queue-One"}, {"overlap": "queue_one"}),
        ({"nodes": "n1, n2"}, {"nodes": ["n1", "n2"]}),
        ({"after": "ingest"}, {"after": ["ingest"]}),
        ({"env": {"PORT": 8080}}, {"env": {"PORT": "8080"}}),
        ({"shell": None, "command": "/srv/a,b"}, {"command": ["/srv/a,b"]}),
        ({"shell": None, "http": "http://x/"}, {"http": {"method": "GET", "url": "http://x/"}}),
    ],
)
def test_a_value_that_can_mean_only_one_thing_is_read(written: dict[str, Any], meant: dict[str, Any]) -> None:
    assert rendered(**written) == meant


@pytest.mark.parametrize(
    ("written", "message"),
    [
        ({"timeout": "15M"}, "timeout: '15M' is not a duration"),  # M could mean months or minutes
        ({"every": "5x"}, "every: '5x' is not a duration"),
        ({"at": "2030-12-01 10:00"}, "at: 2030-12-01T10:00:00 has no offset"),
        ({"at": "2026-02-30T10:00:00Z"}, "at: '2026-02-30T10:00:00Z' does not exist: day"),
        ({"calendar": "holidays"}, '{include = ["holidays"]} or {exclude = ["holidays"]}'),
        ({"concurrency": 2}, "{per_node = 2} or {per_job = 2}"),
        ({"command": "echo hello"}, 'like ["echo", "hello"]; for a whole command line use shell'),
        ({"env": {"DEBUG": True}}, "env.DEBUG: must be text in quotes"),
        ({"schedule": "@daily", "timezone": "Berlin"}, "'Berlin' is not known; did you mean Europe/Berlin?"),
        ({"schedule": "@daily", "timezone": "UTC+2"}, "did you mean Etc/GMT-2?"),
        ({"schedule": "@daily", "timezone": "CEST"}, "write a name like Europe/Berlin"),
        ({"schedule": "@daily", "timezone": "Mars/X"}, "write a name like Europe/Berlin"),
        ({"tz": "UTC"}, "tz: unknown key; write timezone"),
        ({"cron": "0 2 * * *"}, "cron: unknown key; write schedule"),
        ({"cmd": "x"}, "cmd: unknown key; write shell"),
        ({"enabled": False}, "enabled: unknown key; write paused"),
        ({"dependsOn": ["b"]}, "dependsOn: unknown key; write after"),
        ({"Timeout": "5m"}, "Timeout: unknown key; did you mean timeout?"),
    ],
)
def test_an_ambiguous_value_or_a_wrong_key_is_refused_with_the_cure(written: dict[str, Any], message: str) -> None:
    assert message in problem({"jobs": [PLAIN | written]})


def test_jobs_may_be_tables_with_their_names() -> None:
    named = read_document({"jobs": {"a": {"shell": "x"}, "b": {"shell": "y"}}}).definitions
    assert [definition.name for definition in named] == ["a", "b"]
    assert [definition.name for definition in read_document({"jobs": PLAIN}).definitions] == ["a"]


def test_the_error_for_a_misplaced_key_names_the_right_place() -> None:
    assert problem({"timezone": "UTC", "jobs": [PLAIN]}) == "timezone: belongs to [defaults]"
    assert problem({"schedule": "@daily", "jobs": [PLAIN]}) == "schedule: belongs to a job: write it below [[jobs]]"


def test_an_empty_time_zone_leaves_the_default() -> None:
    document = {"defaults": {"timezone": "Europe/Berlin"}, "jobs": [PLAIN | {"schedule": "@daily", "timezone": ""}]}
    assert render_job(read_document(document).definitions[0])["timezone"] == "Europe/Berlin"
