"""The tests of the pure packages cover nearly every line and branch of them."""

from __future__ import annotations

import json
import os
from pathlib import Path

import pytest

from tests.gate.pure_packages import REPORT, measure

pytestmark = pytest.mark.lint

#: Minimum percentage of covered lines and branches in each file.
MINIMUM_PERCENT = 93
#: Names a folder that `tests.gate.pure_packages` has written. Without it, the test runs these tests itself.
VARIABLE = "PEERCRON_TEST_COVERAGE"


@pytest.mark.timeout(900)
def test_every_file_of_the_pure_packages_is_covered(tmp_path: Path) -> None:
    folder = Path(os.environ.get(VARIABLE) or tmp_path / "coverage")
    if not folder.exists():
        assert measure(folder) == 0
    files = json.loads((folder / REPORT).read_text(encoding="utf-8"))["files"]
    assert len(files) > 20
    percent = {name: int(row["summary"]["percent_covered_display"]) for name, row in files.items()}
    assert {name: value for name, value in percent.items() if value < MINIMUM_PERCENT} == {}
