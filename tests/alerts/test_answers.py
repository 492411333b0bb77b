"""An answer that refuses a message is a failure, whatever its status. Every other success stays one."""

from __future__ import annotations

import asyncio
import json

import pytest
from aiohttp import test_utils, web

from peercron.alerts import senders
from peercron.alerts.message import Message
from peercron.alerts.senders import NotSent, send
from peercron.alerts.services.answers import verdict_of
from peercron.core.model.alerts import Channel, ChannelKind

MESSAGE = Message("id", "title", "text")
SERVICES = ["slack", "teams", "discord", "ntfy", "pagerduty"]
PAGE = "\n<!DOCTYPE html>\n<html><title>Sign in</title></html>"


@pytest.fixture
def tell(receiver, outbox, tmp_path):
    async def tell(kind, answer, status=200, path="/hook"):
        (tmp_path / "key").write_text("key")
        receiver.answers = [(status, answer)] * 2
        file = str(tmp_path / "key") * (kind == "pagerduty")
        return await send(outbox, Channel(ChannelKind(kind), receiver.url + path, file), MESSAGE)

    return tell


@pytest.mark.parametrize("kind", ["webhook", *SERVICES])
@pytest.mark.parametrize(
    ("answer", "advice"),
    [
        ('{"errcode":300001,"errmsg":"param error"}', "dingtalk or wecom"),
        ('{"errcode":40008,"errmsg":"invalid message type"}', "dingtalk or wecom"),
        ('{"errcode":-1,"errmsg":"system busy"}', "dingtalk or wecom"),
        pytest.param(json.dumps({"errmsg": "关键词不匹配" * 40, "errcode": 310000}), "dingtalk or wecom", id="long"),
        ('{"code":19002,"data":{},"msg":"params error, msg_type need"}', "feishu"),
        ('{"code":9499,"msg":"Bad Request","data":{}}', "feishu"),
    ],
)
async def test_the_refusal_of_a_robot_is_a_failure_of_any_kind_of_channel(tell, kind, answer, advice):
    with pytest.raises(NotSent, match=f"^HTTP 200: .*kind {advice}$") as failure:
        await tell(kind, answer)
    assert len(str(failure.value)) < 450


@pytest.mark.parametrize(
    ("path", "answer"),
    [
        ("/robot/send?access_token=a", '{"errcode":88,"errmsg":"new"}'),
        ("/cgi-bin/webhook/send?key=a", '{"errcode":6000,"errmsg":"new"}'),
        ("/open-apis/bot/v2/hook/a", '{"code":2200,"msg":"new"}'),
    ],
)
async def test_at_the_path_of_a_robot_every_error_code_is_a_failure(tell, path, answer):
    with pytest.raises(NotSent, match="new"):
        await tell("webhook", answer, path=path)
    await tell("webhook", "ok", path=path)


@pytest.mark.parametrize(
    "answer",
    [
        '{"code": 200}',
        '{"code": 1, "msg": "ok"}',
        '{"code": 1, "msg": "stored"}',
        '{"code": 10000, "msg": "queued"}',
        '{"code": 20000, "msg": "queued"}',
        '{"code": 19002}',
        '{"code": 19002, "msg": "Success"}',
        '{"code": "A-7", "msg": 5}',
        '{"errcode": 0, "errmsg": "ok"}',
        '{"errcode": 200, "errmsg": "queued"}',
        '{"errcode": 100000, "errmsg": "操作成功"}',
        '{"errcode": true}',
        '{"echo": {"errcode": 310000, "errmsg": "x"}}',
        '{"errcode": 310000',
        pytest.param('{"a":' * 3_000, id="deep"),
        pytest.param('{"errcode":' + "9" * 5_000 + "}", id="huge number"),
        pytest.param(json.dumps({"echo": "x" * 100_000}), id="long"),
        PAGE,
    ],
)
async def test_a_webhook_with_any_other_answer_has_told(tell, answer):
    assert await tell("webhook", answer) == f"HTTP 200: {answer[:300].strip()}"


@pytest.mark.parametrize("kind", ["webhook", *SERVICES])
async def test_a_refusal_of_slack_is_a_failure_at_any_host(tell, kind):
    with pytest.raises(NotSent, match=r"^HTTP 200: .*not_authed"):
        await tell(kind, '{"ok":false,"error":"not_authed"}')


@pytest.mark.parametrize("answer", ['{"ok":false,"error":"new"}', '{"success":false}', PAGE])
@pytest.mark.parametrize(
    ("kind", "host", "status"),
    [
        ("slack", "slack.com", 502),
        ("slack", "hooks.slack.com", 502),
        ("webhook", "hooks.slack.com", 502),
        ("discord", "discord.com", 502),
        ("teams", "shop.webhook.office.com", 502),
        ("ntfy", "ntfy.sh", 502),
        ("pagerduty", "shop.pagerduty.com", 502),
        ("slack", "not-slack.com", 200),
        ("slack", "slack.com.example.org", 200),
    ],
)
def test_only_a_known_service_that_denies_success_or_shows_a_web_page_has_not_told(kind, host, status, answer):
    assert verdict_of(ChannelKind(kind), f"https://{host}/a", 200, answer.strip()).status == status


@pytest.mark.parametrize("kind", ["webhook", *SERVICES])
@pytest.mark.parametrize(
    "answer",
    [
        '{"ok": false}',
        '{"ok": false, "error": "disk_full"}',
        '{"success": false}',
        '{"errcode": -1}',
        '{"errcode": 100000, "errmsg": "queued"}',
        '{"code": 11250, "msg": "stored"}',
        PAGE,
    ],
)
async def test_a_doubtful_answer_of_an_unknown_receiver_has_told_with_a_warning(tell, caplog, kind, answer):
    is_doubtful = (kind, answer) != ("webhook", PAGE)
    assert ("counts as sent" in await tell(kind, answer)) == is_doubtful
    logged = {(each.msg, each.host) for each in caplog.records if each.name == senders.__name__}
    assert logged == ({("alert_not_confirmed", "127.0.0.1")} if is_doubtful else set())


@pytest.mark.parametrize("kind", ["webhook", *SERVICES])
@pytest.mark.parametrize("status", [301, 302, 307])
async def test_a_redirect_is_a_failure(tell, kind, status):
    with pytest.raises(NotSent, match=f"^HTTP {status}"):
        await tell(kind, "", status)


async def test_a_long_answer_that_never_ends_has_told(outbox, monkeypatch):
    monkeypatch.setattr(senders, "REST_OF_ANSWER_S", 0.01)

    async def begin(request):
        response = web.StreamResponse()
        await response.prepare(request)
        await response.write(b'{"log": "' + b"x" * 400)
        await asyncio.Event().wait()

    app = web.Application()
    app.router.add_post("/", begin)
    async with test_utils.TestServer(app) as server:
        answer = await send(outbox, Channel(ChannelKind.WEBHOOK, str(server.make_url("/"))), MESSAGE)
    assert answer.startswith('HTTP 200: {"log"')
