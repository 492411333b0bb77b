"""Mode single: the least loaded eligible node gets the run.

If the last attempt was lost, its node is the last choice.
"""

from __future__ import annotations

from collections import Counter

import pytest
from hypothesis import given
from hypothesis import strategies as st

from peercron.core.apply.members.raft_configuration import configure
from peercron.core.cluster_state import ClusterState
from peercron.core.commands.members import ExpireSession, OpenSession
from peercron.core.commands.runs import RunJob
from peercron.core.model.jobs import Job
from peercron.core.model.members import Configuration, Role, Seat
from peercron.core.model.policies import Mode, Overlap
from peercron.core.model.runs import Attempt, AttemptState, Run, RunState
from peercron.core.placement import choose, eligible, ineligibility
from peercron.core.placement.modes.single import hash_weight
from peercron.core.reasons import code_of, words
from tests.core.builders import (
    NOW,
    SECOND,
    attempt_of,
    cluster,
    definition,
    done,
    fired,
    info,
    node_of,
    only_run,
    put,
)


def run(run_id: str = "1/1", lost_by: str = "") -> Run:
    lost = Attempt(1, f"id-{lost_by}", 1, 1, AttemptState.LOST, NOW)
    return Run(run_id, "1", "default/job", 1, False, RunState.QUEUED, NOW, attempts=(lost,) if lost_by else ())


def chosen(state: ClusterState, of: Run | None = None, *nodes: str) -> str | None:
    job = Job("1", definition(nodes=nodes), 1, NOW, NOW)
    member = choose(state, job, of or run()).member
    return member.info.name if member else None


def load(state: ClusterState, name: str, count: int) -> None:
    # If `occupied` were None, `count_all` would look up the runs of the attempts below, and these runs do not exist.
    state.occupied = {}
    state.live_attempts[f"id-{name}"] = {f"load/{n}": n for n in range(count)}


def test_the_least_loaded_node_is_chosen() -> None:
    state = cluster("a", "b", "c")
    for name, count in (("a", 2), ("b", 1), ("c", 3)):
        load(state, name, count)
    assert chosen(state) == "b"
    job = Job("1", definition(), 1, NOW, NOW)
    assert words(choose(state, job, run()).why) == "the least loaded of 3 nodes, with 1 attempt running"


@given(st.lists(st.integers(0, 3), min_size=1, max_size=5), st.integers(0, 99), st.integers(-1, 4))
def test_the_choice_matches_a_brute_force_search(loads: list[int], slot: int, loser: int) -> None:
    state = cluster(*[f"n{n}" for n in range(len(loads))])
    for n, count in enumerate(loads):
        load(state, f"n{n}", count)
    others = [n for n in range(len(loads)) if n != loser] or list(range(len(loads)))
    least = min(loads[n] for n in others)
    name = chosen(state, run(f"1/{slot}", f"n{loser}" if 0 <= loser < len(loads) else ""))
    assert name in {f"n{n}" for n in others if loads[n] == least}


def test_equally_loaded_nodes_share_runs_evenly_whatever_their_order() -> None:
    shares = Counter(chosen(cluster("a", "b", "c"), run(f"1/{slot}")) for slot in range(600))
    assert all(150 < share < 250 for share in shares.values())
    for slot in range(20):
        assert chosen(cluster("a", "b", "c"), run(f"1/{slot}")) == chosen(cluster("c", "a", "b"), run(f"1/{slot}"))


def test_only_online_voters_that_the_job_allows_are_eligible() -> None:
    state = cluster("a", "b", "c")
    done(state, OpenSession(info("w", role=Role.WITNESS), 1))
    done(state, OpenSession(info("l", role=Role.LEARNER), 1))
    done(state, ExpireSession("id-a", 1))
    assert [member.info.name for member in eligible(state, definition())] == ["b", "c"]
    assert [member.info.name for member in eligible(state, definition(nodes=("a", "c", "w")))] == ["c"]
    assert chosen(state, run(), "a", "w") is None


def test_a_node_that_lost_the_run_is_the_last_choice() -> None:
    state = cluster("a", "b")
    load(state, "b", 9)
    assert chosen(state, run(lost_by="a")) == "b"
    assert chosen(state, run(lost_by="a"), "a") == "a"


@pytest.mark.parametrize(
    ("names", "loser", "why"),
    [
        ("a", "", "the only node that could take the run"),
        ("a", "a", "the only node that could take the run"),
        ("ab", "a", "the only node that is preferred for this retry"),
        ("ab", "", "the least loaded of 2 nodes, with 0 attempts running"),
        ("abc", "", "the least loaded of 3 nodes, with 0 attempts running; chosen by hash among 2 equals"),
        ("abc", "b", "the least loaded of 2 nodes, with 0 attempts running"),
    ],
)
def test_the_attempt_says_among_which_nodes_it_was_the_least_loaded(names: str, loser: str, why: str) -> None:
    state = cluster(*names)
    load(state, "a", 1 if len(names) > 1 else 0)
    assert words(choose(state, Job("1", definition(), 1, NOW, NOW), run(lost_by=loser)).why) == why


def test_all_releases_choose_the_same_one_of_equal_nodes() -> None:
    assert hash_weight("1/1000", "n1").hex() == "1c5aeb88dbc04292"


def test_runs_spread_evenly() -> None:
    state = cluster("a", "b", "c")
    put(state, overlap=Overlap.ALLOW)
    for _ in range(9):
        done(state, RunJob("default/job"))
    assert Counter(node_of(state, each) for each in state.runs.values()) == {"a": 3, "b": 3, "c": 3}


def test_removed_and_filtered_nodes_are_ineligible_with_a_reason() -> None:
    state = cluster("a", "b")
    done(state, OpenSession(info("c", dc="ams"), 1))
    configure(state, Configuration((Seat("id-a", "a", "a:1"), Seat("id-c", "c", "c:1"))))
    wanted = definition(where='dc != "ams"')
    reasons = {member.info.name: code_of(ineligibility(state, wanted, member)) for member in state.members.values()}
    assert reasons == {"a": "", "b": "not_a_member", "c": "not_in_where"}


@pytest.mark.parametrize("mode", [Mode.PARALLEL, Mode.CONTEND])
def test_a_started_run_is_not_split_into_shards_after_a_change_of_the_mode(mode: Mode) -> None:
    state = cluster("a", "b")
    put(state)
    fired(state, NOW + SECOND)
    loser = node_of(state, only_run(state))
    put(state, mode=mode)
    done(state, ExpireSession(f"id-{loser}", 1), NOW + 2 * SECOND)
    run = only_run(state)
    assert (node_of(state, run), attempt_of(run).n, run.shards) == ({"a": "b", "b": "a"}[loser], 2, 0)
