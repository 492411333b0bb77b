"""Routes of job files (jobs.toml): plan what a file would change, apply it, and export all jobs as a file."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from dataclasses import replace

from aiohttp import web

from peercron.core.apply.jobs import checks_of_file, find, refusal_of_put
from peercron.core.cluster_state import ClusterState
from peercron.core.commands.jobs import PutJob, StageJobs
from peercron.core.commands.older_levels import ZONES_LEVEL, definition_for_level
from peercron.core.feature_level import SINCE, objection
from peercron.core.model.jobs import Job
from peercron.core.queries.revisions import waiting_on_own_revision
from peercron.core.reasons import words
from peercron.daemon.http.endpoints import serves, serves_response
from peercron.daemon.http.interfaces import CLOCK, node_of
from peercron.daemon.http.job_bodies import json_or_toml, only_job
from peercron.daemon.http.jobs_toml_commit import commit_job_file
from peercron.daemon.http.request_parameters import (
    fresh_state,
    with_namespace,
)
from peercron.daemon.http.response import encoded_list, json_response
from peercron.daemon.http.routes.jobs.jobs import chosen_jobs, find_job
from peercron.daemon.overview.draft_preview import DRAFT_RUNS_SHOWN, draft_details
from peercron.daemon.overview.job_preview import PREVIEWS_MAX, preview
from peercron.errors import ConfigError, Problem, Refused
from peercron.formats.api import jobs_toml as api
from peercron.formats.api.jobs_toml import TOML
from peercron.formats.jobspec.commands import apply_command
from peercron.formats.jobspec.jobs_toml import to_toml
from peercron.formats.jobspec.parse import JobsDocument, JobSpec, document_steps
from peercron.formats.jobspec.references import with_references_apart
from peercron.formats.jobspec.render import render_head, render_job
from peercron.node.cooperative_iteration import iterate_cooperatively, list_cooperatively
from peercron.units import counted

#: Largest job file. The usual limit for bodies, `app.BODY_BYTES_MAX`, is lower.
FILE_BYTES_MAX = 32 * 1024 * 1024


@serves(api.PLAN)
async def plan(request: web.Request, query: api.PlanQuery) -> api.Plan:
    """Show what `apply` would do with the same body, without changing anything. Reports the same errors as `apply`.

    With ?draft=1, the file has one job, which is compared with the job that ?replaces= names.
    """
    if query.draft:
        return {"changes": [await _plan_draft(request, query)]}
    request = request.clone(client_max_size=FILE_BYTES_MAX)
    document, prune = await _read_document(request, query.prune), query.prune
    state, command = await fresh_state(request), apply_command(document, prune)
    owned = await _owned_jobs(state, document, prune)
    await asyncio.sleep(0)
    # `_read_document` has checked the definitions by the rules of this release. If the cluster runs at an older feature
    # level, other rules apply, so `checks_of_file` must check the definitions again.
    current = (state.jobs[job.uid] for job in owned if job.uid in state.jobs)
    checks = checks_of_file(state, command, current, checked=state.level >= SINCE[StageJobs])
    async for refused in iterate_cooperatively(checks):
        if refused is not None:
            raise Refused(refused.code.value, words(refused.detail))
    if detail := objection(state, command):
        raise Refused("unsupported", words(detail))
    await asyncio.sleep(0)
    return {"changes": await _changes(request, state, document, owned)}


async def _plan_draft(request: web.Request, query: api.PlanQuery) -> api.Change:
    """Return the change that saving a draft would make. If the edited job was deleted meanwhile, the draft is new."""
    spec, state = only_job(await json_or_toml(request)), await fresh_state(request)
    spec = _for_level(spec, state.level)
    job = find(state, with_namespace(query.replaces)) if query.replaces else None
    command = PutJob(spec.definition)
    # A job that others follow cannot move, but the draft may still be saved as a copy.
    if refused := refusal_of_put(state, find(state, spec.key), command):
        raise Refused(refused.code.value, words(refused.detail))
    if detail := objection(state, command):
        raise Refused("unsupported", words(detail))
    change = _difference(job, spec) if job is not None else api.Change(job=spec.key, action="create")
    now_ms, uid = request.app[CLOCK].wall_ms(), job.uid if job is not None else ""
    previewed: api.Preview = change
    previewed.update(preview(state, spec.definition, now_ms, uid, new=job is None, runs=DRAFT_RUNS_SHOWN))
    detailed: api.Draft = change
    detailed.update(await draft_details(state, spec, job, now_ms, query.timezone))
    _note_waiting_runs(state, job, spec, change)
    return change


@serves(api.APPLY)
async def apply(request: web.Request, query: api.PruneQuery) -> api.Applied:
    """Create or update the jobs of a file atomically. ?prune=1 also deletes the other jobs of the file's owner."""
    request = request.clone(client_max_size=FILE_BYTES_MAX)
    document, prune = await _read_document(request, query.prune), query.prune
    state = await fresh_state(request)
    changes = await _changes(request, state, document, await _owned_jobs(state, document, prune))
    done = await commit_job_file(request, apply_command(document, prune))
    return {"changed": int(done.value or 0), "changes": changes}


@serves_response(api.EXPORT)
async def export(request: web.Request, query: api.ExportQuery) -> web.Response:
    """Export all jobs as one file. If this file is applied again, nothing changes.

    ?name= selects one job. ?namespace=, ?owner= and ?tag= select among the jobs. ?format=toml returns TOML instead of
    JSON.
    """
    state = await fresh_state(request)
    if query.name is not None:
        jobs = [find_job(state, with_namespace(query.name))]
    else:
        jobs = await chosen_jobs(state, query.namespace, query.owner, query.tag)
    head = render_head(await list_cooperatively(job.definition for job in jobs))
    tables = (render_job(job.definition, paused=job.paused, owner=head.get("owner", "")) for job in jobs)
    if query.format == "toml" or ("format" not in request.query and TOML in request.headers.get("Accept", "")):
        texts = await list_cooperatively(to_toml({"jobs": [table]}) for table in tables)
        return web.Response(text="".join([to_toml(head), *texts]), content_type=TOML, charset="utf-8")
    return json_response(head | {"jobs": await encoded_list(map(with_references_apart, tables))})


async def _read_document(request: web.Request, prune: bool) -> JobsDocument:
    """Return the job file in the body."""
    document = await _read_cooperatively(await json_or_toml(request))
    if prune and not document.owner:
        # Without an owner, pruning would delete jobs that other people created by hand.
        raise ConfigError(
            [Problem("owner", "required with prune, which deletes the jobs of this owner that are not in the file")]
        )
    if (level := node_of(request).state.level) < ZONES_LEVEL:
        specs = await list_cooperatively(_for_level(spec, level) for spec in document.specs)
        return replace(document, specs=tuple(specs))
    return document


def _for_level(spec: JobSpec, level: int) -> JobSpec:
    return replace(spec, definition=definition_for_level(spec.definition, level))


async def _read_cooperatively(body: object) -> JobsDocument:
    """Read a job file, which may have thousands of jobs, and let other tasks run in between."""
    found = list[JobsDocument]()

    def steps() -> Iterator[None]:
        found.append((yield from document_steps(body)))

    async for _ in iterate_cooperatively(steps()):
        pass
    return found[0]


async def _owned_jobs(state: ClusterState, document: JobsDocument, prune: bool) -> list[Job]:
    """Return the jobs that are deleted unless the file has them."""
    return await chosen_jobs(state, None, document.owner, None) if prune else []


async def _changes(
    request: web.Request, state: ClusterState, document: JobsDocument, owned: list[Job]
) -> list[api.Change]:
    """Return how the file changes each job. The first PREVIEWS_MAX new or changed jobs also get a schedule preview."""
    specs, now_ms = {spec.key: spec for spec in document.specs}, request.app[CLOCK].wall_ms()
    changes = await list_cooperatively(_differences(state, specs, owned))
    changed = [change for change in changes if change["action"] in ("create", "update")]
    planned = {key: spec.definition for key, spec in specs.items()}
    async for change in iterate_cooperatively(changed[:PREVIEWS_MAX]):
        uid = state.job_uids.get(change["job"], "")
        previewed: api.Preview = change
        previewed.update(preview(state, planned[change["job"]], now_ms, uid, new=not uid, planned=planned))
    async for change in iterate_cooperatively(changed):
        _note_waiting_runs(state, find(state, change["job"]), specs[change["job"]], change)
    return changes


def _note_waiting_runs(state: ClusterState, job: Job | None, spec: JobSpec, change: api.Change) -> None:
    """Add to the change how many waiting runs it does not reach, because they have begun with another task."""
    if job is None or not (count := waiting_on_own_revision(state, job, spec.definition)):
        return
    keep = "keeps the task and the hosts with which it" if count == 1 else "keep the task and the hosts with which they"
    note = f"{counted(count, 'waiting run')} {keep} began; `peercron run cancel` ends a run"
    change["waiting_runs"], change["notes"] = count, [*change.get("notes", ()), note]


def _differences(state: ClusterState, specs: dict[str, JobSpec], owned: list[Job]) -> Iterator[api.Change]:
    """Yield the change of each job in `specs`, and delete the other jobs in `owned`."""
    for key, spec in specs.items():
        uid = state.job_uids.get(key)
        yield _difference(state.jobs[uid], spec) if uid is not None else {"job": key, "action": "create"}
    for job in owned:
        if job.key not in specs:
            yield {"job": job.key, "action": "delete"}


def _difference(job: Job, spec: JobSpec) -> api.Change:
    """Return how `spec` changes an existing job: the action, and the old and new value of each changed key.

    A value is None if the key is missing.
    """
    paused = job.paused if spec.paused is None else spec.paused
    before, after = render_job(job.definition, paused=job.paused), render_job(spec.definition, paused=paused)
    keys = sorted(key for key in before | after if before.get(key) != after.get(key))
    fields = {key: (before.get(key), after.get(key)) for key in keys}
    return (
        {"job": spec.key, "action": "update", "fields": fields} if fields else {"job": spec.key, "action": "unchanged"}
    )
