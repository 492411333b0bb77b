"""Messages that name the successor of this adapter."""

from __future__ import annotations

import logging
from functools import cache
from typing import Final

from peercron.client.launcher.node_enabled import Reason, why_not_attached

ADVICE: Final = "the schedulers of peercron.contrib.apscheduler can do this"

log = logging.getLogger("peercron.apscheduler")


def warn(problem: str) -> None:
    log.warning("%s; %s", problem, ADVICE)


@cache
def announce() -> None:
    """Say once that this adapter has a successor. The process of a run is silent: each output would repeat it.

    Python would hide a DeprecationWarning from most programs, and raise it under `-W error`. So this uses the log.
    """
    if why_not_attached(argument=True) is not Reason.OF_NODE:
        log.warning(
            "peercron.apscheduler keeps working, but peercron.contrib.apscheduler replaces it: import the scheduler "
            'from there; the manual\'s page "From APScheduler" has the steps'
        )
