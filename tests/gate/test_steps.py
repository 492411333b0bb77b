"""The steps in .ci/steps.sh, on a sample project. These tests install nothing."""

import os
import re
import shutil
import subprocess
import sys

import pytest

from tests.gate.cost_file import read_costs
from tests.gate.processor_time import used_s
from tests.gate.sample_project import CONFIGURATION, write_project
from tests.style.docs_pages import code_blocks
from tests.style.project_tools import ROOT

pytestmark = pytest.mark.processes

FAILS = """
import os
from pathlib import Path

@pytest.mark.parametrize("n", range({tests}))
def test_it(n):
    with Path(os.environ["CALLS"], f"calls-{{n}}").open("a") as calls:
        calls.write("x")
        assert calls.tell() > {times}
"""


GATE = """
steps=(lint nodes last) reporter=$PYTHON
install() { once venv echo installing; }
step_lint() { [[ ! -e untidy ]]; }
step_nodes() { tier_with_one_repeat "$PYTHON" default; }
step_last() { true; }
run_steps "$@"
"""


def script(folder, commands, files, **variables):
    """Run the commands as the script `run` of a sample project."""
    classifiers = '[project]\nclassifiers = [\n  "Programming Language :: Python :: 3.11",\n]\n'
    shutil.copytree(ROOT / ".ci", folder / "project/.ci")
    own = {
        ".ci/run": f"set -euo pipefail\nsource .ci/steps.sh\n{commands}",
        "pyproject.toml": classifiers + CONFIGURATION,
    }
    project = write_project(folder / "project", own | files)
    shutil.copy(ROOT / "README.md", project)
    subprocess.run(["git", "init", "-q"], cwd=project, check=True)
    (folder / "tmp").mkdir()
    return again(folder, **variables)


def again(folder, *arguments, **variables):
    own = {"TMPDIR": str(folder / "tmp"), "PYTHON": sys.executable, "CALLS": str(folder), "CI": ""}
    command, environment = ["bash", ".ci/run", *arguments], os.environ | own | variables
    return subprocess.run(command, cwd=folder / "project", env=environment, capture_output=True, text=True, check=False)


def steps_of(done):
    return re.findall(r"^=== (\w+): exit code \d+ after \d+ s, \d+ s of processor time$", done.stdout, re.MULTILINE)[1:]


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
    done = script(tmp_path, GATE, {"tests/test_a.py": FAILS.format(tests=tests, times=times)})
    assert (done.returncode, (tmp_path / "calls-0").read_text()) == (status, "x" * calls), done.stdout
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
    commands = GATE.replace("default", "default -n 1")
    done = script(tmp_path, commands, {"tests/test_a.py": ALONE.format(passes=passes)})
    assert (done.returncode, told in done.stdout, "mend them" in done.stdout) == (status, True, False), done.stdout


def chosen_tests(*tests):
    return f"CHOSEN = FOR_CORE = {tests}\nif __name__ == '__main__': print(*CHOSEN, sep='\\n')"


@pytest.mark.parametrize("chosen", [["tests/a"], ["tests/a/test_a.py::test_it", "tests/b/test_b.py::test_alone"]])
def test_a_step_can_run_a_part_of_its_tier_and_the_next_one_runs_all(tmp_path, chosen):
    both = "def test_it(): pass\n@pytest.mark.alone\ndef test_alone(): pass"
    commands = GATE.replace("{ tier_", "{ chosen_").replace("{ true;", '{ run_tier "$PYTHON" default;')
    choice = {"tests/gate/chosen_tests.py": chosen_tests(*chosen)}
    told = script(tmp_path, commands, {"tests/a/test_a.py": both, "tests/b/test_b.py": both} | choice).stdout
    assert ("nodes: 2 passed, 0 failed" in told, "last: 4 passed, 0 failed" in told) == (True, True), told


def test_a_chosen_test_that_is_gone_fails_the_step(tmp_path):
    choice = {"tests/gate/chosen_tests.py": chosen_tests("tests/test_a.py::test_gone")}
    done = script(tmp_path, GATE.replace("{ tier_", "{ chosen_"), {"tests/test_a.py": "def test_a(): pass"} | choice)
    assert (done.returncode, "these steps failed: nodes" in done.stdout) == (1, True), done.stdout


@pytest.mark.parametrize(("setting", "status"), [("whole=(lint last) whole_scope=part", 0), ("whole=(lint last)", 1)])
def test_a_run_that_leaves_out_a_test_records_no_costs_and_passes_only_as_a_part(tmp_path, setting, status):
    files = {"tests/test_a.py": "def test_a(): pass", "tests/gate/costs.txt": "1 1 quick tests/old"}
    done = script(tmp_path, setting + GATE, files)
    assert (done.returncode, steps_of(done)) == (status, ["lint", "last"]), done.stdout
    assert [cost.tests for cost in read_costs(tmp_path / "project")] == ["tests/old"]


def test_a_run_of_all_tests_records_their_costs_in_the_repository(tmp_path):
    tests = "@pytest.mark.default\ndef test_a(): pass\n@pytest.mark.root\ndef test_b(): pass"
    done = script(tmp_path, GATE.replace("{ true;", '{ run_tier "$PYTHON" root -n 2;'), {"tests/test_a.py": tests})
    rows = [cost[1:] for cost in read_costs(tmp_path / "project")]
    overhead = [(0, "overhead", step) for step in ("install", "last", "lint", "nodes")]
    assert rows == [*overhead, (1, "quick", "tests"), (1, "root", "tests/test_a.py")], done.stdout
    assert re.search(r"^  \.ci/run takes \d+ s of 1200 s", done.stdout, re.MULTILINE)


@pytest.mark.parametrize(
    ("markers", "status", "told"),
    [("slow", 1, "0 passed, 1 failed"), ("slow and not pure", 0, "0 passed, 0 failed")],
)
def test_a_step_runs_the_slow_tests_with_its_markers(tmp_path, markers, status, told):
    tests = {"tests/core/test_a.py": "def test_quick(): pass\ndef test_slow(): assert False"}
    costs = {"tests/gate/costs.txt": "9 1 slow tests/core/test_a.py::test_slow"}
    commands = f'open_environment fresh\nstep slow run_slow "$PYTHON" "{markers}"\nfinish "$PYTHON" part'
    done = script(tmp_path, commands, tests | costs)
    assert (done.returncode, f"slow: exit code {status}" in done.stdout, told in done.stdout) == (status, True, True)


@pytest.mark.parametrize(("recorders", "is_given"), [("a b", True), ("a b c", False), ("", False)])
def test_the_replay_gets_the_recordings_only_if_they_are_whole(tmp_path, recorders, is_given):
    commands = f"""recorders=({recorders}) && open_environment fresh
        for name in a b; do step $name recording sh -c 'touch "$PEERCRON_TEST_RECORDINGS/steps.msgpack"'; done
        replaying sh -c 'test -z "$PEERCRON_TEST_RECORDINGS" || find "$PEERCRON_TEST_RECORDINGS"'"""
    done = script(tmp_path, commands, {})
    assert (done.returncode, done.stdout.count("steps.msgpack")) == (0, 2 * is_given), done.stderr


def test_a_step_that_fails_outside_of_a_test_fails_the_script_after_the_other_steps(tmp_path):
    done = script(tmp_path, 'open_environment fresh\nstep first false\nstep second true\nfinish "$PYTHON" run', {})
    assert done.returncode == 1
    assert "=== second: exit code 0" in done.stdout
    assert "these steps failed: first\n" in done.stdout


def test_the_test_command_is_that_of_the_readme(tmp_path):
    told = script(tmp_path, 'echo "$readme_command"', {}).stdout
    assert f"# run the tests\n{told}" in [block.text for block in code_blocks("README.md", "sh")]


def test_only_what_has_failed_runs_again_in_the_kept_environment(tmp_path):
    tests = {"tests/test_a.py": FAILS.format(tests=1, times=0), "tests/test_b.py": "def test_b(): assert False"}
    done = script(tmp_path, GATE, tests | {"untidy": ""})
    assert (done.returncode, steps_of(done), "installing" in done.stdout) == (1, ["lint"], True)
    (tmp_path / "project/untidy").unlink()
    done = again(tmp_path, "--failed")
    assert (done.returncode, steps_of(done), "installing" in done.stdout) == (1, ["lint", "nodes", "last"], False)
    (tmp_path / "project/tests/test_b.py").write_text("def test_b(): pass")
    done = again(tmp_path, "--failed")
    assert (done.returncode, steps_of(done), (tmp_path / "calls-0").read_text()) == (0, ["nodes"], "x")
    assert "1 passed, 0 failed" in done.stdout
    assert "nothing has run" in again(tmp_path, "--failed").stdout


@pytest.mark.parametrize("broken", ["def test_old(): assert False", "raise ImportError"])
def test_the_whole_step_runs_again_if_its_failed_tests_are_unknown(tmp_path, broken):
    assert script(tmp_path, GATE, {"tests/test_a.py": "def test_a(): pass", "tests/test_b.py": broken}).returncode == 1
    (tmp_path / "project/tests/test_b.py").write_text("def test_new(): pass")
    done = again(tmp_path, "--failed")
    assert (done.returncode, "2 passed, 0 failed" in done.stdout) == (0, True), done.stdout


def test_single_steps_install_again_only_after_a_change_of_the_dependencies(tmp_path):
    script(tmp_path, GATE, {"untidy": "", "tests/test_a.py": "def test_a(): pass"})
    done = again(tmp_path, "last")
    assert (done.returncode, steps_of(done), "installing" in done.stdout) == (0, ["last"], False)
    (tmp_path / "project/.ci/constraints.txt").write_text("")
    assert "installing" in again(tmp_path, "last").stdout
    assert "installing" in again(tmp_path).stdout, "the whole gate has a fresh environment"
    done = again(tmp_path, "lost")
    assert (done.returncode, "lint nodes last" in done.stderr) == (2, True)


def test_two_scripts_do_not_share_the_environment(tmp_path):
    done = script(tmp_path, "open_environment fresh\n(open_environment fresh)", {})
    assert (done.returncode, "another script is using" in done.stderr) == (2, True)


def test_in_ci_nothing_is_kept(tmp_path):
    assert script(tmp_path, "open_environment fresh", {}, CI="true").returncode == 0
    assert list((tmp_path / "tmp").iterdir()) == []
    assert again(tmp_path).returncode == 0
    assert len(list((tmp_path / "tmp").iterdir())) == 1


def test_the_processor_time_of_a_test_includes_its_living_grandchildren():
    busy = "import sys, time\nwhile time.process_time() < 0.3: pass\nprint(flush=True); sys.stdin.read()"
    command = ["sh", "-c", '"$@"; true', "sh", sys.executable, "-S", "-c", busy]
    before_s = used_s()
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
        process.stdout.readline()
        assert used_s() - before_s > 0.25


LONG = """
earlier = []

@pytest.mark.parametrize("n", range(7))
def test_short(n):
    earlier.append(n)

@pytest.mark.long
@pytest.mark.parametrize("n", range(2))
def test_long(n):
    assert earlier == []
    earlier.append(n)
"""


def test_each_worker_begins_with_a_long_test(tmp_path):
    done = script(tmp_path, '"$PYTHON" -m pytest -n 2 --dist worksteal', {"tests/test_a.py": LONG})
    assert (done.returncode, "9 passed" in done.stdout) == (0, True), done.stdout


def test_the_report_has_the_processor_time_of_a_test_in_a_worker(tmp_path):
    busy = "from time import process_time as now\ndef test_a():\n end = now() + 0.2\n while now() < end: pass"
    commands = 'open_environment fresh\nstep nodes "$PYTHON" -m pytest -n 1\nfinish "$PYTHON" run'
    told = script(tmp_path, commands, {"tests/test_a.py": busy}).stdout
    assert float(told.partition("duration, cases):")[2].split()[0]) >= 0.2
