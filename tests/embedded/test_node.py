"""The class `peercron.Node`: its arguments, the addresses of its clients, and how its node starts and ends."""

from __future__ import annotations

import subprocess
import sys
from datetime import timedelta
from pathlib import Path
from typing import Any
from unittest.mock import AsyncMock, Mock

import pytest

import peercron
from peercron.embedded.in_process_jobs import ApplicationJobs
from peercron.embedded.peers import DEFAULT, HTTP_OFFSET, Peers, read_peers
from peercron.errors import ConfigError
from peercron.system.net.address import beside
from tests.client.refused_addresses import REFUSING


@peercron.job
def report() -> None: ...


@pytest.mark.parametrize(
    ("peers", "expect", "environ", "found"),
    [
        (None, None, {}, Peers(DEFAULT, is_one_host=True, is_given=False)),
        (None, None, {"PEERCRON_PEERS": "a:7400, b:7400,"}, Peers(("a:7400", "b:7400"))),
        (None, None, {"PEERCRON_PEERS": "app:7400", "PEERCRON_EXPECT": "3"}, Peers(("app:7400",), 3)),
        (["C:7400"], 5, {"PEERCRON_PEERS": "a:7400", "PEERCRON_EXPECT": "3"}, Peers(("c:7400",), 5)),
    ],
)
def test_arguments_replace_the_environment(
    peers: list[str] | None, expect: int | None, environ: dict[str, str], found: Peers
) -> None:
    assert read_peers(peers, expect, environ) == found


@pytest.mark.parametrize(
    ("peers", "expect", "environ", "problem"),
    [
        ("7400", None, {}, "peers: '7400' is not HOST:PORT"),
        (None, None, {"PEERCRON_PEERS": "a:x"}, "PEERCRON_PEERS: 'a:x'"),
        ("", None, {}, "peers: at least one address"),
        (7400, None, {}, "peers: must be addresses like 127.0.0.1:7400; got 7400"),
        ([7400], None, {}, r"peers: must be addresses like 127.0.0.1:7400; got \[7400\]"),
        (None, 33, {}, "expect: must be a number from 1 to 32, not 33"),
        (None, None, {"PEERCRON_EXPECT": "many"}, "PEERCRON_EXPECT: must be a number from 1 to 32, not many"),
    ],
)
def test_a_wrong_value_is_named(peers: Any, expect: int | None, environ: dict[str, str], problem: str) -> None:
    with pytest.raises(ConfigError, match=problem):
        read_peers(peers, expect, environ)


@pytest.mark.parametrize(
    ("arguments", "problem"),
    [
        ({"jobs": "shop.jobs"}, "jobs: must be a list of jobs or names of modules; got 'shop.jobs'"),
        ({"jobs": report}, "jobs: must be a list"),
        ({"jobs": [print]}, "jobs: <built-in function print> is not a job: decorate a function"),
        ({"options": "--log-level info"}, "options: must be a list of words"),
    ],
)
def test_a_wrong_argument_is_named(arguments: dict[str, Any], problem: str) -> None:
    with pytest.raises(ConfigError, match=problem):
        peercron.Node(**arguments)


@pytest.mark.parametrize(
    ("options", "environ", "url"),
    [
        (["--tls-cert", "a.pem"], "", "https://a:8400"),
        (["--tls-cert=a.pem"], "", "https://a:8400"),
        ([], "a.pem", "https://a:8400"),
        ([], "", "http://a:8400"),
    ],
)
def test_clients_use_tls_if_the_nodes_do(
    options: list[str], environ: str, url: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("PEERCRON_TLS_CERT", environ)
    assert peercron.Node("a:7400", options=options, enabled=False).urls == [url]


@pytest.mark.parametrize(
    ("platform", "advice"),
    [("darwin", "this is macOS: run it in a container"), ("win32", "in WSL 2 or a container")],
)
async def test_other_systems_refuse_peers_with_advice(
    platform: str, advice: str, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    monkeypatch.setattr("sys.platform", platform)
    with pytest.raises(ConfigError, match=advice) as caught:
        async with peercron.Node(beside(REFUSING, -HTTP_OFFSET), data_dir=tmp_path, enabled=True):
            pass
    assert "PEERCRON_EMBEDDED=0" in str(caught.value)
    async with peercron.Node(data_dir=tmp_path, enabled=False) as node:
        assert node.address is None


async def test_a_node_can_be_used_again_but_not_twice_at_the_same_time() -> None:
    """An application may keep its Node in a variable, while its tests start and end the application several times."""
    node = peercron.Node(beside(REFUSING, -HTTP_OFFSET), enabled=False)
    for _ in range(2):
        async with node:
            assert not node.client._connection._closed
            with pytest.raises(RuntimeError, match="this Node runs already: create another one"):
                await node.__aenter__()


async def test_waiting_for_a_leader_ends_with_the_reason() -> None:
    node = peercron.Node(beside(REFUSING, -HTTP_OFFSET), enabled=False)
    with pytest.raises(TimeoutError, match=r"no leader after 0\.01 s: "):
        await node.ready(0.01)
    await node.client.close()


async def test_waiting_for_an_application_that_is_down_ends_with_the_reason(tmp_path: Path) -> None:
    (tmp_path / "node.json").write_text("{}")
    with pytest.raises(TimeoutError, match="does not run: start the application"):
        await peercron.Node(data_dir=tmp_path).ready(0.01)


async def test_an_unusable_folder_is_an_error_at_the_start(tmp_path: Path) -> None:
    (tmp_path / "file").touch()
    with pytest.raises(OSError, match=r"the node in .*/file/data: Not a directory; .* as data_dir"):
        async with peercron.Node(data_dir=tmp_path / "file" / "data", enabled=True):
            pass


@pytest.mark.processes
def test_an_attached_process_imports_neither_aiohttp_nor_the_node() -> None:
    program = """
import sys, peercron, peercron.embedded.attachment, peercron.embedded.in_process_jobs
peercron.start_in_thread(enabled=False)
heavy = ("aiohttp", "peercron.core.apply", "peercron.node", "peercron.consensus")
print([name for name in heavy if name in sys.modules])
"""
    done = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=False, timeout=60)
    assert done.stdout == "[]\n", done.stderr


@pytest.mark.parametrize("timeout", [30, "soon", "25h", timedelta(seconds=-1), None])
def test_the_shutdown_timeout_must_be_a_duration(timeout: Any) -> None:
    with pytest.raises(ConfigError, match="shutdown_timeout: must be a duration"):
        peercron.Node(shutdown_timeout=timeout)


@pytest.mark.parametrize(
    ("keys", "wait_s"), [({}, 25), ({"shutdown_timeout": "2m"}, 120), ({"shutdown_timeout": timedelta()}, 0)]
)
async def test_jobs_get_the_shutdown_timeout_to_finish(monkeypatch, tmp_path, keys, wait_s) -> None:
    monkeypatch.setattr(peercron.Node, "_attachment", lambda *_: AsyncMock())
    monkeypatch.setattr(ApplicationJobs, "start", AsyncMock())
    monkeypatch.setattr(ApplicationJobs, "stop", stop := AsyncMock())
    async with peercron.Node(data_dir=tmp_path, enabled=True, **keys):
        pass
    stop.assert_awaited_once_with(wait_s=wait_s)


async def test_waiting_for_jobs_whose_import_does_not_end_is_an_error(monkeypatch) -> None:
    node = peercron.Node(enabled=False)
    monkeypatch.setattr(node, "_why_not_ready", lambda _: "")
    monkeypatch.setattr(node, "_jobs", Mock(awaits_import=lambda **_: True))
    with pytest.raises(TimeoutError, match="the import of the jobs has not ended"):
        await node.ready(0.01)
