"""The commands `peercron job explain` and `peercron job simulate`."""

from __future__ import annotations

import json
from pathlib import Path

import pytest
from click.testing import CliRunner

from peercron.cli.root import cli
from tests.cli.conftest import Shell

JOBS = """
[[jobs]]
name = "nightly"
schedule = "0 2 * * *"
shell = "true"
mode = "standby"
nodes = ["fra", "ams"]

[[jobs]]
name = "mail"
after = ["nightly"]
shell = "true"
nodes = ["ams"]
"""
FROM = ("--from", "2026-12-01T00:00:00Z")


@pytest.fixture
def file(tmp_path: Path) -> str:
    path = tmp_path / "jobs.toml"
    path.write_text(JOBS)
    return str(path)


def simulated(*args: str) -> list[tuple[str, str, str]]:
    result = CliRunner().invoke(cli, ["job", "simulate", *args, *FROM, "-o", "json"])
    assert result.exit_code == 0, result.output
    return [(row["at"], row["job"], row["node"]) for row in json.loads(result.stdout)]


def test_simulating_a_file_needs_no_cluster(file: str) -> None:
    assert simulated(file, "--days", "1") == [
        ("2026-12-01T02:00:00.000Z", "default/nightly", "fra"),
        ("2026-12-01T02:00:01.000Z", "default/mail", "ams"),
    ]
    assert [node for _, job, node in simulated(file, "--without", "fra") if job == "default/nightly"] == ["ams", "ams"]


def test_the_table_ends_with_the_number_of_starts_of_each_node(file: str) -> None:
    output = CliRunner().invoke(cli, ["job", "simulate", file, *FROM, "--days", "1"]).stdout
    assert "2026-12-01T02:00:00.000Z  nightly  starts  fra" in output
    assert output.endswith("starts: ams 1, fra 1\n")


def test_in_mode_contend_each_slot_starts_once(tmp_path: Path) -> None:
    path = tmp_path / "sim.toml"
    path.write_text('[[jobs]]\nname = "c"\nevery = "10s"\nmode = "contend"\nlosers = "skip"\nshell = "true"\n')
    output = CliRunner().invoke(cli, ["job", "simulate", str(path), *FROM, "--days", "0.0005"]).stdout
    assert (output.count("  c  "), "still running" in output) == (4, False), output
    assert output.endswith("starts: a 4\n")


def test_unknown_nodes_and_invalid_files_are_reported(file: str) -> None:
    result = CliRunner().invoke(cli, ["job", "simulate", file, "--without", "n9"])
    assert (result.exit_code, "no node n9, only a, b, c, fra, ams; name the nodes" in result.stderr) == (2, True)
    assert CliRunner().invoke(cli, ["job", "simulate"]).exit_code == 2
    Path(file).write_text(JOBS.replace('after = ["nightly"]', 'after = ["mail"]'))
    result = CliRunner().invoke(cli, ["job", "simulate", file])
    assert "these jobs wait for each other: default/mail after default/mail" in result.stderr


def test_an_invalid_start_is_reported(file: str) -> None:
    result = CliRunner().invoke(cli, ["job", "simulate", file, "--from", "yesterday"])
    assert (result.exit_code, "'--from': 'yesterday' is not a" in result.stderr) == (2, True), result.output


def test_a_file_is_simulated_with_its_calendars(tmp_path: Path) -> None:
    jobs, days = tmp_path / "jobs.toml", tmp_path / "days"
    jobs.write_text('[[jobs]]\nname = "noon"\nschedule = "0 12 * * *"\nshell = "x"\ncalendar = {exclude = ["free"]}\n')
    days.write_text("2027-01-16  # a holiday\n")
    args = ["job", "simulate", str(jobs), "--from", "2027-01-15T00:00:00Z", "--days", "3"]
    result = CliRunner().invoke(cli, [*args, "--calendar", f"free={days}", "-o", "json"])
    assert [(row["at"][:10], row["what"]) for row in json.loads(result.stdout)] == [
        ("2027-01-15", "starts"), ("2027-01-16", "skipped"), ("2027-01-17", "starts"),
    ]  # fmt: skip
    missing = CliRunner().invoke(cli, args)
    assert (missing.exit_code, "there is no calendar free" in missing.stderr) == (2, True)
    assert "--calendar NAME=FILE" in missing.stderr
    for given, problem in (("free", "NAME=FILE"), ("free=/nowhere", "No such file"), (f"free={jobs}", "must be a d")):
        wrong = CliRunner().invoke(cli, [*args, "--calendar", given])
        assert (wrong.exit_code, problem in wrong.stderr) == (2, True), wrong.stderr


def test_simulating_the_cluster_does_not_change_it(shell: Shell) -> None:
    shell.ok("job", "add", "hello", "--every", "1h", "--shell", "true")
    index = shell.node.state.index
    rows = json.loads(
        shell.ok("job", "simulate", "--cluster", "--from", "2027-01-15T08:00:00Z", "--days", "0.1", "-o", "json")
    )
    assert [(row["at"], row["node"]) for row in rows] == [
        (f"2027-01-15T{hour:02}:00:00.000Z", "n1") for hour in (9, 10)
    ]
    assert shell.node.state.index == index


@pytest.mark.parametrize("option", [("--node", "x"), ("--calendar", "free=/days")])
def test_nodes_and_calendars_need_a_file(option: tuple[str, str]) -> None:
    result = CliRunner().invoke(cli, ["job", "simulate", "--cluster", *option])
    assert (result.exit_code, "need a FILE" in result.stderr) == (2, True)


def test_explain_names_each_node_once(shell: Shell) -> None:
    shell.ok("job", "add", "hello", "--every", "1h", "--shell", "true", "--node", "elsewhere")
    output = shell.ok("job", "explain", "hello")
    assert "no node can run the job now: n1: the job's `nodes` do not include the node" in output
    assert output.count("do not include the node") == 1
    assert shell.json("job", "explain", "hello")["nodes"] == [
        {"node": "n1", "may_run": False, "why": "the job's `nodes` do not include the node"}
    ]
    assert shell("job", "explain", "nobody").exit_code == 3
