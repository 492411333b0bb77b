"""Runs functions that may hang for ever, such as a read from a dead network disk, in daemon threads.

The node's own thread pool must stay free for its other work, and a node must be able to stop while a thread hangs.
"""

from __future__ import annotations

import asyncio
import threading
from collections.abc import Callable
from typing import Any, Final, ParamSpec, TypeVar

Arguments = ParamSpec("Arguments")
Result = TypeVar("Result")

#: Maximum number of functions that run in daemon threads at a time, including those that hang.
THREADS_MAX: Final = 16
_free = threading.BoundedSemaphore(THREADS_MAX)


async def in_daemon_thread(
    function: Callable[Arguments, Result], *args: Arguments.args, **more: Arguments.kwargs
) -> Result:
    """Call a function in a new daemon thread, and return its result.

    Raises OSError if THREADS_MAX earlier calls are still running, or if the system cannot start another thread.
    """
    if not _free.acquire(blocking=False):
        raise OSError(
            f"not started, because {THREADS_MAX} earlier mails, commands or file reads have not ended: "
            "check the mail server, the commands and the network disks"
        )
    loop, done = asyncio.get_running_loop(), asyncio.get_running_loop().create_future()

    def settle(result: Any, error: BaseException | None) -> None:
        if done.done():  # the caller was cancelled
            return
        if error is None:
            done.set_result(result)
        else:
            done.set_exception(error)

    def work() -> None:
        result, problem = None, None
        try:
            result = function(*args, **more)
        except Exception as error:  # noqa: BLE001 - the error is raised where the result is awaited
            problem = error
        finally:
            _free.release()
        try:
            loop.call_soon_threadsafe(settle, result, problem)
        except RuntimeError:  # the loop was closed
            return

    try:
        threading.Thread(target=work, name="alert", daemon=True).start()
    except RuntimeError as error:
        _free.release()
        raise OSError(f"not started: {error}") from None
    found: Result = await done
    return found
