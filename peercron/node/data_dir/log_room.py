"""Keeps the reserve of the log filled, and estimates for how long the log has room."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from typing import Final

from peercron.consensus.journal import Journal
from peercron.consensus.snapshotter import SEGMENT_BYTES_MAX
from peercron.system.telemetry.counters import LogRoom

#: The growth of the log is measured over about this many seconds, with one sample for each SAMPLE_S.
WINDOW_S: Final = 3_600.0
SAMPLE_S: Final = 60.0
#: A shorter measurement counts as this long. Otherwise the entries of a start would pass for the usual growth.
MEASURED_S_MIN: Final = 10.0


class LogRoomWatch:
    """Call `check` every few seconds. `now_s` returns monotonic seconds."""

    def __init__(self, journal: Journal, now_s: Callable[[], float]) -> None:
        self._journal, self._now_s = journal, now_s
        #: (monotonic seconds, bytes that the journal had written by then), the oldest first.
        self._samples = deque([(now_s(), journal.flushed_bytes)], maxlen=round(WINDOW_S / SAMPLE_S) + 1)

    def check(self) -> None:
        self._journal.refill_reserve()
        if self._now_s() - self._samples[-1][0] >= SAMPLE_S:
            self._samples.append((self._now_s(), self._journal.flushed_bytes))

    @property
    def room(self) -> LogRoom:
        journal, (since_s, before_bytes) = self._journal, self._samples[0]
        bytes_per_s = (journal.flushed_bytes - before_bytes) / max(MEASURED_S_MIN, self._now_s() - since_s)
        growth_bytes_max = max(0, SEGMENT_BYTES_MAX - journal.bytes)
        return LogRoom(journal.reserve.left_bytes, journal.reserve.is_over_quota, growth_bytes_max, bytes_per_s)
