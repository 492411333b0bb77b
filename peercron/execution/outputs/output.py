"""The output of an attempt: masked, written to its segments as it comes, and its tail for the replicated state."""

from __future__ import annotations

import os
import re
from collections import deque
from contextlib import suppress
from typing import Final, NamedTuple

from peercron.clock import Clock, SystemClock
from peercron.core.limits import (
    ATTEMPT_OUTPUT_BYTES,
    ERROR_OUTPUT_BYTES_MAX,
    OUTPUT_SEGMENT_BYTES,
    OUTPUT_TAIL_BYTES_MAX,
)
from peercron.execution.constants import OUTPUT_CHUNK_BYTES
from peercron.execution.outputs.pieces import read_pieces, size_of
from peercron.execution.outputs.segments import REST_IS_LOST, SegmentWriter
from peercron.formats.outputs.short_form import END_BYTES_MAX
from peercron.system.redaction.masking import Mask, MaskedStream
from peercron.system.text.error_lines import KEPT_MARK, SEARCHED_BYTES_MAX, find_error_line, shortened

#: After a failed write, the next try waits this long, because a full disk can be slow to refuse.
RETRY_MS = 1_000
#: If a tail is only part of the output, it begins with this line, which says how many earlier bytes are missing.
_CUT_LINE = "... {} bytes before this ...\n"
#: Matches _CUT_LINE and the optional line after it, which keeps a failure's error line from the omitted bytes. The
#: pattern is compiled at the import, or else each shepherd would compile it for its first attempt.
_CUT = re.compile(rf"\.\.\. (\d+) bytes before this \.\.\.\n(?:{re.escape(KEPT_MARK)}.*\n)?")
_CUT_LINE_BYTES_MAX = len(_CUT_LINE.format(2**63))
#: A tail should not start in the middle of a line. So up to this many bytes are skipped to reach the next line.
_PARTIAL_LINE_BYTES_MAX = 256
#: A tail that `text_tail` has cut is at least this long.
_FULL_TAIL_BYTES_MIN = OUTPUT_TAIL_BYTES_MAX - _CUT_LINE_BYTES_MAX - _PARTIAL_LINE_BYTES_MAX
#: The second and later bytes of a UTF-8 character.
_CONTINUATION = bytes(range(0x80, 0xC0))

assert SEARCHED_BYTES_MAX <= END_BYTES_MAX, "the error line is searched in bytes that follow each other"
assert OUTPUT_CHUNK_BYTES <= END_BYTES_MAX


class _End:
    """The last SEARCHED_BYTES_MAX bytes of a stream, and the size of the whole stream."""

    def __init__(self) -> None:
        self.data = bytearray()
        self.size = 0

    @property
    def has_text(self) -> bool:
        return bool(self.data.strip())

    def add(self, chunk: bytes) -> None:
        self.size += len(chunk)
        if len(chunk) >= SEARCHED_BYTES_MAX:  # a buffer that grows and shrinks would fault its pages in each time
            self.data[:] = memoryview(chunk)[-SEARCHED_BYTES_MAX:]
        else:
            self.data += chunk
            del self.data[:-SEARCHED_BYTES_MAX]

    def text(self, limit: int, *, error_line_from: _End | None) -> str:
        """Return `text_tail` of the stream. If that is cut, it keeps the error line of `error_line_from`."""
        tail = text_tail(bytes(self.data), before=self.size - len(self.data), limit=limit)
        if error_line_from is None or not split_tail(tail)[0]:
            return tail
        return _with_error_line(tail, error_line_from.data.decode(errors="replace"), limit)


class Output:
    """The output of one attempt, of which `bytes_max` are kept (0: the default). The first byte creates its file.

    If a file cannot be written, the job goes on, and the tail is still available. The files catch up when the disk
    takes bytes again; see `Backlog`. `error` holds the reason as long as they lack something.
    """

    def __init__(self, path: str, bytes_max: int = 0, clock: Clock | None = None) -> None:
        self._writer = SegmentWriter(path, bytes_max or ATTEMPT_OUTPUT_BYTES)
        self._clock = clock or SystemClock()
        self._end, self._end_of_errors = _End(), _End()
        self.error = ""
        self._backlog: Backlog | None = None
        self._tried_ms = 0
        #: The `error` of a backlog that has dropped bytes.
        self._lasting_error = ""
        #: Each stream is masked by itself, because the other one can come between two parts of a secret.
        self._stream: MaskedStream | None = None
        self._error_stream: MaskedStream | None = None

    def hide(self, mask: Mask) -> None:
        """Mask these secrets in all that is written from now on."""
        self._stream, self._error_stream = (MaskedStream(mask), MaskedStream(mask)) if mask else (None, None)

    def write(self, chunk: bytes) -> None:
        self._keep(chunk if self._stream is None else self._stream.feed(chunk))

    def write_error(self, chunk: bytes) -> None:
        """Write bytes of a standard error that has a pipe of its own."""
        self._keep_error(chunk if self._error_stream is None else self._error_stream.feed(chunk))

    def _keep_error(self, chunk: bytes) -> None:
        self._end_of_errors.add(chunk)
        self._keep(chunk)

    def _keep(self, chunk: bytes) -> None:
        self._end.add(chunk)
        if chunk:
            self._write(chunk, self._clock.wall_ms())

    def _write(self, chunk: bytes, now_ms: int) -> None:
        if self._backlog is None:
            try:
                self._writer.write(chunk, now_ms)
            except OSError as error:
                self.error, self._tried_ms = error.strerror or "input/output error", now_ms
                self._backlog, chunk = Backlog(self._writer), chunk[self._writer.size - self._end.size :]
            else:
                return
        self._backlog.add(chunk, now_ms)
        if abs(now_ms - self._tried_ms) >= RETRY_MS:
            self._tried_ms = now_ms
            self._catch_up()
        if self._backlog is not None:
            self._writer.mark_unwritten()

    def _catch_up(self) -> None:
        if self._backlog is not None:
            with suppress(OSError):
                self._backlog.write()
                self._writer.mark_written()
                self.error = self._lasting_error = self.error if self._backlog.has_dropped else self._lasting_error
                self._backlog = None

    def finish(self) -> None:
        """Write what masking has held back, and close the files."""
        if self._stream is not None and self._error_stream is not None:
            self._keep(self._stream.feed(b"", is_last=True))
            self._keep_error(self._error_stream.feed(b"", is_last=True))
            self._stream = self._error_stream = None
        self._catch_up()
        if self._backlog is not None:
            self._backlog = None
            self._writer.mark_unwritten()
            self._writer.overwrite_end(f"{REST_IS_LOST}{self.error} ...\n".encode())
        self._writer.close()

    def tail(self, *, has_failed: bool = False) -> str:
        """Return the end of the output as text; see `text_tail`. The tail of a failure always has the error line."""
        searched = self._end_of_errors if self._end_of_errors.has_text else self._end
        return self._end.text(OUTPUT_TAIL_BYTES_MAX, error_line_from=searched if has_failed else None)

    def error_tail(self) -> str:
        """Return the end of what `write_error` got, with its error line. Empty: it got only white space."""
        errors = self._end_of_errors
        return errors.text(ERROR_OUTPUT_BYTES_MAX, error_line_from=errors) if errors.has_text else ""


def read_end(path: os.PathLike[str]) -> tuple[bytes, int]:
    """Return the end of an output, and the number of bytes before it. An output that cannot be read is empty."""
    end, before = b"", 0
    try:
        for piece in read_pieces(path, max(0, size_of(path) - END_BYTES_MAX)):
            follows = piece.offset == before + len(end)
            end, before = (end + piece.data, before) if follows else (piece.data, piece.offset)
    except OSError:
        return b"", 0
    return end[-END_BYTES_MAX:], before + max(0, len(end) - END_BYTES_MAX)


def text_tail(data: bytes, before: int = 0, limit: int = OUTPUT_TAIL_BYTES_MAX) -> str:
    r"""Return the end of an output as text of at most `limit` bytes of UTF-8.

    If that is not the whole output, the first line says how many bytes are missing. `before` is the number of bytes
    that came before `data`.

    >>> text_tail(b"done")
    'done'
    >>> text_tail(b"x" * 5_000)[:33]
    '... 2998 bytes before this ...\nxx'
    """
    text = data[: limit + 1].decode(errors="replace")
    if _CUT.match(text):  # the job has written such a line itself, and readers must not take its number for an offset
        text = _CUT_LINE.format(0) + text
    if not before and len(text.encode()) <= limit:
        return text
    room = limit - _CUT_LINE_BYTES_MAX
    start = max(0, len(data) - room)
    if (line_end := data.find(b"\n", start, start + _PARTIAL_LINE_BYTES_MAX)) >= 0:
        start = line_end + 1
    while True:
        partial = data[start : start + 3]
        start += len(partial) - len(partial.lstrip(_CONTINUATION))
        text = data[start:].decode(errors="replace")
        excess = len(text.encode()) - room
        if excess <= 0:
            return _CUT_LINE.format(before + start) + text
        # An invalid byte of `data` becomes U+FFFD, which takes 3 bytes in the text. So skip only a third of the excess
        # (rounded up), and measure again.
        start += (excess + 2) // 3


def shorten_tail(tail: str, limit: int, *, has_failed: bool = False) -> str:
    """Cut off the beginning of a tail that `text_tail` made, so that the tail has at most `limit` bytes.

    If the returned text is only part of the output, its first line says how many bytes are missing. The tail of a
    failure keeps its error line.
    """
    before, rest = split_tail(tail)
    short = text_tail(rest.encode("utf-8", "replace"), before=before, limit=limit)
    return _with_error_line(short, tail, limit) if has_failed and split_tail(short)[0] else short


def without_text(tail: str) -> str:
    """Return a tail that only says how many bytes are missing. An empty one would mean a silent attempt."""
    before, text = split_tail(tail)
    return tail and _CUT_LINE.format(
        before + len(text.replace("\N{REPLACEMENT CHARACTER}", "?").encode(errors="replace"))
    )


def _with_error_line(tail: str, output: str, limit: int) -> str:
    """Return the cut tail of an output. If a stack trace or a clean-up has pushed out the error line, it is added."""
    line = find_error_line(output).text
    if not line or line == find_error_line(tail).text:
        return tail
    room = limit // 3
    line = shortened(line, room * len(line) // len(line.encode(errors="replace")))
    kept = (KEPT_MARK + line).encode(errors="replace")[: limit // 2].decode(errors="ignore") + "\n"
    before, rest = split_tail(shorten_tail(tail, limit - len(kept.encode())))
    return _CUT_LINE.format(before) + kept + rest


def ends_at(tail: str, end: int) -> bool | None:
    """Return whether an output with this tail ends at this offset, or before. None: the tail does not tell.

    >>> ends_at("done", 4), ends_at("done", 3), ends_at("", 3)
    (True, False, None)
    """
    before, text = split_tail(tail)
    size = before + len(text.encode(errors="replace"))
    if not text or end >= size:
        return True if text else None
    # Each invalid byte may be counted three times. A tail that was shortened may no longer show these bytes.
    was_shortened = before > 0 and (KEPT_MARK in tail or len(tail.encode(errors="replace")) < _FULL_TAIL_BYTES_MIN)
    is_vague = was_shortened or "\N{REPLACEMENT CHARACTER}" in text
    return None if is_vague and end + 2 * OUTPUT_TAIL_BYTES_MAX >= size and end else False


def split_tail(tail: str) -> tuple[int, str]:
    """Split off the first line "... N bytes before this ..." of a tail. Returns N and the end of the output.

    If the tail has no such line, N is 0.

    >>> split_tail(text_tail(b"x" * 5_000))[0]
    2998
    """
    line = _CUT.match(tail)
    return (int(line[1]), tail[line.end() :]) if line else (0, tail)


# Holds the bytes of an output that the disk has refused, until it has room again.
#
# The files of an output can lack only whole segments. So the backlog keeps the rest of the segment that was being
# written, and the newest one: at most two segments.

#: Bytes that come within this time share the time of the first one, which bounds the number of parts.
JOINED_MS: Final = 1_000


class _Part(NamedTuple):
    """Bytes of one segment, with the number of the line feeds that were dropped right before them."""

    offset: int
    data: bytearray
    at_ms: int
    dropped_line_feeds: int = 0


class Backlog:
    """The bytes for a writer, from its present size on."""

    def __init__(self, writer: SegmentWriter) -> None:
        self._writer, self._end = writer, writer.size
        self._parts: deque[_Part] = deque()
        self.has_dropped = False

    def add(self, chunk: bytes, now_ms: int) -> None:
        while chunk:
            inside = self._end % OUTPUT_SEGMENT_BYTES
            data, chunk = chunk[: OUTPUT_SEGMENT_BYTES - inside], chunk[OUTPUT_SEGMENT_BYTES - inside :]
            if inside and self._parts and abs(now_ms - self._parts[-1].at_ms) < JOINED_MS:
                self._parts[-1].data.extend(data)
            else:
                self._parts.append(_Part(self._end, bytearray(data), now_ms, 0 if inside else self._drop_newest()))
            self._end += len(data)

    def _drop_newest(self) -> int:
        """Drop all but the first segment. Returns how many line feeds are missing after that one."""
        line_feeds = 0
        while self._parts and _segment_of(self._parts[-1]) > _segment_of(self._parts[0]):
            part, self.has_dropped = self._parts.pop(), True
            line_feeds += part.dropped_line_feeds + part.data.count(b"\n")
        return line_feeds

    def write(self) -> None:
        """Give all to the writer. Raises OSError, and then keeps the rest."""
        while self._parts:
            part = self._parts[0]
            if part.offset > self._writer.size:
                self._writer.skip_to(part.offset, line_feeds=part.dropped_line_feeds)
            self._writer.write(bytes(part.data), part.at_ms)
            self._parts.popleft()


def _segment_of(part: _Part) -> int:
    return part.offset // OUTPUT_SEGMENT_BYTES
