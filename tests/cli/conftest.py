"""Runs the command line against a fake node, whose real HTTP server runs in a separate thread."""

from __future__ import annotations

import asyncio
import json
import signal
import threading
from collections.abc import Coroutine, Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any, TypeVar

import pytest
from click.testing import CliRunner, Result

from peercron.background.tasks import BackgroundTasks
from peercron.cli.root import cli
from peercron.clock import ManualClock
from peercron.core.cluster_state import ClusterState
from peercron.core.commands.members import OpenSession
from peercron.core.feature_level import LEVEL
from peercron.core.model.members import MemberInfo
from peercron.http_api.app import serve
from peercron.system.config.settings import load
from tests.http_api.conftest import NOW_MS, FakeNode
from tests.reserved_ports import free_port

T = TypeVar("T")


@pytest.fixture(autouse=True)
def signal_handlers() -> Iterator[None]:
    """Restore the signal handlers after each test. A node in this process leaves handlers that ignore signals."""
    numbers = (signal.SIGTERM, signal.SIGINT, signal.SIGHUP)
    before = [signal.getsignal(number) for number in numbers]
    yield
    for number, handler in zip(numbers, before, strict=True):
        signal.signal(number, handler)


@pytest.fixture(autouse=True)
def host_in_utc(monkeypatch: pytest.MonkeyPatch) -> None:
    """Commands print the local time of their host, which must not decide what a test sees."""
    monkeypatch.setenv("TZ", "UTC")


@pytest.fixture(autouse=True)
def without_sudo(monkeypatch: pytest.MonkeyPatch) -> None:
    """Under sudo, the commands that peercron prints begin with it. `sudo pytest` must see the same as `pytest`."""
    monkeypatch.delenv("SUDO_USER", raising=False)


@dataclass
class Shell:
    """Runs peercron commands. PEERCRON_ADDR has the address of the node."""

    node: FakeNode
    url: str
    loop: asyncio.AbstractEventLoop
    clock: ManualClock

    def __call__(self, *args: str, stdin: str | bytes | None = None, **environ: str) -> Result:
        environ = {"PEERCRON_ADDR": self.url, "COLUMNS": "200"} | environ
        result = CliRunner().invoke(cli, args, input=stdin, env=environ)
        if result.exception is not None and not isinstance(result.exception, SystemExit):
            raise result.exception
        return result

    def ok(self, *args: str, **more: Any) -> str:
        """Run a command that must succeed, and return its stdout."""
        result = self(*args, **more)
        assert result.exit_code == 0, result.output
        return result.stdout

    def json(self, *args: str) -> Any:
        return json.loads(self.ok(*args, "-o", "json"))

    def node_does(self, coroutine: Coroutine[Any, Any, T]) -> T:
        """Run a coroutine in the event loop of the node."""
        return asyncio.run_coroutine_threadsafe(coroutine, self.loop).result()


@pytest.fixture
def shell(tmp_path: Path) -> Iterator[Shell]:
    loop = asyncio.new_event_loop()
    thread = threading.Thread(target=loop.run_forever)
    thread.start()
    clock = ManualClock(wall_ms=NOW_MS)

    async def start() -> tuple[FakeNode, Any, BackgroundTasks]:
        peer = f"127.0.0.1:{free_port()}"
        settings = load({"peers": peer, "self": peer, "name": "n1", "http": f"127.0.0.1:{free_port()}"}, {})
        node = FakeNode(settings, ClusterState(), tmp_path)
        await node.do(OpenSession(MemberInfo("id-n1", "n1", peer, settings.http, "east", level=LEVEL), 1))
        background = BackgroundTasks(node, clock)
        await background.start()
        return node, await serve(node, background, clock), background

    node, server, background = asyncio.run_coroutine_threadsafe(start(), loop).result()
    yield Shell(node, server.url, loop, clock)
    asyncio.run_coroutine_threadsafe(server.close(), loop).result()
    asyncio.run_coroutine_threadsafe(background.close(), loop).result()
    node.history.file.close()
    loop.call_soon_threadsafe(loop.stop)
    thread.join()
    loop.close()
