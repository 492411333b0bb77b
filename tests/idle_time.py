"""Time that passes only while a test waits, for tests with short timeouts and real sockets or threads.

Work takes no time, and neither does a stall of the machine. Tests without sockets and threads use `manual_time_loop`.
"""

from __future__ import annotations

import asyncio
import inspect
import select
import socket
import ssl
import threading
from collections.abc import Callable
from typing import Any

import pytest

from peercron.clock import LeaseClock, ManualClock, SystemClock
from peercron.execution import lease
from tests.open_resources import AFTER_TEST

#: A wait is cut into steps of this length. A stall within a step counts as that step.
STEP_S = 0.002
#: The time of a step that has found something to do. It lets timers fire beside a task that never waits.
TURN_S = 0.000_05
#: The time of a look at the clock, so that no measured duration is zero.
READ_S = 1e-8


def _read(clock: ManualClock) -> float:
    clock.advance(READ_S)
    return clock.monotonic()


def _wait_one_step(clock: ManualClock, wait: Callable[[float], Any], timeout_s: float | None) -> Any:
    step_s = STEP_S if timeout_s is None else min(timeout_s, STEP_S)
    ready = wait(step_s)
    clock.advance(TURN_S if ready else max(step_s, TURN_S))
    return ready


@pytest.fixture
def idle_time(request) -> ManualClock:
    """Return the clock. An async test's loop and all monotonic clocks of peercron follow it.

    In other tests, the reads from sockets time out by it. Tests that start processes keep the real time.
    """
    clock = ManualClock(monotonic=SystemClock().monotonic())
    if request.node.get_closest_marker("processes") or request.node.get_closest_marker("root"):
        return clock
    monkeypatch = AFTER_TEST.enter_context(pytest.MonkeyPatch.context())  # the test may undo its own patches
    if inspect.iscoroutinefunction(request.function):
        _drive_loop(request.getfixturevalue("loop_of_test"), clock)
        for kind in (SystemClock, LeaseClock):
            monkeypatch.setattr(kind, "monotonic", lambda _: _read(clock))
        monkeypatch.setattr(lease, "from_monotonic", lambda instant: instant)  # the two clocks are one now
    else:
        monkeypatch.setattr(socket.SocketIO, "readinto", _reading_by(clock))
    return clock


@pytest.fixture
async def loop_of_test() -> asyncio.AbstractEventLoop:
    return asyncio.get_running_loop()


def _drive_loop(loop: Any, clock: ManualClock) -> None:
    wait = loop._selector.select
    loop._selector.select = lambda timeout_s: _wait_one_step(clock, wait, timeout_s)
    loop.time = clock.monotonic


def _reading_by(clock: ManualClock) -> Callable[..., Any]:
    read, test_thread = socket.SocketIO.readinto, threading.current_thread()

    def readinto(file: Any, buffer: Any) -> int | None:
        sock = file._sock
        if threading.current_thread() is test_thread and sock.gettimeout() and not isinstance(sock, ssl.SSLSocket):
            until_s, poll = clock.monotonic() + sock.gettimeout(), select.poll()
            poll.register(sock, select.POLLIN)
            while not _wait_one_step(clock, lambda seconds: poll.poll(seconds * 1_000), None):
                if clock.monotonic() >= until_s:
                    raise TimeoutError("timed out")
        return read(file, buffer)

    return readinto
