"""Lets a program that has no handler for SIGTERM finish its runs. It then dies of that signal, as it would have."""

from __future__ import annotations

import os
import signal
import threading
from collections.abc import Callable
from functools import partial

from peercron.client.launcher import server_processes

#: The functions that wait for runs. The last one is called first.
_stops: list[Callable[[], object]] = []


def call_at_sigterm(stop: Callable[[], object]) -> Callable[[], None]:
    """Call `stop` in another thread before SIGTERM ends the program. Returns a function that withdraws it.

    A handler of the program stays, and so does that of a server, which Python cannot see if it is written in C.
    """
    _stops.append(stop)
    if _is_main_thread() and signal.getsignal(signal.SIGTERM) is signal.SIG_DFL and not server_processes.is_uwsgi():
        signal.signal(signal.SIGTERM, _handle)
    return partial(_withdraw, stop)


def _is_main_thread() -> bool:
    return threading.current_thread() is threading.main_thread()


def _withdraw(*stops: Callable[[], object]) -> None:
    _stops[:] = [each for each in _stops if each not in stops]
    if not _stops and _is_main_thread() and signal.getsignal(signal.SIGTERM) is _handle:
        signal.signal(signal.SIGTERM, signal.SIG_DFL)


def _handle(*_: object) -> None:
    signal.signal(signal.SIGTERM, signal.SIG_DFL)  # a second signal ends the wait
    # The main thread goes on, because it may hold a lock that a run needs.
    threading.Thread(target=_stop_and_die, args=(_stops[::-1],), name="peercron-stop", daemon=False).start()


def _stop_and_die(stops: list[Callable[[], object]]) -> None:
    try:
        for stop in stops:
            stop()
    finally:
        os.kill(os.getpid(), signal.SIGTERM)
        os._exit(128 + signal.SIGTERM)  # the first process of a container does not die of the signal


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=lambda: _withdraw(*_stops))
