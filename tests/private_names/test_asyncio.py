"""The private names of asyncio that peercron uses, and the undocumented behaviour that it relies on."""

from __future__ import annotations

import asyncio
import selectors
import socket
import ssl

import pytest
import trustme

from peercron.daemon import long_turns
from peercron.http_api.routes.cluster.worker_connections import READ_BYTES, _shrink_read_buffer
from tests.private_names.uses import guards

WORKER_CONNECTIONS = "http_api/routes/cluster/worker_connections.py"
#: More than two small reads take, and less than a pair of sockets holds.
CONTENT = bytes(range(256)) * 256


class Receiver(asyncio.Protocol):
    def __init__(self) -> None:
        self.pieces: list[bytes] = []
        self.has_all = asyncio.Event()

    def data_received(self, data: bytes) -> None:
        self.pieces.append(bytes(data))
        if sum(map(len, self.pieces)) == len(CONTENT):
            self.has_all.set()


@guards(WORKER_CONNECTIONS, "max_size")
async def test_a_socket_transport_reads_at_most_its_max_size() -> None:
    ours, theirs = socket.socketpair()
    with theirs:
        transport, receiver = await asyncio.get_running_loop().connect_accepted_socket(Receiver, ours)
        assert transport.max_size > READ_BYTES
        assert not hasattr(transport, "_ssl_protocol")
        _shrink_read_buffer(transport)
        theirs.sendall(CONTENT)
        await receiver.has_all.wait()
        transport.close()
    assert b"".join(receiver.pieces) == CONTENT
    assert max(map(len, receiver.pieces)) == READ_BYTES


@guards(WORKER_CONNECTIONS, "_ssl_protocol", "_ssl_buffer", "_ssl_buffer_view", "max_size")
async def test_a_tls_transport_reads_into_the_buffer_that_replaces_its_own() -> None:
    authority, loop = trustme.CA(), asyncio.get_running_loop()
    serving, trusting = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER), ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    authority.issue_cert("node").configure_cert(serving)
    authority.configure_trust(trusting)
    ours, theirs = socket.socketpair()
    (transport, receiver), (sender, _) = await asyncio.gather(
        loop.connect_accepted_socket(Receiver, ours, ssl=serving),
        loop.create_connection(asyncio.Protocol, sock=theirs, ssl=trusting, server_hostname="node"),
    )
    try:
        protocol = transport._ssl_protocol
        assert len(protocol._ssl_buffer) == protocol.max_size > READ_BYTES
        assert protocol._ssl_buffer_view.obj is protocol._ssl_buffer
        _shrink_read_buffer(transport)
        small = protocol._ssl_buffer
        sender.write(CONTENT)
        await receiver.has_all.wait()
        assert b"".join(receiver.pieces) == CONTENT
        assert protocol.get_buffer(-1).obj is small
        assert any(small), "the data went through this buffer"
        buffers = [each for each in vars(protocol).values() if isinstance(each, bytearray | memoryview)]
        assert {len(each) for each in buffers} == {READ_BYTES}
    finally:
        transport.abort()
        sender.abort()
        await asyncio.sleep(0)


@guards("testing/virtual_time_loop.py", "asyncio.SelectorEventLoop")
def test_a_selector_loop_takes_its_time_from_time_and_waits_only_in_its_selector() -> None:
    waits: list[float] = []

    class Selector(selectors.DefaultSelector):
        def select(self, timeout=None):
            assert len(self.get_map()) == 1, "the loop registers one descriptor of its own"
            waits.append(timeout)
            return []

    class Loop(asyncio.SelectorEventLoop):
        def time(self) -> float:
            return sum(waits)

    loop = Loop(Selector())
    try:
        loop.run_until_complete(asyncio.sleep(3_600))
    finally:
        loop.close()
    assert [each for each in waits if each] == [3_600]


@guards("testing/virtual_time_loop.py", "run_in_executor", "subprocess_exec", "subprocess_shell")
@pytest.mark.parametrize(
    ("method", "begin"),
    [
        ("run_in_executor", lambda: asyncio.to_thread(int)),
        ("run_in_executor", lambda: asyncio.get_running_loop().getaddrinfo("127.0.0.1", 1)),
        ("subprocess_exec", lambda: asyncio.create_subprocess_exec("true")),
        ("subprocess_shell", lambda: asyncio.create_subprocess_shell("true")),
    ],
)
async def test_threads_and_programs_start_through_a_method_of_the_loop(method: str, begin, monkeypatch) -> None:
    def refuse(*_: object, **__: object) -> None:
        raise NotImplementedError(method)

    with monkeypatch.context() as patch:
        patch.setattr(asyncio.get_running_loop(), method, refuse)
        with pytest.raises(NotImplementedError, match=method):
            await begin()


@guards("execution/job_classes/thread_locals.py", "_set_running_loop", "asyncio._set_running_loop")
def test_a_thread_can_forget_a_loop_that_was_left_running() -> None:
    with asyncio.Runner() as runner:
        loop = runner.get_loop()
        asyncio._set_running_loop(loop)
        try:
            assert asyncio.get_running_loop() is loop
        finally:
            asyncio._set_running_loop(None)
        assert runner.run(asyncio.sleep(0, "ran")) == "ran"


@guards("daemon/long_turns.py", "asyncio.SelectorEventLoop")
def test_a_selector_loop_waits_in_the_selector_that_it_is_given(monkeypatch: pytest.MonkeyPatch) -> None:
    timeouts: list[float | None] = []
    monkeypatch.setattr(long_turns._Selector, "select", lambda _, timeout=None: timeouts.append(timeout) or [])
    assert long_turns.run_watched(asyncio.sleep(0.001, 7)) == 7
    assert timeouts


@guards("execution/job_classes/left_tasks.py", "_log_traceback")
async def test_a_task_knows_whether_its_exception_was_retrieved() -> None:
    async def fail() -> None:
        raise ValueError

    task = asyncio.create_task(fail())
    await asyncio.wait([task])
    assert task._log_traceback
    task.exception()
    assert not task._log_traceback
