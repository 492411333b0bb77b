"""A member sends what the leader cannot, and no message is sent twice for that."""

from __future__ import annotations

import json

import pytest

from peercron.alerts import mail, senders
from peercron.background.alerts.alert_sender import AlertSender
from peercron.background.alerts.dead_mans_switch import BEAT_EVERY_S, WatcherPings
from peercron.background.alerts.outage_alerts import TOLD_AFTER_S
from peercron.core.commands.alerts import RouteAlerts
from peercron.http_api.interfaces import BACKGROUND
from peercron.system.service_steps import change_setting, steps_of
from tests.alerts.conftest import receiver
from tests.alerts.test_mail import serve
from tests.background.alerts.test_alert_sender import a_minute_later, checks
from tests.background.alerts.test_dead_mans_switch import run_once, send_due, watcher
from tests.http_api.test_alerts import fail
from tests.reserved_ports import free_port

__all__ = ["receiver", "serve", "watcher"]


@pytest.fixture
def cluster(start_site, monkeypatch):
    """Return a function that starts n1, n2 and so on with these flags. The leader n1 reaches them all."""
    monkeypatch.setattr(mail, "SENDMAIL", ())

    async def start(*flags):
        sites = [await start_site(f"n{number}", **each) for number, each in enumerate(flags, 1)]
        status, rows = (
            sites[0].node.status,
            [{"name": each.node.name, "state": "follower", "role": "learner"} for each in sites[1:]],
        )
        monkeypatch.setattr(sites[0].node, "status", lambda: status() | {"members": [*status()["members"], *rows]})
        return sites

    return start


def smtp(server):
    return {"smtp": f"127.0.0.1:{server.port}"}


async def alert(leader, **channel):
    """Let a job fail, and return its channel after one try to send."""
    assert (await leader.ask("PUT", "/v1/channels/ops", channel or {"target": "ops@example.org"})).status == 200
    sender = AlertSender(leader.node, leader.clock, leader.app[BACKGROUND].outbox)
    await fail(leader, "a")
    await a_minute_later(leader, sender)
    return leader.node.state.channels["ops"]


@pytest.mark.parametrize("own", ["nothing", "a closed port", "a server that refuses it", "a local sendmail"])
async def test_one_member_with_a_mail_server_sends_the_alert(cluster, serve, monkeypatch, own):
    server, flags = serve(), {"smtp": f"127.0.0.1:{free_port()}"} if own == "a closed port" else {}
    if own == "a server that refuses it":
        flags = smtp(strict := serve())
        strict.answers["ops@example.org"] = "554 relay access denied"
    monkeypatch.setattr(mail, "SENDMAIL", ("true",) * (own == "a local sendmail"))
    leader, *_ = await cluster(flags, {}, smtp(server) | {"mail_from": "n3@example.org"}, smtp(server))
    assert (await alert(leader)).error == ""
    assert ([each.mail_from for each in server.got], leader.node.state.notices) == (["n3@example.org"], {})


@pytest.mark.parametrize("sendmail", [(), ("true",)])
async def test_a_test_message_takes_the_way_of_an_alert(cluster, serve, monkeypatch, sendmail):
    monkeypatch.setattr(mail, "SENDMAIL", sendmail)
    asked, _ = await cluster({}, smtp(server := serve()))
    await asked.ask("PUT", "/v1/channels/ops", {"target": "ops@example.org"})
    answer = (await asked.ask("POST", "/v1/channels/ops:test")).json
    assert (answer["sent"], answer["node"], len(server.got)) == (True, "n2", 1)


async def test_no_notice_follows_a_rejected_test_message(cluster, receiver):
    asked, _ = await cluster({}, {})
    receiver.status = 400
    await asked.ask("PUT", "/v1/channels/ops", {"kind": "webhook", "target": receiver.url})
    answer = (await asked.ask("POST", "/v1/channels/ops:test")).json
    assert (answer["sent"], answer["node"], len(receiver.got)) == (False, "n1", 1)


async def test_the_error_names_each_different_cause(cluster):
    leader, *_ = await cluster({}, {}, {"smtp": f"127.0.0.1:{(port := free_port())}"})
    error = (await alert(leader)).error
    assert error == f"this host has no sendmail; set --smtp HOST:PORT; through n3: 127.0.0.1:{port}: Connection refused"


@pytest.mark.parametrize("lacking", ["the leader", "the other member"])
async def test_the_log_gets_the_step_of_a_member_without_sendmail(cluster, caplog, lacking):
    closed = {"smtp": f"127.0.0.1:{free_port()}"}
    leader, _ = await cluster(*(({}, closed) if lacking == "the leader" else (closed, {})))
    await alert(leader)
    (record,) = (each for each in caplog.records if each.msg == "alert_not_sent")
    assert steps_of(record.reason) == (change_setting("--smtp"),)
    assert "has no sendmail" in (await leader.ask("POST", "/v1/channels/ops:test")).json["answer"]


async def test_no_further_member_is_asked_if_the_server_may_have_the_mail(cluster, serve):
    first, second = serve(), serve()

    async def take_and_hang_up(server, session, envelope):
        first.got.append(envelope)
        server.transport.abort()
        return "250 OK"

    first.handle_DATA = take_and_hang_up
    leader, *_ = await cluster({}, smtp(first), smtp(second))
    assert (await alert(leader)).error.startswith("through n2: ")
    assert (len(first.got), second.got, len(leader.node.state.notices)) == (1, [], 1)


async def test_no_further_member_is_asked_if_the_answer_of_one_is_lost(cluster, serve):
    server = serve()
    leader, second, _ = await cluster({}, smtp(server), smtp(server))

    async def hang_up(request, response):
        if request.method == "POST":
            request.transport.abort()

    second.app._on_response_prepare = signal = type(second.app.on_response_prepare)(second.app)
    signal.append(hang_up)
    signal.freeze()
    assert "has not said whether" in (await alert(leader)).error
    assert len(server.got) == 1


async def test_a_member_with_the_file_of_a_channel_sends_the_same_message(cluster, receiver, monkeypatch):
    leader, *_ = await cluster({}, {}, {})
    readers = []

    def only_the_leader_lacks_it(path, **_):
        readers.append(path)
        if len(readers) <= 2:  # for the message, and to hide the secret in its error
            raise FileNotFoundError(path)
        return "key"

    monkeypatch.setattr(senders, "_first_line", only_the_leader_lacks_it)
    assert (await alert(leader, kind="webhook", target=receiver.url, file="/run/key")).error == ""
    ((_, headers, body),) = receiver.got
    (notice,) = json.loads(body)["notices"]
    assert (notice["subject"], notice["repair"]["kind"]) == ("default/a", "retry_run")
    assert headers["Idempotency-Key"] == json.loads(body)["id"]


async def test_an_error_of_the_receiver_is_not_repeated_by_other_members(cluster, receiver):
    leader, *_ = await cluster({}, {})
    receiver.status = 503
    assert (await alert(leader, kind="webhook", target=receiver.url)).error.startswith("HTTP 503")
    assert len(receiver.got) == 1


async def test_a_member_sends_the_alert_of_an_outage_and_the_output_of_a_run(cluster, serve):
    leader, _ = await cluster({}, smtp(server := serve()))
    await leader.put_job("a", mailto="dev@example.org")
    run, background = await leader.run_job("a"), leader.app[BACKGROUND]
    assert await background.output_sender.mailer.mail("1-a", run["id"], 1, b"the output", 0.0)
    await leader.ask("PUT", "/v1/channels/ops", {"target": "ops@example.org"})
    await leader.node.do(RouteAlerts(("ops",)))
    leader.node.has_leader = False
    for _ in range(3):
        await background.outage_alerts.look()
        leader.clock.advance(TOLD_AFTER_S)
    assert [each.rcpt_tos for each in server.got] == [["dev@example.org"], ["ops@example.org"]]
    assert (b"the output" in server.got[0].content, b"has no leader" in server.got[1].content) == (True, True)


async def test_one_member_beats_and_only_while_the_leader_plans(cluster, watcher):
    sites = await cluster({}, {}, {"beat": f"{watcher.url}/n3"}, {"beat": f"{watcher.url}/n4"})
    pings, leader = [WatcherPings(each.node, each.clock, each.session) for each in sites], sites[0].node

    async def a_minute():
        for site, each in zip(sites, pings, strict=True):
            await send_due(each)
            site.clock.advance(BEAT_EVERY_S)

    await a_minute()
    await a_minute()
    leader.time_ahead_ms = 7_200_000
    await a_minute()
    leader.time_ahead_ms, leader.has_leader = 0, False
    await a_minute()
    assert watcher.got == ["/n3"] * 2


async def test_a_member_pings_if_the_proxy_of_the_leader_is_down(cluster, watcher, monkeypatch):
    leader, _ = await cluster({"proxy": f"http://127.0.0.1:{free_port()}"}, {})
    monkeypatch.setattr("peercron.system.net.forward_proxy.is_loopback", lambda host: False)
    await leader.put_job("backup", ping=f"{watcher.url}/u")
    await run_once(leader, WatcherPings(leader.node, leader.clock, leader.app[BACKGROUND].outbox.session))
    assert (watcher.got, leader.node.state.pings) == (["/u"], {})


async def test_the_doctor_names_a_member_that_lacks_the_secret_of_a_channel(site, tmp_path):
    await site.ask("PUT", "/v1/channels/chat", {"kind": "slack", "file": str(tmp_path / "url")})
    assert "channel chat (there is no regular file" in (await checks(site))["channel_secret_missing"]
    (tmp_path / "url").write_text("https://chat.invalid/x")
    assert "channel_secret_missing" not in await checks(site)
