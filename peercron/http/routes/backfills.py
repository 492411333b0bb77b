"""Route of backfills: run a job for slots in the past."""

from __future__ import annotations

from aiohttp import web

from peercron.api import jobs as api
from peercron.core.apply.backfill import slots_to_run
from peercron.core.apply.ledger import run_id_of_request
from peercron.core.commands.runs import Backfill
from peercron.core.limits import QUEUED_SLOTS_MAX
from peercron.core.model.jobs import Job
from peercron.core.queries.runs import find_run
from peercron.core.schedule.slots import slots_between
from peercron.core.views import json_rows
from peercron.errors import ConfigError, Problem
from peercron.http.commit import commit, was_committed_before
from peercron.http.endpoints import Reply, serves
from peercron.http.interfaces import CLOCK, node_of
from peercron.http.request_parameters import fresh_state
from peercron.http.routes.jobs import find_job, job_key
from peercron.units import parse_instant_ms


@serves(api.BACKFILL)
async def backfill(request: web.Request, body: api.BackfillBody) -> Reply[api.Backfilled]:
    """Run a job for its past slots between `from` and `to` (both inclusive).

    Slots with a live run are left out. Slots that have succeeded are left out too, unless `force` is set. `dry_run`
    only lists the slots.

    If the job's runs begin flows, at most `at_once` of these flows run at the same time. If they begin no flows,
    the job's `overlap` decides whether the slots run one after the other.
    """
    job = find_job(await fresh_state(request), job_key(request))
    slots = _slots(request, job, body)
    state = await fresh_state(request)
    chosen = slots_to_run(state, job, slots, force=body.force)
    if body.dry_run or not (chosen or await was_committed_before(request)):
        return Reply(_view(job, slots, chosen, []))
    done = await commit(request, Backfill(job.key, slots, body.force, body.at_once))
    runs = [f"{run_id_of_request(job.uid, done.index)}-{number}" for number in range(int(done.value or 0))]
    # Respond with the slots that really got runs. They may differ from the choice above, for example if an earlier try
    # of this request has already created the runs.
    state = node_of(request).state
    chosen = tuple([run.slot_ms for run_id in runs if (run := find_run(state, run_id)) is not None])
    return Reply(_view(job, slots, chosen, runs), status=202)


def _view(job: Job, slots: tuple[int, ...], chosen: tuple[int, ...], runs: list[str]) -> api.Backfilled:
    return {
        "job": job.key,
        "left_out": [json_rows.instant(slot) for slot in slots if slot not in chosen],
        "slots": [json_rows.instant(slot) for slot in chosen],
        "runs": runs,
    }


def _slots(request: web.Request, job: Job, body: api.BackfillBody) -> tuple[int, ...]:
    """Return the job's slots in the range. Raises ConfigError if there are none, or too many for one request."""
    from_ms, to_ms = parse_instant_ms(body.from_), parse_instant_ms(body.to)
    if from_ms < 0:
        raise ConfigError([Problem("from", "must be in 1970 or later")])
    if not from_ms <= to_ms <= request.app[CLOCK].wall_ms():
        raise ConfigError([Problem("to", "must be in the past, and not before `from`")])
    slots = slots_between(job.definition.trigger, from_ms - 1, to_ms, job.uid, QUEUED_SLOTS_MAX + 1)
    if not slots:
        raise ConfigError([Problem("from", f"job {job.key} has no slot between `from` and `to`")])
    if len(slots) > QUEUED_SLOTS_MAX:
        last = json_rows.instant(slots[-2])
        raise ConfigError([Problem("to", f"more than {QUEUED_SLOTS_MAX} slots; must be {last} or earlier")])
    return slots
