"""Hands granted runs to APScheduler's executors, and turns their events into outcomes for the cluster."""

from __future__ import annotations

from traceback import format_exception_only
from typing import Any

from apscheduler import events
from apscheduler.executors.base import MaxInstancesReachedError

from peercron.contrib.apscheduler.claimer import Claim, Claimer
from peercron.contrib.apscheduler.slots import from_ms, to_ms


def carry_out(scheduler: Any, claimer: Claimer, claim: Claim) -> None:
    """Do what APScheduler does with a due job, for exactly the instant that the cluster has decided."""
    job, slot, answer = claim.job, claim.slot, claim.answer
    if slot is None or answer is None:
        return
    if run_id := answer["run"]:
        slot_ms = int(run_id.rpartition("/")[2])  # an earlier try of the claim may have won
        at = slot.at if to_ms(slot.at) == slot_ms else from_ms(slot_ms, slot.at.tzinfo)
        _submit(scheduler, claimer, run_id, job, at)
    elif answer["outcome"] == "max_instances":
        _tell_max_instances(scheduler, job, slot.at)
    elif answer["outcome"] == "missed":
        scheduler._logger.warning('Run time of job "%s" (id: %s) was missed by %s', job, job.id, claim.now - slot.at)
        for at in slot.missed:
            scheduler._dispatch_event(
                events.JobExecutionEvent(events.EVENT_JOB_MISSED, job.id, job._jobstore_alias, at)
            )


def report(claimer: Claimer, event: Any) -> None:
    """Report the end of a granted run. Other events are ignored."""
    if not isinstance(event, events.JobExecutionEvent):
        return
    if (run_id := claimer.find_run(event.jobstore, event.job_id, event.scheduled_run_time)) is None:
        return
    if event.code == events.EVENT_JOB_EXECUTED:
        claimer.finish(run_id, "succeeded")
    elif event.code == events.EVENT_JOB_MISSED:
        claimer.finish(run_id, "lost", "not started: the executor had no room within misfire_grace_time")
    else:
        text = "".join(format_exception_only(event.exception))
        reason = " ".join(text.split())
        claimer.finish(run_id, "failed", reason, f"Traceback (most recent call last):\n{event.traceback}{text}")


def _submit(scheduler: Any, claimer: Claimer, run_id: str, job: Any, at: Any) -> None:
    try:
        executor = scheduler._lookup_executor(job.executor)
        executor.submit_job(job, [at])
    except MaxInstancesReachedError:
        claimer.finish(run_id, "lost", "not started: an earlier run still goes on in this process")
        _tell_max_instances(scheduler, job, at)
    except Exception as error:
        claimer.finish(run_id, "lost", f"not started: {error!r}")
        scheduler._logger.exception('Error submitting job "%s" (id: %s) to executor "%s"', job, job.id, job.executor)
    else:
        claimer.submitted(run_id, lambda: not executor._instances.get(job.id))
        event = events.JobSubmissionEvent(events.EVENT_JOB_SUBMITTED, job.id, job._jobstore_alias, [at])
        scheduler._dispatch_event(event)


def _tell_max_instances(scheduler: Any, job: Any, at: Any) -> None:
    scheduler._logger.warning(
        'Execution of job "%s" (id: %s) skipped: maximum number of running instances reached (%d)',
        job,
        job.id,
        job.max_instances,
    )
    event = events.JobSubmissionEvent(events.EVENT_JOB_MAX_INSTANCES, job.id, job._jobstore_alias, [at])
    scheduler._dispatch_event(event)
