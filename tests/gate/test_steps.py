"""The steps in .ci/steps.sh, on a sample project. These tests install nothing."""

import os
import shutil
import subprocess
import sys

import pytest

from tests.gate.sample_project import CONFIGURATION, write_project
from tests.style.docs_pages import code_blocks
from tests.style.project_tools import ROOT

pytestmark = pytest.mark.processes

FAILS = """
from pathlib import Path

@pytest.mark.parametrize("n", range({tests}))
def test_it(n):
    with Path(f"calls-{{n}}").open("a") as calls:
        calls.write("x")
        assert calls.tell() > {times}
"""


def script(folder, commands, files):
    """Run the commands as the script `run` of a sample project."""
    head = "set -euo pipefail\nsource .ci/steps.sh\nunset PYTHONPYCACHEPREFIX\n"
    classifiers = '[project]\nclassifiers = [\n  "Programming Language :: Python :: 3.11",\n]\n'
    own = {".ci/run": head + commands, "pyproject.toml": classifiers + CONFIGURATION}
    project = write_project(folder / "project", own | files)
    shutil.copy(ROOT / ".ci/steps.sh", project / ".ci")
    shutil.copy(ROOT / "README.md", project)
    (folder / "tmp").mkdir()
    environment = os.environ | {"TMPDIR": str(folder / "tmp"), "PYTHON": sys.executable}
    done = subprocess.run(
        ["bash", ".ci/run"], cwd=project, env=environment, capture_output=True, text=True, check=False
    )
    assert list((folder / "tmp").iterdir()) == [], "the script must delete its files"
    return done


@pytest.mark.parametrize(
    ("tests", "times", "calls", "status", "told"),
    [
        (1, 0, 1, 0, "1 passed, 0 failed"),
        (1, 1, 2, 0, "repeated; mend them:\n  nodes: tests/test_a.py::test_it[0]\n    test_a.py:"),
        (1, 2, 2, 1, "0 passed, 1 failed"),
        (11, 1, 1, 1, "0 passed, 11 failed"),
    ],
)
def test_a_few_failed_tests_are_repeated_once(tmp_path, tests, times, calls, status, told):
    commands = 'step nodes pytest_with_one_repeat "$PYTHON"\nfinish "$PYTHON"'
    done = script(tmp_path, commands, {"tests/test_a.py": FAILS.format(tests=tests, times=times)})
    assert (done.returncode, (tmp_path / "project/calls-0").read_text()) == (status, "x" * calls), done.stdout
    assert told in done.stdout


ALONE = """
def test_beside_others(worker_id):
    assert worker_id != "master"

@pytest.mark.alone
def test_alone(worker_id):
    assert (worker_id == "master") == {passes}
"""


@pytest.mark.parametrize(
    ("passes", "status", "told"), [(True, 0, "2 passed, 0 failed"), (False, 1, "1 passed, 1 failed")]
)
def test_a_test_that_needs_the_processors_runs_without_others(tmp_path, passes, status, told):
    commands = 'step nodes pytest_with_one_repeat "$PYTHON" -n 1\nfinish "$PYTHON"'
    done = script(tmp_path, commands, {"tests/test_a.py": ALONE.format(passes=passes)})
    assert (done.returncode, told in done.stdout, "mend them" in done.stdout) == (status, True, False), done.stdout


def test_a_step_that_fails_outside_of_a_test_fails_the_script_after_the_other_steps(tmp_path):
    done = script(tmp_path, 'step first false\nstep second true\nfinish "$PYTHON"', {})
    assert done.returncode == 1
    assert "=== second: exit code 0" in done.stdout
    assert "these steps failed: first\n" in done.stdout


def test_the_test_command_is_that_of_the_readme(tmp_path):
    told = script(tmp_path, 'echo "$readme_command"', {}).stdout
    assert f"# run the tests\n{told}" in [block.text for block in code_blocks("README.md", "sh")]
