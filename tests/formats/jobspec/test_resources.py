"""Calendars, pools, channels and the status of a job are read as they are rendered."""

from __future__ import annotations

import tomllib
from pathlib import Path
from typing import Any

import pytest

from peercron.core.limits import POOLS_MAX, REASON_LENGTH_MAX
from peercron.core.model.alerts import ChannelKind
from peercron.core.model.job_statuses import JobStatus, Pause
from peercron.core.model.namespaces import Namespace
from peercron.core.model.resources import DeclaredCalendar, DeclaredChannel, DeclaredPool
from peercron.core.model.task_kinds import Reference, SecretSource
from peercron.core.model.tokens import Scope
from peercron.errors import ConfigError
from peercron.formats.jobspec.commands import apply_command, parts_of
from peercron.formats.jobspec.file_sets import open_file_set
from peercron.formats.jobspec.jobs_toml import to_toml
from peercron.formats.jobspec.parse import read_document, read_job
from peercron.formats.jobspec.resources import by_section, render_resource
from peercron.formats.jobspec.statuses import render_status

RESOURCES = (
    DeclaredCalendar("a", ("sat", "2026-12-24..2027-01-01")),
    DeclaredPool("a", 0),
    DeclaredChannel(
        "a", ChannelKind.MAIL, "root@localhost", digest="07:00", quiet="22:00-07:00", timezone="UTC", cluster=False
    ),
    DeclaredChannel("b", ChannelKind.NTFY, "https://example.org/a", token=Reference(SecretSource.ENV, "TOKEN")),
    DeclaredChannel("c", ChannelKind.COMMAND, "cat"),
)
AT = {"name": "a", "at": "2027-01-01T00:00:00Z", "shell": "true"}


def test_rendered_resources_are_read_back_unchanged() -> None:
    document = {key: list(map(render_resource, entries)) for key, entries in by_section(RESOURCES).items()}
    assert read_document(tomllib.loads(to_toml(document))).resources == RESOURCES


def test_a_resource_may_be_a_table_with_its_name() -> None:
    document = read_document({"pools": {"name": {"size": "2"}}, "calendars": {"c": {"days": "sat, sun"}}})
    assert document.resources == (DeclaredCalendar("c", ("sat", "sun")), DeclaredPool("name", 2))


def channel(kind: str, **keys: Any) -> dict[str, Any]:
    return {"channels": {"a": {"kind": kind} | keys}}


@pytest.mark.parametrize(
    ("document", "expected"),
    [
        ({"pools": 2}, "pools: must be a list of tables, each starting with [[pools]]"),
        ({"pools": [2]}, "pools[0]: must be a table"),
        ({"pools": [{}] * (POOLS_MAX + 1)}, f"pools: must be at most {POOLS_MAX}; got {POOLS_MAX + 1}"),
        ({"pools": [{"name": "a", "size": 1}] * 2}, "pools[1].name: must be unique"),
        ({"pools": [{"name": "a", "size": 1, "sise": 1}]}, "pools[0].sise: unknown key; did you mean size?"),
        ({"calendars": [{"name": "a", "days": ["2027-02-30"]}]}, "calendars[0].days: '2027-02-30' must be a date"),
        (channel("slak", file="/a"), "channels.a.kind: must be one of mail, slack"),
        (channel("slack", target="https://example.org/"), "channels.a.target: must be empty with slack"),
        (channel("slack"), "channels.a.target: a channel needs"),
        (channel("slack", file="secret"), "channels.a.file: must be an absolute path"),
        (channel("pagerduty"), "channels.a.file: required"),
        (channel("mail"), "channels.a.target: required"),
        (channel("mail", target="a at b"), "channels.a.target: 'a at b' is not an address"),
        (channel("mail", target="root@localhost", token={"env": "A"}), "channels.a.token: is only for ntfy"),
        (channel("mail", target="root@localhost", timezone="Berlin"), "channels.a.timezone: there is no time zone"),
        (channel("webhook", target="example.org"), "channels.a.target: must be a URL"),
        (channel("webhook", target="https://a:b@c/"), "channels.a.target: must not have a password"),
        (
            {"jobs": [AT | {"pause": {"until": "2027-01-01T00:00:00"}}]},
            "jobs[0].pause.until: 2027-01-01T00:00:00 has no",
        ),
        ({"jobs": [AT | {"pause": {"why": "x" * (REASON_LENGTH_MAX + 1)}}]}, "jobs[0].pause.why: must have at most"),
    ],
)
def test_a_problem_names_its_key(document: dict[str, Any], expected: str) -> None:
    with pytest.raises(ConfigError) as caught:
        read_document(document)
    assert [str(problem)[: len(expected)] for problem in caught.value.problems] == [expected]


@pytest.mark.parametrize("entry", ['[[pools]]\nname = "db"\nsize = 1', '[calendars.db]\ndays = "sat"', "[channels.db]"])
def test_a_name_in_two_files_is_an_error_that_names_both(tmp_path: Path, entry: str) -> None:
    for name in ("one.toml", "two.toml"):
        (tmp_path / name).write_text(entry)
    with pytest.raises(ConfigError, match=r"two\.toml.*must be unique; .*one\.toml.* has db too"):
        open_file_set([str(tmp_path)])


@pytest.mark.parametrize(
    "status",
    [
        JobStatus(Pause(59_999, "new disks")),
        JobStatus(Pause(by_application=True)),
        JobStatus(is_done=True),
        JobStatus(is_paused_by_hand=True),
    ],
)
def test_a_rendered_status_is_read_back_unchanged(status: JobStatus) -> None:
    assert read_job(AT | {"paused": True} | render_status(status)).status == status


def test_a_status_counts_only_beside_the_keys_that_it_describes() -> None:
    table = {"name": "a", "every": "1h", "shell": "true", "paused": False, "pause": {"why": "x"}, "done": True}
    assert read_job(table).status is None


def test_the_parts_of_a_file_have_all_its_resources_and_statuses() -> None:
    calendars = [{"name": f"c{n}", "days": ["2026-12-24..2027-01-01"] * 1_000} for n in range(5)]
    jobs = [AT | {"name": f"j{n}", "done": True} for n in range(300)]
    command = apply_command(read_document({"calendars": calendars, "jobs": jobs}), prune=False)
    parts = list(parts_of(command))
    assert max(len(part.resources) for part in parts) == 2
    assert tuple(each for part in parts for each in part.resources) == command.resources
    assert tuple(each for part in parts for each in part.statuses) == command.statuses


def test_a_namespace_is_read_as_it_is_rendered() -> None:
    row = Namespace("shop", ("web",), channels=("chat",), allow=(("/org/Shop Devs", (Scope.JOBS, Scope.DATA)),))
    assert read_document(tomllib.loads(to_toml({"namespaces": [render_resource(row)]}))).resources == (row,)


@pytest.mark.parametrize("allow", [{"devs": "jobs"}, {"devs": ["admin"]}, {"devs": []}, {"a,b": ["read"]}, ["devs"]])
def test_a_wrong_allow_is_named(allow: Any) -> None:
    with pytest.raises(ConfigError, match=r"namespaces\[0\]\.allow"):
        read_document({"namespaces": [{"name": "shop", "allow": allow}]})
