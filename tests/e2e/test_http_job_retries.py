"""A real node retries an HTTP job only if that can help, and waits as long as the server asks."""

from __future__ import annotations

import asyncio
import time
from pathlib import Path

from aiohttp import web

from tests.e2e.processes import START_S, cluster_in
from tests.e2e.test_members import cli
from tests.execution.http_calls import test_http_and_tcp_attempts as attempts
from tests.local_server import serving
from tests.polling import until

server = attempts.server  # a fixture


async def test_a_retry_waits_for_the_retry_after_of_the_answer(server: attempts.Server, tmp_path: Path) -> None:
    times = []

    async def busy(_: web.Request) -> web.Response:
        times.append(time.monotonic())
        return web.Response(status=429, headers={"Retry-After": "2"})

    server.answers["/"] = busy
    with cluster_in(tmp_path, size=1) as cluster:
        cluster.add_job({"name": "call", "http": {"url": server.url}, "retry": {"max": 1, "base": "100ms"}})
        await asyncio.to_thread(cluster.request, "POST", "/v1/jobs/call:run", {})
        await until(lambda: len(times) == 2, START_S)
    assert times[1] - times[0] > 1.5


async def test_neither_a_login_page_nor_bytes_after_an_answer_repeat_the_work(tmp_path: Path) -> None:
    answers = {b"/login": b"302 Found\r\nLocation: /form\r\n\r\n", b"/php": b"204 No Content\r\n\r\nbilled"}
    asked = []

    async def talk(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        asked.append((await reader.readuntil(b"\r\n\r\n")).split()[1])
        writer.write(b"HTTP/1.1 " + answers[asked[-1]])

    async with serving(talk) as address:
        with cluster_in(tmp_path, size=1) as cluster:
            for name, status in (("login", 1), ("php", 0)):
                job = {"name": name, "http": {"url": f"http://{address}/{name}"}, "retry": {"max": 2, "base": "1ms"}}
                cluster.add_job(job)
                ran = await asyncio.to_thread(cli, cluster, "job", "run", name, "--follow")
                assert ran.returncode == status, ran.stderr
    assert asked == list(answers)
