"""Tells the processes of a server apart: its master, its workers, and the helpers that `multiprocessing` starts."""

from __future__ import annotations

import os
import signal
import sys
import threading
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from importlib import import_module
from types import FrameType, ModuleType
from typing import Any, Final

from peercron.system.host.thread_stacks import stack_of

#: Servers that start their workers with `multiprocessing`.
_SERVERS: Final = ("uvicorn", "hypercorn", "granian", "sanic")
#: The modules whose functions run the processes of a pool or a manager.
_HELPERS: Final = ("multiprocessing.", "concurrent.futures.", "joblib.", "loky.")
#: Shells and tools that import an application, but do not serve it.
_TOOLS: Final = ("alembic", "IPython", "ipykernel", "ptpython", "bpython", "_pyrepl", "code", "sphinx", "pydoc")
#: Variables by which the reloaders of Django and Flask mark the process that serves requests.
RELOADED: Final = ("RUN_MAIN", "WERKZEUG_RUN_MAIN")


def is_master() -> bool:
    """Return True in a process that imports the application, and then forks the workers of Gunicorn or uWSGI.

    Also returns True in a worker of Gunicorn that is not ready yet. A worker is ready when it has set its own SIGUSR1
    handler. It does so after it has changed to the user in Gunicorn's settings, and before it imports the application.
    Until then, it has the handler that it inherited from the master.

    With `--preload`, the master imports the application before it sets its handler. So a process without a handler
    also counts as the master, unless only a library has imported Gunicorn.
    """
    if (uwsgi := _uwsgi()) is not None:
        return not uwsgi.worker_id()
    if "gunicorn.arbiter" not in sys.modules:
        return False
    handler = signal.getsignal(signal.SIGUSR1)
    if handler == signal.SIG_DFL:
        return _is_program_gunicorn()
    return type(getattr(handler, "__self__", None)).__name__.endswith("Arbiter")


def _is_program_gunicorn() -> bool:
    """Return whether the main thread is inside Gunicorn, or the main module has imported it in order to start it."""
    modules = _modules_on_stack()
    for value in list(vars(sys.modules["__main__"]).values()):
        if issubclass(type(value), ModuleType):  # `isinstance` would evaluate a lazy object
            modules.append(value.__name__)
        elif issubclass(type(value), type):
            modules += [str(base.__module__) for base in value.__mro__]
    return any(name.partition(".")[0] == "gunicorn" for name in modules)


def is_imported_by_script() -> bool:
    """Return whether the main thread is inside an import that the program's main module has begun, and no server.

    `django.setup()` counts as an import, and so does all that a shell or a tool like Alembic runs.
    """
    modules = [name for name in _modules_on_stack() if name not in ("__main__", "runpy")]
    is_import = bool(modules) and ("importlib" in modules[-1] or modules[-1] == "django")
    return (is_import or any(name.partition(".")[0] in _TOOLS for name in modules)) and not is_worker()


def is_in_unittest() -> bool:
    """Return whether the main thread loads or runs tests of unittest, whichever program has started them."""
    return not {"unittest.loader", "unittest.suite", "unittest.case"}.isdisjoint(_modules_on_stack())


def may_be_daemon() -> bool:
    """Right after a fork: return whether the program's main thread has forked, and not in order to start a helper.

    Jobs run in other threads. In the child, the thread that has forked counts as the main thread.
    """
    packages = {name.partition(".")[0] for name in _modules_on_stack()}
    return packages.isdisjoint(("threading", "subprocess", "multiprocessing", "billiard"))


def _modules_on_stack() -> list[str]:
    """Return the module of each function that the main thread is in, the outermost last."""
    return [str(each.f_globals.get("__name__")) for each in _frames()]


def _frames() -> list[FrameType]:
    return stack_of(threading.main_thread().ident or 0)


def may_change_user() -> bool:
    """Return whether the workers of this master may run as a user that is not known yet.

    uWSGI changes the user before any import. Gunicorn knows it once it has read its settings.
    """
    return _uwsgi() is None and os.geteuid() == 0 and _gunicorn_settings() is None


@contextmanager
def as_user_of_workers() -> Iterator[None]:
    """In a master that runs as root, let the files and programs that the block creates belong to the workers' user."""
    if os.geteuid() != 0 or (settings := _gunicorn_settings()) is None:
        yield
        return
    import pwd

    with ExitStack() as undo:
        if settings.initgroups:
            undo.callback(os.setgroups, os.getgroups())
            with suppress(KeyError):  # like Gunicorn, if the user has no name
                os.initgroups(pwd.getpwuid(settings.uid).pw_name, settings.gid)
        undo.callback(os.setresgid, *os.getresgid())
        os.setresgid(settings.gid, settings.gid, -1)
        undo.callback(os.setresuid, *os.getresuid())
        os.setresuid(settings.uid, settings.uid, 0)  # a started program does not keep the saved id
        yield


def _gunicorn_settings() -> Any:
    """Return the settings of the Gunicorn master that the main thread is in, or None."""
    arbiters = (each for each in _frames() if each.f_globals.get("__name__") == "gunicorn.arbiter")
    return next((getattr(each.f_locals.get("self"), "cfg", None) for each in arbiters), None)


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


def is_uwsgi() -> bool:
    return _uwsgi() is not None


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
