"""Questions about application jobs: which have changed, which are overdue, and which are no longer needed."""

from __future__ import annotations

from itertools import takewhile

from peercron.core import rules
from peercron.core.cluster_state import ClusterState
from peercron.core.limits import APPLICATION_JOB_KEPT_MS, APPLICATION_JOB_OVERDUE_MS, UNCLAIMED_JOB_KEPT_MS
from peercron.core.model.application_jobs import ENDED, PAUSED_BY, SCRIPT, ClaimOutcome
from peercron.core.model.jobs import Job
from peercron.core.model.task_kinds import ApplicationTask


def is_application_job(job: Job) -> bool:
    return isinstance(job.definition.task, ApplicationTask)


def task_of(job: Job) -> ApplicationTask:
    task = job.definition.task
    assert isinstance(task, ApplicationTask), "only application jobs have claims"
    return task


def changed_since(state: ClusterState, change: int) -> list[str]:
    """Return the uids of the application jobs that have changed after the change with this number, oldest first."""
    newer = takewhile(lambda item: item[1].change > change, reversed(state.application_jobs.items()))
    return [uid for uid, _ in newer][::-1]


def deleted_since(state: ClusterState, change: int) -> list[str]:
    """Return the keys of the application jobs that were deleted after the change with this number."""
    newer = takewhile(lambda item: item[1] > change, reversed(state.deleted_application_jobs.items()))
    return [key for key, _ in newer]


def is_held(state: ClusterState, job: Job) -> bool:
    """Return whether a scheduler with the cluster's version of the job is known to be alive."""
    return state.application_jobs[job.uid].scheduler in state.schedulers


def count_servers(state: ClusterState, namespace: str) -> int:
    """Return how many schedulers of this namespace are alive, without those of scripts."""
    sessions = (session for session, its in state.schedulers.items() if its == namespace)
    return sum(not state.leases[session].name.endswith(SCRIPT) for session in sessions)


def settled_claim(state: ClusterState, job: Job, scheduler: int, due_ms: int) -> str:
    """Return the result of a claim if no later state can change it: the id of its live run, or TAKEN. Otherwise ""."""
    held = state.claimed_runs.get(scheduler, {})
    if run_id := next((each for each in state.live_runs.get(job.uid, ()) if held.get(each) == due_ms), ""):
        return run_id
    return ClaimOutcome.TAKEN.value if due_ms <= state.cursors[job.uid].after_ms else ""


def outlasts_pause(state: ClusterState, *, slot_ms: int, next_ms: int) -> bool:
    """Return whether a pause keeps this slot, because no later one makes up for it.

    A slot of the time that a restore has lost is not kept, because it may have had its run.
    """
    return state.level in rules.WAITING_WORK and next_ms == ENDED and slot_ms > state.lost_through_ms


def awaits_resume(state: ClusterState, job: Job, *, slot_ms: int, next_ms: int) -> bool:
    """Return whether the scheduler must claim this slot again after a pause."""
    return (job.paused or state.paused) and outlasts_pause(state, slot_ms=slot_ms, next_ms=next_ms)


def is_abandoned(state: ClusterState, job: Job) -> bool:
    """Return whether the job's application runs, but none of its processes is known to have the job.

    If such a job is also overdue, the line that added it is gone. A stored job needs no such line.
    """
    if task_of(job).store or is_held(state, job):
        return False
    return job.definition.namespace in state.schedulers.values()


def overdue_since_ms(state: ClusterState, job: Job, now_ms: int) -> int | None:
    """Return the instant of a slot that no process has claimed in time, or None. Abandoned jobs have none."""
    cursor = state.cursors[job.uid]
    if job.paused or state.paused or cursor.next_ms is None or cursor.next_ms == ENDED or job.uid in state.live_runs:
        return None
    since_ms = max(cursor.next_ms, cursor.paused_through_ms, state.paused_through_ms)
    since_ms = max(since_ms, state.application_jobs[job.uid].seen_ms)
    return cursor.next_ms if now_ms - since_ms >= APPLICATION_JOB_OVERDUE_MS and not is_abandoned(state, job) else None


def has_expired(state: ClusterState, job: Job, now_ms: int) -> bool:
    """Return whether the job can be deleted. If a process still has it, that process declares it again."""
    if job.uid in state.live_runs or job.key in state.followers:
        return False
    next_ms, seen_ms = state.cursors[job.uid].next_ms, state.application_jobs[job.uid].seen_ms
    if next_ms == ENDED:
        return now_ms - seen_ms >= APPLICATION_JOB_KEPT_MS
    if task_of(job).store or is_held(state, job) or (job.paused and job.paused_by != PAUSED_BY):
        return False
    unused_ms = now_ms - max(seen_ms, next_ms or 0)
    if unused_ms >= UNCLAIMED_JOB_KEPT_MS:
        return True
    return unused_ms >= APPLICATION_JOB_KEPT_MS and not job.paused and is_abandoned(state, job)
