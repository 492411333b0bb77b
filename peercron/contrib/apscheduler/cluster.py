"""The requests of a scheduler, and its copy of the application jobs in its namespace."""

from __future__ import annotations

import threading
from collections.abc import Callable, Collection, Mapping
from typing import TYPE_CHECKING, Any, Final

from peercron.client import own_cluster
from peercron.client.launcher.node_for_calls import start_if_down
from peercron.contrib.apscheduler.borrowed_node import BorrowedNode
from peercron.contrib.apscheduler.identity import function_text, printable
from peercron.contrib.apscheduler.slots import to_ms
from peercron.core.limits import LIVE_RUNS_PER_JOB_MAX
from peercron.errors import Unreachable
from peercron.formats.api import routes
from peercron.formats.api.caller_headers import MINIMAL
from peercron.formats.api.routes import Out, Route

if TYPE_CHECKING:
    from peercron.formats.api.application_jobs import ApplicationJob

#: The owner of the jobs of `peercron.apscheduler`.
OLD_OWNER: Final = "apscheduler"

Body = dict[str, Any]


class Cluster:
    """All methods but `declaration` block, and raise the errors of the client. Any thread may call them.

    `notify`: the channels of the declared jobs; empty makes them quiet, and None leaves them. `starts_node`: this
    process is not attached, so a request starts a node if the application is down, as `enqueue` does. `borrowed`: the
    only node that may be asked.
    """

    def __init__(
        self,
        namespace: str | None,
        notify: tuple[str, ...] | None = None,
        *,
        starts_node: bool = False,
        borrowed: BorrowedNode | None = None,
    ) -> None:
        self.namespace, self._notify, self._starts_node = namespace, notify, starts_node
        #: The field that names the namespace in a request. Empty: the cluster chooses that of the caller.
        self.in_namespace: dict[str, Any] = {} if namespace is None else {"namespace": namespace}
        self.borrowed = borrowed
        #: Name -> job, as of the last `refresh`.
        self.jobs: dict[str, ApplicationJob] = {}
        #: The number of schedulers that run in the namespace, without those of scripts.
        self.servers = 0
        #: Each is called with the names of the jobs that a `refresh` has changed or removed.
        self.listeners: list[Callable[[Collection[str]], None]] = []
        self._position = ""
        self._refreshing = threading.Lock()

    def request(self, route: Route[Out], body: object = None, *, again: bool = True, **params: object) -> Out:
        if self._starts_node:
            start_if_down()
        if self.borrowed is not None and not self.borrowed.runs():  # another node may have its port now
            raise Unreachable("the node of the application does not run")
        answer: Out = own_cluster.request(*route, body, params=params or None, headers=MINIMAL, again=again)
        return answer

    def send(self, route: Route[Out], name: str, body: Mapping[str, object], *, again: bool = True) -> Out:
        """Declare, withdraw or claim the job with this name."""
        job = name if self.namespace is None else f"{self.namespace}/{name}"
        return self.request(route, {"job": job, **body}, again=again)

    def declaration(self, job: Any, *, schedule: str, version: str) -> Body:
        """Return the body that declares the job."""
        return {
            "function": printable(function_text(job.func)),
            "schedule": schedule,
            "version": version,
            "description": printable(job.name),
            "max_instances": min(job.max_instances, LIVE_RUNS_PER_JOB_MAX),
            "next_ms": to_ms(job.next_run_time) if job.next_run_time else None,
            "notify": list(self._notify or ()),
            **({"quiet": True} if self._notify == () else {}),  # a node of 0.7.0 refuses this field
            "replaces_owner": OLD_OWNER,
        }

    def refresh(self, scheduler: int = 0, *, whole: bool = False) -> list[str]:
        """Read the changes of the jobs, or with `whole` all jobs. Returns the live runs of this session."""
        with self._refreshing:
            position = "" if whole else self._position
            changed: dict[str, ApplicationJob | None] = {}
            while True:
                page = self.request(
                    routes.LIST_APPLICATION_JOBS, **self.in_namespace, position=position, scheduler=scheduler
                )
                if page["reset"]:
                    changed = dict.fromkeys(self.jobs)
                changed |= dict.fromkeys(page["deleted"]) | {job["name"]: job for job in page["jobs"]}
                position = page["position"]
                if not page["more"]:
                    break
            for name, job in changed.items():
                if job is None:
                    self.jobs.pop(name, None)
                else:
                    self.jobs[name] = job
            self._position, self.servers = position, page["servers"]
            for listener in tuple(self.listeners) if changed else ():
                listener(changed.keys())
            return page["runs"]

    def after_fork(self) -> None:
        """Replace the lock, which a thread of the parent may have held."""
        self._refreshing = threading.Lock()
