"""A real node waits as long as the server of an HTTP job asks."""

from __future__ import annotations

import asyncio
import time
from pathlib import Path

from aiohttp import web

from tests.e2e.processes import START_S, cluster_in
from tests.execution.http_calls import test_http_and_tcp_attempts as attempts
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
