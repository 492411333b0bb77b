"""Mode contend: the node whose request is first in the log runs first. The others follow, or run only if it fails."""

from __future__ import annotations

from typing import Any

import pytest

from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Refusal
from peercron.core.commands.members import ExpireSession, OpenSession
from peercron.core.commands.runs import CancelRun, Checkpoint, Contend, RunJob
from peercron.core.model.policies import Guarantee, Losers, Mode
from peercron.core.model.runs import AttemptState, RunState
from peercron.core.placement.shard_actions import holder_of
from peercron.core.reasons import coded, words
from peercron.core.reconciler.assignments import assignments
from peercron.core.reconciler.attempts import JoinContest, decide
from peercron.views.json_rows import run_view
from tests.core.builders import attempt_of, cluster, done, finished, info, put, refused, run_row, started
from tests.core.placement.modes.test_parallel import die, end, grant, nodes, shard


def contended(*nodes: str, **changes: Any) -> tuple[ClusterState, str]:
    """Return a cluster, and the id of a run for which all of these nodes are asked to contend."""
    state = cluster(*(nodes or "abc"))
    put(state, mode=Mode.CONTEND, **changes)
    return state, str(done(state, RunJob("default/job")).value)


def contend(state: ClusterState, run_id: str, *names: str) -> None:
    for name in names:
        done(state, Contend(run_id, f"id-{name}", state.members[f"id-{name}"].session))
    grant(state)


def states(state: ClusterState, run_id: str) -> dict[str, str]:
    return {each.member.removeprefix("id-"): each.state.value for each in run_row(state, run_id).ended}


def test_the_node_whose_request_is_first_in_the_log_runs() -> None:
    state, run_id = contended()
    assert decide(assignments(state, "id-b", 1), ()) == [JoinContest(run_id)]
    assert nodes(state, run_id) == []
    verdict = done(state, Contend(run_id, "id-b", 1))
    assert attempt_of(shard(state, "b")).token == verdict.index
    contend(state, run_id, "a", "c")
    assert nodes(state, run_id) == ["b"]
    assert [type(each) for each in decide(assignments(state, "id-b", 1), ())] != [JoinContest]


def test_a_run_shows_which_nodes_are_asked_to_contend() -> None:
    state, run_id = contended("a", "b")
    view = run_view(state, run_row(state, run_id))
    assert (view["shards"], view["asked"]) == ([], ["a", "b"])
    put(state, "alone")
    alone = run_view(state, run_row(state, str(done(state, RunJob("default/alone")).value)))
    assert not {"shards", "asked"} & alone.keys()


def test_with_losers_wait_each_contender_runs_in_turn_with_a_larger_token() -> None:
    state, run_id = contended()
    contend(state, run_id, "b", "c", "a")
    tokens = []
    for name in "bca":
        assert nodes(state, run_id) == [name]
        tokens.append(attempt_of(shard(state, name)).token)
        end(state, name)
    assert tokens == sorted(tokens)
    assert run_row(state, run_id).state is RunState.SUCCEEDED


def test_with_losers_skip_the_others_are_skipped_and_recorded() -> None:
    state, run_id = contended(losers=Losers.SKIP)
    contend(state, run_id, "b", "a")
    end(state, "b")
    run = run_row(state, run_id)
    assert (run.state, states(state, run_id)) == (RunState.SUCCEEDED, {"b": "succeeded", "a": "skipped"})
    assert words(run.ended[1].reason) == "b has done the work (losers = skip)"
    assert refused(state, Contend(run_id, "id-c", 1)) is Refusal.NOT_READY


def test_after_a_failure_the_next_contender_runs() -> None:
    state, run_id = contended(losers=Losers.SKIP)
    contend(state, run_id, "b", "a", "c")
    end(state, "b", AttemptState.FAILED)
    assert nodes(state, run_id) == ["a"]
    end(state, "a")
    assert run_row(state, run_id).state is RunState.SUCCEEDED


def test_the_next_contender_continues_from_the_checkpoint() -> None:
    state, run_id = contended(losers=Losers.SKIP)
    contend(state, run_id, "b", "a")
    holder = shard(state, "b")
    token = attempt_of(holder).token
    assert holder_of(state, run_id, token) == holder_of(state, holder.id, token) == holder.id
    assert holder_of(state, run_id, token + 1) == run_id
    done(state, Checkpoint(holder.id, token, b"7"))
    assert (run_row(state, run_id).checkpoint, run_row(state, holder.id).checkpoint) == (b"7", b"")
    end(state, "b", AttemptState.FAILED)
    assert refused(state, Checkpoint(holder.id, token, b"8")) is Refusal.STALE_TOKEN
    assert (run_row(state, run_id).checkpoint, nodes(state, run_id)) == (b"7", ["a"])


@pytest.mark.parametrize("losers", Losers)
def test_when_a_nodes_session_ends_the_next_contender_starts_in_the_same_command(losers: Losers) -> None:
    state, run_id = contended("a", "b", losers=losers)
    contend(state, run_id, "b", "a")
    before = attempt_of(shard(state, "b")).token
    verdict = done(state, ExpireSession("id-b", 1))
    assert attempt_of(shard(state, "a")).token == verdict.index > before
    end(state, "a")
    assert run_row(state, run_id).state is RunState.SUCCEEDED


def test_if_all_contenders_have_died_the_nodes_are_asked_again() -> None:
    state, run_id = contended("a", "b")
    contend(state, run_id, "b")
    die(state, "a")  # node a has not contended yet
    die(state, "b")
    assert run_row(state, run_id).state is RunState.QUEUED
    done(state, OpenSession(info("a"), 2))
    grant(state)
    assert decide(assignments(state, "id-a", 2), ()) == [JoinContest(run_id)]
    contend(state, run_id, "a")
    end(state, "a")
    assert run_row(state, run_id).state is RunState.SUCCEEDED


def test_an_at_most_once_run_is_not_tried_by_the_next_contender() -> None:
    state, run_id = contended("a", "b", losers=Losers.SKIP, guarantee=Guarantee.AT_MOST_ONCE)
    contend(state, run_id, "b", "a")
    done(state, started(shard(state, "b")))
    die(state, "b")
    assert run_row(state, run_id).state is RunState.LOST
    assert states(state, run_id) == {"b": "lost", "a": "skipped"}


def test_an_ended_session_cannot_contend() -> None:
    state, run_id = contended("a", "b")
    done(state, OpenSession(info("a"), 2))
    assert refused(state, Contend(run_id, "id-a", 1)) is Refusal.STALE_SESSION
    assert decide(assignments(state, "id-a", 2), ()) == []  # only the earlier session of node a was asked to contend


def test_cancelling_the_run_cancels_all_contenders() -> None:
    state, run_id = contended()
    contend(state, run_id, "b", "a")
    done(state, CancelRun(run_id))
    assert (state.contests, states(state, run_id)) == ({}, {"a": "cancelled"})
    done(state, finished(shard(state, "b"), AttemptState.CANCELLED))
    assert run_row(state, run_id).state is RunState.CANCELLED


def test_after_a_thousand_kills_there_was_never_more_than_one_live_attempt() -> None:
    """The node with the run is killed again and again. Each time the next contender gets a larger token."""
    state, token, kills = cluster("a", "b", "c", "d", "e"), 0, 0
    put(state, mode=Mode.CONTEND)
    while kills < 1_000:
        run_id = str(done(state, RunJob("default/job")).value)
        contend(state, run_id, *"abcde")
        for last in (False, False, False, False, True):
            (holder,) = nodes(state, run_id)
            assert attempt_of(shard(state, holder)).token > token
            token = attempt_of(shard(state, holder)).token
            if last:
                done(state, finished(shard(state, holder)))
            else:
                done(state, ExpireSession(f"id-{holder}", state.members[f"id-{holder}"].session))
                kills += 1
        assert run_row(state, run_id).state is RunState.SUCCEEDED
        for name in "abcde":
            if not state.members[f"id-{name}"].open:
                done(state, OpenSession(info(name), state.members[f"id-{name}"].session + 1))


def test_if_all_nodes_are_lost_before_one_contends_the_run_waits_for_the_next_node() -> None:
    state, run_id = contended("a", "b")
    done(state, ExpireSession("id-a", 1))
    assert (state.contests, run_row(state, run_id).state) == ({run_id: ("id-b",)}, RunState.RUNNING)
    done(state, ExpireSession("id-b", 1))
    assert (state.contests, run_row(state, run_id).state) == ({}, RunState.QUEUED)
    assert run_row(state, run_id).reason == coded("no_node")


def test_a_run_that_asks_again_keeps_its_definition() -> None:
    state, run_id = contended("a", "b", nodes=("a",))
    contend(state, run_id, "a")
    die(state, "a")
    put(state, mode=Mode.CONTEND, nodes=("b",))
    done(state, OpenSession(info("a"), 2))
    grant(state)
    assert state.contests == {run_id: ("id-a",)}
