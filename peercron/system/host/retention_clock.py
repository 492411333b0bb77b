"""The time by which the history and the outputs age. A jump of the wall clock must not delete them."""

from __future__ import annotations

from contextlib import suppress
from pathlib import Path
from typing import Final

from peercron.system.host.atomic_files import write_atomically

#: A jump counts once the wall clock has gone on from there for this long. A downtime looks like a jump.
PROBATION_MS: Final = 7 * 86_400_000
#: The time may run this much faster than the monotonic clock. So it makes up for drift and for short downtimes.
RATE_MAX: Final = 1.1


class RetentionClock:
    """Follows the wall clock back at once, but forward only as time passes.

    Args:
        path: the file that keeps the time across restarts.
        wall_ms: the time to begin with if there is no such file.
        now_s: monotonic seconds.
    """

    def __init__(self, path: Path, wall_ms: int, now_s: float) -> None:
        self._path, self._read_s = path, now_s
        #: The last result, and the wall time at which this clock was first found behind. 0: it is not behind.
        self._now_ms, self._jumped_to_ms = wall_ms, 0
        with suppress(OSError, ValueError):
            self._now_ms, self._jumped_to_ms = map(int, path.read_bytes().split())

    def now_ms(self, wall_ms: int, now_s: float) -> int:
        """Return the time, which is never after `wall_ms`. Writes the file, so call it in a thread."""
        now_ms = self._now_ms + round((now_s - self._read_s) * 1000 * RATE_MAX)
        if self._jumped_to_ms and wall_ms - self._jumped_to_ms >= PROBATION_MS:
            now_ms, self._jumped_to_ms = max(now_ms, self._jumped_to_ms), 0
        self._now_ms, self._read_s = min(now_ms, wall_ms), now_s
        self._jumped_to_ms = min(self._jumped_to_ms or wall_ms, wall_ms) if now_ms < wall_ms else 0
        with suppress(OSError):  # a full disk must not prevent the removal of old data
            write_atomically(self._path, b"%d %d\n" % (self._now_ms, self._jumped_to_ms), durable=True)
        return self._now_ms
