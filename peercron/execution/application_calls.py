"""Asks an application of release 0.3.0 to run an attempt of a job with `in_process = True`.

Such an application may still run after its files were upgraded, and its node then starts the class processes of this
release. They pass on the output, the result and a cancellation. Newer nodes name no socket; see `execution.attached`.
"""

from __future__ import annotations

import asyncio
import json
import os
import signal
import sys
from collections.abc import Callable
from contextlib import suppress
from typing import Any, Final

from peercron.execution.constants import LINE_BYTES_MAX
from peercron.execution.guardian.protocol import encode
from peercron.execution.reasons import NOT_AN_APPLICATION

#: How long this class process waits for TERM if the application has ended without an answer. The node stops when its
#: application ends, so this class process should get TERM soon. If it does, another node gets the run. Otherwise the
#: attempt fails.
NODE_ENDS_S: Final = 10.0
#: If a cancelled job has not ended after this time, the line NOT_CANCELLED is added to its output.
CANCEL_S: Final = 1.0
NOT_CANCELLED: Final = "the job has not ended yet: it blocks the application's event loop, or ignores its cancellation"


class NoApplication(Exception):
    """This node has no application that could run the job. Another node may have one."""


async def call_application(path: str, work: dict[str, Any], on_begun: Callable[[], None]) -> dict[str, Any]:
    """Let the application run the job in `work`, and print the job's output here. TERM cancels the job.

    Args:
        path: the path of the application's socket, or "" if the node has no application.
        work: as in `class_process_pool.ClassProcessPool.assign`.
        on_begun: is called when the job begins.

    Returns:
        A dict that says how the job ended. For a cancelled job it has `cancelled`. For a failed job it has `failed` and
        `traceback`. For a successful job it has `result`, for later steps of the flow, and `dropped`: why the result
        was not kept, or an empty text.

    Raises:
        NoApplication: the application is missing, does not answer, or lacks the job. The job was not started.
    """
    if not path:
        raise NoApplication(NOT_AN_APPLICATION)
    try:
        reader, writer = await asyncio.open_unix_connection(path, limit=LINE_BYTES_MAX)
    except OSError as error:
        raise NoApplication(f"in_process: the application does not answer: {error.strerror or error}") from None
    cancelled = asyncio.Event()

    loop = asyncio.get_running_loop()

    def cancel() -> None:
        if not cancelled.is_set():
            loop.call_later(CANCEL_S, lambda: sys.stdout.write(f"{NOT_CANCELLED}\n"))
        cancelled.set()
        writer.write(encode({"cancel": True}))

    loop.add_signal_handler(signal.SIGTERM, cancel)
    environ = {name: value for name, value in os.environ.items() if name.startswith("PEERCRON_")}
    writer.write(encode({"environ": environ, "work": work}))
    with suppress(OSError):
        while (line := await reader.readline()).endswith(b"\n"):  # the last line of a killed application may be cut off
            message: dict[str, Any] = json.loads(line)
            if "output" in message:
                sys.stdout.write(message["output"])
                sys.stdout.flush()
            elif "begun" in message:
                on_begun()
            elif "absent" in message:
                raise NoApplication(message["absent"])
            else:
                return message
    with suppress(TimeoutError):
        await asyncio.wait_for(cancelled.wait(), NODE_ENDS_S)
    return {"cancelled": True} if cancelled.is_set() else {"failed": "the application ended", "traceback": ""}
