"""Distinguishes Gunicorn's master from its workers. With `--preload`, the master imports the application, too."""

from __future__ import annotations

import signal
import sys

from peercron.execution.host_processes import descendants


def is_master() -> bool:
    """Return True in Gunicorn's master, and also in a worker that is not ready yet.

    A worker is ready when it has set its own SIGUSR1 handler. It does so after it has changed to the user in Gunicorn's
    settings, and before it imports the application. Until then, it has the handler that it inherited from the master.

    With `--preload`, the master imports the application before it sets its handler. So a process without a handler
    also counts as the master.
    """
    if "gunicorn.arbiter" not in sys.modules:
        return False
    handler = signal.getsignal(signal.SIGUSR1)
    return handler == signal.SIG_DFL or type(getattr(handler, "__self__", None)).__name__.endswith("Arbiter")


def has_successors() -> bool:
    """Return whether the master has started workers that replace this worker and its siblings, as it does on SIGHUP.

    New workers need a moment to import the application. Until then, the only sign of them is that the master has more
    child processes than the configured number of workers.
    """
    worker = getattr(signal.getsignal(signal.SIGUSR1), "__self__", None)
    if "gunicorn.arbiter" not in sys.modules or worker is None:
        return False
    workers = [process for process in descendants(worker.ppid) if process.parent == worker.ppid]
    return len(workers) > int(worker.cfg.workers)
