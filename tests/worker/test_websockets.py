"""A worker says why it cannot connect, and sends its token and key only where it should."""

import ssl
from contextlib import asynccontextmanager

import pytest
from aiohttp import ClientOSError, web

from peercron.client.errors import NODE_HEADER
from peercron.formats.wire.worker_messages import CONNECT_PATH
from peercron.system.config.worker_settings import WorkerSettings
from peercron.worker.connections import ConnectFailed
from peercron.worker.websockets import WebSocketConnector, _failure
from tests.system.net.tls.certificate_authority import Authority

pytestmark = pytest.mark.usefixtures("idle_time")


@asynccontextmanager
async def serving(folder, handler, tls=None, **settings):
    app = web.Application()
    app.router.add_get(CONNECT_PATH, handler)
    runner = web.AppRunner(app, access_log=None)
    await runner.setup()
    await web.TCPSite(runner, "127.0.0.1", 0, ssl_context=tls).start()
    connector = WebSocketConnector(WorkerSettings(addresses=(), name="web", data_dir=folder, **settings))
    try:
        yield connector, f"127.0.0.1:{runner.addresses[0][1]}"
    finally:
        await connector.close()
        await runner.cleanup()


async def echo(request):
    socket = web.WebSocketResponse()
    await socket.prepare(request)
    async for message in socket:
        await socket.send_bytes(message.data + request.headers.get("Authorization", "").encode())
    return socket


@pytest.mark.parametrize(
    ("status", "headers", "words", "needs_operator"),
    [
        (404, {NODE_HEADER: "1"}, "upgrade all members", False),
        (401, {NODE_HEADER: "1"}, "--scope worker", True),
        (429, {NODE_HEADER: "1"}, "cannot serve a worker now", False),
        (502, {}, "no node", False),
        (307, {"Location": "/elsewhere"}, "redirects", True),
    ],
)
async def test_a_refusal_says_what_to_do(tmp_path, status, headers, words, needs_operator):
    async def refuse(_):
        return web.Response(status=status, headers=headers)

    async with serving(tmp_path, refuse) as (connector, address):
        with pytest.raises(ConnectFailed, match=words) as caught:
            await connector.connect(f"http://{address}")
    assert caught.value.needs_operator == needs_operator


async def test_each_connection_has_the_token_that_the_file_has_now(tmp_path):
    async with serving(tmp_path, echo, token_file=tmp_path / "token") as (connector, address):
        for token, expected in (("", b"x"), ("\ufeffpcr_2\r\n", b"xBearer pcr_2")):
            (tmp_path / "token").write_text(token, encoding="utf-8")
            connection = await connector.connect(f"http://{address}")
            connection.send(b"x")
            assert await connection.receive() == expected
            connection.close()
            assert await connection.receive() is None


async def test_errors_of_tls_name_their_cure(tmp_path):
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(*Authority(tmp_path).issue("a", "127.0.0.1"))
    cases = (context, "https", "--cacert"), (None, "https", "not use TLS"), (context, "http", "https")
    for tls, scheme, words in cases:
        async with serving(tmp_path, echo, tls) as (connector, address):
            with pytest.raises(ConnectFailed, match=words):
                await connector.connect(f"{scheme}://{address}")


def test_the_port_of_the_peers_is_told_from_the_http_port():
    failure = _failure(ClientOSError(1, "[SSL: TLSV13_ALERT_CERTIFICATE_REQUIRED] tlsv13 alert certificate required"))
    assert "give the HTTP port" in str(failure)
    assert failure.needs_operator
