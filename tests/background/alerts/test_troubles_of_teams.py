"""A team hears of its lost workers and dead letters, can silence that, and manages the workers of its own group."""

from __future__ import annotations

import pytest

from peercron.core.commands.tokens import CreateToken
from peercron.core.model.tokens import Scope
from tests.alerts.conftest import receiver
from tests.background.alerts.two_teams import teams
from tests.core.worker_builders import digest_of, opening

__all__ = ["receiver", "teams"]

LOST, BACK = "group shop-hosts has lost workers", "group shop-hosts has its workers back"
DEAD = "queue shop/mail has dead letters"
CHANGES = [
    ("POST", "/v1/workers/shop-1:drain", None),
    ("POST", "/v1/workers/shop-1:undrain", None),
    ("DELETE", "/v1/workers/shop-1", None),
    ("POST", "/v1/workers:remove-offline", {"group": "shop-hosts"}),
]


async def silence(teams, pattern, token, duration="1h"):
    return await teams.ask("POST", "/v1/alerts:silence", {"pattern": pattern, "duration": duration}, token)


async def test_a_team_hears_of_its_lost_worker_and_of_its_return(teams):
    await teams.lose("shop-1")
    assert await teams.titles() == {"ops": [LOST], "shop-chat": [LOST]}
    await teams.node.do(opening("shop-1", 2, group="shop-hosts"))
    assert await teams.titles() == {"ops": [BACK], "shop-chat": [BACK]}


async def test_a_team_is_reminded_when_more_workers_are_lost(teams):
    await teams.node.do(opening("shop-2", group="shop-hosts"))
    await teams.lose("shop-1")
    await teams.heard()
    teams.node.state.now_ms += 60_000
    await teams.lose("shop-2")
    assert await teams.titles() == {"ops": [f"reminder: {LOST}"], "shop-chat": [f"reminder: {LOST}"]}


async def test_a_team_hears_of_its_dead_letters(teams):
    await teams.dead_letter("shop")
    assert await teams.titles() == {"ops": [DEAD], "shop-chat": [DEAD]}


async def test_at_level_6_only_the_cluster_hears(teams):
    teams.node.state.level = 6
    await teams.lose("shop-1")
    await teams.dead_letter("shop")
    assert await teams.titles() == {"ops": [LOST, DEAD]}


@pytest.mark.parametrize("pattern", ["shop-hosts", "shop/shop-hosts", "shop/*"])
@pytest.mark.parametrize("is_early", [True, False])
async def test_a_team_silences_its_group_for_its_own_channels(teams, pattern, is_early):
    token = await teams.token("run@shop", "read")
    if is_early:
        await silence(teams, pattern, token)
    await teams.lose("shop-1")
    await silence(teams, pattern, token)
    assert await teams.titles() == {"ops": [LOST]}
    await silence(teams, pattern, token, "0s")
    assert await teams.titles() == {"shop-chat": [LOST]}


async def test_only_the_team_sees_its_group_as_silenced(teams):
    token = await teams.token("run@shop")
    await teams.lose("shop-1")
    await silence(teams, "shop-hosts", token)
    assert (await teams.ask("GET", "/v1/problems", token=token))["silenced"] == 1
    assert (await teams.ask("GET", "/v1/problems"))["silenced"] == 0


async def test_the_silence_of_a_shared_group_leaves_the_other_team_told(teams):
    await teams.allow("billing", workers=["shop-hosts"])
    await silence(teams, "shop-hosts", await teams.token("run@shop"))
    await teams.lose("shop-1")
    assert await teams.titles() == {"ops": [LOST], "billing-chat": [LOST]}


async def test_a_shared_channel_is_silent_only_if_all_teams_of_the_group_want_that(teams):
    await teams.allow("billing", workers=["shop-hosts"], channels=["shop-chat"])
    await silence(teams, "shop-hosts", await teams.token("run@shop"))
    await teams.lose("shop-1")
    assert await teams.titles() == {"ops": [LOST], "shop-chat": [LOST]}


async def test_the_name_of_a_worker_silences_no_job_of_that_name(teams):
    await teams.node.do(opening("backup", group="shop-hosts"))
    assert (await silence(teams, "backup", await teams.token("run@shop", "read")))["pattern"] == "shop/backup"
    await teams.fail("default/backup", notify=["ops"])
    assert await teams.titles() == {"ops": ["job backup failed"]}


async def test_a_team_drains_and_removes_its_workers(teams):
    token = await teams.token("jobs@shop")
    await teams.node.do(opening("shop-2", group="shop-hosts"))
    await teams.lose("shop-2")
    drained, undrained, removed, offline = [await teams.ask(*each, token) for each in CHANGES]
    assert (drained["drained"], undrained["drained"]) == (True, False)
    assert (removed["removed"], offline["removed"]) == ("shop-1", 1)


async def test_a_repeated_removal_gets_its_first_answer_and_no_other_team_does(teams):
    shop, billing = await teams.token("jobs@shop"), await teams.token("jobs@billing")
    await teams.lose("shop-1")
    once = {"Idempotency-Key": "k"}
    first = await teams.ask(*CHANGES[2], shop, **once)
    assert await teams.ask(*CHANGES[2], shop, **once) == first
    assert (await teams.tries(*CHANGES[2], billing, **once)).status == 404


@pytest.mark.parametrize("change", CHANGES)
async def test_a_group_must_belong_to_the_caller_alone(teams, change):
    both, shop = await teams.token("jobs@shop", "jobs@billing"), await teams.token("jobs@shop")
    assert (await teams.tries(*change, await teams.token("jobs@billing"))).status == 404
    assert (await teams.tries(*change, await teams.token("run@shop", "jobs@billing"))).status == 403
    assert (await teams.tries(*change, await teams.token("run@shop"))).status == 403
    await teams.allow("billing", workers=["shop-hosts"])
    refused = await teams.tries(*change, shop)
    assert (refused.status, "billing" in refused.text) == (403, False)
    assert "another namespace" in refused.text
    await teams.ask(*change, both)


async def test_a_group_of_no_team_needs_an_administrator(teams):
    await teams.node.do(CreateToken("web", digest_of("web"), (Scope.WORKER,), 0, "web"))
    await teams.node.do(opening("web-1"))
    refused = await teams.tries("POST", "/v1/workers/web-1:drain", None, await teams.token("jobs"))
    assert (refused.status, "needs scope admin" in refused.text) == (403, True)


async def test_a_message_names_no_command_that_its_team_may_not_use(teams):
    await teams.dead_letter("shop")
    heard = await teams.heard()
    assert [heard[name][0]["text"].splitlines()[-1] for name in ("shop-chat", "ops")] == [
        "more: peercron status",
        "more: peercron doctor",
    ]


async def test_the_next_team_with_the_same_group_sees_no_worker_of_a_purged_one(teams):
    await teams.ask("GET", "/v1/report")  # opens the history
    await teams.node.do(opening("shop-2", group="shop-hosts"))
    await teams.lose("shop-2")
    teams.node.state.now_ms += 60_000
    await teams.ask("DELETE", "/v1/namespaces/shop?purge=1")
    await teams.allow("shop", workers=["shop-hosts"])
    await teams.lose("shop-1")
    teams.site.clock.advance(120)
    token = await teams.token("jobs@shop")
    for path in ("/v1/events?follow=0&last=99", "/v1/report"):
        assert "shop-hosts" in (await teams.tries("GET", path)).text
        text = (await teams.tries("GET", path, token=token)).text
        assert "shop-1" not in text
        assert "were lost" not in text
