"""Pool: a limit on the runs of several jobs, which the code of an application declares."""

from __future__ import annotations

from dataclasses import KW_ONLY, dataclass


@dataclass(frozen=True, slots=True)
class Pool:
    """A pool that the cluster creates with the jobs that have it. Its limits hold for all these jobs, on all nodes.

    @job(pool=Pool("api", 10, rate="14/s"))
    def fetch(url: str): ...
    """

    name: str
    #: How many attempts may run at a time.
    size: int
    _: KW_ONLY
    #: How many attempts may start in any period, like "14/s", "100/15m" or "1/200ms". None: any number.
    rate: str | None = None
