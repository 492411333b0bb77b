"""Invariants of application jobs and their claimed runs."""

from __future__ import annotations

from collections.abc import Iterator

from peercron.core.cluster_state import ClusterState
from peercron.core.limits import DELETED_APPLICATION_JOBS_KEPT
from peercron.core.model.task_kinds import ApplicationTask


def application_violations(state: ClusterState) -> Iterator[str]:
    uids = {uid for uid, job in state.jobs.items() if isinstance(job.definition.task, ApplicationTask)}
    if uids != state.application_jobs.keys():
        yield "`application_jobs` does not list exactly the application jobs"
    for changes in (
        [row.change for row in state.application_jobs.values()],
        [*state.deleted_application_jobs.values()],
    ):
        if changes != sorted(set(changes)) or max(changes, default=0) > state.application_changes:
            yield f"the changes of application jobs are out of order: {changes}"
    if len(state.deleted_application_jobs) > DELETED_APPLICATION_JOBS_KEPT:
        yield "too many deletions of application jobs are kept"
    if not state.claimed_runs.keys() <= state.schedulers.keys() <= state.leases.keys():
        yield "a scheduler has no session, or a claimed run has no scheduler"
    held = {(run.attempts[0].scheduler, run.id) for run in state.runs.values() if run.attempts}
    listed = {(scheduler, run_id) for scheduler, runs in state.claimed_runs.items() for run_id in runs}
    if listed != {each for each in held if each[0]} or not all(state.claimed_runs.values()):
        yield f"`claimed_runs` has {listed}, but the live runs are {held}"
    for uid in uids:
        cursor = state.cursors[uid]
        if cursor.next_ms not in (None, -1) and cursor.next_ms <= cursor.after_ms:
            yield f"the next instant of {uid} has been claimed already"
        if not set(state.live_runs.get(uid, ())) <= {run_id for _, run_id in listed}:
            yield f"a run of the application job {uid} waits for a node, or runs on one"
