"""The end of a host's node: when its processes leave, after SIGTERM, and when a newer process replaces it."""

from __future__ import annotations

import asyncio
import json
import os
from pathlib import Path
from unittest.mock import Mock

import pytest

from peercron.client.launcher import node_socket
from peercron.daemon.signals import Signals
from peercron.embedded.host_node import connections as module
from peercron.embedded.host_node.connections import LINGER_S, TERMINATE_S, Connections
from peercron.execution.attached.messages import Forget, LogLine, Renew
from tests.polling import until

IDENTITY = {"version": "0.4.0", "digest": "a", "began_s": 1.0}


class Host:
    def __init__(self, folder, leaves=False):
        self.folder, self.signals, self.writers = folder, Signals.unset(), []
        self.connections = Connections({"identity": IDENTITY, "leaves": leaves}, self.signals, Mock())

    async def attach(self, *, is_server_worker=True, more=None, **identity):
        reader, writer = await asyncio.open_unix_connection(sock=node_socket.connect(self.folder))
        hello = {"is": "hello", "is_server_worker": is_server_worker, "may_replace": True} | (more or {})
        writer.write(json.dumps(hello | {"identity": IDENTITY | identity}).encode() + b"\n")
        self.writers.append(writer)
        return reader, writer, json.loads(await reader.readline() or "null")

    async def kill(self, writer):
        count = len(self.connections._processes)
        writer.close()
        await until(lambda: len(self.connections._processes) < count)

    @property
    def ends_in_s(self):
        if self.signals.stopping.is_set():
            return 0
        timer = self.connections._timer
        return timer and pytest.approx(timer.when() - asyncio.get_running_loop().time(), abs=4)


@pytest.fixture
async def host(tmp_path, monkeypatch, request):
    monkeypatch.setattr(module, "os", Mock(geteuid=os.geteuid))  # the copy of a socket would stay open
    host = Host(tmp_path, leaves=getattr(request, "param", False))
    await host.connections.start(node_socket.listen(tmp_path))
    host.connections.announce("127.0.0.1:1", [], serves=True)
    yield host
    host.connections.stop_listening()
    for writer in host.writers:
        writer.close()
    await until(lambda: not host.connections._processes)


@pytest.mark.parametrize("reused_for", [os.devnull, "."])
async def test_the_descriptor_in_the_name_of_the_socket_may_mean_another_file(tmp_path, reused_for) -> None:
    listener = node_socket.listen(tmp_path)
    name = Path(listener.getsockname())
    descriptor = os.open(tmp_path / reused_for, os.O_RDONLY)
    try:
        assert name.parent == Path(f"/proc/self/fd/{descriptor}")
        connections = Host(tmp_path).connections
        await connections.start(listener)
        connections.stop_listening()
    finally:
        os.close(descriptor)
        listener.close()
    assert (tmp_path / name.name).is_socket(), "only the holder of the start lock may delete it"


async def test_the_node_waits_for_the_successor_of_a_servers_worker(host) -> None:
    assert host.ends_in_s == LINGER_S, "its starter may have died"
    (_, first, _), (_, second, _) = await host.attach(), await host.attach()
    await host.kill(first)
    assert host.ends_in_s is None
    await host.kill(second)
    assert host.ends_in_s == LINGER_S
    await host.attach()
    assert host.ends_in_s is None


async def test_the_node_ends_at_once_with_a_program_that_is_no_server(host) -> None:
    await host.kill((await host.attach(is_server_worker=False))[1])
    assert host.ends_in_s == 0
    assert node_socket.connect(host.folder) is None


@pytest.mark.parametrize("host", [True], indirect=True)
async def test_a_node_that_leaves_its_cluster_ends_with_the_last_worker(host) -> None:
    await host.kill((await host.attach())[1])
    assert host.ends_in_s == 0


@pytest.mark.parametrize(("hello", "shutdown_s"), [({}, 5), ({"shutdown_s": 120}, 120)])
async def test_after_sigterm_the_node_serves_until_its_processes_have_left(host, hello, shutdown_s) -> None:
    _, first, _ = await host.attach(more=hello)
    host.connections.terminate()
    _, second, _ = await host.attach()
    await host.kill(first)
    assert host.ends_in_s == TERMINATE_S + shutdown_s
    await host.kill(second)
    assert host.ends_in_s == 0


async def test_the_process_with_new_settings_starts_the_next_node(host) -> None:
    old, _, _ = await host.attach(began_s=5.0)
    assert (await host.attach(digest="b", began_s=3.0))[2]["is"] == "node", "it is older than the first process"
    assert (await host.attach(digest="b", began_s=7.0))[2] == {"is": "replace", "by_you": True}
    assert json.loads(await old.readline()) == {"is": "replace", "by_you": False}
    assert host.signals.restarting.is_set()


async def test_one_process_logs_each_line_also_one_from_before_it_came(host) -> None:
    host.connections.log(LogLine(20, "", "early", is_json=False))
    (first, writer, _), (second, _, _) = await host.attach(), await host.attach()
    assert json.loads(await first.readline())["text"] == "early"
    await host.kill(writer)
    host.connections.log(LogLine(20, "", "late", is_json=False))
    assert json.loads(await second.readline())["text"] == "late"


@pytest.mark.parametrize("before", [b"", b'{"is":"bye"}\n'])
async def test_a_process_that_has_paused_the_log_gets_no_line_until_it_resumes(host, before) -> None:
    reader, writer, _ = await host.attach(is_server_worker=False)
    (process,) = host.connections._processes
    writer.write(before + b'{"is":"pause_log","is_paused":true}\n')
    await until(lambda: process.is_log_paused)
    host.connections.log(LogLine(20, "", "kept", is_json=False))
    assert not host.connections.is_log_sent()
    writer.write(b'{"is":"pause_log","is_paused":false}\n')
    assert json.loads(await reader.readline())["text"] == "kept"


async def test_forget_leaves_with_the_next_message_or_else_by_itself(host) -> None:
    reader, _, _ = await host.attach()
    (process,) = host.connections._processes
    process.writer.write = write = Mock(wraps=process.writer.write)
    for message in (Forget("a"), Renew("b"), Forget("c")):
        process.send(message)
    assert write.call_count == 1
    assert [json.loads(await reader.readline())["key"] for _ in range(3)] == ["a", "b", "c"]


async def test_another_user_is_not_served(host, monkeypatch) -> None:
    monkeypatch.setattr(module.node_socket, "peer_of", lambda _: (1, os.geteuid() + 1))
    reader, writer = await asyncio.open_unix_connection(sock=node_socket.connect(host.folder))
    host.writers.append(writer)
    assert await reader.read() == b""
