"""Calendars, pools and channels in the files of `plan`, `apply` and `job simulate`."""

from __future__ import annotations

import json
from pathlib import Path

from click.testing import CliRunner

from peercron.cli.root import cli
from tests.cli.conftest import Shell

SHARED = """
[[calendars]]
name = "free"
days = [2027-01-16, "12-25"]

[[pools]]
name = "db"
size = 2

[[channels]]
name = "ops"
kind = "mail"
target = "root@localhost"
"""
JOBS = '[[jobs]]\nname = "noon"\nschedule = "0 12 * * *"\nshell = "x"\ncalendar = {exclude = ["free"]}\npool = "db"\n'


def test_plan_shows_and_counts_the_changes_of_resources(shell: Shell) -> None:
    applied = shell.ok("apply", "-f", "-", stdin=SHARED + JOBS).splitlines()
    assert applied[:3] == ["+ calendar free  create", "+ pool db  create", "+ channel ops  create"]
    edited = SHARED.replace("12-25", "01-01").replace("size = 2", "size = 3")
    planned = shell("plan", "-f", "-", "--detailed-exitcode", stdin=edited)
    lines = [line for line in planned.stdout.splitlines() if "note:" not in line]
    assert lines[:4] == ["~ calendar free", "    days: adds 01-01; removes 12-25", "~ pool db", "    size: 2 → 3"]
    assert planned.exit_code == 10
    assert "2 updated" in shell.ok("apply", "-f", "-", stdin=edited)
    assert shell("plan", "-f", "-", "--detailed-exitcode", stdin=shell.ok("job", "export")).exit_code == 0


def test_programs_find_the_key_job_in_each_row(shell: Shell) -> None:
    assert shell.ok("plan", "-f", "-", "-o", "name", stdin=SHARED + JOBS) == "default/noon\n"
    rows = json.loads(shell.ok("apply", "-f", "-", "-o", "json", stdin=SHARED + JOBS))
    assert [(row["job"], row.get("kind")) for row in rows] == [
        ("", "calendar"),
        ("", "pool"),
        ("", "channel"),
        ("default/noon", None),
    ]
    again = shell.ok("apply", "-f", "-", "-o", "json", stdin=shell.ok("job", "export", "-o", "json"))
    assert json.loads(again) == [{"job": "default/noon", "action": "unchanged"}]


def test_a_problem_of_a_resource_has_its_line(shell: Shell) -> None:
    result = shell("apply", "-f", "-", stdin=SHARED.replace("size = 2", "size = -2"))
    assert (result.exit_code, "standard input:8: pool db: size: must be 0" in result.stderr) == (2, True)


def test_a_file_is_simulated_with_the_resources_that_it_declares(tmp_path: Path) -> None:
    (tmp_path / "jobs.toml").write_text(SHARED + JOBS)
    (tmp_path / "days").write_text("2027-01-15\n")
    args = [
        "job",
        "simulate",
        str(tmp_path / "jobs.toml"),
        "--from",
        "2027-01-15T00:00:00Z",
        "--days",
        "2",
        "-o",
        "json",
    ]
    for more, expected in (
        ([], ["starts", "skipped"]),
        (["--calendar", f"free={tmp_path}/days"], ["skipped", "starts"]),
    ):
        result = CliRunner().invoke(cli, [*args, *more])
        assert result.exit_code == 0, result.stderr
        assert [row["what"] for row in json.loads(result.stdout)] == expected


def test_an_edit_of_an_owners_exported_calendar_has_its_effect(shell: Shell) -> None:
    shell.ok("apply", "-f", "-", stdin=f'owner = "ops"\n{SHARED}{JOBS}')
    exported = shell.ok("job", "export", "--owner", "ops")
    assert shell.ok("plan", "-f", "-", "--prune", "--detailed-exitcode", stdin=exported) == "no change\n"
    edited = exported.replace('"12-25"', '"12-25", "12-26"')
    assert "days: adds 12-26" in shell.ok("apply", "-f", "-", "--prune", stdin=edited)
    assert shell.ok("job", "export", "--owner", "ops") == edited


def test_an_owners_export_has_all_that_its_files_had(shell: Shell) -> None:
    shell.ok("apply", "-f", "-", stdin=f'owner = "ops"\n{SHARED}cluster = true\n{JOBS}')
    exported = shell.ok("job", "export", "--owner", "ops")
    assert exported == shell.ok("job", "export")
    assert shell.ok("apply", "-f", "-", "--prune", stdin=exported) == "applied: nothing to do\n"
    assert "[[channels]]" not in shell.ok("job", "export", "--owner", "ops", "--namespace", "default")
