"""The owner name of a lock: host/process/thread. `peercron lock` shows it, and deadlock detection compares it."""

from __future__ import annotations

import os
import socket
import threading


def process_name(label: str | None) -> str:
    """Return the first two parts of an owner name: host/process.

    If `label` contains a slash, return it as it is. Otherwise return "host/label-pid", or "host/pid" without a label.

    >>> process_name("fra1/reports")
    'fra1/reports'
    """
    if label and "/" in label:
        return label
    process = f"{label}-{os.getpid()}" if label else str(os.getpid())
    return f"{socket.gethostname()}/{process}"


def thread_name() -> str:
    """Return the last part of an owner name: the current thread, or in an event loop the current task.

    A task outside the main thread is named thread:task. Each task counts as a separate owner, because the tasks of one
    thread wait for locks independently.
    """
    import asyncio  # imported here, because the command line uses this module and starts faster without asyncio

    try:
        task = asyncio.current_task()
    except RuntimeError:  # no event loop runs in this thread
        task = None
    thread = _this_thread.name
    if task is None:
        return thread
    return task.get_name() if _this_thread.is_main else f"{thread}:{task.get_name()}"


class _ThreadName(threading.local):
    """A name for the current thread that is unique among the running threads and never changes."""

    def __init__(self) -> None:
        # For a thread that `threading` has not started, `current_thread` would make an object that is never freed.
        ident, threads = threading.get_ident(), threading.enumerate()
        self.is_main = ident == threading.main_thread().ident
        name = next((each.name for each in threads if each.ident == ident), "")
        if not name:
            self.name = f"thread#{ident}"
        else:
            is_unique = sum(each.name == name for each in threads) < 2
            self.name = name if is_unique else f"{name}#{threading.get_native_id()}"


_this_thread = _ThreadName()
