"""A removed member keeps its name. Only the last session of a member can be open."""

from __future__ import annotations

from dataclasses import replace

from peercron.core.apply import apply
from peercron.core.apply.members.raft_configuration import configure
from peercron.core.commands.members import ExpireSession
from peercron.core.model.members import Configuration
from peercron.core.queries.nodes.member_names_and_sessions import has_open_session, name_of, name_to_store, stays
from tests.core.builders import cluster, done
from tests.core.queries.nodes.test_job_nodes import seated


def test_a_removed_member_keeps_its_name() -> None:
    state = seated("a", "b")
    assert (name_of(state, "id-b"), name_of(state, "id-z")) == ("b", "id-z")
    configure(state, Configuration((state.seats["id-a"],)))
    apply(state, ExpireSession("id-b", 1), 0)
    assert "id-b" not in state.members
    assert name_of(state, "id-b") == name_to_store(state, "id-b") == "b"
    state.level = 2
    assert (name_to_store(state, "id-a"), name_to_store(state, "id-b")) == ("a", "id-b"), "as in release 0.2.0"


def test_the_name_of_a_member_comes_from_its_session_before_its_seat() -> None:
    state = seated("a")
    member = state.members["id-a"]
    state.members["id-a"] = replace(member, info=replace(member.info, name="renamed"))
    assert name_of(state, "id-a") == "renamed"


def test_only_the_last_session_of_a_member_can_be_open() -> None:
    state = cluster("a")
    assert [has_open_session(state, "id-a", session) for session in (0, 1, 2)] == [False, True, False]
    assert not has_open_session(state, "id-gone", 1)
    done(state, ExpireSession("id-a", 1))
    assert not has_open_session(state, "id-a", 1)


def test_neither_a_drained_nor_a_removed_member_stays() -> None:
    state = cluster("a", "b", "c")
    state.drained["id-b"] = state.removed["id-c"] = state.index
    assert [stays(state, member) for member in state.members.values()] == [True, False, False]
