"""The processor time and the memory of an attempt."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from peercron.execution.shepherd import resource_usage
from peercron.execution.shepherd.resource_usage import Usage, cpu_ms_of
from tests.execution.shepherd.shepherd_in_manual_time import Usage as Reported


def test_times_are_added_and_the_largest_memory_counts() -> None:
    usage = Usage(before_ms=400.0)
    assert (usage.cpu_ms, usage.peak_bytes) == (0, 0)
    reports: list[Any] = [Reported(1.0, 0.5, 7), Reported(2.0, 0.25, 3)]
    for each in reports:
        usage.add(each)
    assert (usage.cpu_ms, usage.peak_bytes) == (3_350, 7 * 1_024)


def test_the_kernel_tells_the_processor_time_of_a_living_process(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    (tmp_path / "stat").write_bytes(b"7 (a) 1 2) S 3 7 7 0 -1 4194304 104 0 0 0 30 20 9 9 20 0 1 0 4711")
    monkeypatch.setattr(resource_usage, "_TICKS_A_SECOND", 100)
    monkeypatch.setattr(
        resource_usage, "open", lambda path, mode: (tmp_path / Path(path).name).open(mode), raising=False
    )
    assert cpu_ms_of(7) == 680.0, "with the children of earlier runs"
    (tmp_path / "stat").unlink()
    assert cpu_ms_of(7) == 0.0
