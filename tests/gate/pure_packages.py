"""Runs the tests of the pure packages under coverage: `python -m tests.gate.pure_packages FOLDER`.

They need processes of their own. In the default tier, a test of another package could fill a cache first, so that the
coverage would depend on the order. And before Python 3.14, measuring makes the tests several times slower.
"""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

PURE = ("core", "access", "views", "doctor/cluster", "formats/jobspec", "formats/wire")
#: Long tests with very many random cases. Coverage must not depend on them.
LEFT_OUT = ("tests/core/test_simulated_cluster.py", "tests/core/schedule/test_slots_oracle.py")
#: The file in FOLDER with the coverage of each file of these packages.
REPORT = "report.json"


def is_measured(test: str) -> bool:
    return test.startswith(tuple(f"tests/{part}/" for part in PURE)) and not test.startswith(LEFT_OUT)


def measure(folder: Path) -> int:
    """Run the tests, and write REPORT into a new folder. Returns the exit code of a failed command, or 0."""
    folder.mkdir()
    environment = {**os.environ, "COVERAGE_FILE": str(folder / "data")}
    environment.pop("PYTEST_XDIST_WORKER", None)  # a test may have called this function
    tests = [*(f"--ignore={path}" for path in LEFT_OUT), *(f"tests/{part}" for part in PURE)]
    included = ",".join(f"peercron/{part}/*" for part in PURE)
    for arguments in (
        ["run", "-m", "pytest", "-q", "-n", "2", *tests],
        ["combine", "-q"],
        ["json", "-q", f"--include={included}", "-o", str(folder / REPORT)],
    ):
        command = [sys.executable, "-m", "coverage", *arguments]
        if status := subprocess.call(command, cwd=Path(__file__).parents[2], env=environment):
            return status
    return 0


if __name__ == "__main__":
    sys.exit(measure(Path(sys.argv[1])))
