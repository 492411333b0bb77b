"""There are no import cycles."""

from __future__ import annotations

import grimp


def in_a_cycle(imports: dict[str, set[str]]) -> set[str]:
    """Return the modules that are in an import cycle or between two cycles.

    >>> sorted(in_a_cycle({"a": {"b"}, "b": {"c"}, "c": {"b"}, "d": set()}))
    ['b', 'c']
    """
    left = {module: set(imported) for module, imported in imports.items()}
    while removable := {module for module, imported in left.items() if not imported & left.keys()} | (
        left.keys() - {imported for found in left.values() for imported in found}
    ):
        left = {module: imported for module, imported in left.items() if module not in removable}
    return set(left)


def test_a_cycle_is_found() -> None:
    assert in_a_cycle({"a": {"b"}, "b": {"c"}, "c": {"b"}, "d": set()}) == {"b", "c"}


def test_there_are_no_import_cycles() -> None:
    """Imports for type checking count too."""
    graph = grimp.build_graph("peercron", exclude_type_checking_imports=False, cache_dir=None)
    imports = {module: graph.find_modules_directly_imported_by(module) for module in graph.modules}
    assert in_a_cycle(imports) == set()
