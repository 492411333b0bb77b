"""`shards = N`: a run has N shards, and any node takes any of them."""

import random
from dataclasses import replace

import pytest

from peercron.core.commands.jobs import PutJob
from peercron.core.commands.members import ExpireSession, OpenSession
from peercron.core.limits import SHARD_TAILS_KEPT, SHARDS_MAX
from peercron.core.model.policies import Concurrency, Guarantee, MaxFailures, Mode, Overlap
from peercron.core.model.runs import AttemptState, RunState
from peercron.core.placement.shard_actions import live_shards
from peercron.core.reasons import words
from peercron.views.json_rows import find_run_view
from peercron.views.runs.history import row_of_run
from tests.core.builders import cluster, complaint, definition, done, finished, info, put, run_row, started
from tests.core.placement.modes.test_rolling_runs import FAILED, grant, start


def split(names, shards, **changes):
    state = cluster(*names)
    put(state, mode=Mode.PARALLEL, shards=shards, **changes)
    return state, start(state)


def working(state, run_id):
    return [each for each in live_shards(state, run_row(state, run_id)) if each.live_attempt]


def places(state, run_id):
    return {each.shard: each.live_attempt.member[3:] for each in working(state, run_id)}


def test_one_node_runs_all_shards():
    state, run_id = split("a", 8)
    assert [(each.shard, each.shards) for each in working(state, run_id)] == [(n, 8) for n in range(8)]
    assert [each["node"] for each in find_run_view(state, run_id)["shards"]] == ["a"] * 8


def test_a_lost_shard_keeps_its_number_on_a_node_that_has_shards_already():
    state, run_id = split("abc", 6)
    assert sorted(places(state, run_id).values()) == list("aabbcc")
    done(state, ExpireSession("id-c", 1))
    grant(state)
    assert sorted(places(state, run_id)) == list(range(6))
    assert sorted(places(state, run_id).values()) == list("aaabbb")


def test_a_started_shard_with_at_most_once_is_not_repeated():
    state, run_id = split("ab", 1, guarantee=Guarantee.AT_MOST_ONCE)
    done(state, started(working(state, run_id)[0]))
    done(state, ExpireSession(f"id-{places(state, run_id)[0]}", 1))
    assert run_row(state, run_id).state is RunState.LOST


def test_an_edit_of_the_job_does_not_change_a_run_that_has_begun():
    state, run_id = split("a", 2, concurrency=Concurrency(per_node=1))
    put(state, mode=Mode.STANDBY, nodes=("z",))
    done(state, finished(working(state, run_id)[0]))
    grant(state)
    assert places(state, run_id) == {1: "a"}


def test_a_retry_runs_the_failed_and_skipped_shards_on_any_node():
    state, first = split("ab", 3, concurrency=Concurrency(per_job=1), max_failures=MaxFailures(0))
    done(state, finished(working(state, first)[0]))
    failed_on = places(state, first)[1]
    done(state, finished(working(state, first)[0], FAILED))
    assert "allows: shard 1;" in words(run_row(state, first).reason)
    done(state, ExpireSession(f"id-{failed_on}", 1))
    second = start(state, again=first, failed_only=True)
    for n in (1, 2):
        assert list(places(state, second)) == [n]
        done(state, finished(working(state, second)[0]))
    assert run_row(state, second).state is RunState.SUCCEEDED


def test_a_run_at_the_limit_ends_and_keeps_few_tails():
    state, run_id = split("ab", SHARDS_MAX, concurrency=Concurrency(per_job=4))
    for _ in range(SHARDS_MAX):
        live = [state.runs[each] for held in state.live_attempts.values() for each in held]
        shard = min(live, key=lambda each: each.shard)
        done(state, finished(shard, FAILED if shard.shard % 4 else AttemptState.SUCCEEDED, output_tail="x"))
    tails = [each.n for each in run_row(state, run_id).ended if each.attempts[-1].output_tail]
    assert tails == [n for n in range(SHARDS_MAX) if n % 4][:SHARD_TAILS_KEPT]


@pytest.mark.parametrize(("level", "outputs"), [(5, None), (6, 1)])
def test_a_large_run_records_its_silent_shards(level, outputs):
    state, run_id = split("ab", 33, concurrency=Concurrency(per_job=4))
    state.level = level
    for n in range(33):
        done(state, finished(working(state, run_id)[0], output_tail="x" * (n == 7)))
    assert row_of_run(state, run_row(state, run_id)).outputs == outputs


@pytest.mark.parametrize("seed", range(20))
def test_each_shard_succeeds_once_whichever_nodes_come_and_go(seed):
    rng = random.Random(seed)
    count, limits = rng.randint(1, 24), Concurrency(per_node=rng.choice([0, 1, 2]), per_job=rng.choice([0, 0, 3]))
    sessions = dict.fromkeys("abc"[: rng.randint(1, 3)], 1)
    state, run_id = split(sessions, count, concurrency=limits)
    succeeded, losses = [], 0
    for _ in range(200):
        if run_id not in state.runs:
            break
        live, name = working(state, run_id), rng.choice(list(sessions))
        held = [each for on_node in state.live_attempts.values() for each in on_node]
        assert sorted(held) == sorted(each.id for each in live)
        assert len(live) <= (limits.per_job or count)
        assert all(len(on_node) <= (limits.per_node or count) for on_node in state.live_attempts.values())
        assert live or not any(member.open for member in state.members.values())
        if not state.members[f"id-{name}"].open:
            sessions[name] += 1
            done(state, OpenSession(info(name), sessions[name]))
        elif losses < 6 and rng.random() < 0.2:
            losses += 1
            done(state, ExpireSession(f"id-{name}", sessions[name]))
        else:
            shard = rng.choice(live)
            succeeded.append(shard.shard)
            done(state, finished(shard))
        grant(state, state.now_ms + 600_000)
    assert (run_row(state, run_id).state, sorted(succeeded)) == (RunState.SUCCEEDED, list(range(count)))


@pytest.mark.parametrize(
    "changes",
    [
        {"mode": Mode.SINGLE},
        {"shards": SHARDS_MAX + 1},
        {"shards": -1},
        {"count": 2},
        {"order": ("a",)},
        {"sync": True},
        {"overlap": Overlap.ALLOW},
    ],
)
def test_shards_that_cannot_work_are_refused(changes):
    invalid = replace(definition(mode=Mode.PARALLEL, shards=2), **changes)
    assert complaint(cluster("a"), PutJob(invalid)) == "shards"
