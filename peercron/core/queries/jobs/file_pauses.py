"""The pause of a job after its file is applied: a pause from a file follows the file, and one by hand stays."""

from __future__ import annotations

from peercron.core.model.application_jobs import PAUSED_BY
from peercron.core.model.job_statuses import JobStatus, Pause
from peercron.core.model.jobs import Job, PauseSource
from peercron.core.queries.jobs.statuses import pause_after, pause_of


def present_pause(job: Job) -> Pause | None:
    """Return the pause of the job, or None if it is not paused."""
    return (pause_of(job) or Pause()) if job.paused else None


def is_paused_by_hand(job: Job, now_ms: int) -> bool:
    """Return whether a user has paused the job by hand, and the pause has not ended.

    Earlier releases stored no `pause_source`. Their pause counts as by hand if it has an author, a note or an end.
    """
    if not job.paused or 0 < job.pause_end_ms < now_ms or job.paused_by == PAUSED_BY:
        return False
    if job.pause_source is None:
        return bool(job.paused_by or job.pause_note or job.pause_end_ms)
    return job.pause_source is PauseSource.HAND


def is_exported_as_paused_by_hand(job: Job) -> bool:
    """Return whether the job is paused, and neither a file nor its application has paused it.

    An export marks this pause as set by hand, so that applying a file without the pause does not resume the job.
    """
    return job.paused and job.pause_source is not PauseSource.FILE and job.paused_by != PAUSED_BY


def pause_after_file(job: Job, paused: bool | None, status: JobStatus | None, now_ms: int) -> Pause | None:
    """Return the job's pause after a file with these keys is applied, or None if it is not paused then."""
    present, given = present_pause(job), status.pause if status is not None else None
    if is_paused_by_hand(job, now_ms) or (given is not None and given.by_application):
        return present
    if job.paused and job.pause_source is None:
        if given is not None:
            return pause_after(job, given, now_ms) or present
        return None if paused is False else present
    if given is not None:
        return pause_after(None, given, now_ms)
    return Pause() if paused else None
