"""Mode standby: the first healthy node in the list runs the job. By default, a lost node gets the job back when it has
been healthy for a while.
"""

from __future__ import annotations

from typing import Any

import pytest

from peercron.core.apply import apply
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Refusal, Refused
from peercron.core.commands.jobs import DeleteJob, FailBack, PutJob
from peercron.core.commands.members import DrainMember, ExpireSession, OpenSession
from peercron.core.commands.runs import RunJob
from peercron.core.limits import FLAP_FORGOTTEN_MS
from peercron.core.model.placement_history import Incumbent
from peercron.core.model.policies import Failback, Mode, Retry, RetryOn
from peercron.core.model.runs import AttemptState
from peercron.core.reasons import coded, words
from tests.core.builders import (
    NOW,
    SECOND,
    attempt_of,
    cluster,
    definition,
    done,
    finished,
    info,
    job,
    node_of,
    only_run,
    put,
    refused,
)


def standby(*nodes: str, **changes: Any) -> ClusterState:
    state = cluster("b", "a", "c")
    put(state, mode=Mode.STANDBY, nodes=nodes or ("a", "b", "c"), **changes)
    return state


def next_node(state: ClusterState, now_ms: int = NOW) -> str:
    """Run the job once, and return the node of the run."""
    return next_run(state, now_ms)[0]


def next_run(state: ClusterState, now_ms: int = NOW) -> tuple[str, str]:
    """Run the job once. Return the node of the run, and why this node was chosen."""
    done(state, RunJob("default/job"), now_ms)
    run = only_run(state)
    answer = node_of(state, run), words(attempt_of(run).why)
    done(state, finished(run), now_ms)
    return answer


def die(state: ClusterState, name: str, now_ms: int = NOW) -> None:
    done(state, ExpireSession(f"id-{name}", state.members[f"id-{name}"].session), now_ms)


def restart(state: ClusterState, name: str, now_ms: int = NOW) -> None:
    done(state, OpenSession(info(name), state.members[f"id-{name}"].session + 1), now_ms)


def test_the_first_node_runs_the_job_and_the_next_takes_over_when_it_is_lost() -> None:
    state = standby()
    for _ in range(2):
        assert next_run(state) == ("a", "the first healthy node of a, b, c")
    die(state, "a")
    assert next_run(state) == ("b", "takes over from a, which cannot run the job now")
    die(state, "b")
    assert next_node(state) == "c"


def test_a_run_continues_on_the_standby_when_the_primary_is_lost() -> None:
    state = standby()
    done(state, RunJob("default/job"))
    die(state, "a")
    assert node_of(state, only_run(state)) == "b"


def test_the_job_returns_to_the_first_node_only_after_a_healthy_period() -> None:
    state = standby()
    die(state, "a")
    assert next_node(state) == "b"
    restart(state, "a", NOW + SECOND)
    assert next_run(state, NOW + 31 * SECOND) == (
        "b",
        "stands in for a, which has been healthy for 30 s of the required 60 s",
    )
    assert next_run(state, NOW + 61 * SECOND - 1) == (
        "b",
        "stands in for a, which has been healthy for 59 s of the required 60 s",
    )
    assert next_run(state, NOW + 61 * SECOND) == ("a", "took the job back from b after being healthy for 60 seconds")
    assert next_node(state, NOW + 62 * SECOND) == "a"


def test_failback_does_not_move_a_live_run() -> None:
    state = standby()
    die(state, "a")
    done(state, RunJob("default/job"))
    restart(state, "a")
    done(state, DrainMember("id-c"), NOW + 3_600 * SECOND)
    assert node_of(state, only_run(state)) == "b"


@pytest.mark.parametrize(("level", "node"), [(2, "a"), (3, "b")])
def test_a_retry_on_the_same_node_does_not_move_to_a_primary_that_is_healthy_again(level: int, node: str) -> None:
    state = standby(retry=Retry(1, base_ms=0, on=RetryOn.SAME_NODE))
    die(state, "a")
    done(state, RunJob("default/job"))
    restart(state, "a")
    state.level = level  # set after the restart, because a new session raises the level
    done(state, finished(only_run(state), AttemptState.FAILED), NOW + 60 * SECOND)
    assert node_of(state, only_run(state)) == node
    done(state, finished(only_run(state)), NOW + 60 * SECOND)
    assert next_node(state, NOW + 60 * SECOND) == "a", "the job returns between two runs"


def test_an_unstable_primary_does_not_get_the_job_back() -> None:
    state = standby(failback_after_ms=10 * SECOND)
    die(state, "a")
    assert next_node(state) == "b"
    now = NOW
    for _ in range(200):
        restart(state, "a", now := now + 1_500)
        assert next_node(state, now) == "b"
        die(state, "a", now := now + 1_500)
        assert next_node(state, now) == "b"
    assert state.wellness["id-a"].falls == 201


def test_frequent_failures_extend_the_time_before_failback() -> None:
    state = standby(failback_after_ms=10 * SECOND)
    for _ in range(3):
        die(state, "a")
        next_node(state)
        restart(state, "a")
    assert (
        next_run(state, NOW + 39 * SECOND)[1]
        == "stands in for a, which has been healthy for 39 s of the required 40 s (extended after 3 failures)"
    )
    assert next_node(state, NOW + 40 * SECOND) == "a"
    # Old failures are forgotten.
    now = NOW + 40 * SECOND + FLAP_FORGOTTEN_MS
    die(state, "a", now)
    assert next_node(state, now) == "b"
    restart(state, "a", now)
    assert next_node(state, now + 9 * SECOND) == "b"
    assert next_node(state, now + 10 * SECOND) == "a"


def test_a_restart_without_an_expired_session_resets_the_health() -> None:
    state = standby()
    die(state, "a")
    next_node(state)
    restart(state, "a")
    restart(state, "a", NOW + 59 * SECOND)  # the session of "a" did not expire before this restart
    assert next_node(state, NOW + 61 * SECOND) == "b"
    assert state.wellness["id-a"].falls == 2


def test_undraining_resets_the_health_but_is_no_failure() -> None:
    state = standby()
    done(state, DrainMember("id-a"))
    assert next_node(state) == "b"
    done(state, DrainMember("id-a", drained=False), NOW + SECOND)
    assert next_node(state, NOW + 60 * SECOND) == "b"
    assert next_node(state, NOW + 61 * SECOND) == "a"
    assert state.wellness["id-a"].falls == 0


@pytest.mark.parametrize("failback", [Failback.MANUAL, Failback.NEVER])
def test_manual_failback_waits_for_an_operator(failback: Failback) -> None:
    state = standby(failback=failback)
    die(state, "a")
    next_node(state)
    restart(state, "a")
    assert next_run(state, NOW + 3_600 * SECOND) == ("b", f"stands in for a (failback = {failback.value})")
    if failback is Failback.NEVER:
        assert refused(state, FailBack("default/job")) is Refusal.CONFLICT
    else:
        assert done(state, FailBack("default/job")).value == "a"
        assert next_node(state) == "a"
    die(state, "b")
    assert next_node(state) == "a"


def test_an_operator_can_fail_back_at_once() -> None:
    state = standby()
    die(state, "a")
    next_node(state)
    restart(state, "a")
    assert done(state, FailBack("default/job")).value == "a"
    assert next_node(state) == "a"
    why = coded("failback_done", "a")  # the job is on its first healthy node already
    assert apply(state, FailBack("default/job"), NOW) == Refused(state.index, Refusal.CONFLICT, why)


def test_failback_is_refused_in_other_modes_and_without_a_healthy_node() -> None:
    state = standby()
    put(state, "other")
    assert refused(state, FailBack("default/other")) is Refusal.INVALID
    assert refused(state, FailBack("default/nobody")) is Refusal.NOT_FOUND
    for name in ("a", "b", "c"):
        die(state, name)
    assert refused(state, FailBack("default/job")) is Refusal.NOT_READY


def test_a_node_that_lost_a_run_keeps_the_job_but_not_that_run() -> None:
    state = standby()
    done(state, RunJob("default/job"))
    done(state, finished(only_run(state), AttemptState.LOST))
    assert node_of(state, only_run(state)) == "b"
    done(state, finished(only_run(state)))
    assert next_node(state) == "a"


def test_without_a_list_the_nodes_are_in_the_order_in_which_they_joined() -> None:
    state = standby()
    put(state, mode=Mode.STANDBY, nodes=())
    assert next_node(state) == "b"  # "b" was the first node that joined


def test_the_current_node_is_forgotten_when_the_job_is_deleted_or_leaves_the_mode() -> None:
    state = standby()
    next_node(state)
    assert state.incumbents[job(state).uid].member == "id-a"
    done(state, PutJob(definition()))
    assert state.incumbents == {}
    put(state, mode=Mode.STANDBY)
    next_node(state)
    done(state, DeleteJob("default/job"))
    assert state.incumbents == {}


def test_the_current_node_is_recorded_with_the_time_of_the_takeover() -> None:
    state = standby()
    for now_ms in (NOW, NOW + SECOND):
        assert next_node(state, now_ms) == "a"
        assert state.incumbents[job(state).uid] == Incumbent("id-a", NOW)
    die(state, "a", NOW + 2 * SECOND)
    assert next_node(state, NOW + 3 * SECOND) == "b"
    assert state.incumbents[job(state).uid] == Incumbent("id-b", NOW + 3 * SECOND)
