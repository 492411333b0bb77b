"""Says what a change does besides storing definitions: returns, cancelled runs, kept pauses and ignored moves."""

from __future__ import annotations

import shlex
from collections.abc import Iterator, Mapping
from typing import Final

from peercron.core.cluster_state import ClusterState
from peercron.core.limits import RETURN_MS_MAX
from peercron.core.model.deleted_jobs import DeletedJob
from peercron.core.model.jobs import Definition, Job
from peercron.core.model.triggers import CronTrigger, EveryTrigger
from peercron.core.names import short_name
from peercron.core.queries.flows.unrepaired_flows import count_problems
from peercron.core.queries.jobs.deleted_jobs import returning_job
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


def notes_on_file_job(
    state: ClusterState, spec: JobSpec, change: Change, former_owners: Mapping[str, str], now_ms: int
) -> Iterator[str]:
    """Yield the notes about a job of a file: that it returns, stays paused, or is not moved."""
    job = state.jobs.get(state.job_uids.get(change.get("moved_from", spec.key), ""))
    if job is None and (deleted := returning_job(state, spec.definition, now_ms)) is not None:
        job = deleted.job
        yield note_on_return(deleted)
    if job is None:
        yield from notes_on_namesake(spec.definition, former_owners)
    for key in [key for key in spec.moved_from if former_owners.get(key) == spec.definition.owner]:
        if key not in state.job_uids and not _has_had_key(state, job, key):
            cure = f"to get its history, first apply the job as {short_name(key)} again, without this one"
            yield f"moved_from: job {short_name(key)} is deleted, so the key does nothing; remove it, or {cure}"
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
    for key in spec.moved_from:
        if key in state.job_uids and key != change.get("moved_from"):
            owner = state.jobs[state.job_uids[key]].definition.owner
            whose = f"belongs to the owner {owner}" if owner else "has no owner"
            cure = f"to move it, first apply the job as {short_name(key)}, with only its owner changed"
            late = f"and delete a new job with `peercron job rm {shlex.quote(short_name(spec.key))}`"
            cure = "remove the key" if job is not None else f"{cure}, {late}"
            yield f"moved_from: job {short_name(key)} {whose}, and is not moved, so both run; {cure}"


def _has_had_key(state: ClusterState, job: Job | None, key: str) -> bool:
    return job is not None and any(each.definition.key == key for each in state.revisions.get(job.uid, ()))


def _notes_on_pause(job: Job | None, spec: JobSpec, now_ms: int) -> list[str]:
    """Return a note if the file pauses a job whose next slots are shown."""
    is_paused = bool(spec.paused)
    if spec.status is not None and spec.status.pause is not None:
        is_paused = (job is not None and job.paused) or pause_after(job, spec.status.pause, now_ms) is not None
    return ["the job is paused, so no slot runs until the pause ends"] if is_paused else []


def owners_of_deleted_jobs(state: ClusterState, now_ms: int, only_key: str = "") -> dict[str, str]:
    """Return the owner of each deleted job that can return, by the job's key."""
    if only_key and only_key not in state.deleted_jobs.values():
        return {}
    jobs = [each.job for each in state.returnable_jobs.values() if now_ms - each.deleted_ms <= RETURN_MS_MAX]
    return {job.key: job.definition.owner for job in jobs}


def notes_on_namesake(definition: Definition, former_owners: Mapping[str, str]) -> list[str]:
    """Return a note if a new job has the name of a deleted one, but not its owner."""
    if (owner := former_owners.get(definition.key, "")) in ("", definition.owner):
        return []
    return [f"this is a new job, without the history of the deleted job of the owner {owner}"]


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
