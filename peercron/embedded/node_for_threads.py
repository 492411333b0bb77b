"""Runs a `Node` in a thread, for programs without an event loop."""

from __future__ import annotations

import _thread
import asyncio
import atexit
import concurrent.futures.thread  # noqa: F401 - see `call_at_exit`
import logging
import os
import threading
from collections.abc import Callable
from concurrent.futures import Future
from functools import partial
from typing import Final, ParamSpec

from peercron.client import Client, SyncClient
from peercron.embedded import gunicorn_processes
from peercron.embedded.node import STOP_S, Node, wait_for_leader
from peercron.errors import ConfigError, Problem

P = ParamSpec("P")
#: Timeout for a forked worker of Gunicorn to become ready, and the pause between two checks.
WORKER_S, POLL_S = 60.0, 0.05
#: How long the thread may take to end after the node has ended.
END_S: Final = 5.0

log = logging.getLogger(__name__)


class NodeInThread:
    """The handle of this process's node, which `start_in_thread` returns.

    After a fork, the handle also works in the child, with a new client. The parent's node keeps running in the parent.
    """

    def __init__(self, create: Callable[[], Node]) -> None:
        self._create = create
        self._node = create()
        #: False: this process runs no node, for example because it is a test or a management command.
        self.enabled: bool = self._node.enabled
        #: Addresses (`host:port`) at which the nodes of the cluster reach each other.
        self.peers: tuple[str, ...] = self._node.peers
        #: URLs of the HTTP servers of these nodes.
        self.urls: list[str] = self._node.urls
        self._thread: _NodeThread | None = None
        self._client: SyncClient | None = None
        self._lock = threading.Lock()
        #: True: this process is the master of Gunicorn, and its workers start nodes.
        self._is_for_workers = False
        #: In a forked process: the node, thread and client of the parent. They are kept referenced, because finalizing
        #: them in the child would disturb the parent.
        self._inherited: list[object] = []

    @property
    def address(self) -> str | None:
        """The address of this process's node, or None if this process has no node or has not claimed an address yet."""
        return self._thread.node.address if self._thread is not None else None

    @property
    def running_addresses(self) -> list[str]:
        """The addresses of all nodes in this process.

        There can be several: if another process of this host ends or never starts, this process may run its node too.
        """
        return self._thread.node.running_addresses if self._thread is not None else []

    @property
    def client(self) -> SyncClient:
        """A client of the cluster. It works in any thread, and also without a node in this process."""
        with self._lock:
            if self._client is None:
                self._client = SyncClient(self.urls)
            return self._client

    def ready(self, timeout_s: float = 30.0) -> None:
        """Wait until the cluster has a leader. Raises TimeoutError after `timeout_s` seconds."""

        async def wait() -> None:
            async with Client(self.urls) as client:
                await wait_for_leader(client, timeout_s)

        asyncio.run(wait())

    def stop(self) -> None:
        """Stop the node now. Calling this is optional: the node also stops when the program ends."""
        thread, self._thread = self._thread, None
        if thread is not None:
            thread.stop()

    def start(self) -> None:
        """Start the node, if this process should have one. Gunicorn's master leaves that to its workers."""
        _handles.append(self)
        if not self.enabled:
            return
        self._is_for_workers = gunicorn_processes.is_master()
        if not self._is_for_workers:
            _check_threads()
            self._thread = _NodeThread(self._node)
            self._thread.started.result()
            call_at_exit(self.stop)

    def after_fork(self) -> None:
        """Replace the objects that this process inherited in a fork. If it is a Gunicorn worker, also start a node."""
        self._inherited += [self._node, self._thread, self._client]
        self._node, self._thread, self._client, self._lock = self._create(), None, None, threading.Lock()
        if self._is_for_workers:
            self._is_for_workers = False
            self._thread = _NodeThread(self._node, is_ready=lambda: not gunicorn_processes.is_master())
            self._thread.started.add_done_callback(_log_error)
            call_at_exit(self.stop)


def _log_error(started: Future[None]) -> None:
    if error := started.exception():
        log.error("this worker has no node: %s", error, exc_info=error)


def _check_threads() -> None:
    """Raise ConfigError if gevent or eventlet has replaced the threads. The node would then block all requests."""
    package = _thread.start_new_thread.__module__.partition(".")[0]
    if package != "_thread":
        advice = "run Gunicorn with --worker-class gthread, or set PEERCRON_EMBEDDED=0 and start `peercron node`"
        raise ConfigError([Problem("peercron.start_in_thread", f"needs threads, which {package} replaces: {advice}")])


class _NodeThread:
    """A thread with an event loop for one `Node`. The node starts when `is_ready` returns True."""

    def __init__(self, node: Node, is_ready: Callable[[], bool] = lambda: True) -> None:
        self.node, self._is_ready = node, is_ready
        #: Completes when the node has been started. If the start fails, this future gets the exception.
        self.started: Future[None] = Future()
        self._loop, self._stopping = asyncio.new_event_loop(), asyncio.Event()
        self._thread = threading.Thread(target=self._serve, name="peercron", daemon=True)
        self._thread.start()

    def stop(self) -> None:
        if self._thread.is_alive():
            self._loop.call_soon_threadsafe(self._stopping.set)
            self._thread.join(STOP_S + END_S)

    def _serve(self) -> None:
        try:
            self._loop.run_until_complete(self._run())
        except BaseException as error:
            if self.started.done():
                raise
            self.started.set_exception(error)
        finally:
            self._loop.close()

    async def _run(self) -> None:
        async with asyncio.timeout(WORKER_S):
            while not self._is_ready():  # noqa: ASYNC110 - Gunicorn offers no event to wait for
                await asyncio.sleep(POLL_S)
        _check_threads()
        async with self.node:
            self.started.set_result(None)
            await self._stopping.wait()


#: Every started `NodeInThread` of this process. The list keeps them alive even if the program drops its references.
_handles: list[NodeInThread] = []
#: Registers a function that is called when the program ends. The function that was registered last is called first.
#: `atexit.register` is only a fallback: its functions run too late, when asyncio can no longer start threads.
#:
#: The exit function of `concurrent.futures.thread` forbids new threads, so it must run after the node has stopped. This
#: module therefore imports `concurrent.futures.thread` at the top: the import registers that function before ours.
call_at_exit: Callable[[Callable[[], None]], object] = getattr(threading, "_register_atexit", atexit.register)


def _after_fork() -> None:
    for handle in _handles:
        handle.after_fork()


os.register_at_fork(after_in_child=_after_fork)


def _with_arguments_of(_: Callable[P, Node]) -> Callable[[Callable[..., NodeInThread]], Callable[P, NodeInThread]]:
    return lambda function: function


@_with_arguments_of(Node)
def start_in_thread(*args: object, **keys: object) -> NodeInThread:
    """Start a `Node` for a program without an event loop, such as Django or Flask. The node stops with the program.

    Takes the arguments of `Node`. Gunicorn's workers get a node each, also with `--preload`.
    """
    handle = NodeInThread(partial(Node, *args, **keys))  # type: ignore[arg-type]
    handle.start()
    return handle
