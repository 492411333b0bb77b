"""The import contracts in pyproject.toml are kept, and each of them detects a forbidden import."""

from __future__ import annotations

import shutil
import subprocess
import sys
from collections.abc import Iterable
from pathlib import Path

import pytest

from tests.style.project_tools import ROOT

pytestmark = pytest.mark.lint

LAYERS = "packages import only lower layers"
OPENAPI = "the OpenAPI description is imported on request only"
PURE = "core has no clock, no IO and no randomness"

#: File, forbidden import, and the contract that must detect it.
BREAKS = (
    ("core/model/jobs.py", "import peercron.system.config.settings", LAYERS),
    ("core/model/locks.py", "import peercron.views", LAYERS),
    ("errors.py", "import peercron.core.model.jobs", LAYERS),
    ("formats/wire/__init__.py", "import peercron.consensus", LAYERS),
    ("consensus/__init__.py", "import peercron.execution", LAYERS),
    ("execution/__init__.py", "import peercron.consensus", "execution does not use the consensus"),
    ("execution/__init__.py", "import peercron.node", LAYERS),
    ("node/node.py", "import peercron.http_api", LAYERS),
    ("cli/__init__.py", "import peercron.node", "the command line starts without the node's modules"),
    ("core/model/shared_state.py", "import asyncio", PURE),
    ("core/model/runs.py", "import time", PURE),
    ("core/apply/__init__.py", "import random", PURE),
    ("core/model/members.py", "import aiohttp", PURE),
    ("node/node.py", "import pysyncobj", "only consensus.raft uses pysyncobj"),
    ("http_api/__init__.py", "import msgpack", "only wire and the journal use msgpack"),
    ("node/node.py", "import aiohttp", "only the packages that speak HTTP use aiohttp"),
    ("node/restores/backups.py", "import peercron.alerts.senders", "the core of a node runs without aiohttp"),
    ("worker/worker.py", "import peercron.core.apply", "a worker runs without the modules of a member"),
    ("node/node.py", "import prometheus_client", "only metrics and http use prometheus_client"),
    ("http_api/routes/jobs/jobs.py", "import peercron.http_api.openapi.document", OPENAPI),
    ("core/planner/planner.py", "import croniter", "only core.schedule.slots uses croniter"),
)


def lint_imports(folder: Path) -> subprocess.CompletedProcess[str]:
    # import-linter has no __main__, so `-m` does not work. The tool checks the package in the working directory.
    program = "import sys; from importlinter.cli import lint_imports_command as run; run(sys.argv[1:])"
    command = [sys.executable, "-c", program, "--no-cache", "--no-logo"]
    return subprocess.run(command, cwd=folder, capture_output=True, text=True, check=False)


def test_the_contracts_are_kept() -> None:
    result = lint_imports(ROOT)
    assert result.returncode == 0, result.stdout + result.stderr


def copy_with(lines: Iterable[tuple[str, str]], folder: Path) -> Path:
    """Copy the package into the folder, and add each of these lines to its file, as an import for types."""
    shutil.copytree(ROOT / "peercron", folder / "peercron", ignore=shutil.ignore_patterns("__pycache__", "*.js"))
    shutil.copy(ROOT / "pyproject.toml", folder)
    for file, line in lines:
        with (folder / "peercron" / file).open("a") as code:
            code.write(f"\nif TYPE_CHECKING:\n    {line}\n")
    return folder


def test_forbidden_imports_are_detected(tmp_path: Path) -> None:
    result = lint_imports(copy_with([(file, line) for file, line, _ in BREAKS], tmp_path))
    assert result.returncode != 0
    for file, line, contract in BREAKS:
        module = f"peercron/{file}".removesuffix(".py").removesuffix("/__init__").replace("/", ".")
        broken = result.stdout.partition("Broken contracts")[2]  # warnings have the same headings
        found = broken.partition(f"\n{contract}\n---")[2].partition("\n---")[0]
        found = " ".join(found.split())  # long lines are wrapped
        assert f"{module} -> {line.removeprefix('import ')} (l." in found, f"{line!r} in {file} was not detected"


def test_a_module_without_a_layer_is_detected(tmp_path: Path) -> None:
    result = lint_imports(copy_with([("stray.py", "import peercron.errors")], tmp_path))
    assert result.returncode != 0
    assert "stray" in result.stdout, result.stdout + result.stderr


def test_the_core_imports_no_heavy_packages() -> None:
    """The import contracts don't check what external packages and `peercron/__init__.py` import."""
    program = """
import importlib, pkgutil, sys
import peercron.core
for module in pkgutil.walk_packages(peercron.core.__path__, "peercron.core."):
    importlib.import_module(module.name)
print(*sorted({name.partition(".")[0] for name in sys.modules} & {"asyncio", "aiohttp", "msgpack", "pysyncobj"}))
"""
    result = subprocess.run([sys.executable, "-c", program], cwd=ROOT, capture_output=True, text=True, check=True)
    assert result.stdout.split() == []
