"""Prints the folders and files of tests that belong to the changed files on the command line. `.ci/check` runs them."""

from __future__ import annotations

import re
import sys
from collections.abc import Iterable
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
SCRIPTS = "tests/style/test_scripts.py"
#: A folder -> its tests beside those that mirror it.
FURTHER = {
    ".ci": ("tests/gate", SCRIPTS),
    ".github": (SCRIPTS,),
    "deploy": ("tests/deploy", SCRIPTS),
    "docs": ("tests/style/test_site.py",),
    "peercron/core": ("tests/upgrade/test_same_state_as_releases.py",),
    "peercron/embedded": ("tests/e2e/test_embedded.py",),
    "peercron/worker": ("tests/e2e/test_worker_process.py",),
}


def paths_for(changed: Iterable[str], root: Path = ROOT) -> list[str]:
    """Return the existing paths of the tests for these files, which may have been deleted."""
    found: set[str] = set()
    for path in map(Path, changed):
        found.update(test for folder, tests in FURTHER.items() if path.is_relative_to(folder) for test in tests)
        match path.parts:
            case ["peercron", module]:
                found.add(f"tests/test_{module}")
            case ["peercron", package, *_]:
                found.add(f"tests/{package}")
            case ["tests", *_] if path.match("test_*.py"):
                found.add(path.as_posix())
            case ["tests", *_] if path.suffix == ".py" and path.stem != "conftest":
                found.update(_importers(path, root))
            case ["tests", folder, _, *_]:
                found.add(f"tests/{folder}")
    outermost = (path for path in found if not found.intersection(map(str, Path(path).parents)))
    return sorted(path for path in outermost if (root / path).exists())


def _importers(module: Path, root: Path) -> list[str]:
    """Return the test modules that name a module of the tests."""
    package, name = re.escape(".".join(module.parent.parts)), re.escape(module.stem)
    naming = re.compile(rf"\b{package}(\.| import .*\b){name}\b".encode())
    tests = (root / "tests").rglob("test_*.py")
    return [test.relative_to(root).as_posix() for test in tests if naming.search(test.read_bytes())]


if __name__ == "__main__":
    sys.stdout.writelines(f"{path}\n" for path in paths_for(sys.argv[1:]))
