"""The subclasses of APScheduler's schedulers."""

from __future__ import annotations

import logging
import os
import threading
from collections.abc import Mapping, Sequence
from contextlib import suppress
from functools import partial
from typing import Any, Final, Literal

from apscheduler import util
from apscheduler.events import EVENT_SCHEDULER_SHUTDOWN
from apscheduler.jobstores.memory import MemoryJobStore
from apscheduler.schedulers import asyncio, background, base, blocking

from peercron.client.application import arguments_of_own_node
from peercron.clock import SystemClock
from peercron.contrib.apscheduler import runs
from peercron.contrib.apscheduler.claimer import CLOSE_S, Claimer
from peercron.contrib.apscheduler.claiming_stores import (
    Addition,
    ClaimingStore,
    DeclaredJobs,
    StoredJobs,
    generated_name,
)
from peercron.contrib.apscheduler.cluster import Cluster
from peercron.contrib.apscheduler.job_stores import ClusterJobStore, LocalJobStore
from peercron.core.names import is_valid_name
from peercron.embedded import server_processes
from peercron.embedded.node_for_threads import NodeInThread, call_at_exit, start_in_thread
from peercron.system.text.type_hints import signature_of

#: The default of `misfire_grace_time`. With APScheduler's 1 s, an election or a restart would drop runs.
MISFIRE_GRACE_S: Final = 3_600
#: `shutdown` waits this long for a claim that is under way, so that a granted run is not lost.
LAST_CLAIM_S: Final = 2.0
#: At its exit, the program waits this long for its runs to end and to be reported.
EXIT_S: Final = 25.0
#: Attributes in which APScheduler's schedulers keep their event loop.
_LOOPS: Final = ("_eventloop", "_ioloop", "_reactor")

log = logging.getLogger("peercron.apscheduler")

# APScheduler checks the arguments of a job with `inspect.signature`, and has no hook for that. Since Python 3.14, that
# function raises NameError if an annotation names a class that is not defined. The replacement differs only in this.
util.signature = signature_of


class Clustered(base.BaseScheduler):
    """Makes a scheduler run a due job only if the cluster grants it. Further arguments are those of APScheduler.

    Where no node is enabled, as in tests and management commands, the scheduler is a plain one.

    Args:
        node: arguments of `peercron.Node`, such as {"peers": "a:7400,b:7400,c:7400"}. False: start no node, and use the
            cluster at PEERCRON_ADDR. Default: those of the `Node` that the program has created before `start`, if any.
        namespace: the namespace of the jobs. Programs with different jobs need different namespaces.
        notify: the channels that get the alerts of the jobs.
    """

    def __init__(
        self,
        gconfig: Mapping[str, Any] | None = None,
        *,
        node: Mapping[str, Any] | Literal[False] | None = None,
        namespace: str = "default",
        notify: str | Sequence[str] = (),
        **options: Any,
    ) -> None:
        self._node_arguments, self._namespace = node, namespace
        self._notify = (notify,) if isinstance(notify, str) else tuple(notify)
        for name in (namespace, *self._notify):
            if not is_valid_name(name):
                raise ValueError(f"namespace and notify must be names of letters, digits, '.', '_' and '-': {name!r}")
        self._claimer: Claimer | None = None
        self._claimer_thread: threading.Thread | None = None
        #: Id of a job that the caller has given no id, and that is in no store yet -> whether it runs at once.
        self._unnamed: dict[str, bool] = {}
        #: Ids that were derived for the jobs in shared stores during the start.
        self._derived: set[str] = set()
        #: In the master of a server: the node that its workers will use.
        self._node_of_workers: list[NodeInThread | None] = []
        self._pid = os.getpid()
        super().__init__(gconfig or {}, **options)

    def start(self, paused: bool = False) -> None:
        """Start the scheduler and the node of this host. The master of Gunicorn or uWSGI leaves this to its workers."""
        if self.running:
            super().start(paused)  # raises
        arguments = self._node_arguments
        node = None if arguments is False else start_in_thread(**(arguments or arguments_of_own_node()))
        if node is not None and not node.enabled:
            level = logging.WARNING if os.environ.get("PEERCRON_ADDR") else logging.INFO
            log.log(level, "this process has no node, so it runs all jobs itself; node=False uses another cluster")
            self._start_with(None, paused)
        elif server_processes.is_master() and isinstance(self, background.BackgroundScheduler):
            self._node_of_workers = [node]
            server_processes.call_in_workers(partial(self._start_in_worker, paused))
        else:
            self._start_in_cluster(node, paused)

    def shutdown(self, wait: bool = True) -> None:
        if self._node_of_workers:
            self._node_of_workers = []
            return
        claimer, waits = self._claimer, not self._has_event_loop
        if claimer is not None and self.running:
            claimer.stop_claiming(LAST_CLAIM_S * waits)
            self._follow_cluster()
        super().shutdown(wait)
        if wait and waits and self._claimer_thread is not None:
            self._claimer_thread.join(2 * CLOSE_S)

    def add_job(
        self,
        func: Any,
        trigger: Any = None,
        args: Any = None,
        kwargs: Any = None,
        id: str | None = None,  # noqa: A002 as in APScheduler
        *more: Any,
        **options: Any,
    ) -> Any:
        """Add a job, as in APScheduler. Jobs with the same `id` are one job in all processes."""
        job_id = id or os.urandom(16).hex()
        if not id:
            self._unnamed[job_id] = trigger in (None, "date") and options.get("run_date") is None
        try:
            return super().add_job(func, trigger, args, kwargs, job_id, *more, **options)
        except BaseException:
            self._unnamed.pop(job_id, None)
            raise

    def add_jobstore(self, jobstore: Any, alias: str = "default", **options: Any) -> None:
        if self.running or self._claimer is not None:
            if isinstance(jobstore, str):
                jobstore = self._create_plugin_instance("jobstore", jobstore, options)
            jobstore = self._wrapped(jobstore) if isinstance(jobstore, base.BaseJobStore) else jobstore
        super().add_jobstore(jobstore, alias, **options)

    @property
    def _has_event_loop(self) -> bool:
        return any(hasattr(self, name) for name in _LOOPS)

    def _start_in_worker(self, paused: bool) -> None:
        if self._node_of_workers:
            self._start_in_cluster(self._node_of_workers.pop(), paused)

    def _start_in_cluster(self, node: NodeInThread | None, paused: bool) -> None:
        claimer = Claimer(Cluster(self._namespace, self._notify), SystemClock(), self._wake, is_active=not paused)
        thread = threading.Thread(target=_serve, args=(claimer, node), name="peercron-claims", daemon=True)
        self._claimer_thread, self._pid = thread, os.getpid()
        thread.start()
        # The node has registered its exit function already, and the last one is called first.
        call_at_exit(partial(self._end_at_exit, claimer, thread))
        if hasattr(os, "register_at_fork"):
            os.register_at_fork(after_in_child=claimer.cluster.after_fork)
        try:
            self._start_with(claimer, paused)
        except BaseException:
            if not self.running:  # `BlockingScheduler.start` also ends with KeyboardInterrupt
                claimer.close()
            raise

    def _start_with(self, claimer: Claimer | None, paused: bool) -> None:
        self._claimer = claimer
        self._derived.clear()
        with self._jobstores_lock:
            for alias, store in self._jobstores.items():
                self._jobstores[alias] = self._wrapped(store)
        super().start(paused)

    def _wrapped(self, store: Any) -> Any:
        store = store.inner if isinstance(store, ClaimingStore) else store
        if isinstance(store, ClusterJobStore):
            if self._claimer is not None:
                return StoredJobs(store, self._claimer)
            log.warning("this process has no node, so ClusterJobStore keeps its jobs only in memory")
            return MemoryJobStore()
        return (
            store if self._claimer is None or isinstance(store, LocalJobStore) else DeclaredJobs(store, self._claimer)
        )

    def _end_at_exit(self, claimer: Claimer, thread: threading.Thread) -> None:
        if self._pid != os.getpid() or not thread.is_alive():
            return
        claimer.stop_claiming(LAST_CLAIM_S)
        if self._has_event_loop:  # it has ended, so no further event comes
            claimer.abandon_runs("the program has ended")
        else:
            self._follow_cluster()
        claimer.close()
        thread.join(EXIT_S)

    def _wake(self) -> None:
        if self.running:
            with suppress(RuntimeError, AttributeError):  # the event loop has ended
                self.wakeup()

    def _follow_cluster(self) -> None:
        """Submit the granted runs, and move the jobs in the stores to the cluster's cursors."""
        with self._jobstores_lock:
            if (claimer := self._claimer) is None or not self.running:
                return
            news = claimer.take_news()
            stores = {alias: store for alias, store in self._jobstores.items() if isinstance(store, ClaimingStore)}
            for name, refusal in news.refused.items():
                log.error("the cluster has refused job %s: %s", name, refusal)
            for claim in news.claims:
                runs.carry_out(self, claimer, claim)
            for alias, store in stores.items():
                try:
                    for claim in news.claims:
                        if claim.job._jobstore_alias == alias:
                            store.note_answer(claim)
                    store.note_news(news)
                except Exception:  # the next claim of each job corrects the store
                    log.exception("job store %s has failed", alias)

    # These replace private methods of APScheduler.

    def _configure(self, config: dict[str, Any]) -> None:
        config["job_defaults"] = {"misfire_grace_time": MISFIRE_GRACE_S, **config.get("job_defaults", {})}
        super()._configure(config)

    def _real_add_job(self, job: Any, jobstore_alias: str, replace_existing: bool) -> None:
        runs_now = self._unnamed.pop(job.id, None)
        store = self._jobstores.get(jobstore_alias)
        if not isinstance(store, ClaimingStore):
            super()._real_add_job(job, jobstore_alias, replace_existing)
            return
        has_id, is_before_start = runs_now is None, not self.running
        addition = partial(Addition, is_before_start, has_time=hasattr(job, "next_run_time"), runs_now=bool(runs_now))
        if not isinstance(store.inner, MemoryJobStore) and not has_id:
            has_id = True
            if is_before_start:  # otherwise each process would store a further copy at each start
                job.id, replace_existing = generated_name(job, addition()), True
                while job.id in self._derived:
                    job.id += "_"
                self._derived.add(job.id)
        store.addition = addition(has_id=has_id, replaces=replace_existing)
        try:
            super()._real_add_job(job, jobstore_alias, replace_existing)
        finally:
            store.addition = None

    def _process_jobs(self) -> Any:
        self._follow_cluster()
        return super()._process_jobs()

    def _dispatch_event(self, event: Any) -> None:
        if (claimer := self._claimer) is not None:
            runs.report(claimer, event)
            if event.code == EVENT_SCHEDULER_SHUTDOWN:
                claimer.close()
        super()._dispatch_event(event)


def _serve(claimer: Claimer, node: NodeInThread | None) -> None:
    try:
        claimer.serve()
    finally:
        if node is not None:
            node.stop()


class BaseScheduler(Clustered):
    """The base for a scheduler of your own. It must implement `wakeup`, which other threads call."""


class BlockingScheduler(Clustered, blocking.BlockingScheduler):
    """Runs in the thread that calls `start`."""


class BackgroundScheduler(Clustered, background.BackgroundScheduler):
    """Runs in a thread of its own."""


class AsyncIOScheduler(Clustered, asyncio.AsyncIOScheduler):
    """Runs in an event loop of asyncio."""
