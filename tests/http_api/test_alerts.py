"""Channels and alerts over HTTP, and how the leader sends alerts."""

from __future__ import annotations

from pathlib import Path
from urllib.parse import quote

import pytest
from aiohttp import web
from aiohttp.test_utils import TestServer

from peercron.alerts.mail import MailSettings
from peercron.alerts.senders import Outbox
from peercron.background.alerts import alert_sender
from peercron.background.alerts.alert_sender import GATHER_MS, PAUSE_MS, RETRY_S_MIN, AlertSender
from peercron.background.alerts.problem_watcher import ProblemWatcher
from peercron.core.apply import apply
from peercron.core.commands.cluster_pause import ResumeCluster
from peercron.core.commands.jobs import PutJob
from peercron.core.model.policies import Notify
from peercron.core.model.runs import AttemptState
from peercron.core.planner.planner import Planner
from peercron.errors import Refused
from tests.core.builders import definition, done, finished, only_run
from tests.http_api.conftest import Site


async def fail(site: Site, name: str) -> None:
    await site.node.do(PutJob(definition(name, notify=Notify(to=("ops",)))))  # the channel may be missing
    run = await site.run_job(name)
    await site.node.start_attempt(run["id"])
    await site.node.finish_attempt(run["id"], "disk full\n", exit_code=1)


async def send_due(sender: AlertSender) -> None:
    for task in sender.send_due():
        await task


async def set_command(site: Site, shell: str) -> None:
    answer = await site.ask("PUT", "/v1/channels/ops", {"kind": "command", "target": shell})
    assert answer.status == 200, answer.text


@pytest.mark.processes
async def test_problems_at_the_same_time_are_sent_in_one_message(site: Site, tmp_path: Path) -> None:
    await set_command(site, f'echo "$PEERCRON_ALERT_TITLE" >> {tmp_path}/sent')
    sender = AlertSender(site.node, site.clock, Outbox(site.session, MailSettings("", "")))
    for name in ("a", "b"):
        await fail(site, name)
    assert [row["subject"] for row in (await site.get("/v1/alerts")).json["alerts"]] == ["default/a", "default/b"]
    await send_due(sender)
    site.clock.advance(GATHER_MS / 1_000)
    await send_due(sender)
    await fail(site, "c")
    site.clock.advance((PAUSE_MS - GATHER_MS) / 1_000 - 1)
    await send_due(sender)
    sent = tmp_path / "sent"
    assert sent.read_text() == "[peercron] job a failed, and 1 more\n"
    site.clock.advance(1)
    await send_due(sender)
    assert sent.read_text().splitlines()[1:] == ["[peercron] job c failed"]
    assert site.node.state.notices == {}


@pytest.mark.processes
async def test_a_job_that_fails_each_minute_for_a_day_causes_three_messages(site: Site, tmp_path: Path) -> None:
    await set_command(site, f'echo "$PEERCRON_ALERT_TITLE" >> {tmp_path}/sent')
    await site.put_job("backup", every="1m", notify={"to": ["ops"], "remind": "20h"})
    state, planner = site.node.state, Planner(site.node.state)
    sender = AlertSender(site.node, site.clock, Outbox(site.session, MailSettings("", "")))
    watcher = ProblemWatcher(site.node, site.clock, None)
    for minute in range(24 * 60 + 2):
        site.clock.advance(60)
        while commands := planner.plan(site.clock.wall_ms()):
            for command in commands:
                planner.settle(command, apply(state, command, site.clock.wall_ms()))
        outcome = AttemptState.FAILED if minute < 24 * 60 else AttemptState.SUCCEEDED
        done(state, finished(only_run(state, "backup"), outcome), site.clock.wall_ms())
        await watcher.look()
        await send_due(sender)
    assert len(state.ledger[state.job_uids["default/backup"]]) == 1_000, "the ledger is full"
    assert (tmp_path / "sent").read_text().splitlines() == [
        "[peercron] job backup failed",
        "[peercron] reminder: job backup failed (1201 times)",
        "[peercron] job backup is well again",
    ]


@pytest.mark.processes
async def test_a_message_that_was_not_sent_is_tried_again_and_the_doctor_names_the_channel(site: Site) -> None:
    await set_command(site, "echo no route; exit 1")
    sender = AlertSender(site.node, site.clock, Outbox(site.session, MailSettings("", "")))
    await fail(site, "a")
    site.clock.advance(GATHER_MS / 1_000)
    await send_due(sender)
    (channel,) = (await site.get("/v1/channels")).json["channels"]
    assert (channel["waiting"], channel["error"]) == (1, "exit code 1: no route")
    findings = (await site.get("/v1/doctor")).json["findings"]
    assert "channel_failing" in {finding["check"] for finding in findings}
    await set_command(site, "true")
    await send_due(sender)
    assert site.node.state.notices, "the pause after a failed try is not over"
    site.clock.advance(RETRY_S_MIN)
    await send_due(sender)
    assert site.node.state.notices == {}
    assert (await site.get("/v1/channels")).json["channels"][0]["error"] == ""


@pytest.mark.processes
async def test_a_message_is_tried_each_five_minutes_for_a_day_and_then_dropped(site: Site, tmp_path: Path) -> None:
    await set_command(site, f"echo >> {tmp_path}/tries; exit 1")
    await fail(site, "a")
    sender = AlertSender(site.node, site.clock, Outbox(site.session, MailSettings("", "")))
    for _ in range(25 * 60):
        site.clock.advance(60)
        done(site.node.state, ResumeCluster(), site.clock.wall_ms())  # any command advances the clock of the state
        await send_due(sender)
    tries = len((tmp_path / "tries").read_text())
    assert 24 * 60 / 5 < tries < 24 * 60 / 5 + 10
    findings = (await site.get("/v1/doctor")).json["findings"]
    (what,) = [finding["what"] for finding in findings if finding["check"] == "channel_failing"]
    assert what == "not reached for 1d 0h, 0 notices waiting, 1 dropped: exit code 1"


async def test_pagerduty_gets_many_notices_in_several_messages(
    site: Site, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(alert_sender, "PAGERDUTY_NOTICES_MAX", 2)
    (tmp_path / "key").write_text("R0")
    got = list[str]()

    async def handle(request: web.Request) -> web.Response:
        got.append((await request.json())["payload"]["summary"])
        return web.Response(status=202)

    app = web.Application()
    app.router.add_post("/v2/enqueue", handle)
    async with TestServer(app) as server:
        body = {"kind": "pagerduty", "target": str(server.make_url("/v2/enqueue")), "file": str(tmp_path / "key")}
        assert (await site.ask("PUT", "/v1/channels/ops", body)).status == 200
        sender = AlertSender(site.node, site.clock, Outbox(site.session, MailSettings("", "")))
        for name in ("a", "b", "c"):
            await fail(site, name)
        site.clock.advance(GATHER_MS / 1_000)
        await send_due(sender)
        assert got == ["[peercron] job a failed", "[peercron] job b failed"]
        site.clock.advance(PAUSE_MS / 1_000)
        await send_due(sender)
    assert got[2:] == ["[peercron] job c failed"]


async def test_the_doctor_names_a_channel_that_does_not_exist(site: Site) -> None:
    for name in ("a", "b"):
        await site.node.do(PutJob(definition(name, notify=Notify(to=("oops",)))))
    findings = (await site.get("/v1/doctor")).json["findings"]
    (missing,) = [finding for finding in findings if finding["check"] == "channel_missing"]
    assert missing["where"] == "channel oops"
    assert "alerts about a and 1 more" in missing["what"]


async def test_a_job_that_failed_days_ago_is_in_every_list_of_problems(site: Site) -> None:
    await fail(site, "a")
    site.clock.advance(3 * 24 * 3_600)
    run_id = (await site.run_job("a"))["id"]
    await site.node.start_attempt(run_id)
    await site.ask("POST", f"/v1/runs/{quote(run_id, safe='')}:cancel")
    await site.node.finish_attempt(run_id, exit_code=143)
    alerts = (await site.get("/v1/alerts")).json["alerts"]
    findings = (await site.get("/v1/doctor")).json["findings"]
    report = (await site.get("/v1/report")).json
    assert [(row["problem"], row["subject"]) for row in alerts] == [("failed", "default/a")]
    assert [row["where"] for row in findings if row["check"] == "job_fails"] == ["job default/a"]
    assert [(row["what"], row["name"]) for row in report["troubles"]] == [("failed", "default/a")]
    assert report["wrong"]
    assert 'peercron_problems{problem="failed"} 1.0' in (await site.get("/metrics")).text


async def test_only_the_leader_sends(site: Site) -> None:
    await set_command(site, "true")
    await fail(site, "a")
    site.clock.advance(GATHER_MS / 1_000)
    site.node.has_leader = False
    assert AlertSender(site.node, site.clock, Outbox(site.session, MailSettings("", ""))).send_due() == []


@pytest.mark.processes
async def test_a_test_message_reports_the_answer_of_the_receiver(site: Site) -> None:
    await set_command(site, "echo 550 no; exit 1")
    answer = (await site.ask("POST", "/v1/channels/ops:test")).json
    assert (answer["sent"], answer["answer"]) == (False, "exit code 1: 550 no")
    assert (await site.ask("POST", "/v1/channels/nobody:test")).status == 404


@pytest.mark.parametrize(
    "body", [{"kind": "slack", "target": "https://hooks.example.org/T0/secret"}, {"kind": "mail"}, {"kind": "pigeon"}]
)
async def test_a_secret_address_is_not_stored_in_the_cluster(site: Site, body: dict[str, str]) -> None:
    answer = await site.ask("PUT", "/v1/channels/ops", body)
    assert answer.status == 422
    assert site.node.state.channels == {}


@pytest.mark.parametrize(
    ("body", "field"),
    [
        ({"kind": "mail", "target": "ops at example.org"}, "target"),
        ({"kind": "mail", "target": ","}, "target"),
        ({"kind": "webhook", "target": "example.org/hook"}, "target"),
        ({"kind": "ntfy", "target": "https://ops:secret@example.org/cron"}, "target"),
        ({"kind": "slack", "file": "slack-url"}, "file"),
        ({"kind": "pagerduty", "target": "https://events.example.org/v2/enqueue"}, "file"),
    ],
)
async def test_a_channel_that_could_never_work_is_refused(site: Site, body: dict[str, str], field: str) -> None:
    answer = await site.ask("PUT", "/v1/channels/ops", body)
    assert (answer.status, [each["path"] for each in answer.json["errors"]]) == (422, [field])
    assert site.node.state.channels == {}


async def test_a_channel_that_a_job_uses_cannot_be_deleted(site: Site) -> None:
    await set_command(site, "true")
    await site.put_job("a", notify={"to": ["ops"], "after": 2, "remind": "1d"})
    assert (await site.ask("DELETE", "/v1/channels/ops")).status == 409
    assert (await site.ask("PUT", "/v1/alerts/cluster", {"channels": ["ops"]})).json == {"channels": ["ops"]}
    assert (await site.ask("PUT", "/v1/alerts/cluster", {"channels": "ops"})).status == 422


@pytest.mark.processes
async def test_a_digest_without_a_report_is_sent_later(
    site: Site, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The node cannot make the report at first, so it sends the waiting notices alone. The report follows later."""
    body = {"kind": "command", "target": f"cat >> {tmp_path}/sent", "digest": "07:00", "timezone": "UTC"}
    assert (await site.ask("PUT", "/v1/channels/ops", body)).status == 200
    sender = AlertSender(site.node, site.clock, Outbox(site.session, MailSettings("", "")))
    await fail(site, "a")
    site.clock.advance(24 * 3_600)

    async def no_report(*_: object) -> None:
        raise Refused("not_ready", "the history file cannot be read")

    with monkeypatch.context() as broken:
        broken.setattr(alert_sender, "report_since", no_report)
        await send_due(sender)
        first = (tmp_path / "sent").read_text()
        assert "job a failed" in first
        await send_due(sender)
        assert (tmp_path / "sent").read_text() == first, "the pause after a failed try is not over"
    site.clock.advance(RETRY_S_MIN)
    await send_due(sender)
    assert "1 finished run of 1 job" in (tmp_path / "sent").read_text().removeprefix(first)
    site.clock.advance(3_600)
    assert sender.send_due() == []


@pytest.mark.parametrize(("kind", "requests"), [("pagerduty", 3), ("ntfy", 1)])
async def test_after_a_429_the_sender_waits_as_asked_and_repeats_nothing(
    site: Site, tmp_path: Path, kind: str, requests: int
) -> None:
    accepted, refused = list[str](), list[str]()

    async def handle(request: web.Request) -> web.Response:
        if len(accepted) == requests - 1 and not refused:
            refused.append(await request.text())
            return web.Response(status=429, headers={"Retry-After": "120"})
        accepted.append(await request.text())
        return web.Response(status=202)

    app = web.Application()
    app.router.add_post("/", handle)
    async with TestServer(app) as server:
        url = str(server.make_url("/"))
        (tmp_path / "secret").write_text(f"{url}topic" if kind == "ntfy" else "R0")
        body = {"kind": kind, "target": url * (kind == "pagerduty"), "file": str(tmp_path / "secret")}
        assert (await site.ask("PUT", "/v1/channels/ops", body)).status == 200
        sender = AlertSender(site.node, site.clock, Outbox(site.session, MailSettings("", "")))
        for name in ("a", "b", "c"):
            await fail(site, name)
        for seconds, expected in ((GATHER_MS / 1_000, requests - 1), (119, requests - 1), (1, requests)):
            site.clock.advance(seconds)
            await send_due(sender)
            assert len(accepted) == expected
    assert [sum(f"job {name} failed" in each for each in accepted) for name in "abc"] == [1, 1, 1]
    assert site.node.state.notices == {}


@pytest.mark.processes
async def test_the_error_of_a_run_that_the_state_has_dropped_comes_from_the_history(site: Site, tmp_path: Path) -> None:
    await set_command(site, f"cat > {tmp_path}/sent")
    await fail(site, "a")
    await site.get("/v1/history")
    site.node.state.ended_runs.clear()
    site.clock.advance(GATHER_MS / 1_000)
    await send_due(AlertSender(site.node, site.clock, Outbox(site.session, MailSettings("", ""))))
    assert "exit code 1\n  disk full\nrepair: peercron run retry " in (tmp_path / "sent").read_text()


@pytest.mark.parametrize("target", ["htps://ann:hunter2@hooks.example/a", "ann:hunter2@hooks.example/a"])
async def test_the_error_about_a_wrong_url_hides_its_password(site, target):
    answer = await site.ask("PUT", "/v1/channels/ops", {"kind": "webhook", "target": target})
    assert (answer.status, "hunter2" in answer.text, "ann:***@hooks.example" in answer.text) == (422, False, True)
