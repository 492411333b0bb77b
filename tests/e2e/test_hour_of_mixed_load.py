"""Tests of hour_of_mixed_load: a short run finds no violation, and growing memory usage counts as a violation."""

from __future__ import annotations

from pathlib import Path

from tests.e2e.hour_of_mixed_load import Usage, mixed_hour


def test_nothing_is_lost_and_nothing_runs_twice_under_mixed_load(tmp_path: Path) -> None:
    violations, kills = mixed_hour(tmp_path, jobs=100, seconds=65, kill_every_s=40, seed=1)
    assert (violations, kills) == ([], 2)


def test_usage_that_grows_is_a_violation() -> None:
    level, growing = [300_000_000] * 16, [100_000_000 * minute for minute in range(1, 17)]
    assert list(Usage(level, level).violations()) == []
    assert list(Usage(growing, level).violations()) == ["memory usage grew from 650 to 1450 MB"]
