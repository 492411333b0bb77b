"""Finds out where the code asks for a rule one level too early, and switches the rule on there."""

from __future__ import annotations

import inspect
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from functools import cache
from typing import Any, Final, NamedTuple

import pytest

from peercron.core import rules

#: Name -> level of each rule that some check must notice.
CHECKED: Final = {
    name: rules.first_level(rule) for name, rule in vars(rules).items() if isinstance(rule, frozenset) and 4 not in rule
}


class Branch(NamedTuple):
    """A line of the product that asks for a rule. Without a module, it stands for all such lines."""

    rule: str
    module: str = ""
    line: int = 0

    def __str__(self) -> str:
        return f"{self.rule} at {self.module}:{self.line}" if self.module else self.rule


class _Switch:
    """Stands in for a rule. Only the product sees it on too early, so a test of the table itself notices nothing."""

    def __init__(self, name: str, asked: set[Branch], early: Branch | None) -> None:
        self._name, self._rule, self._asked, self._early = name, getattr(rules, name), asked, early

    def __iter__(self) -> Iterator[int]:
        return iter(self._rule)

    def __contains__(self, level: int) -> bool:
        if level == CHECKED[self._name] - 1:
            caller = sys._getframe(1)
            if (module := caller.f_globals["__name__"]).startswith("peercron."):
                branches = Branch(self._name), Branch(self._name, module, caller.f_lineno)
                self._asked.update(branches)
                return self._early in branches
        return level in self._rule


@cache
def _caches() -> set[Any]:
    """Return the functions of the core that remember their results for a level."""
    core = [vars(module) for name, module in list(sys.modules.items()) if name.startswith("peercron.core.")]
    cached = {value for names in core for value in names.values() if hasattr(value, "cache_clear")}
    return {function for function in cached if "level" in inspect.signature(function).parameters}


@contextmanager
def switched(early: Branch | None = None) -> Iterator[set[Branch]]:
    """Switch `early` on one level too early. Yields the set of the branches that the block reaches at such a level."""
    asked: set[Branch] = set()
    with pytest.MonkeyPatch.context() as patch:
        for name in CHECKED:
            patch.setattr(rules, name, _Switch(name, asked, early))
        _clear_caches()
        try:
            yield asked
        finally:
            _clear_caches()


def _clear_caches() -> None:
    for function in _caches():
        function.cache_clear()
