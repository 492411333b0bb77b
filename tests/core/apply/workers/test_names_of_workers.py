"""A member takes the name of a worker, as from a copied unit, and gives it up again."""

from __future__ import annotations

from dataclasses import replace

import pytest

from peercron.core.apply.members.raft_configuration import configure
from peercron.core.command_result import Refusal
from peercron.core.commands.members import ExpireSession, OpenSession
from peercron.core.model.members import Configuration, Seat
from tests.core.builders import done, info, refused
from tests.core.invariants import violations
from tests.core.worker_builders import opening, with_workers


def rename_member(state):
    done(state, OpenSession(info("b", id="id-p"), 2))


def remove_member(state):
    configure(state, Configuration((Seat("id-a", "a", "a:7400"),)))
    done(state, ExpireSession("id-p", 1))


def names(state):
    return [worker.info.name for worker in state.workers.values()]


@pytest.mark.parametrize("give_up", [rename_member, remove_member])
@pytest.mark.parametrize("level", [4, 5])
def test_a_worker_gets_its_name_back_when_the_member_gives_it_up(give_up, level):
    state = with_workers("p-worker-1", "p")
    done(state, OpenSession(info("p"), 1))
    meanwhile, state.level = names(state), level
    state.members["id-a"] = replace(state.members["id-a"], info=info("a", level=level))
    give_up(state)
    assert names(state) == (["p-worker-1", "p"] if level == 5 else meanwhile)
    assert violations(state) == []


def test_a_worker_whose_own_name_ends_like_a_changed_one_keeps_it():
    state = with_workers("p-worker-1")
    done(state, OpenSession(info("p"), 1))
    rename_member(state)
    assert names(state) == ["p-worker-1"]


def test_a_worker_that_restarts_while_a_member_has_its_name_asks_again_instead_of_exiting():
    state = with_workers("p", "q")
    done(state, OpenSession(info("p"), 1))
    assert refused(state, opening("p", 2)) is Refusal.NOT_READY
    assert refused(state, opening("p", suffix="2")) is Refusal.CONFLICT
    rename_member(state)
    done(state, opening("p", 2))
