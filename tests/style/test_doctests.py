"""The examples in the docstrings of peercron are right."""

from __future__ import annotations

import doctest
from importlib import import_module

import pytest

from tests.style.project_tools import ROOT

MODULES = [
    ".".join(path.relative_to(ROOT).with_suffix("").parts).removesuffix(".__init__")
    for path in sorted((ROOT / "peercron").rglob("*.py"))
    if ">>>" in path.read_text(encoding="utf-8")
]


# Imported now, because the import of a library may start a process, which a test of this tier must not.
IMPORTED = {module: import_module(module) for module in MODULES}


@pytest.mark.parametrize("module", MODULES)
def test_the_examples_are_right(module: str) -> None:
    failed, _ = doctest.testmod(IMPORTED[module], optionflags=doctest.NORMALIZE_WHITESPACE)
    assert failed == 0
