"""Replaces known secrets in text and in streams of bytes."""

from __future__ import annotations

from array import array
from bisect import bisect_left
from collections.abc import Collection, Iterable
from functools import cached_property
from typing import Literal

from peercron.system.redaction.secret_forms import forms_of

MASK = b"***"
#: A longer form of a secret is searched for in pieces of this size. So a stream holds back less than this.
PIECE_BYTES_MAX = 128
#: If the data ends with at least this much of the beginning of a secret, that counts as a secret that was cut off.
CUT_BYTES_MIN = 8
#: Shorter data is searched for each piece. That is faster than building the tables of `_Words`.
_INDEXED_BYTES_MIN = 2_048
#: The same for so few pieces.
_INDEXED_PIECES_MIN = 8
_WORDS: tuple[tuple[Literal["I", "Q"], int], ...] = (("Q", 8), ("I", 4))


class _Words:
    """Tells in one pass which pieces may be in some data, however many pieces there are.

    The data is read as machine words. Wherever a piece of at least two words, less one byte, stands in the data, one
    of these words begins within the first word of the piece, and lies inside the piece.
    """

    def __init__(self, pieces: Iterable[bytes], word: Literal["I", "Q"], width: int) -> None:
        self._word, self._width = word, width
        self._pieces: dict[int, list[bytes]] = {}
        for piece in pieces:
            for start in range(width):
                self._pieces.setdefault(memoryview(piece[start : start + width]).cast(word)[0], []).append(piece)
        self._words = frozenset(self._pieces)

    def candidates(self, data: bytes) -> Iterable[bytes]:
        words = array(self._word, data[: len(data) - len(data) % self._width])  # faster than a memoryview
        return (piece for word in self._words.intersection(words) for piece in self._pieces[word])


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
        for piece in self._candidates(data):
            start = data.find(piece)
            while start >= 0:
                found.append((start, start + len(piece)))
                start = data.find(piece, start + 1)
        return found

    def _candidates(self, data: bytes) -> Collection[bytes]:
        if len(data) < _INDEXED_BYTES_MIN:
            return self._pieces
        others, indexes = self._indexes
        return set(others).union(*(index.candidates(data) for index in indexes))

    @cached_property
    def _indexes(self) -> tuple[list[bytes], list[_Words]]:
        """The pieces that are always searched for, and the tables of the other ones."""
        others, indexes = self._pieces, []
        for word, width in _WORDS:
            long = [piece for piece in others if len(piece) >= 2 * width - 1]
            if len(long) >= _INDEXED_PIECES_MIN:
                others = [piece for piece in others if len(piece) < 2 * width - 1]
                indexes.append(_Words(long, word, width))
        return others, indexes

    @cached_property
    def _alphabet(self) -> bytes:
        """The bytes that occur in any piece."""
        return bytes(set(b"".join(self._pieces)))

    def open_end(self, data: bytes) -> int:
        """Return where the data ends with the beginning of a secret, or its length if it does not."""
        end = data[1 - PIECE_BYTES_MAX :]
        for start in range(len(data) - len(end) + len(end.rstrip(self._alphabet)), len(data)):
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
        #: Where the last mask ends, counted from the first held byte. -1: before that byte.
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
