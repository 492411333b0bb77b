"""Mode parallel: a run has shards on several nodes, and succeeds if enough shards succeed."""

from __future__ import annotations

from typing import Any

import pytest

from peercron.core import rules
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Refusal
from peercron.core.commands.jobs import DeleteJob, PutJob
from peercron.core.commands.members import DrainMember, ExpireSession, OpenSession
from peercron.core.commands.runs import AttemptReady, CancelRun, PlaceRun, RunJob
from peercron.core.limits import BARRIER_MS_MAX
from peercron.core.model.health_checks import Check, CommandProbe, Opinion
from peercron.core.model.policies import Backoff, Concurrency, Guarantee, Mode, Overlap, Quorum, Retry, RetryOn
from peercron.core.model.runs import AttemptState, Run, RunState
from peercron.core.model.snapshot_restore import Stage
from peercron.core.model.task_kinds import ClassTask
from peercron.core.placement import NO_NODE
from peercron.core.placement.modes.parallel import shard_reason, substitute
from peercron.core.placement.shard_actions import live_shards
from peercron.core.planner.planner import Planner
from peercron.core.reasons import words
from peercron.core.reconciler.assignments import assignments
from peercron.core.reconciler.attempts import ReportReady, Start, StartPrepared, decide
from peercron.views.json_rows import find_run_view
from tests.core.builders import (
    NOW,
    attempt_of,
    cluster,
    complaint,
    definition,
    done,
    finished,
    info,
    job,
    node_of,
    put,
    refused,
    run_row,
    started,
)
from tests.core.invariants import violations

LATER = NOW + BARRIER_MS_MAX


def running(*nodes: str, now_ms: int = NOW, **changes: Any) -> tuple[ClusterState, str]:
    """Return a cluster with a parallel run, and the id of the run. All shards that need not wait have been placed."""
    state = cluster(*(nodes or "abc"))
    put(state, mode=Mode.PARALLEL, **changes)
    run_id = str(done(state, RunJob("default/job"), now_ms).value)
    grant(state)
    return state, run_id


def grant(state: ClusterState, now_ms: int = NOW) -> None:
    """Place the runs and shards that wait for a node, as the leader does."""
    planner = Planner(state)
    while commands := [command for command in planner.plan(now_ms) if isinstance(command, PlaceRun)]:
        for command in commands:
            planner.settle(command, done(state, command, now_ms))
    planner.close()
    assert violations(state) == []


def shard(state: ClusterState, node: str) -> Run:
    """Return the live shard on this node."""
    return next(run for run in state.runs.values() if run.member == f"id-{node}")


def nodes(state: ClusterState, run_id: str) -> list[str]:
    return [node_of(state, each) for each in live_shards(state, run_row(state, run_id)) if each.live_attempt]


def ready(state: ClusterState, *names: str) -> None:
    for name in names:
        run = shard(state, name)
        done(state, AttemptReady(run.id, attempt_of(run).token))


def end(state: ClusterState, name: str, outcome: AttemptState = AttemptState.SUCCEEDED, **changes: Any) -> None:
    done(state, finished(shard(state, name), outcome, **changes))
    grant(state)


def die(state: ClusterState, name: str) -> None:
    done(state, ExpireSession(f"id-{name}", 1))
    grant(state)


def test_each_node_gets_a_shard_with_its_own_token() -> None:
    state, run_id = running()
    assert nodes(state, run_id) == ["a", "b", "c"]
    shards = live_shards(state, run_row(state, run_id))
    assert [each.id for each in shards] == [f"{run_id}#{n}" for n in range(3)]
    assert len({attempt_of(each).token for each in shards}) == 3
    assert words(attempt_of(shards[0]).why) == "one shard on each eligible node, 3 in all"


def test_the_run_ends_after_all_shards_with_one_ledger_entry() -> None:
    state, run_id = running()
    end(state, "a")
    end(state, "b")
    assert run_row(state, run_id).state is RunState.RUNNING
    end(state, "c")
    run = run_row(state, run_id)
    assert (run.state, len(run.ended), state.runs, state.live_runs) == (RunState.SUCCEEDED, 3, {}, {})
    assert run_row(state, f"{run_id}#1").attempts[0].member == "id-b"
    assert len(state.ledger[job(state).uid]) == 1


@pytest.mark.parametrize(
    ("quorum", "fails", "outcome"),
    [
        (Quorum.ALL, 0, RunState.SUCCEEDED),
        (Quorum.ALL, 1, RunState.FAILED),
        (Quorum.MAJORITY, 1, RunState.SUCCEEDED),
        (Quorum.MAJORITY, 2, RunState.FAILED),
        (Quorum.ANY, 2, RunState.SUCCEEDED),
        (Quorum.ANY, 3, RunState.FAILED),
    ],
)
def test_the_quorum_decides_the_outcome_of_the_run(quorum: Quorum, fails: int, outcome: RunState) -> None:
    state, run_id = running(quorum=quorum)
    for n, name in enumerate("abc"):
        end(state, name, AttemptState.FAILED if n < fails else AttemptState.SUCCEEDED, reason="exit code 1")
    run = run_row(state, run_id)
    assert run.state is outcome
    if outcome is RunState.FAILED:
        assert "succeeded" in words(run.reason)
        assert "a failed: exit code 1" in words(run.reason)


def test_a_waiting_shard_is_started_by_a_separate_command() -> None:
    """The end of one shard does not start the next one, because other runs may have waited for longer."""
    state, run_id = running(concurrency=Concurrency(per_job=1))
    (first,) = nodes(state, run_id)
    done(state, finished(shard(state, first)))
    assert nodes(state, run_id) == []
    done(state, PlaceRun(next(iter(state.unplaced))))
    assert len(nodes(state, run_id)) == 1


def test_with_count_the_least_loaded_nodes_are_chosen() -> None:
    state = cluster("a", "b", "c")
    state.occupied, state.live_attempts["id-b"] = {}, {"load/1": 1}
    put(state, mode=Mode.PARALLEL, count=2)
    run_id = str(done(state, RunJob("default/job")).value)
    del state.live_attempts["id-b"]
    grant(state)
    assert sorted(nodes(state, run_id)) == ["a", "c"]


def test_with_order_shards_run_one_after_another() -> None:
    state, run_id = running(order=("c", "a", "b"))
    assert nodes(state, run_id) == ["c"]
    end(state, "c")
    assert nodes(state, run_id) == ["a"]
    end(state, "a")
    end(state, "b")
    assert run_row(state, run_id).state is RunState.SUCCEEDED


@pytest.mark.parametrize("changes", [{"order": ("a", "a")}, {"count": 1}, {"sync": True}])
def test_an_order_names_each_node_once_and_allows_neither_count_nor_sync(changes: dict[str, Any]) -> None:
    wrong = definition(mode=Mode.PARALLEL, **{"order": ("a", "b")} | changes)
    assert complaint(cluster("a"), PutJob(wrong)) == "order"


def test_with_order_a_failure_skips_the_later_shards() -> None:
    state, run_id = running(order=("c", "a", "b"))
    end(state, "c", AttemptState.FAILED, reason="exit code 1")
    run = run_row(state, run_id)
    assert run.state is RunState.FAILED
    assert [(each.member, each.state.value) for each in run.ended[1:]] == [("id-a", "skipped"), ("id-b", "skipped")]


def test_with_quorum_any_the_order_continues_after_a_failure() -> None:
    state, run_id = running(order=("c", "a", "b"), quorum=Quorum.ANY)
    end(state, "c", AttemptState.FAILED)
    assert nodes(state, run_id) == ["a"]
    end(state, "a")
    end(state, "b")
    assert run_row(state, run_id).state is RunState.SUCCEEDED


def test_with_order_a_lost_node_skips_the_later_shards() -> None:
    state, run_id = running(order=("c", "a", "b"))
    die(state, "a")
    end(state, "c")
    run = run_row(state, run_id)
    assert (run.state, [each.state.value for each in run.ended]) == (RunState.LOST, ["succeeded", "lost", "skipped"])


def test_if_the_job_has_a_count_another_node_runs_the_shard_of_a_lost_node() -> None:
    state, run_id = running(count=2)
    lost, other = nodes(state, run_id)
    (spare,) = set("abc") - {lost, other}
    done(state, started(shard(state, lost)))
    die(state, lost)
    assert sorted(nodes(state, run_id)) == sorted([spare, other])
    assert shard(state, spare).id == f"{run_id}#0"
    end(state, other)
    end(state, spare)
    run = run_row(state, run_id)
    assert run.state is RunState.SUCCEEDED
    assert [attempt.member for attempt in run_row(state, f"{run_id}#0").attempts] == [f"id-{lost}", f"id-{spare}"]


def test_each_node_has_at_most_one_shard_of_a_run() -> None:
    state, run_id = running("a", "b", count=2)
    die(state, "a")
    end(state, "b")
    assert run_row(state, run_id).state is RunState.LOST


@pytest.mark.parametrize(
    "changes", [{"guarantee": Guarantee.AT_MOST_ONCE}, {"retry": Retry(on=RetryOn.SAME_NODE)}], ids=str
)
def test_a_shard_that_cannot_move_is_lost_with_its_node(changes: dict[str, Any]) -> None:
    state, run_id = running(count=2, **changes)
    lost, other = nodes(state, run_id)
    done(state, started(shard(state, lost)))
    die(state, lost)
    assert nodes(state, run_id) == [other]
    end(state, other)
    assert run_row(state, run_id).state is RunState.LOST


@pytest.mark.parametrize("opened", [True, False])
def test_a_shard_that_an_open_barrier_may_have_started_runs_at_most_once(opened: bool) -> None:
    state, run_id = running("a", "b", sync=True, guarantee=Guarantee.AT_MOST_ONCE)
    for name in "ab" if opened else "a":
        done(state, AttemptReady(shard(state, name).id, attempt_of(shard(state, name)).token))
    assert bool(run_row(state, run_id).opened_ms) is opened
    done(state, OpenSession(info("a"), 2))
    grant(state)
    assert ("a" in nodes(state, run_id)) is not opened, "before the barrier opens, no process has started"


@pytest.mark.parametrize("retry", [Retry(), Retry(1, Backoff.FIXED, base_ms=60_000)])
def test_a_restarted_node_runs_its_shard_again_at_once(retry: Retry) -> None:
    state, run_id = running(retry=retry)
    done(state, started(shard(state, "a")))
    done(state, OpenSession(info("a"), 2))
    grant(state)
    assert attempt_of(shard(state, "a")).n == 2
    for name in "abc":
        end(state, name)
    assert run_row(state, run_id).state is RunState.SUCCEEDED


@pytest.mark.parametrize("returns", [True, False])
def test_a_shard_waits_for_its_lost_node_until_the_pause_of_the_retry_is_over(returns: bool) -> None:
    retry = Retry(1, Backoff.FIXED, base_ms=60_000)
    state, run_id = running(retry=retry)
    done(state, started(shard(state, "a")))
    die(state, "a")
    end(state, "b")
    end(state, "c")
    assert run_row(state, run_id).state is RunState.RUNNING
    if returns:
        done(state, OpenSession(info("a"), 2), NOW + 1_000)
    grant(state, NOW + 59_999)
    assert shard(state, "a").live_attempt is None
    grant(state, NOW + 60_000)
    if returns:
        done(state, finished(shard(state, "a")), NOW + 60_000)
    assert run_row(state, run_id).state is (RunState.SUCCEEDED if returns else RunState.LOST)


def test_a_shard_waits_for_its_lost_node_through_all_pauses_of_the_retries() -> None:
    retry = Retry(3, Backoff.LINEAR, base_ms=10_000)  # the retries follow 10, 30 and 60 s after the loss
    for returns_ms, again_ms in ((12_000, 30_000), (31_000, 60_000), (61_000, None)):
        state, run_id = running("a", "b", retry=retry)
        done(state, started(shard(state, "a")))
        die(state, "a")
        end(state, "b")
        for at_ms in (10_000, 30_000, 60_000):
            if returns_ms < at_ms:
                done(state, OpenSession(info("a"), 2), NOW + returns_ms)
            grant(state, NOW + at_ms - 1)
            assert shard(state, "a").live_attempt is None
            grant(state, NOW + at_ms)
            if at_ms == again_ms:
                done(state, finished(shard(state, "a")), NOW + at_ms)
                break
        assert run_row(state, run_id).state is (RunState.LOST if again_ms is None else RunState.SUCCEEDED)


def test_a_shard_goes_to_a_node_that_has_its_class() -> None:
    changes = {"task": ClassTask("acme.jobs:Report"), "count": 2, "retry": Retry(on=RetryOn.SAME_NODE)}
    state, run_id = running(**changes)
    lacking, other = nodes(state, run_id)
    (able,) = set("abc") - {lacking, other}
    end(state, lacking, AttemptState.REFUSED, reason="no module named acme")
    assert sorted(nodes(state, run_id)) == sorted([able, other])
    end(state, other, AttemptState.REFUSED, reason="no module named acme")
    assert sorted(nodes(state, run_id)) == sorted([able, lacking]), "each shard is tried once on each free node"
    end(state, lacking, AttemptState.REFUSED, reason="no module named acme")
    assert nodes(state, run_id) == [able]
    end(state, able)
    run = run_row(state, run_id)
    assert (run.state, [each.state.value for each in run.ended]) == (RunState.LOST, ["lost", "succeeded"])


def test_at_feature_level_2_a_shard_is_lost_with_its_node() -> None:
    state, run_id = running(count=2)
    state.level = 2
    lost, other = nodes(state, run_id)
    die(state, lost)
    assert nodes(state, run_id) == [other]


@pytest.mark.parametrize("level", [2, 3])
def test_from_feature_level_3_on_a_failed_shard_keeps_its_lost_node_until_the_retry(level: int) -> None:
    state, run_id = running(retry=Retry(1, Backoff.FIXED, base_ms=60_000))
    state.level = level
    end(state, "a", AttemptState.FAILED)
    die(state, "a")
    end(state, "b")
    ended = [each.state for each in run_row(state, run_id).ended]
    assert ended == ([RunState.SUCCEEDED, RunState.LOST] if level == 2 else [RunState.SUCCEEDED])


def test_no_shard_starts_before_all_are_ready() -> None:
    state, run_id = running(sync=True)
    (start,) = decide(assignments(state, "id-a", 1), ())
    assert isinstance(start, Start)
    assert start.held
    key = start.run_id, start.token
    assert decide(assignments(state, "id-a", 1), (key,)) == [ReportReady(*key)]
    ready(state, "a", "b")
    assert decide(assignments(state, "id-a", 1), (key,)) == []
    ready(state, "c")
    assert run_row(state, run_id).opened_ms
    assert decide(assignments(state, "id-a", 1), (key,)) == [StartPrepared(*key)]
    done(state, started(shard(state, "a")))
    assert decide(assignments(state, "id-a", 1), (key,)) == []


def test_shards_that_start_together_are_placed_together_unless_one_of_them_waits_for_room() -> None:
    state = cluster("a", "b", "c")
    done(state, OpenSession(info("b", runs_max=1), 1))
    put(state, mode=Mode.PARALLEL, sync=True)
    run_id = str(done(state, RunJob("default/job")).value)
    second, third = PlaceRun(f"{run_id}#1"), PlaceRun(f"{run_id}#2")
    assert Planner(state).plan(NOW)[:2] == [second, third]
    state.live_attempts["id-b"] = {"load/1": 1}
    done(state, second)
    assert not {second, third} & set(Planner(state).plan(NOW))


def test_a_node_that_dies_before_the_barrier_fails_a_run_that_needs_all() -> None:
    state, run_id = running(sync=True)
    ready(state, "a")
    die(state, "c")
    assert all(each.cancel_requested for each in live_shards(state, run_row(state, run_id)))
    for name in "ab":
        end(state, name, AttemptState.CANCELLED)
    run = run_row(state, run_id)
    assert run.state is RunState.LOST
    assert "0 of 3 shards succeeded, but the run needs 3 (quorum = all); c lost" in words(run.reason)


@pytest.mark.parametrize(("quorum", "dead"), [(Quorum.MAJORITY, "c"), (Quorum.ANY, "bc")])
def test_the_barrier_opens_without_a_lost_node_if_enough_are_left(quorum: Quorum, dead: str) -> None:
    state, run_id = running(sync=True, quorum=quorum)
    left = [name for name in "abc" if name not in dead]
    ready(state, *left)
    assert not run_row(state, run_id).opened_ms
    for name in dead:
        die(state, name)
    assert run_row(state, run_id).opened_ms
    for name in left:
        end(state, name)
    assert run_row(state, run_id).state is RunState.SUCCEEDED


def test_after_the_barrier_the_quorum_decides_whether_a_lost_node_fails_the_run() -> None:
    for quorum, outcome in ((Quorum.ALL, RunState.LOST), (Quorum.MAJORITY, RunState.SUCCEEDED)):
        state, run_id = running(sync=True, quorum=quorum)
        ready(state, "a", "b", "c")
        die(state, "b")
        end(state, "a")
        end(state, "c")
        assert run_row(state, run_id).state is outcome


def test_when_the_barrier_times_out_it_opens_if_enough_shards_are_ready() -> None:
    state, run_id = running(sync=True, quorum=Quorum.MAJORITY)
    ready(state, "a", "b")
    planner = Planner(state)
    planner.plan(NOW)
    assert planner.next_due_ms() == LATER
    assert PlaceRun(run_id) in planner.plan(LATER)
    done(state, PlaceRun(run_id), LATER)
    assert run_row(state, run_id).opened_ms == LATER
    assert shard(state, "c").cancel_requested
    end(state, "c", AttemptState.CANCELLED)
    end(state, "a")
    end(state, "b")
    assert run_row(state, run_id).state is RunState.SUCCEEDED


def test_a_barrier_with_too_few_ready_shards_starts_nothing() -> None:
    state, run_id = running(sync=True)
    ready(state, "a", "b")
    done(state, PlaceRun(run_id), LATER)
    assert Planner(state).next_due_ms() is None or PlaceRun(run_id) not in Planner(state).plan(LATER)
    for name in "abc":
        end(state, name, AttemptState.CANCELLED)
    run = run_row(state, run_id)
    assert (run.state, run.opened_ms) == (RunState.TIMED_OUT, 0)
    assert "too few nodes were ready when the barrier timed out" in words(run.reason)


def test_cancelling_the_run_cancels_its_shards() -> None:
    state, run_id = running(order=("a", "b", "c"))
    done(state, CancelRun(run_id))
    assert [each.member for each in run_row(state, run_id).ended] == ["id-b", "id-c"]
    end(state, "a", AttemptState.CANCELLED)
    run = run_row(state, run_id)
    assert (run.state, words(run.reason)) == (RunState.CANCELLED, "cancelled on request")


def test_deleting_the_job_ends_its_shards() -> None:
    state, run_id = running()
    done(state, DeleteJob("default/job"))
    for name in "abc":
        end(state, name, AttemptState.CANCELLED)
    assert run_row(state, run_id).state is RunState.CANCELLED


def test_an_edit_does_not_change_waiting_shards() -> None:
    state, run_id = running(order=("a", "b"))
    done(state, PutJob(definition(mode=Mode.TURNS, timeout_ms=7)))
    end(state, "a")
    assert nodes(state, run_id) == ["b"]
    assert shard(state, "b").definition == run_row(state, run_id).definition


def test_the_overlap_policy_does_not_count_shards() -> None:
    state, _ = running(overlap=Overlap.QUEUE_ONE)
    second = str(done(state, RunJob("default/job")).value)
    assert run_row(state, second).state is RunState.QUEUED
    for name in "abc":
        end(state, name)
    grant(state)
    assert nodes(state, second) == ["a", "b", "c"]


def test_a_run_without_an_online_node_waits() -> None:
    state, _ = running("a")
    end(state, "a")
    die(state, "a")
    waiting = str(done(state, RunJob("default/job")).value)
    assert run_row(state, waiting).state is RunState.QUEUED
    done(state, OpenSession(info("a"), 2))
    grant(state)
    assert nodes(state, waiting) == ["a"]


def test_the_view_shows_live_and_ended_shards_with_their_nodes() -> None:
    state, run_id = running(sync=True, quorum=Quorum.MAJORITY)
    ready(state, "a", "b", "c")
    end(state, "b")
    view = find_run_view(state, run_id)
    assert view is not None
    assert (view["mode"], view["barrier_opened_at"]) == ("parallel", "1970-01-01T00:16:40.000Z")
    assert [(row["node"], row["state"]) for row in view["shards"]] == [
        ("a", "running"), ("b", "succeeded"), ("c", "running"),
    ]  # fmt: skip
    whole = find_run_view(state, f"{run_id}#1")
    assert whole is not None
    assert (whole["state"], whole["parent"], whole["attempts"][0]["node"]) == ("succeeded", run_id, "b")


def test_the_run_waits_if_no_node_of_its_order_is_online() -> None:
    state, run_id = running("a", order=("z",))
    assert (state.runs[run_id].state, state.runs[run_id].reason) == (RunState.QUEUED, NO_NODE)
    assert refused(state, PlaceRun(run_id)) is Refusal.NOT_READY, "the leader must not repeat the command at once"
    done(state, OpenSession(info("z"), 1))
    grant(state)
    assert nodes(state, run_id) == ["z"]


def test_a_late_result_of_a_lost_shard_is_kept_with_its_run() -> None:
    state, run_id = running("a", "b")
    late = finished(shard(state, "b"))
    done(state, ExpireSession("id-b", 1))
    assert refused(state, late) is Refusal.STALE_TOKEN
    (lost,) = [each for each in run_row(state, run_id).ended if each.member == "id-b"]
    assert (
        words(lost.attempts[-1].note)
        == "the node reported the outcome succeeded after the attempt had been declared lost"
    )


@pytest.mark.parametrize(
    ("changes", "other"),
    [
        ({"count": 2}, "id-c"),
        ({"count": 0}, ""),
        ({"count": 2, "order": ("a", "b")}, ""),
        ({"count": 2, "retry": Retry(on=RetryOn.SAME_NODE)}, ""),
        ({"count": 2, "nodes": ("a", "b", "d")}, "id-d"),
        ({"count": 2, "checks": (Check("disk", CommandProbe(("true",))),)}, "id-d"),
    ],
)
def test_a_free_and_healthy_node_takes_over_a_shard_of_a_job_with_a_count(changes: dict[str, Any], other: str) -> None:
    state = cluster("a", "b", "c", "d")
    row = put(state, mode=Mode.PARALLEL, checks=changes.get("checks", ()))
    state.health[row.uid] = {("disk", "id-d", "id-d"): Opinion(well=True, since_ms=NOW)}
    state.occupied, state.live_attempts["id-d"] = {}, {"load/1": 1}
    lost = Run("1/1#0", row.uid, row.key, 1, False, RunState.QUEUED, NOW, parent="1/1", member="id-a")
    made = definition(mode=Mode.PARALLEL, **changes)
    for ending in (False, True):
        state.stage = Stage("r", 1, 1, 1, 0, NOW, ending)
        assert substitute(state, made, lost, {"id-a", "id-b"}) == ("" if ending else other)
    assert substitute(state, made, lost, {"id-a", "id-b", "id-c", "id-d"}) == ""
    state.stage, state.level = None, rules.first_level(rules.SHARD_TAKEOVER) - 1
    assert substitute(state, made, lost, {"id-a", "id-b"}) == "", "members of older releases move no shard"


def test_a_shard_says_why_it_runs_on_its_node() -> None:
    second = Run("1/1#1", "1", "default/job", 1, False, RunState.QUEUED, NOW, shard=1, shards=3)
    assert [
        words(shard_reason(definition(**changes), second)) for changes in ({"order": ("a", "b", "c")}, {"count": 4}, {})
    ] == [
        "number 2 of 3 among the nodes that run the job one after another (`order`)",
        "one of the least loaded nodes; the run uses 3 nodes (count = 4)",
        "one shard on each eligible node, 3 in all",
    ]


def test_shards_that_start_together_are_numbered_in_the_order_of_the_node_ids() -> None:
    for sync, order in ((True, ["id-a", "id-b", "id-c"]), (False, ["id-c", "id-a", "id-b"])):
        state, run_id = running("c", "a", "b", sync=sync)
        assert [each.member for each in live_shards(state, run_row(state, run_id))] == order


def test_the_barrier_of_an_ended_run_does_not_time_out() -> None:
    state, run_id = running("a", sync=True)
    end(state, "a", AttemptState.CANCELLED)
    before = run_row(state, run_id)
    assert refused(state, PlaceRun(run_id), NOW + BARRIER_MS_MAX) is Refusal.NOT_READY
    assert run_row(state, run_id) == before


def test_a_shard_has_the_parameters_and_the_definition_of_its_run() -> None:
    state, run_id = running(order=("a", "b"), params=(("day", "today"),))
    run, waiting = run_row(state, run_id), shard(state, "b")
    assert waiting == Run(
        f"{run_id}#1",
        run.job_uid,
        run.job_key,
        run.slot_ms,
        True,
        RunState.QUEUED,
        NOW,
        reason=waiting.reason,
        definition=job(state).definition,
        params=(("day", "today"),),
        parent=run_id,
        shard=1,
        shards=2,
        member="id-b",
        revision_number=1,
    )


def test_a_failed_shard_runs_again_after_the_pause_of_its_retry() -> None:
    state, run_id = running("a", "b", retry=Retry(1, Backoff.FIXED, base_ms=60_000))
    end(state, "a", AttemptState.FAILED)
    assert nodes(state, run_id) == ["b"]
    assert Planner(state).next_due_ms() == NOW
    grant(state, shard(state, "a").not_before_ms - 1)
    assert nodes(state, run_id) == ["b"]
    grant(state, shard(state, "a").not_before_ms)
    assert nodes(state, run_id) == ["a", "b"]


@pytest.mark.parametrize(
    ("changes", "absent"),
    [
        ({}, ["c"]),
        ({"count": 3}, ["c"]),
        ({"count": 2}, []),
        ({"nodes": ("a", "b")}, []),
        ({"nodes": ("a", "b", "typo")}, ["typo"]),
        ({"order": ("a", "c", "b")}, ["c"]),
        ({"order": ("a", "b")}, []),
    ],
)
@pytest.mark.parametrize("away", [ExpireSession("id-c", 1), DrainMember("id-c")])
def test_a_success_names_the_nodes_that_were_left_out(changes: dict[str, Any], absent: list[str], away: Any) -> None:
    state = cluster("a", "b", "c")
    done(state, away)
    put(state, mode=Mode.PARALLEL, **changes)
    run_id = str(done(state, RunJob("default/job")).value)
    grant(state)
    end(state, "a")
    end(state, "b")
    view = find_run_view(state, run_id)
    assert view["state"] == "succeeded"
    assert [node["node"] for node in view.get("absent", ())] == absent
    assert view["reason"].partition(":")[0] == "".join(f"2 of 2 shards succeeded, but {n} was left out" for n in absent)
