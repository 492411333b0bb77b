"""Real programs fail as jobs of a real node."""

from __future__ import annotations

import shutil
from pathlib import Path

import pytest

from tests.e2e import postgres
from tests.error_lines.failures import FAILURES, KNOWN_MISSES, failed_runs, wrong_lines, wrongly_merged

#: Debian has these anyway, or `.ci/install-programs` installs them.
INSTALLED = {"curl", "git", "jq", "node", "npm", "perl", "pg_dump", "psql", "python3", "tar"}
#: `.ci/install-programs PREFIX --exhaustive` installs these.
OTHERS = ("make", "cc", "rsync", "java", "go", "rustc")


@pytest.mark.root
@pytest.mark.parametrize("other", ["", *(pytest.param(name, marks=pytest.mark.exhaustive) for name in OTHERS)])
def test_the_error_line_of_a_run_says_why(tmp_path: Path, other: str) -> None:
    names = [
        name for name, each in FAILURES.items() if (other in each.needs if other else set(each.needs) <= INSTALLED)
    ]
    absent = sorted({need for name in names for need in FAILURES[name].needs if not shutil.which(need)})
    if absent or postgres.missing():
        pytest.skip(postgres.missing() or f"not in PATH: {', '.join(absent)}")
    runs = failed_runs(tmp_path, names)
    wrong = wrong_lines({name: run.get("error", "") for name, run in runs.items()})
    assert {name: line for name, line in wrong.items() if name not in KNOWN_MISSES} == {}
    assert wrongly_merged({name: run["output_tail"] for name, run in runs.items()}) == []
