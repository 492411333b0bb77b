"""Runs that wait because their nodes are full."""

from __future__ import annotations

from dataclasses import replace

from peercron.core import rules
from peercron.core.commands.members import OpenSession
from peercron.core.commands.runs import RunJob
from peercron.core.limits import NODE_UNSTARTED_MAX
from peercron.core.model.policies import Overlap
from peercron.core.model.runs import Run, RunState
from peercron.core.model.triggers import ManualTrigger
from peercron.core.placement import members_to_wait_for
from peercron.views.runs.capacity_shortages import Shortage, due_ms, full_members, shortages
from tests.core.builders import NOW, SECOND, attempt_of, cluster, done, fired, info, job, only_run, place, put


def test_a_run_has_waited_since_it_could_have_started() -> None:
    state = cluster("a")
    put(state)
    fired(state, NOW + SECOND)
    run = only_run(state)
    assert due_ms(run) == run.created_ms
    ended = replace(attempt_of(run), finished_ms=run.created_ms + 5)
    assert due_ms(replace(run, attempts=(ended,))) == run.created_ms + 5
    assert due_ms(replace(run, attempts=(ended,), not_before_ms=run.created_ms + 9)) == run.created_ms + 9


def test_a_run_waits_for_members_only_if_all_of_them_have_their_most_attempts() -> None:
    state = cluster("a", "b")
    for name in "ab":
        done(state, OpenSession(info(name, runs_max=1), 1))
    put(state, overlap=Overlap.ALLOW, trigger=ManualTrigger())
    ids = [str(done(state, RunJob("default/job")).value) for _ in range(3)]
    place(state)
    running, _, waiting = (state.runs[run_id] for run_id in ids)
    assert [full_members(state, run) for run in (running, waiting)] == [(), ("id-a", "id-b")]
    state.level = rules.first_level(rules.NODE_CAPACITY) - 1
    assert full_members(state, waiting) == (), "in older feature levels, no node is ever full"
    state.level = rules.first_level(rules.NODE_CAPACITY)
    assert full_members(state, replace(waiting, job_uid="gone")) == ()
    assert full_members(state, replace(waiting, not_before_ms=NOW + 1)) == (), "the run waits for its retry"
    done(state, OpenSession(info("a", runs_max=2), 1))
    assert full_members(state, waiting) == (), "node a has room for the run"
    state.occupied = {"\rid-a": NODE_UNSTARTED_MAX}
    assert members_to_wait_for(state, job(state), waiting) == ("id-a", "id-b")
    assert full_members(state, waiting) == (), "node a is only slow to start its attempts"


def test_runs_are_grouped_by_the_members_that_they_wait_for() -> None:
    run = Run("1/1", "1", "default/job", 1, False, RunState.QUEUED, NOW)
    ages = ((5, ("a",)), (3, ("a", "b")), (9, ("a",)), (4, ("a",)), (1, ()))
    assert shortages((replace(run, created_ms=NOW + at_ms), members) for at_ms, members in ages) == [
        Shortage(("a", "b"), 1, NOW + 3),
        Shortage(("a",), 3, NOW + 4),
    ]
