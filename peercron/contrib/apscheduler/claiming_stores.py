"""The wrappers of job stores. They keep due jobs from APScheduler, and claim them instead."""

from __future__ import annotations

import logging
from contextlib import suppress
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from itertools import count
from typing import Any, Final

from apscheduler.events import EVENT_JOB_REMOVED, JobEvent
from apscheduler.jobstores.base import BaseJobStore, JobLookupError
from apscheduler.jobstores.memory import MemoryJobStore
from apscheduler.triggers.date import DateTrigger

from peercron.contrib.apscheduler.claimer import Claim, Claimer, News
from peercron.contrib.apscheduler.identity import Call, digest, name_of_id, schedule_text, slug
from peercron.contrib.apscheduler.job_stores import ClusterJobStore, next_run_time_of
from peercron.contrib.apscheduler.slots import first_after, from_ms, is_too_late, to_ms, zone_of

#: While a due job waits for the cluster, the scheduler looks for other due jobs at this interval.
TICK: Final = timedelta(seconds=0.2)
#: With more waiting requests than this, it searches only at that interval.
FEW_REQUESTS: Final = 20
#: Pause before an instant is claimed again.
RETRY_S: Final = 1.0

log = logging.getLogger("peercron.apscheduler")


@dataclass(frozen=True, slots=True)
class Addition:
    """The circumstances of an `add_job`."""

    is_before_start: bool = False
    has_id: bool = True
    #: The caller has given `next_run_time`.
    has_time: bool = False
    #: The caller has given neither a trigger nor a `run_date`.
    runs_now: bool = False
    replaces: bool = False
    #: The master of a server has added the job, so each of its workers adds it.
    is_inherited: bool = False

    @property
    def is_own_call(self) -> bool:
        """Whether the job is a call that only this process has, and no slot."""
        return self.runs_now and not (self.has_id or self.is_before_start)

    def timing(self, job: Any) -> str:
        """Return how the job's first instant relates to the cursor that other processes have left."""
        if not (self.has_time and job.next_run_time) and not isinstance(job.trigger, DateTrigger):
            return "keep"
        return "start" if self.is_before_start else "move"


def generated_name(job: Any, addition: Addition) -> str:
    """Return a name for a job without an id, from its function, arguments and trigger."""
    schedule = schedule_text(job.trigger, exact=not addition.runs_now)
    return f"{slug(job.name)}-{digest(job.name, Call(job).digest, schedule)[:12]}"


class WrappedStore(BaseJobStore):
    """The base of the wrappers. The scheduler calls all methods with its lock of the job stores."""

    def __init__(self, inner: Any) -> None:
        super().__init__()
        self.inner = inner
        #: Set by the scheduler during `add_job`.
        self.addition: Addition | None = None

    def __getattr__(self, name: str) -> Any:
        return getattr(self.inner, name)

    def __repr__(self) -> str:
        return repr(self.inner)

    def start(self, scheduler: Any, alias: str) -> None:
        super().start(scheduler, alias)
        self.inner.start(scheduler, alias)

    def shutdown(self) -> None:
        self.inner.shutdown()

    def lookup_job(self, job_id: str) -> Any:
        return self.inner.lookup_job(job_id)

    def get_all_jobs(self) -> Any:
        return self.inner.get_all_jobs()

    def add_job(self, job: Any) -> None:
        self.inner.add_job(job)

    def update_job(self, job: Any) -> None:
        self.inner.update_job(job)

    def remove_job(self, job_id: str) -> None:
        self.inner.remove_job(job_id)

    def remove_all_jobs(self) -> None:
        self.inner.remove_all_jobs()


class ClaimingStore(WrappedStore):
    """The base of the wrappers in a process that claims slots."""

    def __init__(self, inner: Any, claimer: Claimer) -> None:
        super().__init__(inner)
        self._claimer = claimer
        self._now: datetime | None = None
        self._search_s = 0.0
        #: Name -> an instant that was claimed without a decision, and the monotonic time of its next claim.
        self._retries: dict[str, tuple[int, float]] = {}

    def get_due_jobs(self, now: datetime) -> list[Any]:
        """Claim the due jobs. Returns those that need no claim."""
        self._now, self._claimer.is_active = now, True
        # Each answer wakes the scheduler. A search after each would take quadratic time if many jobs are due together.
        now_s = self._claimer.clock.monotonic()
        if self._claimer.waiting > FEW_REQUESTS and now_s < self._search_s:
            return []
        self._search_s = now_s + TICK.total_seconds()
        return [job for job in list(self.inner.get_due_jobs(now) or ()) if not self._claim(job, now)]

    def get_next_run_time(self) -> Any:
        next_time = self.inner.get_next_run_time()
        if next_time is None or self._now is None or next_time.timestamp() > self._now.timestamp():
            return next_time
        return self._now.astimezone(UTC) + TICK

    def note_answer(self, claim: Claim) -> None:
        """Handle the answer to a claim. The scheduler has submitted the run, if there is one."""
        if claim.answer is None or claim.answer["outcome"] in ("taken", "superseded", "wait"):
            self._retries[claim.name] = to_ms(claim.due), self._claimer.clock.monotonic() + RETRY_S

    def note_news(self, news: News) -> None:
        """Follow the changes in the cluster."""
        now_s = self._claimer.clock.monotonic()
        self._retries = {name: retry for name, retry in self._retries.items() if retry[1] > now_s}

    def _claim(self, job: Any, now: datetime) -> bool:
        """Claim a due job when the time is right. Returns False if APScheduler must handle the job itself."""
        raise NotImplementedError

    def _must_wait(self, name: str, job: Any) -> bool:
        due_ms, retry_s = self._retries.get(name, (0, 0.0))
        is_resting = due_ms == to_ms(job.next_run_time) and self._claimer.clock.monotonic() < retry_s
        return is_resting or self._claimer.is_busy(name)

    def _has_executor(self, name: str, job: Any) -> bool:
        """Return whether the job can run here. APScheduler would delete the job, but a newer release may run it."""
        if job.executor in self._scheduler._executors:
            return True
        log.error("job %s is left to other processes, because this one has no executor %r", name, job.executor)
        self._retries[name] = to_ms(job.next_run_time), self._claimer.clock.monotonic() + 60 * RETRY_S
        return False

    def _tell_removal(self, job_id: str) -> None:
        self._scheduler._dispatch_event(JobEvent(EVENT_JOB_REMOVED, job_id, self._alias))


class StoredJobs(ClaimingStore):
    """Wraps a `ClusterJobStore`, which follows the cluster by itself."""

    def __init__(self, inner: ClusterJobStore, claimer: Claimer) -> None:
        super().__init__(inner, claimer)
        inner.use(claimer)

    def add_job(self, job: Any) -> None:
        addition, self.addition = self.addition, None
        if addition is not None and addition.replaces:
            self.inner.put_job(job, addition.timing(job), waits=not addition.is_before_start)
        elif addition is not None and addition.is_inherited:
            self.inner.offer_job(job)
        else:
            self.inner.add_job(job)

    def note_answer(self, claim: Claim) -> None:
        super().note_answer(claim)
        if claim.name not in self._retries and claim.answer and (row := claim.answer["job"]) and row["ended"]:
            self._tell_removal(claim.job.id)

    def _claim(self, job: Any, now: datetime) -> bool:
        name = name_of_id(self._alias, job.id)
        if not self._must_wait(name, job) and self._has_executor(name, job):
            self._claimer.claim(name, job, self.inner.version_of(name), now)
        return True


@dataclass(slots=True)
class _Entry:
    """A job of an ordinary store that this process has declared."""

    job_id: str
    name: str
    #: Whether the text of the schedule has a `run_date` that comes from the clock; see `schedule_text`.
    exact: bool = True
    was_added_paused: bool = False
    version: str = ""
    #: The last `next_run_time` in the store was None.
    is_paused: bool = False
    #: Why the cluster has refused the declaration. Empty: it has not.
    refusal: str = ""
    is_superseded: bool = False


class DeclaredJobs(ClaimingStore):
    """Wraps one of APScheduler's stores. It declares the jobs, and keeps their next run times at the cluster's cursors.

    Each process has its own `MemoryJobStore`. Any other store may be shared, so there its content decides which version
    of a job is current, and whether the job is paused or removed.
    """

    def __init__(self, inner: Any, claimer: Claimer) -> None:
        super().__init__(inner, claimer)
        self._is_shared = not isinstance(inner, MemoryJobStore)
        self._by_id: dict[str, _Entry] = {}
        self._by_name: dict[str, _Entry] = {}
        #: Ids of the jobs that run in this process without a claim.
        self._local: set[str] = set()

    def add_job(self, job: Any) -> None:
        self.inner.add_job(job)
        self._added(job, self.addition or Addition(has_time=True))

    def inherit(self, job_id: str, addition: Addition) -> None:
        """Declare a job that the master of this worker has put into the shared store."""
        if (job := self.inner.lookup_job(job_id)) is not None:
            self._added(job, addition)

    def update_job(self, job: Any) -> None:
        self.inner.update_job(job)
        if self.addition is not None:
            self._added(job, self.addition)
        elif job.id not in self._local:
            entry = self._entry(job)
            self._declare(entry, job, "move", resume=entry.is_paused or self._is_shared)

    def remove_job(self, job_id: str) -> None:
        self.inner.remove_job(job_id)
        self._withdraw(job_id)

    def remove_all_jobs(self) -> None:
        job_ids = [job.id for job in self.inner.get_all_jobs() or ()]
        self.inner.remove_all_jobs()
        for job_id in job_ids:
            self._withdraw(job_id)

    def note_answer(self, claim: Claim) -> None:
        super().note_answer(claim)
        entry, row = self._by_name.get(claim.name), claim.answer and claim.answer["job"]
        if entry is None or self._claimer.has_change(claim.name) or (job := self._find(entry)) is None:
            return
        if claim.answer is None or not row or job.next_run_time != claim.due:
            return
        if claim.answer["outcome"] not in ("taken", "superseded"):
            self._adopt(entry, job, row)
        elif (row["version"], row["schedule"]) != (entry.version, self._schedule(entry, job)):
            self._meet_other_version(entry, job, row, claim.now)
        elif self._is_shared and row["ended"] and to_ms(claim.due) > row["last_ms"]:
            self._declare(entry, job, "move")  # somebody has put the job into the store again

    def note_news(self, news: News) -> None:
        super().note_news(news)
        for name, refusal in news.refused.items():
            if (entry := self._by_name.get(name)) is not None:
                entry.refusal = refusal
        for name in news.changed:
            entry = self._by_name.get(name)
            if entry is None or self._claimer.is_busy(name) or (job := self._find(entry)) is None:
                continue
            if (row := self._claimer.cluster.jobs.get(name)) is None:
                if not entry.refusal:
                    self._declare(entry, job, "keep")
            elif row["schedule"] == self._schedule(entry, job):
                self._adopt(entry, job, row)

    def _added(self, job: Any, addition: Addition) -> None:
        self.addition = None  # a listener of the event may change other jobs
        if self._is_local(job, addition):
            self._withdraw(job.id)
            self._local.add(job.id)
            return
        is_replaced = job.id in self._by_id and not addition.is_before_start
        self._local.discard(job.id)
        entry = self._entry(job, "" if addition.has_id else self._free_name(job, addition))
        entry.exact = self._is_shared or not addition.is_before_start
        entry.was_added_paused = job.next_run_time is None
        self._declare(entry, job, "move" if is_replaced else addition.timing(job))

    def _is_local(self, job: Any, addition: Addition) -> bool:
        """Return whether a new job is nothing that other processes have."""
        if self._is_shared:
            return False
        now = from_ms(self._claimer.clock.wall_ms(), UTC)
        if isinstance(job.trigger, DateTrigger) and job.next_run_time and is_too_late(job, job.next_run_time, now):
            return True  # it will not run, and each start would raise an alert
        if addition.has_id or addition.is_before_start:
            return False
        return addition.runs_now or not Call(job).is_plain

    def _free_name(self, job: Any, addition: Addition) -> str:
        first = name_of_id(self._alias, generated_name(job, addition))
        return next(name for n in count(1) if (name := first if n == 1 else f"{first}-{n}") not in self._by_name)

    def _entry(self, job: Any, name: str = "") -> _Entry:
        if job.id not in self._by_id:
            entry = self._by_id[job.id] = _Entry(job.id, name or name_of_id(self._alias, job.id))
            self._by_name[entry.name] = entry
        return self._by_id[job.id]

    def _find(self, entry: _Entry) -> Any:
        """Return the job. If another process has removed it from the store, forget it and return None."""
        if (job := self.inner.lookup_job(entry.job_id)) is None:
            self._forget(entry.job_id)
        return job

    def _forget(self, job_id: str) -> None:
        if (entry := self._by_id.pop(job_id, None)) is not None:
            del self._by_name[entry.name]

    def _schedule(self, entry: _Entry, job: Any) -> str:
        return schedule_text(job.trigger, exact=entry.exact)

    def _declare(self, entry: _Entry, job: Any, timing: str, *, resume: bool = False) -> None:
        schedule = self._schedule(entry, job)
        entry.version = "" if self._is_shared else digest(Call(job).digest, schedule, entry.was_added_paused)
        entry.is_paused, entry.refusal = job.next_run_time is None, ""
        body = self._claimer.cluster.declaration(job, schedule=schedule, version=entry.version)
        self._claimer.change(entry.name, body | {"timing": timing} | ({"resume": True} if resume else {}))

    def _withdraw(self, job_id: str) -> None:
        if (entry := self._by_id.get(job_id)) is not None:
            self._claimer.change(entry.name, None)
        elif self._is_shared:
            self._claimer.change(name_of_id(self._alias, job_id), None)
        self._forget(job_id)
        self._local.discard(job_id)

    def _claim(self, job: Any, now: datetime) -> bool:
        if job.id in self._local or (not self._is_shared and job.executor not in self._scheduler._executors):
            return False
        is_new, entry = job.id not in self._by_id, self._entry(job)
        if self._must_wait(entry.name, job) or not self._has_executor(entry.name, job):
            return True
        if entry.refusal:
            log.error("job %s does not run, because the cluster has refused it: %s", entry.name, entry.refusal)
            if self._skip(entry, job, now):
                self._declare(entry, job, "keep")
        elif is_new:
            self._declare(entry, job, "keep")
        else:
            self._claimer.claim(entry.name, job, entry.version, now)
        return True

    def _adopt(self, entry: _Entry, job: Any, row: Any) -> None:
        """Move the job in the store to the cluster's cursor."""
        if not self._is_shared:
            if row["ended"]:
                self._remove(entry)
            else:
                self._move(entry, job, next_run_time_of(job, row, self._scheduler.timezone))
        elif job.next_run_time is not None and row["ended"]:
            if to_ms(job.next_run_time) <= row["last_ms"]:
                self._remove(entry)
        elif job.next_run_time is not None and row["next_ms"] not in (None, to_ms(job.next_run_time)):
            self._move(entry, job, from_ms(row["next_ms"], zone_of(job, self._scheduler.timezone)))
        elif job.next_run_time is not None and row["next_ms"] is None and not row["paused"]:
            # The cluster's time was taken back, and the store still has an instant of the wrong time.
            following = next_run_time_of(job, row, self._scheduler.timezone)
            self._move(entry, job, min(job.next_run_time, following or job.next_run_time))

    def _meet_other_version(self, entry: _Entry, job: Any, row: Any, now: datetime) -> None:
        """Leave the job to the process that has declared it last. If that process is gone, declare the job again."""
        if self._is_shared or not (row["held"] or row["ended"]):
            self._declare(entry, job, "keep")
            return
        if not entry.is_superseded and not row["ended"]:
            entry.is_superseded = True
            log.warning("job %s runs in another process, which has added it with other arguments or times", entry.name)
        if row["schedule"] != self._schedule(entry, job):
            self._skip(entry, job, now)

    def _skip(self, entry: _Entry, job: Any, now: datetime) -> bool:
        """Move the job past `now` in this store only. Returns False if the job has ended."""
        following = job.next_run_time and first_after(job.trigger, job.next_run_time, now)
        if following is None:
            self._remove(entry)
        else:
            self._move(entry, job, following)
        return following is not None

    def _move(self, entry: _Entry, job: Any, next_time: datetime | None) -> None:
        entry.is_paused = next_time is None
        if next_time is not job.next_run_time:
            job.next_run_time = next_time
            with suppress(JobLookupError):
                self.inner.update_job(job)

    def _remove(self, entry: _Entry) -> None:
        self._forget(entry.job_id)
        with suppress(JobLookupError):
            self.inner.remove_job(entry.job_id)
            self._tell_removal(entry.job_id)
