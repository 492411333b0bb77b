"""Messages about what this adapter cannot do. Each names its successor."""

from __future__ import annotations

import logging
from typing import Final

ADVICE: Final = "the schedulers of peercron.contrib.apscheduler can do this"

log = logging.getLogger("peercron.apscheduler")


def warn(problem: str) -> None:
    log.warning("%s; %s", problem, ADVICE)
