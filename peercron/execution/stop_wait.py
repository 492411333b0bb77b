"""The wait of a stopping node for its runs. If it ended them at once, other nodes would repeat their work."""

from __future__ import annotations

import asyncio
import logging
import math
from collections.abc import Callable, Collection, Iterable
from contextlib import suppress
from typing import Final

from peercron.execution.constants import PROCESS_NAMES_MAX

#: A shorter wait is not logged.
QUIET_S: Final = 1.0
POLL_S: Final = 0.02

log = logging.getLogger(__name__)


async def wait_for_runs(jobs: Callable[[], Collection[str]], seconds: float) -> None:
    """Wait until `jobs` returns no keys of jobs, but at most this long."""
    await _wait(jobs, min(seconds, QUIET_S))
    if seconds > QUIET_S and (left := jobs()):
        log.warning("waiting_for_runs", extra={"reason": waiting_text(left, seconds)})
        await _wait(jobs, seconds - QUIET_S)


def waiting_text(jobs: Iterable[str], seconds: float) -> str:
    """Return the sentence for the log.

    >>> waiting_text(["default/mail", "ops/dump", "default/mail"], 24.9)
    'the stop waits at most 25 s for mail, ops/dump'
    """
    names = sorted({key.removeprefix("default/") for key in jobs})
    listed = ", ".join(names[:PROCESS_NAMES_MAX]) + ", …" * (len(names) > PROCESS_NAMES_MAX)
    return f"the stop waits at most {math.ceil(seconds)} s for {listed}"


async def _wait(jobs: Callable[[], Collection[str]], seconds: float) -> None:
    with suppress(TimeoutError):
        async with asyncio.timeout(seconds):
            while jobs():  # noqa: ASYNC110 - the conditions have no common event
                await asyncio.sleep(POLL_S)
