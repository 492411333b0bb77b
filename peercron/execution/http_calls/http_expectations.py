"""Keeps the ends of the body of an HTTP response, and checks whether it has what a task expects."""

from __future__ import annotations

import codecs
import json
from contextlib import suppress
from typing import Any, Final

from peercron.core.model.task_kinds import HttpTask
from peercron.execution.constants import HTTP_BODY_BYTES_MAX, HTTP_BODY_END_BYTES_MAX, HTTP_JSON_BYTES_MAX
from peercron.system.redaction.masking import NO_MASK, PIECE_BYTES_MAX, Mask

#: Python's codecs that are no charsets of the web. Their decoders take minutes, or hold back any number of bytes.
_IGNORED_CHARSETS: Final = ("punycode", "utf-7", "unicode-escape", "raw-unicode-escape")


class BodyCheck:
    """Checks a body that arrives in chunks. It searches all of it, and holds it only for `expect_json`.

    >>> check = BodyCheck(HttpTask("GET", "http://x/", expect_body="done"), None)
    >>> check.add(b"failed")
    >>> check.flaw()
    "does not contain 'done'"
    """

    def __init__(self, task: HttpTask, charset: str | None, encoding: str = "") -> None:
        """`encoding`: how the chunks are still compressed."""
        self._task, self._encoding = task, encoding
        self._charset = _codec_name(charset)
        self._decoder = codecs.getincrementaldecoder(self._charset)("replace")
        self._is_found = not task.expect_body
        #: The end of the searched text, in which the expected text may begin.
        self._searched = ""
        #: Why the body could not be searched.
        self._undecodable = ""
        self._json = bytearray()
        self._size = 0

    def add(self, chunk: bytes) -> None:
        self._size += len(chunk)
        if self._task.expect_json and self._size <= HTTP_JSON_BYTES_MAX:
            self._json += chunk
        if not self._is_found and not self._undecodable:
            try:
                text = self._searched + self._decoder.decode(chunk)
            except UnicodeError as error:  # such as UTF-16 without a byte-order mark
                self._undecodable = f"could not be read in its charset {self._charset}: {error}"
                return
            self._is_found = self._task.expect_body in text
            self._searched = text[-len(self._task.expect_body) :]

    def flaw(self, mask: Mask = NO_MASK) -> str:
        """Return how the complete body differs from what the task expects, or "" if it meets all expectations.

        A value of the body is masked before it is shortened, because the rest of a secret could not be recognized.
        """
        if self._encoding and (self._task.expect_body or self._task.expect_json):
            return f"could not be checked: it is compressed with {self._encoding}; let the server send gzip"
        if not self._is_found:
            return self._undecodable or f"does not contain {self._task.expect_body!r:.100}"
        if not self._task.expect_json:
            return ""
        if self._size > HTTP_JSON_BYTES_MAX:
            return (
                f"could not be checked: it has {self._size} bytes, and expect.json takes at most "
                f"{HTTP_JSON_BYTES_MAX}; use expect.body"
            )
        try:
            found = json.loads(self._json.decode(self._charset, "replace").removeprefix("\ufeff"))
        except (ValueError, RecursionError):
            return "is not JSON"
        return _difference(json.loads(self._task.expect_json), found, "the JSON", mask)


def _codec_name(charset: str | None) -> str:
    with suppress(LookupError, ValueError):
        if charset and (name := codecs.lookup(charset).name) not in _IGNORED_CHARSETS:
            b"a".decode(name, "replace")  # raises an error unless the codec is one for text
            return name
    return "utf-8"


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


# Keeps the beginning and the end of the body of a response.


class KeptBody:
    """The first HTTP_BODY_BYTES_MAX bytes of a body, and at least its last HTTP_BODY_END_BYTES_MAX."""

    def __init__(self) -> None:
        self.data = bytearray()
        self._dropped = 0

    def add(self, chunk: bytes) -> None:
        self.data += chunk
        if (excess := len(self.data) - HTTP_BODY_BYTES_MAX - HTTP_BODY_END_BYTES_MAX) > 0:
            del self.data[HTTP_BODY_BYTES_MAX : HTTP_BODY_BYTES_MAX + excess]
            self._dropped += excess

    def output(self, mask: Mask) -> bytes:
        """Return the masked bytes, with a line in the place of those that were dropped."""
        data = bytes(self.data)
        if not self._dropped:
            return mask.data(data)
        start, end = mask.data(data[:HTTP_BODY_BYTES_MAX]), mask.data(data[HTTP_BODY_BYTES_MAX:])
        if mask:  # a secret may cross either edge of the gap, and the mask does not recognize its parts
            start, end = start[: mask.open_end(start)], end[PIECE_BYTES_MAX:]
        size = len(data) + self._dropped
        return (
            start + f"\n... the middle of the response was read, but not kept: {size} bytes in all ...\n".encode() + end
        )
