"""The reports of a keeper, without processes. tests/deploy has it under systemd."""

from __future__ import annotations

import os
import resource
from contextlib import nullcontext
from types import SimpleNamespace

import pytest

from peercron.execution import host_processes
from peercron.execution.job_users.keeper import Keeper
from tests.execution.guardian.guardian_in_manual_time import launch
from tests.execution.shepherd.test_memory_limit import FakeGroup


@pytest.fixture
def exits(monkeypatch):
    """The children that have exited, as (pid, status). The command has the pid 7."""
    found, usage = [], resource.getrusage(resource.RUSAGE_SELF)
    monkeypatch.setattr(host_processes, "child_exit_pipe", lambda: -1)
    monkeypatch.setattr(host_processes, "descendants", lambda _: [host_processes.Process(8, 7, 0, alive=True)])
    monkeypatch.setattr(host_processes, "session_of", lambda _: 7)
    monkeypatch.setattr(host_processes, "name_of", lambda _: "upload")
    monkeypatch.setattr(host_processes, "exited_child", lambda: found[0][0] if found else 0)
    monkeypatch.setattr(os, "wait4", lambda *_: (*found.pop(0), usage))
    monkeypatch.setattr(Keeper, "_send", lambda *_: None)
    return found


def keeper_of(**keys):
    keeper = Keeper(launch("k") | keys, SimpleNamespace(as_user=nullcontext), None, None)
    keeper._command, keeper._finish = 7, lambda: None
    return keeper


@pytest.mark.parametrize("cause", ["", "kill", "memory"])
def test_a_process_that_outlives_the_commands_end_is_released_or_ended(exits, cause):
    keeper = keeper_of(kills_background=cause == "kill")
    keeper._memory._group = FakeGroup() if cause == "memory" else None
    keeper._settle_left_behind(5.0)
    assert (keeper._is_ending, "is_released" in keeper._report) == (bool(cause), not cause)


def test_the_status_is_reported_only_when_the_work_in_the_background_has_ended(exits, monkeypatch):
    def childless():
        if not exits:
            raise ChildProcessError
        return exits[0][0]

    keeper = keeper_of()
    exits.append((7, 0))
    keeper._reap()
    assert "status" not in keeper._report
    exits.append((8, 3 << 8))
    monkeypatch.setattr(host_processes, "exited_child", childless)
    keeper._reap()
    assert keeper._report["status"] == 0
    assert keeper._command_end.failure == ("exit code 3: upload failed in the background", 3)
