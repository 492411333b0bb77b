"""Reads and writes costs.txt, the time that the tests have taken in a run of `.ci/run --all`."""

from __future__ import annotations

from collections.abc import Iterable
from pathlib import Path
from typing import NamedTuple

PATH = "tests/gate/costs.txt"
HEADER = """\
# `.ci/run --all` writes this file; see docs/testing.md. A test that ran beside others has its share of the time.
# seconds cases kind tests
"""
#: The kinds of the tests of the default tier. The kind of any other test is its tier.
QUICK, SLOW = "quick", "slow"
#: The kind of the time that a step needs beside its tests: to install, to collect, and to wait for the last one.
OVERHEAD = "overhead"


class Cost(NamedTuple):
    seconds: float
    cases: int
    kind: str
    #: A folder, file, function or case, without the parts of it that have a row of their own. For OVERHEAD: a step.
    tests: str


def read_costs(root: Path) -> list[Cost]:
    lines = (root / PATH).read_text(encoding="utf-8").splitlines()
    rows = (line.split(maxsplit=3) for line in lines if not line.startswith("#"))
    return [Cost(float(seconds), int(cases), kind, tests) for seconds, cases, kind, tests in rows]


def write_costs(root: Path, costs: Iterable[Cost]) -> None:
    rows = sorted(costs, key=lambda cost: (cost.kind, cost.tests))
    lines = (f"{cost.seconds:.1f} {cost.cases} {cost.kind} {cost.tests}\n" for cost in rows)
    (root / PATH).write_text(HEADER + "".join(lines), encoding="utf-8")


def is_within(test: str, outer: str) -> bool:
    """Return whether `outer` is this test, or a folder, file or function that has it."""
    return test == outer or test.startswith((f"{outer}/", f"{outer}::", f"{outer}["))
