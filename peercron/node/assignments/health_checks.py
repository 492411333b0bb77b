"""Finds the health checks of this member in the state, and has them run and reported."""

from __future__ import annotations

from peercron.core.model.task_kinds import Task
from peercron.core.reconciler.health_checks import assigned_checks
from peercron.execution.probes.schedule import ProberProtocol, target
from peercron.execution.reconciler.health_reports import Duty, HealthReports
from peercron.node.replication.proposals import Submit
from peercron.node.replication.state_machine import StateMachine
from peercron.system.net.address import split_address


class HealthReporter:
    """The `HealthSource` of a member. That protocol documents the methods.

    Args:
        member_id: the id of this node.
        machine: holds the state, which says what to check.
        submit: submits a command, see `Proposals.submit`.
        prober: runs the probes. Default: a `Prober` for this machine and its network.
    """

    def __init__(
        self, member_id: str, machine: StateMachine, submit: Submit, prober: ProberProtocol | None = None
    ) -> None:
        self._member_id, self._machine = member_id, machine
        self.reports = HealthReports(member_id, self, submit, prober)
        #: Generation, `watch_revision` and `roster_revision` of the state when the checks were last listed.
        self._seen = (-1, -1, -1)
        self._session = 0

    def after_turn(self, session: int) -> None:
        """Start and stop checks if the state has changed. Called after each turn of the consensus loop."""
        state = self._machine.state
        now = (self._machine.generation, state.watch_revision, state.roster_revision)
        if now == self._seen:
            return
        self._seen, self._session = now, session
        self.reports.keep(
            Duty(
                each.job_uid,
                each.check.name,
                each.subject,
                target(each.check, split_address(each.address)[0], settles=each.awaits_file),
            )
            for each in assigned_checks(state, self._member_id)
        )

    async def close(self) -> None:
        await self.reports.close()

    def open_session(self) -> int | None:
        member = self._machine.state.members.get(self._member_id)
        return self._session if member is not None and member.open and member.session == self._session else None

    def known(self, duty: Duty) -> bool | None:
        known = self._machine.state.health.get(duty.job_uid, {}).get((duty.name, duty.subject, self._member_id))
        return None if known is None else known.well

    def task_of(self, job_uid: str) -> Task | None:
        job = self._machine.state.jobs.get(job_uid)
        return None if job is None else job.definition.task
