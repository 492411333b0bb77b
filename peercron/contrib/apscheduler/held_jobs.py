"""The wrapper of job stores in a process that makes no claims, such as a management command or a server's master."""

from __future__ import annotations

import inspect
import sys
import traceback
from datetime import datetime
from typing import Any, Final

from apscheduler.jobstores.memory import MemoryJobStore

from peercron.client.launcher.node_enabled import Reason
from peercron.contrib.apscheduler.claiming_stores import Addition, WrappedStore
from peercron.contrib.apscheduler.job_stores import ClusterJobStore

#: The functions with which frameworks load an application, each with its module.
_LOADERS: Final = frozenset(
    {
        ("django.apps.registry", "populate"),
        ("django.conf", "_setup"),
        ("django.urls.resolvers", "urlconf_module"),
        ("flask.cli", "load_app"),
        ("gunicorn.util", "import_app"),
    }
)


def is_loading_application() -> bool:
    """Return whether a framework is loading the application, as it does before each management command."""
    return not _LOADERS.isdisjoint(_calls())


def _calls() -> set[tuple[str, str]]:
    """Return the module and the name of each function that this thread is in."""
    frames = traceback.walk_stack(inspect.currentframe())
    return {(str(frame.f_globals.get("__name__")), frame.f_code.co_name) for frame, _ in frames}


class HeldJobs(WrappedStore):
    """Lets the program read and change jobs, but keeps their slots from the scheduler.

    Only a call that belongs to this process runs: one without an id and a trigger, added to memory after the start.
    """

    def __init__(self, inner: Any) -> None:
        super().__init__(inner)
        #: Id of each job that this process has added, and that it holds -> the circumstances.
        self.added: dict[str, Addition] = {}
        self._own = MemoryJobStore()

    def add_job(self, job: Any) -> None:
        self.inner.add_job(job)
        self._note(job)

    def update_job(self, job: Any) -> None:
        self.inner.update_job(job)
        self._note(job)

    def remove_job(self, job_id: str) -> None:
        self.inner.remove_job(job_id)
        self._forget(job_id)

    def remove_all_jobs(self) -> None:
        self.inner.remove_all_jobs()
        self._own.remove_all_jobs()
        self.added.clear()

    def get_due_jobs(self, now: datetime) -> list[Any]:
        return list(self._own.get_due_jobs(now))

    def get_next_run_time(self) -> Any:
        return self._own.get_next_run_time()

    def drop_connections(self) -> None:
        """In a forked worker, give up the master's connections to the database, which all workers have inherited."""
        if (engine := getattr(self.inner, "engine", None)) is not None:
            engine.pool = engine.pool.recreate()  # SQLAlchemy's `dispose` would also close them for the master
        elif type(self.inner).__module__.startswith("django") and "django.db" in sys.modules:
            sys.modules["django.db"].connections.close_all()

    def _note(self, job: Any) -> None:
        addition, self.addition = self.addition, None
        self._forget(job.id)
        if addition is not None and addition.is_own_call:
            self._own.add_job(job)
        else:
            self.added[job.id] = addition or Addition(is_before_start=True)

    def _forget(self, job_id: str) -> None:
        self.added.pop(job_id, None)
        if self._own.lookup_job(job_id) is not None:
            self._own.remove_job(job_id)


class CommandJobs(WrappedStore):
    """Wraps a `ClusterJobStore` in a process that does not attach. It changes the stored jobs, and runs none.

    While the application is loaded, it uses memory instead. The server adds those jobs itself, and a command such as
    `migrate` must work before the server's first start.
    """

    def __init__(self, inner: ClusterJobStore, reason: Reason) -> None:
        super().__init__(inner)
        self._reason, self._memory = reason, MemoryJobStore()

    def lookup_job(self, job_id: str) -> Any:
        return self._store().lookup_job(job_id)

    def get_all_jobs(self) -> Any:
        return self._store().get_all_jobs()

    def add_job(self, job: Any) -> None:
        addition, self.addition = self.addition, None
        if (store := self._store()) is self.inner and addition is not None and addition.replaces:
            store.put_job(job, addition.timing(job), waits=True)
        else:
            store.add_job(job)

    def update_job(self, job: Any) -> None:
        self._store().update_job(job)

    def remove_job(self, job_id: str) -> None:
        self._store().remove_job(job_id)

    def remove_all_jobs(self) -> None:
        self._store().remove_all_jobs()

    def get_due_jobs(self, now: datetime) -> list[Any]:
        return []

    def get_next_run_time(self) -> None:
        return None

    def _store(self) -> Any:
        # A command may import a module only for the jobs that it adds.
        is_import = self._reason is not Reason.COMMAND and any("importlib" in module for module, _ in _calls())
        return self._memory if is_import or is_loading_application() else self.inner
