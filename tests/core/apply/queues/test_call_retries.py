"""A call has one retry mechanism: it waits in its queue, where it holds no place and can be cancelled."""

from dataclasses import replace

import pytest

from peercron.core.apply import apply
from peercron.core.command_result import Refused
from peercron.core.commands.jobs import PutJob
from peercron.core.commands.message_queues import CancelItem, PutItem, PutQueue, ReplayItems, RescheduleItem, TakeItem
from peercron.core.commands.runs import AttemptFinished, AttemptStarted, Checkpoint
from peercron.core.limits import ATTEMPTS_MAX, CALL_RETRIES_MAX, LIVE_RUNS_PER_JOB_MAX, NO_RETRY, USUAL_PAUSE
from peercron.core.model.alerts import ProblemKind
from peercron.core.model.jobs import Definition
from peercron.core.model.policies import Concurrency, ExitCodes, Guarantee, Retry, RetryOn
from peercron.core.model.runs import AttemptState
from peercron.core.model.task_kinds import ClassTask, CommandTask
from peercron.core.model.triggers import ManualTrigger
from peercron.core.queries.alerts.streaks import problem_of
from peercron.core.queries.queues import call_retries
from tests.core.builders import NOW, cluster, done

QUEUE = "default/q"
JOB = Definition("q", ManualTrigger(), ClassTask("shop:f"), queue=QUEUE, concurrency=Concurrency(1))
PUT = PutItem("default", "q", b"{}", callee="shop:f")
FAILED, LOST = AttemptState.FAILED, AttemptState.LOST


def cluster_with(*nodes, **keys):
    state = cluster(*(nodes or "a"))
    done(state, PutJob(replace(JOB, **keys)))
    return state


def take(state, id_=0):
    """Return the live run of a call. With an id, its pause is cut short."""
    if not state.runs:
        if id_:
            done(state, RescheduleItem("default", "q", id_))
        done(state, TakeItem(state.job_uids[QUEUE]))
    (run,) = state.runs.values()
    return run


def finish(state, run, outcome=FAILED, **more):
    done(state, AttemptStarted(run.id, run.live_attempt.token, NOW))
    done(state, AttemptFinished(run.id, run.live_attempt.token, outcome, NOW, 1, "it went wrong", **more))


def attempts_until_dead(state, put=PUT, outcome=FAILED, **more):
    id_, count = done(state, put).value, 0
    while QUEUE in state.items and count < 100:
        finish(state, take(state, id_), outcome, **more)
        count += 1
    assert not state.call_results[id_].succeeded
    assert id_ in state.items[f"{QUEUE}.dead"]
    return count


def pause_ms(state, id_):
    return state.items[QUEUE][id_].not_before_ms - state.now_ms


@pytest.mark.parametrize("outcome", [FAILED, AttemptState.TIMED_OUT])
@pytest.mark.parametrize(("most", "runs"), [(0, 5), (1, 2), (3, 4), (20, 21)])
def test_a_call_runs_once_more_than_its_retries(most, runs, outcome):
    assert attempts_until_dead(cluster_with(retry=Retry(most)), outcome=outcome) == runs


@pytest.mark.parametrize(
    ("limit", "callee", "level", "runs"),
    [(10, "", 7, 20), (1, "", 7, 2), (5, "", 7, 2), (10, "shop:f", 7, 2), (10, "", 6, 2)],
)
def test_a_plain_item_gets_the_retries_for_each_delivery_that_a_set_limit_allows(limit, callee, level, runs):
    state = cluster_with(retry=Retry(1))
    state.level = level
    done(state, PutQueue("default", "q", 30_000, limit))
    assert attempts_until_dead(state, replace(PUT, callee=callee)) == runs


def test_a_plain_item_pauses_as_its_job_says_and_then_as_an_item():
    state = cluster_with(retry=Retry(2, jitter=False))
    done(state, PutQueue("default", "q", 30_000, 0))
    id_, pauses = done(state, replace(PUT, callee="")).value, []
    for _ in range(7):
        finish(state, take(state, id_))
        pauses.append(pause_ms(state, id_) // 1_000)
    assert pauses == [10, 20, 5, 10, 20, 30, 10]


@pytest.mark.parametrize(("has_one_run", "runs"), [(False, 5), (True, 1)])
def test_a_waiting_call_keeps_the_runs_that_its_caller_has_asked_for(has_one_run, runs):
    state = cluster_with(retry=Retry(0, base_ms=1_000))
    assert attempts_until_dead(state, replace(PUT, has_one_run=has_one_run)) == runs


def test_only_a_job_with_calls_has_more_retries_than_a_run_has_attempts():
    state, many = cluster("a"), Retry(ATTEMPTS_MAX)
    assert isinstance(apply(state, PutJob(replace(JOB, retry=many, task=CommandTask(("true",)))), NOW), Refused)
    assert isinstance(apply(state, PutJob(replace(JOB, retry=many, queue="")), NOW), Refused)
    assert isinstance(apply(state, PutJob(replace(JOB, retry=Retry(CALL_RETRIES_MAX + 1))), NOW), Refused)


def test_any_number_of_calls_wait_for_a_retry_while_others_run():
    state = cluster_with(retry=Retry(3))
    for _ in range(LIVE_RUNS_PER_JOB_MAX + 1):
        done(state, PUT)
        finish(state, take(state))
        assert not state.runs
    id_ = done(state, PUT).value
    finish(state, take(state), AttemptState.SUCCEEDED)
    assert state.call_results[id_].succeeded


def test_a_call_that_waits_for_a_retry_can_be_cancelled():
    state = cluster_with(retry=Retry(3))
    id_ = done(state, PUT).value
    finish(state, take(state))
    assert done(state, CancelItem("default", "q", id_)).value == id_
    assert (state.items, state.runs, state.item_bytes) == ({}, {}, 0)


def test_the_pauses_are_those_of_the_jobs_retry():
    state = cluster_with(retry=Retry(5, jitter=False, cap_ms=30_000))
    id_, pauses = done(state, PUT).value, []
    for _ in range(4):
        finish(state, take(state, id_))
        pauses.append(pause_ms(state, id_))
    assert pauses == [10_000, 20_000, 30_000, 30_000]


@pytest.mark.parametrize(("on", "nodes"), [(RetryOn.OTHER_NODE, 3), (RetryOn.SAME_NODE, 1)])
def test_a_retry_goes_where_the_job_says(on, nodes):
    state = cluster_with("a", "b", "c", retry=Retry(2, on=on))
    for _ in range(5):
        attempts_until_dead(state)
    assert {len(set(result.tries.nodes)) for result in state.call_results.values()} == {nodes}


def test_a_retry_continues_from_the_checkpoint_and_a_replay_begins_anew():
    state = cluster_with(retry=Retry(1))
    id_, first = done(state, PUT).value, take(state)
    done(state, Checkpoint(first.id, first.live_attempt.token, b"[7]"))
    finish(state, first)
    second = take(state, id_)
    progress = call_retries.progress_of(state, second)
    assert (second.checkpoint, progress.first_run_id, progress.attempts) == (b"[7]", first.id, 1)
    finish(state, second)
    done(state, ReplayItems("default", "q", 1))
    assert (take(state).checkpoint, call_retries.progress_of(state, take(state))) == (b"", None)


def test_full_queues_keep_no_checkpoint(monkeypatch):
    monkeypatch.setattr(call_retries, "ITEMS_BYTES_MAX", 4)
    state = cluster_with(retry=Retry(1))
    id_, first = done(state, PUT).value, take(state)
    done(state, Checkpoint(first.id, first.live_attempt.token, b"[7]"))
    finish(state, first)
    assert (take(state, id_).checkpoint, state.item_bytes) == (b"", 2)


def test_only_the_last_failure_is_a_problem():
    state = cluster_with(retry=Retry(1))
    id_ = done(state, PUT).value
    finish(state, take(state))
    assert problem_of(state, ProblemKind.FAILED, QUEUE) is None
    finish(state, take(state, id_))
    assert problem_of(state, ProblemKind.FAILED, QUEUE) is not None


def test_a_job_chooses_its_pause_also_if_other_exceptions_are_final():
    state = cluster_with(exit_codes=ExitCodes(no_retry=(1,)))
    id_ = done(state, replace(PUT, has_one_run=True)).value
    finish(state, take(state), retry_after_ms=90_000)
    assert pause_ms(state, id_) == 90_000
    finish(state, take(state, id_), retry_after_ms=USUAL_PAUSE)
    assert pause_ms(state, id_) == 30_000
    finish(state, take(state, id_))
    assert id_ in state.call_results


@pytest.mark.parametrize(("most", "asked", "runs"), [(0, 1, 5), (2, 1, 3), (0, NO_RETRY, 1), (3, NO_RETRY, 1)])
def test_a_request_of_the_job_stays_within_its_retries(most, asked, runs):
    assert attempts_until_dead(cluster_with(retry=Retry(most)), retry_after_ms=asked) == runs


def test_no_request_repeats_a_call_that_runs_at_most_once():
    state = cluster_with(guarantee=Guarantee.AT_MOST_ONCE)
    assert attempts_until_dead(state, replace(PUT, has_one_run=True), retry_after_ms=1) == 1
    assert attempts_until_dead(state, replace(PUT, has_one_run=True), LOST) == 1


@pytest.mark.parametrize("has_one_run", [False, True])
def test_a_call_that_keeps_losing_its_process_waits_in_its_queue_and_is_given_up(has_one_run):
    state = cluster_with()
    id_ = done(state, replace(PUT, has_one_run=has_one_run)).value
    for _ in range(2):
        finish(state, take(state), LOST)
    assert not state.runs
    assert pause_ms(state, id_) > 0
    assert not state.problems
    done(state, CancelItem("default", "q", id_))
    assert attempts_until_dead(state, replace(PUT, has_one_run=has_one_run), LOST) == ATTEMPTS_MAX


@pytest.mark.parametrize("name", ["q", "another-name"])
def test_a_cancelled_call_is_known_as_long_as_a_result(name):
    state = cluster_with(name=name, keep_result_ms=86_400_000)
    id_ = done(state, PUT).value
    done(state, CancelItem("default", "q", id_))
    assert state.call_results[id_].expires_ms == state.now_ms + 86_400_000
