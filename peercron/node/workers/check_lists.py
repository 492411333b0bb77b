"""Tells each worker which health checks it must run, and which results of them the state has."""

from __future__ import annotations

from peercron.core.cluster_state import ClusterState
from peercron.core.feature_level import row_in_level
from peercron.core.model.health_checks import CommandProbe
from peercron.core.placement.eligibility import may_run
from peercron.core.queries.jobs.jobs_by_topic import CHECKED
from peercron.core.queries.nodes.health_checks import is_probed_by_members
from peercron.core.row_copies import replace
from peercron.execution.secrets.check_output import has_references
from peercron.formats.wire.worker_messages import Checks, WorkerCheck
from peercron.node.replication.state_machine import StateMachine
from peercron.node.workers.connections import ServedWorker


class CheckLists:
    """The checks of the jobs with `workers`, by group."""

    def __init__(self, machine: StateMachine) -> None:
        self._machine = machine
        #: Generation and `watch_revision` of the state for which `_of_groups` holds.
        self._revision = (-1, -1)
        self._of_groups: dict[str, list[WorkerCheck]] = {}

    def refresh(self) -> bool:
        """Follow the jobs in the state. Returns whether the list of any worker may have changed."""
        state = self._machine.state
        if (revision := (self._machine.generation, state.watch_revision)) == self._revision:
            return False
        had_checks, self._revision, self._of_groups = bool(self._of_groups), revision, {}
        for uid in state.listening.get(CHECKED, ()):
            definition = state.jobs[uid].definition
            for group in definition.workers:
                task = definition.task if has_references(definition.task) else None
                self._of_groups.setdefault(group, []).extend(
                    WorkerCheck(
                        uid,
                        check,
                        task=task if isinstance(check.probe, CommandProbe) else None,
                        awaits_file=definition.awaits_file(check),
                    )
                    for check in (definition.checks if is_probed_by_members(definition) else definition.watched)
                )
        return had_checks or bool(self._of_groups)

    def send(self, state: ClusterState, worker: ServedWorker) -> None:
        """Send the worker its list, unless the connection has carried the same one."""
        row, last = state.workers[worker.id], worker.checks
        basis = (*self._revision, row.stopping, worker.id in state.drained)
        if last is not None and basis == worker.checks_basis:
            listed = last
        else:
            jobs, of_group = state.jobs, self._of_groups.get(row.group, ())
            listed = tuple(
                [
                    each
                    for each in of_group
                    if each.job_uid in jobs and may_run(state, row, jobs[each.job_uid].definition)
                ]
            )
        checks = tuple([row_in_level(_with_result(state, worker.id, each), row.info.level) for each in listed])
        worker.checks, worker.checks_basis = checks, basis
        if checks != last:
            worker.send(Checks(state.index, checks))


def _with_result(state: ClusterState, worker_id: str, listed: WorkerCheck) -> WorkerCheck:
    known = state.health.get(listed.job_uid, {}).get((listed.check.name, worker_id, worker_id))
    well = None if known is None else known.well
    return listed if well is listed.well else replace(listed, well=well)
