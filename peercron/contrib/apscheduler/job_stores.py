"""Job stores: one that keeps jobs in the cluster, and one whose jobs run in every process."""

from __future__ import annotations

import logging
from collections.abc import Collection
from contextlib import suppress
from datetime import datetime
from typing import Any, Final

from apscheduler.jobstores.base import BaseJobStore, ConflictingIdError, JobLookupError
from apscheduler.jobstores.memory import MemoryJobStore

from peercron.clock import SystemClock
from peercron.contrib.apscheduler import job_json
from peercron.contrib.apscheduler.claimer import Claimer
from peercron.contrib.apscheduler.cluster import Body, Cluster
from peercron.contrib.apscheduler.identity import digest, name_of_id, schedule_text
from peercron.contrib.apscheduler.slots import from_ms, to_ms, zone_of
from peercron.core.limits import APPLICATION_DATA_BYTES_MAX
from peercron.errors import NoLeader, Refused
from peercron.formats.api import routes
from peercron.formats.api.routes import Route

#: How long a method waits for the cluster to take the jobs that were added before the start.
START_S: Final = 30.0

log = logging.getLogger("peercron.apscheduler")


class LocalJobStore(MemoryJobStore):
    """Its jobs run in every process, without the cluster. Use it for a job that refreshes a cache of its process."""


class ClusterJobStore(BaseJobStore):
    """Keeps jobs in the cluster as JSON, so that they outlive the process that has added them.

    Reading and changing jobs waits for the cluster, and raises `peercron.PeercronError` if it does not answer. The
    search for due jobs uses a copy in this process. A job that this process cannot import is left to the others.
    """

    def __init__(self) -> None:
        super().__init__()
        self._cluster = Cluster(None)
        self._claimer: Claimer | None = None
        #: The jobs in the order of their next runs, and name -> (id, version) of each.
        self._due, self._loaded = MemoryJobStore(), dict[str, tuple[str, str]]()
        self._outdated: set[str] = set()
        #: Name -> the version that could not be loaded. It is logged only once.
        self._failed: dict[str, str] = {}
        self._unsent: list[str] = []

    def use(self, claimer: Claimer) -> None:
        """Use the connection of a scheduler. Call this before `start`."""
        self._cluster, self._claimer = claimer.cluster, claimer

    def start(self, scheduler: Any, alias: str) -> None:
        if scheduler is not None and self._claimer is None:
            raise TypeError("ClusterJobStore needs a scheduler of peercron.contrib.apscheduler; import it from there")
        super().start(scheduler, alias)
        self._cluster.listeners.append(self._note_changes)
        self._note_changes((*self._loaded, *tuple(self._cluster.jobs)))

    def shutdown(self) -> None:
        with suppress(ValueError):
            self._cluster.listeners.remove(self._note_changes)

    def lookup_job(self, job_id: str) -> Any:
        self._refresh()
        return self._load(name_of_id(self._alias, job_id))

    def get_all_jobs(self) -> list[Any]:
        self._refresh()
        jobs = filter(None, map(self._load, tuple(self._cluster.jobs)))
        return sorted(jobs, key=lambda job: (job.next_run_time.timestamp() if job.next_run_time else 1e18, job.id))

    def get_due_jobs(self, now: datetime) -> list[Any]:
        self._catch_up()
        return list(self._due.get_due_jobs(now))

    def get_next_run_time(self) -> Any:
        self._catch_up()
        return self._due.get_next_run_time()

    def version_of(self, name: str) -> str:
        """Return the version of a job that `get_due_jobs` has returned."""
        return self._loaded[name][1]

    def add_job(self, job: Any) -> None:
        try:
            self._write(routes.DECLARE_APPLICATION_JOB, job.id, self._declaration(job) | {"if_exists": False})
        except Refused as error:
            raise ConflictingIdError(job.id) if error.code == "conflict" else error from None

    def put_job(self, job: Any, timing: str, *, waits: bool) -> None:
        """Add or replace a job. Without `waits`, it is sent in the background, so that a start needs no leader."""
        body = self._declaration(job, exact=timing == "move") | {"timing": timing}
        if waits or self._claimer is None:
            self._write(routes.DECLARE_APPLICATION_JOB, job.id, body)
        else:
            self._unsent.append(name := name_of_id(self._alias, job.id))
            self._claimer.change(name, body)

    def offer_job(self, job: Any) -> None:
        """Add a job in the background, unless the cluster has one with this id."""
        assert self._claimer is not None
        self._unsent.append(name := name_of_id(self._alias, job.id))
        self._claimer.change(name, self._declaration(job) | {"if_exists": False})

    def update_job(self, job: Any) -> None:
        self._change(
            routes.DECLARE_APPLICATION_JOB, job.id, self._declaration(job) | {"if_exists": True, "resume": True}
        )

    def remove_job(self, job_id: str) -> None:
        self._refresh()
        if self._row(name_of_id(self._alias, job_id)) is None:  # the job may be in another store
            raise JobLookupError(job_id)
        self._change(routes.WITHDRAW_APPLICATION_JOB, job_id, {})

    def remove_all_jobs(self) -> None:
        """Remove all jobs that this process can import."""
        for job in self.get_all_jobs():
            with suppress(JobLookupError):
                self._change(routes.WITHDRAW_APPLICATION_JOB, job.id, {})

    def _declaration(self, job: Any, *, exact: bool = True) -> Body:
        data = job_json.to_json(job)
        if len(data) > APPLICATION_DATA_BYTES_MAX:
            raise ValueError(
                f"job {job.id} has {len(data)} bytes as JSON, but at most {APPLICATION_DATA_BYTES_MAX} can be stored; "
                "pass the id of the data instead"
            )
        body = self._cluster.declaration(job, schedule=schedule_text(job.trigger, exact=exact), version=digest(data))
        return body | {"store": self._alias, "data": data, "timing": "move"}

    def _change(self, route: Route[Any], job_id: str, body: Body) -> None:
        try:
            self._write(route, job_id, body)
        except Refused as error:
            raise JobLookupError(job_id) if error.code == "not_found" else error from None

    def _write(self, route: Route[Any], job_id: str, body: Body) -> None:
        self.wait_for_start()
        self._cluster.send(route, name_of_id(self._alias, job_id), body, again=False)
        with suppress(Exception):  # the write has succeeded, and the next refresh brings it here
            self._cluster.refresh()

    def _refresh(self) -> None:
        self.wait_for_start()
        self._cluster.refresh()

    def wait_for_start(self) -> None:
        """Wait until the cluster has the jobs that were sent in the background. Raises NoLeader."""
        if self._unsent and self._claimer is not None and not self._claimer.wait_until_sent(self._unsent, START_S):
            raise NoLeader("the cluster has not taken the jobs of the start yet; check it with `peercron status`")
        self._unsent = []

    def _note_changes(self, names: Collection[str]) -> None:
        self._outdated.update(names)

    def _catch_up(self) -> None:
        while self._outdated:
            name = self._outdated.pop()
            if name in self._loaded:
                self._due.remove_job(self._loaded.pop(name)[0])
            if (row := self._row(name)) is not None and (job := self._restore(row)) is not None:
                self._due.add_job(job)
                self._loaded[name] = job.id, row["version"]
            elif row is None:
                self._failed.pop(name, None)

    def _row(self, name: str) -> Any:
        row = self._cluster.jobs.get(name)
        return row if row is not None and row["store"] == self._alias and row["data"] and not row["ended"] else None

    def _load(self, name: str) -> Any:
        return self._restore(row) if (row := self._row(name)) is not None else None

    def _restore(self, row: Any) -> Any:
        try:
            job = job_json.from_json(row["data"])
            if name_of_id(self._alias, job.id) != row["name"]:
                raise ValueError(f"its data has the id {job.id}")
            job._scheduler, job._jobstore_alias = self._scheduler, self._alias
            job.next_run_time = next_run_time_of(job, row, getattr(self._scheduler, "timezone", None))
        except Exception as error:  # noqa: BLE001 - importing a module can raise anything
            if self._failed.get(row["name"]) != row["version"]:
                self._failed[row["name"]] = row["version"]
                log.warning(
                    "stored job %s is left to other processes, because it cannot be loaded: %r", row["name"], error
                )
            return None
        return job


def next_run_time_of(job: Any, row: Any, default_zone: Any) -> datetime | None:
    """Return the next run time of a job according to the cluster. The job's own instant keeps its microseconds."""
    if row["paused"]:
        return None
    zone = zone_of(job, default_zone)
    if row["next_ms"] is None:  # the job was added paused, or comes from an export
        first: datetime | None = job.trigger.get_next_fire_time(None, from_ms(SystemClock().wall_ms(), zone))
        return first
    own: datetime | None = job.next_run_time or getattr(job.trigger, "run_date", None)
    return own if own is not None and to_ms(own) == row["next_ms"] else from_ms(row["next_ms"], zone)
