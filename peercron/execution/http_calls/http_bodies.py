"""Keeps the beginning and the end of the body of a response."""

from __future__ import annotations

from peercron.execution.constants import HTTP_BODY_BYTES_MAX, HTTP_BODY_END_BYTES_MAX
from peercron.system.redaction.masking import PIECE_BYTES_MAX, Mask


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
