"""The one function that copies a row with changed fields. This module does not load msgspec."""

from __future__ import annotations

import dataclasses
from typing import TYPE_CHECKING

if TYPE_CHECKING:  # mypy checks the names and types of the fields only in calls of this function
    from dataclasses import replace as replace
else:

    def replace(row: object, /, **changes: object) -> object:
        """Return a copy of a Struct or a dataclass with these changes, like `copy.replace` of Python 3.13."""
        if (copy := getattr(row, "__replace__", None)) is not None:
            return copy(**changes)
        return dataclasses.replace(row, **changes)
