"""Keeps the list of health checks that a worker has got from its voter, and has them run and reported."""

from __future__ import annotations

from peercron.core.model.task_kinds import Task
from peercron.execution.probes.schedule import ProberProtocol, target
from peercron.execution.reconciler.health_reports import Duty, HealthReports
from peercron.formats.wire.worker_messages import Checks
from peercron.worker.reports import Reports


class WorkerHealth:
    """The `HealthSource` of a worker. That protocol documents the methods."""

    def __init__(self, worker_id: str, reports: Reports, prober: ProberProtocol) -> None:
        self._id = worker_id
        self._reports = HealthReports(worker_id, self, reports.submit, prober)
        self._session: int | None = None
        self._known: dict[tuple[str, str], bool | None] = {}
        self._tasks: dict[str, Task] = {}

    def replace_all(self, message: Checks, session: int) -> None:
        checks, self._session = message.checks, session
        self._known = {(each.job_uid, each.check.name): each.well for each in checks}
        self._tasks = {each.job_uid: each.task for each in checks if each.task is not None}
        self._reports.keep(Duty(each.job_uid, each.check.name, self._id, target(each.check, "")) for each in checks)

    def end_session(self) -> None:
        """Report nothing until the next list. The probes go on, so the next session gets their verdicts at once."""
        self._session = None

    async def close(self) -> None:
        await self._reports.close()

    def open_session(self) -> int | None:
        return self._session

    def known(self, duty: Duty) -> bool | None:
        return self._known.get((duty.job_uid, duty.name))

    def task_of(self, job_uid: str) -> Task | None:
        return self._tasks.get(job_uid)
