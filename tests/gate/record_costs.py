"""Writes the file of the costs from the results of `.ci/run --all`, and prints how much of each budget is used.

    python -m tests.gate.record_costs FOLDER REPOSITORY

FOLDER has the results of the steps, and the file `times` with a line "STEP SECONDS" for each step.
"""

from __future__ import annotations

import sys
from collections import defaultdict
from collections.abc import Collection, Mapping
from pathlib import Path

from tests.gate.budgets import budgets_of
from tests.gate.chosen_tests import CHOSEN
from tests.gate.cost_file import OVERHEAD, PATH, QUICK, SLOW, Cost, is_within, write_costs
from tests.gate.report import ROOT, Steps, faults_of_selection, read_steps
from tests.gate.results import Result
from tests.gate.tiers import DEFAULT, function_of

#: A function without the marker of a tier is slow if its cases take longer than this on average.
QUICK_CASE_S_MAX = 0.007


def costs_of(steps: Steps, times: Mapping[str, float], chosen: Collection[str]) -> list[Cost]:
    """Return the rows of the file. A test in a later step counts as overhead there, and a repeat not at all."""
    first: dict[str, Result] = {}
    costs = []
    for step, seconds in times.items():
        results = [each for each in steps.get(step, ()) if "::" in each.test]
        own = [each for each in results if each.test not in first]
        costs.append(Cost(max(seconds - _seconds(own), 0), 0, OVERHEAD, step))
        for result in own:
            first.setdefault(result.test, result)
    slow = _slow_functions(first.values())
    rows = defaultdict(list)
    for result in first.values():
        rows[_row_of(result, slow, chosen)].append(result)
    return costs + [Cost(_seconds(results), len(results), *row) for row, results in rows.items()]


def _seconds(results: Collection[Result]) -> float:
    return sum(each.seconds / each.workers for each in results)


def _slow_functions(results: Collection[Result]) -> set[str]:
    cases = defaultdict(list)
    for result in results:
        if not result.tier:
            cases[function_of(result.test)].append(result.seconds)
    return {function for function, seconds in cases.items() if sum(seconds) > QUICK_CASE_S_MAX * len(seconds)}


def _row_of(result: Result, slow: Collection[str], chosen: Collection[str]) -> tuple[str, str]:
    """Return the kind and the tests of the row that has this test."""
    file, function = result.test.partition("::")[0], function_of(result.test)
    if not result.tier and function in slow:
        return SLOW, function
    if result.tier in ("", DEFAULT):
        return QUICK, "/".join(Path(file).parent.parts[:2])
    return result.tier, max([file, *(each for each in chosen if is_within(result.test, each))], key=len)


def main(folder: Path, repository: Path) -> str:
    steps = read_steps(folder)
    if faults_of_selection("run", steps, ROOT):
        return f"{PATH} is unchanged, because some tests have not run\n"
    times = {step: float(seconds) for step, seconds in map(str.split, (folder / "times").read_text().splitlines())}
    costs = costs_of(steps, times, CHOSEN)
    write_costs(repository, costs)
    return f"{PATH} has the costs of this run:\n" + "".join(f"  {budget}\n" for budget in budgets_of(costs))


if __name__ == "__main__":
    sys.stdout.write(main(*map(Path, sys.argv[1:])))
