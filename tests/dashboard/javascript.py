"""Runs the tools for the dashboard's scripts: formatter, linter, type checker and unit tests.

    python -m tests.dashboard.javascript            # all checks
    python -m tests.dashboard.javascript --write    # first format the files, and apply the linter's safe fixes

The tools are named in peercron/dashboard/package.json. Their first use installs them into the Python environment.
"""

from __future__ import annotations

import fcntl
import hashlib
import json
import shutil
import subprocess
import sys
from pathlib import Path

import msgspec

from tests.style.project_tools import ROOT

DASHBOARD = ROOT / "peercron/dashboard"
UNIT_TESTS = ROOT / "tests/dashboard/unit"
TOOLS = Path(sys.prefix) / "share/peercron-dashboard-tools"
NPM = shutil.which("npm")
TIMEOUT_S = 180


def _run(*command: str | Path, cwd: Path = DASHBOARD) -> str:
    """Run a program, and return its output if it fails, else ""."""
    done = subprocess.run(command, cwd=cwd, capture_output=True, text=True, check=False, timeout=TIMEOUT_S)
    return f"{done.stdout}{done.stderr}exit code {done.returncode}" if done.returncode else ""


def installed(source: Path = DASHBOARD, target: Path = TOOLS) -> Path:
    """Install the packages that `source` names unless they are there, and return their folder node_modules."""
    target.mkdir(parents=True, exist_ok=True)
    wanted, stamp = (source / "package-lock.json").read_bytes(), target / "installed"
    with (target / "lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not stamp.exists() or stamp.read_bytes() != wanted:
            for name in ("package.json", "package-lock.json"):
                shutil.copy(source / name, target)
            failure = _run("npm", "ci", "--ignore-scripts", "--no-audit", "--no-fund", cwd=target)
            assert not failure, f"npm cannot install the packages of {source}:\n{failure}"
            stamp.write_bytes(wanted)
    return target / "node_modules"


def lint(*flags: str) -> str:
    """Return the findings of the formatter and the linter."""
    biome = (installed() / ".bin/biome", "check", "--error-on-warnings", "--colors=off", "--max-diagnostics=40", *flags)
    return _run(*biome) + _run(*biome, f"--config-path={DASHBOARD}", UNIT_TESTS)


def check_types(folder: Path = DASHBOARD) -> str:
    """Return the findings of the type checker. The namespace Api has the types of the OpenAPI description."""
    config = TOOLS / f"tsconfig-{hashlib.sha256(bytes(folder)).hexdigest()[:8]}.json"
    files = {"files": [str(_api_types())], "include": [f"{folder}/**/*.js"]}
    config.write_text(json.dumps({"extends": str(DASHBOARD / "tsconfig.json"), **files}))
    return _run(installed() / ".bin/tsc", "--project", config, "--pretty", "false", cwd=folder)


def _api_types() -> Path:
    from peercron.http_api.app import ROUTES
    from peercron.http_api.openapi.document import document

    tool = installed() / ".bin/openapi-typescript"
    source, types = TOOLS / "api.json", TOOLS / "api.d.ts"
    description = msgspec.json.encode(document(ROUTES) | {"paths": {}})
    if not types.exists() or source.read_bytes() != description:
        types.unlink(missing_ok=True)
        source.write_bytes(description)
        flags = (
            "--root-types",
            "--root-types-no-schema-prefix",
            "--root-types-keep-casing",
            "--default-non-nullable=false",
        )
        failure = _run(tool, source, *flags, "--output", types, cwd=TOOLS)
        assert not failure, failure
        types.write_text(f"{types.read_text()}\nexport as namespace Api;\n")
    return types


def run_unit_tests() -> str:
    """Return the output of the unit tests if one fails."""
    return _run("node", "--test", *sorted(UNIT_TESTS.glob("*.test.js")))


if __name__ == "__main__":
    findings = lint(*sys.argv[1:]) + check_types() + run_unit_tests()
    sys.exit(findings or None)
