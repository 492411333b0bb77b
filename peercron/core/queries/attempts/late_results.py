"""Results that nodes have reported after their attempts had been declared lost.

Such a result changes no outcome, because others may have acted on the loss. But it shows that the work is done.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from peercron.core import rules
from peercron.core.cluster_state import ClusterState
from peercron.core.model.runs import Attempt, AttemptState, RunState, Shard
from peercron.core.queries.runs.lookups import find_run, packed_runs_of
from peercron.core.reasons import coded

_CODE: Final = "late_result"
_SUCCEEDED: Final = coded(_CODE, AttemptState.SUCCEEDED.value)


def late_result(attempts: Sequence[Attempt]) -> str:
    """Return the late result of the last attempt, as a reason. Empty: there is none."""
    return attempts[-1].note if attempts else ""


def has_succeeded_late(attempts: Sequence[Attempt]) -> bool:
    """Return whether the last attempt was declared lost, and has then reported its success."""
    return late_result(attempts) == _SUCCEEDED


def has_run_succeeded_late(state: ClusterState, run_id: str) -> bool:
    """Return whether a run is kept, is no success, and has succeeded late.

    A repair asks this for each step of a flow. So an ended run is unpacked only if its bytes name a late result.
    """
    packed = list(packed_runs_of(state, run_id))
    if packed and run_id not in state.runs and not any(_CODE.encode() in each for each in packed):
        return False
    run = find_run(state, run_id)
    return run is not None and run.state is not RunState.SUCCEEDED and has_succeeded_late(run.attempts)


def is_shard_done(shard: Shard, level: int) -> bool:
    """Return whether a retry of the failed shards leaves out this shard."""
    return shard.state is RunState.SUCCEEDED or (level in rules.LATE_SUCCESS and has_succeeded_late(shard.attempts))
