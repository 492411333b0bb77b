"""Logs each long turn of the event loop, and at the log level debug also its cause.

A timer of the loop notes the time, and logs if it has fired late. This costs nothing for each callback, and needs no
hook in the event loop, so it also works with uvloop.

At the level debug, a thread looks at the stack of the loop's thread while the timer is overdue. The line then says what
the thread has seen most often. This is off by default, because reading the frames of a running thread can crash Python.

Waking up is most of what an idle node costs. So the node calls `beat` when it is awake anyway, and the timer fires only
if those calls stop. While an only member rests, there is no timer at all. A `WatchedLoop` then tells when it sleeps.
"""

from __future__ import annotations

import asyncio
import logging
import math
import os
import selectors
import threading
from collections import Counter
from collections.abc import Callable, Coroutine, Mapping
from contextlib import suppress
from types import CodeType, FrameType
from typing import Any, Final, NamedTuple

from peercron.clock import Clock, SystemClock, thread_seconds
from peercron.system.host.thread_stacks import stack_of

log = logging.getLogger(__name__)

LONG_S: Final = 0.25
#: Interval of the timer, and of the looks at the stack during a long turn.
TICK_S: Final = 0.05
#: The thread begins to look at the stack when the loop has given no sign of life for this long.
OVERDUE_S: Final = 0.2
#: A beat postpones the timer by POSTPONED_S, but at most once in POSTPONE_EVERY_S.
POSTPONED_S: Final = 0.18
POSTPONE_EVERY_S: Final = 0.12
#: Minimum time between two lines in the log.
LOG_EVERY_S: Final = 10.0
#: Maximum number of different stack positions that are counted during one turn.
POSITIONS_MAX: Final = 100
assert TICK_S < POSTPONE_EVERY_S < POSTPONED_S < OVERDUE_S < LONG_S


class Position(NamedTuple):
    """Return the route, task or callback that the event loop runs, and the innermost function of peercron in it."""

    cause: str
    at: str


IDLE: Final = Position("none", "")
UNKNOWN: Final = Position("unknown", "")


class Times(NamedTuple):
    """Elapsed time, and the parts of it in which the loop's thread computed and in which it waited for a processor."""

    elapsed_s: float
    cpu_s: float
    queued_s: float

    @property
    def spent(self) -> str:
        """Return where most of the time went."""
        waiting_s = self.elapsed_s - self.cpu_s - self.queued_s
        return max((self.cpu_s, "computing"), (self.queued_s, "waiting_for_cpu"), (waiting_s, "waiting"))[1]


class _Selector(selectors.DefaultSelector):
    #: The log that has no timer now. None: there is none.
    resting: LongTurnLog | None = None

    def select(self, timeout: float | None = None) -> list[tuple[selectors.SelectorKey, int]]:
        if (watch := self.resting) is None:
            return super().select(timeout)
        watch.beat()
        ready = super().select(timeout)
        watch.woken(math.inf if timeout is None else timeout)
        return ready


class WatchedLoop(asyncio.SelectorEventLoop):
    """An event loop whose long turns can be found without a timer."""

    def __init__(self) -> None:
        self.watched_selector = _Selector()
        super().__init__(self.watched_selector)


def run_watched(work: Coroutine[Any, Any, int]) -> int:
    """Like `asyncio.run`, but in a `WatchedLoop`."""
    with asyncio.Runner(loop_factory=WatchedLoop) as runner:
        return runner.run(work)


class LongTurnLog:
    """Watches the running event loop between `start` and `stop`.

    Args:
        names: names for the code of some functions, such as the handlers of routes. If such a function is on the
            stack, it is the cause. Otherwise the cause is the outermost function of the task or callback.
    """

    def __init__(self, names: Mapping[CodeType, str], clock: Clock | None = None) -> None:
        self._names, self._clock = names, clock or SystemClock()
        self._loop, self._loop_thread = asyncio.get_running_loop(), threading.get_ident()
        self._stopped = threading.Event()
        self._is_sampling = False
        #: Returns whether the node rests, so that the timer would be its only reason to wake up.
        self.rests: Callable[[], bool] = lambda: False
        self._timer: asyncio.Handle | None = None
        #: From when a beat postpones the timer. Before the first tick and after `stop`, none does.
        self._postpones_s = math.inf
        #: File descriptor of the kernel's scheduling statistics for the loop's thread. None: the system has none.
        self._schedstat: int | None = None
        #: The functions that call the callbacks of the loop. They are at the bottom of every stack.
        self._base: frozenset[CodeType] = frozenset()
        self._last = self._times()
        #: The time of the last tick or beat. The other times of `_last` may be up to POSTPONE_EVERY_S older.
        self._alive_s = self._last.elapsed_s
        self._seen: Counter[Position] = Counter()
        #: The longest turn that is not logged yet, and the number of such turns.
        self._longest: tuple[Times, Position] | None = None
        self._turns = 0
        self._logged_s = float("-inf")

    def start(self) -> None:
        with suppress(OSError):
            self._schedstat = os.open("/proc/thread-self/schedstat", os.O_RDONLY)
        self._timer = self._loop.call_soon(self._begin)

    def beat(self) -> None:
        """Note that the event loop runs."""
        now_s = self._clock.monotonic()
        if now_s < self._postpones_s:
            self._alive_s = now_s
        else:
            if self._timer is not None:
                self._timer.cancel()
            self._tick(POSTPONED_S)
            self._postpones_s = now_s + POSTPONE_EVERY_S

    def woken(self, timeout_s: float) -> None:
        """Note that the event loop has slept since the last beat. Only the time beyond `timeout_s` counts as a turn."""
        self._alive_s = min(self._clock.monotonic(), self._alive_s + timeout_s)

    def stop(self) -> None:
        self._stopped.set()
        self._follow_rest()
        self._postpones_s = math.inf
        if self._timer is not None:
            self._timer.cancel()
        if self._schedstat is not None:
            os.close(self._schedstat)
            self._schedstat = None

    def _begin(self) -> None:
        self._last = self._times()
        self._alive_s = self._last.elapsed_s
        self._timer = self._loop.call_later(TICK_S, self._tick)
        if not log.isEnabledFor(logging.DEBUG):
            return
        self._base = frozenset(frame.f_code for frame in stack_of(self._loop_thread)) - {stack_of.__code__}
        with suppress(RuntimeError):  # the system allows no more threads; turns are then logged without a cause
            threading.Thread(target=self._watch, name="long-turns", daemon=True).start()
            self._is_sampling = True

    def _times(self) -> Times:
        queued_ns = 0
        if self._schedstat is not None:
            with suppress(OSError, ValueError, IndexError):
                queued_ns = int(os.pread(self._schedstat, 100, 0).split()[1])
        return Times(self._clock.monotonic(), thread_seconds(), queued_ns / 1e9)

    def _follow_rest(self) -> bool:
        """Let the loop report its sleep if it may do without the timer. Returns whether it may."""
        if not isinstance(self._loop, WatchedLoop):
            return False
        rests = self.rests() and not self._is_sampling and not self._stopped.is_set()
        self._loop.watched_selector.resting = self if rests else None
        return rests

    def _tick(self, next_s: float = 0.0) -> None:
        self._timer = None if self._follow_rest() else self._loop.call_later(next_s or TICK_S, self._tick)
        before, now = self._last, self._times()
        took_s, seen = now.elapsed_s - self._alive_s, self._seen
        self._last = now
        self._alive_s = self._postpones_s = now.elapsed_s
        if seen:
            self._seen = Counter()
        if took_s > LONG_S:
            turn = Times(took_s, min(took_s, now.cpu_s - before.cpu_s), now.queued_s - before.queued_s)
            self._turns += 1
            if self._longest is None or turn > self._longest[0]:
                self._longest = turn, _most_seen(dict(seen)) if self._is_sampling else UNKNOWN
        if self._longest is not None and now.elapsed_s - self._logged_s >= LOG_EVERY_S:
            turn, position = self._longest
            times = {"took_ms": round(turn.elapsed_s * 1_000), "cpu_ms": round(turn.cpu_s * 1_000), "spent": turn.spent}
            log.warning("long_turn", extra=times | position._asdict() | {"turns": self._turns})
            self._longest, self._turns, self._logged_s = None, 0, now.elapsed_s

    def _watch(self) -> None:
        """Count the positions of the loop while its timer is overdue. Runs in a thread."""
        wait_s = OVERDUE_S
        while not self._stopped.wait(max(wait_s, TICK_S)):
            seen = self._seen
            wait_s = self._alive_s + OVERDUE_S - self._clock.monotonic()
            if wait_s <= 0 and len(seen) < POSITIONS_MAX:
                seen[self._position()] += 1

    def _position(self) -> Position:
        frames = [frame for frame in stack_of(self._loop_thread) if frame.f_code not in self._base]
        frames = [frame for frame in frames if _module(frame) not in ("selectors", __name__)]
        own = [frame for frame in frames if _module(frame).startswith("peercron.")] or frames
        if not own:
            return IDLE
        named = (self._names[frame.f_code] for frame in frames if frame.f_code in self._names)
        return Position(next(named, _function(own[-1])), f"{_function(own[0])}:{own[0].f_lineno}")


def _most_seen(seen: Mapping[Position, int]) -> Position:
    """Return the most frequent position of the most frequent cause."""
    causes: Counter[str] = Counter()
    for position, count in seen.items():
        causes[position.cause] += count
    return max(seen, key=lambda position: (causes[position.cause], seen[position]), default=IDLE)


def _module(frame: FrameType) -> str:
    return str(frame.f_globals.get("__name__", ""))


def _function(frame: FrameType) -> str:
    return f"{_module(frame).removeprefix('peercron.')}.{frame.f_code.co_qualname}"
