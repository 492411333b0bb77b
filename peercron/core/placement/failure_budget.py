"""The failure budget of a parallel run (`max_failures`): when the run stops, and how it ends."""

from __future__ import annotations

from collections.abc import Sequence

from peercron.core.cluster_state import ClusterState
from peercron.core.model.policies import MaxFailures
from peercron.core.model.runs import Run, RunState, Shard
from peercron.core.placement.modes.parallel import ABSENT_NAMED_MAX, shard_name, some_names
from peercron.core.reasons import coded


def failures_allowed(budget: MaxFailures, shards: int) -> int:
    """Return how many of the shards may fail. A share is rounded down.

    >>> failures_allowed(MaxFailures(3), 50), failures_allowed(MaxFailures(5, percent=True), 50)
    (3, 2)
    """
    return shards * budget.value // 100 if budget.percent else budget.value


def is_over_budget(state: ClusterState, run: Run) -> bool:
    """Return whether more shards of a live run have failed than its `max_failures` allows."""
    budget = run.definition.max_failures if run.definition is not None else None
    if budget is None:
        return False
    counts = state.shard_counts.get(run.id)
    return (len(_failed(run)) if counts is None else counts.failed) > failures_allowed(budget, run.shards)


def outcome_by_budget(state: ClusterState, run: Run, budget: MaxFailures) -> tuple[RunState, str]:
    """Return the outcome and the reason of a run whose shards have all ended. Without any success, the run fails."""
    failed, is_over = _failed(run), is_over_budget(state, run)
    succeeded = sum(shard.state is RunState.SUCCEEDED for shard in run.ended)
    left_out = [name for name, _ in run.absent]
    if not is_over:
        left_out += [shard_name(state, run, shard) for shard in run.ended if shard.state is RunState.SKIPPED]
    reason = ""
    if failed:
        names = some_names([shard_name(state, run, shard) for shard in failed[: ABSENT_NAMED_MAX + 1]])
        first = (
            coded("labelled", failed[0].state.value, failed[0].reason) if failed[0].reason else failed[0].state.value
        )
        code = "over_budget" if is_over else "in_budget" if succeeded else "none_succeeded"
        reason = coded(code, len(failed), run.shards, str(budget), names, first)
    if left_out:
        counted = reason or coded("shards_succeeded", succeeded)
        reason = coded("with_left_out", counted, _counted_names(left_out))
    return RunState.FAILED if is_over or not succeeded else RunState.SUCCEEDED, reason


def _counted_names(names: Sequence[str]) -> str:
    """Join the first names, and say how many there are if some are not shown."""
    return some_names(names) + f" ({len(names)} in all)" * (len(names) > ABSENT_NAMED_MAX)


def _failed(run: Run) -> list[Shard]:
    """Return the shards that count against the budget."""
    return [shard for shard in run.ended if shard.state not in {RunState.SUCCEEDED, RunState.SKIPPED}]
