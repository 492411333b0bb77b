"""A small project with the plugins and scripts of the gate, to try them on."""

from __future__ import annotations

import shutil
from pathlib import Path

from tests.style.project_tools import ROOT

CONFIGURATION = """
[tool.pytest.ini_options]
testpaths = ["tests"]
pythonpath = ["."]
addopts = "--strict-markers --disable-plugin-autoload -p xdist -p tests.gate.tiers -p tests.gate.results"
"""


def write_project(folder: Path, files: dict[str, str]) -> Path:
    """Write the project with these further files, and return its folder. Each test module gets `import pytest`."""
    ignored = shutil.ignore_patterns("test_*", "__pycache__")
    shutil.copytree(ROOT / "tests/gate", folder / "tests/gate", ignore=ignored)
    for name, text in ({"pyproject.toml": CONFIGURATION, "tests/gate/release_tests.txt": ""} | files).items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text("import pytest\n" * name.endswith(".py") + text)
    return folder
