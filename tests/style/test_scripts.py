"""The shell scripts and the workflows of the project are valid."""

from __future__ import annotations

import os
import re
import shutil
import subprocess
from pathlib import Path

import pytest
import yaml

from tests.style.project_tools import ROOT

pytestmark = pytest.mark.lint

WORKFLOWS = sorted((ROOT / ".github" / "workflows").glob("*.yml"))
SCRIPTS = sorted(
    path
    for path in (*(ROOT / ".ci").iterdir(), *(ROOT / "tests").rglob("*.sh"), *(ROOT / "deploy/packages").rglob("*"))
    if path.suffix == ".sh" or (path.is_file() and re.match(rb"#!.*sh\b", path.read_bytes()))
)


def lint(program: str, *files: Path) -> subprocess.CompletedProcess[str]:
    # Without shellcheck, actionlint silently leaves out the commands of a workflow.
    if missing := sorted(name for name in {program, "shellcheck"} if not shutil.which(name)):
        pytest.skip(f"needs {' and '.join(missing)}; see .ci/install-programs")
    return subprocess.run([program, *files], cwd=ROOT, capture_output=True, text=True, check=False)


def test_shellcheck_accepts_the_scripts() -> None:
    assert ROOT / ".ci" / "run" in SCRIPTS
    result = lint("shellcheck", *SCRIPTS)
    assert result.returncode == 0, result.stdout + result.stderr


def test_actionlint_accepts_the_workflows() -> None:
    result = lint("actionlint", *WORKFLOWS)
    assert result.returncode == 0, result.stdout + result.stderr


def test_actionlint_would_report_an_error_in_a_command(tmp_path: Path) -> None:
    broken = tmp_path / "broken.yml"
    broken.write_text(WORKFLOWS[0].read_text(encoding="utf-8").replace('"PATH=$PATH"', "PATH=$PATH"))
    assert "SC2086" in lint("actionlint", broken).stdout


def workflow_named(name: str):
    return yaml.safe_load((ROOT / ".github" / "workflows" / f"{name}.yml").read_text(encoding="utf-8"))


@pytest.mark.parametrize(
    ("name", "script", "options"),
    [("tests", ".ci/run", []), ("all-tests", ".ci/run", ["--all"]), ("release", ".ci/release", [])],
)
def test_a_workflow_only_calls_its_script_and_can_only_read(name: str, script: str, options: list[str]) -> None:
    workflow = workflow_named(name)
    (job,) = workflow["jobs"].values()
    assert [step["run"].split()[-1 - len(options) :] for step in job["steps"] if "run" in step] == [[script, *options]]
    assert os.access(ROOT / script, os.X_OK)
    assert job.get("permissions", workflow["permissions"]) == {"contents": "read"}


def test_all_tests_run_each_day() -> None:
    (schedule,) = workflow_named("all-tests")[True]["schedule"]  # YAML reads the key `on` as true
    assert schedule["cron"].split()[2:] == ["*", "*", "*"]


@pytest.mark.parametrize("workflow", WORKFLOWS, ids=lambda path: path.stem)
def test_no_action_needs_node_20(workflow: Path) -> None:
    # The first version whose action.yml says `using: node24`.
    first = {"actions/checkout": 5, "actions/setup-python": 6, "mamba-org/setup-micromamba": 3}
    used = [action.split("@v") for action in re.findall(r"uses: (\S+)", workflow.read_text(encoding="utf-8"))]
    assert used
    assert [name for name, version in used if int(version) < first[name]] == []
