"""Prints the ids of the failed tests in a file of `pytest --results`, for `pytest @FILE`.

It prints nothing if a whole module has failed, because pytest may then have left out other tests.
"""

from __future__ import annotations

import sys
from pathlib import Path

from tests.gate.report import last_results
from tests.gate.results import read_results

if __name__ == "__main__":
    failed = [each.test for each in last_results(read_results(Path(sys.argv[1]))) if each.outcome == "failed"]
    if all("::" in test for test in failed):
        sys.stdout.writelines(f"{test}\n" for test in failed)
