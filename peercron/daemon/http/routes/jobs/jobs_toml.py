"""Routes of job files (jobs.toml): plan what a file would change, apply it, and export all jobs as a file."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from dataclasses import replace
from typing import Any

from aiohttp import web

from peercron.core import rules
from peercron.core.access import rights_for_plan
from peercron.core.apply.job_moves import due_moves
from peercron.core.apply.jobs import checks_of_file, find, refusal_of_put
from peercron.core.cluster_state import ClusterState
from peercron.core.commands.jobs import ApplyJobs, PutJob
from peercron.core.commands.older_levels import definition_for_level, without_owners
from peercron.core.feature_level import objection, with_missing_members
from peercron.core.limits import NAME_LENGTH_MAX, PRUNED_OWNERS_MAX
from peercron.core.model.job_statuses import JobStatus
from peercron.core.model.jobs import Definition, Job
from peercron.core.model.one_off_jobs import is_one_off
from peercron.core.model.resources import Resource
from peercron.core.model.task_kinds import ApplicationTask
from peercron.core.model.tokens import Scope
from peercron.core.model.triggers import AtTrigger
from peercron.core.queries.jobs.application_jobs import is_application_job
from peercron.core.queries.jobs.deleted_jobs import returning_job
from peercron.core.queries.jobs.file_pauses import is_exported_as_paused_by_hand, pause_after_file
from peercron.core.queries.jobs.owners import own_moves, pruning
from peercron.core.queries.jobs.resources import all_resources
from peercron.core.queries.jobs.revisions import waiting_on_own_revision
from peercron.core.queries.jobs.statuses import is_done, pause_after, pause_of
from peercron.core.reasons import words
from peercron.core.schedule.slots import depends_on_uid
from peercron.daemon.http.definition_access import authorize_definition, authorize_file
from peercron.daemon.http.endpoints import serves, serves_response
from peercron.daemon.http.interfaces import CLOCK, node_of
from peercron.daemon.http.job_bodies import json_or_toml, notes_on_text, only_job, status_for_level
from peercron.daemon.http.job_file_resources import (
    PlannedResources,
    authorize_resources,
    needed_resources,
    resource_changes,
    used_resources,
    without_kept_resources,
)
from peercron.daemon.http.jobs_toml_commit import commit_job_file
from peercron.daemon.http.newer_keys import refuse_newer_keys
from peercron.daemon.http.older_imports import is_older_import
from peercron.daemon.http.request_parameters import (
    fresh_state,
    with_namespace,
)
from peercron.daemon.http.response import encoded_list, json_response
from peercron.daemon.http.rights import require, rights_of
from peercron.daemon.http.routes.jobs.jobs import chosen_jobs, find_job
from peercron.daemon.http.visible_node import check_readable, fresh_visible_state, readable_key, visible_node
from peercron.daemon.overview.draft_preview import DRAFT_RUNS_SHOWN, draft_details
from peercron.daemon.overview.inheritance_preview import Inheritance
from peercron.daemon.overview.job_preview import PREVIEWS_MAX, preview
from peercron.daemon.overview.job_users import notes_on_user
from peercron.daemon.overview.rename_preview import probable_renames, reverted_name
from peercron.daemon.overview.revert_preview import deletion, notes_on_file_job, owners_of_deleted_jobs
from peercron.errors import ConfigError, Problem, Refused
from peercron.formats.api import jobs_toml as api
from peercron.formats.api.jobs_toml import TOML
from peercron.formats.jobspec.commands import apply_command
from peercron.formats.jobspec.concurrency_notes import notes_on_concurrency
from peercron.formats.jobspec.jobs_toml import to_toml
from peercron.formats.jobspec.parse import JobsDocument, JobSpec, document_steps
from peercron.formats.jobspec.references import with_references_apart
from peercron.formats.jobspec.render import render_head, render_job
from peercron.formats.jobspec.resources import by_section, render_resource
from peercron.formats.jobspec.statuses import render_status
from peercron.node.cooperative_iteration import filter_cooperatively, iterate_cooperatively, list_cooperatively
from peercron.units import counted
from peercron.views.name_lists import first_names
from peercron.views.sight import sight_of
from peercron.views.visible_state import visible_state

#: Largest job file. The usual limit for bodies, `app.BODY_BYTES_MAX`, is lower.
FILE_BYTES_MAX = 32 * 1024 * 1024

_NOTE_ON_H = "# H in a schedule gets another value in another cluster. To keep the times, restore a snapshot there.\n"


@serves(api.PLAN)
async def plan(request: web.Request, query: api.PlanQuery) -> api.Plan:
    """Show what `apply` would do with the same body, without changing anything. Reports the same errors as `apply`.

    With ?draft=1, the file has one job, which is compared with the job that ?replaces= names.
    """
    if query.draft:
        return {"changes": [await _plan_draft(request, query)]}
    request = request.clone(client_max_size=FILE_BYTES_MAX)
    document, is_file = await _read_document(request, query.prune)
    state = await fresh_state(request)
    document, kept = without_kept_resources(request, state, document)
    document, command = await _for_cluster(request, state, document, query, is_file=is_file)
    rights = rights_for_plan(rights_of(request), (each.namespace for each in command.definitions))
    command = await authorize_file(request, state, rights, command)
    refuse_newer_keys(state, command)
    owned = await _owned_jobs(state, command)
    await asyncio.sleep(0)
    # `_read_document` has checked the definitions by the rules of this release. If the cluster runs at an older feature
    # level, other rules apply, so `checks_of_file` must check the definitions again.
    current = (state.jobs[job.uid] for job in owned if job.uid in state.jobs)
    checks = checks_of_file(state, command, current, checked=state.level in rules.STAGED_JOB_FILES)
    async for refused in iterate_cooperatively(checks):
        if refused is not None:
            raise Refused(refused.code.value, words(refused.detail))
    if detail := objection(state, command):
        raise Refused("unsupported", with_missing_members(state, words(detail)))
    await asyncio.sleep(0)
    answer: api.Plan = {"changes": await _changes(request, state, document, owned, command)}
    if document.resources or kept:
        answer["resource_changes"] = await resource_changes(request, state, document.resources, command) + kept
    return answer


async def _plan_draft(request: web.Request, query: api.PlanQuery) -> api.Change:
    """Return the change that saving a draft would make. If the edited job was deleted meanwhile, the draft is new."""
    spec, state = only_job(await json_or_toml(request)), await fresh_state(request)
    spec = _for_level(spec, state.level)
    rights = rights_for_plan(rights_of(request), [spec.definition.namespace])
    authorize_definition(request, state, rights, spec.definition)
    if query.replaces:
        require(request, Scope.READ, with_namespace(query.replaces).partition("/")[0])
    job = find(state, with_namespace(query.replaces)) if query.replaces else None
    command = PutJob(spec.definition)
    # A job that others follow cannot move, but the draft may still be saved as a copy.
    if refused := refusal_of_put(state, find(state, spec.key), command):
        raise Refused(refused.code.value, words(refused.detail))
    if detail := objection(state, command):
        raise Refused("unsupported", with_missing_members(state, words(detail)))
    now_ms, uid = request.app[CLOCK].wall_ms(), job.uid if job is not None else ""
    change = _difference(job, spec, now_ms) if job is not None else api.Change(job=spec.key, action="create")
    previewed: api.Preview = change
    previewed.update(
        preview(visible_node(request).state, spec.definition, now_ms, uid, new=job is None, runs=DRAFT_RUNS_SHOWN)
    )
    detailed: api.Draft = change
    detailed.update(await draft_details(state, spec, job, now_ms, query.timezone))
    _note_waiting_runs(state, job, spec, change)
    if note := notes_on_concurrency(visible_node(request).state, [spec]).get(spec.key):
        change["notes"] = [*change.get("notes", ()), note]
    if notes := (await notes_on_text(request)).get(0):
        change["notes"] = [*notes, *change.get("notes", ())]
    return change


@serves(api.APPLY)
async def apply(request: web.Request, query: api.PruneQuery) -> api.Applied:
    """Create or update the jobs of a file atomically. ?prune=1 also deletes the other jobs of the file's owner.

    The calendars, pools, channels and namespaces of the file change in the same step, and are never deleted. A new or
    changed channel or namespace needs the scope admin. Fails with `conflict` if the file changes what another owner
    has. With the scope in some namespaces, only jobs there are pruned.
    """
    request = request.clone(client_max_size=FILE_BYTES_MAX)
    document, is_file = await _read_document(request, query.prune)
    state = await fresh_state(request)
    document, kept = without_kept_resources(request, state, document)
    document, command = await _for_cluster(request, state, document, query, is_file=is_file)
    command = await authorize_file(request, state, rights_of(request), command)
    authorize_resources(request, command.resources)
    refuse_newer_keys(state, command)
    changes = await _changes(request, state, document, await _owned_jobs(state, command), command)
    of_resources = await resource_changes(request, state, document.resources, command) + kept
    planned_index = node_of(request).state.index
    done = await commit_job_file(request, command)
    if done.index <= planned_index:  # an earlier try has made the changes, so the plan above is not theirs
        return {"changed": int(done.value or 0), "changes": [], "repeated": True}
    answer: api.Applied = {"changed": int(done.value or 0), "changes": changes}
    return answer | {"resource_changes": of_resources} if of_resources else answer


@serves_response(api.EXPORT)
async def export(request: web.Request, query: api.ExportQuery) -> web.Response:
    """Export all jobs as one file. If this file is applied again, nothing changes.

    The file also has the calendars, pools and channels. ?namespace=, ?owner= and ?tag= select jobs, with those that
    they use, which then have `if_missing`. ?name= selects one job alone. ?format=toml returns TOML instead of JSON.
    """
    state, mark = await fresh_visible_state(request), dict[str, bool]()
    check_readable(request, query.namespace)
    if query.name is not None:
        jobs, resources = [find_job(state, readable_key(request, query.name))], list[Resource]()
    else:
        resources = list(filter(sight_of(state).owns, all_resources(state)))
        chosen = await chosen_jobs(state, query.namespace, query.owner, query.tag)
        jobs = [job async for job in iterate_cooperatively(chosen) if not is_one_off(job.definition)]
        if (query.namespace, query.owner, query.tag) != (None, None, None):
            resources, mark = await used_resources(resources, jobs), {"if_missing": True}
    head = render_head(await list_cooperatively(job.definition for job in jobs))
    is_subset = query.name is None and "owner" in head and (query.namespace, query.tag) != (None, None)
    if is_subset and len(await chosen_jobs(state, None, head["owner"], None)) > len(jobs):
        del head["owner"]  # with it, --prune would delete the owner's other jobs
    sections = {
        key: (render_resource(each, head.get("owner", "")) | mark for each in entries)
        for key, entries in by_section(resources).items()
    }
    tables = (_exported(state, job, head.get("owner", "")) for job in jobs)
    if query.format == "toml" or ("format" not in request.query and TOML in request.headers.get("Accept", "")):
        entries = ({key: [table]} for key, each in {**sections, "jobs": tables}.items() for table in each)
        texts = await list_cooperatively(map(to_toml, entries))
        has_h = any(await list_cooperatively(depends_on_uid(job.definition.trigger) for job in jobs))
        note = _NOTE_ON_H if has_h and query.name is None else ""
        return web.Response(text="".join([note, to_toml(head), *texts]), content_type=TOML, charset="utf-8")
    lists = {**sections, "jobs": map(with_references_apart, tables)}
    return json_response(head | {key: await encoded_list(each) for key, each in lists.items()})


def _exported(state: ClusterState, job: Job, owner: str) -> dict[str, Any]:
    is_by_hand = state.level in rules.FILE_OWNERS and is_exported_as_paused_by_hand(job)
    status = JobStatus(pause_of(job), is_done(state, job), is_by_hand)
    return render_job(job.definition, paused=job.paused, owner=owner) | render_status(status)


async def _read_document(request: web.Request, prune: bool) -> tuple[JobsDocument, bool]:
    """Return the job file in the body, and whether the rules for the owners and pauses of files hold for it."""
    body = await json_or_toml(request)
    more_owners = _read_owners(body.get("more_owners", [])) if isinstance(body, dict) else ()
    document = replace(await _read_cooperatively(body), more_owners=more_owners)
    if notes := await notes_on_text(request):
        noted = [
            replace(spec, notes=(*spec.notes, *notes[n])) if n in notes else spec
            for n, spec in enumerate(document.specs)
        ]
        document = replace(document, specs=tuple(noted))
    if prune and not document.owner:
        # Without an owner, pruning would delete jobs that other people created by hand.
        raise ConfigError(
            [Problem("owner", "required with prune, which deletes the jobs of this owner that are not in the file")]
        )
    if (level := node_of(request).state.level) not in rules.SCRIPT_NAMES:
        specs = await list_cooperatively(_for_level(spec, level) for spec in document.specs)
        document = replace(document, specs=tuple(specs))
    return document, not is_older_import(request, body, prune=prune)


def _read_owners(owners: object) -> tuple[str, ...]:
    if isinstance(owners, list) and len(owners) >= PRUNED_OWNERS_MAX:
        raise ConfigError([Problem("prune", f"the files of one change must have at most {PRUNED_OWNERS_MAX:,} owners")])
    if not isinstance(owners, list) or not all(isinstance(x, str) and 0 < len(x) <= NAME_LENGTH_MAX for x in owners):
        raise ConfigError([Problem("more_owners", f"must be a list of texts of 1 to {NAME_LENGTH_MAX} characters")])
    return tuple(owners)


async def _for_cluster(
    request: web.Request, state: ClusterState, document: JobsDocument, query: api.PruneQuery, *, is_file: bool
) -> tuple[JobsDocument, ApplyJobs]:
    """Return the document as far as it applies to the present jobs, and its command."""
    now_ms = request.app[CLOCK].wall_ms()
    specs = (status_for_level(state, _with_own_task(state, spec), spec.key, now_ms) for spec in document.specs)
    document = replace(document, specs=tuple(await list_cooperatively(specs)))
    document = await _with_reverted_moves(visible_node(request).state, document)
    needed = needed_resources(request, state, document.resources)
    command = apply_command(replace(document, resources=needed), query.prune, take_over=query.take_over)
    return document, command if is_file and state.level in rules.FILE_OWNERS else without_owners(command)


async def _with_reverted_moves(state: ClusterState, document: JobsDocument) -> JobsDocument:
    """Add the moves that undo the renames of a later commit, which the earlier commit cannot name."""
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


def _with_own_task(state: ClusterState, spec: JobSpec) -> JobSpec:
    """Keep the task of an application's job, so that an older export does not undo what it has declared."""
    job = find(state, spec.key) if isinstance(spec.definition.task, ApplicationTask) else None
    if job is None or not is_application_job(job):
        return spec
    if job.definition.description.strip() == spec.definition.description:  # a file cannot have the blanks around it
        spec = replace(spec, definition=replace(spec.definition, description=job.definition.description))
    if job.definition.task == spec.definition.task:
        return spec
    note = "application: the job keeps what its application has declared; delete it first to take that of the file"
    return replace(spec, definition=replace(spec.definition, task=job.definition.task), notes=(*spec.notes, note))


def _for_level(spec: JobSpec, level: int) -> JobSpec:
    return replace(spec, definition=definition_for_level(spec.definition, level))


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
    """Refuse to prune a team of which the file has no job. Two teams can choose one owner, and never see that."""
    if command.take_over or command.prune_namespaces is not None:
        return
    absent, moved = state.namespaces.keys() - {each.namespace for each in command.definitions}, dict(command.moves)
    hit = await filter_cooperatively(lambda job: job.definition.namespace in absent and job.key not in moved, owned)
    if hit:
        teams = first_names(sorted({job.definition.namespace for job in hit}))
        raise Refused(
            "conflict",
            f"--prune would delete {first_names([job.key for job in hit])}: the owner is the same, but the files have "
            f"no job in {teams}; give each team its own owner, or add --take-over to delete these jobs",
        )


def _pruned_owners(document: JobsDocument, prune: bool) -> set[str]:
    return {document.owner, *document.more_owners} if prune else set()


async def _notes_on_renames(
    state: ClusterState, document: JobsDocument, changes: list[api.Change], prune: bool
) -> dict[str, str]:
    """Return a note for each new job that is probably a renamed one. Raises ConfigError if the file predates a move."""
    created = {change["job"] for change in changes if change["action"] == "create"}
    new = {spec.key: spec.definition for spec in document.specs if spec.key in created}
    kept = {key for spec in document.specs for key in (spec.key, *spec.moved_from)}
    steps = probable_renames(state, new, kept, _pruned_owners(document, prune))
    renames = [each async for each in iterate_cooperatively(steps) if each is not None]
    if outdated := {each.key: each.text for each in renames if each.is_outdated}:
        keys = enumerate(spec.key for spec in document.specs)
        raise ConfigError([Problem(f"jobs[{n}].name", outdated[key]) for n, key in keys if key in outdated])
    return {each.key: each.text for each in renames}


async def _changes(
    request: web.Request, state: ClusterState, document: JobsDocument, owned: list[Job], command: ApplyJobs
) -> list[api.Change]:
    """Return how the file changes each job. The first PREVIEWS_MAX new or changed jobs also get a schedule preview."""
    specs, now_ms = {spec.key: spec for spec in document.specs}, request.app[CLOCK].wall_ms()
    planned = {key: spec.definition for key, spec in specs.items()}
    former_keys = {new: old for old, new in due_moves(state, own_moves(state, command, planned), specs).items()}
    changes = await list_cooperatively(_differences(state, specs, former_keys, owned, now_ms, is_file=command.is_file))
    renames = await _notes_on_renames(visible_node(request).state, document, changes, command.prune_owner is not None)
    changed = [change for change in changes if change["action"] in ("create", "update")]
    resources = PlannedResources(document.resources)
    async for change in iterate_cooperatively(changed[:PREVIEWS_MAX]):
        uid = state.job_uids.get(change.get("moved_from", change["job"]), "")
        if not uid and (deleted := returning_job(state, planned[change["job"]], now_ms)) is not None:
            uid = deleted.job.uid
        previewed: api.Preview = change
        new = not uid and _may_run_late(specs[change["job"]])
        seen = visible_state(resources.added_to(state), rights_of(request))
        previewed.update(preview(seen, planned[change["job"]], now_ms, uid, new=new, planned=planned))
    await _note_defaults(request, state, document, changes, {change["job"] for change in changed[:PREVIEWS_MAX]})
    node = node_of(request).status()
    async for change in iterate_cooperatively(changed):
        if notes := list(notes_on_user(planned[change["job"]], node)):
            change["notes"] = [*change.get("notes", ()), *notes]
        _note_waiting_runs(state, find(state, change["job"]), specs[change["job"]], change)
    former_owners = owners_of_deleted_jobs(state, now_ms)
    async for change in iterate_cooperatively(changes):
        if (spec := specs.get(change["job"])) is not None and spec.notes:
            change["notes"] = [*change.get("notes", ()), *spec.notes]
        if (
            spec is not None
            and command.is_file
            and (notes := list(notes_on_file_job(state, spec, change, former_owners, now_ms)))
        ):
            change["notes"] = [*notes, *change.get("notes", ())]
        if change["job"] in renames:
            change["notes"] = [*change.get("notes", ()), renames[change["job"]]]
    return changes


async def _note_defaults(
    request: web.Request, state: ClusterState, document: JobsDocument, changes: list[api.Change], previewed: set[str]
) -> None:
    """Add the notes on inherited params and on the default concurrency. Unchanged jobs get them too."""
    planned, rights = {spec.key: spec.definition for spec in document.specs}, rights_of(request)
    seen = visible_state(PlannedResources(document.resources).added_to(state), rights)
    on_concurrency = notes_on_concurrency(seen, document.specs)
    inheritance = Inheritance(visible_state(state, rights), planned)
    async for change in iterate_cooperatively(changes):
        key = change["job"]
        notes = list(inheritance.notes(planned[key])) if key in planned and key not in previewed else []
        if notes := notes + ([on_concurrency[key]] if key in on_concurrency else []):
            change["notes"] = [*change.get("notes", ()), *notes]


def _may_run_late(spec: JobSpec) -> bool:
    """Return False if the status of a new job says that its only slot is done, or lies in a pause."""
    status, trigger = spec.status or JobStatus(), spec.definition.trigger
    is_paused = status.pause is not None and isinstance(trigger, AtTrigger) and trigger.at_ms <= status.pause.end_ms
    return not (status.is_done or is_paused)


def _note_waiting_runs(state: ClusterState, job: Job | None, spec: JobSpec, change: api.Change) -> None:
    """Add to the change how many waiting runs it does not reach, because they have begun with another task."""
    if job is None or not (count := waiting_on_own_revision(state, job, spec.definition)):
        return
    keep = "keeps the task and the hosts with which it" if count == 1 else "keep the task and the hosts with which they"
    note = f"{counted(count, 'waiting run')} {keep} began; `peercron run cancel` ends a run"
    change["waiting_runs"], change["notes"] = count, [*change.get("notes", ()), note]


def _differences(
    state: ClusterState,
    specs: dict[str, JobSpec],
    former_keys: dict[str, str],
    owned: list[Job],
    now_ms: int,
    *,
    is_file: bool,
) -> Iterator[api.Change]:
    """Yield the change of each job in `specs`, and delete the other jobs in `owned`. `former_keys` is by new key."""
    for key, spec in specs.items():
        job = find(state, former_keys.get(key, key))
        if job is None:
            returns = returning_job(state, spec.definition, now_ms) is not None
            yield {"job": key, "action": "create", "returns": True} if returns else {"job": key, "action": "create"}
            continue
        change = _difference(job, spec, now_ms, is_file=is_file)
        if job.key != key:
            change["moved_from"] = job.key
        yield change
    moved = set(former_keys.values())
    for job in owned:
        if job.key not in specs and job.key not in moved:
            yield deletion(state, job)


def _difference(job: Job, spec: JobSpec, now_ms: int, *, is_file: bool = False) -> api.Change:
    """Return how `spec` changes an existing job: the action, and the old and new value of each changed key.

    A value is None if the key is missing.
    """
    given = spec.status.pause if spec.status is not None else None
    pause = pause_after(job, given, now_ms) if given is not None else None
    paused = job.paused if spec.paused is None or (given is not None and pause is None) else spec.paused
    if is_file:
        pause = pause_after_file(job, spec.paused, spec.status, now_ms)
        paused = pause is not None
    before, after = render_job(job.definition, paused=job.paused), render_job(spec.definition, paused=paused)
    if pause is not None:
        was_by_hand = is_file and is_exported_as_paused_by_hand(job)
        is_by_hand = was_by_hand or (is_file and spec.status is not None and spec.status.is_paused_by_hand)
        before |= render_status(JobStatus(pause_of(job), is_paused_by_hand=was_by_hand))
        after |= render_status(JobStatus(pause, is_paused_by_hand=is_by_hand))
    keys = sorted(key for key in before | after if before.get(key) != after.get(key))
    fields = {key: (before.get(key), after.get(key)) for key in keys}
    return (
        {"job": spec.key, "action": "update", "fields": fields} if fields else {"job": spec.key, "action": "unchanged"}
    )
