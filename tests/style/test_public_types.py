"""The public API has no `Any`, so type checkers can check all arguments and results in programs that use peercron."""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Final

import pytest
from mypy.build import BuildResult, build
from mypy.main import process_options
from mypy.modulefinder import BuildSource
from mypy.nodes import MypyFile, SymbolTableNode, TypeInfo

from tests.style.project_tools import ROOT

pytestmark = pytest.mark.lint

PUBLIC: Final = (
    "peercron",
    "peercron.errors",
    "peercron.testing",
)
#: Harmless uses of `Any`: the first two arguments of a coroutine type, and `*Any, **Any`. mypy prints the latter for
#: the arguments of `Callable[..., T]`.
HARMLESS: Final = re.compile(r"Coroutine\[Any, Any, |\*Any, \*\*Any")
CLASS: Final = re.compile(r"peercron(?:\.\w+)+")


def public_names(module: MypyFile) -> Iterator[tuple[str, SymbolTableNode]]:
    for name, symbol in module.names.items():
        if not name.startswith("_") and symbol.module_public and (symbol.fullname or "").startswith("peercron."):
            yield f"{module.fullname}.{name}", symbol


def find_any(result: BuildResult) -> Iterator[str]:
    """Yield each public name whose type contains `Any`. The members of classes that a type mentions are checked too."""
    waiting = [pair for module in PUBLIC for pair in public_names(result.files[module])]
    # Users create objects only of the classes in PUBLIC modules. The `__init__` of other classes is not checked.
    constructed = {symbol.fullname for _, symbol in waiting}
    seen: set[str] = set()
    while waiting:
        path, symbol = waiting.pop()
        if isinstance(symbol.node, TypeInfo):
            if symbol.node.fullname not in seen:
                seen.add(symbol.node.fullname)
                special = {"__call__"} | ({"__init__"} if symbol.fullname in constructed else set())
                members = symbol.node.names.items()
                waiting += [(f"{path}.{name}", each) for name, each in members if name[0] != "_" or name in special]
            continue
        text = HARMLESS.sub("", str(symbol.type))
        if re.search(r"\bAny\b", text):
            yield f"{path}: {text}"
        for name in CLASS.findall(text):
            module, _, kind = name.rpartition(".")
            if module in result.files and isinstance(result.files[module].names[kind].node, TypeInfo):
                waiting.append((name, result.files[module].names[kind]))


@pytest.mark.timeout(300)
def test_the_public_api_has_no_any(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(ROOT)
    _, options = process_options(["-m", "peercron"])
    # mypy loads the types of a cached module only if an uncached module imports it. This program is never cached.
    program = BuildSource(None, "program", "\n".join(f"import {module}" for module in PUBLIC))
    found = sorted(set(find_any(build([program], options))))
    assert not found, "\n".join(found)
