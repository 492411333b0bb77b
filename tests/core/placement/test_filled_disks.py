"""A run that has filled the disk of its node goes to no other node by itself."""

from __future__ import annotations

import pytest

from peercron.core.command_result import Refusal
from peercron.core.commands.members import ExpireSession, OpenSession
from peercron.core.commands.message_queues import PutItem, ReplayItems
from peercron.core.commands.runs import CancelRun, PinRun, RunJob
from peercron.core.model.policies import Losers, Mode, Retry, RetryOn
from peercron.core.model.runs import AttemptState, RunState
from peercron.core.model.task_kinds import ClassTask, CommandTask
from peercron.core.model.triggers import ManualTrigger
from peercron.core.reasons import code_of
from peercron.views.json_rows import run_view
from peercron.views.runs.waiting_runs import present_reason
from tests.core.apply.modes.test_contend import contend, contended
from tests.core.apply.queues import test_call_retries as calls
from tests.core.builders import (
    attempt_of,
    cluster,
    done,
    finished,
    info,
    node_of,
    only_run,
    place,
    put,
    refused,
    run_row,
)
from tests.core.invariants import violations
from tests.core.placement.modes.test_parallel import shard
from tests.core.worker_builders import by_worker, expiry, opening, run_on_workers, with_workers

FAILED = AttemptState.FAILED
ELSEWHERE = Retry(max=3, base_ms=0, cap_ms=0, on=RetryOn.OTHER_NODE)


def running(**keys):
    state = cluster("a", "b", "c")
    put(state, trigger=ManualTrigger(), **keys)
    done(state, RunJob("default/job"))
    place(state)
    return state, next(run for run in state.runs.values() if run.live_attempt)


def lost_with_its_node(**keys):
    state, run = running(**keys)
    name = node_of(state, run)
    done(state, PinRun(run.id, attempt_of(run).token))
    done(state, ExpireSession(f"id-{name}", 1))
    place(state)
    return state, run, name


@pytest.mark.parametrize(
    "keys", [{}, {"mode": Mode.STANDBY}, {"mode": Mode.TURNS}, {"mode": Mode.PARALLEL, "shards": 1}]
)
def test_a_lost_run_waits_for_its_node_and_says_why(keys):
    state, run, name = lost_with_its_node(**keys)
    assert (state.live_attempts, code_of(state.runs[run.id].reason)) == ({}, "waits_for_filled_disk")
    done(state, OpenSession(info(name), 2))
    place(state)
    assert (node_of(state, state.runs[run.id]), violations(state)) == (name, [])
    assert code_of(attempt_of(state.runs[run.id]).why) == "stays_with_filled_disk"


def test_a_part_gets_no_substitute():
    state, run, _ = lost_with_its_node(mode=Mode.PARALLEL, count=1)
    assert (state.live_attempts, run_row(state, run.parent).state) == ({}, RunState.LOST)


def test_a_cancel_and_a_retry_let_another_node_take_it():
    state, run, name = lost_with_its_node()
    done(state, CancelRun(run.id))
    done(state, RunJob("default/job", again=run.id))
    assert node_of(state, only_run(state)) != name


def test_an_edit_that_excludes_the_node_frees_the_run():
    state, _, name = lost_with_its_node()
    put(state, trigger=ManualTrigger(), nodes=tuple(sorted({"a", "b", "c"} - {name})))
    place(state)
    assert node_of(state, only_run(state)) != name


def test_all_retries_stay_and_a_late_pin_is_refused():
    state, first = running(retry=ELSEWHERE)
    for has_filled_disk in (True, False, False):
        done(state, finished(only_run(state), FAILED, has_filled_disk=has_filled_disk))
        place(state)
        assert node_of(state, only_run(state)) == node_of(state, first)
    assert refused(state, PinRun(first.id, attempt_of(first).token)) is Refusal.STALE_TOKEN


def test_a_retry_says_that_it_waits_for_its_node():
    state, first = running(retry=Retry(max=3, base_ms=60_000, cap_ms=60_000))
    name = node_of(state, first)
    done(state, finished(first, FAILED, has_filled_disk=True))
    assert "attempt 2 follows" in present_reason(state, only_run(state))
    done(state, ExpireSession(f"id-{name}", 1))
    view = run_view(state, only_run(state))
    assert view["reason_code"] == "waits_for_filled_disk"
    assert view["reason"].startswith(f"waits for node {name} ")
    assert present_reason(state, only_run(state)) == view["reason"]


def test_a_run_on_a_worker_stays_there():
    state = with_workers("w1", "w2", "w3")
    run_on_workers(state, retry=ELSEWHERE)
    worker = attempt_of(run := only_run(state)).member
    done(state, by_worker(run, finished(run, FAILED, has_filled_disk=True)))
    place(state)
    assert attempt_of(only_run(state)).member == worker
    name = state.workers[worker].info.name
    done(state, expiry(state, worker))
    place(state)
    assert not state.live_attempts
    done(state, opening(name, 2))
    place(state)
    assert list(state.live_attempts) == [worker]


def test_no_contender_takes_over():
    state, run_id = contended(losers=Losers.SKIP)
    contend(state, run_id, "b", "a", "c")
    done(state, finished(shard(state, "b"), FAILED, has_filled_disk=True))
    place(state)
    assert (state.live_attempts, run_row(state, run_id).state) == ({}, RunState.FAILED)


@pytest.mark.parametrize("task", [ClassTask("shop:f"), CommandTask(("true",))], ids=["call", "command"])
def test_the_runs_of_an_item_stay_until_it_is_replayed(task):
    state, nodes = calls.cluster_with(*"abcde", task=task), set()
    id_ = done(state, PutItem("default", "q", b"{}")).value
    while calls.QUEUE in state.items:
        run = calls.take(state, id_)
        calls.finish(state, run, has_filled_disk=not nodes)
        nodes.add(attempt_of(run).member)
    assert len(nodes) == 1
    done(state, ReplayItems("default", "q", 1))
    assert not calls.take(state).stays_on
