"""Writes the log of a process in a thread, so that a slow reader of that log blocks nothing else."""

from __future__ import annotations

import io
import os
import select
import threading
from collections import deque
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Final, NamedTuple, Protocol

from peercron.system.telemetry.counters import LOG_DROPS

#: The process's own lines wait in a queue of this size. Further ones are dropped.
OWN_BYTES_MAX: Final = 1 << 20
#: With this many bytes in the queue of batches, `has_room` is false.
BATCHES_BYTES_MAX: Final = 1 << 20
#: So many tracked writes may wait. Further ones count as written.
TRACKED_MAX: Final = 1_000
#: A pipe takes a write of at most this size whole or not at all (PIPE_BUF).
ATOMIC_BYTES_MAX: Final = 4_096


class Destination(Protocol):
    """Where a log goes. Only the thread of the writer calls these methods."""

    def wait(self) -> None:
        """Wait until a write of ATOMIC_BYTES_MAX would not block. Raises OSError."""

    def write(self, data: bytes) -> None:
        """Write all the bytes. Raises OSError."""


class Descriptor:
    """An open file, pipe or socket as a Destination."""

    def __init__(self, number: int) -> None:
        self._number = number

    def wait(self) -> None:
        poll = select.poll()
        poll.register(self._number, select.POLLOUT)
        poll.poll()

    def write(self, data: bytes) -> None:
        while data:
            try:
                data = data[os.write(self._number, data) :]
            except BlockingIOError:
                self.wait()


class Batch(NamedTuple):
    """Whole lines for one write."""

    data: bytes
    #: Called in the thread of the writer, with False if the write has failed.
    on_done: Callable[[bool], None]


class LogWriter(io.TextIOBase):
    """A stream for the process's own lines, and a queue for batches of other lines. The own lines go first.

    `on_dropped` gets the number of own lines that found their queue full, once that queue is empty again.
    """

    def __init__(self, destination: Destination, on_dropped: Callable[[int], None] = lambda _count: None) -> None:
        self._destination, self._on_dropped = destination, on_dropped
        self._changed = threading.Condition()
        self._own: deque[bytes] = deque()
        self._tracked: deque[Batch] = deque()
        self._batches: deque[Batch] = deque()
        #: What each thread has written inside `tracked`.
        self._collected: dict[int, list[str]] = {}
        self._own_bytes = self._batches_bytes = self._unreported = 0
        self._is_writing = self._is_stopped = False
        threading.Thread(target=self._run, name="log-writer", daemon=True).start()

    def write(self, text: str) -> int:
        """Queue text of the process itself. Never blocks."""
        if (collected := self._collected.get(threading.get_ident())) is not None:
            collected.append(text)
            return len(text)
        data = text.encode(errors="backslashreplace")
        with self._changed:
            if self._own_bytes + len(data) > OWN_BYTES_MAX:
                self._unreported += text.count("\n")
                LOG_DROPS.own_lines += text.count("\n")
            elif data:
                self._own.append(data)
                self._own_bytes += len(data)
                self._changed.notify_all()
        return len(text)

    @contextmanager
    def tracked(self, on_done: Callable[[], None]) -> Iterator[None]:
        """Call `on_done` when the destination has got what this thread logs in the block. `withdraw` takes it back."""
        texts: list[str] = []
        self._collected[threading.get_ident()] = texts
        try:
            yield
        finally:
            del self._collected[threading.get_ident()]
        data = "".join(texts).encode(errors="backslashreplace")

        def done(is_written: bool) -> None:
            self._own_done(data, is_written=is_written)
            on_done()

        with self._changed:
            if len(self._tracked) < TRACKED_MAX:
                self._tracked.append(Batch(data, done))
                self._changed.notify_all()
                return
        self.write("".join(texts))
        on_done()

    def has_room(self) -> bool:
        return self._batches_bytes < BATCHES_BYTES_MAX

    def put(self, batches: list[Batch]) -> None:
        """Queue the batches. Never blocks. Ask `has_room` first."""
        with self._changed:
            self._batches.extend(batches)
            self._batches_bytes += sum(len(batch.data) for batch in batches)
            self._changed.notify_all()

    def withdraw(self, timeout_s: float) -> None:
        """Remove the batches and the tracked writes that wait, without calling their `on_done`.

        The tracked writes first get this long. So does a write that has begun.
        """
        with self._changed:
            self._batches.clear()
            self._batches_bytes = 0
            self._changed.wait_for(lambda: not self._tracked, timeout_s)
            self._tracked.clear()
            self._changed.wait_for(lambda: not self._is_writing, timeout_s)

    def stop(self, timeout_s: float) -> None:
        """Wait for at most this long until the own lines are written, and write nothing after that."""
        with self._changed:
            self._changed.wait_for(lambda: not (self._own or self._is_writing), timeout_s)
            self._is_stopped = True
            self._changed.notify_all()

    def _run(self) -> None:
        while True:
            with self._changed:
                self._changed.wait_for(lambda: self._own or self._tracked or self._batches or self._is_stopped)
                if self._is_stopped:
                    return
            try:
                self._destination.wait()  # before the batch is taken, so that `withdraw` still gets it
            except OSError:
                return
            if (batch := self._take()) is not None:
                self._write(batch)

    def _take(self) -> Batch | None:
        with self._changed:
            if self._is_stopped or not (self._own or self._tracked or self._batches):
                return None
            self._is_writing = True
            if self._own:
                data = self._own.popleft()
                self._own_bytes -= len(data)
                return Batch(data, lambda is_written: self._own_done(data, is_written=is_written))
            if self._tracked:
                return self._tracked.popleft()
            self._batches_bytes -= len(self._batches[0].data)
            return self._batches.popleft()

    def _write(self, batch: Batch) -> None:
        try:
            self._destination.write(batch.data)
        except OSError:  # the reader is gone, or the disk is full
            batch.on_done(False)
        else:
            batch.on_done(True)
        with self._changed:
            self._is_writing = False
            self._changed.notify_all()

    def _own_done(self, data: bytes, *, is_written: bool) -> None:
        count = 0
        with self._changed:
            if not is_written:
                LOG_DROPS.own_lines += data.count(b"\n")
            elif not self._own:
                count, self._unreported = self._unreported, 0
        if count:
            self._on_dropped(count)
