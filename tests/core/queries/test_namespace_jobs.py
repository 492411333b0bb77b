"""The index of jobs by namespace, and the other queries behind the lists of a team."""

from __future__ import annotations

from peercron.core.commands.jobs import DeleteJob, MoveJob
from peercron.core.queries.namespace_jobs import uids_in
from peercron.core.queries.runs import places_of_job
from peercron.core.reasons import words
from tests.core.builders import done
from tests.core.two_teams import define, end, start, two_teams


def test_the_index_follows_new_moved_and_deleted_jobs_without_being_built_again():
    state = two_teams()
    old = define(state, "bank/old")
    assert uids_in(state, ["shop"]) == []
    index, kept, gone = state.namespace_jobs, define(state, "shop/kept"), define(state, "shop/gone")
    assert uids_in(state, ["shop", "bank"]) == [old, kept, gone]
    done(state, MoveJob("bank/old", "shop", "old"))
    done(state, DeleteJob("shop/gone"))
    assert state.namespace_jobs is index
    assert index == {"shop": [old, kept]}


def test_the_runs_of_one_instant_are_in_the_order_of_their_creation():
    state = two_teams()
    ids = [end(state, start(state, "shop/a")) for _ in range(30)][-5:]
    ids.append(start(state, "shop/a"))
    places = places_of_job(state, state.job_uids["shop/a"])
    assert [place.run_id for place in places[:6]] == ids[::-1]
    assert places_of_job(state, state.job_uids["shop/a"], places[2]) == places[3:]


def test_the_stored_reason_of_a_run_names_only_a_holder_of_its_team():
    state = two_teams()
    start(state, "bank/a", lock="shop/one")
    own = start(state, "shop/a", lock="shop/two")
    waiting = [start(state, f"shop/{name}", lock=f"shop/{name}") for name in ("one", "two")]
    holders = [words(state.runs[each].reason).partition("held by ")[2] for each in waiting]
    assert holders == ["another namespace", f"run {own}"]
