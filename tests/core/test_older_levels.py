"""Cases in which `apply` differs between two levels, and which other tests reach only with newer commands.

`tests/upgrade` replays them in the releases too.
"""

from __future__ import annotations

import pytest

from peercron.core.apply import apply
from peercron.core.apply.members.raft_configuration import configure
from peercron.core.command_result import Done
from peercron.core.commands.jobs import PutJob
from peercron.core.commands.members import ExpireSession, OpenSession
from peercron.core.commands.shared_state import PutKey
from peercron.core.limits import JSON_DEPTH_MAX
from peercron.core.model.members import Configuration, Role, Seat
from peercron.core.model.policies import Mode
from peercron.core.model.runs import AttemptState
from peercron.core.model.triggers import ConditionTrigger
from peercron.core.reasons import words
from tests.core import builders
from tests.core.builders import NOW, cluster, definition, done, fired, info, only_run, place, put, run_row
from tests.core.worker_builders import busy_names, opening, run_on_workers, with_workers


@pytest.fixture(params=[4, 5, 6])
def level(request, monkeypatch):
    monkeypatch.setattr(builders, "LEVEL", request.param)
    return request.param


def test_a_run_names_a_worker_that_is_too_old_from_level_5_on(level):
    state = with_workers("new")
    done(state, opening("old", level=3))
    run_id = run_on_workers(state, mode=Mode.PARALLEL)
    assert busy_names(state) == ["new"]
    assert [name for name, _ in state.runs[run_id].absent] == (["old"] if level >= 5 else [])


def test_a_successor_takes_the_name_of_a_removed_member_with_a_session_from_level_5_on(level):
    state = cluster("a")
    configure(state, Configuration((Seat(id="next", name="a", address="a:7400", role=Role.VOTER),), 0))
    assert isinstance(apply(state, OpenSession(info("a", id="next"), 1), NOW), Done) is (level >= 5)


def test_an_attempt_from_before_a_recovery_may_have_started_from_level_5_on(level):
    state = cluster("a")
    put(state, lost_after_ms=60_000)
    fired(state, NOW + 1_000)
    run = only_run(state)
    configure(state, Configuration((Seat(id="next", name="b", address="b:7400", role=Role.VOTER),), 1))
    done(state, ExpireSession("id-a", 1))
    assert (run_row(state, run.id).live_attempt is not None) is (level >= 5)


def test_a_new_session_prepares_again_at_a_barrier_from_level_6_on(level):
    state = cluster("a", "b")
    put(state, mode=Mode.PARALLEL, sync=True)
    fired(state, NOW + 1_000)
    place(state)
    (held,) = state.live_attempts["id-a"].items()
    done(state, OpenSession(info("a"), 2, (held,)))
    assert (run_row(state, held[0]).attempts[0].state is AttemptState.LOST) is (level >= 6)


def test_a_condition_reads_only_ascii_digits_as_numbers_from_level_5_on(level):
    command = PutJob(definition(trigger=ConditionTrigger('state("k") == \u0663')))
    assert ("not_a_value" in apply(cluster("a"), command, NOW).detail) is (level < 5)


def test_a_refusal_quotes_an_unassigned_character_as_it_is_from_level_5_on(level):
    verdict = apply(cluster("a"), PutJob(definition(trigger=ConditionTrigger("\U00050000"))), NOW)
    assert ("\U00050000" in words(verdict.detail)) is (level >= 5)


def test_a_value_that_nests_too_deep_fulfils_no_condition_from_level_5_on(level):
    state = cluster("a")
    done(state, PutKey("default", "k", b"1"))
    put(state, trigger=ConditionTrigger('state("k") != 1'))
    done(state, PutKey("default", "k", b"[" * (JSON_DEPTH_MAX + 1)))
    assert bool(state.runs) is (level < 5)
