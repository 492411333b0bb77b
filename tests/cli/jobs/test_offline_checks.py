"""`job check` and `job schema` need no cluster."""

from __future__ import annotations

import json

import pytest
import yaml
from click.testing import CliRunner

from peercron.cli.root import cli

JOB = '[[jobs]]\nname = "{}"\nshell = "true"\n'


@pytest.fixture
def run(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr("socket.socket.connect", lambda *_: pytest.fail("the command has opened a connection"))
    (tmp_path / "jobs").mkdir()
    for name in "ab":
        (tmp_path / "jobs" / f"{name}.toml").write_text(JOB.format(name))
    return lambda *words: CliRunner().invoke(cli, ["job", *words])


def test_valid_files_are_counted(run):
    done = run("check", "jobs")
    assert (done.exit_code, done.output) == (0, "valid: 2 jobs in 2 files\n")


def test_programs_get_the_jobs_and_files_that_were_checked(run):
    checked = {"jobs": ["default/a", "default/b"], "files": ["jobs/a.toml", "jobs/b.toml"]}
    assert json.loads(run("check", "jobs", "-o", "json").stdout) == checked
    assert yaml.safe_load(run("check", "jobs", "-o", "yaml").stdout) == checked
    assert run("check", "jobs", "-o", "name").stdout == "a\nb\n"


@pytest.mark.parametrize("paths", [["jobs"], ["jobs/b.toml"], ["jobs/a.toml", "jobs/b.toml"]])
@pytest.mark.parametrize(("line", "word"), [('every = "often"', "every"), ('timout = "1m"', "timeout")])
def test_a_problem_has_its_file_and_line(run, tmp_path, paths, line, word):
    (tmp_path / "jobs" / "b.toml").write_text(f"{JOB.format('b')}{line}\n")
    done = run("check", *paths)
    assert done.exit_code == 2
    assert "jobs/b.toml:4" in done.stderr
    assert word in done.stderr


def test_a_missing_script_and_a_name_in_two_files_are_problems(run, tmp_path):
    (tmp_path / "jobs" / "b.toml").write_text('[[jobs]]\nname = "b"\nscript_file = "gone.sh"\n')
    assert "gone.sh" in run("check", "jobs").stderr
    (tmp_path / "jobs" / "b.toml").write_text(JOB.format("a"))
    done = run("check", "jobs")
    assert (done.exit_code, "jobs/a.toml" in done.stderr, "jobs/b.toml" in done.stderr) == (2, True, True)


def test_the_schema_is_json_with_the_keys_of_a_job(run):
    assert "kill_grace" in json.loads(run("schema").stdout)["properties"]["jobs"]["items"]["properties"]


@pytest.mark.parametrize("schedule", ["0 18 24 12 * 2027", "2027-12-24 18:00", "5 */30 * * *"])
def test_a_hint_with_an_instant_can_be_pasted(run, tmp_path, schedule):
    job = JOB.format("b") + 'timezone = "Europe/Berlin"\n'
    (tmp_path / "b.toml").write_text(f'{job}schedule = "{schedule}"\n')
    hint = run("check", "b.toml").stderr.partition("; write ")[2].partition(" instead of")[0]
    assert hint.endswith(":00+01:00")
    (tmp_path / "b.toml").write_text(job + hint.replace(" and ", "\n"))
    assert run("check", "b.toml").exit_code == 0


@pytest.mark.parametrize("path", ["jobs", "jobs/b.toml"])
@pytest.mark.parametrize(
    "text",
    [
        "\n[defaults]\nretry = {maxx = 3}",
        "\n[defaults]\nretry.maxx = 3",
        "\n[defaults.retry]\nmaxx = 3",
        "\n\ndefaults = {retry = {maxx = 3}}",
        "\n\ndefaults.retry.maxx = 3",
    ],
)
def test_a_wrong_key_in_a_table_of_defaults_has_its_file_and_line(run, tmp_path, path, text):
    (tmp_path / "jobs" / "b.toml").write_text(f"{text}\n{JOB.format('b')}")
    assert "jobs/b.toml:3: defaults.retry.maxx: unknown key" in run("check", path).stderr
