"""peercron: cron that outlives its machines."""

from __future__ import annotations

from typing import TYPE_CHECKING

from peercron.version import __version__

if TYPE_CHECKING:
    from peercron.client import Client, SyncClient
    from peercron.embedded import Node, start_in_thread
    from peercron.errors import DoNotRetry, RetryLater
    from peercron.jobs import Call, Job, PlainRunContext, Pool, RunContext, cron, every, job, once
    from peercron.jobs.hooks import around_enqueue, around_run

__all__ = [
    "Call",
    "Client",
    "DoNotRetry",
    "Job",
    "Node",
    "PlainRunContext",
    "Pool",
    "RetryLater",
    "RunContext",
    "SyncClient",
    "__version__",
    "around_enqueue",
    "around_run",
    "cron",
    "every",
    "job",
    "once",
    "start_in_thread",
]

#: Name -> module that defines it. The modules are imported on first use, so that the command line starts fast.
_MODULE_OF = {
    **dict.fromkeys(("Client", "SyncClient"), "peercron.client"),
    **dict.fromkeys(("Node", "start_in_thread"), "peercron.embedded"),
    **dict.fromkeys(("Call", "Job", "PlainRunContext", "RunContext", "cron", "every", "job", "once"), "peercron.jobs"),
    "Pool": "peercron.jobs.pools",
    **dict.fromkeys(("around_enqueue", "around_run"), "peercron.jobs.hooks"),
    **dict.fromkeys(("DoNotRetry", "RetryLater"), "peercron.errors"),
}


if not TYPE_CHECKING:  # if type checkers saw __getattr__, they would accept misspelled names

    def __getattr__(name: str) -> object:
        if name not in _MODULE_OF:
            raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
        from importlib import import_module

        return getattr(import_module(_MODULE_OF[name]), name)
