"""Compares a flow with the other flows of its job: when its steps usually run, which were slow, which failed alike."""

from __future__ import annotations

import sqlite3
from collections.abc import Iterable, Sequence
from statistics import median_low
from typing import Final

from peercron.core.cluster_state import ClusterState
from peercron.core.queries.flows.packed_flows import (
    FlowPlace,
    KnownFlow,
    find_flow,
    places_of_flows,
    start_of_first_run,
)
from peercron.errors import Refused
from peercron.formats.api import flows as api
from peercron.node.history.queries import find_run
from peercron.node.history.slot_outcomes import DURATIONS_MIN
from peercron.node.port import NodePort
from peercron.system.cooperative_iteration import iterate_cooperatively, list_cooperatively
from peercron.system.text.error_lines import ErrorLine
from peercron.units import parse_instant_ms
from peercron.views.runs.error_lines import FAILURES, error_line, error_line_by_id
from peercron.views.runs.flows import flow_view_in_parts
from peercron.views.runs.history import LAST_LINE_LENGTH_MAX
from peercron.views.runs.long_runs import LONG_FACTOR, LONG_MS_MIN

#: The flows of a job are listed in pages of this size. The usual times come from a page and the one before it.
FLOWS_LISTED: Final = 12
#: Earlier failures are searched for this many failed steps of a flow.
FAILED_STEPS_MAX: Final = 20

_FAILED: Final = frozenset(state.value for state in FAILURES)


async def compare(node: NodePort, chosen: KnownFlow) -> api.FlowComparison:
    """Return the page of flows that has the chosen one, and what is usual for them."""
    state = node.state
    places = places_of_flows(state, chosen.flow.job_uid)
    others = await list_cooperatively(find_flow(state, each.flow_id) for each in places)
    known = [chosen, *(each for each in others if each is not None and each.flow.id != chosen.flow.id)]
    known.sort(key=lambda each: (each.flow.slot_ms, FlowPlace.of(each.flow.created_ms, each.flow.id)), reverse=True)
    index = known.index(chosen)
    first = index - index % FLOWS_LISTED
    near = known[first : first + 2 * FLOWS_LISTED]
    flows = [await view_of(state, each) for each in near]
    # A flow without its first run has done only a part of the work, so its times are not the usual ones.
    whole = {each.flow.id for each in near if start_of_first_run(state, each.flow) is not None}
    flow, earlier = flows[index - first], flows[index - first + 1 :]
    steps = {each["id"]: {step["job"]: step for step in each["steps"]} async for each in iterate_cooperatively(flows)}
    usual = {job: _usual_step(job, flows, steps, whole) async for job in iterate_cooperatively(steps[flow["id"]])}
    for job, other in (await _same_errors(node, flow, earlier, steps)).items():
        usual[job]["same_error"] = {"id": other["id"], "scheduled_for": other["scheduled_for"]}
    return {
        "flows": await list_cooperatively(_compared(each, usual) for each in reversed(flows[:FLOWS_LISTED])),
        "earlier": known[index + 1].flow.id if index + 1 < len(known) else None,
        "later": known[index - 1].flow.id if index else None,
        "usual_ms": _median(
            each["duration_ms"] for each in flows if each["state"] == "succeeded" and each["id"] in whole
        ),
        "steps": usual,
    }


async def view_of(state: ClusterState, known: KnownFlow) -> api.FlowView:
    """Return the JSON of a flow, and let other tasks run in between."""
    (view,) = [each async for each in iterate_cooperatively(flow_view_in_parts(state, known)) if each is not None]
    return view


def _median(values: Iterable[int | None]) -> int | None:
    known = [value for value in values if value is not None]
    return median_low(known) if len(known) >= DURATIONS_MIN else None


def _usual_step(
    job: str, flows: Sequence[api.FlowView], steps: dict[str, dict[str, api.StepView]], whole: set[str]
) -> api.UsualStep:
    found = [(flow, steps[flow["id"]].get(job)) for flow in flows]
    successes = [(flow, step) for flow, step in found if step is not None and step["state"] == "succeeded"]
    starts = (
        max(0, parse_instant_ms(step["started_at"]) - parse_instant_ms(flow["started_at"]))
        for flow, step in successes
        if step["started_at"] and flow["started_at"] and flow["id"] in whole
    )
    return {"start_ms": _median(starts), "took_ms": _median(step["duration_ms"] for _, step in successes)}


def _compared(flow: api.FlowView, usual: dict[str, api.UsualStep]) -> api.ComparedFlow:
    slow = [
        step["job"]
        for step in flow["steps"]
        if step["job"] in usual
        and (usual_ms := usual[step["job"]]["took_ms"]) is not None
        and (step["duration_ms"] or 0) > max(LONG_MS_MIN, LONG_FACTOR * usual_ms)
    ]
    return {
        "id": flow["id"],
        "scheduled_for": flow["scheduled_for"],
        "state": flow["state"],
        "duration_ms": flow["duration_ms"],
        "steps": {step["job"]: step["state"] for step in flow["steps"]},
        "slow": slow,
    }


async def _same_errors(
    node: NodePort, flow: api.FlowView, earlier: Sequence[api.FlowView], steps: dict[str, dict[str, api.StepView]]
) -> dict[str, api.FlowView]:
    """Return, for each failed step, the newest earlier flow in which it failed with the same error line."""
    failed = [step["job"] for step in flow["steps"] if step["state"] in _FAILED][:FAILED_STEPS_MAX]

    runs = {
        (of["id"], job): step["run"]
        for of in (flow, *earlier)
        for job in failed
        if (step := steps[of["id"]].get(job)) and step["run"] and step["state"] in _FAILED
    }
    # Long lines are shortened as in the history, so that the lines from both places can be equal.
    kept = {
        run_id: error_line_by_id(node.state, run_id, LAST_LINE_LENGTH_MAX)
        async for run_id in iterate_cooperatively(runs.values())
    }

    def line(connection: sqlite3.Connection, of: api.FlowView, job: str) -> str:
        run_id = runs.get((of["id"], job), "")
        row = find_run(connection, run_id) if run_id and not kept[run_id].text else None
        found = kept.get(run_id, ErrorLine()) if row is None else error_line(row.last_line)
        return found.text if found.is_error else ""

    def search(connection: sqlite3.Connection) -> dict[str, api.FlowView]:
        lines = {job: line(connection, flow, job) for job in failed}
        return {
            job: other for other in earlier[::-1] for job in failed if line(connection, other, job) == lines[job] != ""
        }

    try:
        return await node.history.ask(search) if failed else {}
    except Refused:  # this node has no history now
        return {}
