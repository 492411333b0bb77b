"""Reads the parameters of a request: names, numbers, flags and durations."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final
from unicodedata import normalize

from peercron.http_api.requests.errors import BadRequest
from peercron.units import parse_duration_ms

#: The longest time that a request waits at the node.
WAIT_MS_MAX: Final = 600_000


def full_key(name: str, namespace: str) -> str:
    """Return "namespace/name". A name without a namespace gets the given one."""
    name = normalize("NFC", name)
    return name if "/" in name else f"{namespace}/{name}"


def query_integer(query: Mapping[str, str], name: str, default: int, *, low: int = 0, high: int = 10**15) -> int:
    text = query.get(name)
    if text is None:
        return default
    if not (text.isascii() and text.isdigit() and len(text) <= 16 and low <= int(text) <= high):
        raise BadRequest(f"query.{name}", f"{text!r}: must be a whole number from {low} to {high}")
    return int(text)


def query_flag(query: Mapping[str, str], name: str) -> bool:
    """Return whether the flag `name` is set. A flag without a value, such as ?verbose, is set."""
    text = query.get(name, "0").lower()
    if text not in ("", "0", "1", "true", "false"):
        raise BadRequest(f"query.{name}", f"{text!r}: must be 1 or 0")
    return text in ("", "1", "true")


def query_duration_ms(query: Mapping[str, str], name: str, default_ms: int, *, max_ms: int) -> int:
    """Return the query parameter `name` as a duration in ms, capped at `max_ms`."""
    try:
        return min(max_ms, parse_duration_ms(query[name])) if name in query else default_ms
    except ValueError as error:
        raise BadRequest(f"query.{name}", str(error)) from None
