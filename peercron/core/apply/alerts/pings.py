"""The requests to the `ping` URLs of jobs that the leader must still make. Only the newest news of a job is kept."""

from __future__ import annotations

from peercron.core.apply.declaration import applies
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Done, Verdict
from peercron.core.commands.alerts import RecordPing
from peercron.core.model.alerts import PingSignal
from peercron.core.model.jobs import Job
from peercron.core.model.runs import Run
from peercron.core.queries.alerts.pings import pending_pings


def note_start(state: ClusterState, run: Run) -> None:
    """Note that an attempt starts. A retry is no new start: the watcher measures the time from the first attempt."""
    job = state.jobs.get(run.job_uid)
    if job is None or PingSignal.START not in job.definition.ping_also:
        return
    if all(attempt.started_ms is None for attempt in run.attempts):
        state.start_pings[job.uid] = run.parent or run.id


def note_end(state: ClusterState, job: Job, run_id: str, *, has_succeeded: bool, has_failed: bool) -> None:
    """Note that a run has ended. Its outcome replaces an earlier one that is not reported yet."""
    definition = job.definition
    if state.start_pings.get(job.uid) == run_id:  # after the outcome, the start would look like a run that hangs
        del state.start_pings[job.uid]
    if has_succeeded and (definition.ping or definition.ping_reference):
        state.pings[job.uid] = run_id
        state.failure_pings.pop(job.uid, None)
    elif has_failed:
        state.pings.pop(job.uid, None)
        if PingSignal.FAIL in definition.ping_also:
            state.failure_pings[job.uid] = run_id


def forget_pings(state: ClusterState, job_uid: str) -> None:
    for signal in (None, *PingSignal):
        pending_pings(state, signal).pop(job_uid, None)


@applies(RecordPing)
def record_ping(state: ClusterState, command: RecordPing) -> Verdict:
    """Record that the leader has requested a job's `ping` URL. The ping for a later run stays pending."""
    pending = pending_pings(state, command.signal)
    if pending.get(command.job_uid) == command.run_id:
        del pending[command.job_uid]
    return Done(state.index)
