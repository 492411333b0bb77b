"""Says how the runs before a join will be paired; see `peercron.core.model.joins`."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from datetime import datetime

from peercron.core.cluster_state import ClusterState
from peercron.core.model.dependencies import cycle
from peercron.core.model.jobs import Definition, Job
from peercron.core.model.policies import Require
from peercron.core.names import short_name
from peercron.core.queries.flows.joins import is_join, job_of, scheduled_jobs
from peercron.core.schedule.calendars import next_included_slot, zone_of
from peercron.core.schedule.pairing import partner_slot, rarest
from peercron.core.schedule.slots import depends_on_uid


def notes_on_join(
    state: ClusterState, definition: Definition, planned: Mapping[str, Definition], now_ms: int
) -> Iterator[str]:
    """Yield a note if the job will pair slots. `planned`: the definitions that are applied together with it, by key."""
    graph = _with_upstream_jobs(state, definition, planned) if len(definition.after) > 1 else None
    if graph is None or not is_join(graph, job_of(graph, definition.key)):
        return
    leading = rarest(scheduled_jobs(graph, definition.key), graph.calendars)
    if leading is not None and definition.require is not Require.ANY_SUCCEEDED:
        yield from _notes_on_pairing(graph, definition, leading, now_ms)


def _notes_on_pairing(graph: ClusterState, definition: Definition, leading: Job, now_ms: int) -> Iterator[str]:
    clocks = {key: rarest(scheduled_jobs(graph, key), graph.calendars) for key in definition.after}
    others = {key: clock for key, clock in clocks.items() if clock is not None and clock is not leading}
    unscheduled = [short_name(key) for key, clock in clocks.items() if clock is None]
    name = short_name(leading.key)
    note = f"after: the job runs once for each slot of {name}"
    if others:
        note += f", with the slot of {' and of '.join(map(short_name, others))} that is nearest in time"
        join_slot_ms = next_included_slot(leading, graph.calendars, now_ms)
        if join_slot_ms is not None and not any(map(_has_unknown_times, (leading, *others.values()))):
            slots = {key: partner_slot(clock, join_slot_ms, leading, graph.calendars) for key, clock in others.items()}
            pairs = [f"{short_name(key)} {_local_time(others[key], slot_ms)}" for key, slot_ms in slots.items()]
            note += f"; next: {name} {_local_time(leading, join_slot_ms)} + {' + '.join(pairs)}"
    yield note
    if unscheduled:
        yield (
            f"after: a run of {' or '.join(unscheduled)} has no schedule, and counts for the nearest slot of {name}; "
            "a slot without such a run is skipped, and is a problem"
        )


def _with_upstream_jobs(
    state: ClusterState, last: Definition, planned: Mapping[str, Definition]
) -> ClusterState | None:
    """Return a state with only this job and all jobs before it, as planned. None: `apply` will refuse them."""
    graph, left = ClusterState(calendars=state.calendars), [last.key]
    while left:
        key = left.pop()
        if key in graph.job_uids:
            continue
        present = job_of(state, key) if key in state.job_uids else None
        definition = last if key == last.key else planned.get(key) or (present.definition if present else None)
        if definition is None:
            return None
        uid = graph.job_uids[key] = present.uid if present is not None else key
        graph.jobs[uid] = Job(uid, definition, 0, 0, 0)
        left += definition.after
    return None if cycle([last.key], lambda key: job_of(graph, key).definition.after) else graph


def _has_unknown_times(job: Job) -> bool:
    """Return whether the job is new and has `H` in its schedule, whose value depends on the uid that it will get."""
    return job.uid == job.key and depends_on_uid(job.definition.trigger)


def _local_time(job: Job, at_ms: int) -> str:
    trigger = job.definition.trigger
    zone = zone_of(trigger)
    at = datetime.fromtimestamp(at_ms // 1_000, zone)
    return f"{at:%a %Y-%m-%d %H:%M}" + (f":{at:%S}" if at.second else "") + f" {at:%Z}"
