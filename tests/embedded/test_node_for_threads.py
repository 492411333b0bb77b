"""`start_in_thread` and processes that fork. The node is a fake that records what the thread does with it."""

from __future__ import annotations

import os
import signal
import subprocess
import sys
from collections.abc import Callable
from types import SimpleNamespace
from typing import Any

import pytest

from peercron.client.launcher import server_processes
from peercron.embedded import node_for_threads
from peercron.embedded.node_for_threads import NodeInThread
from peercron.errors import ConfigError, PeercronError

#: Exit status of a child whose check has failed.
FAILED = 1


class FakeNode:
    """Has the parts of `Node` that the thread uses."""

    enabled, _shutdown_s = True, 5.0
    peers, urls = ("127.0.0.1:7400",), ["http://127.0.0.1:8400"]

    def __init__(self, error: Exception | None = None) -> None:
        self.error, self.events, self.address = error, [], None

    def _start_on_request(self) -> None: ...

    def _expect_attachment(self) -> None: ...

    async def __aenter__(self) -> FakeNode:
        if self.error:
            raise self.error
        self.events.append("started")
        self.address = f"node of {os.getpid()}"
        return self

    async def __aexit__(self, *_: object) -> None:
        self.events.append("stopped")


@pytest.fixture(autouse=True)
def _no_handles_are_left(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(node_for_threads, "_handles", [])


def in_forked_process(check: Callable[[], object]) -> None:
    """Run a function in a forked process, and fail if it raises."""
    pid = os.fork()
    if not pid:
        try:
            check()
        except BaseException:
            os._exit(FAILED)
        os._exit(0)
    assert os.waitpid(pid, 0)[1] == 0


def test_a_node_starts_and_stops_in_its_thread() -> None:
    node = FakeNode()
    handle = NodeInThread(lambda: node)
    handle.start()
    assert node.events == ["started"]
    handle.stop()
    handle.stop()
    assert node.events == ["started", "stopped"]


def test_the_caller_gets_the_error_of_a_node_that_does_not_start() -> None:
    with pytest.raises(PermissionError, match="data"):
        NodeInThread(lambda: FakeNode(PermissionError("data"))).start()


def test_a_node_is_refused_where_gevent_has_replaced_the_threads(monkeypatch: pytest.MonkeyPatch) -> None:
    def start_new_thread() -> None: ...

    start_new_thread.__module__ = "gevent.thread"
    monkeypatch.setattr("_thread.start_new_thread", start_new_thread)
    with pytest.raises(
        ConfigError, match="needs threads, which gevent replaces: run Gunicorn with --worker-class gthread"
    ):
        NodeInThread(FakeNode).start()


@pytest.mark.processes
def test_a_forked_process_has_a_client_of_its_own_and_leaves_the_node_alone() -> None:
    handle = NodeInThread(FakeNode)
    handle.start()
    before = handle.client

    def check() -> None:
        assert handle.address is None
        assert handle.client is not before
        with pytest.raises(PeercronError, match="after a fork"):
            before.status()
        handle.stop()

    in_forked_process(check)
    assert handle.address == f"node of {os.getpid()}"
    assert handle.client is before
    handle.stop()
    before.close()


@pytest.mark.processes
def test_the_workers_of_a_preloading_master_have_nodes_and_the_master_has_none(monkeypatch: pytest.MonkeyPatch) -> None:
    master = os.getpid()
    monkeypatch.setattr(server_processes, "is_master", lambda: os.getpid() == master)
    handle = NodeInThread(FakeNode)
    handle.start()
    assert handle.address is None

    def check() -> None:
        assert handle._thread is not None
        handle._thread.started.result()
        assert handle.address == f"node of {os.getpid()}"
        in_forked_process(lambda: _assert_equal(handle.address, None))
        handle.stop()

    in_forked_process(check)


def _assert_equal(left: object, right: object) -> None:
    assert left == right


def test_gunicorn_workers_are_told_from_the_master_by_their_signal_handlers(monkeypatch: pytest.MonkeyPatch) -> None:
    class Arbiter:
        def signal(self, *_: Any) -> None: ...

    class Worker:
        def handle_usr1(self, *_: Any) -> None: ...

    before = signal.getsignal(signal.SIGUSR1)
    try:
        for handler, is_master in ((signal.SIG_DFL, True), (Arbiter().signal, True), (Worker().handle_usr1, False)):
            signal.signal(signal.SIGUSR1, handler)
            assert not server_processes.is_master(), "this is not Gunicorn"
            with monkeypatch.context() as patch:
                patch.setitem(server_processes.sys.modules, "gunicorn.arbiter", object())  # type: ignore[attr-defined]
                patch.setitem(globals(), "__name__", "gunicorn.app.base")  # the caller is Gunicorn
                assert server_processes.is_master() is is_master
    finally:
        signal.signal(signal.SIGUSR1, before)


def test_the_workers_of_uwsgi_attach_and_keep_the_hook_of_the_application(monkeypatch: pytest.MonkeyPatch) -> None:
    """The master must start no thread: uWSGI forks without telling Python, and a worker would wait for it at exit."""
    worker, called = [0], []
    uwsgi = SimpleNamespace(worker_id=lambda: worker[0], post_fork_hook=lambda: called.append("own hook"))
    monkeypatch.setitem(sys.modules, "uwsgi", uwsgi)
    monkeypatch.setitem(sys.modules, "uwsgidecorators", None)
    handle = NodeInThread(FakeNode)
    handle.start()
    uwsgi.post_fork_hook()  # in a mule
    assert handle._thread is None
    worker[0] = 1
    uwsgi.post_fork_hook()
    handle._thread.started.result()
    handle.stop()
    assert called == ["own hook", "own hook"]


@pytest.mark.processes
def test_the_node_can_use_threads_while_the_program_ends() -> None:
    """A node needs threads to stop. So it must stop before Python forbids new threads."""
    program = """
import asyncio
from peercron.embedded.node_for_threads import call_at_exit
call_at_exit(lambda: print(asyncio.run(asyncio.to_thread(str, "stopped"))))
asyncio.run(asyncio.to_thread(str))
"""
    done = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=False, timeout=60)
    assert done.stdout == "stopped\n", done.stderr


def test_a_uwsgi_without_threads_is_refused(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(node_for_threads, "_handles", [])
    monkeypatch.setattr(server_processes, "lacks_threads", lambda: True)
    with pytest.raises(ConfigError, match="--enable-threads"):
        NodeInThread(lambda: SimpleNamespace(enabled=True)).start()
