"""Reads the stack of a thread that may be running, without crashing the interpreter."""

from __future__ import annotations

import gc
import sys
import threading
from types import FrameType


def stack_of(thread: int) -> list[FrameType]:
    """Return the frames of a thread, the innermost first. Without the GIL, those of another thread cannot be read."""
    if thread != threading.get_ident() and not getattr(sys, "_is_gil_enabled", lambda: True)():
        return []  # https://github.com/python/cpython/issues/152355
    # Python 3.11 can collect garbage while it creates a frame object. The other thread may then run and leave that
    # frame, which ends in a segmentation fault or a deadlock: https://github.com/python/cpython/issues/106883
    was_collecting = gc.isenabled()
    if was_collecting:
        gc.disable()
    try:
        frames, frame = [], sys._current_frames().get(thread)  # noqa: SLF001 - documented, despite its name
        while frame is not None:
            frames.append(frame)
            frame = frame.f_back
        return frames
    finally:
        if was_collecting:
            gc.enable()
