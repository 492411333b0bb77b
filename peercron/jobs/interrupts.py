"""Tells a Ctrl-C, which is meant for the application, from a KeyboardInterrupt that a job has raised itself."""

from __future__ import annotations

import opcode
import signal
import threading
import traceback


def is_from_signal(error: KeyboardInterrupt) -> bool:
    """Return whether a signal has caused an exception that this thread has caught."""
    if threading.current_thread() is not threading.main_thread():  # only that thread handles signals
        return False
    trace = error.__traceback__
    while trace is not None and trace.tb_next is not None:
        trace = trace.tb_next
    if trace is None or opcode.opname[trace.tb_frame.f_code.co_code[trace.tb_lasti]] != "RAISE_VARARGS":
        return True  # Python's own handler raises it in the middle of any other instruction
    handlers = [signal.getsignal(number) for number in (signal.SIGINT, signal.SIGTERM)]
    codes = {getattr(getattr(handler, "func", handler), "__code__", None) for handler in handlers}
    return any(frame.f_code in codes for frame, _ in traceback.walk_tb(error.__traceback__))
