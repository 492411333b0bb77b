"""The base of all schedulers: jobs can be added, changed and removed, before and after the start."""

from __future__ import annotations

import hashlib
import itertools
import json
import logging
import os
import sys
import threading
from collections.abc import Callable, Iterable, Mapping
from datetime import UTC, datetime, tzinfo
from typing import Any, Final, TextIO, TypeVar, Unpack

from peercron.apscheduler.call_param import describe_call
from peercron.apscheduler.function_call import END, PARAM, START, FunctionCall, called
from peercron.apscheduler.job import Job, JobOptions
from peercron.apscheduler.jobstores.base import JobLookupError
from peercron.apscheduler.node_thread import OWNER, NodeThread
from peercron.apscheduler.schedulers import SchedulerAlreadyRunningError
from peercron.apscheduler.successor import ADVICE, announce, warn
from peercron.apscheduler.triggers.base import BaseTrigger, zone_name
from peercron.apscheduler.triggers.cron import CronTrigger
from peercron.apscheduler.triggers.date import DateTrigger
from peercron.apscheduler.triggers.interval import IntervalTrigger
from peercron.core.schedule.zones import zone_named
from peercron.errors import ConfigError
from peercron.system.host.timezone import host_timezone, timezone_of_variable
from peercron.system.serialization.json_conversion import JsonValue

TRIGGERS: Final[Mapping[str, type[BaseTrigger]]] = {
    "cron": CronTrigger,
    "interval": IntervalTrigger,
    "date": DateTrigger,
}
Function = TypeVar("Function", bound=Callable[..., object])
UNDEFINED: Final[Any] = object()
#: Prefix of the keys in a dictionary of settings.
PREFIX: Final = "apscheduler."
#: A scheduler with at least this many jobs saves memory by forgetting those whose `run_date` has passed.
PRUNED_JOBS_MIN: Final = 1_000
#: Settings that the scheduler ignores -> the warning.
WITHOUT_EFFECT: Final = {
    "executors": "executors have no effect: each run has a process of its own",
    "jobstores": "job stores have no effect: the cluster keeps the jobs, and the jobs in other stores do not run",
}

log = logging.getLogger("peercron.apscheduler")


class BaseScheduler:
    """Has the methods of APScheduler's schedulers that most programs use.

    Args:
        gconfig: settings as a dictionary, with keys such as "apscheduler.timezone".
        timezone: time zone of the triggers. Default: the time zone of this host.
        job_defaults: coalesce, max_instances and misfire_grace_time of jobs that do not set them.
        node: arguments of `peercron.Node`, such as {"peers": "a:7400,b:7400,c:7400"}. Default: a cluster on this host.
        show_output: when a run has ended, print the last 2 KiB of what its function printed.
        more: executors and job stores. They have no effect, because the cluster runs the jobs and keeps them.
    """

    def __init__(
        self,
        gconfig: Mapping[str, object] | None = None,
        *,
        timezone: str | tzinfo | None = None,
        job_defaults: Mapping[str, object] | None = None,
        node: Mapping[str, object] | None = None,
        show_output: bool = True,
        **more: object,
    ) -> None:
        self._zone = ""
        self._defaults: dict[str, Any] = {}
        self._node_arguments, self._show_output = dict(node or {}), show_output
        self._jobs: dict[str, Job] = {}
        #: Held while a job gets its id: the threads of a web server may add jobs at the same time.
        self._adding = threading.RLock()
        self._prune_at = PRUNED_JOBS_MIN
        self._thread: NodeThread | None = None
        self.configure(gconfig, PREFIX, timezone=timezone, job_defaults=job_defaults, **more)

    def configure(
        self,
        gconfig: Mapping[str, object] | None = None,
        prefix: str = PREFIX,
        *,
        timezone: str | tzinfo | None = None,
        job_defaults: Mapping[str, object] | None = None,
        **more: object,
    ) -> None:
        """Change the time zone and the job defaults of a scheduler that is not running. Ignores all other settings."""
        if self.running:
            raise SchedulerAlreadyRunningError("the scheduler is running: call `configure` before `start`")
        settings = {key.removeprefix(prefix): value for key, value in (gconfig or {}).items()}
        for kind in sorted(
            {key.partition(".")[0] for key, value in (settings | more).items() if value} & WITHOUT_EFFECT.keys()
        ):
            warn(WITHOUT_EFFECT[kind])
        zone: Any = timezone or settings.get("timezone")
        self._zone = zone_name(zone) or self._zone or _zone_of_host()
        in_settings = {
            key.removeprefix("job_defaults."): value
            for key, value in settings.items()
            if key.startswith("job_defaults.")
        }
        together: Any = settings.get("job_defaults")  # the settings may also have all defaults as one dictionary
        self._defaults |= in_settings | dict(together or {}) | dict(job_defaults or {})

    @property
    def running(self) -> bool:
        return self._thread is not None

    @property
    def timezone(self) -> tzinfo:
        """The default time zone of triggers."""
        return zone_named(self._zone) or UTC

    def start(self, paused: bool = False) -> None:
        """Start a node in the background, send it the jobs, and return at once.

        If `paused` is true, the jobs are sent as paused jobs. By default, no node starts in an application's tests or
        management commands.
        """
        if self._thread is not None:
            raise SchedulerAlreadyRunningError("the scheduler is running already")
        announce()
        self._thread = NodeThread(self._node_arguments, self._jobs, show_output=self._show_output)
        for job in tuple(self._jobs.values()):
            job.definition |= {"paused": True} if paused else {}
            self._thread.send(job.id, job.definition)
        self._thread.start()

    def shutdown(self, wait: bool = True) -> None:
        """Stop the node. The jobs stay in the cluster, and other processes continue to run them.

        If `wait` is false, the node stops in the background. At exit, the program waits until the node has stopped.
        """
        if self._thread is not None:
            self._thread.stop(wait=wait)
            self._thread = None

    def pause(self) -> None:
        """Pause all jobs that this scheduler has added."""
        for job in tuple(self._jobs.values()):
            self._set_paused(job.id, paused=True)

    def resume(self) -> None:
        """Resume all jobs that this scheduler has added."""
        for job in tuple(self._jobs.values()):
            self._set_paused(job.id, paused=False)

    def add_job(
        self,
        func: Callable[..., object] | str,
        trigger: str | BaseTrigger | None = None,
        args: Iterable[object] | None = None,
        kwargs: Mapping[str, object] | None = None,
        id: str | None = None,  # noqa: A002 as in APScheduler
        name: str | None = None,
        misfire_grace_time: float | None = UNDEFINED,
        coalesce: bool = UNDEFINED,
        max_instances: int = UNDEFINED,
        next_run_time: datetime | None = UNDEFINED,
        jobstore: str = "default",
        executor: str = "default",
        replace_existing: bool = False,
        **trigger_args: object,
    ) -> Job:
        """Add a job, before or after `start`. `func` is a function, or its name as "module:function".

        The job replaces any job with the same id, even one that another process has added. This is not an error,
        because all processes of an application add the same jobs. The default `id` is derived from the function, its
        arguments and `run_date`.

        With `next_run_time=None`, the new job is paused. Any other `next_run_time` has no effect.
        """
        del jobstore, executor, replace_existing
        given: JobOptions = {
            "func": func,
            "args": None if args is None else tuple(args),
            "kwargs": kwargs,
            "name": name,
            "misfire_grace_time": misfire_grace_time,
            "coalesce": coalesce,
            "max_instances": max_instances,
            "next_run_time": next_run_time,
        }
        if next_run_time not in (None, UNDEFINED):
            warn("next_run_time has no effect: the first run is at the next time of the trigger")
        trigger = self._trigger(trigger, trigger_args)
        definition = self._definition(trigger, given)
        with self._adding:
            job = Job(self, id or self._free_id(definition), trigger=trigger, given=given, definition=definition)
            self._jobs[job.id] = job
            self._forget_ended_jobs()
        self._send(job)
        return job

    def scheduled_job(self, trigger: str | BaseTrigger, **more: object) -> Callable[[Function], Function]:
        """Return a decorator that adds the function as a job."""
        add_job: Callable[..., Job] = self.add_job

        def decorate(function: Function) -> Function:
            add_job(function, trigger, **more)
            return function

        return decorate

    def modify_job(self, job_id: str, jobstore: str | None = None, **changes: Unpack[JobOptions]) -> Job:
        """Change options of a job. Takes the arguments of `add_job` that `JobOptions` lists. Returns the job."""
        job = self._find(job_id)
        options: JobOptions = {"trigger": job.trigger, **job.given, **changes}
        paused = job.definition.get("paused")
        vars(job).update(vars(self.add_job(**options, id=job_id)))
        self._jobs[job_id] = job
        if "next_run_time" not in changes and paused is not None:
            self._set_paused(job_id, paused=paused is True)
        return job

    def reschedule_job(
        self, job_id: str, jobstore: str | None = None, trigger: str | BaseTrigger | None = None, **trigger_args: object
    ) -> Job:
        """Give a job another trigger."""
        return self.modify_job(job_id, trigger=self._trigger(trigger, trigger_args))

    def get_jobs(self, jobstore: str | None = None, pending: bool | None = None) -> list[Job]:
        """Return the jobs that this scheduler has added. A warning after the start names the other scheduled jobs."""
        return list(self._jobs.values())

    def get_job(self, job_id: str, jobstore: str | None = None) -> Job | None:
        """Return a job that this scheduler has added, or None."""
        return self._jobs.get(job_id)

    def print_jobs(self, jobstore: str | None = None, out: TextIO | None = None) -> None:
        for job in tuple(self._jobs.values()):
            (out or sys.stdout).write(f"{job}\n")

    def remove_job(self, job_id: str, jobstore: str | None = None) -> None:
        """Remove a job from this scheduler. If the scheduler is running, also remove the job from the cluster."""
        self._jobs.pop(job_id, None)
        _warn_inside_job(job_id)
        if self._thread is not None:
            self._thread.send(job_id, None)

    def remove_all_jobs(self, jobstore: str | None = None) -> None:
        """Remove all jobs that this scheduler has added."""
        for job_id in tuple(self._jobs):
            self.remove_job(job_id)

    def pause_job(self, job_id: str, jobstore: str | None = None) -> Job:
        return self._set_paused(job_id, paused=True)

    def resume_job(self, job_id: str, jobstore: str | None = None) -> Job:
        return self._set_paused(job_id, paused=False)

    def add_executor(self, executor: object, alias: str = "default", **options: object) -> None:
        """Only warn: the cluster runs each job in a process of its own."""
        del executor, alias, options
        warn(WITHOUT_EFFECT["executors"])

    def add_jobstore(self, jobstore: object, alias: str = "default", **options: object) -> None:
        """Only warn: the cluster keeps the jobs."""
        del jobstore, alias, options
        warn(WITHOUT_EFFECT["jobstores"])

    def add_listener(self, callback: Callable[..., object], mask: int = 0) -> None:
        """Raise NotImplementedError. Listeners are not supported, because jobs run in other processes."""
        raise NotImplementedError(
            f"listeners are not supported: read `peercron.SyncClient().events(kinds=['run'])`; {ADVICE}"
        )

    def _trigger(self, trigger: str | BaseTrigger | None, arguments: Mapping[str, object]) -> BaseTrigger:
        if isinstance(trigger, BaseTrigger):
            return trigger
        name = trigger or "date"
        if name not in TRIGGERS:
            raise LookupError(f"there is no trigger {name!r}: use {', '.join(TRIGGERS)}")
        make: Callable[..., BaseTrigger] = TRIGGERS[name]
        return make(**{"timezone": self._zone, **arguments})

    def _definition(self, trigger: BaseTrigger, given: JobOptions) -> dict[str, JsonValue]:
        options = {"coalesce": True, "max_instances": 1, **self._defaults}
        options |= {key: value for key, value in given.items() if value is not UNDEFINED}
        window, count = {}, int(options["max_instances"])
        if count < 1:
            raise ValueError(f"max_instances must be at least 1; got {count}")
        if "misfire_grace_time" in options:
            grace_s = options["misfire_grace_time"]
            window = {"window": "30d" if grace_s is None else f"{grace_s}s"}
        limits = {START: trigger.start, END: trigger.end}
        return {
            "class": f"{FunctionCall.__module__}:{FunctionCall.__qualname__}",
            "owner": OWNER,
            "params": {
                PARAM: describe_call(given["func"], given["args"] or (), given["kwargs"] or {}),
                **{name: at.isoformat() for name, at in limits.items() if at is not None},
            },
            "timezone": self._zone,
            "misfire": {"policy": "latest" if _is_true(options["coalesce"]) else "all", **window},
            **({"overlap": "forbid"} if count == 1 else {"overlap": "allow", "concurrency": {"per_job": count}}),
            **({"description": given["name"]} if given["name"] else {}),
            **({"paused": True} if given["next_run_time"] is None else {}),
            **trigger.keys,
        }

    def _find(self, job_id: str) -> Job:
        if job_id not in self._jobs:
            raise JobLookupError(f"this scheduler has not added a job with the id {job_id}; get_jobs() lists its jobs")
        return self._jobs[job_id]

    def _set_paused(self, job_id: str, *, paused: bool) -> Job:
        job = self._find(job_id)
        job.definition["paused"] = paused
        self._send(job)
        return job

    def _send(self, job: Job) -> None:
        _warn_inside_job(job.id)
        if self._thread is not None:
            self._thread.send(job.id, dict(job.definition))

    def _free_id(self, definition: Mapping[str, Any]) -> str:
        """Return an unused id for a job that was added without one.

        The id is derived from the function, its arguments and `run_date`. So all processes get the same id, and jobs
        with different arguments do not replace each other. The interval is not part of the id. So if a new release of
        the application changes a job's interval, the changed job replaces the old one.
        """
        text = definition["params"][PARAM]
        call = json.loads(text)
        name = call["function"].rpartition(":")[2].replace("_", "-").replace(".", "-").lower()
        name = name.lstrip("-") or "job"  # the name of a job must not start with a dash
        if call["args"] or call["kwargs"] or "at" in definition:
            name += "-" + hashlib.sha256(f"{text} {definition.get('at')}".encode()).hexdigest()[:8]
        return next(id_ for n in itertools.count(1) if (id_ := name if n == 1 else f"{name}-{n}") not in self._jobs)

    def _forget_ended_jobs(self) -> None:
        """Forget the jobs with a `run_date` in the past, if this scheduler is running and has many jobs.

        This limits the memory of a process that adds a job for each request.
        """
        if self.running and len(self._jobs) >= self._prune_at:
            for job in tuple(self._jobs.values()):
                if "at" in job.definition and not job.definition.get("paused") and job.next_run_time is None:
                    self._jobs.pop(job.id, None)
            self._prune_at = max(PRUNED_JOBS_MIN, 2 * len(self._jobs))


def _warn_inside_job(job_id: str) -> None:
    """Warn, and do not raise: a job may build the whole application again, with its calls of `add_job`."""
    if called.is_set():
        warn(f"the change of job {job_id} has no effect, because it is made inside a job, in a process of its own")


def _is_true(value: object) -> bool:
    """Return whether an option is on. In a dictionary of settings, the value may be a string such as "true"."""
    return str(value).lower() in ("true", "1", "yes", "on", "y", "t")


def _zone_of_host() -> str:
    """Return the time zone of this process. If TZ and /etc/localtime differ, TZ wins, as in Python's local time."""
    try:
        return host_timezone(os.environ).name
    except ConfigError:
        name = timezone_of_variable(os.environ)
        if name is not None:
            return name
        log.warning("the triggers use UTC, because the time zone of this host has no name: set `timezone`")
        return "UTC"
