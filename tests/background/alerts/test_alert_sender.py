"""Incidents at PagerDuty, and messages or addresses that a receiver refuses."""

from __future__ import annotations

import json
from dataclasses import replace

import pytest

from peercron.alerts.mail import MailSettings
from peercron.alerts.senders import Outbox
from peercron.background.alerts import deferred_mails
from peercron.background.alerts.alert_sender import PAUSE_MS, AlertSender
from peercron.background.alerts.problem_watcher import ProblemWatcher
from peercron.outputs.copies.output_mailer import OutputMailer
from tests.alerts.conftest import receiver
from tests.alerts.test_mail import serve
from tests.http_api.test_alerts import fail, send_due

__all__ = ["receiver", "serve"]


async def sender_with(site, mail="", **channel):
    answer = await site.ask("PUT", "/v1/channels/ops", channel)
    assert answer.status == 200, answer.text
    return AlertSender(site.node, site.clock, Outbox(site.session, MailSettings(mail, "cron@x.test")))


async def a_minute_later(site, sender):
    await ProblemWatcher(site.node, site.clock, None).look()
    site.clock.advance(PAUSE_MS / 1_000)
    await send_due(sender)


async def checks(site):
    return {row["check"]: json.dumps(row) for row in (await site.get("/v1/doctor")).json["findings"]}


@pytest.fixture
def pagerduty(receiver, tmp_path):
    (tmp_path / "key").write_text("0123456789abcdef")
    return {"kind": "pagerduty", "target": f"{receiver.url}/v2/enqueue", "file": str(tmp_path / "key")}


def events(receiver):
    return [json.loads(body) for _, _, body in receiver.got]


def open_incidents(receiver):
    last = {each["dedup_key"]: each["event_action"] for each in events(receiver) if "event_action" in each}
    return [key.split()[1] if " " in key else key for key, action in last.items() if action == "trigger"]


async def test_each_of_two_events_has_output_node_and_cluster(site, receiver, pagerduty):
    sender = await sender_with(site, **pagerduty)
    for name in "ab":
        await fail(site, name)
    await a_minute_later(site, sender)
    for name, event in zip("ab", events(receiver), strict=True):
        payload = event["payload"]
        assert (payload["summary"], payload["source"]) == (f"[peercron] job {name} failed", site.node.name)
        assert payload["custom_details"]["cluster"] == "peercron"
        assert "  disk full" in payload["custom_details"]["text"]


@pytest.mark.parametrize(("key", "paths"), [("0abc", ["/v2/change/enqueue"]), ("Rabc", ["/v2/enqueue"] * 2)])
async def test_a_digest_leaves_no_incident_open(site, receiver, pagerduty, tmp_path, key, paths):
    (tmp_path / "key").write_text(key)
    sender = await sender_with(site, **pagerduty, digest="07:00")
    site.clock.advance(86_400)
    await send_due(sender)
    assert ([path for path, _, _ in receiver.got], open_incidents(receiver)) == (paths, [])
    await fail(site, "a")
    site.clock.advance(86_400)
    await send_due(sender)
    assert open_incidents(receiver) == ["default/a"]
    assert events(receiver)[-1]["payload"]["custom_details"]["text"].startswith("Since ")


async def test_a_test_opens_an_incident_and_resolves_it(site, receiver, pagerduty):
    await sender_with(site, **pagerduty)
    assert (await site.ask("POST", "/v1/channels/ops:test")).json["sent"]
    assert (len(receiver.got), open_incidents(receiver)) == (2, [])
    receiver.answers = [(202, ""), (500, "down")]
    assert "not resolved" in (await site.ask("POST", "/v1/channels/ops:test")).json["answer"]


async def test_an_incident_whose_details_are_rejected_opens_without_them(site, receiver, pagerduty):
    sender = await sender_with(site, **pagerduty)
    for name in "ab":
        await fail(site, name)
    receiver.answers = [(400, "Event object is invalid"), (202, ""), (503, "down")]
    for _ in range(4):
        await a_minute_later(site, sender)
    sent = [(each["dedup_key"].split()[1][-1], "custom_details" in each["payload"]) for each in events(receiver)]
    assert sent == [("a", True), ("a", False), ("b", True), ("b", True)]
    assert [row["told"] for row in (await site.get("/v1/alerts")).json["alerts"]] == [["ops"], ["ops"]]


async def test_a_rejected_digest_holds_up_no_incident(site, receiver, pagerduty):
    sender = await sender_with(site, **pagerduty, digest="07:00")
    await fail(site, "a")
    site.clock.advance(86_000)
    await ProblemWatcher(site.node, site.clock, None).look()
    receiver.answers = [(202, ""), (400, "Event object is invalid")]
    await send_due(sender)
    await a_minute_later(site, sender)
    assert ([path for path, _, _ in receiver.got], site.node.state.notices) == (
        ["/v2/enqueue", "/v2/change/enqueue"],
        {},
    )


async def test_a_rejected_message_is_sent_again_when_the_channel_is_set(site, receiver):
    sender = await sender_with(site, kind="webhook", target=receiver.url)
    await fail(site, "a")
    receiver.answers = [(422, "too odd")]
    await a_minute_later(site, sender)
    assert [row["told"] for row in (await site.get("/v1/alerts")).json["alerts"]] == [[]]
    assert "too odd" in (await checks(site))["alerts_dropped"]
    await sender_with(site, kind="webhook", target=receiver.url)
    await a_minute_later(site, sender)
    assert [b"job a failed" in body for _, _, body in receiver.got] == [True, False, True]
    assert "alerts_dropped" not in await checks(site)


@pytest.mark.parametrize("kind", ["slack", "teams", "discord", "ntfy", "webhook"])
async def test_a_rejected_message_does_not_hold_up_the_next(site, receiver, tmp_path, kind):
    (tmp_path / "url").write_text(f"{receiver.url}/topic")
    sender = await sender_with(site, kind=kind, file=str(tmp_path / "url"), target=receiver.url * (kind == "webhook"))
    receiver.answers = [(400, "bad")]
    for name in "ab":
        await fail(site, name)
        await a_minute_later(site, sender)
    assert [b"job a failed" in body for _, _, body in receiver.got] == [True, False, False]
    assert b"an alert was refused" in receiver.got[1][2]
    assert "alerts_dropped" in await checks(site)


async def test_a_deferred_address_gets_its_mail_later_and_holds_up_nobody(site, serve, caplog):
    server = serve()
    sender = await sender_with(site, f"127.0.0.1:{server.port}", kind="mail", target="a@x,full@x,gone@x")
    server.answers = {"full@x": "452 full", "gone@x": "550 unknown"}
    for name in "ab":
        await fail(site, name)
        await a_minute_later(site, sender)
    del server.answers["full@x"]
    for _ in range(3):
        await a_minute_later(site, sender)
    assert [each.rcpt_tos for each in server.got] == [["a@x"], ["a@x"], ["full@x"], ["full@x"]]
    assert [each.reason for each in caplog.records if each.msg == "alert_dropped"] == ["not to gone@x: 550 unknown"] * 2


async def test_deferred_mails_are_limited_in_number_and_age(site, serve, caplog, monkeypatch):
    monkeypatch.setattr(deferred_mails, "MAILS_MAX", 1)
    server = serve()
    sender = await sender_with(site, f"127.0.0.1:{server.port}", kind="mail", target="a@x,full@x")
    server.answers = {"full@x": "452 full"}
    for name in "ab":
        await fail(site, name)
        await a_minute_later(site, sender)
    site.clock.advance(86_401)
    await send_due(sender)
    first, second = [each.reason for each in caplog.records if each.msg == "alert_dropped"]
    assert ("were waiting" in first, "452 full" in second, sender.send_due()) == (True, True, [])


async def test_the_output_of_a_run_is_mailed_again_to_the_deferred_address_alone(site, serve):
    server = serve()
    site.node.settings = replace(site.node.settings, smtp=f"127.0.0.1:{server.port}")
    await site.put_job("a", mailto="a@x, grey@x")
    run, mailer = await site.run_job("a"), OutputMailer(site.node, site.clock)
    for answers, is_done in (({"grey@x": "450 later"}, False), ({"grey@x": "450 later"}, False), ({}, True)):
        server.answers = answers
        assert await mailer.mail("name", run["id"], 1, b"text", 0) is is_done
        assert bool(list(mailer.findings(0))) is not is_done
    assert [each.rcpt_tos for each in server.got] == [["a@x"], ["grey@x"]]


async def test_only_ntfy_takes_a_token_and_only_as_a_reference(site):
    ntfy = {"kind": "ntfy", "target": "https://ntfy.example/cron", "token": {"env": "NTFY_TOKEN"}}
    assert (await site.ask("PUT", "/v1/channels/ops", ntfy)).json["token"] == ntfy["token"]
    for change in ({"kind": "webhook"}, {"token": "tk_abc"}, {"token": {"file": "tk_abc"}}, {"token": {"env": 1}}):
        answer = await site.ask("PUT", "/v1/channels/ops", ntfy | change)
        assert (answer.status in (400, 422), "tk_abc" in answer.text) == (True, False)


@pytest.mark.parametrize(
    ("kind", "refusal"),
    [
        ("pagerduty", "Invalid routing key"),
        ("pagerduty", """{"status":"invalid event","errors":["Length of 'routing_key' is incorrect"]}"""),
        ("teams", '{"error":{"code":"WorkflowTriggerIsNotEnabled"}}'),
        ("webhook", "unknown tenant"),
    ],
)
async def test_an_alert_waits_until_the_set_up_is_corrected(site, receiver, pagerduty, tmp_path, kind, refusal):
    (tmp_path / "url").write_text(receiver.url)
    others = {"teams": {"file": str(tmp_path / "url")}, "webhook": {"target": receiver.url}}
    sender = await sender_with(site, **others.get(kind, pagerduty) | {"kind": kind})
    receiver.status, receiver.text = 400, refusal
    await fail(site, "a")
    for _ in range(3):
        await a_minute_later(site, sender)
    receiver.status, receiver.got = 202, []
    await a_minute_later(site, sender)
    assert [b"job a failed" in body for _, _, body in receiver.got] == [True]
    assert "alerts_dropped" not in await checks(site)


@pytest.mark.parametrize(
    "refusal",
    [
        "554 Message rejected: Email address is not verified.",
        "554 5.2.252 SendAsDenied; me@x.test not allowed to send as cron@x.test",
    ],
)
async def test_a_mail_waits_until_its_sender_is_accepted(site, serve, refusal):
    server = serve()
    sender = await sender_with(site, f"127.0.0.1:{server.port}", kind="mail", target="a@x")
    server.answers = {"DATA": refusal}
    await fail(site, "a")
    await a_minute_later(site, sender)
    server.answers = {}
    await a_minute_later(site, sender)
    assert [b"job a failed" in each.content for each in server.got] == [True]


async def test_alerts_are_sent_and_paced_while_the_clusters_time_is_ahead(site, receiver, pagerduty):
    sender = await sender_with(site, **pagerduty)
    site.node.state.now_ms += 7_200_000
    for before, name in enumerate("ab"):
        await fail(site, name)
        await send_due(sender)
        assert len(receiver.got) == before
        await a_minute_later(site, sender)
        assert len(receiver.got) == before + 1


async def test_a_deferred_address_is_logged_at_once_and_when_the_node_stops(site, serve, caplog):
    server = serve()
    sender = await sender_with(site, f"127.0.0.1:{server.port}", kind="mail", target="a@x,full@x")
    server.answers = {"full@x": "452 full"}
    await fail(site, "a")
    await a_minute_later(site, sender)
    sender.close()
    assert [(each.msg, each.reason) for each in caplog.records if each.name == deferred_mails.__name__] == [
        ("alert_deferred", "not yet to full@x: 452 full"),
        ("alert_dropped", "not to full@x: the node stops"),
    ]


async def test_an_alert_that_a_robot_refuses_waits_until_the_channel_has_its_kind(site, receiver, tmp_path):
    sender = await sender_with(site, kind="webhook", target=receiver.url)
    receiver.answers = [(200, '{"errcode":40008,"errmsg":"invalid message type"}'), (200, '{"errcode":0}')]
    await fail(site, "a")
    await a_minute_later(site, sender)
    (channel,) = (await site.get("/v1/channels")).json["channels"]
    assert (channel["waiting"], channel["sent_at"]) == (1, None)
    assert "40008" in "".join((await checks(site)).values())
    (tmp_path / "url").write_text(receiver.url)
    await sender_with(site, kind="wecom", file=str(tmp_path / "url"))
    await a_minute_later(site, sender)
    assert ("job a failed" in events(receiver)[1]["text"]["content"], site.node.state.notices) == (True, {})


async def test_a_robot_that_limits_the_rate_is_left_alone_for_its_pause(site, receiver, tmp_path):
    (tmp_path / "url").write_text(receiver.url)
    sender = await sender_with(site, kind="dingtalk", file=str(tmp_path / "url"))
    receiver.answers = [(200, '{"errcode":410100,"errmsg":"send too fast"}'), (200, '{"errcode":0}')]
    await fail(site, "a")
    for _ in range(10):
        await a_minute_later(site, sender)
    assert len(receiver.got) == 1
    await a_minute_later(site, sender)
    assert (len(receiver.got), site.node.state.notices) == (2, {})


@pytest.mark.parametrize("kind", ["dingtalk", "feishu", "wecom"])
async def test_a_robot_needs_level_7_and_keeps_its_secrets_on_the_nodes(site, kind):
    async def status_of(**more):
        return (await site.ask("PUT", "/v1/channels/ops", {"kind": kind, "file": "/run/url"} | more)).status

    site.node.state.level = 6
    refused = await site.ask("PUT", "/v1/channels/ops", {"kind": kind, "file": "/run/url"})
    applied = await site.ask("POST", "/v1/apply", {"channels": [{"name": "ops", "kind": kind, "file": "/run/url"}]})
    assert ("0.7.0" in refused.text, "0.7.0" in applied.text, site.node.state.channels) == (True, True, {})
    site.node.state.level = 7
    assert await status_of() == 200
    assert await status_of(file="", target="https://robot.example/send?key=a") == 422
    assert await status_of(token={"file": "/run/secret"}) == (422 if kind == "wecom" else 200)
