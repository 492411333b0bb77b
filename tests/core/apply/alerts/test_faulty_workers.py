"""Faulty workers open one problem for their group, which names causes and remedies and ends with the last fault."""

from __future__ import annotations

import pytest

from peercron.alerts.details import Context
from peercron.alerts.message import message_of
from peercron.core.command_result import Refusal
from peercron.core.commands.members import StopSession
from peercron.core.commands.workers import RemoveWorker, SetFaults
from peercron.core.model.workers import Fault, FaultKind
from peercron.doctor.cluster.problems import finding_of
from peercron.views.problems.problem_list import Past, list_problems
from tests.core.apply.alerts.test_lost_workers import notices, watched
from tests.core.builders import HOUR, NOW, done, refused
from tests.core.worker_builders import expiry, hosts

FULL, LATE = Fault(FaultKind.DISK, "the disk is full"), Fault(FaultKind.CLOCK, "the clock is behind")


def test_many_faulty_workers_are_one_problem_with_a_line_for_each_kind():
    state = watched(*hosts(700))
    for worker_id in state.workers:
        done(state, SetFaults(worker_id, 1, (FULL,)))
    done(state, SetFaults("h0007.1", 1, (FULL, LATE)))
    (problem,) = filter(None, list_problems(state, Past(), NOW))
    finding = finding_of(state, problem, NOW, NOW)
    assert (problem.alert.count, notices(state), finding.check) == (700, ["opened"], "workers_faulty")
    assert finding.repair.command == "peercron worker list --group web --state faulty"
    message = str(message_of(state, "prod", "ops", state.notices["ops"], context=Context("", state.now_ms)))
    for text in (finding.what, message):
        assert "more: the disk is full; make room" in text
        assert "h0007: the clock is behind; check the time service" in text


@pytest.mark.parametrize("end", ["mended", "stopped", "removed"])
def test_only_a_mended_fault_gives_an_all_clear(end):
    state = watched("v", "w")
    for worker_id in ("v.1", "w.1"):
        done(state, SetFaults(worker_id, 1, (FULL,)))
    state.now_ms += HOUR
    done(state, SetFaults("v.1", 1, ()))
    assert state.problems["workers_faulty web"].count == 1
    stop = [StopSession("w.1", 1), expiry(state, "w.1")]
    for command in {"mended": [SetFaults("w.1", 1, ())], "stopped": stop, "removed": [RemoveWorker("w.1")]}[end]:
        done(state, command)
    assert (state.problems, notices(state)) == ({}, ["opened", "recovered" if end == "mended" else "ended"])


def test_faults_need_an_open_session_and_a_short_cause():
    state = watched("v")
    assert refused(state, SetFaults("w.1", 1, (FULL,))) is Refusal.NOT_FOUND
    assert refused(state, SetFaults("v.1", 2, (FULL,))) is Refusal.STALE_SESSION
    assert refused(state, SetFaults("v.1", 1, (Fault(FaultKind.TASK, "x" * 9_999),))) is Refusal.INVALID
