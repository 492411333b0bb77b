"""A channel that belongs to teams gets only what these may see."""

from __future__ import annotations

import json

import pytest

from peercron.core.commands.alerts import ReportProblems
from peercron.core.commands.members import ExpireSession
from peercron.core.model.alerts import ProblemKind, ProblemReport
from tests.alerts.conftest import receiver
from tests.background.alerts.two_teams import teams

__all__ = ["receiver", "teams"]


async def digests_after_three_failures(teams, *channels):
    for name in channels:
        await teams.channel(name, digest="09:00")
    for key in ("shop/load", "billing/invoice", "default/backup"):
        await teams.fail(key)
    heard = await teams.heard(3_600)
    return [f"{heard[name][-1]['title']}\n{heard[name][-1]['text']}" for name in channels]


async def test_a_digest_has_only_the_jobs_of_its_team(teams):
    shop, ops = await digests_after_three_failures(teams, "shop-chat", "ops")
    assert "billing" not in shop
    assert "backup" not in shop
    assert "the password of shop/load is wrong" in shop
    assert "1 job or node needs attention" in shop
    assert "1 finished run of 1 job in namespace shop" in shop
    assert all(f"the password of {key} is wrong" in ops for key in ("shop/load", "billing/invoice", "default/backup"))
    assert "3 finished runs of 3 jobs\n" in ops


async def test_the_digest_of_a_shared_channel_has_both_teams(teams):
    await teams.allow("billing", channels=["shop-chat"])
    (text,) = await digests_after_three_failures(teams, "shop-chat")
    assert "2 finished runs of 2 jobs in namespaces billing, shop" in text
    assert "backup" not in text


async def test_a_shared_flow_names_no_step_of_the_other_team(teams):
    await teams.job("shop/load", notify=["shop-chat", "ops"])
    await teams.job("billing/invoice", after=["shop/load"], notify=["billing-chat"])
    await teams.node.finish_attempt(await teams.start("shop/load"))
    (step,) = teams.node.state.live_runs[teams.node.state.job_uids["billing/invoice"]]
    await teams.node.start_attempt(step)
    await teams.node.finish_attempt(step, "Error: card 4711\n", exit_code=1)
    heard = {name: json.dumps(messages) for name, messages in (await teams.heard()).items()}
    assert not any(text in heard["shop-chat"] for text in ("billing", "4711", step))
    assert "job shop/load has a flow that failed" in heard["shop-chat"]
    assert "administrator" in heard["shop-chat"]
    assert "shop" not in heard["billing-chat"]
    assert "4711" in heard["billing-chat"]
    assert "at step billing/invoice" in heard["ops"]


async def test_a_job_of_another_team_is_told_without_its_name_and_output(teams):
    await teams.fail("billing/invoice", notify=["shop-chat"])
    await teams.fail("billing/remind", notify=["shop-chat"])
    (message,) = (await teams.heard())["shop-chat"]
    assert "billing" not in json.dumps(message)
    assert [each["title"] for each in message["notices"]] == ["job in another namespace failed"] * 2
    incidents = [each["first_subject"] for each in message["notices"]]
    assert len(set(incidents)) == 2
    await teams.node.finish_attempt(await teams.start("billing/invoice"))
    (message,) = (await teams.heard())["shop-chat"]
    assert "billing" not in json.dumps(message)
    assert [(each["what"], each["first_subject"]) for each in message["notices"]] == [("recovered", incidents[0])]


async def test_an_accepted_notice_without_details_is_not_counted_as_dropped(teams, receiver, tmp_path):
    (tmp_path / "key").write_text("0123456789abcdef")
    await teams.channel("shop-chat", kind="pagerduty", file=str(tmp_path / "key"), digest="09:00")
    await teams.fail("billing/invoice", notify=["shop-chat"])
    receiver.answers = [(202, ""), (400, "Event object is invalid")]
    assert "billing" not in json.dumps(await teams.heard(3_600))
    channel = teams.node.state.channels["shop-chat"]
    assert (channel.dropped, "Event object is invalid" in channel.drop_reason) == (0, True)


async def test_a_waiting_notice_follows_the_present_owners_of_its_channel(teams):
    await teams.fail("shop/load", notify=["shop-chat"])
    await teams.allow("shop", channels=[])
    await teams.allow("billing", channels=["shop-chat"])
    assert await teams.titles() == {"shop-chat": ["job in another namespace failed"]}


async def test_a_job_that_has_moved_keeps_its_old_name_for_its_old_team(teams):
    await teams.fail("shop/load", notify=["shop-chat"])
    await teams.heard()
    await teams.ask("POST", "/v1/jobs/shop%2Fload:move", {"namespace": "billing", "name": "fetch"})
    await teams.job("billing/fetch", notify=["shop-chat", "billing-chat"])
    assert "first_subject" not in (await teams.heard())["billing-chat"][0]["notices"][0]
    await teams.node.finish_attempt(await teams.start("billing/fetch"))
    (message,) = (await teams.heard())["shop-chat"]
    assert "billing" not in json.dumps(message)
    assert [(each["what"], each["subject"], each["first_subject"]) for each in message["notices"]] == [
        ("recovered", "shop/load", "shop/load")
    ]


async def test_alerts_about_the_cluster_name_nothing_of_another_team(teams):
    await teams.route("shop-chat")
    await teams.lose("billing-1")
    await teams.dead_letter("billing")
    heard = await teams.heard()
    assert "billing" not in json.dumps(heard["shop-chat"])
    assert len([each for message in heard["shop-chat"] for each in message["notices"]]) == 2


async def test_a_lost_member_names_no_run_of_another_team(teams, start_site):
    await start_site("n2")
    await teams.route("shop-chat", "ops")
    runs = {}
    for key in ("shop/load", "billing/invoice", "default/backup"):
        await teams.job(key, nodes=["n2"])
        runs[key] = await teams.start(key)
    (member,) = [each for each in teams.node.state.members.values() if each.info.name == "n2"]
    await teams.node.do(ExpireSession(member.info.id, member.session))
    heard = await teams.heard()
    shop, ops = (heard[name][0] for name in ("shop-chat", "ops"))
    assert "billing" not in json.dumps(shop)
    assert shop["notices"][0]["runs"] == [runs["shop/load"], runs["default/backup"]]
    assert "2 runs were hit" in shop["text"]
    assert ops["notices"][0]["runs"] == list(runs.values())


async def test_an_administrator_can_send_things_of_no_team_to_a_team(teams):
    await teams.route("shop-chat")
    await teams.fail("default/backup", notify=["shop-chat"])
    await teams.dead_letter("default")
    await teams.node.do(ReportProblems((ProblemReport(ProblemKind.DIVERGED, "n1", True, reason="2 of 3"),)))
    text = json.dumps((await teams.heard())["shop-chat"])
    assert all(each in text for each in ("the password of default/backup", "peercron queue replay mail", "2 of 3"))


@pytest.mark.parametrize(("notify", "count"), [("shop-chat", 1), ("billing-chat", 0), ("ops", 0)])
async def test_the_doctor_warns_of_a_job_whose_channel_may_not_see_it(teams, notify, count):
    await teams.job("billing/invoice", notify=[notify])
    await teams.job("default/backup", notify=[notify])
    found = await teams.findings("channel_of_other_team")
    assert [(row["severity"], row["where"]) for row in found] == [("warning", "job billing/invoice")] * count


async def test_the_doctor_warns_if_only_teams_hear_of_the_cluster(teams):
    await teams.route("shop-chat", "ops")
    assert await teams.findings("cluster_channel_of_team") == []
    await teams.route("shop-chat")
    (found,) = await teams.findings("cluster_channel_of_team")
    assert (found["severity"], found["where"]) == ("warning", "channel shop-chat")


async def test_a_move_between_teams_says_where_alerts_mails_and_pings_still_go(teams):
    await teams.job("shop/load", notify=["shop-chat"], mailto="shop@example.org", ping="https://example.org/secret")
    renamed = await teams.ask("POST", "/v1/jobs/shop%2Fload:move", {"namespace": "shop", "name": "fetch"})
    assert not [note for note in renamed["notes"] if note.startswith(("notify:", "mailto:", "ping:"))]
    moved = await teams.ask("POST", "/v1/jobs/shop%2Ffetch:move", {"namespace": "billing", "name": "fetch"})
    (found,) = await teams.findings("channel_of_other_team")
    assert f"notify: {found['what']}; {found['advice']}" in moved["notes"]
    assert [note for note in moved["notes"] if note.startswith(("mailto:", "ping:"))] == [
        "mailto: its output still goes to shop@example.org, as in namespace shop",
        "ping: its runs are still reported to the same URL as in namespace shop",
    ]


@pytest.fixture(params=["pagerduty", "webhook"])
async def incidents(request, teams, tmp_path):
    """Make shop-chat a channel that pairs alerts by a key. Returns a function for its new events: (is open, key)."""
    (tmp_path / "key").write_text("0123456789abcdef")
    await teams.channel("shop-chat", kind=request.param, file=str(tmp_path / "key"))

    async def events():
        bodies = (await teams.heard())["shop-chat"]
        if request.param == "pagerduty":
            return [(each["event_action"] == "trigger", each["dedup_key"]) for each in bodies]
        return [
            (each["what"] == "opened", f"{each.get('first_subject', each['subject'])} {each['since']}")
            for body in bodies
            for each in body["notices"]
        ]

    return events


@pytest.mark.parametrize(("before", "after"), [([], ["shop-chat"]), (["shop-chat"], [])])
async def test_an_incident_ends_with_its_key_after_its_channel_has_changed_hands(teams, incidents, before, after):
    await teams.allow("shop", channels=before)
    await teams.fail("billing/invoice", notify=["shop-chat"])
    ((is_open, key),) = await incidents()
    assert (is_open, "billing" in key) == (True, not before)
    await teams.allow("shop", channels=after)
    await teams.node.finish_attempt(await teams.start("billing/invoice"))
    assert await incidents() == [(False, key)]


async def test_an_incident_of_workers_ends_with_its_key_after_they_have_changed_hands(teams, incidents):
    await teams.route("shop-chat")
    await teams.lose("billing-1")
    ((_, key),) = await incidents()
    assert "billing" not in key
    await teams.allow("shop", workers=["billing-hosts"], channels=["shop-chat"])
    await teams.ask("DELETE", "/v1/workers/billing-1")
    assert await incidents() == [(False, key)]


async def test_an_incident_ends_with_its_key_after_its_job_has_moved_twice(teams, incidents):
    await teams.fail("billing/invoice", notify=["billing-chat"])
    await teams.ask("POST", "/v1/jobs/billing%2Finvoice:move", {"namespace": "shop", "name": "invoice"})
    await teams.job("shop/invoice", notify=["shop-chat"])
    ((_, key),) = await incidents()
    assert "billing" not in key
    await teams.ask("POST", "/v1/jobs/shop%2Finvoice:move", {"namespace": "shop", "name": "bill"})
    await teams.node.finish_attempt(await teams.start("shop/bill"))
    assert await incidents() == [(False, key)]


async def test_an_incident_that_is_over_before_it_is_sent_has_one_key_for_the_present_owners(teams, incidents):
    await teams.allow("shop", channels=[])
    await teams.fail("billing/invoice", notify=["shop-chat"])
    await teams.node.finish_attempt(await teams.start("billing/invoice"))
    await teams.allow("shop", channels=["shop-chat"])
    (_, key), end = await incidents()
    assert (end, "billing" in key) == ((False, key), False)


@pytest.mark.parametrize("level", [6, 7])
async def test_an_incident_of_level_6_keeps_its_key(teams, incidents, level):
    teams.node.state.level = 6
    await teams.fail("billing/invoice", notify=["shop-chat"])
    ((_, key),) = await incidents()
    assert "billing/invoice " in key
    teams.node.state.level = level
    await teams.node.finish_attempt(await teams.start("billing/invoice"))
    assert await incidents() == [(False, key)]
