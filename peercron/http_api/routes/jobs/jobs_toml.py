"""Routes of job files (jobs.toml): plan what a file would change, and apply it."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator, Sequence
from dataclasses import replace
from functools import partial

from aiohttp import web

from peercron.access.rights import need_of_resource, rights_for_plan
from peercron.access.sight import sight_of
from peercron.core.apply.jobs.jobs import checks_of_file, find, refusal_of_put
from peercron.core.cluster_state import ClusterState
from peercron.core.commands.jobs import ApplyJobs, PutJob
from peercron.core.feature_level import objection
from peercron.core.limits import NAME_LENGTH_MAX, PRUNED_OWNERS_MAX
from peercron.core.model.jobs import Definition, Job
from peercron.core.model.resources import NOUNS, Resource
from peercron.core.model.task_kinds import ApplicationTask
from peercron.core.model.tokens import Scope
from peercron.core.queries.jobs.application_jobs import is_application_job
from peercron.core.queries.jobs.owners import absent_teams, pruning
from peercron.core.reasons import words
from peercron.errors import ConfigError, Problem, Refused
from peercron.formats.api import jobs_toml as api
from peercron.formats.jobspec.commands import apply_command
from peercron.formats.jobspec.parse import JobsDocument, JobSpec, document_steps
from peercron.http_api.auth.definition_access import authorize_definition, authorize_file
from peercron.http_api.auth.rights import lacks, require, rights_of
from peercron.http_api.auth.visible_node import visible_node
from peercron.http_api.endpoints import serves
from peercron.http_api.interfaces import CLOCK, node_of
from peercron.http_api.parsing.job_bodies import json_or_toml, only_job
from peercron.http_api.parsing.newer_keys import notes_on_level, refuse_newer_keys, spec_for_level
from peercron.http_api.parsing.request_parameters import (
    fresh_state,
    own_key,
)
from peercron.http_api.parsing.short_names import own_document, own_spec
from peercron.http_api.routes.jobs.jobs import as_new_job, refuse_unworkable_job
from peercron.http_api.writes.commit import was_committed_before
from peercron.http_api.writes.jobs_toml_commit import commit_job_file
from peercron.previews.authors import Author
from peercron.previews.draft_preview import DRAFT_RUNS_SHOWN, draft_details
from peercron.previews.job_files.absent_jobs import refuse_absent_jobs
from peercron.previews.job_files.job_file_changes import (
    difference,
    job_changes,
    note_waiting_runs,
    refuse_unworkable_jobs,
)
from peercron.previews.job_files.job_file_owners import fitted_to_owners
from peercron.previews.job_files.job_file_resources import (
    needed_resources,
    resource_changes,
    without_kept_resources,
)
from peercron.previews.job_files.revert_preview import reverted_name
from peercron.previews.job_preview import preview
from peercron.system.cooperative_iteration import filter_cooperatively, iterate_cooperatively, list_cooperatively
from peercron.views.missing_members import with_missing_members
from peercron.views.name_lists import first_names

#: Largest job file. The usual limit for bodies, `app.BODY_BYTES_MAX`, is lower.
FILE_BYTES_MAX = 32 * 1024 * 1024


@serves(api.PLAN)
async def plan(request: web.Request, query: api.PlanQuery) -> api.Plan:
    """Show what `apply` would do with the same body, without changing anything. Reports the same errors as `apply`.

    A caller without the scope `jobs` learns which hidden values differ, but not the values.

    With ?draft=1, the file has one job, which is compared with the job that ?replaces= names.
    """
    if query.draft:
        return {"changes": [await _plan_draft(request, query)]}
    request = request.clone(client_max_size=FILE_BYTES_MAX)
    document = await _read_document(request, query)
    state = await fresh_state(request)
    document, kept = without_kept_resources(_author(request), state, document)
    document, command, of_tasks = await _for_cluster(request, state, document, query)
    rights = rights_for_plan(rights_of(request), (each.namespace for each in command.definitions))
    command = await authorize_file(request, state, rights, command)
    refuse_newer_keys(state, command)
    owned = await _owned_jobs(state, command)
    document, command, of_owners = await fitted_to_owners(_author(request), document, command)
    await _refuse_by_state(request, state, document, command, keep=query.keep)
    await asyncio.sleep(0)
    current = (state.jobs[job.uid] for job in owned if job.uid in state.jobs)
    checks = checks_of_file(state, command, current, checked=True)
    async for refused in iterate_cooperatively(checks):
        if refused is not None:
            raise Refused(refused.code.value, words(refused.detail), reason=refused.detail)
    if detail := objection(state, command):
        raise Refused("unsupported", with_missing_members(state, words(detail)))
    await asyncio.sleep(0)
    answer: api.Plan = {
        "changes": await job_changes(_author(request), state, document, owned, command, of_tasks | of_owners)
    }
    if document.resources or kept:
        answer["resource_changes"] = await resource_changes(_author(request), state, document.resources, command) + kept
    return answer


async def _plan_draft(request: web.Request, query: api.PlanQuery) -> api.Change:
    """Return the change that saving a draft would make. If the edited job was deleted meanwhile, the draft is new."""
    spec, state = only_job(own_document(request, await json_or_toml(request))), await fresh_state(request)
    spec = spec_for_level(state, own_spec(request, state, spec, own_key(request, query.replaces or "")))
    rights = rights_for_plan(rights_of(request), [spec.definition.namespace])
    authorize_definition(request, state, rights, spec.definition)
    if query.replaces:
        require(request, Scope.READ, own_key(request, query.replaces).partition("/")[0])
    job = find(state, own_key(request, query.replaces)) if query.replaces else None
    command = PutJob(spec.definition)
    # A job that others follow cannot move, but the draft may still be saved as a copy.
    if refused := refusal_of_put(state, find(state, spec.key), command):
        raise Refused(refused.code.value, words(refused.detail), reason=refused.detail)
    if detail := objection(state, command):
        raise Refused("unsupported", with_missing_members(state, words(detail)))
    await refuse_unworkable_job(request, spec, job.key if job is not None else spec.key, path="jobs[0].")
    now_ms, uid = request.app[CLOCK].wall_ms(), job.uid if job is not None else ""
    change = (
        difference(_author(request), job, spec, now_ms)
        if job is not None
        else api.Change(job=spec.key, action="create")
    )
    previewed: api.Preview = change
    previewed.update(preview(visible_node(request).state, spec.definition, now_ms, uid, runs=DRAFT_RUNS_SHOWN))
    detailed: api.Draft = change
    hides = job is not None and rights_of(request).hides_values(job.definition.namespace)
    detailed.update(await draft_details(state, spec, job, now_ms, query.timezone, hides_values=hides))
    note_waiting_runs(state, job, spec, change)
    on_return = as_new_job(state, spec, now_ms)[1] if job is None and spec.key not in state.job_uids else []
    if on_return:
        change["notes"] = [*on_return, *change.get("notes", ())]
    return change


@serves(api.APPLY)
async def apply(request: web.Request, query: api.PruneQuery) -> api.Applied:
    """Create or update the jobs of a file atomically. ?prune=1 also deletes the other jobs of the file's owner.

    The calendars, pools, channels and namespaces of the file change in the same step, and are never deleted. A new or
    changed channel or namespace needs the scope admin. Fails with `conflict` if the file changes what another owner
    has. With the scope in some namespaces, only jobs there are pruned.

    Without ?prune=1 or ?keep=1, the file must have all jobs of its owner, and no new job may have the task of a job
    that the file lacks.
    """
    request = request.clone(client_max_size=FILE_BYTES_MAX)
    document = await _read_document(request, query)
    state = await fresh_state(request)
    document, kept = without_kept_resources(_author(request), state, document)
    document, command, of_tasks = await _for_cluster(request, state, document, query)
    command = await authorize_file(request, state, rights_of(request), command)
    _authorize_resources(request, command.resources)
    refuse_newer_keys(state, command)
    owned = await _owned_jobs(state, command)
    document, command, of_owners = await fitted_to_owners(_author(request), document, command)
    if not await was_committed_before(request):  # an earlier try has passed these checks
        await _refuse_by_state(request, state, document, command, keep=query.keep)
    changes = await job_changes(_author(request), state, document, owned, command, of_tasks | of_owners)
    of_resources = await resource_changes(_author(request), state, document.resources, command) + kept
    planned_index = node_of(request).state.index
    done = await commit_job_file(request, command)
    answer: api.Applied = {"changed": int(done.value or 0), "changes": changes}
    # An earlier try of this request has made the changes. The plan above was made after them, so it cannot list them.
    if done.index <= planned_index:
        return answer | {"changes": [], "repeated": True}
    return answer | {"resource_changes": of_resources} if of_resources else answer


async def _refuse_by_state(
    request: web.Request, state: ClusterState, document: JobsDocument, command: ApplyJobs, *, keep: bool
) -> None:
    """Raise ConfigError for a file that the state machine would accept, but that would not work as written."""
    author = _author(request)
    await refuse_absent_jobs(author.visible_state, document, command, author.clock.wall_ms(), keep=keep)
    await refuse_unworkable_jobs(author, state, document)


async def _read_document(request: web.Request, query: api.PruneQuery) -> JobsDocument:
    """Return the job file in the body."""
    if query.prune and query.keep:
        raise ConfigError([Problem("keep", "cannot be combined with prune, which deletes the jobs that it would keep")])
    body = await json_or_toml(request)
    more_owners = _read_owners(body.get("more_owners", [])) if isinstance(body, dict) else ()
    document = replace(await _read_cooperatively(own_document(request, body)), more_owners=more_owners)
    if query.prune and not document.owner:
        # Without an owner, pruning would delete jobs that other people created by hand.
        rule = "required with prune, which deletes the jobs of this owner that are not in the file"
        raise ConfigError([Problem("owner", f'{rule}; begin the file with a line like owner = "ops/jobs.git"')])
    return document


def _read_owners(owners: object) -> tuple[str, ...]:
    if isinstance(owners, list) and len(owners) >= PRUNED_OWNERS_MAX:
        raise ConfigError([Problem("prune", f"the files of one change must have at most {PRUNED_OWNERS_MAX:,} owners")])
    if not isinstance(owners, list) or not all(isinstance(x, str) and 0 < len(x) <= NAME_LENGTH_MAX for x in owners):
        raise ConfigError([Problem("more_owners", f"must be a list of texts of 1 to {NAME_LENGTH_MAX} characters")])
    return tuple(owners)


async def _for_cluster(
    request: web.Request, state: ClusterState, document: JobsDocument, query: api.PruneQuery
) -> tuple[JobsDocument, ApplyJobs, dict[str, str]]:
    """Return the document as far as it applies to the present jobs, its command, and notes on that by job key."""
    notes = dict[str, str]()
    specs = (own_spec(request, state, spec) for spec in document.specs)
    specs = (_for_level(state, _with_own_task(state, spec, notes), notes) for spec in specs)
    document = replace(document, specs=tuple(await list_cooperatively(specs)))
    document = await _with_reverted_moves(visible_node(request).state, document)
    needed = needed_resources(_author(request), state, document.resources)
    return document, apply_command(replace(document, resources=needed), query.prune, take_over=query.take_over), notes


async def _with_reverted_moves(state: ClusterState, document: JobsDocument) -> JobsDocument:
    """Add `moved_from` to each job that the file has under its name from before a rename.

    This happens when the commit with the rename is reverted: the older file cannot know the newer name.
    """
    new, kept, moves = dict[str, Definition](), set[str](), dict[str, str]()
    async for spec in iterate_cooperatively(document.specs):
        kept.update(keys := (spec.key, *spec.moved_from))
        if not any(key in state.job_uids for key in keys):
            new[spec.key] = spec.definition
    async for uid in iterate_cooperatively(
        list(state.revisions if sight_of(state).is_whole else state.jobs) if new else []
    ):
        job = state.jobs.get(uid)
        if job is not None and job.key not in kept and (key := reverted_name(state, job, new)):
            moves[key] = job.key
    specs = (replace(spec, moved_from=(moves[spec.key],)) if spec.key in moves else spec for spec in document.specs)
    return replace(document, specs=tuple(await list_cooperatively(specs))) if moves else document


def _for_level(state: ClusterState, spec: JobSpec, notes: dict[str, str]) -> JobSpec:
    """Return the job as the cluster stores it. A file that 0.7.0 accepts must not fail during the upgrade."""
    notes.update((spec.key, note) for note in notes_on_level(state, spec))
    return spec_for_level(state, spec)


def _with_own_task(state: ClusterState, spec: JobSpec, notes: dict[str, str]) -> JobSpec:
    """Keep the task of an application's job, so that an older export does not undo what it has declared."""
    job = find(state, spec.key) if isinstance(spec.definition.task, ApplicationTask) else None
    if job is None or not is_application_job(job):
        return spec
    if job.definition.description.strip() == spec.definition.description:  # a file cannot have the blanks around it
        spec = replace(spec, definition=replace(spec.definition, description=job.definition.description))
    if job.definition.task != spec.definition.task:
        notes[spec.key] = "application: the job keeps what its application has declared; delete it first to change that"
    return replace(spec, definition=replace(spec.definition, task=job.definition.task))


async def _read_cooperatively(body: object) -> JobsDocument:
    """Read a job file, which may have thousands of jobs, and let other tasks run in between."""
    found = list[JobsDocument]()

    def steps() -> Iterator[None]:
        found.append((yield from document_steps(body, more_keys=("more_owners",))))

    async for _ in iterate_cooperatively(steps()):
        pass
    return found[0]


async def _owned_jobs(state: ClusterState, command: ApplyJobs) -> list[Job]:
    """Return the jobs that are deleted unless the file has them. Raises Refused."""
    if command.prune_owner is None:
        return []
    owned = await filter_cooperatively(pruning(command), state.jobs.values())
    await _refuse_absent_teams(state, command, owned)
    return owned


async def _refuse_absent_teams(state: ClusterState, command: ApplyJobs, owned: list[Job]) -> None:
    """Refuse to prune a team of which the file has no job."""
    if command.take_over:
        return
    absent, moved = absent_teams(state, command), dict(command.moves)
    hit = await filter_cooperatively(lambda job: job.definition.namespace in absent and job.key not in moved, owned)
    if hit:
        teams = first_names(sorted({job.definition.namespace for job in hit}))
        raise Refused(
            "conflict",
            f"--prune would delete {first_names([job.key for job in hit])}: the owner is the same, but the files have "
            f"no job in {teams}; give each team its own owner, or add --take-over to delete these jobs",
        )


def _author(request: web.Request) -> Author:
    return Author(node_of(request), request.app[CLOCK], rights_of(request), partial(lacks, request))


def _authorize_resources(request: web.Request, resources: Sequence[Resource]) -> None:
    """Raise Refused unless the sender may set all these resources on their own routes."""
    for each in resources:
        try:
            require(request, *need_of_resource(each))
        except Refused as refused:
            raise Refused(refused.code, f"{NOUNS[type(each)]} {each.name} would change: {refused.message}") from None
