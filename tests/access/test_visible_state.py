"""The state, the events and the repairs as one team sees them."""

from __future__ import annotations

from dataclasses import fields
from typing import get_args

import pytest

from peercron.access.rights import ALL_RIGHTS
from peercron.access.sight import Sight, sight_of
from peercron.access.visible_events import SEES, last_events, visible_event
from peercron.access.visible_state import BY_KEY, DERIVED, HIDDEN, LISTED, SHARED, visible_state
from peercron.core.cluster_state import ClusterState
from peercron.core.commands.alerts import RouteAlerts, SilenceAlerts
from peercron.core.commands.calendars import SetCalendar
from peercron.core.commands.jobs import DeleteJob, MoveJob
from peercron.core.commands.message_queues import PutItem
from peercron.core.commands.pools import SetPool
from peercron.core.model.alerts import OpenAlert, ProblemKind
from peercron.core.model.event_log import KINDS, Event, EventLog, audit_event
from peercron.core.queries.flows.packed_flows import find_flow
from peercron.core.queries.jobs.resources import all_resources
from peercron.core.queries.pools.capacity import count_all
from peercron.formats.api.repairs import RepairKind
from peercron.views.jobs.explain import explain
from peercron.views.json_rows import run_view
from peercron.views.problems.advice import advice_for
from peercron.views.problems.repairs import AskAdministrator, Look, RetryRun, Rewind
from peercron.views.problems.team_repairs import CROSSES, SCOPES, note_on_scope, within_sight
from peercron.views.runs.flows import flow_view_in_parts
from tests.core.builders import done
from tests.core.two_teams import SHOP, TEAMS, define, end, start, two_teams
from tests.core.worker_builders import expiry
from tests.views.listed_problems import listed


@pytest.fixture
def state():
    return two_teams()


@pytest.fixture
def shop(state):
    return visible_state(state, SHOP)


def test_each_field_of_the_state_and_each_kind_of_event_has_one_class():
    assert sorted([*SHARED, *LISTED, *BY_KEY, *DERIVED, *HIDDEN]) == sorted(each.name for each in fields(ClusterState))
    assert set(SEES) == set(KINDS)


def test_a_reader_of_the_whole_cluster_gets_the_state_itself(state):
    assert visible_state(state, ALL_RIGHTS) is state


def test_a_view_fails_rather_than_read_what_is_not_filtered(shop):
    with pytest.raises(AttributeError):
        _ = shop.tokens
    with pytest.raises(TypeError):
        list(shop.revisions)
    with pytest.raises(TypeError):
        shop.jobs["1"] = None


def test_no_table_lists_a_foreign_row(state, shop):
    for team in TEAMS:
        end(state, start(state, f"{team}/a"), "Error: no")
        start(state, f"{team}/b", lock=f"{team}/l")
        start(state, f"{team}/c", lock=f"{team}/l")
        done(state, PutItem(team, "q", b"{}"))
        done(state, SetPool(f"{team}.p", 1))
        done(state, SetCalendar(f"{team}.c", ("2027-01-01",)))
        done(state, SilenceAlerts(f"{team}/*", 60_000))
    done(state, RouteAlerts(("bank-chat",)))
    assert [name for name in LISTED if "bank" in repr(dict(getattr(shop, name)))] == []
    assert (len(shop.job_order), len(shop.runs), shop.item_count, shop.lock_waiting) == (3, 2, 1, 1)
    assert [each.name for each in filter(sight_of(shop).owns, all_resources(shop))] == ["shop.c", "shop.p"]
    assert (shop.cluster_alerts, shop.takeover_generation) == (["another channel"], 1)


def test_the_tables_follow_a_moved_job_and_keep_a_deleted_one(state, shop):
    ours, theirs = (end(state, start(state, key)).partition("/")[0] for key in ("shop/a", "bank/b"))
    assert list(reversed(shop.ledger)) == [ours]
    done(state, MoveJob("shop/a", "bank", "a"))
    done(state, MoveJob("bank/b", "shop", "b"))
    done(state, DeleteJob("shop/b"))
    assert (list(shop.jobs), list(shop.ledger)) == ([], [theirs])


def test_the_place_in_a_shared_pool_counts_foreign_runs(state, shop):
    *_, waiting = (start(state, key, pool="db") for key in ("bank/a", "bank/b", "shop/a"))
    state.occupied, state.pool_indexes = None, {}
    view = run_view(shop, state.runs[waiting])
    assert (view["waits_for_pool"]["position"], state.occupied) == (2, count_all(state))
    assert view == run_view(state, state.runs[waiting])


@pytest.mark.parametrize("shared", [{"lock": "shop/l"}, {"pool": "db"}])
def test_only_a_reader_of_both_teams_learns_which_run_is_in_the_way(state, shop, shared):
    holder = start(state, "bank/a", lost_after_ms=60_000, **shared)
    define(state, "shop/a")
    define(state, "shop/b", after=("shop/a",))
    waiting = start(state, "shop/a", **shared)
    done(state, expiry(state, "bank-1.1"))
    assert holder in run_view(state, state.runs[waiting])["reason"]
    text = repr((run_view(shop, state.runs[waiting]), *flow_view_in_parts(shop, find_flow(state, waiting))))
    assert (holder in text, "bank" in text, "another namespace" in text) == (False, False, True)


def test_a_team_gets_the_same_explanation_of_a_run_without_a_node(state, shop):
    job = state.jobs[start(state, "shop/a", nodes=("absent",)).partition("/")[0]]
    assert explain(shop, job, state.now_ms + 600_000) == explain(state, job, state.now_ms + 600_000)


def test_the_problems_of_a_team_are_the_same_among_many_foreign_ones(state, shop):
    end(state, start(state, "shop/a"), "Error: no")
    done(state, expiry(state, "shop-1.1"))
    alone = list(shop.problems)
    for n in range(20):
        end(state, start(state, f"bank/a{n}"), "Error: no")
    assert list(shop.problems) == alone == ["failed shop/a", "workers_lost shop-web"]


@pytest.mark.parametrize(
    ("kind", "subject", "is_seen"),
    [("node_lost", "a", True), ("disk", "shop", False), ("repeats", "shop-1", True), ("repeats", "bank-1", False)],
)
def test_a_team_sees_lost_members_and_the_problems_of_its_workers(state, kind, subject, is_seen):
    assert Sight(state, SHOP).alert(OpenAlert(ProblemKind(kind), subject, 0, 0, 1)) is is_seen


def test_a_flow_with_a_foreign_step_is_hidden_with_its_alerts(state, shop):
    define(state, "shop/a")
    define(state, "bank/b", after=("shop/a",))
    flow = end(state, start(state, "shop/a"))
    assert (list(state.flows), list(shop.flows)) == ([flow], [])
    step = end(state, next(iter(state.runs)), "Error: bank is broke")
    for kind, run_id in ((ProblemKind.FLOW, step), (ProblemKind.FLOW_LATE, flow)):
        assert not sight_of(shop).alert(OpenAlert(kind, "shop/a", 0, 0, 1, run_id))
    assert listed(shop) == []


def test_a_team_is_not_advised_to_retry_a_flow_that_it_cannot_see(state, shop):
    define(state, "bank/a")
    define(state, "shop/b", after=("bank/a",))
    end(state, start(state, "bank/a"))
    end(state, next(iter(state.runs)), "Error: no")
    assert [advice_for(shop, each, 0).repair for each in listed(shop)] == [Look(job="shop/b", note=CROSSES)]


def test_the_retry_of_a_flow_names_the_other_namespaces_that_it_needs(state):
    define(state, "shop/a")
    define(state, "bank/b", after=("shop/a",))
    end(state, start(state, "shop/a"), "Error: no")
    assert {advice_for(state, each, 0).repair.other_namespaces for each in listed(state)} == {("bank",)}


def test_a_team_repairs_its_runs_and_leaves_the_rest_to_an_administrator(state, shop):
    failed = end(state, start(state, "shop/a"), "Error: no")
    for team in TEAMS:
        start(state, f"{team}/b", lost_after_ms=60_000, workers=("shop-web",))
    done(state, expiry(state, "shop-1.1"))
    found = {each.kind: each for each in listed(shop)}
    assert "1 disconnected attempt " in found["disconnected"].reason
    assert advice_for(shop, found["disconnected"], 0).repair.command == "peercron status"
    assert advice_for(shop, found["failed"], 0).repair == RetryRun("shop/a", failed)
    assert {type(within_sight(shop, each)) for each in (Look(), Look(node="a"), Rewind())} == {AskAdministrator}


@pytest.mark.parametrize(
    ("what", "name", "namespace", "shown"),
    [
        ("put_job", "shop/a", "shop", "shop/a"),
        ("put_job", "shopping/a", "shopping", None),
        ("move_job", "shop/a to bank/b", "bank", "shop/a to another namespace"),
        ("move_job", "bank/b to shop/a", "shop", "another namespace to shop/a"),
        ("move_job", "bank/a to bank/b", "bank", None),
        ("set_pool", "db", "", "db"),
        ("set_pool", "bank.db", "", None),
        ("create_token", "app", "shop", None),
        ("drain_member", "shop", "", None),
    ],
)
def test_the_audit_log_of_a_team_has_no_foreign_name(state, what, name, namespace, shown):
    seen = visible_event(Sight(state, SHOP), audit_event(1, 1, 0, what, name, namespace, "root"))
    assert (seen and seen.name, "bank" in repr(seen)) == (shown, False)


def test_an_event_does_not_name_the_foreign_run_that_has_lost_a_lock(state):
    event = Event(1, 1, 0, "lock", "lost", "shop/l", (("owner", f"run {start(state, 'bank/a')}"),))
    assert visible_event(Sight(state, SHOP), event).facts == (("owner", "another namespace"),)


def test_the_last_events_are_chosen_among_those_of_the_team(state, shop):
    assert last_events(shop, 2) == []
    state.event_log = EventLog(state.index)
    for key in ("shop/a", "shop/b", "shop/c", "bank/a", "bank/b"):
        define(state, key)
    assert [each.name for each in last_events(shop, 2)] == ["shop/b", "shop/c"]
    assert [each.name for each in last_events(state, 2)] == ["bank/a", "bank/b"]


def test_a_repair_names_the_scopes_that_a_confined_reader_lacks():
    repair = {"kind": "retry_flow", "job": "shop/a", "other_namespaces": ["bank"]}
    assert "run@shop and run@bank" in note_on_scope(SHOP, repair)
    assert note_on_scope(SHOP, {"kind": "look"}) == note_on_scope(ALL_RIGHTS, repair) == ""
    assert {*SCOPES, "look"} == set(get_args(RepairKind))
