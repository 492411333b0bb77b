"""Mode turns: the first node in the rotation gets the run and moves to the end. A lost node rejoins at the end."""

from __future__ import annotations

from collections import Counter
from random import Random

import pytest

from peercron.core.cluster_state import ClusterState
from peercron.core.commands.jobs import DeleteJob, PutJob
from peercron.core.commands.members import ExpireSession, OpenSession
from peercron.core.commands.runs import RunJob
from peercron.core.model.policies import Mode, Retry
from peercron.core.model.runs import AttemptState
from peercron.core.reasons import words
from tests.core.builders import (
    NOW,
    SECOND,
    attempt_of,
    cluster,
    definition,
    done,
    entries,
    finished,
    fired,
    info,
    job,
    node_of,
    only_run,
    place,
    put,
)


def next_nodes(state: ClusterState, count: int) -> list[str]:
    """Run the job `count` times, and return the nodes of these runs."""
    had = []
    for _ in range(count):
        done(state, RunJob("default/job"))
        run = only_run(state)
        had.append(node_of(state, run))
        done(state, finished(run))
    return had


def rotation(state: ClusterState) -> list[str]:
    return [state.members[place.member].info.name for place in state.turns[job(state).uid]]


def test_nodes_take_turns_in_order_of_arrival() -> None:
    state = cluster("b", "a", "c")
    put(state, mode=Mode.TURNS)
    assert next_nodes(state, 7) == ["b", "a", "c", "b", "a", "c", "b"]
    assert rotation(state) == ["a", "c", "b"]


def test_the_attempt_names_its_reason_and_the_next_node() -> None:
    state = cluster("a", "b", "c")
    put(state, mode=Mode.TURNS)
    fired(state, NOW + SECOND)
    assert (
        words(attempt_of(only_run(state)).why)
        == "the first of 3 nodes in the rotation that can run the job now; next is b"
    )


def test_a_retry_goes_to_the_first_node_that_it_prefers() -> None:
    state = cluster("a", "b", "c")
    put(state, mode=Mode.TURNS, retry=Retry(max=1, base_ms=0))
    done(state, RunJob("default/job"))
    assert rotation(state) == ["b", "c", "a"]
    done(state, finished(only_run(state), AttemptState.FAILED))
    place(state)
    assert (
        words(attempt_of(only_run(state)).why)
        == "the first of 3 nodes in the rotation that can run the job now; next is c"
    )
    done(state, ExpireSession("id-b", 1))
    place(state)
    assert node_of(state, only_run(state)) == "c"
    assert rotation(state) == ["a", "c"]
    done(state, finished(only_run(state)))
    done(state, ExpireSession("id-c", 1))
    done(state, RunJob("default/job"))
    assert words(attempt_of(only_run(state)).why) == "the only node in the rotation that can run the job now"


def test_the_shares_of_five_nodes_in_a_thousand_slots_differ_by_at_most_one() -> None:
    state = cluster("a", "b", "c", "d", "e")
    put(state, mode=Mode.TURNS)
    for n in range(1, 1_001):
        fired(state, NOW + n * SECOND)
        done(state, finished(only_run(state)), NOW + n * SECOND)
    shares = Counter(entry.member for entry in entries(state).values())
    assert max(shares.values()) - min(shares.values()) <= 1
    assert sum(shares.values()) == 1_000


def test_a_new_node_joins_the_rotation_at_the_end() -> None:
    state = cluster("a", "b")
    put(state, mode=Mode.TURNS)
    assert next_nodes(state, 1) == ["a"]
    done(state, OpenSession(info("c"), 1))
    assert next_nodes(state, 4) == ["b", "a", "c", "b"]


def test_a_lost_node_rejoins_the_rotation_at_the_end() -> None:
    state = cluster("a", "b", "c")
    put(state, mode=Mode.TURNS)
    assert next_nodes(state, 1) == ["a"]
    done(state, ExpireSession("id-b", 1))
    assert next_nodes(state, 1) == ["c"]
    done(state, OpenSession(info("b"), 2))
    assert next_nodes(state, 4) == ["a", "c", "b", "a"]


def test_a_node_that_restarted_between_two_slots_rejoins_at_the_end() -> None:
    state = cluster("a", "b", "c")
    put(state, mode=Mode.TURNS)
    assert next_nodes(state, 1) == ["a"]
    done(state, OpenSession(info("b"), 2))  # b would have been next, but it has just restarted
    assert next_nodes(state, 3) == ["c", "a", "b"]


def test_the_next_node_takes_over_a_lost_run() -> None:
    state = cluster("a", "b")
    put(state, mode=Mode.TURNS)
    done(state, RunJob("default/job"))
    done(state, ExpireSession("id-a", 1))
    assert node_of(state, only_run(state)) == "b"
    done(state, finished(only_run(state), AttemptState.SUCCEEDED))


def test_the_rotation_is_forgotten_when_the_job_is_deleted_or_leaves_the_mode() -> None:
    state = cluster("a", "b")
    put(state, mode=Mode.TURNS)
    next_nodes(state, 1)
    done(state, PutJob(definition()))
    assert state.turns == {}
    put(state, mode=Mode.TURNS)
    next_nodes(state, 1)
    done(state, DeleteJob("default/job"))
    assert state.turns == {}


@pytest.mark.parametrize("seed", range(10))
def test_with_stable_members_the_numbers_of_turns_differ_by_at_most_one(seed: int) -> None:
    """At first, nodes fail and return. The turns are counted after that, while the members stay the same."""
    dice, state = Random(seed), cluster("a", "b", "c", "d", "e")
    put(state, mode=Mode.TURNS)
    sessions = dict.fromkeys("abcde", 1)
    for _ in range(100):
        name = dice.choice("abcde")
        member = state.members[f"id-{name}"]
        if member.open and sum(other.open for other in state.members.values()) > 1 and dice.random() < 0.5:
            done(state, ExpireSession(f"id-{name}", sessions[name]))
        elif not member.open:
            sessions[name] += 1
            done(state, OpenSession(info(name), sessions[name]))
        next_nodes(state, dice.randrange(4))
    here = [member.info.name for member in state.members.values() if member.open]
    shares = Counter(next_nodes(state, 50))
    assert set(shares) == set(here)
    assert max(shares.values()) - min(shares.values()) <= 1
