"""Rows for tests of the history."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path
from typing import Any

from peercron.clock import ManualClock
from peercron.core.model.history_rows import AuditEntry, HistoryRow
from peercron.node.history.history_file import HistoryFile, Retention
from tests.open_resources import AFTER_TEST

MINUTE = 60_000
#: A Monday, 00:00 UTC.
MONDAY = 1_799_625_600_000


def row(slot_ms: int, job: str = "a", **changes: Any) -> HistoryRow:
    """Return a run that started at its slot and succeeded after a minute."""
    whole = HistoryRow(
        f"uid-{job}/{slot_ms}",
        f"uid-{job}",
        f"default/{job}",
        slot_ms,
        False,
        "succeeded",
        "",
        1,
        "n1",
        slot_ms,
        slot_ms + MINUTE,
        0,
    )
    return replace(whole, **changes)


def entry(index: int, what: str = "put_job", name: str = "default/a", n: int = 1) -> AuditEntry:
    """Return an entry of the audit log from `index` minutes after MONDAY."""
    return AuditEntry(index, n, MONDAY + index * MINUTE, what, name, "default", "token ops")


def open_file(folder: Path, cluster: str = "c-1", **limits: int) -> HistoryFile:
    file = HistoryFile(folder / "history" / "runs.db", cluster, Retention(**limits), ManualClock().monotonic)
    file.open()
    AFTER_TEST.callback(file.close)
    return file
