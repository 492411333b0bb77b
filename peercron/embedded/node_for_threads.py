"""Runs a `Node` in a thread, for programs without an event loop."""

from __future__ import annotations

import _thread
import asyncio
import atexit
import concurrent.futures.thread  # noqa: F401 - see `call_at_exit`
import logging
import os
import threading
import time
from collections.abc import Callable
from concurrent.futures import Future
from contextlib import closing
from functools import partial
from typing import TYPE_CHECKING, Any, Final, ParamSpec

from peercron.client.launcher import server_processes
from peercron.client.launcher.node_enabled import log_once, why_not_attached
from peercron.embedded.node import STOP_S, Node
from peercron.embedded.sigterm import call_at_sigterm
from peercron.errors import ConfigError, Problem
from peercron.jobs.missing_await import has_running_loop
from peercron.system.host.systems import is_linux

if TYPE_CHECKING:
    from peercron.client import SyncClient

P = ParamSpec("P")
#: Timeout for a forked worker of Gunicorn to become ready, and the pause between two checks.
WORKER_S, POLL_S = 60.0, 0.05
#: Gunicorn stops if a worker ends with this status.
BOOT_ERROR: Final = 3
#: How long the thread may take to end after the node has ended.
END_S: Final = 5.0
#: A forked process checks this often, and with this pause, whether it has become a daemon.
DAEMON_CHECKS, DAEMON_CHECK_S = 120, 0.5

log = logging.getLogger(__name__)


class NodeInThread:
    """The handle that `start_in_thread` returns.

    After a fork, the handle also works in the child, with a new client. Only the workers of a server attach anew. Other
    children run no jobs, unless they call `start_in_thread` themselves.
    """

    def __init__(self, create: Callable[[], Node]) -> None:
        self._create = create
        self._node = create()
        #: False: this process does not attach, for example because it is a test or a management command.
        self.enabled: bool = self._node.enabled
        self._thread: _NodeThread | None = None
        self._client: SyncClient | None = None
        self._lock = threading.Lock()
        self._pid = os.getpid()
        #: In a forked process: the node, thread and client of the parent. They are kept referenced, because finalizing
        #: them in the child would disturb the parent.
        self._inherited: list[object] = []
        #: In a forked process that may be a daemon: the id of the ancestor that was attached. Otherwise 0.
        self._attached_pid = 0

    @property
    def peers(self) -> tuple[str, ...]:
        """Addresses (`host:port`) at which the nodes of the cluster reach each other."""
        return self._node.peers

    @property
    def urls(self) -> list[str]:
        """URLs of the HTTP servers of these nodes."""
        return self._node.urls

    @property
    def address(self) -> str | None:
        """The address of this host's node, or None if this process is not attached or the node has no address yet."""
        return self._thread.node.address if self._thread is not None else None

    @property
    def running_addresses(self) -> list[str]:
        """A list with `address`, or an empty one."""
        return self._thread.node.running_addresses if self._thread is not None else []

    @property
    def client(self) -> SyncClient:
        """A client of the cluster. It works in any thread, and also in a process that is not attached."""
        from peercron.client import SyncClient

        with self._lock:
            if self._client is None:
                self._client = SyncClient(self.urls)
            return self._client

    def ready(self, timeout_s: float = 30.0) -> None:
        """Wait until the cluster takes calls and has the jobs; see `Node.ready` for its errors."""
        if has_running_loop():
            raise RuntimeError("`ready` would block the event loop: write `await asyncio.to_thread(node.ready)`")
        # `asyncio.run` would replace the handler of SIGINT in the main thread, by which uWSGI ends its workers.
        with closing(asyncio.new_event_loop()) as loop:
            loop.run_until_complete(self._node.ready(timeout_s))

    def stop(self) -> None:
        """Leave the node now. Calling this is optional: the process also leaves when it ends."""
        thread, self._thread = self._thread, None
        if thread is not None and self._pid == os.getpid():
            thread.stop()

    def start(self) -> None:
        """Attach, if this process should. The master of a server leaves that to its workers."""
        _handles.append(self)
        if not self.enabled:
            return
        if server_processes.lacks_threads():
            reason = "needs threads, which uWSGI stops between requests: start it with --enable-threads"
            raise ConfigError([Problem("peercron.start_in_thread", reason)])
        if server_processes.is_master():
            server_processes.call_in_workers(self._start_in_worker)
            if is_linux() and not server_processes.may_change_user():
                self._node._start_on_request()  # noqa: SLF001 - not for users
        else:
            _check_threads()
            self._thread = _NodeThread(self._node)
            call_at_exit(self.stop)
            call_at_sigterm(self.stop)
            self._thread.started.result()

    def after_fork(self) -> None:
        """Replace the objects that this process inherited in a fork."""
        attached_pid = self._pid if self._thread is not None else self._attached_pid
        self._attached_pid = attached_pid if attached_pid and server_processes.may_be_daemon() else 0
        self._inherited += [self._node, self._thread, self._client]
        self._node, self._thread, self._client, self._lock = self._create(), None, None, threading.Lock()
        self._pid = os.getpid()

    def _start_in_worker(self) -> None:
        self.after_fork()
        self._node._expect_attachment()  # noqa: SLF001 - not for users
        self._thread = _NodeThread(self._node, is_ready=lambda: not server_processes.is_master())
        self._thread.started.add_done_callback(_log_error)
        call_at_exit(self.stop)


def _log_error(started: Future[None]) -> None:
    if error := started.exception():
        log.error("this worker has no node: %s", error, exc_info=error)
        if isinstance(error, ConfigError):  # no caller can get it, and the server would go on without jobs
            os._exit(BOOT_ERROR)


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
            self._thread.join(self.node._shutdown_s + STOP_S + END_S)  # noqa: SLF001 - not for users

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
    if pid := max((handle._attached_pid for handle in _handles), default=0):  # noqa: SLF001 - of this module
        threading.Thread(target=_warn_if_daemon, args=(pid,), name="peercron-parent", daemon=True).start()


def _warn_if_daemon(attached_pid: int) -> None:
    """Log a warning if this forked process outlives the attached one, and does not attach itself."""
    has_ended = False
    for _ in range(DAEMON_CHECKS):
        time.sleep(DAEMON_CHECK_S)  # noqa: TID251 - this thread has no event loop
        if any(handle._thread is not None for handle in _handles):  # noqa: SLF001 - of this module
            return
        if has_ended:  # one pause later, so that the middle process of a double fork is gone
            log.warning(
                "this process takes no runs from peercron, because it was forked from the attached process, which has"
                " ended: in a daemon, call peercron.start_in_thread after the fork"
            )
            return
        try:
            os.kill(attached_pid, 0)
        except OSError as error:
            has_ended = isinstance(error, ProcessLookupError)


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_after_fork)


def _with_arguments_of(_: Callable[P, Node]) -> Callable[[Callable[..., NodeInThread]], Callable[P, NodeInThread]]:
    return lambda function: function


@_with_arguments_of(Node)
def start_in_thread(*args: Any, **keys: Any) -> NodeInThread:
    """Start a `Node` for a program without an event loop, such as Django or Flask. It stops with the program.

    Takes the arguments of `Node`. Under Gunicorn and uWSGI the workers attach, also if the master calls this function.
    """
    handle = NodeInThread(partial(Node, *args, **keys))
    if (reason := why_not_attached(keys.get("enabled"), is_starting=True)) is not None:
        handle.enabled = False
        log_once(reason)
    handle.start()
    return handle
