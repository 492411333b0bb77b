"""A message counts as sent only if Discord has saved it. The server follows the documentation of "Execute Webhook"."""

from __future__ import annotations

from types import SimpleNamespace

import pytest
from aiohttp import test_utils, web

from peercron.alerts.senders import NotSent, send
from peercron.core.model.alerts import Channel, ChannelKind
from tests.alerts.test_senders import message


@pytest.fixture
async def discord(outbox, tmp_path):
    async def execute(request):
        service.query, service.content = sorted(request.query.items()), (await request.json())["content"]
        if request.query.get("wait") != "true":  # "a message that is not saved does not return an error"
            return web.Response(status=204)
        if not service.saves:
            return web.json_response({"message": "500: Internal Server Error", "code": 0}, status=500)
        return web.json_response({"type": 0, "content": service.content, "id": "7"})

    async def send_with(query):
        (tmp_path / "url").write_text(f"{server.make_url('/api/webhooks/1/token')}{query}")
        return await send(outbox, Channel(ChannelKind.DISCORD, file=str(tmp_path / "url")), message())

    service, app = SimpleNamespace(saves=True, send=send_with), web.Application()
    app.router.add_post("/api/webhooks/1/token", execute)
    async with test_utils.TestServer(app) as server:
        yield service


@pytest.mark.parametrize("query", ["", "?", "?wait=false", "?thread_id=5", "#ops"])
async def test_a_lost_message_is_not_sent(discord, query):
    discord.saves = False
    with pytest.raises(NotSent, match="HTTP 500"):
        await discord.send(query)


@pytest.mark.parametrize("query", ["?thread_id=5", "?wait=true&thread_id=5"])
async def test_a_message_reaches_its_thread_and_the_answer_does_not_repeat_it(discord, query):
    assert await discord.send(query) == "HTTP 200"
    assert discord.query == [("thread_id", "5"), ("wait", "true")]
    assert "job backup failed" in discord.content
