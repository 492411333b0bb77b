"""The order of a job's nodes, and the owners of slots."""

from __future__ import annotations

import pytest

from peercron.core.apply.members.raft_configuration import configure
from peercron.core.cluster_state import ClusterState
from peercron.core.commands.members import OpenSession
from peercron.core.model.members import Configuration, Role, Seat
from peercron.core.model.policies import Mode, OnAbsent
from peercron.core.queries.nodes.job_nodes import job_runners, owner, roster, slice_nodes
from tests.core.builders import cluster, definition, done, info, job, put

TEN = 10_000


def seated(*names: str, **roles: Role) -> ClusterState:
    """Return a cluster. Its members joined in the order of the arguments; the Raft configuration has them reversed."""
    state = cluster(*names, *roles)
    seats = [Seat(f"id-{name}", name, f"{name}:7400", roles.get(name, Role.VOTER)) for name in (*names, *roles)]
    configure(state, Configuration(tuple(reversed(seats))))
    return state


def test_without_nodes_the_order_is_that_of_the_configuration() -> None:
    state = seated("a", "b", w=Role.WITNESS, n=Role.LEARNER)
    assert roster(state, definition()) == job_runners(state) == ("b", "a")


def test_a_learner_runs_jobs_only_if_it_is_to_stay_one() -> None:
    state = seated("a")
    state.seats |= {
        "id-l": Seat("id-l", "l", "l:1", Role.LEARNER, Role.LEARNER),
        "id-n": Seat("id-n", "n", "n:1", Role.LEARNER),
    }
    assert job_runners(state) == ("a", "l")


def test_without_a_configuration_the_order_is_that_of_arrival() -> None:
    state = cluster("b", "a")
    done(state, OpenSession(info("w", role=Role.WITNESS), 1))
    assert roster(state, definition()) == ("b", "a")


def test_nodes_are_in_the_order_of_the_definition_even_if_they_are_offline() -> None:
    assert roster(seated("a", "b"), definition(nodes=("z", "a"))) == ("z", "a")


@pytest.mark.parametrize("on_absent", OnAbsent)
def test_in_mode_slice_slots_belong_to_the_nodes_in_turn(on_absent: OnAbsent) -> None:
    state = seated("a", "b")
    put(state, mode=Mode.SLICE, slice_ms=TEN, on_absent=on_absent, nodes=("a", "b"))
    first = (state.now_ms // (2 * TEN) + 1) * 2 * TEN
    assert [owner(state, job(state), first + n * TEN) for n in range(4)] == ["a", "b", "a", "b"]


def test_a_slot_has_no_owner_in_other_modes() -> None:
    state = seated("a")
    put(state)
    assert owner(state, job(state), TEN) == ""


def test_a_slot_before_the_job_has_no_owner() -> None:
    state = seated("a")
    put(state, mode=Mode.SLICE, slice_ms=TEN)
    assert owner(state, job(state), 0) == ""


def test_without_nodes_a_slot_has_no_owner() -> None:
    state = cluster("a")
    put(state, mode=Mode.SLICE, slice_ms=TEN, on_absent=OnAbsent.FILL)
    state.members.clear()
    assert owner(state, job(state), TEN) == ""


def test_removed_nodes_own_no_slices_unless_no_other_node_is_left() -> None:
    state = seated("a", "b")
    state.former_names = {"id-old": "old", "id-b2": "b"}
    for nodes, owners in (
        (("a", "old", "new"), ("a", "new")),
        (("b", "old"), ("b",)),
        (("old",), ("old",)),
        ((), ("b", "a")),
    ):
        assert slice_nodes(state, definition(nodes=nodes)) == owners
