"""The invariant for overlap policies lets the retry of a flow wait behind a live run, and exempts no other run."""

from __future__ import annotations

import pytest

from peercron.core.apply.runs import runs
from peercron.core.cluster_state import ClusterState
from peercron.core.commands import Command
from peercron.core.commands.runs import RetryFlow, RunJob
from peercron.core.queries.slots.misfire_and_overlap import Admission
from tests.core.apply.flows.test_flows import FAILED, MONDAY, TUESDAY, begin, end, pipeline
from tests.core.builders import done
from tests.core.invariants import History

EXTRACT = "default/extract"


def failed_monday_and_live_tuesday() -> tuple[ClusterState, str]:
    """Return a state whose job `extract` forbids overlap and is running, and the id of its failed run and flow."""
    state = pipeline(is_forbid_explicit=True)
    begin(state, MONDAY)
    monday = end(state, "extract", FAILED).id
    begin(state, TUESDAY)
    return state, monday


def overlaps_after(state: ClusterState, command: Command) -> list[str]:
    """Apply the command, and return the violations of overlap policies that it causes."""
    history = History(live_runs=dict(state.live_runs))
    done(state, command)
    return [problem for problem in history.violations(state, command) if "overlap policy" in problem]


def ignore_the_policy(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(runs, "admission", lambda *_, **__: Admission.QUEUE)


def test_the_retry_of_a_flow_may_wait_behind_a_live_run() -> None:
    state, monday = failed_monday_and_live_tuesday()
    assert overlaps_after(state, RetryFlow(monday)) == []
    assert len(state.live_runs[state.job_uids[EXTRACT]]) == 2


def test_the_retry_of_a_flow_must_not_start_beside_a_live_run(monkeypatch: pytest.MonkeyPatch) -> None:
    state, monday = failed_monday_and_live_tuesday()
    monkeypatch.setattr(runs, "turn_has_come", lambda *_: True)
    monkeypatch.setattr(runs, "runs_in_turn", lambda state, job: list(state.live_runs[job.uid]))
    assert overlaps_after(state, RetryFlow(monday))


def test_the_retry_of_a_single_run_is_not_exempt(monkeypatch: pytest.MonkeyPatch) -> None:
    state, monday = failed_monday_and_live_tuesday()
    ignore_the_policy(monkeypatch)
    assert overlaps_after(state, RunJob(EXTRACT, again=monday))


def test_only_a_repair_is_no_obstacle_for_later_runs(monkeypatch: pytest.MonkeyPatch) -> None:
    state, monday = failed_monday_and_live_tuesday()
    done(state, RetryFlow(monday))
    end(state, "extract")
    assert overlaps_after(state, RunJob(EXTRACT)) == []
    end(state, "extract")
    ignore_the_policy(monkeypatch)
    assert overlaps_after(state, RunJob(EXTRACT))
