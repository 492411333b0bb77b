"""The Python examples of the manual pass mypy and pyright, as they would in a reader's project."""

from __future__ import annotations

import json
import re
import shutil
import subprocess
import sys
import textwrap
from importlib.metadata import distribution
from pathlib import Path

import pytest

from tests.style.docs_pages import PAGES, code_blocks
from tests.style.project_tools import ROOT, run

pytestmark = [pytest.mark.lint, pytest.mark.timeout(300)]

#: Its blocks are excerpts of peercron's own source.
EXCERPTS = "docs/architecture.md"
#: Each checker must report the last line, or else it does not see the types of peercron.
CONTROL = """\
from peercron import job
@job
def double(number: int) -> int:
    return 2 * number
double.enqueue_sync("two")
"""
#: On a page without files, a block may take this job for granted.
PRELUDE = """\
@peercron.every("1m")
def expire_carts() -> None: ...
"""
#: The tests do not install this library.
ABSENT = "psycopg"
MYPY = """\
[mypy]
mypy_path = {root}
cache_dir = {root}/.mypy_cache/examples
check_untyped_defs = True
follow_imports = silent
[mypy-django.*,apscheduler.*,{absent}]
follow_imports = skip
ignore_missing_imports = True
"""


def write_page(page: str, package: Path) -> None:
    """Write the examples of a page as a package. A block without a file name may use the names of the files above."""
    blocks = code_blocks(page, "python")
    own = "|".join(block.file_name.partition("/")[0].removesuffix(".py") for block in blocks if block.file_name)
    imports = "import peercron\n" + ("" if own else PRELUDE)
    for number, block in enumerate(blocks, 1):
        text = re.sub(rf"(?m)^from ({own})\b", rf"from {package.name}.\1", block.text) if own else block.text
        text = text.replace("from django.tasks ", "from django_tasks ")  # unlike Django, the backport has types
        path = package / (block.file_name or f"block_{number}.py")
        if block.file_name:
            imports += f"from {package.name}.{block.file_name.removesuffix('.py').replace('/', '.')} import *\n"
        else:
            text = f"{imports}async def example() -> None:\n{textwrap.indent(text, '    ')}"
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text, encoding="utf-8")
        for folder in {package, path.parent}:
            (folder / "__init__.py").touch()


@pytest.fixture(scope="module")
def project(tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder = tmp_path_factory.mktemp("examples")
    for page in PAGES.keys() - {EXCERPTS}:
        write_page(page, folder / re.sub(r"\W", "_", page))
    (folder / "control.py").write_text(CONTROL, encoding="utf-8")
    return folder


def assert_only_control(errors: list[str]) -> None:
    assert not (others := [each for each in errors if not each.startswith("control.py:5:")]), "\n".join(others)
    assert errors, "the checker has missed the wrong argument in CONTROL"


def test_mypy_accepts_the_examples(project: Path) -> None:
    (project / "mypy.ini").write_text(MYPY.format(root=ROOT, absent=ABSENT), encoding="utf-8")
    result = run("mypy", "--no-error-summary", ".", cwd=project)
    assert not result.stderr
    assert_only_control([line for line in result.stdout.splitlines() if ": error: " in line])


@pytest.mark.skipif(shutil.which("node") is None, reason="no Node.js: pyright does not check the examples")
def test_pyright_accepts_the_examples(project: Path) -> None:
    settings = {"extraPaths": [str(ROOT)], "useLibraryCodeForTypes": False}  # as for mypy, Django has no types
    (project / "pyrightconfig.json").write_text(json.dumps(settings), encoding="utf-8")
    # The package's own command would ask PyPI for a newer version.
    program = str(distribution("pyright").locate_file("pyright/dist/index.js"))
    command = ["node", program, "--outputjson", "--pythonpath", sys.executable]
    result = subprocess.run(command, cwd=project, capture_output=True, text=True, check=False)
    assert result.stdout, result.stderr
    assert_only_control(
        [
            f"{Path(each['file']).relative_to(project)}:{each['range']['start']['line'] + 1}: {each['message']}"
            for each in json.loads(result.stdout)["generalDiagnostics"]
            if each["severity"] == "error" and each["message"] != f'Import "{ABSENT}" could not be resolved'
        ]
    )
