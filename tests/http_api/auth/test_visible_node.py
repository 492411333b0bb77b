"""The lists of a team. `tests/teams` compares them with and without the other team."""

from __future__ import annotations

import re
from dataclasses import replace
from random import Random

import pytest

from peercron.access.visible_state import visible_state
from peercron.core.apply import apply
from peercron.core.commands.alerts import SilenceAlerts
from peercron.core.commands.jobs import DeleteJob, MoveJob, PauseJob
from peercron.core.commands.message_queues import PutItem
from peercron.core.commands.shared_state import PutKey
from peercron.core.commands.tokens import CreateToken
from peercron.core.model.event_log import EventLog
from peercron.core.model.history_rows import AuditEntry
from peercron.core.model.policies import Mode
from peercron.core.model.tokens import Scope
from peercron.core.model.triggers import EveryTrigger
from peercron.formats.api.credentials import digest_of, fresh_token
from peercron.formats.api.endpoint import Access
from peercron.http_api.responses.polled_results import REUSED_RESULTS
from peercron.http_api.route_table import ROUTES
from peercron.node.history.audit_table import AuditBatch
from peercron.overview import reused_results
from peercron.overview.confined_node import _VisibleNode
from peercron.overview.problems.problem_groups import _is_step
from peercron.views.problems.repair_notes import with_note
from peercron.views.problems.repairs import Backfill, Look
from peercron.views.problems.team_repairs import within_sight
from tests.core.builders import done
from tests.core.random_commands import some_command
from tests.core.two_teams import SHOP, TEAMS, define, end, start, two_teams
from tests.core.worker_builders import expiry
from tests.http_api.conftest import NOW_MS
from tests.http_api.routes.monitoring.test_events import listening, shown
from tests.http_api.test_views_of_random_states import views

QUERIES = {"/v1/events": "?follow=0", "/v1/logs": "?text=error", "/v1/overview/hosts": "?workers=bank-web,shop-web"}
OF_ONE_OBJECT = re.compile(r"/v1/(jobs/|runs/|flows/|locks/|queues/[^/]+/[^/]+$)")
LISTS = [
    each.path + QUERIES.get(each.path, "")
    for each in (route.endpoint for route in ROUTES)
    if each.access is Access.LIST and each.method == "GET" and "{" not in each.path
]


def reader(state, *namespaces):
    """Return the headers of a new token that reads these namespaces. Without any, it is an administrator's."""
    token, confined = fresh_token(), tuple((Scope.READ, name) for name in namespaces)
    scopes = () if confined else (Scope.ADMIN,)
    done(state, CreateToken(f"t{state.index}", digest_of(token), scopes, confined=confined))
    return {"Authorization": f"Bearer {token}"}


@pytest.fixture
def state(site):
    return two_teams(site.node.state)


@pytest.fixture
def shop(site, state):
    headers = reader(state, "shop")
    return lambda path: site.get(path, headers=headers)


def keep_busy(state, team):
    define(state, f"{team}/first")
    define(state, f"{team}/second", after=(f"{team}/first",))
    end(state, start(state, f"{team}/first"), f"Error: {team} is closed")
    uid = define(state, f"{team}/hourly", trigger=EveryTrigger(3_600_000))
    state.cursors[uid] = replace(state.cursors[uid], next_ms=NOW_MS + 3_600_000)
    for name in ("holds", "waits"):
        start(state, f"{team}/{name}", lock=f"{team}/lock", lost_after_ms=60_000)
    done(state, PutItem(team, "queue", b"{}"))
    done(state, PutKey(team, "key", b"1"))
    done(state, SilenceAlerts(f"{team}/h*", 60_000))


async def test_no_list_has_a_foreign_name_even_if_its_result_is_reused(site, state, shop, monkeypatch):
    class Slow:
        def monotonic(self):
            site.clock.advance(0.001)
            return site.clock.monotonic()

    monkeypatch.setattr(reused_results, "EXPENSIVE_S", 0)
    monkeypatch.setattr(site.app[REUSED_RESULTS], "_clock", Slow())
    for team in TEAMS:
        keep_busy(state, team)
        done(state, expiry(state, f"{team}-1.1"))
    admin = reader(state)
    for path in LISTS:
        whole, own = await site.get(path, headers=admin), await shop(path)
        assert own.status == 200, (path, own.text)
        assert ("bank" in own.text, "hidden@" in own.text) == (False, False), (path, own.text)
        assert ("shop" in own.text) == ("shop" in whole.text), path


async def test_a_query_for_a_foreign_object_does_not_tell_whether_it_exists(state, shop):
    paths = [f"/v1/{each}?job=bank/first" for each in ("runs", "flows", "backfills", "history", "health")]
    paths += [f"/v1/{each}?namespace=bank" for each in ("jobs", "export", "locks", "queues", "overview/jobs")]
    paths.append("/v1/export?name=bank/first")
    before = [(await shop(path)).text for path in paths]
    keep_busy(state, "bank")
    assert [(await shop(path)).text for path in paths] == before
    assert all("read@bank" in text for text in before)
    assert (await shop("/v1/overview/jobs?names=bank/first")).json["jobs"] == []
    for word in ("bank-1", "bank-1.1"):
        assert (await shop(f"/v1/workers/{word}")).text.replace(word, "x") == (await shop("/v1/workers/x")).text
    assert (await shop("/v1/workers/shop-1")).status == 200


async def test_an_own_lock_does_not_name_the_foreign_runs_that_use_it(state, shop):
    for name in "ab":
        start(state, f"bank/{name}", lock="shop/lock")
    (lock,) = (await shop("/v1/locks")).json["locks"]
    assert [(each["owner"], each["run"]) for each in lock["holders"] + lock["line"]] == [
        ("another namespace", None)
    ] * 2


async def test_a_step_of_a_flow_names_only_the_own_run_that_holds_its_lock(state, shop):
    holders = [start(state, f"{team}/holds", lock=f"shop/{n}") for n, team in enumerate(TEAMS)]
    define(state, "shop/first")
    for n in range(2):
        define(state, f"shop/step{n}", after=("shop/first",), lock=f"shop/{n}")
    end(state, start(state, "shop/first"))
    (flow,) = (await shop("/v1/flows")).json["flows"]
    named = [step["reason"].partition("held by ")[2] for step in flow["steps"][1:]]
    assert named == ["another namespace", f"run {holders[1]}"]


async def test_the_status_counts_only_own_attempts_and_has_only_notes_on_the_cluster(site, state, shop, monkeypatch):
    for team in TEAMS:
        start(state, f"{team}/a", workers=())
    status = site.node.status() | {"notes": ["bank.jobs", "two"], "note_codes": ["import_failed", "two_voters"]}
    monkeypatch.setattr(site.node, "status", lambda: status)
    found = (await shop("/v1/overview")).json
    assert (found["status"]["members"][0]["running"], found["status"]["notes"]) == (1, ["two"])
    assert [run["job"] for run in found["runs"]] == ["shop/a"]


@pytest.mark.parametrize("path", ["/v1/runs", "/v1/history"])
async def test_pages_have_each_run_of_the_jobs_that_are_or_were_last_in_the_namespace(state, shop, path):
    keys = ("shop/stays", "shop/leaves", "bank/comes", "shop/deleted", "bank/stays")
    runs = {end(state, start(state, key)): key for key in keys * 2}
    await shop(path)
    done(state, MoveJob("shop/leaves", "bank", "leaves"))
    done(state, MoveJob("bank/comes", "shop", "comes"))
    done(state, DeleteJob("shop/deleted"))
    pages = [(await shop(f"{path}?limit=2")).json]
    while "next" in pages[-1]:
        pages.append((await shop(f"{path}?limit=2&after={pages[-1]['next']}")).json)
    wanted = sorted(run_id for run_id, key in runs.items() if key not in ("shop/leaves", "bank/stays"))
    assert sorted(run["id"] for page in pages for run in page["runs"]) == wanted
    assert (len(pages), "bank/" in repr(pages)) == (3, False)


async def test_a_stream_loses_a_namespace_together_with_its_reader(site, state):
    for team in TEAMS:
        define(state, f"{team}/a")
    headers = reader(state, *TEAMS)
    async with listening(site, "?kind=job", **headers) as stream:
        digest = next(reversed(state.tokens))
        state.tokens = state.tokens | {digest: replace(state.tokens[digest], confined=((Scope.READ, "shop"),))}
        for team in TEAMS:
            await site.node.do(PauseJob(f"{team}/a"))
        assert (await stream.event())["name"] == "shop/a"


async def test_the_last_entries_in_the_history_file_are_counted_among_those_of_the_team(site, state, shop):
    changes = [("put_job", "shop/a", "shop"), ("pause_job", "shop/a", "shop"), ("move_job", "shop/a to bank/a", "bank")]
    changes += [("resume_job", "bank/a", "bank"), ("revoke_token", "bank", "")]
    entries = [AuditEntry(index, 1, NOW_MS, *change, "root") for index, change in enumerate(changes, 1)]
    site.node.history.file.open()
    site.node.history.file.add_audit(AuditBatch(entries, 0, state.index))
    state.event_log = EventLog(state.index)
    assert shown(await shop("/v1/events?kind=audit&follow=0&last=2")) == [("audit", "pause_job"), ("audit", "move_job")]
    assert shown(await shop("/v1/events?kind=audit&follow=0&name=bank/a")) == []


async def test_the_reads_of_another_team_do_not_end_a_blocking_read(site, state, shop):
    index = (await shop("/v1/jobs")).headers["Peercron-Index"]
    define(state, "bank/a")
    await site.get("/v1/jobs", headers=reader(state, "bank"))
    await shop(f"/v1/jobs?index={index}&wait=1ms")
    assert site.node.waiting.is_set()


class Unlistable(dict):
    """A table that counts its look-ups, and fails if a request goes through its rows."""

    lookups = 0

    def __iter__(self):
        raise AssertionError("the request takes time for each job of the cluster")

    keys = values = items = __reversed__ = __iter__

    def __getitem__(self, key):
        self.lookups += 1
        return super().__getitem__(key)

    def get(self, key, default=None):
        return self[key] if key in self else default  # noqa: SIM401 `get` is this method


async def test_more_foreign_jobs_runs_and_problems_cost_a_team_no_look_up(site, state, shop, monkeypatch):
    async def ask(question):
        return site.node.history.file.read(question)

    keep_busy(state, "shop")
    await shop("/v1/problems")
    monkeypatch.setattr(site.node.history, "ask", ask)
    counts = []
    for numbers in (range(70), range(70, 140)):
        for n in numbers:
            end(state, start(state, f"bank/a{n}"), "Error: no")
            start(state, f"bank/a{n}")
        names = ("jobs", "job_uids", "cursors", "runs", "live_runs", "ended_runs", "ledger", "problems", "recent_runs")
        tables = {name: Unlistable(getattr(state, name)) for name in names}
        with monkeypatch.context() as patch:
            for name, table in tables.items():
                patch.setattr(state, name, table)
            for path in LISTS:
                if not path.startswith("/v1/logs"):  # it goes through the names of all files
                    assert (await shop(path)).status == 200, path
        counts.append({name: table.lookups for name, table in tables.items()})
    assert counts[0] == counts[1]


@pytest.mark.parametrize("seed", range(4))
async def test_after_random_commands_a_reader_of_all_namespaces_gets_the_answers_of_an_administrator(site, seed):
    dice, state, now_ms = Random(seed), site.node.state, NOW_MS
    for _ in range(500):
        now_ms += dice.choice((0, 1, 400, 1_000, 5_000))
        apply(state, some_command(dice, state), now_ms)
    site.clock.advance((now_ms - NOW_MS) / 1_000 + 100)
    keys = ("default", *state.job_uids, *state.deleted_jobs.values(), *state.locks, *state.queues)
    admin, everyone = reader(state), reader(state, *{key.partition("/")[0] for key in keys})
    one = reader(state, "default")
    for path in LISTS:
        assert (await site.get(path, headers=one)).status == 200, path
    of_jobs = [f"/v1/{each}?job={key}" for each in ("runs", "flows", "backfills", "health") for key in state.job_uids]
    for path in (*of_jobs, *filter(OF_ONE_OBJECT.match, views(state))):
        assert (await site.get(path, headers=everyone)).status == 200, path
    for each in ("jobs", "flows", "backfills", "health", "queues", "overview/jobs", "overview/slots"):
        whole, own = [(await site.get(f"/v1/{each}", headers=headers)).json for headers in (admin, everyone)]
        assert own == whole, each


# The checks that no story of `tests/teams` reaches.


def test_a_response_stays_filtered_when_a_snapshot_replaces_the_state(site, state):
    node = _VisibleNode(site.node, SHOP)
    site.node.state = two_teams()
    for team in TEAMS:
        define(site.node.state, f"{team}/a")
    assert list(node.state.job_uids) == ["shop/a"]


async def test_a_history_that_has_missed_a_move_does_not_show_the_job_to_its_old_team(site, state, shop):
    end(state, start(state, "shop/a"))
    assert "shop/a" in (await shop("/v1/history?since=1970-01-02T00:00:00Z&until=2100-01-01T00:00:00Z")).text
    done(state, MoveJob("shop/a", "bank", "a"))

    async def without_new_rows(question):
        return site.node.history.file.read(question)

    site.node.history.ask = without_new_rows
    assert (await shop("/v1/history?since=1970-01-02T00:00:00Z&until=2100-01-01T00:00:00Z")).json["runs"] == []


async def test_a_waiting_shard_names_no_foreign_holder_of_its_lock(state, shop):
    holder = start(state, "bank/a", lock="shop/lock")
    run_id = start(state, "shop/a", lock="shop/lock", mode=Mode.PARALLEL, shards=2)
    text = (await shop(f"/v1/runs/{run_id}/shards")).text
    assert ("shop/lock" in text, holder in text) == (True, False)


def test_no_cause_and_no_repair_names_a_foreign_object(state):
    define(state, "shop/a")
    define(state, "bank/b", after=("shop/a",))
    done(state, PauseJob("bank/b"))
    run, foreign = state.runs[start(state, "shop/a")], start(state, "bank/c")
    both = state, visible_state(state, SHOP)
    assert [_is_step(each, run) for each in both] == [True, False]
    backfill = Backfill("shop/a", "2020-01-01T00:00:00Z", "2020-01-01T00:00:00Z")
    assert ["bank" in with_note(each, backfill).note for each in both] == [True, False]
    for repair in (Look(queue="bank/q"), Look(run=foreign), Look(group="bank-web")):
        assert [within_sight(each, repair) is repair for each in both] == [True, False]
