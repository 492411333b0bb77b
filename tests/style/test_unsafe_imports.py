"""No module of peercron imports pickle or another module that can run code from bytes."""

from __future__ import annotations

import ast
from pathlib import Path

import peercron

FORBIDDEN = {"pickle", "cPickle", "_pickle", "marshal", "shelve", "dill", "cloudpickle", "copyreg"}


def imported(path: Path) -> set[str]:
    names: set[str] = set()
    text = path.read_text(encoding="utf-8")
    for node in ast.walk(ast.parse(text)) if any(name in text for name in FORBIDDEN) else ():
        if isinstance(node, ast.Import):
            names |= {alias.name.split(".")[0] for alias in node.names}
        elif isinstance(node, ast.ImportFrom):
            names.add((node.module or "").split(".")[0])
        elif isinstance(node, ast.Call) and getattr(node.func, "attr", getattr(node.func, "id", "")) in {
            "import_module",
            "__import__",
        }:
            names |= {str(a.value).split(".")[0] for a in node.args if isinstance(a, ast.Constant)}
    return names


def test_peercron_imports_no_module_that_can_run_code_from_bytes() -> None:
    sources = sorted(Path(peercron.__file__).parent.rglob("*.py"))
    assert len(sources) > 50
    assert {str(path): found for path in sources if (found := imported(path) & FORBIDDEN)} == {}


def test_the_import_check_finds_forbidden_imports(tmp_path: Path) -> None:
    for text in (
        "import pickle",
        "from marshal import loads",
        "importlib.import_module('shelve')",
        "import pickle as p",
    ):
        (tmp_path / "x.py").write_text(text)
        assert imported(tmp_path / "x.py") & FORBIDDEN, text
