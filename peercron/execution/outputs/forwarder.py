"""Forwards the lines of this node's attempts into its own log (--log-job-output).

The forwarder reads the outputs from their files. So it sees only masked bytes, it serves attempts of all kinds, and a
job never waits for it. The files are also its buffer: it reads on only when the log has taken the last lines.
"""

from __future__ import annotations

import codecs
import json
import logging
import threading
from collections import deque
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Final, NamedTuple

from peercron.clock import Clock, thread_seconds
from peercron.core.limits import ATTEMPT_OUTPUT_BYTES, OUTPUT_SEGMENT_BYTES
from peercron.execution.outputs.pieces import Piece, Times, read_piece, size_of
from peercron.first_use import dataclass
from peercron.system.host.atomic_files import write_atomically
from peercron.system.telemetry.counters import LOG_DROPS
from peercron.system.telemetry.job_lines import Origin
from peercron.system.telemetry.job_log import JobLog
from peercron.system.telemetry.log_writer import ATOMIC_BYTES_MAX, Batch

log = logging.getLogger(__name__)

#: The file in the data directory that says how far each output is forwarded.
POSITIONS_FILE: Final = "forwarded-outputs.json"
#: How often an output without new lines is read.
POLL_S: Final = 0.1
#: How often the positions are saved. After a kill, the lines of this time are forwarded again.
SAVE_EVERY_S: Final = 1.0
#: How often the forwarder measures how far it is behind an attempt. That may list the folder of outputs.
MEASURE_EVERY_S: Final = 1.0
#: The lines of an attempt that are further behind its newest byte are dropped.
BACKLOG_BYTES_MAX: Final = 8 << 20
#: So many attempts that have ended may wait for the log. The lines of older ones are dropped.
ENDED_MAX: Final = 1_000
#: Least time between two reports of dropped lines of one attempt.
REPORT_EVERY_S: Final = 10.0
#: The thread shares the interpreter with the event loop. So it works for WORK_S, and then rests three times as long.
WORK_S, REST_FACTOR = 0.002, 3
#: How long a stopping node goes on forwarding, and how long it then waits for each of its last writes.
DRAIN_S, WITHDRAW_S = 2.0, 0.25
#: How long it then waits until the positions are saved. Only a slow disk needs more than its last writes.
LAST_SAVE_S: Final = 10.0

assert BACKLOG_BYTES_MAX < ATTEMPT_OUTPUT_BYTES - OUTPUT_SEGMENT_BYTES, "dropped lines can be counted"


@dataclass(slots=True)
class _Tail:
    """How far one output is forwarded."""

    origin: Origin
    #: The bytes before this offset are in the log, or dropped.
    written: int = 0
    #: The bytes from `written` up to this offset are in the queue of the writer.
    queued: int = 0
    queued_lines: int = 0
    #: Those from `queued` up to this offset are dropped. Meaningless if it is smaller.
    skipped: int = 0
    #: The size of the output when it was last measured.
    size: int = 0
    #: True: the last read has found lines.
    is_busy: bool = False
    has_ended: bool = False
    #: True: no later start of the node will adopt the attempt.
    is_forgotten: bool = False
    is_complete: bool = False
    #: Dropped, and not yet in a report that the log has taken.
    unreported_lines: int = 0
    unreported_bytes: int = 0
    #: True: a report is in the queue of the writer.
    is_reporting: bool = False
    read_at_s: float = 0.0
    measure_at_s: float = 0.0
    report_at_s: float = 0.0

    @property
    def offset(self) -> int:
        """The offset of the next read."""
        return max(self.queued, self.skipped)


class OutputForwarder:
    """Follows outputs in a thread. An output has the name of its file in `data_dir`/output."""

    def __init__(self, data_dir: Path, job_log: JobLog, clock: Clock) -> None:
        self._folder, self._positions = data_dir / "output", data_dir / POSITIONS_FILE
        self._formatter, self._writer = job_log
        self._clock = clock
        #: Only the thread uses the tails. Other threads append their changes to `_changes`.
        self._tails: dict[str, _Tail] = {}
        self._changes: deque[Callable[[], None]] = deque()
        self._wake, self._stopped = threading.Event(), threading.Event()
        self._is_draining = False
        self._thread = threading.Thread(target=self._run, name="output-forwarder", daemon=True)
        self._saved: list[object] = []
        self._save_at_s = self._rested_cpu_s = 0.0
        self._has_save_failed = False

    def start(self) -> None:
        """Go on where the last start has stopped. First `follow` each adopted attempt: all others have ended."""
        self._thread.start()

    def follow(self, name: str, origin: Origin) -> None:
        self._change(partial(self._follow, name, origin))

    def end(self, name: str) -> None:
        """Note that the output is complete."""
        self._change(partial(self._end, name))

    def forget(self, name: str) -> None:
        """Note that no later start will adopt the attempt. Until then, its position is kept even at the end."""
        self._change(partial(self._forget, name))

    def close(self) -> None:
        """Forward what is written by now, for at most DRAIN_S. Then save the positions. Blocks."""
        if self._thread.is_alive():
            self._change(self._drain)
            self._thread.join(DRAIN_S)
            self._stopped.set()
            self._wake.set()
            self._thread.join(LAST_SAVE_S)
            if self._thread.is_alive():
                reason = f"the disk has not taken the file within {LAST_SAVE_S:g} s"
                log.warning("job_output_positions_lost", extra={"file": str(self._positions), "reason": reason})

    def load(self) -> None:
        """Read the saved positions."""
        try:
            for name, job, run, attempt, offset, lines, size in (saved := json.loads(self._positions.read_bytes())):
                origin = Origin(str(job), str(run), int(attempt))
                tail = _Tail(origin, int(offset), int(offset), has_ended=True, is_forgotten=True)
                tail.unreported_lines, tail.unreported_bytes = int(lines), int(size)
                self._tails[str(name)] = tail
            self._saved = saved
        except FileNotFoundError:
            pass
        except (OSError, ValueError, TypeError) as error:
            log.warning("job_output_positions_lost", extra={"file": str(self._positions), "reason": str(error)})

    def step(self) -> bool:
        """Give each output one turn. Returns whether any had new lines."""
        self._apply_changes()
        has_read = False
        waiting = [name for name, tail in self._tails.items() if tail.has_ended and not tail.is_complete]
        surplus = set(waiting[:-ENDED_MAX])
        # The output that has waited longest comes first, so that each gets its share of a slow log.
        for name, tail in sorted(self._tails.items(), key=lambda each: each[1].read_at_s):
            if self._stopped.is_set():
                break
            if not tail.is_complete:
                has_read |= self._take_turn(name, tail, gives_up=name in surplus)
            if tail.is_complete or self._clock.monotonic() >= tail.report_at_s:
                self._report(tail)
            if tail.is_complete and tail.is_forgotten and not tail.unreported_bytes:
                del self._tails[name]
            self._rest()
        if self._clock.monotonic() >= self._save_at_s:
            self._save()
            self._save_at_s = self._clock.monotonic() + SAVE_EVERY_S  # from its end, because a disk can be slow
        return has_read

    def finish(self) -> None:
        """Leave the unwritten lines and reports to the next start, and save the positions."""
        self._writer.withdraw(WITHDRAW_S)
        self._apply_changes()
        for tail in self._tails.values():
            tail.written, tail.unreported_lines, tail.unreported_bytes = _position(tail)
            tail.queued = tail.written
            self._report(tail)
        self._writer.withdraw(WITHDRAW_S)
        self._apply_changes()
        self._save()
        if count := sum(tail.has_ended and not tail.is_complete for tail in self._tails.values()):
            log.warning("job_output_left", extra={"attempts": count})

    def _run(self) -> None:
        try:
            self.load()
            while not self._stopped.is_set():
                self._wake.clear()
                if self.step():
                    continue
                if self._is_draining and not self._changes and not any(map(_is_queued, self._tails.values())):
                    break
                self._wake.wait(POLL_S if self._tails or self._saved else None)
            self.finish()
        except Exception:
            log.exception("internal error: the lines of jobs are no longer logged")

    def _rest(self) -> None:
        if threading.current_thread() is self._thread and (spent_s := thread_seconds() - self._rested_cpu_s) >= WORK_S:
            self._stopped.wait(spent_s * REST_FACTOR)
            self._rested_cpu_s = thread_seconds()

    # Changes from other threads.

    def _change(self, change: Callable[[], None]) -> None:
        self._changes.append(change)
        self._wake.set()

    def _apply_changes(self) -> None:
        for _ in range(len(self._changes)):
            self._changes.popleft()()

    def _follow(self, name: str, origin: Origin) -> None:
        tail = self._tails.setdefault(name, _Tail(origin))
        tail.has_ended = tail.is_forgotten = False
        self._save_at_s = 0.0  # after a kill, the next start knows the attempt only from the file

    def _end(self, name: str) -> None:
        if tail := self._tails.get(name):
            tail.has_ended, tail.read_at_s, tail.measure_at_s = True, 0.0, 0.0

    def _forget(self, name: str) -> None:
        if tail := self._tails.get(name):
            tail.is_forgotten = True

    def _drain(self) -> None:
        self._is_draining = True

    def _written(self, tail: _Tail, end: int, count: int, is_written: bool) -> None:
        self._changes.append(partial(self._advance, tail, end, count, is_written=is_written))
        if end == tail.queued:
            self._wake.set()

    def _advance(self, tail: _Tail, end: int, count: int, *, is_written: bool) -> None:
        if not is_written:
            _count_dropped(tail, count, end - tail.written)
        tail.written, tail.queued_lines = end, tail.queued_lines - count

    def _reported(self, tail: _Tail, lines: int, size: int) -> None:
        tail.unreported_lines -= lines
        tail.unreported_bytes -= size
        tail.is_reporting = False
        self._save_at_s = 0.0  # otherwise a kill would repeat the report

    # The turn of one output.

    def _take_turn(self, name: str, tail: _Tail, *, gives_up: bool) -> bool:
        """Drop what is too far behind, and queue the next lines. Returns whether there were any."""
        path, now_s = f"{self._folder}/{name}", self._clock.monotonic()
        is_blocked = _is_queued(tail) or not self._writer.has_room()
        try:
            if now_s >= tail.measure_at_s and (tail.has_ended or tail.is_busy or is_blocked):
                tail.measure_at_s = float("inf") if tail.has_ended else now_s + MEASURE_EVERY_S
                tail.size = size_of(path)
            if (goal := tail.size - (0 if gives_up else BACKLOG_BYTES_MAX)) > tail.offset:
                _skip(tail, skip_lines(path, tail.offset, goal))
            if tail.has_ended and tail.offset >= tail.size:
                tail.is_complete = not _is_queued(tail)
            elif not is_blocked and (now_s >= tail.read_at_s or self._is_draining):
                return self._read(path, tail)
        except OSError as error:  # the attempt has written nothing, or its output was removed
            tail.read_at_s = now_s + POLL_S
            if tail.has_ended:
                _give_up(tail)
                if not isinstance(error, FileNotFoundError):
                    log.warning("job_output_unreadable", extra={"file": path, "reason": error.strerror or str(error)})
        return False

    def _read(self, path: str, tail: _Tail) -> bool:
        found = read_lines(path, tail.offset, has_ended=tail.has_ended)
        tail.is_busy = bool(found)
        tail.read_at_s = self._clock.monotonic() + (0.0 if found else POLL_S)
        if isinstance(found, Skipped):
            _skip(tail, found)
        elif found:
            tail.written, tail.queued, tail.queued_lines = tail.offset, found[-1].end, len(found)
            self._writer.put(self._batches(tail, found))
        elif tail.has_ended:
            _give_up(tail)
        return bool(found)

    def _batches(self, tail: _Tail, lines: list[Line]) -> list[Batch]:
        """Format the lines, and group them for atomic writes. So a stop never leaves half of a short line in a pipe."""
        batches: list[Batch] = []
        data, end, count, now_ms = b"", 0, 0, self._clock.wall_ms()
        for line in lines:
            more = self._formatter.format(tail.origin, line.time_ms or now_ms, line.text, is_partial=line.is_partial)
            if data and len(data) + len(more) > ATOMIC_BYTES_MAX:
                batches.append(Batch(data, partial(self._written, tail, end, count)))
                data, count = b"", 0
            data, end, count = data + more, line.end, count + 1
        return [*batches, Batch(data, partial(self._written, tail, end, count))]

    def _report(self, tail: _Tail) -> None:
        if tail.unreported_bytes and not tail.is_reporting:
            lines, size = tail.unreported_lines, tail.unreported_bytes
            tail.is_reporting, tail.report_at_s = True, self._clock.monotonic() + REPORT_EVERY_S
            with self._writer.tracked(partial(self._change, partial(self._reported, tail, lines, size))):
                log.warning("job_output_dropped", extra=tail.origin._asdict() | {"lines": lines, "bytes": size})

    def _save(self) -> None:
        positions: list[object] = [[name, *tail.origin, *_position(tail)] for name, tail in self._tails.items()]
        if positions == self._saved:
            return
        try:
            write_atomically(self._positions, json.dumps(positions).encode(), durable=True)
        except OSError as error:
            if not self._has_save_failed:
                reason = error.strerror or str(error)
                log.warning("job_output_positions_lost", extra={"file": str(self._positions), "reason": reason})
            self._has_save_failed = True
        else:
            self._saved, self._has_save_failed = positions, False


def _is_queued(tail: _Tail) -> bool:
    return tail.written < tail.queued


def _position(tail: _Tail) -> tuple[int, int, int]:
    """Return the offset at which the next start would go on, and the dropped lines and bytes to report."""
    lines, size = tail.unreported_lines, tail.unreported_bytes
    if not _is_queued(tail):
        return tail.offset, lines, size
    if tail.skipped <= tail.queued:
        return tail.written, lines, size
    # Later lines are dropped and counted already. So the queued ones are given up too.
    return tail.skipped, lines + tail.queued_lines, size + tail.queued - tail.written


def _skip(tail: _Tail, skipped: Skipped) -> None:
    _count_dropped(tail, skipped.lines, skipped.end - tail.offset)
    tail.skipped = skipped.end


def _give_up(tail: _Tail) -> None:
    """Drop the rest of an output that has ended, because it cannot be read."""
    _skip(tail, Skipped(max(tail.size, tail.offset), 0))
    tail.is_complete = not _is_queued(tail)


def _count_dropped(tail: _Tail, lines: int, size: int) -> None:
    tail.unreported_lines += lines
    tail.unreported_bytes += size
    LOG_DROPS.job_lines += lines
    LOG_DROPS.job_bytes += size


# Reads an output line by line while it is written, and skips lines for a reader that has fallen behind.

#: A longer line is returned in parts.
LINE_BYTES_MAX: Final = 16 << 10
#: One read returns at most this many lines.
LINES_MAX: Final = 256


class Line(NamedTuple):
    #: The offset in the output after this line and its line end.
    end: int
    #: Unix time. None: it is unknown.
    time_ms: int | None
    text: str
    #: True: the line is too long, and goes on in the next one.
    is_partial: bool


class Skipped(NamedTuple):
    """Bytes that a reader does not get."""

    #: The offset at which the reader goes on.
    end: int
    #: How many lines end in them. Those in a gap of the output cannot be counted.
    lines: int


def read_lines(path: str, offset: int, *, has_ended: bool) -> list[Line] | Skipped:
    """Return the next lines from `offset` on, or what to skip if a gap comes first. Raises OSError.

    A last line without a line end is returned only if the attempt `has_ended`.
    """
    pieces: list[Piece] = []
    data, has_gap = b"", False
    while len(data) <= LINE_BYTES_MAX:
        piece = read_piece(path, offset + len(data), 2 * LINE_BYTES_MAX)
        if not piece.data or (has_gap := piece.offset > offset + len(data)):
            break
        pieces.append(piece)
        data += piece.data
    lines = _split(pieces, data, is_last=has_ended and not piece.data) if data else []
    return skip_lines(path, offset, piece.offset) if has_gap and not lines else lines


def skip_lines(path: str, offset: int, goal: int) -> Skipped:
    """Skip from `offset` to the first line that begins after `goal`, or to `goal` if none does. Raises OSError."""
    lines = 0
    while offset < goal and (piece := read_piece(path, offset)).data and piece.offset < goal:
        lines += piece.data.count(b"\n", 0, goal - piece.offset)
        offset = piece.end
    piece = read_piece(path, goal, LINE_BYTES_MAX)
    rest = piece.data.find(b"\n") + 1
    return Skipped(piece.offset + rest, lines + bool(rest))


def _split(pieces: list[Piece], data: bytes, *, is_last: bool) -> list[Line]:
    lines: list[Line] = []
    times = [(piece.end, Times(piece)) for piece in reversed(pieces)]
    offset, start = pieces[0].offset, 0
    while start < len(data) and len(lines) < LINES_MAX:
        stop, is_partial = data.find(b"\n", start, start + LINE_BYTES_MAX + 1), False
        if stop >= 0:
            text, stop = data[start:stop].removesuffix(b"\r").decode(errors="replace"), stop + 1
        elif is_partial := len(data) - start > LINE_BYTES_MAX:
            text, size = codecs.utf_8_decode(data[start : start + LINE_BYTES_MAX], "replace", False)  # whole characters
            stop = start + size
        elif is_last:
            text, stop = data[start:].decode(errors="replace"), len(data)
        else:
            break
        while times[-1][0] <= offset + start:
            times.pop()
        lines.append(Line(offset + stop, times[-1][1].at(offset + start), text, is_partial))
        start = stop
    return lines
