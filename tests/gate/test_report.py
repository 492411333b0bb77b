"""The report of the gate names each test that was skipped or repeated, and fails for one that nothing has run."""

import pytest

from tests.gate.report import report
from tests.gate.results import Result
from tests.gate.sample_project import write_project

ONE, TWO = "tests/test_a.py::test_one", "tests/test_a.py::test_two"
MODULE = {"tests/test_a.py": "def test_one(): pass\nasync def test_two(): pass\n"}
LISTS_TWO = {"tests/gate/release_tests.txt": f"# takes an hour\n{TWO}\n\n"}
BOTH_PASS = [Result(f"{ONE}[1]", "passed"), Result(TWO, "passed")]


def test_a_run_of_all_functions_passes_and_ends_with_the_counts(tmp_path):
    text, is_well = report("run", {"readme": BOTH_PASS}, write_project(tmp_path, MODULE))
    assert is_well
    assert text.endswith("\n2 passed, 0 failed, 0 skipped")


@pytest.mark.parametrize(
    ("path", "text", "name"),
    [
        ("tests/test_b.py", "@pytest.mark.exhaustive\ndef test_b(): pass", "test_b"),
        ("tests/b_test_file.py", "def test_b(): pass", "test_b"),
        ("tests/test_b.py", "class Checks:\n    def test_b(self): pass", "Checks::test_b"),
        ("tests/test_b.py", "if False:\n    def test_b(): pass", "test_b"),
    ],
)
def test_a_function_that_no_step_has_run_fails_the_gate(tmp_path, path, text, name):
    text, is_well = report("run", {"readme": BOTH_PASS}, write_project(tmp_path, MODULE | {path: text}))
    assert not is_well
    assert f"{path}::{name}: no step of .ci/run has run it" in text


@pytest.mark.parametrize(
    ("script", "ran", "is_well"),
    [("run", [ONE], True), ("run", [ONE, TWO], False), ("release", [TWO], True), ("release", [ONE], False)],
)
def test_a_listed_function_must_run_before_a_release_and_only_then(tmp_path, script, ran, is_well):
    steps = {"step": [Result(test, "passed") for test in ran]}
    assert report(script, steps, write_project(tmp_path, MODULE | LISTS_TWO))[1] is is_well


def test_a_listed_function_must_exist(tmp_path):
    text, is_well = report("run", {}, write_project(tmp_path, LISTS_TWO))
    assert not is_well
    assert "does not exist" in text


def test_skipped_and_repeated_tests_are_named(tmp_path):
    steps = {"root": [Result(ONE, "failed"), Result(TWO, "skipped", "no engine"), Result(ONE, "passed")]}
    text, is_well = report("run", steps, write_project(tmp_path, MODULE))
    assert is_well
    assert f"skipped:\n  root: {TWO}: no engine\nfailed once and repeated; mend them:\n  root: {ONE}\n" in text


def test_a_pass_in_another_step_does_not_hide_a_failure(tmp_path):
    steps = {"oldest": [Result(ONE, "failed")], "newest": [Result(ONE, "passed"), Result(TWO, "passed")]}
    text, is_well = report("run", steps, write_project(tmp_path, MODULE))
    assert not is_well
    assert f"failed:\n  oldest: {ONE}\n" in text


def test_a_skip_in_the_repeat_does_not_hide_a_failure(tmp_path):
    steps = {"root": [Result(ONE, "failed"), Result(TWO, "passed"), Result(ONE, "skipped", "no engine")]}
    assert not report("run", steps, write_project(tmp_path, MODULE))[1]


def test_a_release_fails_if_a_listed_function_is_skipped(tmp_path):
    steps = {"step": [Result(TWO, "skipped", "no helm")]}
    assert not report("release", steps, write_project(tmp_path, MODULE | LISTS_TWO))[1]


def test_a_part_of_the_gate_need_not_reach_all_functions(tmp_path):
    assert report("part", {"root": [Result(ONE, "passed")]}, write_project(tmp_path, MODULE))[1]


def test_the_30_costliest_functions_are_listed_with_the_sum_of_their_cases(tmp_path):
    single = [Result(f"{ONE}_{n}", "passed", seconds=100 - n, cpu_s=n) for n in range(40)]
    cases = [Result(f"{TWO}[{n}]", "passed", seconds=2, cpu_s=1) for n in range(50)]
    text, _ = report("part", {"root": single + cases}, tmp_path)
    first, *others = text.partition("\nsteps:")[0].splitlines()[1:]
    assert first.split() == ["50.0", "s", "100.0", "s", "50", "root:", TWO]
    assert [line.split()[-1] for line in others] == [f"{ONE}_{n}" for n in range(39, 10, -1)]
