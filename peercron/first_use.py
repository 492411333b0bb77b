"""A dataclass and a pattern that are compiled at their first use, and not at each start of a process.

Python stores no bytecode for either. A node defines hundreds of them, and most starts use only a few. With the
standard library's, the imports of a node take a quarter more processor time (444 ms instead of 351).
"""

from __future__ import annotations

import dataclasses
import re
from collections.abc import Callable
from typing import TYPE_CHECKING, Any, NoReturn

__all__ = ["dataclass", "lazy_pattern"]


class _Method:
    """Stands for a method of a dataclass. At its first use, it is replaced by the one that Python writes."""

    def __init__(self, row: type, name: str, *, frozen: bool, slots: bool) -> None:
        self._row, self._name, self._frozen, self._slots = row, name, frozen, slots

    def __get__(self, instance: object, owner: type | None = None) -> Any:
        row, name = self._row, self._name
        keys = ("default", "default_factory", "init", "repr", "hash", "compare", "kw_only")
        fields = [
            (each.name, each.type, dataclasses.field(**{key: getattr(each, key) for key in keys}))
            for each in dataclasses.fields(row)
        ]
        twin = dataclasses.make_dataclass(
            row.__name__,
            fields,
            namespace={key: getattr(row, key) for key in ("__doc__", "__post_init__") if hasattr(row, key)},
            init=name == "__init__",
            repr=name == "__repr__",
            eq=name == "__eq__",
            unsafe_hash=name == "__hash__",
            frozen=self._frozen and name in ("__init__", "__getstate__", "__setstate__"),
            slots=self._slots,
        )
        setattr(row, name, method := vars(twin)[name])
        return method.__get__(instance, owner)


def _refuse_change(row: object, name: str, *_: object) -> NoReturn:
    raise dataclasses.FrozenInstanceError(f"cannot change field {name!r} of {type(row).__name__}")


def _declare(plain: type, *, frozen: bool = False, slots: bool = False, eq: bool = True, kw_only: bool = False) -> Any:
    plain.__doc__ = plain.__doc__ or plain.__name__  # or else `dataclass` would work out a signature for it
    options = {"slots": slots, "kw_only": kw_only, "frozen": frozen and dataclasses.is_dataclass(plain)}  # as its base
    row: Any = dataclasses.dataclass(init=False, repr=False, eq=False, **options)(plain)
    row.__dataclass_params__.frozen = frozen  # for its subclasses
    names = ["__init__", "__repr__", *["__eq__"] * eq, *["__hash__"] * (eq and frozen)]
    names += ["__getstate__", "__setstate__"] * (frozen and slots)
    methods: dict[str, object] = {name: _Method(row, name, frozen=frozen, slots=slots) for name in names}
    if frozen:
        methods |= {"__setattr__": _refuse_change, "__delattr__": _refuse_change}
    elif eq:
        methods["__hash__"] = None
    for name, method in methods.items():
        if vars(row).get(name) is None:
            setattr(row, name, method)
    return row


class _Pattern:
    def __init__(self, text: str | bytes, flags: int = 0) -> None:
        self.pattern, self._flags = text, flags

    def __getattr__(self, name: str) -> object:
        if name.startswith("_"):
            raise AttributeError(name)
        setattr(self, name, found := getattr(re.compile(self.pattern, self._flags), name))
        return found


if TYPE_CHECKING:
    from dataclasses import dataclass
    from re import compile as lazy_pattern
else:
    #: Like `re.compile`. Call its methods: the functions of `re` do not take it.
    lazy_pattern = _Pattern

    def dataclass(**options: bool) -> Callable[[type], type]:
        """Like `dataclasses.dataclass(…)`."""
        return lambda plain: _declare(plain, **options)
