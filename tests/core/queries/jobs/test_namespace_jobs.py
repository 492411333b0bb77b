"""The index of jobs by namespace, and the other queries behind the lists of a team."""

from __future__ import annotations

import pytest

from peercron.core.commands.jobs import DeleteJob, MoveJob
from peercron.core.commands.namespaces import SetNamespace
from peercron.core.commands.tokens import CreateToken
from peercron.core.model.tokens import Scope
from peercron.core.queries.jobs.namespace_jobs import uids_in
from peercron.core.queries.locks import claim_of, holder_in_refusal
from peercron.core.queries.runs.lookups import places_of_job
from peercron.core.reasons import words
from tests.core.builders import cluster, done
from tests.core.two_teams import define, end, start, two_teams
from tests.core.worker_builders import digest_of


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


@pytest.mark.parametrize("level", [5, 6])
def test_no_foreign_holder_is_stored_even_without_a_team(level):
    state = cluster("a")
    state.level = level
    holder, waiting = (start(state, key, lock="shop/l", workers=()) for key in ("bank/a", "shop/a"))
    assert (holder in state.runs[waiting].reason) == (level == 5)


@pytest.mark.parametrize(
    "team", [CreateToken("shop", digest_of("shop"), (), confined=((Scope.DATA, "shop"),)), SetNamespace("shop")]
)
def test_a_refusal_names_no_foreign_holder_once_the_lock_has_a_team(team):
    state = cluster("a")
    claim = claim_of(state.runs[start(state, "bank/a", lock="shop/l", workers=())])
    done(state, CreateToken("admin", digest_of("admin"), (Scope.ADMIN,)))
    assert holder_in_refusal(state, "shop/l", claim) == claim.owner
    done(state, team)
    assert holder_in_refusal(state, "shop/l", claim) == "another namespace"
