"""Starts the guardian of an application's node as soon as a job needs one, so that its first run does not wait.

Attempts in attached processes need none: each process ends its own attempts when the lease runs out.
"""

from __future__ import annotations

from peercron.core.model.event_log import END_OF_COMMAND
from peercron.core.model.jobs import Job
from peercron.execution.attached.application import Application
from peercron.execution.supervisor import Supervisor
from peercron.node.replication.state_machine import StateMachine
from peercron.system.background_tasks import Tasks
from peercron.system.cooperative_iteration import filter_cooperatively


class GuardianDemand:
    """Follows the jobs, the members and the attached processes, until the guardian is wanted."""

    def __init__(self, machine: StateMachine, supervisor: Supervisor, application: Application, tasks: Tasks) -> None:
        self._machine, self._supervisor, self._application, self._tasks = machine, supervisor, application, tasks
        self._index = self._generation = -1
        #: True: a search of all jobs is about to begin.
        self._is_search_due = False
        application.processes.on_change.append(self._follow_processes)
        self._follow_processes()

    def after_turn(self) -> None:
        """Look at the jobs that are new or changed. Called after each turn that has changed the state."""
        state = self._machine.state
        if self._supervisor.wants_guardian or (self._index, self._generation) == (
            state.index,
            self._machine.generation,
        ):
            return
        event_log = state.event_log if self._generation == self._machine.generation else None
        events = None if event_log is None else event_log.after((self._index, END_OF_COMMAND))
        self._index, self._generation = state.index, self._machine.generation
        if events is None:
            self._search_soon()
        jobs = (state.jobs.get(state.job_uids.get(each.name, "")) for each in events or () if each.kind == "job")
        if len(state.seats) > 1 or any(job and self._needs_guardian(job) for job in jobs):
            self._supervisor.need_guardian()

    def _needs_guardian(self, job: Job) -> bool:
        return not self._application.runs_inside(job.definition)

    def _follow_processes(self) -> None:
        processes = self._application.processes
        if self._supervisor.wants_guardian or processes.is_closed:
            return
        if any(each.declaration["modules"] and not each.declaration["in_process"] for each in processes.declared):
            self._supervisor.need_guardian()  # a class process will import these modules
        else:
            self._search_soon()

    def _search_soon(self) -> None:
        if not self._is_search_due:
            self._is_search_due = True
            self._tasks.start(self._search())

    async def _search(self) -> None:
        self._is_search_due = False
        if await filter_cooperatively(self._needs_guardian, tuple(self._machine.state.jobs.values())):
            self._supervisor.need_guardian()
