"""The durations of a job are summed up in steps, and no step hides a failure."""

from __future__ import annotations

import statistics
from contextlib import closing

from peercron.clock import ManualClock
from peercron.core.model.history_rows import HistoryRow
from peercron.node.history.durations import durations_of_job
from peercron.node.history.history_file import HistoryFile, Retention


def row(slot_ms, outcome, took_ms, key="default/a"):
    started_ms = None if took_ms is None else slot_ms
    return HistoryRow(
        f"7/{slot_ms}", "7", key, slot_ms, False, outcome, "", 1, "", started_ms, slot_ms + (took_ms or 0)
    )


def test_a_step_shows_its_failure_or_else_its_longest_success(tmp_path) -> None:
    successes = [row(slot_ms, "succeeded", slot_ms * 7 % 41) for slot_ms in range(1, 42)]
    others = [row(100, "succeeded", 900), row(101, "failed", 2), row(200, "skipped", None), row(300, "missed", None)]
    with closing(HistoryFile(tmp_path / "runs.db", "c", Retention(), ManualClock().monotonic, durable=False)) as file:
        file.open()
        file.add([*successes, *others, row(50, "failed", 1, "default/other"), row(999, "failed", 1)])
        found = file.read(lambda connection: durations_of_job(connection, "default/a", 0, 500, 100))
    assert [(step.at_ms, step.run_id, step.outcome, step.took_ms, step.slots, step.failed) for step in found.steps] == [
        (0, "7/35", "succeeded", 40, 41, 0),
        (100, "7/101", "failed", 2, 2, 1),
        (200, "7/200", "skipped", None, 1, 0),
        (300, "7/300", "missed", None, 1, 1),
    ]
    median_ms = statistics.median_low([*range(41), 900])
    assert (found.succeeded, found.median_ms, found.p95_ms, found.longest_ms) == (42, median_ms, 39, 900)
