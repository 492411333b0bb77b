"""A node gets no more attempts than it can take. Every run that waits for a free place starts sooner or later."""

from __future__ import annotations

from collections import Counter
from random import Random
from typing import Any

import pytest

from peercron.core import placement
from peercron.core.apply import apply
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Refusal, Refused
from peercron.core.commands import Command
from peercron.core.commands.health_results import ReportHealth
from peercron.core.commands.locks import AcquireLock, ReleaseLock
from peercron.core.commands.members import DrainMember, ExpireSession, OpenSession
from peercron.core.commands.pools import SetPool
from peercron.core.commands.runs import AttemptReady, AttemptStarted, CancelRun, PlaceRun, RunJob
from peercron.core.limits import (
    BARRIER_MS_MAX,
    CALLS_PER_UNSTARTED,
    NODE_RUNS_MAX,
    NODE_RUNS_MAX_MAX,
    NODE_UNSTARTED_MAX,
)
from peercron.core.model.health_checks import Check, EndpointProbe, HealthReport
from peercron.core.model.jobs import Job
from peercron.core.model.locks import Claim
from peercron.core.model.policies import Concurrency, Guarantee, Mode, Overlap, Retry
from peercron.core.model.runs import AttemptState, Run
from peercron.core.model.task_kinds import HttpTask, TcpTask
from peercron.core.model.triggers import AtTrigger, ManualTrigger
from peercron.core.placement import members_to_wait_for
from peercron.core.placement.shard_actions import at_barrier, live_shards
from peercron.core.planner.planner import Planner, free_places, runs_with_room
from peercron.core.queries.pools.capacity import room_on
from peercron.doctor.cluster.jobs import WAITS_LONG_MS, of_full_nodes, of_waiting
from peercron.views.findings import Severity
from peercron.views.jobs.explain import explain
from tests.core.builders import NOW, attempt_of, cluster, done, finished, info, only_run, put, refused, started
from tests.core.invariants import violations

COMMANDS_MAX = 10_000


def apply_plans(state: ClusterState, planner: Planner) -> list[Command]:
    """Plan and apply until nothing is left to do. The number of commands is limited, so an endless loop fails."""
    applied: list[Command] = []
    while commands := planner.plan(NOW):
        for command in commands:
            planner.settle(command, apply(state, command, NOW))
        applied += commands
        assert len(applied) < COMMANDS_MAX, "the planner proposes the same commands again and again"
    due_ms = planner.next_due_ms()
    assert due_ms is None or due_ms > NOW, "the planner proposed nothing, so its next work is later"
    return applied


def burst(state: ClusterState, count: int, **changes: object) -> Planner:
    """Create `count` jobs that are due now, and place as many of their runs as there is room for."""
    for n in range(count):
        put(state, f"job-{n}", trigger=AtTrigger(NOW), **changes)
    planner = Planner(state)
    apply_plans(state, planner)
    return planner


def live(state: ClusterState, node: str) -> list[str]:
    return list(state.live_attempts.get(f"id-{node}", ()))


def start(state: ClusterState, run_id: str) -> None:
    done(state, AttemptStarted(run_id, state.runs[run_id].attempts[-1].token, NOW))


def test_a_burst_is_started_in_portions_and_every_run_has_one_attempt() -> None:
    state = cluster("a", "b")
    planner = burst(state, 100)
    attempts = Counter[str]()
    while state.live_attempts:
        for node in "ab":
            assert len(live(state, node)) <= NODE_UNSTARTED_MAX
        run_id = next(run_id for node in "ab" for run_id in live(state, node))
        attempts[run_id] += 1
        done(state, finished(state.runs[run_id]))
        apply_plans(state, planner)
    assert sorted(attempts.values()) == [1] * 100
    assert not state.unplaced


def test_no_more_runs_are_proposed_than_there_is_room_for() -> None:
    state = cluster("a")
    for n in range(NODE_UNSTARTED_MAX + 9):
        put(state, f"job-{n}", trigger=AtTrigger(NOW))
    planner, refusals = Planner(state), 0
    for _ in range(NODE_UNSTARTED_MAX + 9):
        for command in planner.plan(NOW):
            verdict = apply(state, command, NOW)
            refusals += isinstance(verdict, Refused)
            planner.settle(command, verdict)
    assert (len(live(state, "a")), refusals) == (NODE_UNSTARTED_MAX, 0)


@pytest.mark.parametrize("task", [HttpTask("GET", "http://localhost/"), TcpTask("localhost", 9)])
def test_a_node_gets_more_unstarted_calls_than_commands(task: HttpTask | TcpTask) -> None:
    state, most = cluster("a"), CALLS_PER_UNSTARTED * NODE_UNSTARTED_MAX
    planner = burst(state, most + 9, task=task)
    assert len(live(state, "a")) == most
    start(state, live(state, "a")[0])
    done(state, finished(state.runs[live(state, "a")[1]]))
    apply_plans(state, planner)
    assert len(live(state, "a")) == most + 1
    assert list(violations(state)) == []


def test_a_node_gets_no_more_at_most_once_calls_than_commands() -> None:
    state = cluster("a")
    burst(state, NODE_UNSTARTED_MAX + 9, task=HttpTask("GET", "http://localhost/"), guarantee=Guarantee.AT_MOST_ONCE)
    assert len(live(state, "a")) == NODE_UNSTARTED_MAX


def test_unstarted_calls_and_commands_share_the_room_of_a_node() -> None:
    state = cluster("a")
    for n in range(3 * CALLS_PER_UNSTARTED):
        put(state, f"call-{n}", trigger=ManualTrigger(), task=HttpTask("GET", "http://localhost/"))
        done(state, RunJob(f"default/call-{n}"))
    calls = live(state, "a")
    planner = burst(state, NODE_UNSTARTED_MAX)
    assert len(live(state, "a")) == len(calls) + NODE_UNSTARTED_MAX - 3
    put(state, "call-0", trigger=ManualTrigger())  # the job becomes a command, but its live attempt is still a call
    for run_id in calls:
        start(state, run_id)
    apply_plans(state, planner)
    assert len(live(state, "a")) == len(calls) + NODE_UNSTARTED_MAX
    assert list(violations(state)) == []


def test_a_started_attempt_makes_room_until_the_node_is_full() -> None:
    state = cluster("a")
    planner = burst(state, NODE_RUNS_MAX + 3)
    for _ in range(NODE_RUNS_MAX):
        start(state, next(run_id for run_id in live(state, "a") if state.runs[run_id].attempts[-1].started_ms is None))
        apply_plans(state, planner)
    assert (len(live(state, "a")), room_on(state, "id-a")) == (NODE_RUNS_MAX, 0)
    assert len(state.unplaced) == 3
    done(state, finished(state.runs[live(state, "a")[0]]))
    apply_plans(state, planner)
    assert len(state.unplaced) == 2


def test_runs_for_a_busy_node_do_not_delay_others_and_start_when_it_has_room() -> None:
    state = cluster("a", "b")
    planner = burst(state, NODE_UNSTARTED_MAX + 20, nodes=("a",))
    put(state, "anywhere", trigger=AtTrigger(NOW))
    apply_plans(state, planner)
    assert [state.runs[run_id].job_key for run_id in live(state, "b")] == ["default/anywhere"]
    for _ in range(20):
        done(state, finished(state.runs[live(state, "a")[0]]))
        apply_plans(state, planner)
    assert not state.unplaced


@pytest.mark.parametrize("mode", [Mode.STANDBY, Mode.TURNS])
def test_a_busy_node_does_not_change_the_order_of_nodes(mode: Mode) -> None:
    state = cluster("a", "b")
    planner = burst(state, NODE_UNSTARTED_MAX, nodes=("a",))
    put(state, "ordered", trigger=AtTrigger(NOW), mode=mode, nodes=("a", "b"))
    apply_plans(state, planner)
    (run_id,) = state.unplaced
    done(state, finished(state.runs[live(state, "a")[0]]))
    apply_plans(state, planner)
    assert run_id in live(state, "a")


def test_a_shard_waits_for_its_busy_node() -> None:
    state = cluster("a", "b")
    planner = burst(state, NODE_UNSTARTED_MAX, nodes=("a",))
    put(state, "everywhere", trigger=AtTrigger(NOW), mode=Mode.PARALLEL)
    apply_plans(state, planner)
    run = only_run(state, "everywhere")
    assert [run_id for run_id in state.unplaced if run_id.startswith(run.id)] == [f"{run.id}#0"]
    done(state, finished(state.runs[live(state, "a")[0]]))
    apply_plans(state, planner)
    assert f"{run.id}#0" in live(state, "a")


def test_room_that_appears_while_a_refusal_is_on_its_way_is_used() -> None:
    state = cluster("a")
    planner = burst(state, NODE_UNSTARTED_MAX - 1)
    for name in ("x", "y"):
        put(state, name, trigger=AtTrigger(NOW + 1), overlap=Overlap.ALLOW)
    done(state, RunJob("default/x"))
    done(state, RunJob("default/y"))
    (waiting,) = state.unplaced
    command = PlaceRun(waiting)
    refusal = apply(state, command, NOW)
    assert isinstance(refusal, Refused)
    planner.observe()
    planner._placing[waiting] = command
    done(state, finished(state.runs[live(state, "a")[0]]))
    planner.settle(command, refusal)
    apply_plans(state, planner)
    assert waiting in live(state, "a")


def limit_runs(state: ClusterState, node: str, runs_max: int) -> None:
    """Let the node report a changed `runs_max`. Its open session continues."""
    done(state, OpenSession(info(node, runs_max=runs_max), 1))


def test_a_node_gets_as_many_attempts_as_its_setting_allows() -> None:
    state = cluster("a", "b")
    limit_runs(state, "a", 2)
    planner = burst(state, 6)
    assert (len(live(state, "a")), len(live(state, "b")), len(state.unplaced)) == (2, 4, 0)
    limit_runs(state, "a", 1)
    assert (room_on(state, "id-a"), len(live(state, "a"))) == (0, 2)
    limit_runs(state, "b", 4)
    put(state, "late", trigger=AtTrigger(NOW))
    apply_plans(state, planner)
    (late,) = state.unplaced
    limit_runs(state, "a", 3)
    apply_plans(state, planner)
    assert late in live(state, "a")


def test_a_node_cannot_report_an_invalid_limit_of_attempts() -> None:
    state = cluster("a")
    for runs_max in (0, -1, NODE_RUNS_MAX_MAX + 1):
        assert refused(state, OpenSession(info("a", runs_max=runs_max), 1)) is Refusal.INVALID
        assert refused(state, OpenSession(info("b", runs_max=runs_max), 1)) is Refusal.INVALID
    assert state.members["id-a"].info == info("a")


def test_other_details_of_a_member_do_not_change_within_its_session() -> None:
    state = cluster("a")
    assert refused(state, OpenSession(info("a", runs_max=2, dc="east"), 1)) is Refusal.CONFLICT


def test_explain_and_doctor_show_runs_that_wait_for_a_place() -> None:
    state = cluster("a")
    limit_runs(state, "a", 2)
    planner = burst(state, 5)
    waiting = [state.runs[run_id].job_key for run_id in state.unplaced]
    sentence = "node a has 2 of at most 2 attempts; restart these nodes with a larger --runs-max"
    why = explain(state, state.jobs[state.job_uids[waiting[0]]])["why"]
    assert any(
        text.startswith("1 run has waited for a node with free capacity since 1970-01-01 00:16:40 UTC") for text in why
    )
    assert any(sentence in text for text in why)
    (finding,) = [each for each in of_full_nodes(state, NOW + 61_000) if each is not None]
    assert (finding.severity, finding.what) == (
        Severity.NOTE,
        "3 runs wait for a node with free capacity, the first for 1m 1s: node a has 2 of at most 2 attempts",
    )
    assert "--runs-max" in finding.advice
    long_ms = NOW + WAITS_LONG_MS
    assert [each.severity for each in of_full_nodes(state, long_ms) if each is not None] == [Severity.WARNING]
    assert not any(of_waiting(state, long_ms))
    limit_runs(state, "a", NODE_RUNS_MAX)
    assert not any(of_full_nodes(state, long_ms))
    apply_plans(state, planner)
    assert not state.unplaced


def test_the_command_that_frees_a_place_starts_the_run_that_has_waited_longest() -> None:
    state = cluster("a", "b")
    burst(state, 2 * NODE_UNSTARTED_MAX + 3)
    waiting = list(state.unplaced)
    done(state, finished(state.runs[live(state, "b")[0]]))
    assert waiting[0] in live(state, "b")
    start(state, live(state, "a")[0])
    assert waiting[1] in live(state, "a")
    assert list(state.unplaced) == waiting[2:]


def test_a_new_run_does_not_overtake_those_that_wait() -> None:
    state = cluster("a")
    limit_runs(state, "a", 1)
    planner = burst(state, 2)
    (first,) = state.unplaced
    limit_runs(state, "a", 2)
    put(state, "new", trigger=ManualTrigger())
    new = str(done(state, RunJob("default/new")).value)
    assert list(state.unplaced) == [first, new]
    apply_plans(state, planner)
    assert list(state.unplaced) == [new]


def test_a_new_run_does_not_wait_behind_runs_for_other_nodes() -> None:
    state = cluster("a", "b")
    burst(state, NODE_UNSTARTED_MAX + 20, nodes=("a",))
    put(state, "anywhere", trigger=ManualTrigger())
    assert done(state, RunJob("default/anywhere")).value in live(state, "b")


def two_small_nodes(**changes: Any) -> tuple[ClusterState, Planner]:
    """Return a cluster whose nodes a and b can run one attempt each. Node b runs job "long".

    `changes`: settings of the job "job".
    """
    state = cluster("a", "b")
    for node in "ab":
        limit_runs(state, node, 1)
    put(state, "long", trigger=ManualTrigger(), nodes=("b",))
    put(state, "other", trigger=ManualTrigger())
    put(state, "job", trigger=ManualTrigger(), overlap=Overlap.ALLOW, **changes)
    planner = Planner(state)
    run_jobs(state, planner, "long")
    return state, planner


def run_jobs(state: ClusterState, planner: Planner, *names: str) -> None:
    for name in names:
        done(state, RunJob(f"default/{name}"))
        apply_plans(state, planner)


def end_on(state: ClusterState, planner: Planner, node: str) -> None:
    """End the first attempt of the node, and apply what the planner proposes then."""
    done(state, finished(state.runs[live(state, node)[0]]))
    apply_plans(state, planner)


def test_a_run_stops_waiting_for_a_node_that_a_limit_excludes() -> None:
    state, planner = two_small_nodes(concurrency=Concurrency(per_node=1))
    run_jobs(state, planner, "other", *["job"] * 9)
    limit_runs(state, "a", 3)
    apply_plans(state, planner)
    assert len(live(state, "a")) == 2, "the limit per node allows only one run of the job"
    assert {member_id: len(queue) for member_id, queue in state.room_queues.items()} == {"id-b": 8}


def test_a_run_also_waits_for_a_node_that_a_limit_no_longer_excludes() -> None:
    state, planner = two_small_nodes(concurrency=Concurrency(per_node=1))
    run_jobs(state, planner, "job", "job", "other")
    (_, second) = state.live_runs[state.job_uids["default/job"]]
    for _ in range(2):
        end_on(state, planner, "a")
    assert live(state, "a") == [second]


def test_a_run_also_waits_for_a_node_that_its_edited_job_names() -> None:
    state, planner = two_small_nodes(nodes=("b",))
    run_jobs(state, planner, "other", "job")
    put(state, "job", trigger=ManualTrigger(), overlap=Overlap.ALLOW, nodes=("a", "b"))
    apply_plans(state, planner)
    end_on(state, planner, "a")
    assert [state.runs[run_id].job_key for run_id in live(state, "a")] == ["default/job"]


def test_a_run_whose_job_becomes_parallel_waits_for_room_with_its_shards() -> None:
    state, planner = two_small_nodes()
    run_jobs(state, planner, "other", "job")
    put(state, "job", trigger=ManualTrigger(), mode=Mode.PARALLEL)
    apply_plans(state, planner)
    (run_id,) = state.live_runs[state.job_uids["default/job"]]
    assert [list(state.room_queues[f"id-{node}"]) for node in "ab"] == [[f"{run_id}#0"], [f"{run_id}#1"]]


def test_a_run_stops_waiting_for_a_node_that_fails_its_health_check() -> None:
    state, planner = two_small_nodes()
    run_jobs(state, planner, "other", "job")
    check = Check("port", EndpointProbe("", 80))
    put(state, "job", trigger=ManualTrigger(), overlap=Overlap.ALLOW, checks=(check,))
    apply_plans(state, planner)
    end_on(state, planner, "a")
    assert (live(state, "a"), state.room_queues) == ([], {})
    healthy = HealthReport(state.job_uids["default/job"], "port", "id-a", True, "")
    done(state, ReportHealth("id-a", 1, (healthy,)))
    apply_plans(state, planner)
    assert len(live(state, "a")) == 1


def test_a_shard_waits_while_a_limit_excludes_its_node() -> None:
    state = cluster("a", "b")
    put(state, trigger=ManualTrigger(), mode=Mode.PARALLEL, overlap=Overlap.ALLOW, concurrency=Concurrency(per_node=1))
    planner = Planner(state)
    run_jobs(state, planner, "job", "job")
    for _ in range(2):
        assert [len(live(state, node)) for node in "ab"] == [1, 1]
        end_on(state, planner, "a")
        end_on(state, planner, "b")
    assert not state.runs


def test_a_shard_goes_to_a_node_that_no_limit_excludes_even_if_that_node_has_more_work() -> None:
    state = cluster("a", "b")
    put(state, "other", trigger=ManualTrigger(), nodes=("b",), overlap=Overlap.ALLOW)
    limit = Concurrency(per_node=1)
    put(state, trigger=ManualTrigger(), mode=Mode.PARALLEL, count=1, overlap=Overlap.ALLOW, concurrency=limit)
    planner = Planner(state)
    run_jobs(state, planner, "other", "other", "job", "job")
    assert [len(live(state, node)) for node in "ab"] == [1, 3]


def test_runs_that_need_a_pool_and_a_lock_wait_for_one_after_the_other() -> None:
    state = cluster("a")
    done(state, SetPool("db", 1))
    put(state, "first", trigger=ManualTrigger(), pool="db")
    names = [f"locked-{n}" for n in range(4)]
    for name in names:
        put(state, name, trigger=ManualTrigger(), pool="db", lock="default/l")
    lock = done(state, AcquireLock("default", "l", Claim("client", 60_000, "request"))).index
    planner = Planner(state)
    run_jobs(state, planner, "first", *names)
    assert len(state.pool_lines["db"]) == 4
    end_on(state, planner, "a")
    assert (state.pool_lines, len(state.lock_waiters["default/l"])) == ({}, 4)
    done(state, ReleaseLock("default", "l", lock))
    apply_plans(state, planner)
    for name in names:
        assert [state.runs[run_id].job_key for run_id in live(state, "a")] == [f"default/{name}"]
        end_on(state, planner, "a")
    assert not state.runs


def test_a_run_that_waits_for_room_on_a_node_does_not_lose_its_turn_in_the_pool() -> None:
    state = cluster("a")
    limit_runs(state, "a", 1)
    done(state, SetPool("db", 1))
    names = [f"pooled-{n}" for n in range(4)]
    for name in names:
        put(state, name, trigger=ManualTrigger(), pool="db")
    put(state, "other", trigger=ManualTrigger())
    planner = Planner(state)
    run_jobs(state, planner, *names, "other")
    done(state, finished(state.runs[live(state, "a")[0]]))
    waiting = list(state.pool_lines["db"])
    for run_id in waiting[:2]:
        done(state, PlaceRun(run_id))
    assert [list(queue) for queue in (state.room_queues["id-a"], state.pool_lines["db"])] == [waiting[:2], waiting[2:]]
    end_on(state, planner, "a")
    assert live(state, "a") == waiting[:1]
    for _ in waiting:
        end_on(state, planner, "a")
    assert not state.runs


def test_a_run_whose_job_becomes_parallel_does_not_block_its_pool() -> None:
    state = cluster("a", "b")
    done(state, SetPool("db", 1))
    for name in ("first", "edited", "next"):
        put(state, name, trigger=ManualTrigger(), pool="db")
    planner = Planner(state)
    run_jobs(state, planner, "first", "edited", "next")
    put(state, "edited", trigger=ManualTrigger(), pool="db", mode=Mode.PARALLEL, nodes=("offline",))
    (node,) = [node for node in "ab" if live(state, node)]
    end_on(state, planner, node)
    running = [state.runs[run_id].job_key for node in "ab" for run_id in live(state, node)]
    assert (running, state.pool_lines) == (["default/next"], {})


def test_the_nodes_are_examined_once_for_all_runs_of_a_job_that_wait_for_room(monkeypatch: pytest.MonkeyPatch) -> None:
    asked: list[str] = []

    def counted(state: ClusterState, job: Job, run: Run) -> tuple[str, ...]:
        asked.append(run.id)
        return members_to_wait_for(state, job, run)

    state = cluster("a")
    uid = put(state, trigger=ManualTrigger(), overlap=Overlap.ALLOW).uid
    planner = Planner(state)
    for _ in range(NODE_UNSTARTED_MAX + 50):
        done(state, RunJob("default/job"))
    apply_plans(state, planner)
    monkeypatch.setattr(placement, "members_to_wait_for", counted)
    state.touch(uid)
    assert (planner.plan(NOW), len(asked), len(state.unplaced)) == ([], 1, 50)


def test_only_open_nodes_that_are_not_drained_have_free_places() -> None:
    state = cluster("a", "drained", "offline", "full")
    done(state, DrainMember("id-drained"))
    done(state, ExpireSession("id-offline", 1))
    state.occupied = {"\rid-a": NODE_UNSTARTED_MAX - 3, "\rid-full": NODE_UNSTARTED_MAX}
    assert free_places(state) == 3
    state.room_queues = {member_id: {f"{member_id}/{n}": n for n in range(5)} for member_id in state.members}
    assert list(runs_with_room(state)) == ["id-a/0", "id-a/1", "id-a/2"]


def test_a_new_node_takes_its_share_of_the_runs_that_wait() -> None:
    state = cluster("a")
    planner = burst(state, 4 * NODE_UNSTARTED_MAX)
    done(state, OpenSession(info("b"), 1))
    apply_plans(state, planner)
    assert len(live(state, "b")) == NODE_UNSTARTED_MAX
    for _ in range(NODE_UNSTARTED_MAX):
        done(state, finished(state.runs[live(state, "b")[0]]))
        assert len(live(state, "b")) == NODE_UNSTARTED_MAX


JOBS: tuple[dict[str, Any], ...] = (
    {},
    {"nodes": ("a",)},
    {"nodes": ("b", "c"), "lock": "default/l"},
    {"pool": "db"},
    {"concurrency": Concurrency(per_node=1)},
    {"overlap": Overlap.QUEUE_ALL},
    {"retry": Retry(max=1, base_ms=1)},
    {"mode": Mode.STANDBY},
    {"mode": Mode.TURNS, "nodes": ("a", "b")},
    {"mode": Mode.PARALLEL},
    {"mode": Mode.PARALLEL, "count": 2},
    {"mode": Mode.PARALLEL, "sync": True},
)


def some_turn(dice: Random, state: ClusterState, planner: Planner, now_ms: int) -> None:
    """Let the planner work, and let some of the attempts start or end."""
    for command in planner.plan(now_ms):
        planner.settle(command, apply(state, command, now_ms))
    for run in [run for run in state.runs.values() if run.live_attempt and dice.random() < 0.5]:
        if run.cancel_requested:
            done(state, finished(run, AttemptState.CANCELLED), now_ms)
        elif at_barrier(state, run):
            done(state, AttemptReady(run.id, attempt_of(run).token), now_ms)
        elif dice.random() < 0.2 and attempt_of(run).started_ms is None:
            done(state, started(run), now_ms)
        else:
            done(state, finished(run, dice.choice((*[AttemptState.SUCCEEDED] * 2, AttemptState.FAILED))), now_ms)
    assert violations(state) == []


@pytest.mark.parametrize("seed", range(8))
def test_on_full_nodes_every_run_gets_its_turn(seed: int) -> None:
    dice, now_ms, state = Random(seed), NOW, cluster("a", "b", "c")
    sessions, limits = Counter(a=1, b=1, c=1), dict.fromkeys("abc", 1)
    done(state, SetPool("db", 2))
    for n, changes in enumerate(JOBS):
        put(state, f"job-{n}", **({"trigger": ManualTrigger(), "overlap": Overlap.ALLOW} | changes))
    planner = Planner(state)
    for _ in range(60):
        now_ms += dice.choice((0, 1, 1_000))
        node, action = dice.choice("abc"), dice.random()
        if action < 0.6:
            apply(state, RunJob(f"default/job-{dice.randrange(len(JOBS))}"), now_ms)
        elif action < 0.7:
            done(state, DrainMember(f"id-{node}", dice.random() < 0.3), now_ms)
        elif action < 0.75 and state.runs:
            apply(state, CancelRun(dice.choice(list(state.runs))), now_ms)
        elif action < 0.85:
            sessions[node], limits[node] = sessions[node] + dice.choice((0, 1)), dice.choice((1, 2))
            done(state, OpenSession(info(node, runs_max=limits[node]), sessions[node]), now_ms)
        else:
            some_turn(dice, state, planner, now_ms)
    for node in "abc":
        done(state, DrainMember(f"id-{node}", drained=False), now_ms)
    for _ in range(400):
        now_ms += 500
        if state.runs:
            some_turn(dice, state, planner, now_ms)
    assert not state.runs


def test_a_new_leader_ends_the_wait_at_a_barrier_although_a_node_joins_at_once() -> None:
    state = cluster("a", "b")
    put(state, trigger=ManualTrigger(), mode=Mode.PARALLEL, sync=True)
    first = Planner(state)
    run_jobs(state, first, "job")
    first.close()
    second = Planner(state)
    done(state, OpenSession(info("c"), 1))
    apply_plans(state, second)
    assert second.next_due_ms() == NOW + BARRIER_MS_MAX


def test_the_barrier_of_a_cancelled_run_does_not_time_out() -> None:
    state = cluster("a", "b")
    put(state, trigger=ManualTrigger(), mode=Mode.PARALLEL, sync=True)
    planner = Planner(state)
    run_jobs(state, planner, "job")
    (run_id,) = state.live_runs[state.job_uids["default/job"]]
    done(state, CancelRun(run_id))
    apply_plans(state, planner)
    assert len(state.live_attempts) == 2, "the nodes have not ended the processes yet"
    assert planner.plan(NOW + BARRIER_MS_MAX) == []


def test_runs_with_a_barrier_on_the_same_nodes_do_not_deadlock() -> None:
    state = cluster("c", "a", "b")
    for node in "abc":
        limit_runs(state, node, 1)
    for name, nodes in (("x", ()), ("y", ()), ("z", ("b", "a"))):
        put(state, name, trigger=ManualTrigger(), mode=Mode.PARALLEL, sync=True, nodes=nodes)
        done(state, RunJob(f"default/{name}"))
    planner = Planner(state)
    for _ in range(3):
        apply_plans(state, planner)
        waiting = [run for run in state.runs.values() if run.live_attempt is not None]
        for run in waiting:
            done(state, AttemptReady(run.id, attempt_of(run).token))
        (run,) = [run for run in state.runs.values() if run.opened_ms]
        for shard in live_shards(state, run):
            done(state, finished(shard))
    assert not state.runs
