"""Replaces known secrets in text and in streams of bytes."""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterable

from peercron.system.text.secret_forms import forms_of

MASK = b"***"
#: A longer form of a secret is searched for in pieces of this size. So a stream holds back less than this.
PIECE_BYTES_MAX = 128
#: If the data ends with at least this much of the beginning of a secret, that counts as a secret that was cut off.
CUT_BYTES_MIN = 8


class Mask:
    """Replaces secrets, in each of their usual forms. It is false if it has nothing to replace.

    >>> Mask(["hunter2"]).text("login hunter2 aHVudGVyMg==")
    'login *** ***'
    """

    def __init__(self, secrets: Iterable[str] = ()) -> None:
        self._pieces = sorted(
            {
                form[:end][-PIECE_BYTES_MAX:]
                for secret in secrets
                for form in forms_of(secret)
                for end in range(PIECE_BYTES_MAX, len(form) + PIECE_BYTES_MAX, PIECE_BYTES_MAX)
            }
        )

    def __bool__(self) -> bool:
        return bool(self._pieces)

    def data(self, data: bytes) -> bytes:
        return MaskedStream(self).feed(data, is_last=True) if self else data

    def text(self, text: str) -> str:
        if not self:
            return text
        try:
            data = text.encode(errors="surrogateescape")
        except UnicodeEncodeError:
            data = text.encode(errors="backslashreplace")
        return self.data(data).decode(errors="surrogateescape")

    def spans(self, data: bytes) -> list[tuple[int, int]]:
        """Return the start and end of each secret in the data, in no order. They may overlap."""
        found = []
        for piece in self._pieces:
            start = data.find(piece)
            while start >= 0:
                found.append((start, start + len(piece)))
                start = data.find(piece, start + 1)
        return found

    def open_end(self, data: bytes) -> int:
        """Return where the data ends with the beginning of a secret, or its length if it does not."""
        for start in range(max(0, len(data) - PIECE_BYTES_MAX + 1), len(data)):
            rest = data[start:]
            longer = bisect_left(self._pieces, rest + b"\0")
            if longer < len(self._pieces) and self._pieces[longer].startswith(rest):
                return start
        return len(data)


NO_MASK = Mask()


class MaskedStream:
    """Masks data that arrives in chunks. The result does not depend on where the chunks end.

    It holds back only bytes that may begin a secret, so that people who follow a log see each line at once.
    """

    def __init__(self, mask: Mask) -> None:
        self._mask = mask
        self._held = b""
        #: Where the last mask or gap ends, counted from the first held byte. -1: before that byte.
        self._covered = -1

    def feed(self, chunk: bytes, *, is_last: bool = False) -> bytes:
        """Return the bytes that are now known to be free of secrets."""
        data = self._held + chunk
        spans, end = self._mask.spans(data), self._mask.open_end(data)
        if is_last:
            spans += [(end, len(data))] if len(data) - end >= CUT_BYTES_MIN else []
            end = len(data)
        parts, covered = [], self._covered
        for start, stop in sorted(span for span in spans if span[0] < end):
            if start > covered:
                parts += [data[max(0, covered) : start], MASK]
            covered = max(covered, stop)
        parts.append(data[max(0, covered) : end])
        self._held, self._covered = data[end:], max(-1, covered - end)
        return b"".join(parts)

    def skip(self) -> int:
        """Go on after a gap in the data. Returns how many further bytes are dropped.

        These are the held bytes, and the first ones after the gap, which may be the rest of a secret.
        """
        dropped = len(self._held) + PIECE_BYTES_MAX
        self._held, self._covered = b"", PIECE_BYTES_MAX
        return dropped
