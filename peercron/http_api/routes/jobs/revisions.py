"""Routes of revisions: list, read and compare the definitions that a job has had, and restore one."""

from __future__ import annotations

from typing import cast

from aiohttp import web

from peercron.core.apply.jobs.jobs import plan_rollback, unknown_revision
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Refused as RefusedCommand
from peercron.core.commands.jobs import RollBackJob
from peercron.core.feature_level import objection
from peercron.core.model.jobs import Definition, Job
from peercron.core.model.revisions import Revision
from peercron.core.queries.jobs.revisions import change_of, find_revision, revisions_of
from peercron.core.reasons import words
from peercron.errors import Refused
from peercron.formats.api import revisions as api
from peercron.formats.api.endpoint import NoQuery
from peercron.formats.api.jobs import JobDefinition
from peercron.formats.jobspec.differences import difference
from peercron.formats.jobspec.hidden_values import with_hidden_passwords
from peercron.formats.jobspec.jobs_toml import to_toml
from peercron.formats.jobspec.parse import JobSpec
from peercron.formats.jobspec.references import with_references_apart
from peercron.formats.jobspec.render import render_document, render_job
from peercron.http_api.auth.definition_access import authorize_edit
from peercron.http_api.auth.rights import rights_of
from peercron.http_api.auth.visible_node import visible_node
from peercron.http_api.endpoints import Reply, serves
from peercron.http_api.interfaces import CLOCK, node_of
from peercron.http_api.parsing.preconditions import expected_revision
from peercron.http_api.parsing.request_parameters import fresh_state
from peercron.http_api.responses.response import encoded_list, revision_etag
from peercron.http_api.routes.jobs.jobs import find_job, job_key, refuse_unworkable_job, shown_job
from peercron.http_api.writes.commit import commit
from peercron.node.history.revisions import RunCounts, count_runs_by_revision
from peercron.previews.job_preview import preview
from peercron.views.json_rows import instant
from peercron.views.missing_members import with_missing_members


@serves(api.LIST)
async def list_revisions(request: web.Request, _: NoQuery) -> api.RevisionList:
    """List the kept revisions of a job, the newest first: who changed what and when, and how its runs ended."""
    state = await fresh_state(request)
    job = find_job(state, job_key(request))
    revisions = revisions_of(state, job)
    pairs = list(zip((None, *revisions), revisions, strict=False))
    counts = await _run_counts(request, job)
    views = (_revision_view(request, job, before, revision, counts) for before, revision in reversed(pairs))
    return {"job": job.key, "revision": job.revision, "revisions": await encoded_list(views)}


@serves(api.GET)
async def get_revision(request: web.Request, _: NoQuery) -> api.RevisionWithDefinition:
    """Read one revision of a job with its definition."""
    state, text = await fresh_state(request), request.match_info["number"]
    job = find_job(state, job_key(request))
    if not (text.isascii() and text.isdecimal() and len(text) < 16):
        raise Refused("not_found", f"job {job.key} has no revision {text!r:.80}: its revisions have numbers from 1")
    revision = _kept_revision(state, job, int(text))
    before = find_revision(state, job, revision.number - 1)
    # A user who has moved a password into a secret does not expect it in an old revision.
    document = with_hidden_passwords(render_document([(revision.definition, False)]))
    document["jobs"] = [shown_job(request, job, each) for each in document["jobs"]]
    table = with_references_apart(shown_job(request, job, with_hidden_passwords(render_job(revision.definition))))
    return {
        "job": job.key,
        "name": table.pop("name"),
        **_revision_view(request, job, before, revision, await _run_counts(request, job)),
        "definition": cast("JobDefinition", table),
        "toml": to_toml(document),
    }


@serves(api.COMPARE)
async def compare_revisions(request: web.Request, query: api.CompareQuery) -> api.Comparison:
    """Show the changes that lead from one revision of a job to another."""
    state = await fresh_state(request)
    job = find_job(state, job_key(request))
    after = _kept_revision(state, job, query.to or job.revision_number)
    before = _kept_revision(state, job, query.from_ or after.number - 1)
    return {
        "job": job.key,
        "from": before.number,
        "to": after.number,
        **_changes(request, job, before.definition, after.definition),
    }


@serves(api.ROLL_BACK)
async def roll_back_job(request: web.Request, body: api.RollbackBody) -> Reply[api.RolledBack]:
    """Restore an earlier revision as a new one. The job keeps its name, its owner and its pause.

    The definition is checked as in an edit. With If-Match, the job must still have that revision.
    """
    command = RollBackJob(job_key(request), body.number or 0, expected_revision(request))
    state = await fresh_state(request)
    if not isinstance(found := plan_rollback(state, command), RefusedCommand):
        await refuse_unworkable_job(request, JobSpec(found[2]), command.key)
    if body.dry_run:
        result = _planned_rollback(request, state, command)
    else:
        done = await commit(request, command)
        result = _finished_rollback(request, command, int(done.value or 0), is_new=done.value == done.index)
    return Reply(result, headers=revision_etag(result["revision"]))


def _planned_rollback(request: web.Request, state: ClusterState, command: RollBackJob) -> api.RolledBack:
    if detail := objection(state, command):
        raise Refused("unsupported", with_missing_members(state, words(detail)))
    authorize_edit(request, state, command)
    found = plan_rollback(state, command)
    if isinstance(found, RefusedCommand):
        raise Refused(found.code.value, words(found.detail), reason=found.detail)
    job, number, definition = found
    changed = definition != job.definition
    return {
        "job": job.key,
        "restored": number,
        "revision": job.revision,
        "revision_number": job.revision_number + changed,
        "changed": changed,
        **_changes(request, job, job.definition, definition),
        "notes": _notes(request, job, definition),
    }


def _finished_rollback(request: web.Request, command: RollBackJob, index: int, *, is_new: bool) -> api.RolledBack:
    """Describe the revision with this index. For a request that was sent again, it may no longer be the current one."""
    state = node_of(request).state
    job = find_job(state, command.key)
    made = next((each for each in revisions_of(state, job) if each.index == index), None)
    if made is None:
        raise Refused("not_found", f"the rollback was carried out, but job {job.key} no longer has its revision")
    before = (find_revision(state, job, made.number - 1) if is_new else None) or made
    return {
        "job": job.key,
        "restored": made.restored if is_new else command.number or made.number - 1,
        "revision": made.index,
        "revision_number": made.number,
        "changed": is_new,
        **_changes(request, job, before.definition, made.definition),
        "notes": _notes(request, job, made.definition),
    }


def _notes(request: web.Request, job: Job, definition: Definition) -> list[str]:
    now_ms = request.app[CLOCK].wall_ms()
    return preview(visible_node(request).state, definition, now_ms, job.uid).get("notes", [])


def _kept_revision(state: ClusterState, job: Job, number: int) -> Revision:
    revision = find_revision(state, job, number)
    if revision is None:
        raise Refused("not_found", words(unknown_revision(state, job, number).detail))
    return revision


async def _run_counts(request: web.Request, job: Job) -> dict[int, RunCounts] | None:
    """Return the runs by revision, or None if the history cannot tell. The revisions are of use without them."""
    try:
        return await node_of(request).history.ask(
            lambda connection: count_runs_by_revision(connection, job.key, job.uid)
        )
    except Refused:
        return None


def _revision_view(
    request: web.Request, job: Job, before: Revision | None, revision: Revision, counts: dict[int, RunCounts] | None
) -> api.RevisionView:
    change = change_of(job, revision)
    if before is not None:
        changes = _changes(request, job, before.definition, revision.definition)
    elif change.number == 1 and change.at_ms is not None:
        changes = _changes(request, job, None, revision.definition)
    else:
        changes = {"summary": "Oldest kept revision", "keys": [], "diff": []}
    view: api.RevisionView = {
        "number": change.number,
        "at": instant(change.at_ms),
        "author": change.author,
        "source": change.source,
        "current": revision.index == job.revision,
        "summary": changes["summary"],
        "keys": changes["keys"],
        "diff": changes["diff"],
    }
    if revision.restored:
        view["restored"], view["summary"] = revision.restored, f"Restored revision {revision.restored}"
    if counts is not None:
        view["runs"], view["failed"] = counts.get(revision.number, RunCounts(0, 0))
    return view


def _changes(request: web.Request, job: Job, before: Definition | None, after: Definition) -> api.Difference:
    found = difference(before, after, hides_values=rights_of(request).hides_values(job.definition.namespace))
    return {"summary": found.summary, "keys": found.keys, "diff": found.lines}
