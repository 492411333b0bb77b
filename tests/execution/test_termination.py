"""Ending a tree of processes: one TERM, then several KILLs with growing pauses between them."""

from __future__ import annotations

import signal

import pytest

from peercron.execution import termination
from peercron.execution.constants import SWEEP_S_MIN
from peercron.execution.termination import Termination


def test_term_is_sent_once_and_kill_again_and_again(monkeypatch: pytest.MonkeyPatch) -> None:
    sent: list[object] = []
    monkeypatch.setattr(termination, "descendants", lambda root: [root + 1])
    monkeypatch.setattr(termination, "send_signal_to_all", lambda pids, number: sent.append((pids, number)))
    monkeypatch.setattr(termination, "kill_descendants", sent.append)
    ending = Termination(7)
    for now in (10.0, 11.0):
        ending.advance(now, kill_at=12.0)
        assert ending.wake_at == 12.0, "nothing is done until the time of KILL"
    assert sent == [([8], signal.SIGTERM)]
    ending.advance(12.0, kill_at=12.0)
    ending.advance(12.0, kill_at=12.0)
    assert sent[1:] == [7]
    assert ending.wake_at == 12.0 + SWEEP_S_MIN
    ending.advance(ending.wake_at, kill_at=12.0)
    assert sent[1:] == [7, 7]
