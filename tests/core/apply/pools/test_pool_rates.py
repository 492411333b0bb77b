"""In no period do more attempts of a pool start than its rate says."""

from __future__ import annotations

import copy

import pytest

from peercron.core.apply import apply
from peercron.core.apply.restores.snapshot_restore import adopt
from peercron.core.command_result import Refusal
from peercron.core.commands.pools import DeletePool, SetPool
from peercron.core.commands.rewinds import RewindTime
from peercron.core.model.policies import Guarantee, Retry
from peercron.core.model.pools import NO_RATE, Rate, format_rate, parse_rate
from peercron.core.model.runs import AttemptState
from peercron.core.planner.planner import Planner
from peercron.core.queries.pools.queues import next_start_ms, rate_use
from peercron.core.reasons import words
from peercron.core.row_copies import replace
from tests.core.builders import (
    HOUR,
    NOW,
    SECOND,
    cluster,
    complaint,
    done,
    finished,
    started,
)
from tests.core.pool_scenes import Scene


def backlog(count=2, period_ms=SECOND, runs=7, **keys):
    scene = Scene(100, Rate(count, period_ms))
    scene.job("job", **keys)
    scene.run(*["job"] * runs)
    scene.proposed.clear()
    return scene


def test_a_backlog_starts_at_the_rate_and_the_leader_proposes_nothing_in_between():
    scene = backlog()
    assert words(list(scene.state.runs.values())[-1].reason) == "pool api has reached its rate of 2/s"
    for count in (2, 2, 2, 1):
        assert len(scene.work_off()) == count
        index = scene.state.index
        scene.wait(SECOND - 1)
        assert scene.state.index == index
        scene.wait(1)
    assert (len(scene.proposed), scene.planner.next_due_ms()) == (5, None)
    assert len(scene.state.pool_starts["api"]) <= 2


@pytest.mark.parametrize("guarantee", Guarantee)
def test_the_grants_of_a_stalled_node_count_until_a_period_after_their_real_start(guarantee):
    scene = backlog(guarantee=guarantee)
    if guarantee is Guarantee.AT_MOST_ONCE:
        scene.do(*map(started, scene.live * 2))
    scene.wait(5 * SECOND)
    scene.do(replace(started(scene.live[0]), is_running=guarantee is Guarantee.AT_MOST_ONCE))
    scene.wait(SECOND - 1)
    assert len(scene.live) == 2
    scene.wait(HOUR)
    assert len(scene.live) == 3


@pytest.mark.parametrize("outcome", [AttemptState.FAILED, AttemptState.LOST])
def test_a_further_attempt_counts(outcome):
    scene = backlog(1, HOUR, runs=1, retry=Retry(1, base_ms=10))
    scene.do(finished(scene.live[0], outcome))
    scene.wait(HOUR - 1)
    assert not scene.live
    scene.wait(1)
    assert len(scene.live[0].attempts) == 2


def test_a_new_leader_gives_no_new_allowance_and_repeats_a_lost_command():
    scene = backlog()
    scene.work_off()
    scene.planner = Planner(scene.state)
    scene.wait(SECOND - 1)
    assert not scene.live
    (lost,) = scene.planner.plan(NOW + SECOND)
    scene.planner.settle(lost, None)
    scene.wait(1)
    assert len(scene.live) == 2


def test_a_restore_gives_no_new_allowance():
    scene = backlog(5, HOUR, runs=2)
    scene.work_off()
    snapshot = copy.deepcopy(scene.state)
    scene.wait(SECOND)
    scene.run("job")
    scene.work_off()
    adopt(scene.state, snapshot)
    assert rate_use(scene.state, "api", scene.now_ms) == 3


def test_starts_of_a_false_future_count_for_one_period_after_the_rewind():
    scene = backlog()
    scene.wait(HOUR)
    scene.work_off()
    scene.now_ms = NOW
    scene.do(RewindTime(from_ms=NOW + HOUR, to_ms=NOW))
    assert not scene.live
    scene.wait(SECOND)
    assert len(scene.live) == 2


def test_a_new_size_keeps_the_rate_and_a_new_rate_keeps_the_starts():
    scene = backlog()
    scene.work_off()
    for rate, starts in ((None, 0), (Rate(1, SECOND), 0), (Rate(3, SECOND), 1), (NO_RATE, 4)):
        scene.do(SetPool("api", 50, rate=rate))
        assert len(scene.work_off()) == starts


def test_a_first_rate_counts_the_attempts_that_have_not_started():
    scene = Scene(9)
    scene.job("job")
    scene.run("job", "job")
    scene.do(started(scene.live[0]), SetPool("api", 9, rate=Rate(2, SECOND)))
    scene.run("job", "job")
    assert len(scene.live) == 3


def test_a_deleted_pool_leaves_no_rate():
    scene = backlog(runs=2)
    scene.do(started(scene.live[0]))
    scene.job("job", pool="")
    scene.do(DeletePool("api"), SetPool("api", 1))
    assert (scene.state.pool_rates, len(scene.work_off())) == ({}, 2)
    assert (rate_use(scene.state, "api", NOW), next_start_ms(scene.state, "api", NOW)) == (0, NOW)


def test_the_announced_starts_are_those_of_nodes_that_start_at_once():
    scene = backlog(3, runs=11)
    scene.do(finished(scene.live[0]))
    scene.wait(300)
    announced = [next_start_ms(scene.state, "api", scene.now_ms, ahead) for ahead in range(8)]
    scene.work_off()
    real = []
    for _ in range(40):
        scene.wait(100)
        real += [scene.now_ms] * len(scene.work_off())
    assert real == announced


@pytest.mark.parametrize("text", ["0/s", "10001/s", "1/0s", "1/25h"])
def test_a_rate_out_of_range_is_refused(text):
    assert complaint(cluster("a"), SetPool("api", 1, rate=parse_rate(text))) == "rate"


@pytest.mark.parametrize("text", ["", "14", "14/", "/s", "1.5/s", "-1/s", "14/sec", "0/0s", "1/5", "٣/s", "1/s\n"])
def test_other_texts_are_no_rates(text):
    with pytest.raises(ValueError, match="is not a number and a period"):
        parse_rate(text)


@pytest.mark.parametrize("text", ["14/s", "100/15m", "1/200ms", "10000/d", "2/1h30m", "1/ms", "none"])
def test_a_rate_is_written_as_it_is_read(text):
    assert format_rate(parse_rate(text)) == text


@pytest.mark.parametrize(
    ("text", "meant"),
    [
        ("0.5/s", "1/2s"),
        ("100/min", "100/m"),
        ("1.5/hour", "3/2h"),
        ("5/10 seconds", "5/10s"),
        ("1/month", ""),
        ("0.0/s", ""),
    ],
)
def test_a_rate_in_another_notation_is_translated_in_its_refusal(text, meant):
    with pytest.raises(ValueError, match=f'; write "{meant}"$' if meant else '200ms"$'):
        parse_rate(text)


def test_a_new_rate_keeps_the_size_that_the_pool_has_when_it_is_applied():
    state, command = cluster("a"), SetPool("api", 0, rate=parse_rate("2/s"), keeps_size=True)
    assert (apply(state, command, state.now_ms).code, state.pools) == (Refusal.NOT_FOUND, {})
    done(state, SetPool("api", 7))
    done(state, command)
    assert (state.pools, state.pool_rates) == ({"api": 7}, {"api": command.rate})
