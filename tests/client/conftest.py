"""Tests of the client use the same fake nodes as the tests of HTTP. For blocking clients, one runs in a thread."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from peercron.background.tasks import BackgroundTasks
from peercron.client.loop_thread import LoopThread
from peercron.clock import ManualClock
from peercron.core.cluster_state import ClusterState
from peercron.core.commands.members import OpenSession
from peercron.core.feature_level import LEVEL
from peercron.core.model.members import MemberInfo
from peercron.http_api.app import serve
from peercron.system.config.settings import load
from tests.http_api.conftest import NOW_MS, FakeNode, site, start_site
from tests.reserved_ports import free_port

__all__ = ["site", "start_site"]


@pytest.fixture
def loop_thread() -> Iterator[LoopThread]:
    loop_thread = LoopThread()
    yield loop_thread
    loop_thread.close()


@pytest.fixture
def url(loop_thread: LoopThread, tmp_path: Path) -> Iterator[str]:
    peer, http = f"127.0.0.1:{free_port()}", f"127.0.0.1:{free_port()}"
    settings = load({"peers": peer, "self": peer, "name": "n1", "http": http}, {})

    async def begin() -> Any:
        node = FakeNode(settings, ClusterState(), tmp_path)
        info = MemberInfo("id-n1", "n1", peer, settings.http_advertised, level=LEVEL)
        await node.do(OpenSession(info, 1))
        clock = ManualClock(wall_ms=NOW_MS)
        background = BackgroundTasks(node, clock)
        return await serve(node, background, clock), background

    server, background = loop_thread.call(begin())
    yield server.url
    loop_thread.call(server.close())
    loop_thread.call(background.close())
