"""Retries: how many there are, how long each one waits, and on which node it runs."""

from __future__ import annotations

from dataclasses import replace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from peercron.core.apply import apply
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Refusal
from peercron.core.commands.jobs import PutJob
from peercron.core.commands.members import ExpireSession, OpenSession
from peercron.core.commands.runs import NEVER_STARTED, CancelRun, PlaceRun
from peercron.core.limits import ATTEMPTS_MAX, RETRIES_MAX
from peercron.core.model.policies import Backoff, Guarantee, Overlap, Retry, RetryOn
from peercron.core.model.runs import Attempt, AttemptState, Run, RunState
from peercron.core.planner.planner import Planner
from peercron.core.queries.attempts import retries
from peercron.core.reasons import words
from tests.core.builders import (
    NOW,
    SECOND,
    attempt_of,
    cluster,
    complaint,
    definition,
    done,
    entries,
    finished,
    fired,
    info,
    node_of,
    only_run,
    outcomes,
    put,
    refused,
    run_row,
    started,
)

SLOT = NOW + SECOND
PLAIN = Retry(2, Backoff.FIXED, 5_000, jitter=False)


def running(*names: str, **changes: object) -> ClusterState:
    state = cluster(*(names or ("a", "b")))
    put(state, **({"retry": PLAIN} | changes))
    fired(state, SLOT, next_ms=-1)
    return state


def fail(state: ClusterState, now_ms: int = SLOT, outcome: AttemptState = AttemptState.FAILED) -> None:
    done(state, finished(only_run(state), outcome, reason="exit code 1", exit_code=1), now_ms)


def place_retry(state: ClusterState, now_ms: int) -> Run:
    """Check that the run's next attempt is due at `now_ms`, and place it."""
    planner = Planner(state)
    assert planner.plan(now_ms - 1) == []
    assert planner.next_due_ms() == now_ms
    commands = planner.plan(now_ms)
    assert commands == [PlaceRun(only_run(state).id)]
    done(state, commands[0], now_ms)
    return only_run(state)


@pytest.mark.parametrize("outcome", [AttemptState.FAILED, AttemptState.TIMED_OUT])
def test_a_failed_attempt_is_followed_by_another_after_a_pause(outcome: AttemptState) -> None:
    state = running()
    fail(state, outcome=outcome)
    waiting = only_run(state)
    assert (waiting.state, waiting.not_before_ms) == (RunState.QUEUED, SLOT + 5_000)
    assert words(waiting.reason) == "exit code 1; attempt 2 follows after 5s"
    assert refused(state, PlaceRun(waiting.id), SLOT + 4_999) is Refusal.NOT_READY
    run = place_retry(state, SLOT + 5_000)
    assert (run.state, run.not_before_ms, attempt_of(run).n) == (RunState.RUNNING, 0, 2)
    done(state, finished(run), SLOT + 6_000)
    assert outcomes(state) == {SLOT: "succeeded"}
    assert entries(state)[SLOT].attempts == 2


def test_the_failure_of_the_last_attempt_is_the_outcome() -> None:
    state = running()
    for n in range(3):
        fail(state, SLOT + 5_000 * n)
        if n < 2:
            place_retry(state, SLOT + 5_000 * (n + 1))
    assert outcomes(state) == {SLOT: "failed"}
    assert (entries(state)[SLOT].attempts, words(entries(state)[SLOT].reason)) == (3, "exit code 1")
    assert not state.live_runs


def test_without_a_retry_a_failure_is_final() -> None:
    state = running(retry=Retry())
    fail(state)
    assert outcomes(state) == {SLOT: "failed"}


def test_a_cancelled_run_is_not_retried() -> None:
    state = running()
    done(state, CancelRun(only_run(state).id))
    fail(state)
    assert outcomes(state) == {SLOT: "failed"}


def test_a_run_that_waits_for_its_next_attempt_can_be_cancelled() -> None:
    state = running()
    fail(state)
    done(state, CancelRun(only_run(state).id))
    assert outcomes(state) == {SLOT: "cancelled"}
    assert (state.unplaced, state.runs) == ({}, {})


def test_a_run_that_waits_for_a_retry_blocks_the_next_slot() -> None:
    state = running()
    fail(state)
    fired(state, SLOT + SECOND)
    assert words(entries(state)[SLOT + SECOND].reason).endswith("was still waiting (overlap = forbid, live runs: 1)")


def test_later_runs_wait_for_a_retry() -> None:
    state = running(overlap=Overlap.QUEUE_ALL)
    fail(state)
    fired(state, SLOT + SECOND)
    assert [run.state for run in state.runs.values()] == [RunState.QUEUED, RunState.QUEUED]
    assert list(state.unplaced) == [next(iter(state.runs))]


def test_a_job_with_guarantee_at_most_once_cannot_have_retries() -> None:
    state = cluster("a")
    changes = {"guarantee": Guarantee.AT_MOST_ONCE, "retry": PLAIN}
    assert complaint(state, PutJob(definition(**changes))) == "retry"


@pytest.mark.parametrize(
    ("wrong", "key"),
    [
        (Retry(-1), "retry.max"),
        (Retry(RETRIES_MAX + 1), "retry.max"),
        (Retry(1, base_ms=-1), "retry.base, retry.cap"),
        (Retry(1, base_ms=2, cap_ms=1), "retry.base, retry.cap"),
    ],
)
def test_invalid_retries_are_refused(wrong: Retry, key: str) -> None:
    assert complaint(cluster("a"), PutJob(definition(retry=wrong))) == key


def test_the_next_attempt_is_on_a_node_that_has_not_failed() -> None:
    state = running("a", "b", "c", retry=replace(PLAIN, max=3))
    where = [node_of(state, only_run(state))]
    for n in range(3):
        fail(state, SLOT + 5_000 * n)
        where.append(node_of(state, place_retry(state, SLOT + 5_000 * (n + 1))))
    assert sorted(where[:3]) == ["a", "b", "c"]
    assert where[3] != where[2]


def test_without_another_node_the_retry_is_on_the_same_one() -> None:
    state = running("a")
    fail(state)
    assert node_of(state, place_retry(state, SLOT + 5_000)) == "a"


def test_with_on_same_node_the_retry_stays_on_its_node_while_the_node_is_online() -> None:
    state = running("a", "b", retry=replace(PLAIN, on=RetryOn.SAME_NODE))
    first = node_of(state, only_run(state))
    fail(state)
    second = place_retry(state, SLOT + 5_000)
    assert node_of(state, second) == first
    fail(state, SLOT + 5_000)
    done(state, ExpireSession(f"id-{first}", 1), SLOT + 6_000)
    assert node_of(state, place_retry(state, SLOT + 10_000)) != first


def failed(attempts: int, retry: Retry, run_id: str = "1/1") -> Run:
    rows = [Attempt(n + 1, "id-a", 1, n + 1, AttemptState.FAILED, NOW) for n in range(attempts)]
    pinned = definition(retry=retry)
    return Run(run_id, "1", "default/job", 1, False, RunState.QUEUED, NOW, attempts=tuple(rows), definition=pinned)


@pytest.mark.parametrize(
    ("backoff", "pauses"),
    [
        (Backoff.FIXED, [100, 100, 100, 100]),
        (Backoff.LINEAR, [100, 200, 300, 400]),
        (Backoff.EXPONENTIAL, [100, 200, 400, 500]),
    ],
)
def test_pauses_grow_by_the_backoff_up_to_the_cap(backoff: Backoff, pauses: list[int]) -> None:
    retry = Retry(4, backoff, 100, 500, jitter=False)
    assert [retries.pause_after_failure_ms(failed(n, retry)) for n in (1, 2, 3, 4)] == pauses


@given(st.text(max_size=9), st.integers(1, RETRIES_MAX), st.integers(0, 10_000))
def test_jitter_shortens_a_pause_by_at_most_half_and_equally_on_all_members(
    run_id: str, attempts: int, base_ms: int
) -> None:
    retry = Retry(RETRIES_MAX, Backoff.FIXED, base_ms, 10_000)
    pause_ms = retries.pause_after_failure_ms(failed(attempts, retry, run_id))
    assert base_ms // 2 <= pause_ms <= base_ms
    assert pause_ms == retries.pause_after_failure_ms(failed(attempts, retry, run_id))


def test_jitter_spreads_runs_that_failed_together() -> None:
    pauses = {retries.pause_after_failure_ms(failed(1, Retry(1), f"1/{n}")) for n in range(100)}
    assert len(pauses) > 90


def lose(state: ClusterState, session: int, now_ms: int) -> None:
    """Restart the only node, which loses its attempts."""
    done(state, OpenSession(info("a"), session), now_ms)


def test_repeated_losses_lengthen_the_pause() -> None:
    state = running("a", retry=Retry())
    now_ms, pauses = SLOT, []
    for n in range(1, ATTEMPTS_MAX):
        done(state, started(only_run(state)), now_ms)
        lose(state, n + 1, now_ms)
        run = only_run(state)
        pauses.append(max(0, run.not_before_ms - now_ms))
        if run.state is RunState.QUEUED:
            run = place_retry(state, run.not_before_ms)
        now_ms = state.now_ms
    assert pauses[0] == 0
    assert all(500 << n <= pause <= 1_000 << n for n, pause in enumerate(pauses[1:7]))
    assert all(30_000 <= pause <= 60_000 for pause in pauses[7:])
    lose(state, ATTEMPTS_MAX + 1, now_ms)
    assert outcomes(state) == {SLOT: "lost"}


def test_losses_before_the_start_hardly_delay_the_run() -> None:
    """A change of the leader can cause such a loss. Several changes in a row must not delay a run by half a minute."""
    state = running("a", retry=Retry())
    now_ms, pauses = SLOT, []
    for n in range(1, ATTEMPTS_MAX):
        run = only_run(state)
        done(state, finished(run, AttemptState.LOST, started_ms=NEVER_STARTED, reason="no lease"), now_ms)
        pauses.append(max(0, only_run(state).not_before_ms - now_ms))
        run = place_retry(state, only_run(state).not_before_ms) if pauses[-1] else only_run(state)
        if run.state is RunState.QUEUED:
            done(state, PlaceRun(run.id), now_ms)
        now_ms = state.now_ms
        assert attempt_of(only_run(state)).n == n + 1
    assert pauses[0] == 0
    assert all(500 <= pause <= 1_000 for pause in pauses[1 : retries.UNSTARTED_FREE + 2])
    assert max(pauses) > 30_000, "a lasting problem does not use up all attempts at once"


def test_earlier_losses_before_a_start_do_not_delay_the_retry_of_a_started_attempt() -> None:
    run = failed(4, Retry())
    lost = [replace(each, state=AttemptState.LOST, started_ms=None) for each in run.attempts]
    lost[-1] = replace(lost[-1], started_ms=SLOT)
    assert retries.pause_after_loss_ms(replace(run, attempts=tuple(lost)), level=3) == 0
    assert retries.pause_after_loss_ms(replace(run, attempts=tuple(lost)), level=2) >= 2_000


def test_all_releases_pause_equally_long_after_a_loss() -> None:
    """Each member computes the pause itself. With different results, their states would differ."""
    run = failed(1, Retry())
    lost = replace(run.attempts[0], state=AttemptState.LOST, started_ms=SLOT)
    pauses = [retries.pause_after_loss_ms(replace(run, attempts=(lost,) * count), level=3) for count in range(1, 12)]
    assert pauses == [0, 535, 1922, 3373, 7060, 11345, 17388, 43403, 45842, 45385, 33148]


def test_at_feature_level_1_there_is_no_pause_after_a_loss() -> None:
    state = ClusterState()
    done(state, OpenSession(info("a", level=1), 1))
    put(state)
    fired(state, SLOT)
    for session in (2, 3, 4):
        done(state, OpenSession(info("a", level=1), session), SLOT)
        assert only_run(state).state is RunState.RUNNING


def test_a_run_without_a_pause_waits_only_for_a_node() -> None:
    state = running("a")
    done(state, ExpireSession("id-a", 1), SLOT)
    run = only_run(state)
    assert (run.state, run.not_before_ms) == (RunState.QUEUED, 0)


def test_a_loss_is_not_counted_as_a_failure() -> None:
    state = running("a", retry=replace(PLAIN, max=1))
    lose(state, 2, SLOT)
    fail(state)
    assert only_run(state).state is RunState.QUEUED
    place_retry(state, SLOT + 5_000)
    fail(state, SLOT + 5_000)
    assert outcomes(state) == {SLOT: "failed"}


@pytest.mark.parametrize("lost", [0, 1])
def test_the_number_of_attempts_is_limited(lost: int) -> None:
    """Lost attempts count towards the limit, too, although they are no failures."""
    state = running("a", retry=Retry(RETRIES_MAX, Backoff.FIXED, 0, 0))
    if lost:
        lose(state, 2, SLOT)
    for n in range(lost, ATTEMPTS_MAX):
        run = only_run(state)
        if run.state is RunState.QUEUED:
            done(state, PlaceRun(run.id), state.now_ms)
            run = only_run(state)
        assert attempt_of(run).n == n + 1
        done(state, finished(run, AttemptState.FAILED), state.now_ms)
    assert outcomes(state) == {SLOT: "failed"}


def test_a_plan_that_came_too_early_is_made_again() -> None:
    """The plan came too early, because the clock of the leader was ahead of the time in the log."""
    state = running()
    fail(state)
    planner = Planner(state)
    (command,) = planner.plan(SLOT + 5_000)
    verdict = apply(state, command, SLOT + 4_000)
    planner.settle(command, verdict)
    assert planner.next_due_ms() == SLOT + 5_000
    (command,) = planner.plan(SLOT + 5_000)
    done(state, command, SLOT + 5_000)
    assert only_run(state).state is RunState.RUNNING


def test_a_retry_keeps_the_id_of_the_run_and_gets_a_larger_token() -> None:
    state = running()
    before = only_run(state)
    done(state, started(before))
    fail(state)
    run = place_retry(state, SLOT + 5_000)
    assert run.id == before.id
    assert attempt_of(run).token > attempt_of(before).token
    assert run_row(state, run.id).definition == before.definition


def test_with_on_any_the_retry_prefers_no_node() -> None:
    state = running(retry=Retry(2, Backoff.FIXED, 0, jitter=False, on=RetryOn.ANY))
    run = only_run(state)
    done(state, finished(run, AttemptState.FAILED))
    candidates = list(state.members.values())
    assert retries.prefer_by_policy(state.runs[run.id], candidates) is candidates


def test_after_a_failure_on_every_node_only_the_last_one_is_avoided() -> None:
    state = running(retry=Retry(6, Backoff.FIXED, 0, jitter=False, on=RetryOn.OTHER_NODE))
    for _ in range(6):
        fail(state)
    nodes = [attempt.member for attempt in only_run(state).attempts]
    assert nodes in (["id-a", "id-b"] * 3 + ["id-a"], ["id-b", "id-a"] * 3 + ["id-b"])


def test_a_first_attempt_prefers_no_node() -> None:
    state = running()
    candidates = list(state.members.values())
    assert retries.prefer_by_policy(replace(only_run(state), attempts=()), candidates) is candidates


@given(st.text(), st.integers(1, 1_000))
def test_a_seeded_number_is_reproducible_and_in_range(seed: str, below: int) -> None:
    assert 0 <= retries.hash_below(seed, below) < below
    assert retries.hash_below(seed, below) == retries.hash_below(seed, below)


@pytest.mark.parametrize(
    ("retry", "losses", "now_ms", "until_ms"),
    [
        (Retry(0, Backoff.FIXED, 700), 1, 0, 0),
        (Retry(1, Backoff.FIXED, 700), 1, 0, 700),
        (Retry(1, Backoff.FIXED, 700), 1, 699, 700),
        (Retry(1, Backoff.FIXED, 700), 1, 700, 0),
        (Retry(2, Backoff.LINEAR, 700), 1, 700, 2_100),
        (Retry(2, Backoff.LINEAR, 700), 1, 2_100, 0),
        (Retry(2, Backoff.LINEAR, 700), 2, 0, 1_400),
        (Retry(2, Backoff.LINEAR, 700, cap_ms=1_000), 1, 700, 1_700),
        (Retry(2, Backoff.LINEAR, 700), 3, 0, 0),
    ],
)
def test_a_lost_shard_waits_for_its_node_through_the_remaining_pauses(
    retry: Retry, losses: int, now_ms: int, until_ms: int
) -> None:
    lost = Attempt(1, "id-a", 1, 1, AttemptState.LOST, NOW, started_ms=NOW, finished_ms=NOW)
    shard = Run(
        "1/1#0",
        "1",
        "default/job",
        1,
        False,
        RunState.QUEUED,
        NOW,
        attempts=(lost,) * losses,
        definition=definition(retry=retry),
    )
    assert retries.node_awaited_until_ms(shard, NOW + now_ms) == (NOW + until_ms if until_ms else 0)
    unstarted = replace(lost, started_ms=None)
    for same in ((*shard.attempts, unstarted), *([(unstarted,)] if losses == 1 else [])):
        waits_until_ms = retries.node_awaited_until_ms(replace(shard, attempts=same), NOW + now_ms)
        assert waits_until_ms == (NOW + until_ms if until_ms else 0), "an attempt that never started costs no pause"
    for other in ((), (replace(lost, state=AttemptState.FAILED),), (replace(lost, finished_ms=None),)):
        assert retries.node_awaited_until_ms(replace(shard, attempts=other), NOW + now_ms) == 0


@pytest.mark.parametrize(("flow", "since_ms"), [("", SLOT), ("1/1", SLOT), ("1/0", NOW + 9_000)])
def test_a_later_step_of_a_flow_is_due_when_it_is_created(flow: str, since_ms: int) -> None:
    state = cluster("a")
    uid = put(state).uid
    run = Run("1/1", uid, "default/job", SLOT, False, RunState.QUEUED, NOW + 9_000, flow=flow)
    assert retries.due_ms(state, run) == since_ms
    assert retries.due_ms(state, replace(run, job_uid="deleted")) == since_ms
    job = put(state, jitter_ms=5_000)
    assert retries.due_ms(state, run) == retries.jittered_start_ms(job, since_ms) > since_ms
