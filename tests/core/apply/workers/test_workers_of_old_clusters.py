"""The workers and attempts that a recovery or a restore takes over from the old cluster."""

from __future__ import annotations

import copy
from dataclasses import replace

import pytest

from peercron.core.apply import apply
from peercron.core.apply.members.raft_configuration import configure
from peercron.core.command_result import Done
from peercron.core.commands.members import DrainMember, OpenSession
from peercron.core.commands.snapshot_restore import StopAwaitingWorkers
from peercron.core.commands.workers import RemoveWorker
from peercron.core.model.members import Configuration, Seat
from peercron.core.model.runs import AttemptState
from peercron.core.queries.attempts.uncertain_attempts import all_disconnected, attempts_before_restore
from tests.core.apply.restores.test_snapshot_restore import restored, running
from tests.core.apply.workers.test_sessions_of_workers import long_run
from tests.core.builders import attempt_of, cluster, done, info, only_run
from tests.core.invariants import violations
from tests.core.worker_builders import expiry, opening, with_workers


def recovered(state):
    configure(state, Configuration((Seat("id-a", "a", "a:7400"),), recoveries=1))
    return state


def test_a_recovery_gives_a_disconnected_attempt_its_longest_lost_after():
    state, run = long_run("p")
    done(state, expiry(state, "p.1"))
    assert attempt_of(recovered(state).runs[run.id]).lost_after_ms == 300_000


@pytest.mark.parametrize(("session", "outcome"), [(1, AttemptState.STARTED), (2, AttemptState.LOST)])
def test_a_newer_snapshot_loses_an_attempt_only_if_its_worker_has_returned_since_the_recovery(session, outcome):
    old, run = long_run("p")
    new = recovered(with_workers("p"))
    done(new, opening("p", session))
    restored(old, new, force=True)
    assert (new.runs[run.id].attempts[0].state, violations(new)) == (outcome, [])


def test_the_attempts_of_the_survivor_itself_are_over():
    old = running()
    old.members["id-a"] = replace(old.members["id-a"], info=info("a", incarnation="disk"))
    new = recovered(cluster("a"))
    done(new, OpenSession(info("a", incarnation="disk"), 2))
    assert only_run(restored(old, new)).attempts[0].state is AttemptState.LOST


def test_a_restore_brings_the_workers_that_may_return():
    old, _ = long_run("p", "drained", "removed")
    done(old, DrainMember("drained.1"))
    done(old, RemoveWorker("removed.1"))
    new = restored(copy.deepcopy(old), cluster("z"))
    assert {id_: row.open for id_, row in new.workers.items()} == {"p.1": False, "drained.1": False}
    assert (list(new.drained), len(all_disconnected(new)), violations(new)) == (["drained.1"], 1, [])


def test_an_old_worker_whose_name_is_taken_stays_under_another_name_for_its_attempt():
    new = restored(long_run("p")[0], cluster("p"))
    assert (new.workers["p.1"].info.name, new.workers["p.1"].removed, violations(new)) == ("p-removed-1", True, [])


def test_an_old_member_is_forgotten_with_the_attempts_that_the_next_restore_replaces():
    new = cluster("z")
    configure(new, Configuration((Seat("id-z", "z", "z:7400"),)))
    restored(running(), new)
    restored(cluster("y"), new, force=True)
    assert (list(new.members), new.runs, violations(new)) == (["id-z"], {}, [])


@pytest.mark.parametrize("is_own", [False, True])
def test_they_stay_disconnected_if_the_next_snapshot_has_them_too(is_own):
    new = restored(running(), cluster("z"))
    restored(copy.deepcopy(new) if is_own else running(), new, force=True)
    assert ([attempt.n for _, attempt in all_disconnected(new)], violations(new)) == ([1], [])


def test_an_attempt_that_its_worker_has_adopted_since_holds_up_a_restore():
    old, run = long_run("p")
    new = restored(old, cluster("z"))
    assert attempts_before_restore(new) == 0
    done(new, opening("p", 2, adopt=((run.id, attempt_of(run).token),)))
    done(new, expiry(new, "p.1"))
    assert attempts_before_restore(new) == 1


def test_only_the_leader_of_this_generation_ends_the_wait_for_the_workers():
    new = restored(long_run("p")[0], cluster("z"))
    for generation, is_done in ((new.generation - 1, False), (new.generation, True), (new.generation, False)):
        assert isinstance(apply(new, StopAwaitingWorkers(generation), new.now_ms), Done) == is_done
    assert not new.awaited_grace_ms


@pytest.mark.parametrize(("level", "lost_after_ms"), [(5, 10_000), (6, 60_000)])
@pytest.mark.parametrize("how", ["recover", "restore"])
def test_a_known_attempt_is_awaited_as_if_its_node_was_restarting(how, level, lost_after_ms):
    (old, run), new = long_run("p"), cluster("z")
    old.runs[run.id] = replace(run, attempts=(replace(attempt_of(run), lost_after_ms=10_000),))
    old.level = new.level = level
    old.members["id-a"] = replace(old.members["id-a"], info=info("a", level=level))
    if how == "recover":
        done(new := recovered(old), expiry(old, "p.1"))
    else:
        restored(old, new)
    assert attempt_of(new.runs[run.id]).lost_after_ms == lost_after_ms
