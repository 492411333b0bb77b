from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pytest

from peercron.node.history import weekly_statistics
from peercron.node.history.weekly_statistics import WEEK_MS, Week, monday_before, weeks_of_job
from tests.node.history.rows import MINUTE, MONDAY, open_file, row


def test_a_week_begins_on_monday() -> None:
    assert monday_before(MONDAY) == MONDAY
    assert monday_before(MONDAY - 1) == MONDAY - WEEK_MS


def test_each_week_has_its_runs_failures_and_durations(tmp_path: Path) -> None:
    file = open_file(tmp_path)
    rows = [replace(row(MONDAY + n * MINUTE), ended_ms=MONDAY + n * MINUTE + n, peak_bytes=n) for n in range(1, 101)]
    failed = replace(row(MONDAY), outcome="failed", ended_ms=MONDAY + 9_999)
    missed = replace(row(MONDAY - MINUTE), outcome="missed", attempts=0, started_ms=None)
    file.add([*rows, failed, missed, row(MONDAY, "other")])
    this, last = file.read(lambda connection: weeks_of_job(connection, "default/a", 0, MONDAY + WEEK_MS))
    assert this == Week(MONDAY, 101, 1, 0, 50, 95, 100, None, 100)
    assert last == Week(MONDAY - WEEK_MS, 0, 0, 1, None, None, None, None, None)


def test_the_statistics_of_a_sample_are_close_to_those_of_all_runs(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    file = open_file(tmp_path)
    file.add([replace(row(MONDAY + n * MINUTE), ended_ms=MONDAY + n * MINUTE + n * 37 % 1_000) for n in range(10_000)])
    monkeypatch.setattr(weekly_statistics, "SAMPLE", 1_000)
    (week,) = file.read(lambda connection: weeks_of_job(connection, "default/a", 0, MONDAY + WEEK_MS))
    assert week.median_ms == pytest.approx(500, abs=50)
    assert week.p95_ms == pytest.approx(950, abs=25)
    assert week.longest_ms == 999
