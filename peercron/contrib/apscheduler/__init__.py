"""The schedulers of APScheduler 3, with each slot running in only one process of the application.

    from peercron.contrib.apscheduler import BackgroundScheduler

Triggers, executors, job stores and listeners are APScheduler's own.
"""

from __future__ import annotations

from importlib import import_module
from importlib.util import find_spec
from typing import Any, Final

if find_spec("apscheduler") is None or find_spec("apscheduler.jobstores") is None:
    raise ImportError("peercron.contrib.apscheduler needs APScheduler 3: pip install 'apscheduler>=3.11,<4'")

from peercron.contrib.apscheduler.job_stores import ClusterJobStore, LocalJobStore
from peercron.contrib.apscheduler.schedulers import (
    AsyncIOScheduler,
    BackgroundScheduler,
    BaseScheduler,
    BlockingScheduler,
    Clustered,
)

__all__ = [
    "AsyncIOScheduler",
    "BackgroundScheduler",
    "BaseScheduler",
    "BlockingScheduler",
    "ClusterJobStore",
    "LocalJobStore",
]

#: Schedulers whose modules in APScheduler import a further library.
_OPTIONAL: Final = {"GeventScheduler": "gevent", "TornadoScheduler": "tornado", "TwistedScheduler": "twisted"}


def __getattr__(name: str) -> Any:
    if name not in _OPTIONAL:
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    plain = getattr(import_module(f"apscheduler.schedulers.{_OPTIONAL[name]}"), name)
    globals()[name] = made = type(name, (Clustered, plain), {"__module__": __name__})
    return made
