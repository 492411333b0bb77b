"""mypy in strict mode finds no error."""

from __future__ import annotations

import pytest

from tests.style.project_tools import run

pytestmark = pytest.mark.lint


@pytest.mark.timeout(300)
def test_mypy_finds_no_error() -> None:
    """There is only one test, because mypy checks all files together. pyproject.toml lists these files."""
    result = run("mypy", "--no-error-summary", "--hide-error-context")
    assert result.returncode == 0, result.stdout + result.stderr
