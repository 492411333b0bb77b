"""A job that writes numbered lines, and a command that follows them and checks each byte."""

from __future__ import annotations

import re
import subprocess
import sys
import threading
from collections.abc import Iterable
from pathlib import Path

LINE_BYTES = 64
_GAP = re.compile(rb"\.\.\. (\d+) bytes dropped \.\.\.\n")
_WRITER = """
import os, sys, time
lines, seconds, go = int(sys.argv[1]), float(sys.argv[2]), sys.argv[3]
start = time.monotonic()
for first in range(0, lines, 1024):
    sys.stdout.buffer.write(b"".join(b"%063d\\n" % n for n in range(first, first + 1024)))
    sys.stdout.buffer.flush()
    time.sleep(max(0, start + seconds * first / lines - time.monotonic()))
for _ in range(1200):
    if os.path.exists(go):
        break
    time.sleep(0.1)
"""


def writer(size: int, seconds: float, go: Path) -> list[str]:
    """Return a command that writes `size` bytes in this time, and ends when the file `go` exists."""
    return [sys.executable, "-c", _WRITER, str(size // LINE_BYTES), str(seconds), str(go)]


class Checked:
    """Checks that each line of a text is at its true offset, if each gap has the size that its note says."""

    def __init__(self) -> None:
        self.offset, self.gaps, self.wrong = 0, list[int](), list[tuple[int, bytes]]()

    def read(self, lines: Iterable[bytes]) -> Checked:
        held = b""
        for line in lines:
            if gap := _GAP.fullmatch(line):
                self._take(held[:-1])  # the note begins with a line feed of its own
                self.gaps.append(int(gap[1]))
                self.offset, held = self.offset + int(gap[1]), b""
            else:
                self._take(held)
                held = line
        self._take(held)
        return self

    def _take(self, data: bytes) -> None:
        number, inside = divmod(self.offset, LINE_BYTES)
        if not (b"%063d\n" % number)[inside:].startswith(data) and len(self.wrong) < 10:
            self.wrong.append((self.offset, data))
        self.offset += len(data)


class Follower:
    def __init__(self, command: list[str]) -> None:
        self.process, self.checked = subprocess.Popen(command, stdout=subprocess.PIPE), Checked()
        self._thread = threading.Thread(target=self.checked.read, args=(self.process.stdout,), daemon=True)
        self._thread.start()

    def wait(self, timeout_s: float) -> int:
        """Return the exit code. A command that does not end is killed."""
        try:
            return self.process.wait(timeout_s)
        finally:
            self.process.kill()
            self.process.wait()
            self._thread.join()
            self.process.stdout.close()
