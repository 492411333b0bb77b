"""The tests of `core`, `views`, `jobspec` and `wire` cover nearly every line and branch of these packages."""

from __future__ import annotations

import json
import os
import subprocess
import sys
from pathlib import Path

import pytest

from tests.style.project_tools import ROOT

pytestmark = pytest.mark.lint

#: Minimum percentage of covered lines and branches in each file.
MINIMUM_PERCENT = 93
PURE = ("core", "views", "formats/jobspec", "formats/wire")
#: Long tests with very many random cases. Coverage must not depend on them.
LEFT_OUT = ("tests/core/test_simulated_cluster.py", "tests/core/schedule/test_slots_oracle.py")


# The tests run again for this. In the default tier, a test of another package could fill a cache first, so that the
# result would depend on the order. And before Python 3.14, measuring makes the tests several times slower.
@pytest.mark.timeout(900)
def test_every_file_of_the_pure_packages_is_covered(tmp_path: Path) -> None:
    environment = {**os.environ, "COVERAGE_FILE": str(tmp_path / "data")}
    for name in ("PYTEST_XDIST_WORKER", "PYTEST_ADDOPTS"):  # variables of the outer test run
        environment.pop(name, None)

    def coverage(*arguments: str) -> None:
        command = [sys.executable, "-m", "coverage", *arguments]
        result = subprocess.run(command, cwd=ROOT, env=environment, capture_output=True, text=True, check=False)
        assert result.returncode == 0, result.stdout[-4000:] + result.stderr[-2000:]

    folders = [f"tests/{part}" for part in PURE]
    left_out = [f"--ignore={path}" for path in LEFT_OUT]
    coverage("run", "-m", "pytest", "-q", "-n", "2", "-p", "no:cacheprovider", *left_out, *folders)
    coverage("combine", "-q")
    included = ",".join(f"peercron/{part}/*" for part in PURE)
    coverage("json", "-q", f"--include={included}", "-o", str(tmp_path / "report.json"))
    files = json.loads((tmp_path / "report.json").read_text(encoding="utf-8"))["files"]
    assert len(files) > 20
    percent = {name: int(row["summary"]["percent_covered_display"]) for name, row in files.items()}
    assert {name: value for name, value in percent.items() if value < MINIMUM_PERCENT} == {}
