"""Ruff finds no error and no unformatted file, and refuses clocks and randomness in the core."""

from __future__ import annotations

import pytest

from tests.style.project_tools import run

pytestmark = pytest.mark.lint

BANNED_IN_THE_CORE = """\
import random
import time
import uuid
from datetime import datetime

a = time.time()  # banned
b = time.monotonic()  # banned
c = random.random()  # banned
d = uuid.uuid4()  # banned
e = datetime.now()  # banned
"""


def test_ruff_finds_no_error() -> None:
    result = run("ruff", "check", "--output-format=concise", ".")
    assert result.returncode == 0, result.stdout + result.stderr


def test_all_files_are_formatted() -> None:
    result = run("ruff", "format", "--check", ".")
    assert result.returncode == 0, result.stdout + result.stderr


def test_ruff_refuses_clocks_and_randomness_in_the_core() -> None:
    result = run(
        "ruff", "check", "--select=TID251", "--output-format=concise", "--stdin-filename=peercron/core/x.py", "-",
        text=BANNED_IN_THE_CORE,
    )  # fmt: skip
    lines = [int(line.split(":")[1]) for line in result.stdout.splitlines() if "TID251" in line]
    expected = [n for n, line in enumerate(BANNED_IN_THE_CORE.splitlines(), 1) if line.endswith("# banned")]
    assert lines == expected, result.stdout + result.stderr
