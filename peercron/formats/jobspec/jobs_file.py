"""A job file that has been read, and the error that only its text shows."""

from __future__ import annotations

from typing import Any

from peercron.errors import ConfigError, Problem
from peercron.first_use import dataclass


@dataclass(frozen=True, slots=True)
class JobsFile:
    """A job file: a name for error messages, its text with all line ends converted to LF, and its parsed content."""

    name: str
    text: str
    document: dict[str, Any]


class MisplacedKey(ConfigError):
    """A key of a job stands below the header of a table that takes any key, so TOML gives it to that table."""

    def __init__(self, key: str, *, header: str, line: int) -> None:
        advice = f'move it above that header, or write "{key}" in quotes if it belongs to that table'
        super().__init__(
            [Problem(f"line {line}", f"`{key}` stands below {header}, so it is no key of the job; {advice}")]
        )
        self.line = line
