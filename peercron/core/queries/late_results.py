"""Results that nodes have reported after their attempts had been declared lost.

Such a result changes no outcome, because others may have acted on the loss. But it shows that the work is done.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from peercron.core.model.runs import Attempt, AttemptState, RunState, Shard
from peercron.core.reasons import coded

#: From this feature level on, a retry of the failed shards leaves out those that have succeeded late.
LATE_SUCCESS_LEVEL: Final = 5

_SUCCEEDED: Final = coded("late_result", AttemptState.SUCCEEDED.value)


def late_result(attempts: Sequence[Attempt]) -> str:
    """Return the late result of the last attempt, as a reason. Empty: there is none."""
    return attempts[-1].note if attempts else ""


def has_succeeded_late(attempts: Sequence[Attempt]) -> bool:
    """Return whether the last attempt was declared lost, and has then reported its success."""
    return late_result(attempts) == _SUCCEEDED


def is_shard_done(shard: Shard, level: int) -> bool:
    """Return whether a retry of the failed shards leaves out this shard."""
    return shard.state is RunState.SUCCEEDED or (level >= LATE_SUCCESS_LEVEL and has_succeeded_late(shard.attempts))
