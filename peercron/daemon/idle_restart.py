"""Restarts a node or a worker under systemd at a moment when that ends no run. needrestart asks for it by SIGUSR1.

Commands outlive a restart, but HTTP calls and runs without a `lost_after` do not. An update of a library is no reason
to end them. The process goes on as usual meanwhile. At last it exits, and `Restart=always` starts it again.
"""

from __future__ import annotations

import asyncio
import logging
import signal
from collections.abc import Callable
from typing import Final

from peercron.system.background_tasks import Tasks

log = logging.getLogger(__name__)

CHECK_S: Final = 0.1
#: Slices and standby runs never end by themselves, and the process must get the update all the same.
WAIT_MAX_S: Final = 3_600


class IdleRestart:
    """Handles SIGUSR1 until `close`. `ends_runs` says whether a restart would now end a run."""

    def __init__(self, ends_runs: Callable[[], bool]) -> None:
        self._tasks, loop, wanted = Tasks(), asyncio.get_running_loop(), asyncio.Event()
        signal.signal(signal.SIGUSR1, lambda *_: loop.call_soon_threadsafe(wanted.set))
        self._tasks.start(_restart(wanted, ends_runs))

    def close(self) -> None:
        signal.signal(signal.SIGUSR1, signal.SIG_IGN)
        self._tasks.cancel()


async def _restart(wanted: asyncio.Event, ends_runs: Callable[[], bool]) -> None:
    await wanted.wait()
    log.info("restart_requested", extra={"waits_for_runs": ends_runs()})
    for _ in range(round(WAIT_MAX_S / CHECK_S)):
        if not ends_runs():
            break
        await asyncio.sleep(CHECK_S)
    signal.raise_signal(signal.SIGUSR2)
