"""Prints the folders, files and functions of tests for the changed files on the command line. `.ci/check` runs them."""

from __future__ import annotations

import re
import sys
from collections.abc import Iterable
from pathlib import Path

from tests.gate.chosen_tests import FOR_CORE
from tests.gate.cost_file import is_within

ROOT = Path(__file__).resolve().parents[2]
SCRIPTS = "tests/style/test_scripts.py"
#: The slow tests that read all of the source.
OF_ALL_SOURCE = [
    f"tests/style/test_{name}.py"
    for name in ("docs", "function_length", "import_cycles", "literal_unpacking", "unsafe_imports")
]
OF_JOB_KEYS = (
    "tests/http_api/openapi/test_openapi.py",
    "tests/style/test_public_types.py",
    "tests/teams/test_isolation.py::test_a_team_cannot_tell_whether_the_other_one_exists",
)
#: A folder or a file -> its tests beside those that mirror it.
FURTHER = {
    ".ci": ("tests/gate", SCRIPTS),
    ".github": (SCRIPTS,),
    "benchmarks": ("tests/benchmarks",),
    "deploy": ("tests/deploy", SCRIPTS),
    "docs": ("tests/style/test_site.py",),
    "peercron": OF_ALL_SOURCE,
    "peercron/core": FOR_CORE,
    "peercron/core/rules.py": ("tests/upgrade/test_recorded_commands.py",),
    "peercron/embedded": ("tests/e2e/test_embedded.py",),
    "peercron/formats/jobspec": OF_JOB_KEYS,
    "peercron/worker": ("tests/e2e/test_worker_process.py",),
}


def paths_for(changed: Iterable[str], root: Path = ROOT) -> list[str]:
    """Return the existing paths of the tests for these files, which may have been deleted."""
    found: set[str] = set()
    for path in _with_importers(map(Path, changed), root):
        found.update(test for folder, tests in FURTHER.items() if path.is_relative_to(folder) for test in tests)
        match path.parts:
            case ["peercron", module]:
                found.add(f"tests/test_{module}")
            case ["peercron", package, *_]:
                found.update((f"tests/{package}", f"tests/e2e/test_{path.name}"))
            case ["tests", *_] if path.match("test_*.py"):
                found.add(path.as_posix())
            case ["tests", folder, _, *_] if not _is_imported_by_tests(path):
                found.add(f"tests/{folder}")
    outermost = (path for path in found if not any(is_within(path, other) for other in found - {path}))
    return sorted(path for path in outermost if (root / path.partition("::")[0]).exists())


def _is_imported_by_tests(path: Path) -> bool:
    return path.is_relative_to("tests") and path.suffix == ".py" and not path.stem.startswith(("test_", "conftest"))


def _with_importers(changed: Iterable[Path], root: Path) -> list[Path]:
    """Add the files that name a changed module of the tests, directly or through other modules."""
    found = list(changed)
    sources = {path.relative_to(root): path.read_text("utf-8") for path in (root / "tests").rglob("*.py")}
    for module in filter(_is_imported_by_tests, found):  # the list grows meanwhile
        package, name = re.escape(".".join(module.parent.parts)), re.escape(module.stem)
        naming = re.compile(rf"{package}(\.| import .*\b){name}\b")
        found += [path for path, text in sources.items() if naming.search(text) and path not in found]
    return found


if __name__ == "__main__":
    sys.stdout.writelines(f"{path}\n" for path in paths_for(sys.argv[1:]))
