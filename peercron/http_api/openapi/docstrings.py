"""Reads the descriptions of routes, objects and fields from docstrings."""

from __future__ import annotations

import inspect
from typing import Final

from peercron.first_use import lazy_pattern

#: Matches the description of one field in a docstring, such as "ttl: lifetime".
_FIELD: Final = lazy_pattern(r"(\w+): (.+)")
#: The line break and the indentation between two lines that describe the same field.
_CONTINUED: Final = lazy_pattern(r"\n +")


def sentences(doc: str) -> tuple[str, str]:
    """Return the first sentence of a docstring, and the rest."""
    first, *rest = inspect.cleandoc(doc).split("\n\n")
    head, _, tail = " ".join(first.split()).partition(". ")
    return head.removesuffix("."), "\n\n".join(filter(None, [tail, *rest]))


def field_descriptions(doc: str) -> dict[str, str]:
    """Return field -> text, from the lines like "ttl: lifetime" after the first paragraph."""
    lines = _CONTINUED.sub(" ", doc.partition("\n\n")[2]).splitlines()
    return {found[1]: found[2] for line in lines if (found := _FIELD.fullmatch(line))}
