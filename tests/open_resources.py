"""Closes what the helpers of a test have opened, when that test ends."""

from __future__ import annotations

from contextlib import ExitStack

#: `tests/conftest.py` empties this after each test.
AFTER_TEST = ExitStack()
