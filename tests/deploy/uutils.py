"""Finds the coreutils of uutils, which Ubuntu has in place of GNU's."""

from __future__ import annotations

import os
from pathlib import Path

import pytest

#: The folder of the package rust-coreutils. The variable names that of another build.
FOLDER = Path(os.environ.get("PEERCRON_TEST_UUTILS", "/usr/lib/cargo/bin/coreutils"))
needs_uutils = pytest.mark.skipif(not (FOLDER / "readlink").exists(), reason="needs the package rust-coreutils")
