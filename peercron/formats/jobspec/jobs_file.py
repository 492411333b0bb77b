"""A job file that has been read."""

from __future__ import annotations

from typing import Any

from peercron.first_use import dataclass


@dataclass(frozen=True, slots=True)
class JobsFile:
    """A job file: a name for error messages, its text with all line ends converted to LF, and its parsed content."""

    name: str
    text: str
    document: dict[str, Any]
