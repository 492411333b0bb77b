"""Sums up the steps of `.ci/run` or `.ci/release`, and fails if a test has failed or a test function has not run.

    python -m tests.gate.report run|release|part FOLDER

FOLDER has one file STEP.jsonl from `pytest --results` for each step. `run` is `.ci/run --all`, which must reach every
test function but those in release_tests.txt. `release` must reach the listed ones. A `part` may leave out any.
"""

from __future__ import annotations

import ast
import sys
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path

from tests.gate.results import Result, read_results

ROOT = Path(__file__).resolve().parents[2]
RELEASE_TESTS = "tests/gate/release_tests.txt"
#: The report lists this many of the costliest tests.
COSTLIEST_MAX = 30
#: A file for another test runner -> the test that starts this runner, and checks how many tests it has run.
RUN_BY = {
    "tests/testing/django_suite.py": "tests/testing/test_inline_calls_in_django.py::test_the_tests_of_a_project_pass"
}

#: Step -> its results, oldest first.
Steps = Mapping[str, list[Result]]


def declared_functions(root: Path) -> set[str]:
    """Return the id of each test function in the sources, also of those that pytest would not find."""
    return {
        f"{path.relative_to(root).as_posix()}::{name}"
        for path in (root / "tests").rglob("*.py")
        for name in _test_names(ast.parse(path.read_bytes()))
    }


def _test_names(node: ast.AST) -> Iterator[str]:
    for child in ast.iter_child_nodes(node):
        if isinstance(child, ast.FunctionDef | ast.AsyncFunctionDef):
            yield from [child.name] if child.name.startswith("test_") else []
        elif isinstance(child, ast.ClassDef):
            yield from (f"{child.name}::{name}" for name in _test_names(child))
        elif not isinstance(child, ast.expr):
            yield from _test_names(child)


def listed_functions(root: Path) -> set[str]:
    """Return the functions that only `.ci/release` runs."""
    lines = (root / RELEASE_TESTS).read_text(encoding="utf-8").splitlines()
    return {line for line in lines if line and not line.startswith("#")}


def faults_of_selection(script: str, steps: Steps, root: Path) -> list[str]:
    """Return a sentence for each function that the script has not reached, or that is listed wrongly."""
    if script == "part":
        return []
    declared, listed = declared_functions(root), listed_functions(root)
    counted = [each for results in steps.values() for each in results if script == "run" or each.outcome != "skipped"]
    seen = {result.test.partition("[")[0] for result in counted}
    seen |= {file for file, test in RUN_BY.items() if test in seen}
    reached = {function for function in declared if function in seen or function.partition("::")[0] in seen}
    faults = [f"{function}: {RELEASE_TESTS} lists it, but it does not exist" for function in listed - declared]
    if script == "run":
        faults += [f"{function}: {RELEASE_TESTS} lists it, but .ci/run runs it" for function in listed & reached]
    expected = declared - listed if script == "run" else declared & listed
    faults += [f"{function}: no step of .ci/{script} has run it" for function in expected - reached]
    return sorted(faults)


def last_results(results: Iterable[Result]) -> list[Result]:
    """Return the last result of each test. Only a pass replaces a failure."""
    last: dict[str, Result] = {}
    for result in results:
        if result.outcome == "passed" or result.test not in last or last[result.test].outcome != "failed":
            last[result.test] = result
    return list(last.values())


def _counts(results: Iterable[Result]) -> str:
    count = Counter(result.outcome for result in results)
    return f"{count['passed']} passed, {count['failed']} failed, {count['skipped']} skipped"


def _costliest(steps: Steps) -> list[str]:
    """Return a line for each of the functions whose cases together have used the most processor time."""
    cases: dict[str, list[Result]] = {}
    for step, results in steps.items():
        for result in results:
            cases.setdefault(f"{step}: {result.test.partition('[')[0]}", []).append(result)
    costs = [
        (sum(each.cpu_s for each in results), sum(each.seconds for each in results), len(results), name)
        for name, results in cases.items()
    ]
    costliest = sorted(costs, reverse=True)[:COSTLIEST_MAX]
    return [f"{cpu_s:5.1f} s {seconds:6.1f} s {count:4}  {name}" for cpu_s, seconds, count, name in costliest]


def report(script: str, steps: Steps, root: Path = ROOT) -> tuple[str, bool]:
    """Return the text of the report, and whether all is well."""
    last = {step: last_results(results) for step, results in steps.items()}
    final = [(step, result) for step, results in last.items() for result in results]
    passed = {result.test for _, result in final if result.outcome == "passed"}
    # The end of a long log may be all that is kept, so the report quotes the failure of a repeated test.
    had_failed = {
        (step, each.test): "".join(f"\n    {line}" for line in each.reason.splitlines())
        for step, results in steps.items()
        for each in results
        if each.outcome == "failed"
    }
    sections = {
        "the costliest tests (processor time, duration, cases)": _costliest(steps),
        "steps": [f"{step}: {_counts(results)}" for step, results in last.items()],
        "skipped": [
            f"{step}: {each.test}: {each.reason}{' (passed in another step)' * (each.test in passed)}"
            for step, each in final
            if each.outcome == "skipped"
        ],
        "failed once and repeated; mend them": [
            f"{step}: {each.test}{had_failed[step, each.test]}"
            for step, each in final
            if each.outcome != "failed" and (step, each.test) in had_failed
        ],
        "failed": [f"{step}: {each.test}" for step, each in final if each.outcome == "failed"],
        "in no tier that a script runs": faults_of_selection(script, steps, root),
    }
    lines = [f"{title}:\n  " + "\n  ".join(rows) for title, rows in sections.items() if rows]
    is_well = not sections["failed"] and not sections["in no tier that a script runs"]
    return "\n".join([*lines, _counts(result for _, result in final)]), is_well


def read_steps(folder: Path) -> Steps:
    paths = sorted(folder.glob("*.jsonl"), key=lambda path: path.stat().st_mtime_ns)
    return {path.stem: read_results(path) for path in paths}


def main(script: str, folder: str) -> int:
    text, is_well = report(script, read_steps(Path(folder)))
    sys.stdout.write(text + "\n")
    return 0 if is_well else 1


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
