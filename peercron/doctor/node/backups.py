"""Findings of `peercron doctor` about the backups of this node."""

from __future__ import annotations

from collections.abc import Iterator

from peercron.system.telemetry.counters import Counters
from peercron.views.findings import Finding, warning


def backup_findings(where: str, counters: Counters) -> Iterator[Finding]:
    """Yield a finding if the last try to save a backup has failed."""
    if counters.backup_problem:
        advice = "repair that folder or its disk, or name another one in --backup-dir; the node tries again each minute"
        yield warning("backup_failed", where, counters.backup_problem, advice)
