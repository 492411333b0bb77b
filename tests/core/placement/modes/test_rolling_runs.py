"""Rolling runs: the window, the failure budget, offline nodes, and the retry of the failed shards."""

import random
from dataclasses import replace

import pytest

from peercron.core.apply import apply
from peercron.core.command_result import Refusal
from peercron.core.commands.jobs import PutJob
from peercron.core.commands.members import DrainMember, ExpireSession, OpenSession
from peercron.core.commands.runs import PlaceRun, RunJob
from peercron.core.feature_level import level_of
from peercron.core.model.policies import Concurrency, MaxFailures, Mode, Overlap, Quorum, Retry
from peercron.core.model.runs import AttemptState, RunState
from peercron.core.planner.planner import Planner
from peercron.core.reasons import words
from peercron.errors import ConfigError
from peercron.formats.jobspec.parse import read_job
from peercron.formats.jobspec.render import render_job
from tests.core.builders import NOW, cluster, complaint, definition, done, finished, info, put, refused, run_row
from tests.core.invariants import violations
from tests.core.placement.modes.test_parallel import die, end, nodes, ready, running, shard

FAILED = AttemptState.FAILED


def rolling(window, budget):
    return {"concurrency": Concurrency(per_job=window), "max_failures": budget}


def grant(state, now_ms=NOW):
    """Place what waits, as the leader does. One command of a plan can outdate the later ones, which are refused."""
    planner = Planner(state)
    for _ in range(1_000):
        if not (commands := [command for command in planner.plan(now_ms) if isinstance(command, PlaceRun)]):
            break
        for command in commands:
            planner.settle(command, apply(state, command, now_ms))
    planner.close()
    assert (commands, state.internal_error, violations(state)) == ([], None, [])


def start(state, **fields):
    run_id = str(done(state, RunJob("default/job", **fields)).value)
    grant(state)
    return run_id


def outcomes(state, run_id):
    return {each.member[3:]: each.state.value for each in run_row(state, run_id).ended}


def test_nodes_enter_the_window_by_name_and_the_run_stops_beyond_its_budget():
    state, run_id = running(*"edcba", **rolling(2, MaxFailures(1)))
    assert nodes(state, run_id) == ["a", "b"]
    end(state, "a", FAILED, reason="disk full")
    assert nodes(state, run_id) == ["b", "c"]
    end(state, "c", FAILED)
    assert nodes(state, run_id) == ["b"]
    end(state, "b")
    assert outcomes(state, run_id) == {"a": "failed", "b": "succeeded", "c": "failed", "d": "skipped", "e": "skipped"}
    run = run_row(state, run_id)
    assert run.state is RunState.FAILED
    assert words(run.reason) == (
        "2 of 5 shards failed, more than max_failures = 1 allows: a, c; the first: failed: disk full"
    )


def test_without_a_budget_the_shards_keep_the_order_of_the_members():
    state, run_id = running(*"cba")
    assert nodes(state, run_id) == ["c", "b", "a"]


def test_an_order_goes_on_within_the_budget():
    state, run_id = running(order=("c", "a"), max_failures=MaxFailures(1))
    end(state, "c", FAILED)
    end(state, "a")
    assert run_row(state, run_id).state is RunState.SUCCEEDED


def test_an_offline_node_counts_and_a_drained_one_is_only_named():
    state = cluster(*"abcd")
    done(state, DrainMember("id-d"))
    die(state, "d")
    die(state, "c")
    put(state, mode=Mode.PARALLEL, **rolling(1, MaxFailures(1)))
    run_id = start(state)
    end(state, "a")
    end(state, "b")
    run = run_row(state, run_id)
    assert (run.state, outcomes(state, run_id)["c"]) == (RunState.SUCCEEDED, "lost")
    assert words(run.reason).startswith("1 of 3 shards failed, which max_failures = 1 allows: c; the first: lost")
    assert words(run.reason).endswith("left out: d")


def test_with_too_many_nodes_offline_nothing_starts_and_waiting_runs_go_on():
    state = cluster(*"abc")
    die(state, "c")
    put(state, mode=Mode.PARALLEL, overlap=Overlap.QUEUE_ALL, **rolling(1, MaxFailures(0)))
    run_ids = [str(done(state, RunJob("default/job")).value) for _ in range(3)]
    grant(state)
    for run_id in run_ids:
        assert outcomes(state, run_id) == {"a": "skipped", "b": "skipped", "c": "lost"}
        assert run_row(state, run_id).state is RunState.FAILED


def test_a_node_that_is_back_before_its_turn_has_not_failed():
    state, run_id = running(**rolling(1, MaxFailures(0)))
    die(state, "c")
    end(state, "a")
    done(state, OpenSession(info("c"), 2))
    end(state, "b")
    end(state, "c")
    assert run_row(state, run_id).state is RunState.SUCCEEDED


@pytest.mark.parametrize("seed", range(60))
def test_a_run_keeps_its_window_and_starts_nothing_beyond_its_budget(seed):
    rng = random.Random(seed)
    names = rng.sample("abcdefghijkl", rng.randint(2, 12))
    window, percent = rng.randint(1, 4), rng.random() < 0.5
    budget = MaxFailures(rng.choice([0, 10, 34, 50, 100]) if percent else rng.randint(0, 3), percent)
    allowed = int(len(names) * budget.value / 100) if percent else budget.value
    state, offline = cluster(*names), [name for name in names[1:] if rng.random() < 0.1]
    for name in offline:
        die(state, name)
    put(state, mode=Mode.PARALLEL, retry=Retry(max=rng.randint(0, 1), base_ms=0), **rolling(window, budget))
    run_id, entered, token = start(state), [], 0

    def failures():
        return sum(each not in ("succeeded", "skipped") for each in outcomes(state, run_id).values())

    for _ in range(100):
        if run_id not in state.runs:
            break
        live = nodes(state, run_id)
        assert 1 <= len(live) <= window
        entered += [name for name in live if name not in entered]
        token, name = state.last_token, rng.choice(live)
        if rng.random() < 0.1:
            done(state, ExpireSession(f"id-{name}", 1))
        else:
            done(state, finished(shard(state, name), FAILED if rng.random() < 0.4 else AttemptState.SUCCEEDED))
        grant(state, state.now_ms + 600_000)
        if failures() > allowed:
            assert state.last_token == token
    ended = outcomes(state, run_id)
    assert entered == sorted(set(names) - set(offline))[: len(entered)]
    assert ended.keys() == set(names)
    assert all(ended[name] == "lost" for name in offline)
    assert failures() > allowed or "skipped" not in ended.values()
    good = failures() <= allowed and "succeeded" in ended.values()
    assert run_row(state, run_id).state is (RunState.SUCCEEDED if good else RunState.FAILED)


@pytest.mark.parametrize("changes", [{}, {"sync": True}, {"max_failures": MaxFailures(0)}])
def test_a_retry_of_the_failed_shards_keeps_their_nodes_and_numbers(changes):
    state, first = running(**changes)
    ready(state, *"abc" * ("sync" in changes))
    end(state, "a")
    end(state, "c")
    end(state, "b", FAILED)
    second = start(state, again=first, failed_only=True)
    assert nodes(state, second) == ["b"]
    assert (shard(state, "b").shard, shard(state, "b").shards) == (1, 3)
    ready(state, *"b" * ("sync" in changes))
    end(state, "b")
    assert run_row(state, second).state is RunState.SUCCEEDED
    assert refused(state, RunJob("default/job", again=second, failed_only=True)) is Refusal.CONFLICT
    assert run_row(state, start(state, again=first)).done_by == second
    assert nodes(state, start(state, again=second)) == ["a", "b", "c"]


def test_a_retry_of_a_shard_whose_node_is_still_offline_is_lost():
    state, first = running()
    die(state, "c")
    end(state, "a")
    end(state, "b")
    assert run_row(state, start(state, again=first, failed_only=True)).state is RunState.LOST


@pytest.mark.parametrize("value", [0, 3, "5%", "100%"])
def test_max_failures_is_a_number_or_a_share_and_is_rendered_as_given(value):
    spec = read_job({"name": "j", "shell": "true", "mode": "parallel", "max_failures": value})
    assert render_job(spec.definition)["max_failures"] == value


@pytest.mark.parametrize("value", [-1, "five", "2.5%", "101%", True, 0.5])
def test_max_failures_of_another_form_is_refused(value):
    with pytest.raises(ConfigError, match="max_failures"):
        read_job({"name": "j", "shell": "true", "mode": "parallel", "max_failures": value})


def test_a_run_without_shards_has_no_failed_shards_to_repeat():
    state = cluster("a")
    put(state)
    run_id = start(state)
    done(state, finished(run_row(state, run_id), FAILED))
    assert refused(state, RunJob("default/job", again=run_id, failed_only=True)) is Refusal.CONFLICT


@pytest.mark.parametrize(
    "changes",
    [{"mode": Mode.SINGLE}, {"sync": True}, {"quorum": Quorum.ANY}, {"max_failures": MaxFailures(101, percent=True)}],
)
def test_a_budget_that_cannot_work_is_refused(changes):
    valid = definition(mode=Mode.PARALLEL, max_failures=MaxFailures(0))
    assert level_of(PutJob(valid)) == 4
    assert complaint(cluster("a"), PutJob(replace(valid, **changes))) == "max_failures"
