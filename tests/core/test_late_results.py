"""An attempt that was declared lost may report its success later. Nobody is then led to repeat its work."""

from __future__ import annotations

import pytest

from peercron.core.cluster_state import ClusterState
from peercron.core.commands.members import ExpireSession, OpenSession
from peercron.core.commands.runs import RunJob
from peercron.core.model.policies import Guarantee, Mode
from peercron.core.model.runs import AttemptState, RunState
from peercron.core.model.triggers import ManualTrigger
from peercron.views.json_rows import run_view
from peercron.views.problems.repairs import Look, RetryRun
from peercron.views.problems.run_repairs import repair_of_run
from tests.core.builders import cluster, done, finished, info, job, place, put, refused, run_row, started
from tests.core.invariants import violations

LATE = "the node reported the outcome succeeded after the attempt had been declared lost"


def run_with_lost_attempts(
    outcomes: dict[str, AttemptState], mode: Mode = Mode.PARALLEL, shards: int = 0
) -> tuple[ClusterState, str]:
    """Lose each of these nodes with its attempt. Each returns, and reports this outcome."""
    state = cluster(*outcomes)
    put(state, trigger=ManualTrigger(), mode=mode, shards=shards, guarantee=Guarantee.AT_MOST_ONCE)
    run_id = str(done(state, RunJob("default/job")).value)
    place(state)
    live = {run.attempts[0].member.removeprefix("id-"): run for run in state.runs.values() if run.attempts}
    for name, run in live.items():
        done(state, started(run))
        done(state, ExpireSession(f"id-{name}", 1))
        done(state, OpenSession(info(name), 2))
        refused(state, finished(run, outcomes[name]))
    return state, run_id


def test_a_lost_run_says_that_it_has_succeeded() -> None:
    state, run_id = run_with_lost_attempts({"a": AttemptState.SUCCEEDED}, Mode.SINGLE)
    view = run_view(state, run_row(state, run_id))
    assert view["state"] == "lost"
    assert view["reason"].endswith(f"; {LATE}")


@pytest.mark.parametrize(("late", "repair"), [(AttemptState.SUCCEEDED, Look), (AttemptState.FAILED, RetryRun)])
def test_the_repair_of_a_lost_run_is_a_retry_unless_it_has_succeeded(late: AttemptState, repair: type) -> None:
    state, run_id = run_with_lost_attempts({"a": late}, Mode.SINGLE)
    assert isinstance(repair_of_run(state, job(state, "job"), run_id), repair)


def test_lost_shards_that_have_succeeded_are_told_apart_from_the_others() -> None:
    state, run_id = run_with_lost_attempts({"a": AttemptState.SUCCEEDED, "b": AttemptState.LOST})
    view = run_view(state, run_row(state, run_id))
    assert [LATE in shard["reason"] for shard in view["shards"]] == [True, False]
    groups = view["shard_summary"]["failures"]
    assert [(group["nodes"], LATE in group["reason"]) for group in groups] == [(["a"], True), (["b"], False)]


@pytest.mark.parametrize(("level", "again"), [(4, ["id-a", "id-b", "id-c"]), (5, ["id-b", "id-c"])])
def test_a_retry_of_the_failed_shards_leaves_out_a_late_success(level: int, again: list[str]) -> None:
    outcomes = {"a": AttemptState.SUCCEEDED, "b": AttemptState.FAILED, "c": AttemptState.LOST}
    state, run_id = run_with_lost_attempts(outcomes)
    state.level = level
    done(state, RunJob("default/job", again=run_id, failed_only=True))
    assert [run.member for run in state.runs.values() if run.parent] == again


@pytest.mark.parametrize("has_nodes", [True, False])
@pytest.mark.parametrize("shards", [0, 2])
def test_a_retry_needs_no_attempt_if_all_shards_have_succeeded_late(has_nodes: bool, shards: int) -> None:
    state, run_id = run_with_lost_attempts({"a": AttemptState.SUCCEEDED, "b": AttemptState.SUCCEEDED}, shards=shards)
    for member_id in () if has_nodes else ("id-a", "id-b"):
        done(state, ExpireSession(member_id, 2))
    retry_id = str(done(state, RunJob("default/job", again=run_id, failed_only=True)).value)
    retry = run_row(state, retry_id)
    assert (retry.state, len(retry.tries), state.runs) == (RunState.SUCCEEDED, 0, {})
    assert not [problem for problem in state.problems.values() if problem.subject == "default/job"]
    assert violations(state) == []
