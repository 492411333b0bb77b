"""The asyncio tasks and the generators that a job in a class process has left when it returned."""

from __future__ import annotations

import asyncio
from typing import Any, Final

from peercron.execution.job_classes.process_exit import TermSignal, listed
from peercron.execution.lease import now

#: Cancelled tasks get this long to end, and so do generators.
END_S: Final = 1.0
#: How often the wait for tasks looks for TERM.
POLL_S: Final = 0.05


async def await_left_tasks(seconds: float, term: TermSignal) -> str:
    """Let the job's tasks end. Returns why the run fails, or "". Raises the exception of a task that fails.

    A task cannot say that it is endless, as a daemon thread does. So the wait has a limit.
    """
    until_s = now() + seconds
    while (tasks := [each for each in _other_tasks() if not _serves_client(each)]) and not term.has_come:
        if now() >= until_s:
            names = listed(sorted(getattr(each.get_coro(), "__qualname__", each.get_name()) for each in tasks))
            advice = "await or cancel them, and close each client, before the job returns"
            return f"asyncio tasks still ran {seconds:g} s after the job (kill_grace): {names}; {advice}"
        for task in (await asyncio.wait(tasks, timeout=POLL_S))[0]:
            # A task that another one has awaited has passed its exception on.
            if getattr(task, "_log_traceback", False):
                task.result()
    return ""


async def end_left_work() -> bool:
    """Cancel the remaining tasks, and close the generators, as `asyncio.run` does. Returns whether nothing was cut."""
    if tasks := _other_tasks():
        for task in tasks:
            task.cancel()
        await asyncio.wait(tasks, timeout=END_S)
    try:
        async with asyncio.timeout(END_S):
            await asyncio.get_running_loop().shutdown_asyncgens()
    except TimeoutError:
        return False
    return not tasks


def _other_tasks() -> list[asyncio.Task[Any]]:
    return [each for each in asyncio.all_tasks() if each is not asyncio.current_task()]


def _serves_client(task: asyncio.Task[Any]) -> bool:
    """Return whether a client of peercron has started the task for its connections or its leases."""
    frame = getattr(task.get_coro(), "cr_frame", None)
    module, name = (str(frame.f_globals.get("__name__")), frame.f_code.co_name) if frame else ("", "")
    return module.startswith("peercron.client.") and name.startswith("_")
