"""Runs that can have thousands of shards. Their state is counted, so that a command examines only its own shard."""

from __future__ import annotations

from peercron.core import rules
from peercron.core.cluster_state import ClusterState
from peercron.core.limits import SHARD_TAILS_KEPT, SHARDS_SHOWN_MAX
from peercron.core.model.jobs import Definition
from peercron.core.model.policies import Mode
from peercron.core.model.runs import Attempt, AttemptState, Run, RunState
from peercron.core.queries.runs.lookups import find_entry, find_run

#: The only events of a shard in a run with many shards.
_FAILURES = frozenset({"retrying", RunState.FAILED.value, RunState.TIMED_OUT.value, RunState.LOST.value})


def counts_shards(definition: Definition) -> bool:
    """Return whether the runs of this job get a row in `ClusterState.shard_counts`."""
    return (
        definition.mode is Mode.PARALLEL
        and bool(definition.workers or definition.has_numbered_shards)
        and not definition.order
    )


def is_one_of_many(run: Run) -> bool:
    """Return whether this is a shard of a run with so many shards that only failures are reported in detail."""
    if not run.parent or run.shards <= SHARDS_SHOWN_MAX:
        return False
    return run.definition is None or counts_shards(run.definition)


def find_for_report(state: ClusterState, run_id: str) -> Run | None:
    """Return the run or shard that a node reports about, as `find_run` does, but no shard of a large ended run.

    Such a report comes too late, and hundreds of them would each unpack all shards.
    """
    parent_id, mark, _ = run_id.partition("#")
    if mark and state.level in rules.COUNTED_SHARDS and parent_id not in state.runs:
        entry = find_entry(state, parent_id)
        if entry is None or entry.attempts > SHARDS_SHOWN_MAX:
            return None
    return find_run(state, run_id)


def has_failed_on_node(outcome: RunState, attempts: tuple[Attempt, ...]) -> bool:
    """Return whether an ended shard did not succeed, and may have output that says why."""
    return outcome is not RunState.SUCCEEDED and any(attempt.started_ms or attempt.output_tail for attempt in attempts)


def is_output_copied(state: ClusterState, run_id: str, outcome: AttemptState) -> bool:
    """Return whether the members keep a copy of the output of an attempt that has ended with this outcome.

    They do, except in a run with more than SHARDS_SHOWN_MAX shards. There, only the first SHARD_TAILS_KEPT failed
    shards get a copy. `run_id`: the id of the shard or the run. Ask after the attempt's end was applied.
    """
    parent_id, mark, number = run_id.partition("#")
    parent = find_run(state, parent_id) if mark else None
    return parent is None or is_shard_output_copied(parent, number, outcome)


def is_shard_output_copied(parent: Run, number: str, outcome: AttemptState) -> bool:
    """Return what `is_output_copied` does, for the shard with this number."""
    if parent.shards <= SHARDS_SHOWN_MAX:
        return True
    if outcome is AttemptState.SUCCEEDED:
        return False
    failed = [str(shard.n) for shard in parent.ended if has_failed_on_node(shard.state, shard.attempts)]
    return len(failed) < SHARD_TAILS_KEPT or number in failed[:SHARD_TAILS_KEPT]


def is_event(run: Run, what: str) -> bool:
    """Return whether this step of a run or a shard goes into the event log."""
    return what in _FAILURES or not is_one_of_many(run)
