"""Command for the audit log."""

from __future__ import annotations

from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class RecordChange:
    """Add an audit log entry for a change that was made without a command, such as the removal of a member."""

    what: str
    name: str
