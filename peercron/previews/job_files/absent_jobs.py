"""Refuses job files that would leave a job running unasked: one that has left them, or that they have renamed."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence

from peercron.access.sight import sight_of
from peercron.core.cluster_state import ClusterState
from peercron.core.commands.jobs import ApplyJobs
from peercron.core.model.jobs import Definition, Job
from peercron.core.model.one_off_jobs import is_one_off
from peercron.core.model.task_kinds import is_crontab_line, without_script_name
from peercron.core.names import CRONTAB_OWNER, short_name
from peercron.core.queries.jobs.deleted_jobs import returning_job
from peercron.core.queries.jobs.owners import absent_teams, own_moves, pruned_owners
from peercron.errors import ConfigError, Problem
from peercron.formats.jobspec.parse import JobsDocument, JobSpec
from peercron.previews.job_files.crontab_lines import command_of_line, parted_lines
from peercron.previews.job_files.revert_preview import owners_of_deleted_jobs
from peercron.system.cooperative_iteration import filter_cooperatively, iterate_cooperatively
from peercron.views.name_lists import first_names


async def refuse_absent_jobs(
    state: ClusterState, document: JobsDocument, command: ApplyJobs, now_ms: int, *, keep: bool
) -> None:
    """Raise ConfigError unless the files say what becomes of the jobs that they lack. `state` is the sender's view."""
    whole, allowed = sight_of(state).state, command.prune_namespaces
    moved = {old for old, _ in own_moves(whole, command, {each.key: each for each in command.definitions})}
    listed = {spec.key for spec in document.specs} | moved

    def is_absent(job: Job) -> bool:
        is_allowed = allowed is None or job.definition.namespace in allowed
        return is_allowed and job.key not in listed and not is_one_off(job.definition)

    absent = await filter_cooperatively(is_absent, state.jobs.values())
    new = {
        f"jobs[{number}]": spec
        async for number, spec in iterate_cooperatively(enumerate(document.specs))
        if not any(key in state.job_uids for key in (spec.key, *moved.intersection(spec.moved_from)))
    }
    problems = await _failed_renames(whole, new, absent, now_ms) if new else []
    problems = problems or await parted_lines(state, document.specs)
    if not (problems or keep):
        problems = await _twins(whole, command, new, absent) or await _left_jobs(document, command, absent)
    if problems:
        raise ConfigError(problems)


async def _left_jobs(document: JobsDocument, command: ApplyJobs, absent: Sequence[Job]) -> list[Problem]:
    """Return a problem for each owner of the files that has further jobs, unless they are pruned."""
    owners, left = {document.owner, *document.more_owners} - {"", *pruned_owners(command)}, dict[str, list[str]]()
    for job in await filter_cooperatively(lambda job: job.definition.owner in owners, absent):
        left.setdefault(job.definition.owner, []).append(short_name(job.key))
    mend = "add --prune to delete, or --keep to go on running (HTTP: ?prune=1, ?keep=1); a renamed job needs moved_from"
    return [
        Problem("owner", f"{owner} has jobs that are in none of these files: {first_names(names)}; {mend}")
        for owner, names in sorted(left.items())
    ]


async def _twins(
    state: ClusterState, command: ApplyJobs, new: Mapping[str, JobSpec], absent: Sequence[Job]
) -> list[Problem]:
    """Return a problem for each new job that has the task of a job which stays.

    For a job with an owner, only some jobs count: those of the files' owners, also of the owners that the files had
    until now, and the same line of an imported crontab.
    """
    owners, pruned, elsewhere = set[str](), pruned_owners(command), absent_teams(state, command)
    async for definition in iterate_cooperatively(command.definitions if new else ()):
        uid = state.job_uids.get(definition.key, "") if not command.take_over else ""
        owners.update([definition.owner, *([state.jobs[uid].definition.owner] if uid else [])])
    of_anybody, of_owners, imported, problems = dict[object, Job](), dict[object, Job](), dict[object, Job](), []
    async for job in iterate_cooperatively(absent if new else ()):
        if (old := job.definition).owner not in pruned and old.namespace not in elsewhere:
            for table in (of_anybody, of_owners) if old.owner in owners else (of_anybody,):
                table.setdefault(_task_of(old), job)
            if old.owner.startswith(CRONTAB_OWNER):
                for work in (old.task, command_of_line(old.task)):
                    imported[work, old.trigger, old.nodes, old.workers] = job
    async for path, spec in iterate_cooperatively(new.items() if of_anybody else ()):
        now = spec.definition
        twin = (of_owners if now.owner else of_anybody).get(_task_of(now))
        if twin is None and not now.owner.startswith(CRONTAB_OWNER):
            # Two imports of a line may differ in the settings of its host.
            work = command_of_line(now.task) if is_crontab_line(now.task) else now.task
            twin = imported.get((work, now.trigger, now.nodes, now.workers))
        if twin is not None:
            name, owner = short_name(twin.key), twin.definition.owner
            is_movable = owner in ("", now.owner)
            rename = f"add {_moved_from(twin, spec)}" if is_movable else f"{_first_take(twin.key)}, then add moved_from"
            fact = f"the new job has the task of job {name}, which is in none of these files, so both would run"
            mend = f"to rename that job, {rename}; for two jobs, add --keep (HTTP: ?keep=1)"
            problems.append(Problem(f"{path}.name", f"{fact}; {mend}"))
    return problems


async def _failed_renames(
    state: ClusterState, new: Mapping[str, JobSpec], absent: Sequence[Job], now_ms: int
) -> list[Problem]:
    """Return a problem for each new job that `job move` has renamed, or whose `moved_from` cannot move its job."""
    deleted, formerly, problems = owners_of_deleted_jobs(state, now_ms), dict[str, Job](), []
    async for job in iterate_cooperatively(absent):
        formerly |= {each.definition.key: job for each in state.revisions.get(job.uid, ())}
    async for path, spec in iterate_cooperatively(new.items()):
        now, moved = spec.definition, formerly.get(spec.key)
        if moved is not None and (moved.definition.owner, moved.definition.task) == (now.owner, now.task):
            mend = f"write that name here, or add {_moved_from(moved, spec)} to move it back; for two jobs, list both"
            problems.append(Problem(f"{path}.name", f"this job was moved to {short_name(moved.key)}; {mend}"))
        if spec.moved_from and returning_job(state, now, now_ms) is None:
            problems += [Problem(f"{path}.moved_from", text) for text in _unmoved(state, spec, deleted)]
    return problems


def _unmoved(state: ClusterState, spec: JobSpec, deleted: Mapping[str, str]) -> Iterator[str]:
    for key in spec.moved_from:
        name, otherwise = short_name(key), "for a new job, remove the key"
        if key in state.job_uids:
            owner = state.jobs[state.job_uids[key]].definition.owner
            yield f"job {name} belongs to the owner {owner}; to move it, {_first_take(key)}; {otherwise}"
        elif deleted.get(key) == spec.definition.owner:
            yield f"job {name} is deleted; to get its history, first apply the job as {name} again; {otherwise}"


def _first_take(key: str) -> str:
    return f"first apply the job as {short_name(key)}, with only its owner changed"


def _moved_from(job: Job, spec: JobSpec) -> str:
    return f'moved_from = "{job.key.removeprefix(spec.definition.namespace + "/")}"'


def _task_of(definition: Definition) -> object:
    """Return what the job does. Its default params count, as for the return of a deleted job."""
    return without_script_name(definition.task), definition.params
