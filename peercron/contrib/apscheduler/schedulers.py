"""The subclasses of APScheduler's schedulers."""

from __future__ import annotations

import logging
import os
import threading
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from itertools import count
from typing import Any, Final, Literal

from apscheduler import util
from apscheduler.events import EVENT_SCHEDULER_SHUTDOWN
from apscheduler.jobstores.base import ConflictingIdError, JobLookupError
from apscheduler.jobstores.memory import MemoryJobStore
from apscheduler.schedulers import SchedulerAlreadyRunningError, asyncio, background, base, blocking
from apscheduler.triggers.date import DateTrigger

from peercron.client.application import arguments_of_own_node, find_application
from peercron.client.launcher import server_processes
from peercron.client.launcher.node_enabled import VARIABLE, Reason, is_test_run, reason_of_program, why_not_attached
from peercron.clock import SystemClock
from peercron.contrib.apscheduler import runs
from peercron.contrib.apscheduler.borrowed_node import BorrowedNode
from peercron.contrib.apscheduler.claimer import CLOSE_S, Claimer
from peercron.contrib.apscheduler.claiming_stores import (
    Addition,
    ClaimingStore,
    DeclaredJobs,
    StoredJobs,
    WrappedStore,
    generated_name,
)
from peercron.contrib.apscheduler.cluster import Cluster
from peercron.contrib.apscheduler.held_jobs import CommandJobs, HeldJobs, is_loading_application
from peercron.contrib.apscheduler.identity import Call, digest
from peercron.contrib.apscheduler.job_stores import ClusterJobStore, LocalJobStore
from peercron.core.names import is_valid_name
from peercron.embedded.node_for_threads import NodeInThread, call_at_exit, start_in_thread
from peercron.embedded.sigterm import call_at_sigterm
from peercron.errors import ConfigError, Problem
from peercron.system.serialization.type_hints import signature_of

#: The default of `misfire_grace_time`. With APScheduler's 1 s, an election or a restart would drop runs.
MISFIRE_GRACE_S: Final = 3_600
#: `shutdown` waits this long for a claim that is under way, so that a granted run is not lost.
LAST_CLAIM_S: Final = 2.0
#: At its exit, the program waits this long for its runs to end and to be reported.
EXIT_S: Final = 25.0
#: Attributes in which APScheduler's schedulers keep their event loop.
_LOOPS: Final = ("_eventloop", "_ioloop", "_reactor")
_ALONE: Final = (
    "the scheduler runs all jobs itself, because %s; if several processes have these jobs, each runs them: "
    "name a cluster in PEERCRON_ADDR"
)

log = logging.getLogger("peercron.apscheduler")

# APScheduler checks the arguments of a job with `inspect.signature`, and has no hook for that. Since Python 3.14, that
# function raises NameError if an annotation names a class that is not defined. The replacement differs only in this.
util.signature = signature_of


class Clustered(base.BaseScheduler):
    """Makes a scheduler run a due job only if the cluster grants it. Further arguments are those of APScheduler.

    A management command runs slots only if it starts the scheduler itself. In a test, and in a process that is switched
    off and has no cluster, the scheduler is a plain one.

    Args:
        node: arguments of `peercron.Node`, such as {"peers": "a:7400,b:7400,c:7400"}. False: start no node, and use the
            cluster at PEERCRON_ADDR. Default: those of the `Node` that the program has created before `start`, if any.
        namespace: the namespace of the jobs. Programs with different jobs need different namespaces.
            Default: that of an access token for one namespace, or else "default".
        notify: the channels that get the alerts of the jobs; none for an empty list. Default: those that a job has, or
            else those of its team or of the cluster.
    """

    def __init__(
        self,
        gconfig: Mapping[str, Any] | None = None,
        *,
        node: Mapping[str, Any] | Literal[False] | None = None,
        namespace: str | None = None,
        notify: str | Sequence[str] | None = None,
        **options: Any,
    ) -> None:
        self._node_arguments, self._namespace = node, namespace
        channels = (notify,) if isinstance(notify, str) else tuple(notify or ())
        self._notify = None if notify is None else channels
        for name in channels if namespace is None else (namespace, *channels):
            if not is_valid_name(name):
                form = "ASCII letters, digits, '.', '_' and '-'"
                raise ValueError(f"namespace and notify must be names of {form}: {name!r}")
        self._claimer: Claimer | None = None
        self._claimer_thread: threading.Thread | None = None
        #: Id of a job that the caller has given no id, and that is in no store yet -> whether it runs at once.
        self._unnamed: dict[str, bool] = {}
        #: Ids that were derived for the jobs in shared stores since the start.
        self._derived: set[str] = set()
        #: Why the scheduler has started without claims, and must run no slots. None: it may run slots.
        self._held_for: Reason | None = None
        #: True: a management command has started the scheduler itself. It may be short, so servers come first.
        self._is_command = False
        #: Not None: this process is switched off, and claims slots at the node of others.
        self._borrowed: BorrowedNode | None = None
        #: True: this is a server's worker, which adds the jobs of its master now.
        self._is_inheriting = False
        self._pid = os.getpid()
        super().__init__(gconfig or {}, **options)

    def start(self, paused: bool = False) -> None:
        """Start the scheduler and the node of this host. The master of Gunicorn or uWSGI leaves this to its workers."""
        if self.running:
            raise SchedulerAlreadyRunningError
        self._is_command, self._borrowed = False, None
        if self._node_arguments is False:
            self._start_in_cluster(None, paused)
            return
        arguments = self._arguments_of_node()
        # Every command loads the application, also `migrate`. A scheduler that starts later is the command's own.
        is_purpose = self._blocks or not is_loading_application()
        reason = why_not_attached(arguments.get("enabled"), blocks=is_purpose, is_starting=True)
        node = start_in_thread(**(arguments if reason else arguments | {"enabled": True}))
        is_chosen = reason in (Reason.ARGUMENT, Reason.SWITCHED_OFF)
        if reason is None:
            self._is_command = why_not_attached(arguments.get("enabled")) is Reason.COMMAND
            self._start_in_cluster(node, paused)
        elif is_test_run():
            log.info("this process runs tests, so the scheduler runs all jobs itself")
            self._start_with(None, paused)
        elif is_chosen and os.environ.get("PEERCRON_ADDR"):
            self._start_in_cluster(None, paused)
        elif not is_chosen:
            self._start_with(None, paused, held_for=reason)
        elif (kind := reason_of_program(blocks=is_purpose, is_starting=True)) is not None:
            log.info("the scheduler runs no slots, because %s", kind.value)
            self._start_with(None, paused, held_for=kind)
        else:
            self._start_without_node(reason, paused)

    def shutdown(self, wait: bool = True) -> None:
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
        if self.state != base.STATE_STOPPED or self._claimer is not None or self._held_for is not None:
            if isinstance(jobstore, str):
                jobstore = self._create_plugin_instance("jobstore", jobstore, options)
            jobstore = self._wrapped(jobstore) if isinstance(jobstore, base.BaseJobStore) else jobstore
        super().add_jobstore(jobstore, alias, **options)

    @property
    def _blocks(self) -> bool:
        return isinstance(self, blocking.BlockingScheduler) and not isinstance(self, background.BackgroundScheduler)

    @property
    def _has_event_loop(self) -> bool:
        return any(hasattr(self, name) for name in _LOOPS)

    def _arguments_of_node(self) -> dict[str, Any]:
        own = arguments_of_own_node()
        arguments = dict(self._node_arguments or own)
        # Cron starts a command in the home directory. A node there would be a second cluster, with the same slots.
        if not own and reason_of_program() is Reason.COMMAND and (found := find_application()) is not None:
            arguments.setdefault("data_dir", found.folder)
        return arguments

    def _start_without_node(self, reason: Reason, paused: bool) -> None:
        """Claim slots at the node of the application's other processes. If there is none, run all jobs."""
        found = find_application()
        if found is not None and (borrowed := BorrowedNode(found.folder, SystemClock())).runs():
            self._is_command, self._borrowed = reason_of_program() is Reason.COMMAND, borrowed
            self._start_in_cluster(None, paused)
        else:
            log.warning(_ALONE, reason.value)
            self._start_with(None, paused)

    def _leave_gone_node(self) -> None:
        """Become a plain scheduler if the borrowed node has ended. Jobs in a ClusterJobStore need it, and wait."""
        with self._jobstores_lock:
            if (claimer := self._claimer) is None or self._borrowed is None or not self._borrowed.is_gone:
                return
            if not any(isinstance(store, StoredJobs) for store in self._jobstores.values()):
                log.warning(_ALONE, "the node of the application has ended")
                claimer.abandon_runs("the node has ended")
                claimer.close()
                self._claimer = None
                self._jobstores.update({alias: self._wrapped(store) for alias, store in self._jobstores.items()})

    def _start_in_cluster(self, node: NodeInThread | None, paused: bool) -> None:
        is_imported = os.environ.get(VARIABLE) != "1" and server_processes.is_imported_by_script()
        is_script = not self._blocks and (self._is_command or is_imported)
        cluster = Cluster(self._namespace, self._notify, borrowed=self._borrowed)
        claimer = Claimer(cluster, SystemClock(), self._wake, is_active=not paused, is_script=is_script)
        thread = threading.Thread(target=_serve, args=(claimer, node), name="peercron-claims", daemon=True)
        self._claimer_thread, self._pid = thread, os.getpid()
        thread.start()
        # The node has registered its exit function already, and the last one is called first.
        call_at_exit(end := partial(self._end_at_exit, claimer, thread))
        call_at_sigterm(end)
        if hasattr(os, "register_at_fork"):
            os.register_at_fork(after_in_child=claimer.cluster.after_fork)
        try:
            self._start_with(claimer, paused)
        except BaseException:
            if not self.running:  # `BlockingScheduler.start` also ends with KeyboardInterrupt
                claimer.close()
            raise
        for store in tuple(self._jobstores.values()) if self._is_command and self.running else ():
            if isinstance(store, StoredJobs):  # the command may end at once
                store.inner.wait_for_start()

    def _start_with(self, claimer: Claimer | None, paused: bool, *, held_for: Reason | None = None) -> None:
        self._claimer, self._held_for = claimer, held_for
        self._derived.clear()
        with self._jobstores_lock:
            for alias, store in self._jobstores.items():
                self._jobstores[alias] = self._wrapped(store)
        super().start(paused)

    def _wrapped(self, store: Any) -> Any:
        store = store.inner if isinstance(store, WrappedStore) else store
        if isinstance(store, ClusterJobStore):
            if self._claimer is not None:
                return StoredJobs(store, self._claimer)
            if self._held_for is not None:
                store.use(self._idle_claimer(starts_node=True))
                return CommandJobs(store, self._held_for)
            if not is_test_run():
                advice = "name one in PEERCRON_ADDR, or use MemoryJobStore, whose jobs end with the process"
                raise ConfigError([Problem("ClusterJobStore", f"this process has no node and no cluster; {advice}")])
            store = MemoryJobStore()
        if isinstance(store, LocalJobStore):
            return store
        if self._claimer is not None:
            return DeclaredJobs(store, self._claimer)
        return HeldJobs(store) if self._held_for is not None else store

    def _idle_claimer(self, *, starts_node: bool = False) -> Claimer:
        """Return the connection for a store in a process that makes no claims."""
        cluster = Cluster(self._namespace, self._notify, starts_node=starts_node)
        return Claimer(cluster, SystemClock(), self._wake, is_active=False)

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

    def _derive_id(self, job: Any, store: WrappedStore, addition: Addition) -> str:
        """Return the id that all processes give this job in a shared store, or "" if it is a job of its own."""
        name = generated_name(job, addition)
        if addition.is_before_start:
            while name in self._derived:
                name += "_"
            return name
        if isinstance(job.trigger, DateTrigger):
            return ""
        for number in count():
            job_id = digest(name, number) + digest(number, name)  # programs may store it, so it looks like a random one
            found = store.lookup_job(job_id)
            if found is None or (job_id not in self._derived and generated_name(found, addition) == name):
                break
        return job_id

    # These replace private methods of APScheduler.

    def _configure(self, config: dict[str, Any]) -> None:
        config["job_defaults"] = {"misfire_grace_time": MISFIRE_GRACE_S, **config.get("job_defaults", {})}
        super()._configure(config)

    def _real_add_job(self, job: Any, jobstore_alias: str, replace_existing: bool) -> None:
        runs_now = self._unnamed.pop(job.id, None)
        store = self._jobstores.get(jobstore_alias)
        has_id, is_before_start = runs_now is None, self.state == base.STATE_STOPPED
        if not (has_id or is_before_start or isinstance(store, LocalJobStore) or isinstance(job.trigger, DateTrigger)):
            _require_plain_call(job)
        if not isinstance(store, WrappedStore):
            super()._real_add_job(job, jobstore_alias, replace_existing)
            return
        addition = partial(Addition, is_before_start, has_time=hasattr(job, "next_run_time"), runs_now=bool(runs_now))
        if not isinstance(store.inner, MemoryJobStore) and not has_id:
            has_id = True
            if derived := self._derive_id(job, store, addition()):  # otherwise each process would store a further copy
                job.id, replace_existing = derived, True
                self._derived.add(derived)
        store.addition = addition(has_id=has_id, replaces=replace_existing, is_inherited=self._is_inheriting)
        try:
            super()._real_add_job(job, jobstore_alias, replace_existing)
        finally:
            store.addition = None

    def _process_jobs(self) -> Any:
        self._follow_cluster()
        self._leave_gone_node()
        return super()._process_jobs()

    def _dispatch_event(self, event: Any) -> None:
        if (claimer := self._claimer) is not None:
            runs.report(claimer, event)
            if event.code == EVENT_SCHEDULER_SHUTDOWN:
                claimer.close()
        super()._dispatch_event(event)


def _require_plain_call(job: Any) -> None:
    """Raise ConfigError unless two processes can tell whether they have added the same job."""
    if not Call(job).is_plain:
        why = f"recurring job {job.name} has no id, and processes cannot compare its lambda, method or object"
        advice = "give it an id, or put it into a LocalJobStore if it is this process's own"
        raise ConfigError([Problem("add_job after start()", f"{why}; {advice}")])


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


@dataclass(slots=True)
class _Master:
    """The arguments with which the workers of a server start their schedulers."""

    node: NodeInThread | None
    paused: bool
    #: False: a node that the master starts would belong to root, and workers of another user could not attach to it.
    has_cluster: bool


class BackgroundScheduler(Clustered, background.BackgroundScheduler):
    """Runs in a thread of its own.

    The master of a server must start no thread, so each of its workers starts the scheduler. For the program it runs
    in the master too: jobs in memory wait for the workers, and the stores that outlive a process are used at once.
    """

    #: Not None: this is a master, and the program has started the scheduler.
    _master: _Master | None = None

    @property
    def running(self) -> bool:
        return self._master is not None or bool(super().running)

    def shutdown(self, wait: bool = True) -> None:
        if self._master is None:
            super().shutdown(wait)
        self._master = None

    def pause(self) -> None:
        if self._master is None:
            super().pause()
        else:
            self._master.paused = True

    def resume(self) -> None:
        if self._master is None:
            super().resume()
        else:
            self._master.paused = False

    def add_job(self, *args: Any, **options: Any) -> Any:
        job = super().add_job(*args, **options)
        if self._master is not None:
            self._settle_pending_jobs()
        return job

    def get_jobs(self, jobstore: str | None = None, *args: Any, **options: Any) -> list[Any]:
        jobs = list(super().get_jobs(jobstore, *args, **options))
        pending = {job.id for job in jobs}
        stores = self._stores_of_master(jobstore, needs_all=True).values()
        return jobs + [job for store in stores for job in store.get_all_jobs() if job.id not in pending]

    def remove_job(self, job_id: str, jobstore: str | None = None) -> None:
        for store in self._stores_of_master(jobstore).values():
            if store.lookup_job(job_id) is not None:
                store.remove_job(job_id)
                with suppress(JobLookupError):  # a pending job may have been about to replace it
                    super().remove_job(job_id, jobstore)
                return
        super().remove_job(job_id, jobstore)

    def remove_all_jobs(self, jobstore: str | None = None) -> None:
        for store in self._stores_of_master(jobstore, needs_all=True).values():
            store.remove_all_jobs()
        super().remove_all_jobs(jobstore)

    def _lookup_job(self, job_id: str, jobstore_alias: str | None) -> Any:
        try:
            return super()._lookup_job(job_id, jobstore_alias)
        except JobLookupError:
            for alias, store in self._stores_of_master(jobstore_alias).items():
                if (job := store.lookup_job(job_id)) is not None:
                    return job, alias
            raise

    def _start_in_cluster(self, node: NodeInThread | None, paused: bool) -> None:
        if not server_processes.is_master():
            super()._start_in_cluster(node, paused)
            return
        self._master = _Master(node, paused, has_cluster=node is None or not server_processes.may_change_user())
        self._derived.clear()
        self._settle_pending_jobs(is_start=True)
        server_processes.call_in_workers(self._start_in_worker)

    def _stores_of_master(self, only: str | None = None, *, needs_all: bool = False) -> dict[str, HeldJobs]:
        """In a master, return the stores that outlive a process, each started. Elsewhere, return none.

        With `needs_all`, raises ConfigError instead of leaving out a store that the master cannot read.
        """
        if (master := self._master) is None:
            return {}
        for alias, store in self._jobstores.items():
            if isinstance(store, HeldJobs | MemoryJobStore):
                continue
            if isinstance(store, ClusterJobStore):
                if not master.has_cluster and needs_all and only in (None, alias):
                    why = "this master runs as root, and cannot read the jobs before it knows the user of its workers"
                    advice = "start the scheduler in the application, not in Gunicorn's configuration"
                    raise ConfigError([Problem("ClusterJobStore", f"{why}; {advice}")])
                if not master.has_cluster:
                    continue
                store.use(self._idle_claimer())
            store.start(self, alias)
            self._jobstores[alias] = HeldJobs(store)
        stores = self._jobstores.items()
        return {alias: store for alias, store in stores if isinstance(store, HeldJobs) and only in (None, alias)}

    def _settle_pending_jobs(self, *, is_start: bool = False) -> None:
        """In a master, put new jobs into the stores that outlive it. Raises ConflictingIdError as APScheduler does."""
        stores, pending = self._stores_of_master(), self._pending_jobs
        new = pending[0 if is_start else -1 :]
        del pending[len(pending) - len(new) :]
        for job, alias, replaces in new:
            # The workers send these in the background, so that the start of a server needs no leader.
            may_wait = replaces or is_start or job.id in self._unnamed
            if alias in stores and not (may_wait and isinstance(stores[alias].inner, ClusterJobStore)):
                self._real_add_job(job, alias, replaces)
            elif replaces or not any((other.id, store) == (job.id, alias) for other, store, _ in pending):
                pending.append((job, alias, replaces))
            else:
                raise ConflictingIdError(job.id)

    def _start_in_worker(self) -> None:
        held, master, self._master = self._stores_of_master(), self._master, None
        if master is None:
            return
        for store in held.values():
            store.drop_connections()
        self._is_inheriting = True
        try:
            super()._start_in_cluster(master.node, master.paused)
        finally:
            self._is_inheriting = False
        with self._jobstores_lock:
            for alias, store in held.items():
                if isinstance(own := self._jobstores[alias], DeclaredJobs):
                    for job_id, addition in store.added.items():
                        own.inherit(job_id, addition)


class AsyncIOScheduler(Clustered, asyncio.AsyncIOScheduler):
    """Runs in an event loop of asyncio."""
