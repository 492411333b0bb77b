"""Runs the health checks of a member or a worker, and reports each verdict that the cluster does not have."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable
from typing import Final, NamedTuple, Protocol

from peercron.core.command_result import Done, Verdict
from peercron.core.commands.health_results import ReportHealth
from peercron.core.limits import HEALTH_DETAIL_LENGTH_MAX, HEALTH_REPORTS_MAX
from peercron.core.model.health_checks import HealthReport
from peercron.core.model.task_kinds import Task
from peercron.errors import ProposalError
from peercron.execution.probes.schedule import ProberProtocol, ProbeSchedule, Target
from peercron.execution.secrets.check_output import has_references, without_secrets_of

REPORT_TIMEOUT_S: Final = 5.0
REPORT_PAUSE_S: Final = 0.5


class Duty(NamedTuple):
    """One check of a job, against the node with the id `subject`."""

    job_uid: str
    name: str
    subject: str
    probed: Target


class HealthSource(Protocol):
    """The node's view of the cluster."""

    def open_session(self) -> int | None:
        """Return the number of this node's session, or None if it is not open."""

    def known(self, duty: Duty) -> bool | None:
        """Return the result that the state has from this node, or None if it has none."""

    def task_of(self, job_uid: str) -> Task | None:
        """Return the job's task, or None if it has no secrets to mask."""


class HealthReports:
    """Probes, and reports each result that differs from the one in the replicated state.

    This also repairs losses: a result is reported again if its report was lost, or if the cluster dropped the result
    because this node's session had ended. `prober` runs the probes; the default is a `Prober` for this machine.
    """

    def __init__(
        self,
        node_id: str,
        source: HealthSource,
        submit: Callable[[ReportHealth, float], asyncio.Future[Verdict]],
        prober: ProberProtocol | None = None,
    ) -> None:
        self._node_id, self._source, self._submit = node_id, source, submit
        self._schedule = ProbeSchedule(self._report, prober, hide_secrets=self._hide_secrets)
        self._duties: list[Duty] = []
        #: The uids of the jobs that share each probe.
        self._jobs_of: dict[Target, list[str]] = {}
        #: Job uid -> the target of its `on.file`.
        self._files_of_jobs: dict[str, Target] = {}
        #: For a watched file: `files_settled` when the file was last reported.
        self._files_reported: dict[Duty, int] = {}
        #: True while a report is pending, and during the pause after a failed one.
        self._reporting = False
        self._closed = False

    def keep(self, duties: Iterable[Duty]) -> None:
        """Run exactly these checks from now on."""
        self._duties, self._jobs_of = list(duties), {}
        for duty in self._duties:
            self._jobs_of.setdefault(duty.probed, []).append(duty.job_uid)
        self._files_of_jobs = {duty.job_uid: duty.probed for duty in self._duties if duty.probed.settles}
        reported = self._files_reported
        self._files_reported = {each: reported[each] for each in self._duties if each in reported}
        self._schedule.keep(self._jobs_of)
        self._report()

    def file_of_job(self, job_uid: str) -> Target | None:
        """See `WatchedFiles`, also for `is_calm`."""
        return self._files_of_jobs.get(job_uid)

    async def is_calm(self, probed: Target) -> bool:
        return await self._schedule.is_calm(probed)

    async def close(self) -> None:
        self._closed = True
        await self._schedule.close()

    async def _hide_secrets(self, probed: Target, text: str) -> str:
        """Mask the secrets of all jobs that have this check. Its command may read their files and variables."""
        found = map(self._source.task_of, self._jobs_of.get(probed, ()))
        tasks = [task for task in found if task is not None and has_references(task)]
        return await asyncio.to_thread(without_secrets_of, tasks, text) if tasks else text

    def _report(self) -> None:
        """Report the verdicts that the cluster does not know yet. Only one report is under way at a time."""
        session = None if self._reporting else self._source.open_session()
        if session is None or not (reports := self._unreported()):
            return
        self._reporting = True
        command = ReportHealth(self._node_id, session, tuple(reports[:HEALTH_REPORTS_MAX]))
        try:
            future = self._submit(command, REPORT_TIMEOUT_S)
        except ProposalError:
            self._report_after_pause()
        else:
            future.add_done_callback(self._reported)

    def _reported(self, future: asyncio.Future[Verdict]) -> None:
        if not future.cancelled() and future.exception() is None and isinstance(future.result(), Done):
            self._report_next()
        else:
            self._report_after_pause()

    def _report_after_pause(self) -> None:
        asyncio.get_running_loop().call_later(REPORT_PAUSE_S, self._report_next)

    def _report_next(self) -> None:
        self._reporting = False
        if not self._closed:
            self._report()

    def _unreported(self) -> list[HealthReport]:
        found = []
        for duty in self._duties:
            standing, detail = self._schedule.standing(duty.probed)
            known = self._source.known(duty)
            if standing.well and duty.probed.settles:
                settled = self._schedule.files_settled(duty.probed)
                if not known:
                    self._files_reported[duty] = settled
                elif self._files_reported.setdefault(duty, settled) != settled:  # first tell that the former has gone
                    found.append(HealthReport(duty.job_uid, duty.name, duty.subject, False, "the file was replaced"))
            if standing.well is not None and known is not standing.well:
                detail, file = detail[:HEALTH_DETAIL_LENGTH_MAX], self._schedule.file_of(duty.probed)
                found.append(HealthReport(duty.job_uid, duty.name, duty.subject, standing.well, detail, file))
        return found
