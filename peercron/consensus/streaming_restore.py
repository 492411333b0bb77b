"""Streaming restore: the state machine reads a snapshot while its chunks arrive, and uses it once it is verified."""

from __future__ import annotations

from typing import Protocol

from peercron.consensus.snapshot_store import header_end


class Restoration(Protocol):
    """A state that is being read from a snapshot, and is not in use yet."""

    def feed(self, chunk: bytes) -> None:
        """Read the next bytes. They are not verified, so this may raise any error. Nothing is fed after an error."""

    def take_over(self) -> None:
        """Replace the state of the state machine by the state that was read from the snapshot.

        Call this when all bytes of the snapshot have arrived and are verified.

        Raises:
            TooOld: a newer version wrote the snapshot.
        """


class StreamingRestore:
    """Passes a snapshot, without its header, on to a `Restoration`.

    Until the digest of the whole snapshot is verified, the bytes may be anything. So `feed` does not raise its first
    error but stores it. `take_over`, which is called after the digest is verified, raises the stored error.
    """

    def __init__(self, restoration: Restoration) -> None:
        self._restoration = restoration
        #: The part of the header that has arrived; None once the header is complete.
        self._header: bytes | None = b""
        self._failure: Exception | None = None

    def feed(self, chunk: bytes) -> None:
        """Read the next bytes of the snapshot. If this fails, `take_over` raises the error."""
        if self._failure is not None:
            return
        try:
            if self._header is not None:
                self._header += chunk
                end = header_end(self._header)
                if end is None:
                    return
                chunk, self._header = self._header[end:], None
            self._restoration.feed(chunk)
        except Exception as error:  # noqa: BLE001 - raised in `take_over`
            self._failure = error

    def take_over(self) -> None:
        """Switch the state machine to the state that was read from the snapshot."""
        if self._failure is not None:
            raise self._failure
        self._restoration.take_over()
