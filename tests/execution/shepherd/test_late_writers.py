"""A process that outlives its command gets time only while it writes, and only some seconds."""

from __future__ import annotations

import pytest

from peercron.execution.host_processes import Process
from peercron.execution.shepherd import late_writers


@pytest.mark.parametrize(
    ("is_filter", "writes_s", "go_on", "waited_s"),
    [
        (False, 0, False, 0.25),
        (False, 2, False, 3),
        (False, 60, False, 5),
        (True, 0, False, 5),
        (False, 60, True, 0.25),
        (True, 0, True, 0.25),
        (True, 2, True, 3),
    ],
)
def test_the_wait_ends(monkeypatch, is_filter, writes_s, go_on, waited_s):
    writers, instant = late_writers.LateWriters(), 0.25
    monkeypatch.setattr(late_writers, "_reads_pipe", lambda _: is_filter)
    monkeypatch.setattr(late_writers, "_written_bytes", lambda _: int(100 * min(instant, writes_s)))
    while writers.need_time([Process(8, 7, 0, alive=True)], instant=instant, ended_at=0, go_on=go_on):
        instant += 0.25
    assert instant == waited_s
