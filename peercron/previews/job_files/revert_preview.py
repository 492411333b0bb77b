"""Says what a change does besides storing definitions: returns, cancelled runs, kept pauses and reverted renames."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from itertools import pairwise
from typing import Final

from peercron.core.cluster_state import ClusterState
from peercron.core.limits import RETURN_MS_MAX
from peercron.core.model.deleted_jobs import DeletedJob
from peercron.core.model.jobs import Definition, Job
from peercron.core.model.triggers import CronTrigger, EveryTrigger
from peercron.core.names import short_name
from peercron.core.queries.flows.unrepaired_flows import count_problems
from peercron.core.queries.jobs.deleted_jobs import returning_job
from peercron.core.queries.jobs.revisions import revisions_of
from peercron.core.queries.jobs.statuses import is_paused_by_hand, pause_after, present_pause
from peercron.core.queries.runs.lookups import live_runs
from peercron.formats.api.jobs_toml import Change
from peercron.formats.jobspec.parse import JobSpec
from peercron.formats.jobspec.render import render_job
from peercron.units import counted, format_instant

#: A note names at most this many runs.
RUNS_NAMED: Final = 10


def deletion(state: ClusterState, job: Job) -> Change:
    """Return the change that deletes a job, with the runs that it cancels and the flows that it gives up."""
    change = Change(job=job.key, action="delete")
    if ids := [run.id for run in live_runs(state, job.uid)]:
        more = f" and {len(ids) - RUNS_NAMED} more" if len(ids) > RUNS_NAMED else ""
        change["live_runs"] = ids
        change["notes"] = [f"cancels {counted(len(ids), 'live run')}: {', '.join(ids[:RUNS_NAMED])}{more}"]
    if count := count_problems(state, job.uid):
        cure = (
            f"for a repair, put the job back into its file, and then: peercron flow retry {short_name(job.key)} --all"
        )
        note = f"gives up {counted(count, 'unrepaired flow')}; {cure}"
        change["notes"] = [*change.get("notes", ()), note]
    return change


def reverted_name(state: ClusterState, job: Job, new: Mapping[str, Definition]) -> str:
    """Return the key in `new` under which this job was stored before a job file renamed it, or "".

    The new definition must have the job's owner, and the task that the job had under that key.
    """
    revisions = revisions_of(state, job)
    for later, earlier in pairwise(reversed(revisions)):
        then = earlier.definition
        if later.definition.key != then.key and not later.is_applied:
            # This rename was not made by a job file, so reverting a file does not undo it.
            break
        if (now := new.get(then.key)) is not None and (now.owner, now.task) == (job.definition.owner, then.task):
            return then.key
    return ""


def notes_on_file_job(state: ClusterState, spec: JobSpec, change: Change, now_ms: int) -> Iterator[str]:
    """Yield the notes about a job of a file: that it returns, or what becomes of its pause."""
    job = state.jobs.get(state.job_uids.get(change.get("moved_from", spec.key), ""))
    if job is None and (deleted := returning_job(state, spec.definition, now_ms)) is not None:
        job = deleted.job
        yield note_on_return(deleted)
    if job is not None and is_paused_by_hand(job, now_ms) and not _repeats_pause(job, spec):
        details = "; ".join(filter(None, (job.paused_by, job.pause_note)))
        cure = f"`peercron job resume {short_name(spec.key)}` ends it"
        yield f"its pause by hand{f' ({details})' if details else ''} stays as it is; {cure}"
    elif job is not None and job.paused and job.pause_source is None and spec.paused is None and not job.paused_by:
        yield f"it stays paused; `paused = false` or `peercron job resume {short_name(spec.key)}` ends that"
    elif job is not None and _adopts_pause(job, spec):
        yield "the file adopts its pause: from then on, a file without `paused` ends it"
    elif change.get("next") and change.get("fields", {}).keys().isdisjoint(("paused", "pause")):
        yield from _notes_on_pause(job, spec, now_ms)


def _notes_on_pause(job: Job | None, spec: JobSpec, now_ms: int) -> list[str]:
    """Return a note if the file pauses a job whose next slots are shown."""
    is_paused = bool(spec.paused)
    if spec.status is not None and spec.status.pause is not None:
        is_paused = (job is not None and job.paused) or pause_after(job, spec.status.pause, now_ms) is not None
    return ["the job is paused, so no slot runs until the pause ends"] if is_paused else []


def owners_of_deleted_jobs(state: ClusterState, now_ms: int) -> dict[str, str]:
    """Return the owner of each deleted job that can return, by the job's key."""
    jobs = [each.job for each in state.returnable_jobs.values() if now_ms - each.deleted_ms <= RETURN_MS_MAX]
    return {job.key: job.definition.owner for job in jobs}


def _adopts_pause(job: Job, spec: JobSpec) -> bool:
    """Return whether the file takes over a pause from an import or an earlier release."""
    is_by_hand = spec.status is not None and spec.status.is_paused_by_hand
    return job.paused and job.pause_source is None and not job.paused_by and bool(spec.paused) and not is_by_hand


def _repeats_pause(job: Job, spec: JobSpec) -> bool:
    if spec.status is not None and spec.status.pause is not None:
        return spec.status.pause == present_pause(job)
    return bool(spec.paused) and not job.pause_end_ms


def note_on_return(deleted: DeletedJob) -> str:
    since, definition = format_instant(deleted.deleted_ms // 1_000 * 1_000), deleted.job.definition
    note = f"the job was deleted at {since}, and returns with its history"
    if definition.after or isinstance(definition.trigger, CronTrigger | EveryTrigger):
        return f"{note}; slots since then run only with `peercron job backfill`"
    return note


def notes_on_dropped_keys(before: Definition, after: Definition) -> list[str]:
    """Return a note that names the keys which a replaced job has lost, if there are any."""
    dropped = _dropped_keys(render_job(before), render_job(after))
    return [f"the job no longer has: {', '.join(dropped)}"] if dropped else []


def _dropped_keys(before: dict[str, object], after: dict[str, object]) -> list[str]:
    dropped = []
    for key, old in before.items():
        if key not in after:
            dropped.append(key)
        elif isinstance(old, dict) and isinstance(new := after[key], dict):
            dropped += [f"{key}.{inner}" for inner in _dropped_keys(old, new)]
    return dropped
