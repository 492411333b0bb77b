"""Routes of flows: list, read, retry, cancel and dismiss them.

The id of a flow is that of its first run. It contains a slash, which may be sent as / or as %2F.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from aiohttp import web

from peercron.access.sight import sight_of
from peercron.core.apply.flows.retry_and_cancel import steps_of_retry
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Refused as RefusedCommand
from peercron.core.commands.runs import CancelFlow, DismissFlow, RetryFlow
from peercron.core.model.jobs import Job
from peercron.core.queries.flows.next_steps import without_successes
from peercron.core.queries.flows.packed_flows import FlowPlace, KnownFlow, find_flow, places_of_flows
from peercron.core.queries.runs.known_params import flaw_of_retry
from peercron.core.queries.runs.lookups import find_run
from peercron.core.queries.slots.admission import origin_of
from peercron.core.reasons import coded, split_flaw, words
from peercron.errors import ConfigError, Problem, Refused
from peercron.first_use import lazy_pattern
from peercron.formats.api import flows as api
from peercron.formats.api.endpoint import NoFields, NoQuery
from peercron.formats.api.parameters import instant_ms
from peercron.formats.flow_states import FlowState
from peercron.http_api.auth.visible_node import readable_key, visible_node
from peercron.http_api.endpoints import Reply, serves
from peercron.http_api.interfaces import node_of
from peercron.http_api.parsing.request_parameters import (
    fresh_state,
    own_key,
)
from peercron.http_api.responses.errors import BadRequest
from peercron.http_api.responses.response import encoded_list
from peercron.http_api.writes.commit import commit
from peercron.node.restores.merged_successes import prepare_retry, successes_of_slot
from peercron.overview.activity.flow_comparison import compare, view_of
from peercron.system.config.fields import nearest
from peercron.system.cooperative_iteration import list_cooperatively, merge_cooperatively
from peercron.views.runs.flows import flow_view_in_parts, steps_in_order

_PLACE = lazy_pattern(r"([0-9]{1,15})~(.{1,99})")


@serves(api.LIST)
async def list_flows(request: web.Request, query: api.FlowsQuery) -> api.FlowList:
    """List live and ended flows, the newest first. ?job= selects the flows in which a job takes part.

    ?state= selects one or more states, separated by commas. ?since= leaves out flows that ended before that instant. If
    there are more flows than `limit`, the response has `next`. Give it as `after` to get the next page.
    """
    state, limit, after = visible_node(request).state, query.limit, _read_place(query.after)
    states, job = _read_states(query.state), "" if query.job is None else readable_key(request, query.job)
    uids = (
        _uids_of(state, job)
        if job
        else list(state.live_flows.keys() | state.ended_flows.keys() | state.unrepaired_flows.keys())
    )
    of_each_job = slice(1 if query.newest else None)
    places = await merge_cooperatively(places_of_flows(state, uid)[of_each_job] for uid in uids)
    later = (place for place in places if after is None or place < after)
    chosen = _choose(state, later, job, instant_ms(query.since), states, limit + 1)
    flows = [row for row in await list_cooperatively(chosen) if row is not None]
    page: api.FlowList = {"flows": await encoded_list(row for _, row in flows[:limit])}
    if len(flows) > limit:
        page["next"] = _place_text(flows[limit - 1][0])
    return page


def _place_text(place: FlowPlace) -> str:
    return f"{place.created_ms}~{place.flow_id}"


def _read_place(text: str | None) -> FlowPlace | None:
    """Return the pagination cursor from ?after=, or None if the request is for the first page."""
    if text is None:
        return None
    found = _PLACE.fullmatch(text)
    if found is None:
        raise BadRequest("query.after", f"{text!r:.80}: must be the `next` of the previous page")
    return FlowPlace.of(int(found[1]), found[2])


def _read_states(text: str) -> frozenset[str]:
    """Return the flow states that ?state= selects. An empty set means all states."""
    given = [word.strip() for word in text.split(",") if word.strip()]
    states = [state.value for state in FlowState]
    for word in given:
        if word not in states:
            hint = nearest(word[:80], states)
            raise BadRequest("query.state", f"{word!r:.80}: must be one of {', '.join(states)}{hint}")
    return frozenset(given)


def _uids_of(state: ClusterState, key: str) -> list[str]:
    """Return the uids of the job `key` and of all jobs that must run before it.

    Every flow that includes this job begins with one of these jobs.
    """
    found, left = dict[str, None](), [key] if key in state.job_uids else []
    while left:
        each = left.pop()
        if each not in found:
            found[each] = None
            left += state.jobs[state.job_uids[each]].definition.after
    return [state.job_uids[each] for each in found]


def _choose(
    state: ClusterState, places: Iterable[FlowPlace], job: str, since_ms: int, states: frozenset[str], limit: int
) -> Iterator[tuple[FlowPlace, api.FlowView] | None]:
    """Yield up to `limit` flows that match. Yield None for other flows, so that the caller can let other tasks run."""
    sight = sight_of(state)
    for place in places:
        known = find_flow(state, place.flow_id) if sight.flow(place.flow_id) else None
        row = None
        for row in flow_view_in_parts(state, known) if known is not None and _is_wanted(known, job, since_ms) else ():
            if row is None:
                yield None
        matches = row is not None and (not states or row["state"] in states)
        yield (place, row) if matches and row is not None else None
        limit -= matches
        if not limit:
            return


def _is_wanted(known: KnownFlow, job: str, since_ms: int) -> bool:
    takes_part = not job or job == known.flow.job_key or job in known.steps
    return takes_part and (not known.flow.ended_ms or known.flow.ended_ms >= since_ms)


@serves(api.GET)
async def get_flow(request: web.Request, _: NoQuery) -> api.FlowView:
    """Read a flow with its steps. Each step comes after the steps that it waits for."""
    state = visible_node(request).state
    return await view_of(state, _find(state, request.match_info["id"]))


@serves(api.COMPARE)
async def compare_flow(request: web.Request, _: NoQuery) -> api.FlowComparison:
    """Compare a flow with the others of its job: when each step usually runs, slow steps, and repeated errors."""
    return await compare(visible_node(request), _find(await fresh_state(request), request.match_info["id"]))


def _find(state: ClusterState, flow_id: str) -> KnownFlow:
    known = find_flow(state, flow_id)
    if known is None:
        raise Refused("not_found", words(coded("no_flow", flow_id)))
    return known


@serves(api.RETRY)
async def retry_flow(request: web.Request, body: api.FlowRetryBody) -> api.RetriedSteps | Reply[api.ChangedFlow]:
    """Retry a flow: run its unsuccessful steps and all steps after them again, in the same slot.

    With `from`, the retry starts at that step. A step that has succeeded runs again only if `from` names such a step.
    `dry_run` only lists the steps.
    """
    command = RetryFlow(request.match_info["id"], own_key(request, body.from_) if body.from_ else "")
    node = node_of(request)
    state = await fresh_state(request) if body.dry_run or node.state.generation > 1 else node.state
    if problem := flaw_of_retry(state, find_run(state, command.flow_id)):
        raise ConfigError([Problem(*split_flaw(problem))])
    work = _work_of(state, command.flow_id)
    if not body.dry_run:
        if work is not None:
            await prepare_retry(node, *work)
        await commit(request, command)
        return await _response_after(request, command.flow_id)
    uids = {each.run_id.partition("/")[0] for each in await successes_of_slot(node, *work)} if work else set()
    again = steps_of_retry(state, command)
    if isinstance(again, RefusedCommand):
        raise Refused(again.code.value, words(again.detail), again.index)
    known = _find(state, command.flow_id)
    again = without_successes(state, known, again, command.start, [key for key in again if state.job_uids[key] in uids])
    repeated = set(again)
    kept = [key for key in steps_in_order(state, known) if key not in repeated]
    return api.RetriedSteps(flow=command.flow_id, again=list(again), kept=kept)


def _work_of(state: ClusterState, flow_id: str) -> tuple[Job, int, str] | None:
    """Return the first job of a flow, its slot and its origin. None: the flow or that job is gone."""
    known = find_flow(state, flow_id)
    if known is None or (job := state.jobs.get(known.flow.job_uid)) is None:
        return None
    flow = known.flow
    return job, flow.slot_ms, origin_of(state, flow.id, slot_ms=flow.slot_ms, created_ms=flow.created_ms)


@serves(api.CANCEL)
async def cancel_flow(request: web.Request, _: NoFields) -> Reply[api.ChangedFlow]:
    """Cancel the live runs of a flow, and start no further step of it.

    The response comes at once; the flow ends when the nodes have stopped its runs.
    """
    flow_id = request.match_info["id"]
    await commit(request, CancelFlow(flow_id))
    return await _response_after(request, flow_id)


@serves(api.DISMISS)
async def dismiss_flow(request: web.Request, _: NoFields) -> Reply[api.ChangedFlow]:
    """Give up the undone steps of an ended flow. They are recorded as skipped, and the flow is no problem any more."""
    flow_id = request.match_info["id"]
    await commit(request, DismissFlow(flow_id))
    return await _response_after(request, flow_id)


async def _response_after(request: web.Request, flow_id: str) -> Reply[api.ChangedFlow]:
    """Respond with the changed flow, or only with its id if the state no longer has the flow.

    A flow whose job was deleted is dropped from the state as soon as the flow ends.
    """
    state = visible_node(request).state
    known = find_flow(state, flow_id)
    return Reply(api.FlowId(id=flow_id) if known is None else await view_of(state, known), status=202)
