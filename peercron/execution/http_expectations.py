"""Checks whether the body of an HTTP response has the text and the JSON values that a task expects."""

from __future__ import annotations

import codecs
import json
from contextlib import suppress
from typing import Any

from peercron.core.model.task_kinds import HttpTask
from peercron.system.redaction.masking import NO_MASK, Mask


def flaw_of_response(task: HttpTask, body: bytes, charset: str | None, mask: Mask = NO_MASK) -> str:
    """Return how the body differs from what the task expects, or "" if it meets all expectations.

    A value of the body is masked before it is shortened, because the rest of a secret could not be recognized.

    >>> flaw_of_response(HttpTask("GET", "http://x/", expect_body="done"), b"failed", None)
    "does not contain 'done'"
    """
    text = _decode(body, charset)
    if task.expect_body not in text:
        return f"does not contain {task.expect_body!r:.100}"
    if not task.expect_json:
        return ""
    try:
        found = json.loads(text.removeprefix("\ufeff"))
    except (ValueError, RecursionError):
        return "is not JSON"
    return _difference(json.loads(task.expect_json), found, "the JSON", mask)


def _decode(body: bytes, charset: str | None) -> str:
    with suppress(LookupError, UnicodeError):
        # Ignore the charset punycode, which is meant for host names: decoding a large body with it would take minutes.
        if charset and codecs.lookup(charset).name != "punycode":
            return body.decode(charset, "replace")
    return body.decode(errors="replace")


def _difference(expected: Any, found: Any, place: str, mask: Mask) -> str:
    """Describe the first value in `found` that differs from `expected`, or return "" if none differs.

    An object in `found` may have extra keys. But objects inside a list must match exactly.
    """
    if isinstance(expected, dict) and isinstance(found, dict):
        for key, value in expected.items():
            inner = key if place == "the JSON" else f"{place}.{key}"
            if key not in found:
                return f"has no {inner:.100}"
            if problem := _difference(value, found[key], inner, mask):
                return problem
        return ""
    if _are_equal(expected, found):
        return ""
    return f"has {mask.text(json.dumps(found)[:4_096]):.100} as {place:.100}, not {json.dumps(expected):.100}"


def _are_equal(expected: Any, found: Any) -> bool:
    """Compare two JSON values. 5 and 5.0 are equal. Unlike in Python, True and 1 differ."""
    if isinstance(expected, dict) and isinstance(found, dict):
        return expected.keys() == found.keys() and all(_are_equal(expected[key], found[key]) for key in expected)
    if isinstance(expected, list) and isinstance(found, list):
        return len(expected) == len(found) and all(map(_are_equal, expected, found))
    return isinstance(expected, bool) == isinstance(found, bool) and bool(expected == found)
