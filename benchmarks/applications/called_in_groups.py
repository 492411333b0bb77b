"""The function of `benchmarks.applications.group_backlog`. As a program, this is the application that runs it.

Its only argument is the address of its node.
"""

from __future__ import annotations

import signal
import sys
import time

import peercron


@peercron.job(concurrency={"per_node": 4})
def sync_account() -> float:
    """Return when the call has started. The processes of a host share the monotonic clock."""
    return time.monotonic()


if __name__ == "__main__":
    peercron.start_in_thread(jobs=[__spec__.name], peers=sys.argv[1], in_process=True)
    signal.pause()
