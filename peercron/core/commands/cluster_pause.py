"""Commands that pause and resume the schedules of the whole cluster."""

from __future__ import annotations

from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class PauseCluster:
    """Pause the schedules of all jobs. Their slots are skipped, and the ledger names the pause as the reason."""


@dataclass(frozen=True, slots=True)
class ResumeCluster:
    """Resume the schedules. Jobs that were paused individually stay paused."""
