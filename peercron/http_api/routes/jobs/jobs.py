"""Routes of jobs: create, read, change, move, delete and run them; their pauses, next slots, runs and past outcomes."""

from __future__ import annotations

from collections import deque
from collections.abc import Iterator, Sequence
from datetime import UTC, datetime
from itertools import islice
from typing import Any, cast
from urllib.parse import quote

from aiohttp import web

from peercron.access.rights import rights_for_plan
from peercron.core.apply.jobs.jobs import find
from peercron.core.cluster_state import ClusterState
from peercron.core.commands import Command
from peercron.core.commands.jobs import DeleteJob, FailBack, MoveJob, PauseJob, PutJob, ResumeJob
from peercron.core.commands.runs import RunJob
from peercron.core.model.deleted_jobs import DeletedJob
from peercron.core.model.jobs import Job
from peercron.core.model.policies import Mode
from peercron.core.model.slice_mode import is_leaderless
from peercron.core.model.triggers import timezone_of
from peercron.core.names import short_name
from peercron.core.preconditions import ANY_REVISION
from peercron.core.queries.flows.step_results import flaw_of_start_by_hand
from peercron.core.queries.flows.unrepaired_flows import count_problems
from peercron.core.queries.jobs.deleted_jobs import returning_job
from peercron.core.queries.nodes.job_nodes import owner
from peercron.core.queries.runs.known_params import flaw_of_request
from peercron.core.reasons import code_of, split_flaw, words
from peercron.core.reconciler.slice_mode import guard_band_conflict
from peercron.core.schedule.job_slots import Slot, slots_of
from peercron.core.schedule.moved_slots import origins_of
from peercron.core.schedule.zones import zone_named
from peercron.errors import ConfigError, JobNotFound, Problem, Refused
from peercron.formats.api import jobs as api
from peercron.formats.api.endpoint import NoFields, NoQuery
from peercron.formats.api.parameters import instant_ms
from peercron.formats.api.runs import RunList, StartedRun
from peercron.formats.jobspec.hidden_values import hidden
from peercron.formats.jobspec.params import as_patch, read_params, with_declarations_apart
from peercron.formats.jobspec.parse import JobSpec, read_job
from peercron.formats.jobspec.references import with_references_apart
from peercron.formats.jobspec.render import render_job
from peercron.formats.jobspec.schedules.in_words import schedule_in_words
from peercron.http_api.auth.auth import caller_of
from peercron.http_api.auth.definition_access import authorize_definition
from peercron.http_api.auth.rights import rights_of
from peercron.http_api.auth.visible_node import check_readable, fresh_visible_state, visible_node
from peercron.http_api.endpoints import Reply, serves
from peercron.http_api.interfaces import CLOCK, node_of
from peercron.http_api.parsing.job_bodies import json_or_toml, only_job
from peercron.http_api.parsing.json_bodies import json_body
from peercron.http_api.parsing.newer_keys import notes_on_level
from peercron.http_api.parsing.preconditions import expected_revision, revision_to_delete
from peercron.http_api.parsing.request_parameters import (
    fresh_state,
    own_key,
)
from peercron.http_api.parsing.short_names import fresh_own_spec, own_document, own_job
from peercron.http_api.responses.errors import BadRequest, NameTaken
from peercron.http_api.responses.response import encoded_list, revision_etag
from peercron.http_api.routes.jobs.runs import started_run
from peercron.http_api.routes.monitoring.status import end_of_pause
from peercron.http_api.writes.commit import commit, earlier_result
from peercron.node.history.merged_runs import merged_ledger, merged_runs
from peercron.overview.jobs.next_slots import next_slot_of
from peercron.previews.colocated_jobs import parted_job
from peercron.previews.job_files.revert_preview import note_on_return, notes_on_dropped_keys
from peercron.previews.job_preview import notes_on_edit, preview
from peercron.previews.unworkable_jobs import problems_of_job
from peercron.system.cooperative_iteration import filter_cooperatively, list_cooperatively
from peercron.views import json_rows
from peercron.views.jobs.explain import explain
from peercron.views.pagination import is_uid, place_after, uids_in_order
from peercron.views.runs.history import any_ledger_view, any_run_view
from peercron.views.teams.namespace_notes import notes_on_move


def job_key(request: web.Request) -> str:
    """Return the key of the job in the path. The path may leave out the sender's own namespace."""
    return own_key(request, request.match_info["name"])


def find_job(state: ClusterState, key: str) -> Job:
    uid = state.job_uids.get(key)
    if uid is None:
        raise JobNotFound(key)
    return state.jobs[uid]


def shown_job(request: web.Request, job: Job, table: dict[str, Any]) -> dict[str, Any]:
    """Return a rendered definition of the job as the sender may see it."""
    return hidden(table) if rights_of(request).hides_values(job.definition.namespace) else table


async def chosen_jobs(state: ClusterState, namespace: str | None, owner: str | None, tag: str | None) -> list[Job]:
    """Return the jobs with this namespace, owner and tag, in order of creation. An argument of None matches any job.

    The jobs are as they were at the call. The state may have changed since.
    """
    return await filter_cooperatively(lambda job: json_rows.is_chosen(job, namespace, owner, tag), state.jobs.values())


# Routes that read jobs.


@serves(api.LIST)
async def list_jobs(request: web.Request, query: api.JobsQuery) -> api.JobList:
    """List the jobs in the order in which they were created. ?namespace=, ?owner= and ?tag= select among them.

    If there are more jobs than `limit`, the response has `next`. Give it as `after` to get the next page. Creating or
    deleting jobs between two requests does not make the pages repeat or skip other jobs.
    """
    state, after, limit, offset = visible_node(request).state, query.after, query.limit, query.offset
    check_readable(request, query.namespace)
    filters = query.namespace, query.owner, query.tag
    if after is not None and not is_uid(after):
        raise BadRequest("query.after", f"{after!r:.80}: must be the `next` of the previous page")
    if after is not None and offset:
        raise BadRequest("query.offset", "cannot be combined with `after`")
    selects = any(each is not None for each in filters)
    uids = [job.uid for job in await chosen_jobs(state, *filters)] if selects else uids_in_order(state)
    start = offset if after is None else place_after(uids, after)
    found, total = uids[start : start + limit + 1], len(uids)
    views = (_job_view_with_next_slot(request, state.jobs[uid]) for uid in found[:limit] if uid in state.jobs)
    page: api.JobList = {"jobs": await encoded_list(views), "total": total}
    if len(found) > limit:
        page["next"] = found[limit - 1]
    return page


@serves(api.GET)
async def get_job(request: web.Request, _: NoQuery) -> Reply[api.JobView]:
    """Read a job: its definition as in jobs.toml, and its current state.

    Without the scope `jobs` in its namespace, `<hidden>` stands for each text in `env`, `http.headers` and `ping`, and
    for the password of each URL. That holds for all routes. A definition with this placeholder is refused.
    """
    job = find_job(node_of(request).state, job_key(request))
    return Reply(_job_view_in_words(request, job), headers=revision_etag(job.revision))


def _job_view_in_words(request: web.Request, job: Job) -> api.JobView:
    """Return the JSON of a job with `in_words`, a plain-English description of its schedule.

    Lists of jobs omit `in_words`, because it would double the time needed to build the JSON.
    """
    view = _job_view_with_next_slot(request, job)
    if in_words := schedule_in_words(job.definition, job.uid):
        view["in_words"] = in_words
    return view


def _job_view_with_next_slot(request: web.Request, job: Job) -> api.JobView:
    """Return the JSON of a job with its next slot.

    For a job that runs without a leader, the state has no next slot, so this node computes it from its own clock.
    """
    view = _job_view(request, node_of(request).state, job)
    if is_leaderless(job.definition):
        view["next"] = json_rows.instant(next_slot_of(node_of(request).state, job, request.app[CLOCK].wall_ms()))
    return view


def _job_view(request: web.Request, state: ClusterState, job: Job) -> api.JobView:
    """Return the JSON of a job from the replicated state: definition, status, and the outcome of the last slot."""
    table = shown_job(request, job, render_job(job.definition))
    return json_rows.job_view(state, job, cast("api.JobDefinition", with_references_apart(table)))


@serves(api.EXPLAIN)
async def explain_job(request: web.Request, _: NoQuery) -> api.Explanation:
    """Explain why a job runs or does not run, and which nodes may run it."""
    state = await fresh_visible_state(request)
    ahead_ms = node_of(request).status().get("time_ahead_ms", 0)
    return explain(state, find_job(state, job_key(request)), request.app[CLOCK].wall_ms(), ahead_ms)


# Routes that create, change and delete jobs.


@serves(api.CREATE)
async def create_job(request: web.Request, _: NoQuery) -> Reply[api.JobView]:
    """Create a job from a definition as in jobs.toml. Fails with `conflict` if the name is taken.

    A body in TOML is a jobs.toml with one job.
    """
    body = await json_or_toml(request)
    spec = _read_body(request, body)
    return await _put_job(request, spec, revision=0, status=201)


@serves(api.PUT)
async def replace_job(request: web.Request, query: api.PutJobQuery) -> Reply[api.JobView]:
    """Create or replace a job. The body may repeat the name from the path. In TOML, it is a jobs.toml with one job.

    A body without `owner` keeps that of the job. One with another owner may change nothing else. Neither rule holds
    with ?take_over=1, or with a revision in If-Match.
    """
    body = await json_or_toml(request)
    spec = (
        _named_in_path(request, _read_body(request, body))
        if request.content_type == api.TOML
        else _read_spec(request, body)
    )
    revision = expected_revision(request)
    state = node_of(request).state
    before = state.jobs.get(state.job_uids.get(spec.key, ""))
    is_unseen = request.headers.get("If-Match", "*").strip() == "*"
    minds_owner = is_unseen and not query.take_over
    status = 200 if before is not None or revision else 201
    reply = await _put_job(request, spec, revision=revision, status=status, minds_owner=minds_owner)
    after = find_job(node_of(request).state, spec.key)
    if before is not None and is_unseen and (notes := notes_on_dropped_keys(before.definition, after.definition)):
        reply.body["notes"] = [*reply.body.get("notes", ()), *notes]
    return reply


@serves(api.PATCH)
async def patch_job(request: web.Request, _: NoQuery) -> Reply[api.JobView]:
    """Change some keys of a job with a JSON merge patch (RFC 7396). null removes a key."""
    patch = await json_body(request)
    job = find_job(await fresh_state(request), job_key(request))
    if await earlier_result(request) is not None:  # the patch may no longer fit the job
        return await _saved_job(request, job.key, status=200, located=False)
    revision = expected_revision(request)
    present = render_job(job.definition)
    if isinstance(patch, dict) and "declared_params" in patch:
        present = with_declarations_apart(present)
    elif isinstance(patch, dict) and isinstance(patch.get("params"), dict):
        patch = patch | {"params": as_patch(present.get("params", {}), patch["params"])}
    spec = _read_spec(request, _merge(present, patch))
    return await _put_job(request, spec, revision=job.revision if revision in (None, ANY_REVISION) else revision)


@serves(api.MOVE)
async def move_job(request: web.Request, _: NoQuery) -> Reply[api.JobView]:
    """Give a job the `name` and `namespace` in the body. It keeps its uid, its runs and its revisions.

    If the body has further keys, it is the job's whole new definition. Fails with `conflict` if the name is taken.
    Refused if another job names this one in `after`, or while it has a live run or flow.
    """
    body, key, revision = await json_or_toml(request), job_key(request), expected_revision(request)
    if isinstance(body, dict) and body.keys() <= {"name", "namespace"}:
        named = read_job(own_job(request, body) | {"shell": "true"}).definition  # only a whole job can be checked
        command = MoveJob(key, named.namespace, named.name, revision)
    else:
        spec = _read_body(request, body if request.content_type == api.TOML else _without_view_fields(body))
        spec = await fresh_own_spec(request, spec, key)
        await refuse_unworkable_job(request, spec, key)
        wanted = spec.definition
        command = MoveJob(key, wanted.namespace, wanted.name, revision, wanted, spec.paused, spec.status)
    new_key = f"{command.namespace}/{command.name}"
    try:
        await commit(request, command)
    except Refused as refused:
        if code_of(refused.reason) != "move_name_taken":
            raise
        # The state machine refuses a taken name as `invalid`, because for a move `conflict` means a failed If-Match.
        raise NameTaken(refused.detail) from None
    state = node_of(request).state
    notes = notes_on_move(state, key, find_job(state, new_key).definition) if command.definition is None else []
    return await _saved_job(request, new_key, status=200, located=True, more_notes=notes)


def _read_body(request: web.Request, body: Any) -> JobSpec:
    is_file = request.content_type == api.TOML
    return only_job(own_document(request, body)) if is_file else read_job(own_job(request, body))


def _read_spec(request: web.Request, body: Any) -> JobSpec:
    namespace, _, name = job_key(request).partition("/")
    return _named_in_path(request, read_job({"name": name, "namespace": namespace} | _without_view_fields(body)))


def _without_view_fields(body: Any) -> dict[str, Any]:
    if not isinstance(body, dict):
        raise ConfigError([Problem("", "the body must be a JSON object")])
    return {field: value for field, value in body.items() if field not in api.VIEW_FIELDS}


def _named_in_path(request: web.Request, spec: JobSpec) -> JobSpec:
    if spec.key != (key := job_key(request)):
        raise ConfigError([Problem("name", f"must be the name in the path, {key}, not {spec.key}")])
    return spec


def _merge(target: Any, patch: Any) -> Any:
    if not isinstance(patch, dict):
        return patch
    merged = dict(target) if isinstance(target, dict) else {}
    for key, value in patch.items():
        if value is None:
            merged.pop(key, None)
        else:
            merged[key] = _merge(merged.get(key), value)
    return merged


async def _put_job(
    request: web.Request, spec: JobSpec, *, revision: int | None, status: int = 200, minds_owner: bool = False
) -> Reply[api.JobView]:
    spec = await fresh_own_spec(request, spec)
    await refuse_unworkable_job(request, spec, spec.key)
    state = node_of(request).state
    uid, now_ms = state.job_uids.get(spec.key, ""), request.app[CLOCK].wall_ms()
    notes = notes_on_edit(state, uid, spec.definition, now_ms)
    if not uid:
        uid, notes = as_new_job(state, spec, now_ms)
    notes = [*notes, *notes_on_level(state, spec)]
    done = await commit(request, PutJob(spec.definition, revision, spec.paused, spec.status, minds_owner))
    if uid == f"{done.index:x}":  # an earlier try of this request has created the job
        status = 201
    reply = await _saved_job(request, spec.key, status=status, located=status == 201)
    if notes:
        reply.body["notes"] = [*notes, *reply.body.get("notes", ())]
    return reply


async def refuse_unworkable_job(request: web.Request, spec: JobSpec, replaced_key: str, path: str = "") -> None:
    """Raise ConfigError if the job cannot work in this cluster. `path` stands before the key of each problem."""

    async def problems() -> list[Problem]:
        state, now_ms = visible_node(request).state, request.app[CLOCK].wall_ms()
        found = [*problems_of_job(state, spec, find(state, replaced_key), node_of(request).status(), now_ms)]
        if parted := await parted_job(state, [spec.definition], lambda job: job.key == replaced_key):
            found.append(parted[1])
        return [Problem(path + each.path, each.message) for each in found]

    if not await problems():
        return
    state = await fresh_state(request)  # another node may have created the pool just now
    if await earlier_result(request) is None and (found := await problems()):
        rights = rights_for_plan(rights_of(request), [spec.definition.namespace])
        authorize_definition(request, state, rights, spec.definition)  # a team must not learn what others have
        raise ConfigError(found)


def as_new_job(state: ClusterState, spec: JobSpec, now_ms: int) -> tuple[str, list[str]]:
    """Return the uid of the deleted job that a spec with a free name brings back, or "", and notes on that."""
    if (deleted := returning_job(state, spec.definition, now_ms, is_applied=False, is_file=False)) is not None:
        return deleted.job.uid, _notes_on_return(deleted, spec, now_ms)
    return "", []


def _notes_on_return(deleted: DeletedJob, spec: JobSpec, now_ms: int) -> list[str]:
    job, notes = deleted.job, [note_on_return(deleted)]
    if spec.paused is None and job.paused and not 0 < job.pause_end_ms <= now_ms:
        notes.append(f"it stays paused; `peercron job resume {short_name(job.key)}` ends that")
    return notes


async def _saved_job(
    request: web.Request, key: str, *, status: int, located: bool, more_notes: Sequence[str] = ()
) -> Reply[api.JobView]:
    """Return the response to a change of a definition. `located`: it has the header Location."""
    state = visible_node(request).state
    job = find_job(state, key)
    view, about = (
        _job_view(request, state, job),
        preview(state, job.definition, request.app[CLOCK].wall_ms(), job.uid),
    )
    if "in_words" in about:
        view["in_words"] = about["in_words"]
    if notes := [*more_notes, *about.get("notes", ())]:
        view["notes"] = notes
    location = {"Location": f"/v1/jobs/{quote(key, safe='')}"} if located else {}
    return Reply(view, status=status, headers=revision_etag(job.revision) | location)


@serves(api.DELETE)
async def delete_job(request: web.Request, _: NoQuery) -> api.JobDeleted:
    """Delete a job, and cancel its live runs. For a while, its runs can still be read."""
    key = job_key(request)
    state = node_of(request).state
    given_up = count_problems(state, state.job_uids.get(key, ""))
    done = await commit(request, DeleteJob(key, revision_to_delete(request)))
    deleted: api.JobDeleted = {"deleted": key, "uid": str(done.value)}
    if given_up:
        deleted["unrepaired_flows"] = given_up
    return deleted


# Routes that run, pause, resume and fail back jobs.


@serves(api.RUN)
async def run_job(request: web.Request, body: api.RunBody) -> StartedRun:
    """Run a job now. The run waits for earlier runs of the job, unless the job's `overlap` skips it, with a reason.

    The run gets the `params` as variables, such as PEERCRON_PARAM_DAY for `day`. An HTTP job sends them as headers,
    such as Peercron-Param-Day. A job with params refuses a name that neither it nor a later step has.
    A later step of a flow is refused if it would lack the result of a job before it.
    """
    key, params = job_key(request), read_params(body.params)
    if params and (problem := flaw_of_request(await fresh_state(request), key, params)):
        raise ConfigError([Problem(*split_flaw(problem))])
    if problem := flaw_of_start_by_hand(node_of(request).state, key):
        raise Refused("conflict", f"cannot run {short_name(key)} by itself: {problem}")
    done = await commit(request, RunJob(key, params))
    return started_run(visible_node(request).state, str(done.value))


@serves(api.PAUSE)
async def pause_job(request: web.Request, body: api.PauseBody) -> api.JobView:
    """Pause a job: its slots are skipped. Live and queued runs continue.

    With `duration` or `until`, the pause ends by itself. `why` is a note that is shown with the job.
    """
    for_ms, until_ms = end_of_pause(body.duration, body.until)
    return await _change_job(request, PauseJob(job_key(request), for_ms, body.why or "", caller_of(request), until_ms))


@serves(api.RESUME)
async def resume_job(request: web.Request, _: NoFields) -> api.JobView:
    """Resume a paused job."""
    return await _change_job(request, ResumeJob(job_key(request)))


@serves(api.FAIL_BACK)
async def fail_back(request: web.Request, _: NoFields) -> api.JobView:
    """Fail back a job in mode standby: the next run goes to the job's first eligible node."""
    return await _change_job(request, FailBack(job_key(request)))


async def _change_job(request: web.Request, command: Command) -> api.JobView:
    """Commit a command, and return the job."""
    await commit(request, command)
    state = node_of(request).state
    return _job_view(request, state, find_job(state, job_key(request)))


# Routes that list slots, runs and outcomes.


@serves(api.NEXT_SLOTS)
async def next_slots(request: web.Request, query: api.NextSlotsQuery) -> api.Slots:
    """List the next slots of a job. A paused job shows the slots that it would have.

    `left_out` says why a slot will not run: a calendar excludes it or, in mode slice, it is too close to the end of a
    node's slice. In mode slice, `node` is the node that the slot belongs to.
    """
    state = await fresh_state(request)
    job = find_job(state, job_key(request))
    after_ms = max(0, instant_ms(query.from_, request.app[CLOCK].wall_ms()))
    slots = await list_cooperatively(islice(_slots_after(state, job, after_ms), query.n))
    if job.uid not in state.jobs:  # it was deleted meanwhile
        raise JobNotFound(job.key)
    zone = timezone_of(job.definition.trigger)
    shares = state.slices[job.uid].shares if is_leaderless(job.definition) else ()
    views = []
    for slot, left_out in slots:
        view: api.Slot = {
            "slot": slot,
            "scheduled_for": json_rows.instant(slot),
            "local": _local_time(slot, zone),
        }
        if reason := left_out or guard_band_conflict(shares, slot):
            view["left_out"] = words(reason)
        if slot not in (origins := origins_of(job, state.calendars, slot)):
            view["moved_from"] = [_local_time(origin, zone).partition("T")[0] for origin in origins]
        if job.definition.mode is Mode.SLICE:
            view["node"] = owner(state, job, slot)
        views.append(view)
    return {"job": job.key, "paused": job.paused, "timezone": zone, "next": views}


def _slots_after(state: ClusterState, job: Job, after_ms: int) -> Iterator[Slot]:
    cursor = state.cursors[job.uid]
    if job.uid in state.application_jobs:  # only its application knows the later slots
        return (Slot(at_ms) for at_ms in [cursor.next_ms or 0] if at_ms > after_ms)
    return slots_of(job, cursor, state.calendars, after_ms)


def _local_time(slot_ms: int, zone: str) -> str:
    instant = datetime.fromtimestamp(slot_ms // 1_000, UTC).astimezone(zone_named(zone))
    return instant.isoformat(timespec="seconds")


@serves(api.LIST_RUNS)
async def job_runs(request: web.Request, query: api.RunsOfJobQuery) -> RunList:
    """List the live runs of a job (newest first), then its ended runs (last ended first)."""
    node = visible_node(request)
    job = find_job(node.state, job_key(request))
    runs = await merged_runs(node, job.key, job.uid)
    now_ms = request.app[CLOCK].wall_ms()
    return {"runs": await encoded_list(any_run_view(node.state, run, now_ms) for run in islice(runs, query.limit))}


@serves(api.READ_LEDGER)
async def job_ledger(request: web.Request, query: api.LedgerQuery) -> api.Ledger:
    """Read the outcomes of the job's slots between `from` and `to` (both inclusive), the oldest outcome first.

    ?last=N returns only the newest N of them.
    """
    state, from_ms, to_ms = node_of(request).state, instant_ms(query.from_), instant_ms(query.to, 2**62)
    job = find_job(state, job_key(request))
    ledger = await merged_ledger(node_of(request), job.key, job.uid)
    entries = (entry for entry in ledger if from_ms <= entry.slot_ms <= to_ms)
    newest = deque(entries, maxlen=query.last)
    return {"job": job.key, "ledger": [any_ledger_view(state, entry) for entry in islice(newest, query.limit)]}
