"""Routes of backfills: run a job for slots in the past, and list, read and cancel these requests."""

from __future__ import annotations

from dataclasses import replace

from aiohttp import web

from peercron.core.apply.slots.backfill import slots_to_run
from peercron.core.apply.slots.ledger import run_id_of_request
from peercron.core.cluster_state import ClusterState
from peercron.core.commands.runs import Backfill, CancelBackfill
from peercron.core.limits import QUEUED_SLOTS_MAX
from peercron.core.model.jobs import Job
from peercron.core.model.repairs import BackfillRow
from peercron.core.model.runs import LedgerEntry, RunState
from peercron.core.queries.flows.jobs_of_flow import first_job
from peercron.core.queries.flows.joins import is_join, job_of
from peercron.core.queries.runs.lookups import entries_of, find_run
from peercron.core.queries.slots.admission import holds_backfills
from peercron.core.queries.slots.outcomes import slots_of_join
from peercron.core.reasons import coded, words
from peercron.core.schedule.job_slots import EXCLUDED_DAYS_MAX, SlotRange, slots_in_range
from peercron.errors import ConfigError, Problem, Refused
from peercron.formats.api import backfills as backfills_api
from peercron.formats.api import jobs as api
from peercron.formats.api.endpoint import NoFields, NoQuery
from peercron.http_api.auth.visible_node import readable_key, visible_node
from peercron.http_api.endpoints import Reply, serves
from peercron.http_api.interfaces import CLOCK, node_of
from peercron.http_api.parsing.request_parameters import fresh_state
from peercron.http_api.responses.response import encoded_list
from peercron.http_api.routes.jobs.jobs import find_job, job_key
from peercron.http_api.writes.commit import commit, was_committed_before
from peercron.node.history.backfill_slots import SameDay, successes_of_same_day, unsuccessful_slots
from peercron.node.restores.merged_successes import record_successes, successes_of_joins
from peercron.units import parse_instant_ms
from peercron.views import json_rows
from peercron.views.jobs.backfills import backfill_view


@serves(api.BACKFILL)
async def backfill(request: web.Request, body: api.BackfillBody) -> Reply[api.Backfilled]:
    """Run a job for its past slots between `from` and `to` (both inclusive).

    Days that the job's calendars exclude never run; `excluded` lists them. A join has the slots for which it has run.

    Slots with a live run are left out. Unless `force` is set, a slot is also left out if it has succeeded with all
    later steps of its flow, or if one of these steps is live. If the ledger and the history no longer tell that, the
    request is refused with `conflict`. `dry_run` only lists the slots. Steps that have succeeded do not run again.

    If the job's runs begin flows, at most `at_once` of these flows run at the same time. If they begin no flows,
    the job's `overlap` decides whether the slots run one after the other.
    """
    is_retry = not body.dry_run and await was_committed_before(request)
    state = await fresh_state(request)
    job, judged_index = find_job(state, job_key(request)), state.index
    found = _slots(request, job, body)
    slots = found.slots
    if body.force or is_retry:  # a retry gets the result of its first try, whatever its command says
        chosen = slots_to_run(state, job, slots, force=body.force)
        command = Backfill(job.key, slots, body.force, body.at_once)
        if body.force:
            command = replace(command, judged_index=judged_index)
    else:
        chosen, old_successes = await unsuccessful_slots(node_of(request), job, slots)
        command = Backfill(
            job.key, chosen, at_once=body.at_once, old_successes=old_successes, judged_index=judged_index
        )
    compared = () if job.definition.after else slots if is_retry else chosen
    same_day = await successes_of_same_day(node_of(request), job, compared)
    if body.dry_run or not (chosen or is_retry):
        return Reply(_with_notes(_view(job, found, chosen, []), state, job, same_day, command))
    if not (body.force or is_retry):
        await record_successes(node_of(request), await successes_of_joins(node_of(request), job, chosen))
    done = await commit(request, command)
    runs = [f"{run_id_of_request(job.uid, done.index)}-{number}" for number in range(int(done.value or 0))]
    # Respond with the slots that really got runs. They may differ from the choice above, for example if an earlier try
    # of this request has already created the runs.
    state = node_of(request).state
    row = state.backfills.get(run_id_of_request(job.uid, done.index))
    if row is None:
        chosen = tuple([run.slot_ms for run_id in runs if (run := find_run(state, run_id)) is not None])
    view = _view(job, found, row.slots if row is not None else chosen, runs)
    if row is not None:
        view["id"] = row.id
    return Reply(_with_notes(view, state, job, same_day, command), status=202)


def _with_notes(
    view: api.Backfilled, state: ClusterState, job: Job, same_day: list[SameDay], command: Backfill
) -> api.Backfilled:
    if not command.force:
        done = {slot_ms for slot_ms, run_id in command.old_successes if run_id.startswith(f"{job.uid}/")}
        done |= {each.slot_ms for each in entries_of(state, job.uid) if _is_earlier_success(each, view)}
        if partly_done := [each for each in map(json_rows.instant, sorted(done)) if each in view["slots"]]:
            view["partly_done"] = partly_done
    if holds_backfills(state, job) and view["slots"]:
        view["paused"] = True
    for slot_ms, succeeded_ms, run_id in same_day:
        if (slot := json_rows.instant(slot_ms)) in view["slots"]:
            success: api.SameDaySuccess = {
                "slot": slot,
                "succeeded_slot": json_rows.instant(succeeded_ms),
                "run": run_id,
            }
            view.setdefault("same_day", []).append(success)
    return view


def _is_earlier_success(entry: LedgerEntry, view: api.Backfilled) -> bool:
    return entry.outcome is RunState.SUCCEEDED and entry.run_id not in view["runs"]


def _view(job: Job, found: SlotRange, chosen: tuple[int, ...], runs: list[str]) -> api.Backfilled:
    view: api.Backfilled = {
        "job": job.key,
        "left_out": [json_rows.instant(slot) for slot in found.slots if slot not in chosen],
        "slots": [json_rows.instant(slot) for slot in chosen],
        "runs": runs,
    }
    if found.excluded:
        view["excluded"] = [{"day": day.isoformat(), "reason": words(why)} for day, why in found.excluded.items()]
    return view


def _slots(request: web.Request, job: Job, body: api.BackfillBody) -> SlotRange:
    """Return the job's slots in the range. Raises ConfigError if there are none, or too many for one request."""
    from_ms, to_ms = parse_instant_ms(body.from_), parse_instant_ms(body.to)
    if from_ms < 0:
        raise ConfigError([Problem("from", "must be in 1970 or later")])
    if not from_ms <= to_ms <= request.app[CLOCK].wall_ms():
        raise ConfigError([Problem("to", "must be in the past, and not before `from`")])
    state = node_of(request).state
    cursor = state.cursors[job.uid]
    found = slots_in_range(job, cursor, state.calendars, first_ms=from_ms, last_ms=to_ms, limit=QUEUED_SLOTS_MAX)
    if is_join(state, job):
        found = slots_of_join(state, job, first_ms=from_ms, last_ms=to_ms, limit=QUEUED_SLOTS_MAX)
    if not (found.slots or found.excluded):
        first = job_of(state, first_job(state, job.key))
        before = f"the join {first.key}" if first is not job and is_join(state, first) else "the scheduled job"
        advice = f"; it is a step of a flow, so backfill {before} before it" if job.definition.after else ""
        raise ConfigError([Problem("from", f"job {job.key} has no slot between `from` and `to`{advice}")])
    if found.cut_at_ms is not None:
        is_full = len(found.slots) == QUEUED_SLOTS_MAX
        most = f"{QUEUED_SLOTS_MAX} slots" if is_full else f"{EXCLUDED_DAYS_MAX} excluded days"
        raise ConfigError([Problem("to", f"more than {most}; must be {json_rows.instant(found.cut_at_ms)} or earlier")])
    return found


@serves(backfills_api.LIST)
async def list_backfills(request: web.Request, query: backfills_api.BackfillsQuery) -> backfills_api.BackfillList:
    """List the live backfills, and then the last ones that have ended."""
    state = visible_node(request).state
    uid = None if query.job is None else find_job(state, readable_key(request, query.job)).uid
    rows = [row for row in reversed(state.backfills.values()) if uid in (None, row.job_uid)]
    rows.sort(key=lambda row: (bool(row.ended_ms), -row.created_ms))
    views = (backfill_view(state, state.backfills[row.id]) for row in rows[: query.limit] if row.id in state.backfills)
    return {"backfills": await encoded_list(views)}


@serves(backfills_api.GET)
async def get_backfill(request: web.Request, _: NoQuery) -> backfills_api.BackfillView:
    """Read a backfill with the state of each slot."""
    state = node_of(request).state
    return backfill_view(state, _find(state, request.match_info["id"]))


@serves(backfills_api.CANCEL)
async def cancel_backfill(request: web.Request, _: NoFields) -> Reply[backfills_api.BackfillView]:
    """Cancel the runs and flows of a backfill that have not ended.

    The response comes at once; the backfill ends when the nodes have stopped its runs.
    """
    await commit(request, CancelBackfill(request.match_info["id"]))
    state = node_of(request).state
    return Reply(backfill_view(state, _find(state, request.match_info["id"])), status=202)


def _find(state: ClusterState, backfill_id: str) -> BackfillRow:
    row = state.backfills.get(backfill_id)
    if row is None:
        raise Refused("not_found", words(coded("no_backfill", backfill_id)))
    return row
