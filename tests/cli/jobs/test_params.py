"""Params on the command line: refusals, warnings, `job show`, `export`, `plan` and the completion."""

from __future__ import annotations

from pathlib import Path

import pytest
from click.testing import CliRunner

from peercron.cli.root import cli
from tests.cli.conftest import Shell
from tests.core.builders import all_runs

JOBS = r"""
[[jobs]]
name = "plain"
shell = "true"
params = {day = "mon"}

[[jobs]]
name = "report"
shell = "true"

[jobs.params]
day = {default = "mon", choices = ["mon", "tue", "thu", "$(date)"], description = "Day of\nthe report"}
ticket = {required = true, pattern = 'OPS-\d+'}
"my_note" = {}
"""


@pytest.fixture
def file(shell: Shell, tmp_path: Path) -> Path:
    (path := tmp_path / "jobs.toml").write_text(JOBS)
    shell.ok("apply", "-f", str(path))
    return path


def test_a_wrong_param_starts_no_run(shell: Shell, file: Path) -> None:
    result = shell("job", "run", "report", "--param", "dya=tue", "--param", "ticket=OPS-1")
    assert (result.exit_code, "did you mean day?" in result.stderr, "warning" in result.stderr) == (2, True, False)
    assert not all_runs(shell.node.state)
    run = shell.json("job", "run", "report", "--param", "ticket=OPS-1")
    assert run["params"] == {"day": "mon", "ticket": "OPS-1"}


def test_a_job_with_only_defaults_refuses_other_params(shell: Shell, file: Path) -> None:
    result = shell("job", "run", "plain", "--param", "dya=tue")
    assert (result.exit_code, len(all_runs(shell.node.state))) == (2, 0)
    assert "params.dya: unknown param; the job has day; did you mean day?" in result.stderr
    assert not shell("job", "run", "plain", "--param", "DAY=tue").stderr
    shell.ok("job", "add", "open", "--shell", "true")
    assert not shell("job", "run", "open", "--param", "any=1").stderr


def test_show_describes_each_param(shell: Shell, file: Path) -> None:
    shown = " ".join(shell.ok("job", "show", "report").split())
    assert (
        r"one of mon, tue, thu, $(date); default mon param ticket required; matches OPS-\d+ param my_note any" in shown
    )


def test_an_export_changes_nothing_and_a_plan_sees_a_changed_declaration(shell: Shell, file: Path) -> None:
    for form in ((), ("-o", "json")):
        (exported := file.with_name("all.json" if form else "all.toml")).write_text(shell.ok("job", "export", *form))
        assert {each["action"] for each in shell.json("plan", "-f", str(exported))} <= {"unchanged"}
    file.write_text(JOBS.replace('"thu", ', ""))
    assert "params" in shell.ok("plan", "-f", str(file))


@pytest.mark.parametrize(
    ("line", "offered"),
    [
        ("report --param ", ["day=", "ticket=", "my_note="]),
        ("plain --param d", ["day="]),
        ("report --param day = mon --param ", ["ticket=", "my_note="]),
        ("report --param day =", ["mon", "tue", "thu"]),
        ("report --param ticket = OPS-1 --param day = t", ["tue", "thu"]),
        ("report --param day = mon ", []),
        ("report --param day=t", ["day=tue", "day=thu"]),
        ("missing --param ", []),
        ("--param ", []),
    ],
)
def test_the_shell_completes_names_and_choices(shell: Shell, file: Path, line: str, offered: list[str]) -> None:
    words = f"peercron job run {line}".split(" ")
    env = {"_PEERCRON_COMPLETE": "bash_complete", "COMP_WORDS": "\n".join(words), "COMP_CWORD": str(len(words) - 1)}
    result = CliRunner().invoke(cli, prog_name="peercron", env=env | {"PEERCRON_ADDR": shell.url})
    assert [each.removeprefix("plain,") for each in result.output.split()] == offered


def test_a_plan_names_only_the_changed_keys_of_a_table(shell: Shell, file: Path) -> None:
    file.write_text(JOBS.replace('"thu", ', "").replace('{day = "mon"}', '{day = "mon", size = ""}'))
    assert [line.strip() for line in shell.ok("plan", "-f", str(file)).splitlines() if "→" in line] == [
        'params.size: – → ""',
        'params.day.choices: ["mon", "tue", "thu", "$(date)"] → ["mon", "tue", "$(date)"]',
    ]
