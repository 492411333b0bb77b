"""The product writes `f(a, b)`, and not `f(*(a, b))`, which only keeps the formatter from wrapping."""

from __future__ import annotations

import ast

from tests.style.project_tools import ROOT


def lines_that_unpack_a_literal(source: str) -> list[int]:
    nodes = ast.walk(ast.parse(source)) if "*(" in source or "*[" in source else ()
    return [
        node.lineno for node in nodes if isinstance(node, ast.Starred) and isinstance(node.value, ast.Tuple | ast.List)
    ]


def test_only_literals_are_found() -> None:
    assert lines_that_unpack_a_literal("f(*(a, b))\n{*[a, b]}\nf(*(a or b), *[x for x in a])") == [1, 2]


def test_the_product_unpacks_no_literal() -> None:
    found = [
        f"{path.relative_to(ROOT)}:{line}"
        for path in sorted((ROOT / "peercron").rglob("*.py"))
        for line in lines_that_unpack_a_literal(path.read_text(encoding="utf-8"))
    ]
    assert found == []
