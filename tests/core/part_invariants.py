"""Invariants of the live runs of jobs with `for_each`."""

from __future__ import annotations

from collections.abc import Iterator

from peercron.core.cluster_state import ClusterState
from peercron.core.limits import RESULTS_PER_FLOW_BYTES_MAX
from peercron.core.model.runs import Run, RunState


def part_violations(state: ClusterState) -> Iterator[str]:
    for run in state.runs.values():
        has_list = not run.parent and run.definition is not None and run.definition.for_each is not None
        if has_list != (run.elements is not None):
            yield f"run {run.id} must have a list exactly if it has begun with for_each, and is no part"
        elif has_list:
            yield from _parts(state, run)


def _parts(state: ClusterState, run: Run) -> Iterator[str]:
    live = [each.shard for each in state.runs.values() if each.parent == run.id]
    if sorted([*live, *(part.n for part in run.ended)]) != list(range(len(run.elements or ()))):
        yield f"run {run.id} has not exactly one part for each element"
    results = run.part_results or ()
    succeeded = {part.n for part in run.ended if part.state is RunState.SUCCEEDED}
    if any(result and n not in succeeded for n, result in enumerate(results)):
        yield f"run {run.id} has a result of a part without a success"
    if sum(map(len, results)) > RESULTS_PER_FLOW_BYTES_MAX or any(attempt.result for attempt in run.tries):
        yield f"run {run.id} keeps more results than a flow can pass on"
