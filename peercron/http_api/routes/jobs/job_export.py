"""The route that exports jobs, and what they use, as a job file."""

from __future__ import annotations

from typing import Any

from aiohttp import web

from peercron.access.sight import sight_of
from peercron.core.cluster_state import ClusterState
from peercron.core.model.job_statuses import JobStatus
from peercron.core.model.jobs import Job
from peercron.core.model.one_off_jobs import is_one_off
from peercron.core.model.resources import Resource
from peercron.core.queries.jobs.resources import all_resources
from peercron.core.queries.jobs.statuses import is_done, is_exported_as_paused_by_hand, pause_of
from peercron.core.schedule.slots import depends_on_uid
from peercron.formats.api import jobs_toml as api
from peercron.formats.api.jobs_toml import TOML
from peercron.formats.jobspec.hidden_values import with_hidden_passwords
from peercron.formats.jobspec.jobs_toml import to_toml
from peercron.formats.jobspec.references import with_references_apart
from peercron.formats.jobspec.render import render_head, render_job
from peercron.formats.jobspec.resources import by_section, render_resource
from peercron.formats.jobspec.statuses import render_status
from peercron.http_api.auth.rights import rights_of
from peercron.http_api.auth.visible_node import check_readable, fresh_visible_state, readable_key
from peercron.http_api.endpoints import serves_response
from peercron.http_api.responses.response import encoded_list, json_response
from peercron.http_api.routes.jobs.jobs import chosen_jobs, find_job, shown_job
from peercron.previews.job_files.job_file_resources import (
    used_resources,
)
from peercron.system.cooperative_iteration import iterate_cooperatively, list_cooperatively

_NOTE_ON_H = "# H in a schedule gets another value in another cluster. To keep the times, restore a snapshot there.\n"


@serves_response(api.EXPORT)
async def export(request: web.Request, query: api.ExportQuery) -> web.Response:
    """Export all jobs as one file. If this file is applied again, nothing changes.

    The file also has the calendars, pools and channels. ?namespace=, ?owner= and ?tag= select jobs, with those that
    they use. These have `if_missing`, unless they belong to the ?owner=. That filter alone also selects the owner's
    unused ones. ?name= selects one job alone. ?format=toml returns TOML instead of JSON.

    Without the scope `jobs`, the file has `<hidden>` for values that may be secret, and `apply` refuses these.
    """
    state = await fresh_visible_state(request)
    check_readable(request, query.namespace)
    if query.name is not None:
        jobs, resources = [find_job(state, readable_key(request, query.name))], list[Resource]()
    else:
        resources = list(filter(sight_of(state).owns, all_resources(state)))
        chosen = await chosen_jobs(state, query.namespace, query.owner, query.tag)
        jobs = [job async for job in iterate_cooperatively(chosen) if not is_one_off(job.definition)]
        if _is_filtered(query):
            resources = await _chosen_resources(resources, jobs, query)
    head = render_head(await list_cooperatively(job.definition for job in jobs))
    is_subset = "owner" in head and (query.name, query.namespace, query.tag) != (None, None, None)
    if is_subset and len(await chosen_jobs(state, None, head["owner"], None)) > len(jobs):
        del head["owner"]  # with it, the file would claim to have all jobs of the owner
    sections = {
        key: (_exported_resource(request, each, query, head.get("owner", "")) for each in entries)
        for key, entries in by_section(resources).items()
    }
    tables = (shown_job(request, job, _exported(state, job, head.get("owner", ""))) for job in jobs)
    if query.format == "toml" or ("format" not in request.query and TOML in request.headers.get("Accept", "")):
        entries = ({key: [table]} for key, each in {**sections, "jobs": tables}.items() for table in each)
        texts = await list_cooperatively(map(to_toml, entries))
        has_h = any(await list_cooperatively(depends_on_uid(job.definition.trigger) for job in jobs))
        note = _NOTE_ON_H if has_h and query.name is None else ""
        return web.Response(text="".join([note, to_toml(head), *texts]), content_type=TOML, charset="utf-8")
    lists = {**sections, "jobs": map(with_references_apart, tables)}
    return json_response(head | {key: await encoded_list(each) for key, each in lists.items()})


def _is_filtered(query: api.ExportQuery) -> bool:
    return (query.namespace, query.owner, query.tag) != (None, None, None)


async def _chosen_resources(resources: list[Resource], jobs: list[Job], query: api.ExportQuery) -> list[Resource]:
    """Return the resources that the jobs use. An export of all jobs of an owner also gets that owner's resources.

    Such an export replaces the owner's job file, so it must have the unused resources too.
    """
    is_whole_owner = bool(query.owner) and (query.namespace, query.tag) == (None, None)
    own = [each for each in resources if is_whole_owner and each.owner == query.owner]
    chosen = {(type(each), each.name): each for each in (*await used_resources(resources, jobs), *own)}
    return [chosen[key] for each in resources if (key := (type(each), each.name)) in chosen]


def _exported_resource(request: web.Request, resource: Resource, query: api.ExportQuery, owner: str) -> dict[str, Any]:
    """Return the TOML table of a resource. In a filtered export, the table gets `if_missing`.

    The resources of the exported owner do not, because the owner's edits to the export must take effect.
    """
    is_own = bool(query.owner) and resource.owner == query.owner
    table = render_resource(resource, owner) | ({"if_missing": True} if _is_filtered(query) and not is_own else {})
    return with_hidden_passwords(table) if rights_of(request).hides_values() else table


def _exported(state: ClusterState, job: Job, owner: str) -> dict[str, Any]:
    is_by_hand = is_exported_as_paused_by_hand(job)
    status = JobStatus(pause_of(job), is_done(state, job), is_by_hand)
    return render_job(job.definition, paused=job.paused, owner=owner) | render_status(status)
