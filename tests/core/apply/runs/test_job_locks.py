"""Locks of jobs: runs and programs wait in the same queue. A run's lock has the token of the run's attempt."""

from __future__ import annotations

from typing import Any

import pytest

from peercron.core.apply import apply
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Refusal
from peercron.core.commands.jobs import DeleteJob, PutJob
from peercron.core.commands.leases import ExpireLease
from peercron.core.commands.locks import AcquireLock, ReleaseLock
from peercron.core.commands.members import ExpireSession, OpenSession
from peercron.core.commands.pools import SetPool
from peercron.core.commands.runs import CancelRun, Contend, PlaceRun, RunJob
from peercron.core.commands.shared_state import PutKey
from peercron.core.limits import LOCK_DELAY_MS
from peercron.core.model.locks import Claim, LockKind
from peercron.core.model.policies import Misfire, MisfirePolicy, Mode, Overlap
from peercron.core.model.runs import AttemptState, RunState
from peercron.core.model.triggers import ConditionTrigger, ManualTrigger
from peercron.core.planner.planner import Planner
from peercron.core.reasons import words
from peercron.formats.jobspec.parse import read_job
from peercron.formats.jobspec.render import render_job
from tests.core.apply.coordination.test_locks import ask, holders, queue, take, waiters
from tests.core.builders import (
    NOW,
    SECOND,
    attempt_of,
    cluster,
    complaint,
    definition,
    done,
    finished,
    fired,
    info,
    job,
    only_run,
    put,
    refused,
    run_row,
)
from tests.core.invariants import violations


def run_by_hand(state: ClusterState, name: str, now_ms: int = NOW) -> str:
    """Run the job by hand and return the id of the run."""
    return str(done(state, RunJob(f"default/{name}"), now_ms).value)


def put_locked(state: ClusterState, *names: str, **more: Any) -> None:
    for name in names:
        put(state, name, trigger=ManualTrigger(), lock="default/m", **more)


def apply_plans(state: ClusterState, planner: Planner, now_ms: int = NOW) -> None:
    """Apply what the planner proposes, until it proposes nothing."""
    for _ in range(20):
        commands = planner.plan(now_ms)
        for command in commands:
            planner.settle(command, apply(state, command, now_ms))
        if not commands:
            return
    raise AssertionError("the planner does not stop proposing commands")


def states(state: ClusterState, *run_ids: str) -> list[str]:
    return [run_row(state, run_id).state.value for run_id in run_ids]


def test_an_attempt_holds_the_lock_under_its_own_token() -> None:
    state = cluster("a")
    put_locked(state, "x")
    run = run_row(state, run_by_hand(state, "x"))
    assert holders(state) == {f"run {run.id}": attempt_of(run).token}
    assert state.leases == {}, "a lock of an attempt needs no lease, because the lock ends with the attempt"
    done(state, finished(run))
    assert state.locks == {}


def test_a_job_without_a_lock_takes_none() -> None:
    state = cluster("a")
    put(state)
    fired(state, NOW + SECOND)
    assert only_run(state).state is RunState.RUNNING
    assert state.locks == state.lock_grants == {}


def test_runs_that_are_created_together_all_wait_for_the_lock() -> None:
    state = cluster("a")
    put(state, "x", lock="default/m", overlap=Overlap.ALLOW, misfire=Misfire(MisfirePolicy.ALL))
    take(state, ask("program"))
    fired(state, NOW + SECOND, NOW + 2 * SECOND, name="x")
    assert violations(state) == []
    apply_plans(state, Planner(state), NOW + 2 * SECOND)
    assert len(waiters(state)) == 2
    assert violations(state) == []


def test_a_run_does_not_overtake_a_program_that_waits_for_the_lock() -> None:
    state = cluster("a")
    put_locked(state, "x")
    token = int(done(state, ask("program", delay_ms=500)).value or 0)
    done(state, ask("next program"))
    done(state, ExpireLease(token))
    # The lock delay of 500 ms is over, but the leader has not given the lock to "next program" yet.
    run_by_hand(state, "x", NOW + 600)
    assert holders(state) == {}


def test_jobs_with_the_same_lock_run_one_after_another() -> None:
    state = cluster("a", "b")
    put_locked(state, "x", "y", "z")
    planner = Planner(state)
    runs = [run_by_hand(state, name) for name in "xyz"]
    apply_plans(state, planner)
    assert states(state, *runs) == ["running", "queued", "queued"]
    assert words(run_row(state, runs[1]).reason) == f"waits for lock default/m, held by run {runs[0]}"
    for place, run_id in enumerate(runs):
        run = run_row(state, run_id)
        assert holders(state) == {f"run {run_id}": attempt_of(run).token}
        done(state, finished(run))
        apply_plans(state, planner)
        assert states(state, *runs)[: place + 2] == ["succeeded"] * (place + 1) + ["running"] * (place < 2)
        assert violations(state) == []


def test_runs_and_programs_wait_in_one_queue() -> None:
    state = cluster("a")
    put_locked(state, "x")
    planner = Planner(state)
    token = take(state, ask("A"))
    run_id = run_by_hand(state, "x")
    queue(state, ask("B"))
    apply_plans(state, planner)
    assert waiters(state) == [f"run {run_id}", "B"]
    done(state, ReleaseLock("default", "m", token))
    assert holders(state) == {}
    apply_plans(state, planner)
    assert list(holders(state)) == [f"run {run_id}"]
    done(state, finished(run_row(state, run_id)))
    assert list(holders(state)) == ["B"]


def test_the_lock_of_a_lost_attempt_is_free_after_the_delay() -> None:
    state = cluster("a", "b")
    put_locked(state, "x", "y", nodes=("a",))
    planner = Planner(state)
    first, second = run_by_hand(state, "x"), run_by_hand(state, "y")
    apply_plans(state, planner)
    put(state, "y", trigger=ManualTrigger(), lock="default/m")
    done(state, ExpireSession("id-a", 1))
    apply_plans(state, planner, NOW + LOCK_DELAY_MS - 1)
    assert holders(state) == {}
    apply_plans(state, planner, NOW + LOCK_DELAY_MS)
    assert list(holders(state)) == [f"run {second}"], f"{first} has no node, and does not block others"
    assert attempt_of(run_row(state, second)).token > 0
    assert violations(state) == []


def test_a_cancelled_run_leaves_the_queue() -> None:
    state = cluster("a")
    put_locked(state, "x")
    token = take(state, ask("A"))
    run_id = run_by_hand(state, "x")
    queue(state, ask("B"))
    done(state, CancelRun(run_id))
    assert waiters(state) == ["B"]
    done(state, ReleaseLock("default", "m", token))
    assert list(holders(state)) == ["B"]


def test_runs_leave_the_queue_when_the_job_gets_another_lock() -> None:
    state = cluster("a")
    put_locked(state, "x")
    planner = Planner(state)
    take(state, ask("A"))
    run_id = run_by_hand(state, "x")
    done(state, PutJob(definition("x", trigger=ManualTrigger())))
    assert waiters(state) == []
    apply_plans(state, planner)
    assert states(state, run_id) == ["running"]


def test_runs_join_the_queue_in_the_order_of_their_creation() -> None:
    state = cluster("a")
    put_locked(state, "x", overlap=Overlap.ALLOW)
    planner = Planner(state)
    take(state, ask("A"))
    ids = [run_by_hand(state, "x") for _ in range(3)]
    apply_plans(state, planner)
    assert waiters(state) == [f"run {run_id}" for run_id in ids]
    assert refused(state, PlaceRun(ids[0])) is Refusal.NOT_READY


def test_a_run_takes_a_rw_lock_exclusively() -> None:
    state = cluster("a")
    put(state, trigger=ManualTrigger(), lock="default/r")
    take(state, ask("R", "r", kind=LockKind.RW, shared=True))
    assert states(state, run_by_hand(state, "job")) == ["queued"]


def test_a_retry_acquires_the_lock_again() -> None:
    state = cluster("a")
    put_locked(state, "x")
    planner = Planner(state)
    run_id = run_by_hand(state, "x")
    first = attempt_of(run_row(state, run_id)).token
    done(state, finished(only_run(state, "x"), AttemptState.LOST))
    apply_plans(state, planner, NOW + LOCK_DELAY_MS)
    second = attempt_of(run_row(state, run_id)).token
    assert second > first
    assert holders(state) == {f"run {run_id}": second}
    assert run_row(state, run_id).state is RunState.RUNNING


@pytest.mark.parametrize("wrong", ["db", "a/b/c", "/x", "a b/c"])
def test_a_definition_names_the_lock_with_its_namespace(wrong: str) -> None:
    assert complaint(cluster("a"), PutJob(definition(lock=wrong))) == "lock"


def test_jobs_toml_can_omit_the_namespace_of_the_lock() -> None:
    spec = read_job({"name": "x", "every": "1s", "shell": "true", "lock": "db"})
    assert spec.definition.lock == "default/db"
    assert render_job(spec.definition)["lock"] == "default/db"


@pytest.mark.parametrize("changes", [{"pool": "db"}, {"jitter_ms": SECOND}])
def test_a_run_that_also_waits_for_something_else_does_not_block_the_lock(changes: dict[str, Any]) -> None:
    state = cluster("a")
    done(state, SetPool("db", 0))
    put(state, "holder", trigger=ManualTrigger(), lock="default/m")
    put(state, "other", lock="default/m", **changes)
    done(state, RunJob("default/holder"))
    fired(state, NOW + SECOND, name="other")
    assert (len(state.unplaced), state.lock_waiters) == (1, {})


def test_an_edit_of_the_lock_leaves_the_locks_of_running_processes_alone() -> None:
    state = cluster("a")
    put(state, trigger=ManualTrigger(), lock="default/m")
    done(state, RunJob("default/job"))
    run = only_run(state)
    bound = {"ttl_ms": 0, "run_id": run.id, "attempt": attempt_of(run).token}
    done(state, AcquireLock("default", "n", Claim("other", 1_000, "q"), False))
    done(state, AcquireLock("default", "n", Claim("job", request="r", **bound), True, member="id-a", session=1))
    put(state, trigger=ManualTrigger(), lock="default/x")
    assert [waiter.claim.owner for waiter in state.lock_waiters["default/n"].values()] == ["job"]
    assert list(state.lock_grants["default/m"]) == [attempt_of(run).token]


def test_runs_whose_turn_has_not_come_leave_the_queues_when_overlap_changes() -> None:
    state = cluster("a")
    for changes, lines in (({"lock": "default/m"}, state.lock_waiters), ({"pool": "db"}, state.pool_lines)):
        done(state, SetPool("db", 0))
        done(state, AcquireLock("default", "m", Claim("other", 1_000, "q"), False))
        put(state, trigger=ManualTrigger(), overlap=Overlap.ALLOW, **changes)
        for _ in "abc":
            done(state, RunJob("default/job"))
        (waiting,) = lines.values()
        assert len(waiting) == 3
        put(state, trigger=ManualTrigger(), overlap=Overlap.QUEUE_ALL, **changes)
        (waiting,) = lines.values()
        assert (len(waiting), len(state.unplaced)) == (1, 1)
        done(state, DeleteJob("default/job"))


def test_a_run_with_its_lock_can_wait_for_another_lock_while_the_next_run_waits_for_the_first() -> None:
    """The first run has lock `m` and waits for lock `n`. The second run waits for `m`. This is not a deadlock."""
    state = cluster("a", "b")
    put(state, lock="default/m", overlap=Overlap.ALLOW, misfire=Misfire(MisfirePolicy.ALL))
    fired(state, NOW + SECOND, NOW + 2 * SECOND)
    first, second = (state.runs[run_id] for run_id in state.live_runs[job(state).uid])
    take(state, ask("other", "n"))
    queue(state, ask("process", "n", run_id=first.id, attempt=attempt_of(first).token))
    apply_plans(state, Planner(state))
    assert waiters(state) == [f"run {second.id}"]
    done(state, finished(first))
    apply_plans(state, Planner(state))
    assert holders(state) == {f"run {second.id}": attempt_of(run_row(state, second.id)).token}


@pytest.mark.parametrize("mode", [Mode.PARALLEL, Mode.CONTEND])
def test_a_run_that_waits_for_its_lock_does_not_block_its_own_shards_when_its_job_gets_them(mode: Mode) -> None:
    state = cluster("a")
    put_locked(state, "x")
    token, planner = take(state, ask("program")), Planner(state)
    run_id = run_by_hand(state, "x")
    put_locked(state, "x", mode=mode)
    done(state, ReleaseLock("default", "m", token))
    apply_plans(state, planner)
    if mode is Mode.CONTEND:
        done(state, Contend(run_id, "id-a", 1))
    assert list(holders(state)) == [f"run {run_id}#0"]
    assert waiters(state) == []


def test_a_run_without_a_node_does_not_block_the_lock() -> None:
    state = cluster("a")
    put_locked(state, "x", "y", nodes=("b",))
    token, planner = take(state, ask("program")), Planner(state)
    runs = [run_by_hand(state, name) for name in "xy"]
    apply_plans(state, planner)
    queue(state, ask("next"))
    done(state, ReleaseLock("default", "m", token))
    apply_plans(state, planner)
    assert (list(holders(state)), waiters(state)) == (["next"], [])
    done(state, OpenSession(info("b"), 1))
    apply_plans(state, planner)
    assert waiters(state) == [f"run {run_id}" for run_id in runs]


def test_a_key_expires_although_the_run_that_it_started_has_released_its_lock() -> None:
    state = cluster("a")
    put(state, trigger=ConditionTrigger('exists("k")'), lock="default/m")
    lease = done(state, PutKey("default", "k", b"", ttl_ms=SECOND)).index
    done(state, finished(only_run(state)))
    done(state, ExpireLease(lease))
    assert state.keys == {}


def test_a_key_expires_although_its_write_has_freed_a_lock_for_a_waiting_client() -> None:
    state = cluster("a")
    put(state, trigger=ConditionTrigger('state("k") == 1'), lock="default/m", overlap=Overlap.REPLACE)
    token = take(state, ask("holder"))
    done(state, PutKey("default", "k", b"1"))
    queue(state, ask("client"))
    done(state, ReleaseLock("default", "m", token))
    done(state, PutKey("default", "k", b"0"))
    # The condition becomes true again, so a new run replaces the one that waits for the lock.
    lease = done(state, PutKey("default", "k", b"1", ttl_ms=SECOND)).index
    apply_plans(state, Planner(state))
    assert list(holders(state)) == ["client"]
    done(state, ExpireLease(lease))
    assert (state.keys, list(holders(state))) == ({}, ["client"])
