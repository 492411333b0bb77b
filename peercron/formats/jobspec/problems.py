"""How the other modules here report problems of a job, and the checks that several of them share."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Protocol

from peercron.core import limits
from peercron.formats.jobspec.spellings import plain_duration
from peercron.units import format_duration, parse_duration_ms


class AddProblem(Protocol):
    """Records a problem of the job. Takes the key whose value is wrong, and a message for users."""

    def __call__(self, key: str, message: str) -> None: ...


def duration_ms(
    key: str, text: str, add_problem: AddProblem, *, min_ms: int = 0, max_ms: int = limits.TIMEOUT_MS_MAX
) -> int:
    """Return a duration in ms. If it is invalid, add a problem and return `min_ms`, so that reading can go on."""
    try:
        found_ms = _parse_ms(text)
    except ValueError as error:
        add_problem(key, str(error))
        return min_ms
    if not min_ms <= found_ms <= max_ms:
        add_problem(key, f"must be from {format_duration(min_ms)} to {format_duration(max_ms)}; got {text}")
        return min_ms
    return found_ms


def _parse_ms(text: str) -> int:
    try:
        return parse_duration_ms(text)
    except ValueError:
        if (plain := plain_duration(text)) == text:
            raise
        return parse_duration_ms(plain)


def exactly_one_of(keys: Sequence[str], given: Sequence[str]) -> str:
    """Return the error message for a table that must have exactly one of `keys`. `given` lists those that it has.

    >>> exactly_one_of(["process", "service", "endpoint"], [])
    'give exactly one of process, service and endpoint; got none'
    """
    return f"give exactly one of {', '.join(keys[:-1])} and {keys[-1]}; got {' and '.join(given) or 'none'}"
