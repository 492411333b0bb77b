"""Tells from the record of an attempt whether it has written output. A missing file proves nothing.

The stored record has the end of an attempt only as a sentence, so this module reads it: see `core.reasons.outcomes`.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from peercron.core.limits import SHARDS_SHOWN_MAX
from peercron.core.model.runs import LIVE_ATTEMPT_STATES, LIVE_RUN_STATES, Attempt, AttemptState, Run
from peercron.core.reasons.outcomes import OUTPUT_LOST

#: These words say that the reader of the output has died, so the report has no tail.
_READER_DIED: Final = "the peercron process that "
#: If this is the whole reason, the host has ended the attempt itself, and has reported its tail.
_HOST_STOPPED: Final = "the node was stopped"


def has_written(run: Run, attempt: Attempt) -> bool | None:
    """Return whether an attempt of a run or a shard has written output, or must be assumed to. None: unknown."""
    if attempt.output_tail or OUTPUT_LOST in attempt.reason:
        return True
    if attempt.scheduler:
        return False
    if attempt.state is AttemptState.LOST and attempt.reason != _HOST_STOPPED:
        if attempt.reason.startswith("not started: "):
            return False
        return None if attempt.started_ms is None else True
    may_be_dropped = run.shards > SHARDS_SHOWN_MAX and run.state not in LIVE_RUN_STATES and not attempt.had_no_tail
    return None if may_be_dropped or attempt.state in LIVE_ATTEMPT_STATES or _READER_DIED in attempt.reason else False


def count_outputs(run: Run, tries: Sequence[Attempt]) -> int | None:
    """Return how many attempts are not known to be silent. None: unknown, so each may have written."""
    written = [has_written(run, each) for each in tries]
    is_unknown = set(written) == {None} if run.shards > SHARDS_SHOWN_MAX else None in written
    return None if is_unknown else len(written) - written.count(False)
