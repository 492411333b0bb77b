"""A command about one run, shard or worker costs the same with 2,048 workers as with 100.

The cost is the number of executed lines of peercron, in `apply` and in the planner.
"""

from __future__ import annotations

import copy
import sys
from functools import cache

import pytest

from peercron.core.apply import apply
from peercron.core.commands.health_results import ReportHealth
from peercron.core.commands.members import DrainMember
from peercron.core.commands.message_queues import PutItem
from peercron.core.commands.pools import SetPool
from peercron.core.commands.runs import CancelRun, PlaceRun, RunJob
from peercron.core.commands.workers import RemoveWorker, WorkerReport
from peercron.core.limits import WORKERS_MAX
from peercron.core.model.health_checks import HealthReport
from peercron.core.model.policies import Concurrency, MaxFailures, Mode, Overlap, Retry
from peercron.core.model.runs import AttemptState, RunState
from peercron.core.model.triggers import ManualTrigger
from peercron.core.planner.planner import Planner
from peercron.core.queries.nodes.workers import with_room
from tests.core.builders import NOW, done, finished, put, refused, run_row, started
from tests.core.random_commands import CHECKS
from tests.core.worker_builders import by_worker, expiry, hosts, opening, run_on_workers, with_workers

FEW = 100
#: Only the exhaustive case has the largest cluster.
SIZES = [200, pytest.param(WORKERS_MAX, marks=pytest.mark.exhaustive)]


@cache
def _cluster(count):
    return with_workers(*hosts(count), runs_max=1)


class Leader:
    """Applies commands and all that the planner proposes after them."""

    def __init__(self, count):
        self.state = copy.copy(_cluster(count))
        for name in self.state.__slots__:
            if isinstance(table := getattr(self.state, name), dict | list):
                setattr(self.state, name, type(table)(table))
        self.state.worker_index = None
        with_room(self.state)
        self.planner = Planner(self.state)

    def do(self, *commands):
        for command in commands:
            done(self.state, command)
        while (due_ms := self.planner.next_due_ms()) is not None and due_ms <= NOW:
            for planned in self.planner.plan(NOW):
                self.planner.settle(planned, apply(self.state, planned, NOW))

    def running(self):
        return self.state.runs[next(iter(next(iter(self.state.live_attempts.values()))))]

    def finish(self, outcome=AttemptState.SUCCEEDED):
        run = self.running()
        self.do(by_worker(run, started(run)))
        self.do(by_worker(run, finished(run, outcome)))


def lines_of(work):
    count = 0

    def count_line(_, event, __):
        nonlocal count
        count += event == "line"
        return count_line

    def trace(frame, *_):
        return count_line if frame.f_globals.get("__name__", "").startswith("peercron.") else None

    before = sys.gettrace()
    sys.settrace(trace)
    try:
        work()
    finally:
        sys.settrace(before)
    return count


def one_run(**keys):
    def prepare(leader):
        put(leader.state, trigger=ManualTrigger(), workers=("web",), **keys)
        leader.do()
        command = PutItem("default", "q", b"1") if "queue" in keys else RunJob("default/job")
        leader.do(command)  # the first run of a job may examine all workers, to learn which of them match `where`
        leader.finish()
        return lambda: (leader.do(command), leader.finish())

    return prepare


def one_shard(act, **keys):
    def prepare(leader):
        done(leader.state, SetPool("db", 3))
        run_on_workers(leader.state, mode=Mode.PARALLEL, **keys)
        leader.do()
        for _ in range(len(leader.state.workers) // 4):
            leader.finish()
        return lambda: act(leader)

    return prepare


def run_behind_full_workers(leader):
    run_on_workers(leader.state, "all", mode=Mode.PARALLEL)
    leader.do()
    run_on_workers(leader.state, overlap=Overlap.ALLOW)
    leader.do(*[RunJob("default/job")] * 5)
    return leader.finish


def shard_behind_full_workers(leader):
    for name in ("first", "second"):
        run_on_workers(leader.state, name, mode=Mode.PARALLEL)
        leader.do()
    return leader.finish


def commands_after_the_end(leader):
    run_on_workers(leader.state, mode=Mode.PARALLEL)
    leader.do()
    shard = leader.running()
    while leader.state.live_attempts:
        leader.finish()
    late = (PlaceRun(shard.id), finished(shard), by_worker(shard, finished(shard)))
    return lambda: [refused(leader.state, command) for command in late]


def sessions(leader):
    state = leader.state
    uid = put(state, trigger=ManualTrigger(), workers=("web",), checks=CHECKS[1:]).uid
    passed = [ReportHealth(each, 1, (HealthReport(uid, "web", each, True, ""),)) for each in state.workers]
    leader.do(*[WorkerReport(report.observer, 1, report) for report in passed])
    changes = (expiry(state, "h0001.1"), opening("h0001", suffix="2"), opening("h0002", 2), DrainMember("h0003.1"))
    return lambda: leader.do(*changes, RemoveWorker("h0004.1"))


WINDOW = {"concurrency": Concurrency(per_job=10), "max_failures": MaxFailures(5)}
CASES = {
    "single": one_run(),
    "nodes": one_run(nodes=("h0001", "h0007")),
    "where": one_run(where="name == 'h0007'"),
    "turns": one_run(mode=Mode.TURNS, nodes=("h0001", "h0007")),
    "standby": one_run(mode=Mode.STANDBY, nodes=("h0001", "h0007")),
    "queue item": one_run(queue="default/q", concurrency=Concurrency(per_node=1)),
    "shard": one_shard(Leader.finish),
    "shard in a window": one_shard(Leader.finish, **WINDOW),
    "failed shard": one_shard(lambda it: it.finish(AttemptState.FAILED), retry=Retry(1), **WINDOW),
    "cancelled shard": one_shard(lambda it: it.do(CancelRun(it.running().id)), **WINDOW),
    "lost shard": one_shard(lambda it: it.do(expiry(it.state, it.running().member))),
    "shard in a pool": one_shard(Leader.finish, pool="db"),
    "shard with a lock": one_shard(Leader.finish, lock="default/m"),
    "run behind full workers": run_behind_full_workers,
    "shard behind full workers": shard_behind_full_workers,
    "commands after the end": commands_after_the_end,
    "sessions": sessions,
}


@pytest.mark.parametrize("many", SIZES)
@pytest.mark.parametrize("case", CASES)
def test_the_cost_does_not_grow_with_the_workers(case, many):
    few_lines, many_lines = (lines_of(CASES[case](Leader(count))) for count in (FEW, many))
    assert 0 < many_lines <= few_lines * 1.05


@pytest.mark.parametrize("keys", [{}, WINDOW], ids=["all at once", "window"])
def test_a_run_on_all_workers_costs_in_proportion_to_their_number(keys):
    def lines_with(count):
        leader = Leader(count)

        def whole_run():
            run_id = run_on_workers(leader.state, mode=Mode.PARALLEL, **keys)
            leader.do()
            for _ in range(count):
                leader.finish()
            assert run_row(leader.state, run_id).state is RunState.SUCCEEDED

        return lines_of(whole_run)

    assert lines_with(2_000) <= 12 * lines_with(200)
