"""Tells the processes of a server apart: its master, its workers, and the helpers that `multiprocessing` starts."""

from __future__ import annotations

import os
import signal
import sys
from collections.abc import Callable
from importlib import import_module
from typing import Any, Final

#: Servers that start their workers with `multiprocessing`.
_SERVERS: Final = ("uvicorn", "hypercorn", "granian", "sanic")
#: The modules whose functions run the processes of a pool or a manager.
_HELPERS: Final = ("multiprocessing.", "concurrent.futures.", "joblib.", "loky.")
#: Variables by which the reloaders of Django and Flask mark the process that serves requests.
RELOADED: Final = ("RUN_MAIN", "WERKZEUG_RUN_MAIN")


def is_master() -> bool:
    """Return True in a process that imports the application, and then forks the workers of Gunicorn or uWSGI.

    Also returns True in a worker of Gunicorn that is not ready yet. A worker is ready when it has set its own SIGUSR1
    handler. It does so after it has changed to the user in Gunicorn's settings, and before it imports the application.
    Until then, it has the handler that it inherited from the master.

    With `--preload`, the master imports the application before it sets its handler. So a process without a handler
    also counts as the master.
    """
    if (uwsgi := _uwsgi()) is not None:
        return not uwsgi.worker_id()
    if "gunicorn.arbiter" not in sys.modules:
        return False
    handler = signal.getsignal(signal.SIGUSR1)
    return handler == signal.SIG_DFL or type(getattr(handler, "__self__", None)).__name__.endswith("Arbiter")


def may_change_user() -> bool:
    """Return whether the workers of this master may run as another user. uWSGI changes it before any import."""
    return _uwsgi() is None and os.geteuid() == 0


def call_in_workers(function: Callable[[], None]) -> None:
    """In a master: call the function in each worker right after the fork, but not in the children of workers."""
    if (uwsgi := _uwsgi()) is None:
        is_done = False

        def after_fork() -> None:
            nonlocal is_done
            if not is_done:
                is_done = True
                function()

        os.register_at_fork(after_in_child=after_fork)
        return
    # uWSGI forks in C, and by default does not call the functions of `os.register_at_fork`. It has one hook, which its
    # module `uwsgidecorators` overwrites when it is imported.
    earlier = getattr(uwsgi, "post_fork_hook", None)
    try:
        import_module("uwsgidecorators")
    except Exception:  # noqa: BLE001 - it is not installed, or refuses to work without --master
        hooks = [earlier]
    else:
        hooks = list(dict.fromkeys([earlier, getattr(uwsgi, "post_fork_hook", None)]))

    def hook() -> None:
        for each in filter(None, hooks):
            each()
        if uwsgi.worker_id():  # not a mule or a spooler
            function()

    uwsgi.post_fork_hook = hook


def lacks_threads() -> bool:
    """Return True under a uWSGI that lets threads run only during requests, as it does by default before 2.0.27."""
    return (uwsgi := _uwsgi()) is not None and not getattr(uwsgi, "has_threads", True)


def is_worker() -> bool:
    """Return whether a server or a reloader has started this process, and may start another one in its place."""
    if _uwsgi() is not None or "gunicorn.arbiter" in sys.modules:
        return True
    if any(os.environ.get(name) == "true" for name in RELOADED):
        return True
    processes: Any = sys.modules.get("multiprocessing.process")
    return processes is not None and processes.parent_process() is not None and any(map(sys.modules.get, _SERVERS))


def is_helper() -> bool:
    """Return whether `multiprocessing` imports the application here only to find a function that it has to call."""
    processes: Any = sys.modules.get("multiprocessing.process")
    if processes is None:
        return False
    current = processes.current_process()
    target = getattr(getattr(current, "_target", None), "__module__", None) or ""
    return getattr(current, "_inheriting", False) or target.startswith(_HELPERS)


def _uwsgi() -> Any:
    """Return the module that uWSGI builds into its Python, or None."""
    module = sys.modules.get("uwsgi")
    return module if hasattr(module, "worker_id") else None
