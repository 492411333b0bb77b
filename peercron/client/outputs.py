"""Reads the output of an attempt. A reader that follows it goes on at the same byte when its node fails."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Final

from peercron.client.blocking_connection import Connection
from peercron.client.errors import STREAM_SILENCE_S
from peercron.errors import Busy, NoLeader, PeercronError, Unreachable
from peercron.formats.outputs.frames import MEDIA_TYPE, FrameReader, Note
from peercron.formats.outputs.pieces import Piece, gap_note

#: A follower gives up when no node has answered for this long.
GIVE_UP_S: Final = 300.0
#: The pause before the next node is asked.
PAUSE_S: Final = 0.3
HEADERS: Final = {"Accept": f"{MEDIA_TYPE}, text/plain"}
#: The errors after which another node, or a later try, may succeed.
PASSING: Final = (Unreachable, NoLeader, Busy)


class Patience:
    """Decides when a follower gives up."""

    def __init__(self, give_up_s: float) -> None:
        self._give_up_s = give_up_s
        self._failing_since_s: float | None = None

    def succeeded(self) -> None:
        self._failing_since_s = None

    def failed(self, error: PeercronError, now_s: float) -> None:
        """Raise Unreachable if all tries have failed for too long."""
        self._failing_since_s = now_s if self._failing_since_s is None else self._failing_since_s
        if now_s - self._failing_since_s >= self._give_up_s:
            raise Unreachable(f"gave up after {self._give_up_s:g} s without an answer: {error}") from None


class OutputReader:
    """Turns the responses of one or more nodes into one output. It does no IO.

    The parts are pieces, and a note for each gap. For each request, call `query`, `feed` and `finish`.
    """

    def __init__(self, attempt: int, *, follow: bool) -> None:
        self._query = ({"attempt": str(attempt)} if attempt else {}) | ({"follow": "1"} if follow else {})
        self._offset = 0
        self._reader = FrameReader(0)
        #: True: no source has sent a part of the output. Bytes that were dropped for its size do not count.
        self.is_incomplete = False
        #: True: such a part is lost, or may be. Otherwise it is out of reach, or was removed for a limit.
        self.has_loss = False

    def query(self) -> dict[str, str]:
        """Return the query of the next request, and expect its response."""
        self._reader = FrameReader(self._offset)
        return self._query | ({"offset": str(self._offset)} if self._offset else {})

    def feed(self, chunk: bytes) -> list[Piece | Note]:
        """Take the next bytes of the response. Raises Unreachable if they are invalid."""
        try:
            return self._with_gaps(self._reader.feed(chunk))
        except ValueError as error:
            raise Unreachable(f"the node has sent an invalid output: {error}") from None

    def finish(self) -> None:
        """Take the end of the response. Raises Unreachable if it has ended early."""
        if not self._reader.has_ended:
            raise Unreachable("the response broke off")

    def _with_gaps(self, parts: list[Piece | Note]) -> list[Piece | Note]:
        whole: list[Piece | Note] = []
        for part in parts:
            if isinstance(part, Note):
                self._offset, self.is_incomplete = part.offset, True
                self.has_loss |= bool(part.loss)
                whole.append(part)
            elif part.data:
                whole += [Note(part.offset, gap_note(part.offset - self._offset))] if part.offset > self._offset else []
                self._offset = part.end
                whole.append(part)
        return whole


def text_of(part: Piece | Note) -> bytes:
    return part.text if isinstance(part, Note) else part.data


def read_output(
    connection: Connection, path: str, reader: OutputReader, params: Mapping[str, object], patience: Patience | None
) -> Iterator[Piece | Note]:
    """Yield the parts of an output. With `patience`, go on at the next node if one fails.

    `reader` must then name its attempt. Raises the same errors as `Connection.request`.
    """
    while True:
        opened_s = None
        try:
            silence_s = STREAM_SILENCE_S if patience else None
            query = {**params, **reader.query()}
            with connection.streamed(path, query, HEADERS, silence_s) as (_, chunks):
                opened_s = connection.clock.monotonic()
                for chunk in chunks:
                    yield from reader.feed(chunk)
                    if patience:
                        patience.succeeded()
            reader.finish()
        except PASSING as error:
            if patience is None:
                raise
            now_s = connection.clock.monotonic()
            if opened_s is not None and now_s - opened_s >= STREAM_SILENCE_S:  # the node waits for a live attempt
                patience.succeeded()
            patience.failed(error, now_s)
            connection.addresses = (*connection.addresses[1:], connection.addresses[0])
            connection.pause(PAUSE_S)
        else:
            return
