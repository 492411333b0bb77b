"""`plan` and `apply` take several files and directories as one change, and rename jobs with `moved_from`."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from peercron.formats.jobspec import commands
from tests.cli.conftest import Shell
from tests.formats.jobspec.test_file_sets import job, write

X, Y = 'owner = "x"\n', 'owner = "y"\n'


@pytest.fixture(autouse=True)
def _in_a_folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "repository").mkdir()
    monkeypatch.chdir(tmp_path / "repository")


def jobs(shell: Shell) -> dict[str, str]:
    """Return the uid of each job by its name."""
    return {key.removeprefix("default/"): uid for key, uid in shell.node.state.job_uids.items()}


def refusal(shell: Shell, *args: str) -> str:
    """Return the message with which both `plan` and `apply` refuse."""
    before, plan, result = dict(shell.node.state.jobs), shell("plan", *args), shell("apply", *args)
    assert plan.exit_code == result.exit_code != 0
    assert (plan.stderr, shell.node.state.jobs) == (result.stderr, before)
    return result.stderr


def test_prune_keeps_the_jobs_of_the_first_file(shell: Shell) -> None:
    write("one.toml", X, job("a"))
    write("two 2.toml", X, job("b"))
    shell.ok("apply", "-f", "one.toml")
    args = ("-f", "one.toml", "-f", "two 2.toml", "--prune")
    assert "peercron apply -f one.toml -f 'two 2.toml' --prune" in shell.ok("plan", *args)
    shell.ok("apply", *args)
    assert sorted(jobs(shell)) == ["a", "b"]


@pytest.mark.parametrize("jobs_per_part", [1, 250])
def test_prune_covers_the_owners_of_all_files(
    shell: Shell, monkeypatch: pytest.MonkeyPatch, jobs_per_part: int
) -> None:
    monkeypatch.setattr(commands, "JOBS_PER_PART", jobs_per_part)
    write("x/jobs.toml", X, job("a"), job("b"), job("old"))
    write("y/jobs.toml", Y, job("c"), job("d"), job("e", 'owner = "z"\n'))
    write("empty.toml", "jobs = []\n")
    write("pyproject.toml", "[project]\n")
    assert "skipped pyproject.toml" in shell("apply", "-f", ".").stderr
    before = jobs(shell)
    write("x/jobs.toml", X, job("c"))
    write("y/jobs.toml", Y, job("a"), job("new", 'moved_from = "old"\n'))
    shell.ok("apply", "-f", ".", "--prune")
    assert jobs(shell) == {"a": before["a"], "c": before["c"], "e": before["e"], "new": before["old"]}
    assert shell.ok("plan", "-f", ".", "--prune", "--detailed-exitcode") == "no change\n"


def test_bad_input_changes_nothing_and_names_its_file(shell: Shell) -> None:
    write("jobs/a.toml", X, job("a"))
    shell.ok("apply", "-f", "jobs")
    write("good.toml", X, job("b"))
    Path("empty").mkdir()
    assert "empty: has no job file" in refusal(shell, "-f", "good.toml", "-f", "empty", "--prune")
    assert "jbos: cannot be read" in refusal(shell, "-f", "good.toml", "-f", "jbos", "--prune")
    write("jobs/c.toml", job("c"))
    assert "jobs/c.toml: owner: required with prune" in refusal(shell, "-f", ".", "--prune")
    write("jobs/c.toml", job("c", 'timeout = "soon"\n'))
    assert "jobs/c.toml:5: job c: timeout: " in refusal(shell, "-f", ".")
    result = shell("apply", "-f", ".", "-o", "json")
    assert "jobs/c.toml: jobs[0].timeout" in json.dumps(json.loads(result.output))


@pytest.mark.parametrize("prune", [(), ("--prune",)])
def test_a_refusal_suggests_moved_from_and_apply_follows_it(shell: Shell, prune: tuple[str, ...]) -> None:
    follower = '[[jobs]]\nname = "next"\nshell = "true"\nafter = ["{}"]\n'
    write("jobs.toml", X, job("old"), follower.format("old"))
    shell.ok("apply", "-f", ".")
    before = jobs(shell)
    write("jobs.toml", X, follower.format("ops/new"), job("new", 'namespace = "ops"\n'))
    assert 'moved_from = "default/old"' in refusal(shell, "-f", ".")
    write("jobs.toml", X, follower.format("ops/new"), job("new", 'namespace = "ops"\nmoved_from = "default/old"\n'))
    plan = shell.json("plan", "-f", ".", *prune)
    assert [(each["action"], each.get("moved_from")) for each in plan] == [("update", None), ("update", "default/old")]
    assert "~ ops/new  moved from old\n" in shell.ok("apply", "-f", ".", *prune)
    assert jobs(shell) == {"next": before["next"], "ops/new": before["old"]}
    assert shell.ok("apply", "-f", ".", *prune) == "applied: nothing to do\n"


@pytest.mark.parametrize("prune", [(), ("--prune",)])
def test_the_old_file_does_not_double_a_moved_job(shell: Shell, prune: tuple[str, ...]) -> None:
    write("jobs.toml", X, job("old"))
    shell.ok("apply", "-f", ".")
    uid = jobs(shell)["old"]
    shell.ok("job", "move", "old", "new")
    assert "jobs.toml:3: job old: name: this job was moved to new" in refusal(shell, "-f", ".", *prune)
    write("jobs.toml", X, job("old").replace('"true"', '"date"'))
    assert "in none of these files: new;" in refusal(shell, "-f", ".")
    write("jobs.toml", X, job("old"), job("new"))
    assert "note" not in shell.ok("plan", "-f", ".", *prune)
    write("jobs.toml", X, job("old", 'moved_from = "new"\n'))
    shell.ok("apply", "-f", ".", *prune)
    assert jobs(shell) == {"old": uid}


def test_a_swap_is_refused_with_its_lines(shell: Shell) -> None:
    write("a.toml", job("a", 'moved_from = "b"\n'))
    write("b.toml", job("b", 'moved_from = ["z", "a"]\n'))
    message = refusal(shell, "-f", ".")
    assert "a.toml:5: job a: moved_from: default/b is still a job" in message
    assert "b.toml:5: job b: moved_from: default/a is still a job" in message


@pytest.mark.parametrize(
    ("keys", "message"),
    [
        ('after = ["nobody"]', "after: job default/b is set to run after job default/nobody, which does not exist"),
        ('after = ["b"]', "after: these jobs wait for each other"),
        ('calendar = {exclude = ["free"]}\nevery = "1h"', "calendar: there is no calendar free"),
        ('moved_from = "old"', "moved_from: job default/old cannot be moved: job default/next names it"),
        ('moved_from = ["next", "other"]', "moved_from: both default/other and default/next exist"),
    ],
)
def test_a_refusal_by_the_cluster_names_its_file_and_line(shell: Shell, keys: str, message: str) -> None:
    write("before.toml", job("old"), job("other"), '[[jobs]]\nname = "next"\nshell = "true"\nafter = ["old"]\n')
    shell.ok("apply", "-f", "before.toml")
    write("jobs/a.toml", job("a"))
    write("jobs/b.toml", f'[[jobs]]\nname = "b"\nshell = "true"\n{keys}\n')
    for path in ("jobs", "jobs/b.toml"):
        assert f"jobs/b.toml:4: job b: {message}" in refusal(shell, "-f", path, "--keep")
    assert json.loads(shell("apply", "-f", "jobs", "--keep", "-o", "json").output)["errors"] == []


def test_check_finds_a_cycle_across_files(shell: Shell) -> None:
    write("a.toml", '[[jobs]]\nname = "a"\nshell = "true"\nafter = ["b", "elsewhere"]\n')
    shell.ok("job", "check", ".")
    write("b.toml", '[[jobs]]\nname = "b"\nshell = "true"\nafter = ["a"]\n')
    result = shell("job", "check", ".")
    assert (result.exit_code, "a.toml:4: job a: after: these jobs wait for each other" in result.stderr) == (2, True)
