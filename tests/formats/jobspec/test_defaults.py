"""The tables of a job are merged with those of [defaults], key by key."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from peercron.core.model.jobs import Definition
from peercron.errors import ConfigError
from peercron.formats.jobspec.file_sets import open_file_set
from peercron.formats.jobspec.parse import read_document
from peercron.formats.jobspec.render import render_job

RETRY = {"max": 3, "base": "1m", "cap": "1h"}
EXPECT = {"start": "5m", "success": "26h"}
NIGHTLY = {"name": "a", "schedule": "0 2 * * *", "shell": "x"}


def job_of(defaults: dict[str, Any], own: dict[str, Any], job: dict[str, Any] = NIGHTLY) -> Definition:
    (definition,) = read_document({"defaults": defaults, "jobs": [job | own]}).definitions
    return definition


def test_a_reminder_keeps_the_channels_of_the_defaults() -> None:
    assert job_of({"notify": {"to": ["ops"]}}, {"notify": {"remind": "1d"}}).notify.to == ("ops",)


@pytest.mark.parametrize(
    ("key", "default", "own", "merged"),
    [
        ("expect", EXPECT, {"end": "1h", "start": "0s"}, {"end": "1h", "success": "26h"}),
        ("retry", RETRY, 5, RETRY | {"max": 5}),
        ("retry", 3, {"base": 1}, {"max": 3, "base": "1s"}),
        ("notify", "ops", {"after": 2}, {"to": ["ops"], "after": 2}),
        ("notify", {"to": ["ops"], "remind": "1h"}, ["dev"], {"to": ["dev"], "remind": "1h"}),
        ("misfire", {"window": "6h"}, "all", {"policy": "all", "window": "6h"}),
        ("calendar", {"exclude": ["free"]}, {"move": "next"}, {"exclude": ["free"], "move": "next"}),
        ("keep", {"history": "90d"}, {"output": "2d"}, {"history": "90d", "output": "2d"}),
        ("concurrency", {"per_node": 2}, {"per_job": 4}, {"per_node": 2, "per_job": 4}),
        ("exit_codes", {"success": [24]}, {"no_retry": [2]}, {"success": [24], "no_retry": [2]}),
        ("dst", {"gap": "skip"}, {"overlap": "both"}, {"gap": "skip", "overlap": "both"}),
        ("flow", {"within": "2h"}, "forbid", {"within": "2h", "overlap": "forbid"}),
        ("env", {"A": {"file": "/a"}, "B": "b"}, {"A": {"env": "A"}}, {"A": {"env": "A"}, "B": "b"}),
        ("params", {"d": "mon"}, {"d": {"pattern": "..."}}, {"d": {"default": "mon", "pattern": "..."}}),
        ("params", {"d": {"choices": [1]}}, {"d": {"default": 1}}, {"d": {"default": 1, "choices": [1]}}),
    ],
)
def test_tables_are_merged_and_their_export_fits_the_same_file(key: str, default: Any, own: Any, merged: Any) -> None:
    definition = job_of({key: default}, {key: own})
    assert definition == job_of({}, {key: merged}) == job_of({}, render_job(definition))
    assert key == "expect" or definition == job_of({key: default}, render_job(definition))


@pytest.mark.parametrize(
    ("key", "default", "own"),
    [
        ("retry", RETRY, 0),
        ("retry", RETRY, {"max": "0"}),
        ("retry", RETRY, None),
        ("expect", EXPECT, {}),
        ("notify", {"to": ["ops"], "after": 3}, []),
        ("calendar", {"exclude": ["free"], "move": "next"}, {"exclude": []}),
    ],
)
def test_a_job_switches_a_default_off(key: str, default: Any, own: Any) -> None:
    assert job_of({key: default}, {key: own}) == job_of({}, {key: own})


@pytest.mark.parametrize(
    ("key", "default", "own", "merged"),
    [
        ("retry", RETRY, {"base": "2h"}, {"max": 3, "base": "2h", "cap": "2h"}),
        ("retry", RETRY, {"cap": 5}, {"max": 3, "base": "5s", "cap": "5s"}),
        ("exit_codes", {"success": 24, "retry": [75]}, {"no_retry": [2]}, {"success": [24], "no_retry": [2]}),
        ("exit_codes", {"success": [24, 25], "no_retry": 2}, {"retry": 24}, {"success": [25], "retry": [24]}),
        ("exit_codes", {"retry": [75]}, {"success": [75]}, {"success": [75]}),
        ("calendar", {"exclude": ["a", "b"]}, {"include": "a"}, {"include": ["a"], "exclude": ["b"]}),
        ("misfire", {"policy": "all", "max": 5, "window": "6h"}, "skip", {"policy": "skip", "window": "6h"}),
        ("params", {"d": {"choices": ["a"]}}, {"d": {"pattern": "."}}, {"d": {"pattern": "."}}),
        ("params", {"d": {"required": True}}, {"d": {"default": "a"}}, {"d": {"default": "a"}}),
        ("params", {"d": "mon"}, {"d": {"choices": ["tue"]}}, {"d": {"choices": ["tue"]}}),
        ("params", {"d": "mon"}, {"d": {"pattern": "."}}, {"d": {"pattern": "."}}),
    ],
)
def test_a_default_gives_way_to_a_key_that_contradicts_it(key: str, default: Any, own: Any, merged: Any) -> None:
    assert job_of({key: default}, {"retry": 1, key: own}) == job_of({}, {"retry": 1, key: merged})


def test_a_standby_job_with_its_own_limit_gets_no_limit_for_each_node() -> None:
    own = {"mode": "standby", "concurrency": {"per_job": 2}}
    assert job_of({"concurrency": {"per_node": 1}}, own) == job_of({}, own)


@pytest.mark.parametrize(
    ("defaults", "own", "path"),
    [
        ({"retry": RETRY}, {"retry": {"base": "soon"}}, "retry.base"),
        ({"retry": RETRY}, {"retry": True}, "retry"),
        ({"params": {"d": {"choices": ["a"]}}}, {"params": {"d": {"default": "b"}}}, "params.d"),
        ({"params": {"d": "a"}}, {"params": {"d": {"pattern": "("}}}, "params.d.pattern"),
        ({"params": {"d": "a"}}, {"params": {"d": {"choices": 5}}}, "params.d.choices"),
        ({"params": {"d": "a"}}, {"params": {"d": ["a"]}}, "params.d"),
    ],
)
def test_a_wrong_key_of_the_job_is_refused_by_its_name(defaults: Any, own: Any, path: str) -> None:
    with pytest.raises(ConfigError) as raised:
        job_of(defaults, own)
    assert [problem.path for problem in raised.value.problems] == [f"jobs[0].{path}"]


@pytest.mark.parametrize("task", [{"class": "a:B"}, {"container": "app:1"}])
def test_a_job_that_cannot_run_as_the_user_of_the_defaults_is_refused(task: dict[str, Any]) -> None:
    with pytest.raises(ConfigError, match='user = ""'):
        job_of({"user": "nobody"}, task, {"name": "a"})
    assert job_of({"user": "nobody"}, task | {"user": ""}, {"name": "a"}) == job_of({}, task, {"name": "a"})


@pytest.mark.parametrize("task", [{"http": "http://localhost/"}, {"container": {"image": "app:1", "user": "app"}}])
def test_a_call_and_a_container_with_a_user_need_no_user_of_the_defaults(task: dict[str, Any]) -> None:
    assert job_of({"user": "nobody"}, task, {"name": "a"}) == job_of({}, task, {"name": "a"})


def test_the_tables_are_merged_in_one_of_several_files_too(tmp_path: Path) -> None:
    for name in "ab":
        job = f'[[jobs]]\nname = "{name}"\nshell = "x"\nnotify = {{remind = "1d"}}\n'
        (tmp_path / f"{name}.toml").write_text(f'[defaults]\nnotify = ["{name}"]\n{job}')
    definitions = read_document(open_file_set([str(tmp_path)]).document).definitions
    assert [each.notify.to for each in definitions] == [("a",), ("b",)]


def test_the_pauses_of_the_defaults_need_no_max_of_their_own():
    document = {"defaults": {"retry": {"base": "1s"}}, "jobs": [{"name": "a", "shell": "true", "retry": 3}]}
    retry = read_document(document).specs[0].definition.retry
    assert (retry.max, retry.base_ms) == (3, 1_000)
