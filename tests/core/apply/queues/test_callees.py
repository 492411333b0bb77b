"""A call runs only its own function, and only as often and as early as its caller has asked."""

from dataclasses import replace

import pytest

from peercron.core.apply import apply
from peercron.core.command_result import Refused
from peercron.core.commands.jobs import PutJob
from peercron.core.commands.message_queues import PutItem, RescheduleItem, TakeItem
from peercron.core.commands.runs import AttemptFinished
from peercron.core.limits import FORMER_TARGETS_KEPT
from peercron.core.model.jobs import Definition
from peercron.core.model.policies import Concurrency
from peercron.core.model.runs import AttemptState
from peercron.core.model.task_kinds import ClassTask
from peercron.core.model.triggers import ManualTrigger
from peercron.core.reasons import words
from tests.core.builders import NOW, cluster, done

PUT = PutItem("default", "q", b"{}")


def define(state, target):
    done(
        state,
        PutJob(Definition("q", ManualTrigger(), ClassTask(target), queue="default/q", concurrency=Concurrency(9))),
    )
    return TakeItem(state.job_uids["default/q"])


def test_a_call_of_another_function_starts_no_attempt_and_fails_with_both_names():
    state = cluster("a")
    take, id_ = define(state, "shop:f"), done(state, replace(PUT, callee="blog:f", has_one_run=True)).value
    for _ in range(5):
        done(state, RescheduleItem("default", "q", id_))
        assert done(state, take).value not in state.runs
    assert "is for blog:f, but the job runs shop:f" in words(state.call_results[id_].reason)
    assert state.call_results[id_].tries is None


def test_calls_of_the_old_and_the_new_name_run_after_a_move():
    state = cluster("a")
    define(state, "shop.jobs:f")
    for callee in ("shop.jobs:f", "shop.tasks:f", ""):
        done(state, replace(PUT, callee=callee))
    take = define(state, "shop.tasks:f")
    assert all(done(state, take).value in state.runs for _ in range(3))
    for n in range(2 * FORMER_TARGETS_KEPT):
        define(state, f"shop.v{n}:f")
    assert len(state.jobs[take.job_uid].former_targets) == FORMER_TARGETS_KEPT


@pytest.mark.parametrize("has_one_run", [False, True])
def test_a_timeout_is_final_for_a_call_with_one_run(has_one_run):
    state = cluster("a")
    take, id_ = define(state, "shop:f"), done(state, replace(PUT, has_one_run=has_one_run)).value
    run = state.runs[done(state, take).value]
    done(state, AttemptFinished(run.id, run.live_attempt.token, AttemptState.TIMED_OUT, NOW))
    assert (id_ in state.call_results, "default/q" in state.items) == (has_one_run, not has_one_run)


def test_an_instant_does_not_depend_on_when_the_command_arrives():
    state = cluster("a")
    id_ = apply(state, replace(PUT, delay_ms=9_000, at_ms=NOW + 9_000), NOW + 4_000).value
    assert state.items["default/q"][id_].not_before_ms == NOW + 9_000
    for at_ms, expected_ms in ((NOW + 7_000, NOW + 7_000), (1, NOW + 5_000)):
        apply(state, RescheduleItem("default", "q", id_, at_ms=at_ms), NOW + 5_000)
        assert state.items["default/q"][id_].not_before_ms == expected_ms
    assert isinstance(apply(state, replace(PUT, at_ms=10**17), NOW + 5_000), Refused)
