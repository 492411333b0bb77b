"""The output of a command, in a file of limited size.

The first part is written to the file as it comes. The last part is kept in memory and appended when the command ends.
So even a job that writes gigabytes uses only OUTPUT_FILE_BYTES_MAX of disk and twice OUTPUT_END_BYTES_MAX of memory.
"""

from __future__ import annotations

import contextlib
import os
import re

from peercron.core.error_lines import KEPT_MARK, SEARCHED_BYTES_MAX, find_error_line, shortened
from peercron.core.limits import OUTPUT_TAIL_BYTES_MAX
from peercron.execution.constants import OUTPUT_END_BYTES_MAX, OUTPUT_HEAD_BYTES_MAX
from peercron.system.text.masking import PIECE_BYTES_MAX, Mask, MaskedStream

#: If a tail is only part of the output, it begins with this line, which says how many earlier bytes are missing.
_CUT_LINE = "... {} bytes before this ...\n"
#: If the error line of a failure is among these bytes, it follows.
_CUT = re.compile(rf"\.\.\. (\d+) bytes before this \.\.\.\n(?:{re.escape(KEPT_MARK)}.*\n)?")
_CUT_LINE_BYTES_MAX = len(_CUT_LINE.format(2**63))
#: A tail should not start in the middle of a line. So up to this many bytes are skipped to reach the next line.
_PARTIAL_LINE_BYTES_MAX = 256
#: The second and later bytes of a UTF-8 character.
_CONTINUATION = bytes(range(0x80, 0xC0))

assert SEARCHED_BYTES_MAX <= OUTPUT_END_BYTES_MAX, "the error line is searched in bytes that follow each other"


class Output:
    """The output of one attempt. The file is created with the first byte.

    If the file cannot be written, the job goes on: `error` then holds the reason, and the tail is still available.
    """

    def __init__(self, path: str) -> None:
        self._path = path
        self._file: int | None = None
        self._head_room = OUTPUT_HEAD_BYTES_MAX
        self._head_tail = b""
        self._end = b""
        self._size = 0
        self.dropped_bytes = 0
        self.error = ""
        self._stream: MaskedStream | None = None
        #: The end of the output, before it is masked. The dropped middle of a long output is never searched.
        self._unmasked = b""
        self._skipped_bytes = 0

    def hide(self, mask: Mask) -> None:
        """Mask these secrets in all that is written from now on."""
        self._stream = MaskedStream(mask) if mask else None

    def write(self, chunk: bytes) -> None:
        if self._stream is None:
            self._keep(chunk)
        elif self._head_room:
            self._keep(self._stream.feed(chunk))
        else:
            joined = self._unmasked + chunk
            self._unmasked = joined[-(OUTPUT_END_BYTES_MAX + PIECE_BYTES_MAX) :]
            self._skipped_bytes += len(joined) - len(self._unmasked)

    def _keep_masked_end(self, stream: MaskedStream) -> None:
        if self._skipped_bytes:
            skipped = self._skipped_bytes + stream.skip()
            self._size += skipped
            self.dropped_bytes += skipped + len(self._end)
            self._end = self._head_tail = b""
        self._keep(stream.feed(self._unmasked, is_last=True))

    def _keep(self, chunk: bytes) -> None:
        self._size += len(chunk)
        head, rest = chunk[: self._head_room], chunk[self._head_room :]
        if head:
            self._head_room -= len(head)
            self._head_tail = (self._head_tail + head)[-SEARCHED_BYTES_MAX:]
            self._write_file(head)
        if rest:
            joined = self._end + rest
            self.dropped_bytes += max(0, len(joined) - OUTPUT_END_BYTES_MAX)
            self._end = joined[-OUTPUT_END_BYTES_MAX:]

    def finish(self) -> None:
        """Append the last part and close the file."""
        if self._stream is not None:
            self._keep_masked_end(self._stream)
            self._stream = None
        if self.dropped_bytes:
            self._write_file(f"\n... {self.dropped_bytes} bytes dropped ...\n".encode())
        self._write_file(self._end)
        if self._file is not None:
            if self.error:
                self._mark_loss(self._file)
            os.close(self._file)
            self._file = None

    def tail(self, *, has_failed: bool = False) -> str:
        """Return the end of the output as text; see `text_tail`. The tail of a failure always has the error line."""
        kept = (self._head_tail + self._end)[-SEARCHED_BYTES_MAX:]
        tail = text_tail(kept, before=self._size - len(kept))
        if not has_failed or not split_tail(tail)[0]:
            return tail
        return _with_error_line(tail, kept.decode(errors="replace"), OUTPUT_TAIL_BYTES_MAX)

    def _mark_loss(self, file: int) -> None:
        """Put the note "the rest of the output is lost" at the end of the file.

        The note overwrites the last bytes, because the disk may be too full to append to the file.
        """
        mark = f"\n... the rest of the output is lost: {self.error} ...\n".encode()
        with contextlib.suppress(OSError):
            # Leave an empty file empty: users then see the tail from the replicated state instead of the file.
            if size := os.fstat(file).st_size:
                os.lseek(file, max(0, size - len(mark)), os.SEEK_SET)
                os.write(file, mark)

    def _write_file(self, data: bytes) -> None:
        if self.error or not data:
            return
        try:
            if self._file is None:
                flags = os.O_WRONLY | os.O_CREAT | os.O_TRUNC | getattr(os, "O_BINARY", 0)
                self._file = os.open(self._path, flags, 0o600)  # output may contain secrets
            while data:
                data = data[os.write(self._file, data) :]
        except OSError as error:
            self.error = error.strerror or "input/output error"


def read_end(path: os.PathLike[str]) -> tuple[bytes, int]:
    """Return the end of an output file, and the number of bytes before it. A file that cannot be read is empty."""
    try:
        with open(path, "rb") as file:
            before = file.seek(max(0, os.fstat(file.fileno()).st_size - OUTPUT_END_BYTES_MAX))
            return file.read(OUTPUT_END_BYTES_MAX), before
    except OSError:
        return b"", 0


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


def split_tail(tail: str) -> tuple[int, str]:
    """Split off the first line "... N bytes before this ..." of a tail. Returns N and the end of the output.

    If the tail has no such line, N is 0.

    >>> split_tail(text_tail(b"x" * 5_000))[0]
    2998
    """
    line = _CUT.match(tail)
    return (int(line[1]), tail[line.end() :]) if line else (0, tail)
