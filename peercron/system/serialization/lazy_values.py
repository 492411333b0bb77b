"""Evaluates the lazy values of Django, such as those of `gettext_lazy`. Django is used only if it is imported."""

from __future__ import annotations

import sys
from collections.abc import Mapping
from dataclasses import fields, is_dataclass
from itertools import chain, islice
from typing import Any, Final

from peercron.core.limits import VALUE_BYTES_MAX

_MODULE: Final = "django.utils.functional"
_PLAIN: Final = frozenset({str, int, float, bool, bytes, type(None)})


def is_lazy(value: object) -> bool:
    return isinstance(value, getattr(sys.modules.get(_MODULE), "Promise", ()))


def evaluated(value: Any) -> Any:
    """Return what a lazy value stands for now, such as a text in the active language. Other values stay."""
    if not is_lazy(value):
        return value
    found = getattr(value, "_proxy____cast", value.__str__)()  # `str` alone would make text of a lazy number
    return str.__str__(found) if isinstance(found, str) else evaluated(found)  # the state takes no SafeString


def has_lazy_part(value: object) -> bool:
    """Return whether a value has a lazy part. Each part takes a byte, so one with more parts is too long anyway."""
    parts: list[Any] = [value] if _MODULE in sys.modules else []
    for part in parts:
        if type(part) in _PLAIN:
            continue
        inner: Any = ()
        if isinstance(part, Mapping):
            inner = chain.from_iterable(part.items())
        elif isinstance(part, list | tuple | set | frozenset):
            inner = part
        elif is_dataclass(part) and not isinstance(part, type):
            inner = [getattr(part, field.name) for field in fields(part)]
        elif is_lazy(part):
            return True
        parts += islice(inner, VALUE_BYTES_MAX - len(parts))
    return False
