"""The end of a call that has only one run, if a stop of its node or of its application has ended it."""

from __future__ import annotations

from dataclasses import replace

from peercron.core.model.runs import AttemptState
from peercron.core.names import ONE_RUN
from peercron.execution.interfaces import AttemptResult, AttemptSpec


def after_stop(spec: AttemptSpec, result: AttemptResult) -> AttemptResult:
    """Return the result to report. A lost attempt would start again, so that of such a call fails."""
    if result.outcome is not AttemptState.LOST or result.never_started or ONE_RUN not in spec.env:
        return result
    reason = f"the call does not start again, because it has no retries: {result.reason}"
    return replace(result, outcome=AttemptState.FAILED, reason=reason)
