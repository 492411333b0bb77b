"""Ended flows, packed as bytes until they are read. `queries.runs.packed_runs` does the same with runs."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import astuple, fields
from functools import lru_cache
from json import dumps, loads
from operator import attrgetter
from typing import Any, NamedTuple

from peercron.core import rules
from peercron.core.cluster_state import ClusterState
from peercron.core.model.flows import CallArguments, Flow, Step
from peercron.core.model.jobs import Job
from peercron.core.model.runs import Run, RunState
from peercron.core.queries.flows.job_keys import current_key
from peercron.core.queries.flows.jobs_of_flow import first_job
from peercron.core.queries.runs.lookups import attempts_of, find_run
from peercron.core.row_copies import replace

#: Returns the values that an ended flow keeps of a step. `astuple` is slow, because it copies each value.
_step_values = attrgetter(*(field.name for field in fields(Step) if field.name != "is_forced"))


class KnownFlow(NamedTuple):
    """A flow, and its steps by job key. The first run of the flow is a step too."""

    flow: Flow
    steps: dict[str, Step]


def pack_flow(flow: Flow, steps: dict[str, Step]) -> bytes:
    """Pack an ended flow. The id comes first, so that `find_flow` need not unpack other flows."""
    rows = [[key, *_step_values(step)] for key, step in steps.items()]
    end = (
        None if flow.arguments else -1 if flow.takers else -2 if flow.defaults else -3
    )  # the same bytes as in older releases
    values = astuple(flow)[:end]
    if flow.arguments is not None:
        values = (*values[:-1], {"item": flow.arguments.item, "positional": flow.arguments.positional})
    return dumps([*values, rows], ensure_ascii=False, separators=(",", ":")).encode("utf-8", "surrogatepass")


def unpack_flow(packed: bytes) -> KnownFlow:
    """Return the flow that `pack_flow` packed."""
    *values, rows = loads(packed)
    values = [tuple(map(tuple, value)) if isinstance(value, list) else value for value in values]
    if isinstance(call := values[-1], dict):
        values[-1] = CallArguments(call["item"], None if call["positional"] is None else tuple(call["positional"]))
    return KnownFlow(Flow(*values), {key: _unpack_step(*step) for key, *step in rows})


#: The view of a flow looks it up several times in one turn of the event loop. `with_current_keys` copies the steps.
_unpack_last = lru_cache(maxsize=1)(unpack_flow)


def _unpack_step(run_id: str, after: list[str], state: str, *rest: Any) -> Step:
    return Step(run_id, tuple(after), RunState(state), *rest)


def with_current_keys(state: ClusterState, known: KnownFlow) -> KnownFlow:
    """Return the flow with the keys that its jobs have now; see `job_keys.current_key`."""
    flow, first = known.flow, current_key(state, known.flow.id, known.flow.job_key)
    steps = {current_key(state, step.run_id, key): step for key, step in known.steps.items()}
    return KnownFlow(flow if first == flow.job_key else replace(flow, job_key=first), steps)


def find_flow(state: ClusterState, flow_id: str) -> KnownFlow | None:
    """Return a flow that is live or still kept, or None if the flow is unknown or was dropped."""
    if flow_id in state.flows:
        return KnownFlow(state.flows[flow_id], state.flow_steps.get(flow_id, {}))
    packed = _packed_flow(state, flow_id)
    return with_current_keys(state, _unpack_last(packed)) if packed is not None else None


def has_flow(state: ClusterState, flow_id: str) -> bool:
    """Return whether `find_flow` would find the flow. Does not unpack the flow, which may have thousands of steps."""
    return flow_id in state.flows or _packed_flow(state, flow_id) is not None


def _packed_flow(state: ClusterState, flow_id: str) -> bytes | None:
    uid, start = flow_id.partition("/")[0], _start_of_packed(flow_id)
    found = next((each for each in reversed(state.ended_flows.get(uid, ())) if each.startswith(start)), None)
    return found or packed_unrepaired_flows(state, uid, flow_id).get(flow_id)


def packed_unrepaired_flows(state: ClusterState, job_uid: str, wanted: str = "") -> dict[str, bytes]:
    """Return flow id -> packed flow, for the ended flows of a job that are unrepaired.

    `wanted`: the id of a flow. If it is found at once, the others are left out.
    """
    rows = state.unrepaired_flows.get(job_uid, {}) if job_uid in state.jobs else {}
    chosen = [rows[wanted]] if wanted in rows else rows.values()
    return {row.flow_id: row.packed for row in chosen if row.packed}


def is_packed_flow(flow_id: str, packed: bytes) -> bool:
    """Return whether these bytes are the flow with this id."""
    return packed.startswith(_start_of_packed(flow_id))


def _start_of_packed(flow_id: str) -> bytes:
    return dumps([flow_id], ensure_ascii=False)[:-1].encode("utf-8", "surrogatepass") + b","


def flows_of(state: ClusterState, job_uid: str) -> Iterator[KnownFlow]:
    """Yield the live flows that this job began, newest first, and then the ended ones, last ended first."""
    for flow_id in reversed(state.live_flows.get(job_uid, ())):
        yield KnownFlow(state.flows[flow_id], state.flow_steps.get(flow_id, {}))
    for packed in reversed(state.ended_flows.get(job_uid, ())):
        yield with_current_keys(state, unpack_flow(packed))


def start_of_flow(state: ClusterState, known: KnownFlow) -> int | None:
    """Return when a flow started. If its first run got no attempt, as in a backfill, its earliest own run counts."""
    if (started_ms := start_of_first_run(state, known.flow)) is not None:
        return started_ms
    runs = (find_run(state, step.run_id) for step in known.steps.values())
    starts = (start_of_run(state, run) for run in runs if run is not None and run.flow == known.flow.id)
    return min((each for each in starts if each is not None), default=None)


def start_of_first_run(state: ClusterState, flow: Flow) -> int | None:
    """Return when the first run of a flow started, or None if it has not started yet.

    If the run has been dropped, return when the flow was created.
    """
    run = find_run(state, flow.id)
    return start_of_run(state, run) if run is not None else flow.created_ms


def start_of_run(state: ClusterState, run: Run) -> int | None:
    """Return when the first attempt of a run was granted, or None if no attempt was granted yet."""
    return min((attempt.assigned_ms for attempt in attempts_of(state, run)), default=None)


class FlowPlace(NamedTuple):
    """The sort key of a flow in the list of all flows, which is in order of creation."""

    created_ms: int
    #: Length of the id. A backfill creates many flows at one instant, and their ids end with ascending numbers.
    #: Comparing the lengths first sorts an id that ends with "-10" after one that ends with "-9".
    length: int
    flow_id: str

    @classmethod
    def of(cls, created_ms: int, flow_id: str) -> FlowPlace:
        return cls(created_ms, len(flow_id), flow_id)


def places_of_flows(state: ClusterState, job_uid: str) -> list[FlowPlace]:
    """Return the FlowPlace of each flow that this job began, newest first. Does not unpack the ended flows."""
    live = [FlowPlace.of(state.flows[flow_id].created_ms, flow_id) for flow_id in state.live_flows.get(job_uid, ())]
    ended = (*state.ended_flows.get(job_uid, ()), *packed_unrepaired_flows(state, job_uid).values())
    return sorted({*live, *map(_place, ended)}, reverse=True)


def _place(packed: bytes) -> FlowPlace:
    """Return the FlowPlace of a packed flow. A packed flow begins with `["id","uid","key",slot_ms,created_ms,…`."""
    quoted, _, _, _, created_ms, _ = packed[1:].split(b",", 5)
    return FlowPlace.of(int(created_ms), quoted[1:-1].decode())


def flow_of_slot(state: ClusterState, job: Job, run_id: str) -> str:
    """Return the id of the flow to which a run of the job belongs, or "" if no flow is found.

    Finds the flow even if the run has been dropped, or if `run_id` is the id of a slot that got no run. If the job ran
    several times in one flow, only the id of the newest run leads to that flow.
    """
    return _flow_begun_by(state, state.job_uids.get(first_job(state, job.key), ""), job, run_id)


def partial_flow_of_slot(state: ClusterState, job: Job, run_id: str) -> str:
    """Like `flow_of_slot`, for the flows that began in the middle of the chain of jobs before this one."""
    first, keys = first_job(state, job.key), [job.key]
    for key in keys:
        if key == first:
            continue
        uid = state.job_uids[key]
        if key != job.key and (flow_id := _flow_begun_by(state, uid, job, run_id)):
            return flow_id
        keys += [upstream for upstream in state.jobs[uid].definition.after if upstream not in keys]
    return ""


def _flow_begun_by(state: ClusterState, first: str, job: Job, run_id: str) -> str:
    for flow_id in reversed(state.live_flows.get(first, ())):
        step = state.flow_steps.get(flow_id, {}).get(job.key)
        if step is not None and step.run_id == run_id:
            return flow_id
    # Search the packed flows, because unpacking takes long. Only a step begins with `["job key","run id",[`.
    text = dumps([job.key, run_id, []], ensure_ascii=False, separators=(",", ":"))[:-2]
    if state.level in rules.FOLLOW_UIDS and run_id.startswith(f"{job.uid}/"):
        text = text[text.index(",") :]  # the job may have had another key
    start = text.encode("utf-8", "surrogatepass")
    ended = (*packed_unrepaired_flows(state, first).values(), *state.ended_flows.get(first, ()))
    return next((_place(each).flow_id for each in reversed(ended) if start in each), "")
