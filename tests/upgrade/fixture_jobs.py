"""Python jobs whose calls, results and defaults are in the fixtures."""

from __future__ import annotations

import sys

from peercron import Job, PlainRunContext, RetryLater, job


class Price(Job):
    def run(self, ctx: PlainRunContext) -> dict[str, int]:
        return {"cents": 1_250}


class Busy(Job):
    def run(self, ctx: PlainRunContext) -> None:
        sys.tracebacklimit = 0  # the state would keep the path of this file
        raise RetryLater("24h")


@job()
def report(region: str = "north") -> None:
    """Do nothing. The next step inherits the default of the signature."""
