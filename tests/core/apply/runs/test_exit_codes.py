"""Exit codes that are or are not worth a retry: for runs, shards and the items of a queue."""

from __future__ import annotations

import pytest

from peercron.core.commands.message_queues import PutItem, PutQueue
from peercron.core.commands.runs import RunJob
from peercron.core.model.policies import Concurrency, ExitCodes, Mode, Retry
from peercron.core.model.runs import AttemptState
from peercron.core.model.triggers import ManualTrigger
from peercron.core.planner.planner import Planner
from peercron.core.queries.queues.item_runs import queue_index
from tests.core.builders import cluster, done, finished, outcomes, put

AT_ONCE = Retry(2, base_ms=0, jitter=False)
NOT_2, ONLY_75 = ExitCodes(no_retry=(2,)), ExitCodes(retry=(75,))


def fail_all(state, code, outcome=AttemptState.FAILED):
    """Let each attempt fail until no further one comes. Return their number."""
    planner, attempts = Planner(state), 0
    for _ in range(20):
        for command in planner.plan(state.now_ms):
            planner.settle(command, done(state, command))
        for run in [run for run in state.runs.values() if run.live_attempt]:
            done(state, finished(run, outcome, exit_code=code))
            attempts += 1
    return attempts


@pytest.mark.parametrize(("mode", "nodes"), [(Mode.SINGLE, 1), (Mode.PARALLEL, 2)])
@pytest.mark.parametrize(
    ("codes", "code", "outcome", "attempts"),
    [
        (NOT_2, 2, AttemptState.FAILED, 1),
        (NOT_2, 1, AttemptState.FAILED, 3),
        (NOT_2, 2, AttemptState.TIMED_OUT, 3),
        (ONLY_75, 75, AttemptState.FAILED, 3),
        (ONLY_75, 1, AttemptState.FAILED, 1),
        (ONLY_75, None, AttemptState.FAILED, 3),
    ],
)
def test_the_exit_code_decides_about_a_retry(mode, nodes, codes, code, outcome, attempts):
    state = cluster("a", "b")
    row = put(state, trigger=ManualTrigger(), retry=AT_ONCE, exit_codes=codes, mode=mode)
    done(state, RunJob(row.key))
    assert fail_all(state, code, outcome) == attempts * nodes
    assert list(outcomes(state).values()) == [outcome.value]


@pytest.mark.parametrize("mode", [Mode.SINGLE, Mode.QUEUE])
@pytest.mark.parametrize(("code", "attempts"), [(2, 1), (1, 3)])
def test_an_item_that_is_not_worth_a_retry_is_a_dead_letter_at_once(mode, code, attempts):
    state = cluster("a")
    done(state, PutQueue("default", "q", visibility_ms=30_000, max_attempts=3))
    settings = {"queue": "default/q", "concurrency": Concurrency(1), "retry": Retry(base_ms=0), "exit_codes": NOT_2}
    row = put(state, trigger=ManualTrigger(), mode=mode, **settings)
    done(state, RunJob(row.key) if mode is Mode.QUEUE else PutItem("default", "q", b"x"))
    assert fail_all(state, code) == attempts
    assert (queue_index(state, "default/q").ready, state.item_count, state.runs) == (0, 1, {})
