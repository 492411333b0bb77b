"""A job of a scheduler."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from datetime import UTC, datetime
from typing import Protocol, TypedDict, Unpack

from peercron.apscheduler.triggers.base import BaseTrigger
from peercron.clock import SystemClock
from peercron.core.schedule.slots import next_slot
from peercron.core.schedule.zones import zone_named
from peercron.formats.jobspec.parse import read_job
from peercron.system.serialization.json_conversion import JsonValue
from peercron.units import instant_ms


class JobOptions(TypedDict, total=False):
    """Arguments of `add_job` that `modify` can change."""

    func: Callable[..., object] | str
    trigger: str | BaseTrigger | None
    args: Iterable[object] | None
    kwargs: Mapping[str, object] | None
    name: str | None
    misfire_grace_time: float | None
    coalesce: bool
    max_instances: int
    next_run_time: datetime | None


class JobChanger(Protocol):
    """The part of a scheduler that its jobs use."""

    def remove_job(self, job_id: str) -> None: ...
    def pause_job(self, job_id: str) -> Job: ...
    def resume_job(self, job_id: str) -> Job: ...
    def modify_job(self, job_id: str, jobstore: str | None = None, **changes: Unpack[JobOptions]) -> Job: ...
    def reschedule_job(
        self, job_id: str, jobstore: str | None = None, trigger: str | BaseTrigger | None = None, **trigger_args: object
    ) -> Job: ...


class Job:
    """A job of a scheduler: its function, its arguments and its trigger.

    Args:
        scheduler: the scheduler that it was added to.
        id: its name in the cluster.
        trigger: when it runs.
        given: the arguments of `add_job`.
        definition: the job as a dictionary with the keys of jobs.toml.

    Raises ConfigError if the definition is invalid, so that the caller of `add_job` gets the error.
    """

    def __init__(
        self,
        scheduler: JobChanger,
        id: str,  # noqa: A002 as in APScheduler
        *,
        trigger: BaseTrigger,
        given: JobOptions,
        definition: dict[str, JsonValue],
    ) -> None:
        self._scheduler = scheduler
        self.id: str = id
        self.trigger: BaseTrigger = trigger
        self.given: JobOptions = given
        self.definition: dict[str, JsonValue] = definition
        self.func: Callable[..., object] | str = given["func"]
        self.args: tuple[object, ...] = tuple(given["args"] or ())
        self.kwargs: dict[str, object] = dict(given["kwargs"] or {})
        self._slots = read_job({"name": id} | definition).definition.trigger

    @property
    def name(self) -> str:
        return str(self.definition.get("description") or self.id)

    @property
    def next_run_time(self) -> datetime | None:
        """When the job runs next, in the time zone of its trigger. None if the job is paused or will not run again."""
        if self.definition.get("paused"):
            return None
        start, end, now_ms = self.trigger.start, self.trigger.end, SystemClock().wall_ms()
        at_ms = next_slot(self._slots, now_ms if start is None else max(now_ms, instant_ms(start) - 1), "")
        if at_ms is None or (end is not None and at_ms > instant_ms(end)):
            return None
        return datetime.fromtimestamp(at_ms / 1_000, zone_named(str(self.definition["timezone"])) or UTC)

    def remove(self) -> None:
        self._scheduler.remove_job(self.id)

    def pause(self) -> Job:
        return self._scheduler.pause_job(self.id)

    def resume(self) -> Job:
        return self._scheduler.resume_job(self.id)

    def modify(self, **changes: Unpack[JobOptions]) -> Job:
        """Change options of the job. Takes the arguments of `add_job` that `JobOptions` lists."""
        return self._scheduler.modify_job(self.id, **changes)

    def reschedule(self, trigger: str | BaseTrigger, **trigger_args: object) -> Job:
        """Give the job another trigger."""
        return self._scheduler.reschedule_job(self.id, None, trigger, **trigger_args)

    def __repr__(self) -> str:
        return f"<Job (id={self.id} name={self.name})>"

    def __str__(self) -> str:
        return f"{self.name} (trigger: {self.trigger}, next run at: {self.next_run_time})"
