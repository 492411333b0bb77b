"""`--tier` and `--exhaustive` select tests, and `--results` records how they end."""

import pytest

from tests.gate.results import read_results
from tests.gate.sample_project import write_project
from tests.style.project_tools import run

pytestmark = pytest.mark.processes

TESTS = {
    "tests/test_a.py": """
def test_plain(): pass

@pytest.mark.parametrize("seed", [0, pytest.param(1, marks=pytest.mark.exhaustive)])
def test_seeds(seed): pass

@pytest.mark.exhaustive
def test_long(): pass

@pytest.mark.processes
def test_process(): pass
""",
    "tests/e2e/test_b.py": """
def test_node(): pass

@pytest.mark.default
def test_cluster(): pass

@pytest.mark.root
@pytest.mark.browser
def test_both(): pass
""",
}


def outcomes(folder, files, *arguments):
    project = write_project(folder, files)
    done = run("pytest", "--results=results", *arguments, cwd=project)
    results = read_results(project / "results")
    return {each.test.rpartition("::test_")[2]: (each.outcome, each.reason) for each in results}, done.stdout


@pytest.mark.parametrize(
    ("arguments", "selected"),
    [
        ("", "plain seeds[0] cluster"),
        ("--tier processes --tier browser", "process node"),
        ("--tier root", "both"),
        ("--tier all --exhaustive", "plain seeds[0] seeds[1] long process node cluster both"),
        ("--only-exhaustive", "seeds[1] long"),
        ("tests/test_a.py", "plain seeds[0] process"),
        ("./tests/test_a.py::test_seeds[1]", "seeds[1]"),
        ("tests/test_a.py::test_seeds tests/test_a.py::test_long", "seeds[0] long"),
        ("--exhaustive tests/test_a.py::test_seeds", "seeds[0] seeds[1]"),
    ],
)
def test_the_options_select_the_tests(tmp_path, arguments, selected):
    assert set(outcomes(tmp_path, TESTS, *arguments.split())[0]) == set(selected.split())


@pytest.mark.parametrize(("arguments", "imported"), [((), []), (("--tier", "all"), ["a", "b"])])
def test_the_default_tier_imports_no_module_of_another_tier(tmp_path, arguments, imported):
    trace = "open({!r} + '.imported', 'w').close()\ndef test_it(): pass\n"
    files = {
        "tests/test_a.py": "pytestmark = pytest.mark.root\n" + trace.format("a"),
        "tests/e2e/test_b.py": trace.format("b"),
    }
    outcomes(tmp_path, files, *arguments)
    assert sorted(path.stem for path in tmp_path.glob("*.imported")) == imported


@pytest.mark.parametrize(("markers", "selected"), [("not slow", "plain cluster"), ("slow", "seeds[0]")])
def test_the_file_of_the_costs_says_which_tests_without_a_marker_are_slow(tmp_path, markers, selected):
    costs = "9 1 slow tests/test_a.py::test_seeds\n9 1 slow tests/e2e/test_b.py::test_cluster\n"
    assert set(outcomes(tmp_path, TESTS | {"tests/gate/costs.txt": costs}, "-m", markers)[0]) == set(selected.split())


def test_a_test_without_a_tier_fails_if_it_starts_a_process(tmp_path):
    tests = """
import subprocess

@pytest.fixture
def process(): subprocess.run(["true"])

def test_itself(): subprocess.run(["true"])

def test_fixture(process): pass

def test_none(): pass

@pytest.mark.default
def test_allowed(process): pass
"""
    found, output = outcomes(tmp_path, {"tests/test_a.py": tests})
    assert [name for name, (outcome, _) in found.items() if outcome == "failed"] == ["itself", "fixture"]
    assert "mark it with `processes`" in output


def test_each_way_to_end_is_recorded_from_parallel_workers(tmp_path):
    tests = """
import os

@pytest.fixture
def early(): raise OSError

@pytest.fixture
def late():
    yield
    raise OSError

def test_set_up(early): pass

def test_tear_down(late): pass

def test_skip(): pytest.skip("no engine")

def test_crash(): os._exit(1)

def test_pass(): pass
"""
    module = 'pytest.skip("no library", allow_module_level=True)'
    assert outcomes(tmp_path, {"tests/test_a.py": tests, "tests/test_b.py": module}, "-n", "1")[0] == {
        "set_up": ("failed", "test_a.py:6: OSError"),
        "tear_down": ("failed", "test_a.py:11: OSError"),
        "skip": ("skipped", "no engine"),
        "crash": ("failed", "worker 'gw0' crashed while running 'tests/test_a.py::test_crash'"),
        "pass": ("passed", ""),
        "tests/test_b.py": ("skipped", "no library"),
    }
