"""The end of a call that has only one run, if a stop of its node or of its application has ended it."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from typing import Any

from peercron.core.model.runs import AttemptState
from peercron.core.names import ONE_RUN
from peercron.execution.interfaces import AttemptResult, AttemptSpec


def after_stop(spec: AttemptSpec, result: AttemptResult) -> AttemptResult:
    """Return the result to report. A lost attempt would start again, so that of such a call fails."""
    if result.outcome is not AttemptState.LOST or result.never_started or ONE_RUN not in spec.env:
        return result
    reason = f"the call does not start again, because it has no retries: {result.reason}"
    return replace(result, outcome=AttemptState.FAILED, reason=reason)


def one_run_mark(entries: Mapping[str, Any]) -> dict[str, str]:
    """Return the mark of such a call, or nothing. A record keeps it for the `env` of an adopted attempt."""
    return {ONE_RUN: "1"} if ONE_RUN in entries else {}
