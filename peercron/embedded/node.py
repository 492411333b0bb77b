"""The class `Node`, with which a process of an application attaches to the node of its host."""

from __future__ import annotations

import asyncio
import inspect
import os
import sys
import threading
from collections.abc import Iterable, Sequence
from contextlib import AsyncExitStack, suppress
from dataclasses import replace
from datetime import timedelta
from functools import partial
from pathlib import Path
from traceback import walk_stack
from typing import TYPE_CHECKING, Any, Final, Literal

from peercron.client import own_cluster
from peercron.client.application import Application, ApplicationUrls, set_application
from peercron.client.imported_jobs import note_jobs
from peercron.client.launcher.node_enabled import VARIABLE, log_once, why_not_attached
from peercron.client.launcher.node_process import NodeStarter
from peercron.client.launcher.node_spec import NodeSpec, node_spec
from peercron.client.launcher.server_processes import as_user_of_workers
from peercron.client.node_directory import read_record
from peercron.clock import SystemClock
from peercron.embedded.peers import HTTP_OFFSET, PEERS, is_worker, read_peers, url_scheme, worker_urls
from peercron.embedded.settings import data_folder, refuse_unused_settings, settings_of
from peercron.embedded.sigterm import call_at_sigterm
from peercron.errors import ConfigError, PeercronError, Problem
from peercron.formats.api import routes
from peercron.formats.api.caller_headers import MINIMAL
from peercron.jobs import AnyJob, Job, registry
from peercron.system.host.systems import is_linux, require_linux
from peercron.system.net.address import beside
from peercron.units import DURATION_FORM, parse_duration_ms

if TYPE_CHECKING:
    from peercron.client import Client
    from peercron.embedded.attachment import Attachment
    from peercron.embedded.development.attachment import DevelopmentAttachment
    from peercron.embedded.in_process_jobs import ApplicationJobs

#: How long the shutdown of a process may take after `shutdown_timeout`. The last one waits for the end of its node.
STOP_S: Final = 35.0
SHUTDOWN_MAX: Final = timedelta(days=1)
#: Pause between two checks whether the cluster has a leader, and the timeout of one check.
POLL_S, STATUS_S = 0.1, 2.0

#: Each attached `Node` -> its process, its data directory, and the digest of the node that it asks for.
_attached: dict[Node, tuple[int, Path, str]] = {}


class Node:
    """Attaches this process to the node of its host, and starts that node if there is none.

    async with peercron.Node(jobs=[nightly_report], in_process=True) as node:
        await node.ready()

    All processes with the same `data_dir` are one application, and share one node. The node ends with the last of them.
    If that is a server's worker, the node first waits 15 seconds for a successor.

    On macOS and Windows, the first process runs a scheduler for development instead, which keeps nothing.

    Args:
        peers: the addresses of the nodes that start the cluster, one for each host. All processes must give the same
            addresses. If `expect` is set, give a DNS name that resolves to all replicas. Default: PEERCRON_PEERS, or
            else a cluster of this host alone, at the first free ports from 7400 and 8400.
        jobs: functions and classes that are jobs, or names of modules or packages. The cluster gets all jobs of these
            modules.
        in_process: if True, jobs run in the attached processes, with the application's objects, directory and log.
            If False, each run has a process of its own, unless its job sets `in_process=True`.
        role: with "worker", the node holds no data, and runs the jobs for the cluster at PEERCRON_ADDR. It needs a
            worker token in PEERCRON_TOKEN_FILE or PEERCRON_TOKEN. Default: PEERCRON_ROLE, or else "voter".
        expect: number of replicas that start the cluster, if `peers` is a name in DNS. Default: PEERCRON_EXPECT.
        leave: if True, the node leaves the cluster when it ends. Use it if `data_dir` is not kept. Default: True with
            `expect` and for a worker, else False.
        recover_after: with `expect`, recover the cluster when most of its voters have been absent from DNS this long,
            such as "2m". This can lose calls, and run slots twice. Default: PEERCRON_RECOVER_AFTER, or else never.
        shutdown_timeout: how long the runs in this process get to finish when it stops. It then cancels them. The last
            process of a host also waits this long for the runs that have a process of their own.
        data_dir: folder for the data of the node. It must survive a restart, unless `leave` is true. Default:
            PEERCRON_DATA_DIR, or else ./peercron-data.
        options: further options of `peercron node`, such as ["--secret-file", "/run/secrets/peercron"].
        enabled: if False, do not attach; `client` still works. Default: PEERCRON_EMBEDDED, or else False in tests, in
            management commands, and in the parent process of an auto-reloader.
    """

    def __init__(
        self,
        peers: str | Sequence[str] | None = None,
        jobs: Iterable[AnyJob | str] = (),
        *,
        in_process: bool = False,
        role: Literal["voter", "worker"] | None = None,
        expect: int | None = None,
        leave: bool | None = None,
        recover_after: str | timedelta | None = None,
        shutdown_timeout: str | timedelta = "25s",
        data_dir: str | os.PathLike[str] | None = None,
        options: Sequence[str] = (),
        enabled: bool | None = None,
    ) -> None:
        if isinstance(options, str):
            raise ConfigError(
                [Problem("options", f"must be a list of words, like ['--log-level', 'info']; got {options!r}")]
            )
        self._modules, self._in_process = _modules_of(jobs), in_process
        if self._modules:
            note_jobs()
        self._shutdown_s = _shutdown_seconds(shutdown_timeout)
        self._reason = why_not_attached(enabled)
        self.enabled: bool = self._reason is None
        self._peers = read = read_peers(peers, expect, os.environ)
        self._is_worker = is_worker(role, read, os.environ, is_enabled=self.enabled)
        self._options = [*map(str, options), *_recovery_options(recover_after, read.expect)]
        written = settings_of(self._options, is_worker=self._is_worker)
        if self.enabled:
            refuse_unused_settings(written, {"data_dir": data_dir, "peers": peers, "expect": expect})
        if leave is None and (setting := written.get("ephemeral") or written.get("leave_on_terminate")):
            leave = setting.value
        self._leaves = bool(read.expect or self._is_worker) if leave is None else leave
        scheme = url_scheme(self._options, os.environ)
        urls = [f"{scheme}://{beside(peer, HTTP_OFFSET)}" for peer in read.addresses]
        if self._is_worker:
            urls = worker_urls(os.environ) or urls
        self._application = Application(
            data_folder(data_dir, attaches=self.enabled),
            read.addresses if read.is_given else (),
            urls,
            is_switched_off=enabled is False or os.environ.get(VARIABLE) == "0",
        )
        set_application(self._application)
        self._application.arguments.update(peers=peers, role=role, expect=expect, leave=leave, options=list(options))
        self._application.arguments.update(recover_after=recover_after, data_dir=self._application.folder)
        self._application.arguments.update(shutdown_timeout=shutdown_timeout)
        #: The addresses at which the nodes reach each other. Without the argument `peers`, that of this host's node.
        self.peers: tuple[str, ...] = read.addresses
        #: HTTP addresses of the cluster.
        self.urls: list[str] = ApplicationUrls(self._application, urls)
        self._address: str | None = None
        self._client: Client | None = None
        self._jobs: ApplicationJobs | None = None
        #: Undoes `__aenter__`. None: no `async with` block uses this object now.
        self._exit: AsyncExitStack | None = None
        self._was_open = False
        if (
            is_linux()
            and not read.is_given
            and (record := read_record(self._application.folder)[0])
            and not record.peers
        ):
            self._use_ports(record.address, list(record.urls))

    @property
    def client(self) -> Client:
        """A client of the cluster. It is created on first use, because it needs 10 MiB for aiohttp."""
        if self._client is None:
            from peercron.client import Client

            self._client = Client(self.urls)
        return self._client

    @client.setter
    def client(self, client: Client) -> None:
        self._client = client

    @property
    def address(self) -> str | None:
        """The address of this host's node, or None if this process is not attached or the node has no address yet."""
        return self._address

    @property
    def running_addresses(self) -> list[str]:
        """A list with `address`, or an empty one."""
        return [self._address] if self._address is not None else []

    async def __aenter__(self) -> Node:
        if self._exit is not None:
            raise RuntimeError("this Node runs already: create another one for a second `async with`")
        if self._was_open:  # the tests of an application may use one Node several times
            self._client = None
        self._exit, self._was_open = AsyncExitStack(), True
        try:
            if self.enabled:
                await self._attach(self._exit)
            elif self._reason is not None:
                log_once(self._reason)
        except BaseException:  # Python calls `__aexit__` only after a successful `__aenter__`
            await self.__aexit__()
            raise
        return self

    async def __aexit__(self, *_: object) -> None:
        try:
            if self._exit is not None:
                await self._exit.aclose()
        finally:
            self._exit, self._address, self._application.is_attached = None, None, False
            self._jobs = None
            await self._close_client()

    async def _attach(self, undo: AsyncExitStack) -> None:
        from peercron.embedded.in_process_jobs import ApplicationJobs
        from peercron.embedded.late_jobs import follow_late_jobs

        main: Any = sys.modules["__main__"]
        has_name = main.__spec__ is not None or getattr(main, "__file__", None)
        name, runs_all = module_name("__main__") if has_name else "", not is_linux()
        jobs = ApplicationJobs(self._modules, main=name, in_process=self._in_process or runs_all, runs_all=runs_all)
        attachment, self._jobs = self._attachment(jobs), jobs
        self._refuse_other_nodes(undo)
        await jobs.start()
        # These run in reverse order. The client releases its locks while the node still answers.
        undo.push_async_callback(attachment.close)
        undo.push_async_callback(self._close_client)
        undo.push_async_callback(jobs.stop, wait_s=self._shutdown_s)
        undo.enter_context(follow_late_jobs(jobs._modules, jobs.start))  # noqa: SLF001 - not for users
        await attachment.start()
        if threading.current_thread() is threading.main_thread():  # `start_in_thread` does this for its own node
            undo.callback(call_at_sigterm(partial(self._stop_from_thread, asyncio.get_running_loop())))

    def _stop_from_thread(self, loop: asyncio.AbstractEventLoop) -> None:
        asyncio.run_coroutine_threadsafe(self.__aexit__(), loop).result(self._shutdown_s + STOP_S)

    def _attachment(self, jobs: ApplicationJobs) -> Attachment | DevelopmentAttachment:
        if is_linux():
            from peercron.embedded.attachment import Attachment

            return Attachment(self._application, self._spec(), jobs, self._on_node, self._shutdown_s)
        if self._peers.is_given or self._is_worker:
            client_only = f"set {VARIABLE}=0 to be only a client of that cluster"
            what, variable = ("role", "PEERCRON_ROLE") if self._is_worker else ("peers", PEERS)
            require_linux(what, f"leave out {what} and {variable} for a development scheduler, or {client_only}")
        from peercron.embedded.development.attachment import DevelopmentAttachment

        return DevelopmentAttachment(self._application, jobs, self._on_node)

    def _refuse_other_nodes(self, undo: AsyncExitStack) -> None:
        asked = (os.getpid(), self._application.folder, self._spec()["identity"]["digest"])
        if any(other[0] == asked[0] and other != asked for other in list(_attached.values())):
            what = "this process has another Node with other arguments or variables, but can use only one node"
            advice = "give both the same, or create the Node before a scheduler starts, so that the scheduler shares it"
            raise ConfigError([Problem("Node", f"{what}; {advice}")])
        _attached[self] = asked
        undo.callback(_attached.pop, self)

    async def _close_client(self) -> None:
        if self._client is not None:
            await self._client.close()

    def _spec(self) -> NodeSpec:
        return node_spec(self._peers, self._options, leaves=self._leaves, is_worker=self._is_worker)

    def _on_node(self, address: str, urls: list[str]) -> None:
        self._address = address or None
        if not self._peers.is_given:
            self._use_ports(address, urls)

    def _use_ports(self, address: str, urls: list[str]) -> None:
        if address and urls and not self._is_worker:
            self.peers, self.urls[:] = (address,), urls

    def _expect_attachment(self) -> None:
        """Let requests wait for the node, because another thread is about to attach this process."""
        self._application.is_attached = True

    def _start_on_request(self) -> None:
        """Let the first request of this process start the node. The master of a server does not attach."""
        starter = NodeStarter(self._application.folder, self._spec())

        def start_node() -> None:
            with as_user_of_workers():  # they could not attach to a node of root
                starter.try_start()

        self._application.start_node = start_node

    async def ready(self, timeout_s: float = 30.0) -> None:
        """Wait until there is a leader, the node has caught up, and the cluster takes calls and has the jobs.

        Raises ConfigError if the cluster has refused a job's definition, and TimeoutError after `timeout_s` seconds.
        """
        clock = SystemClock()
        until_s = clock.monotonic() + timeout_s
        while reason := await asyncio.to_thread(self._why_not_ready, min(STATUS_S, timeout_s)):
            if clock.monotonic() + POLL_S > until_s:
                raise TimeoutError(f"the cluster has no leader after {timeout_s:g} s: {reason}")
            await asyncio.sleep(POLL_S)
        # A module of the jobs may import the one that has called this, and then waits for its end.
        is_in_import = any(
            "importlib._bootstrap" in frame.f_code.co_filename for frame, _ in walk_stack(inspect.currentframe())
        )
        while self._jobs is not None and self._jobs.awaits_import(may_block_loading=is_in_import):
            if clock.monotonic() + POLL_S > until_s:
                advice = "pass a longer timeout_s, or see the application's log"
                raise TimeoutError(f"the import of the jobs has not ended after {timeout_s:g} s: {advice}")
            await asyncio.sleep(POLL_S)
        if self._jobs is not None and (problems := self._jobs.refusals()):
            raise ConfigError(problems)

    def _why_not_ready(self, timeout_s: float) -> str:
        """Return "" if the cluster takes calls."""
        if self._is_worker and self.enabled:  # its token cannot read the status
            return "" if self._address else "the worker has not joined yet; the application's log says why"
        location = self._application.locate()
        if location.is_starting:
            return "the node has not started yet; the application's log says why"
        try:
            connection = own_cluster.connect(location, timeout_s)
            status = connection.ask(routes.GET_STATUS, headers=MINIMAL)
        except PeercronError as error:
            return str(error)
        if status["leader"] is None:
            return "a majority of its voters must run and reach each other"
        try:
            if self._address is not None:
                replace(connection, addresses=connection.addresses[:1]).request(*routes.IS_READY)
        except PeercronError:
            return "the node of this host has not caught up with it yet"
        return ""


def _shutdown_seconds(timeout: str | timedelta) -> float:
    """Return the seconds of the argument `shutdown_timeout`. Raises ConfigError."""
    if isinstance(timeout, timedelta) and timedelta() <= timeout <= SHUTDOWN_MAX:
        return timeout.total_seconds()
    with suppress(ValueError):
        if isinstance(timeout, str) and (seconds := parse_duration_ms(timeout) / 1_000) <= SHUTDOWN_MAX.total_seconds():
            return seconds
    raise ConfigError([Problem("shutdown_timeout", f"must be {DURATION_FORM}, at most 24h; got {timeout!r}")])


def _recovery_options(recover_after: str | timedelta | None, expect: int) -> list[str]:
    """Return the options of the node for the argument `recover_after`. The node checks the duration."""
    if recover_after is None:
        return []
    if not expect:
        raise ConfigError([Problem("recover_after", "requires expect, because only DNS can say that voters are gone")])
    if isinstance(recover_after, timedelta):
        recover_after = f"{recover_after // timedelta(seconds=1)}s"
    return ["--recover-after", str(recover_after)]


def _modules_of(jobs: Iterable[AnyJob | str]) -> list[str]:
    """Return the names of the modules of these jobs.

    Raises ConfigError if an item is neither a job nor the name of a module.
    """
    if isinstance(jobs, str | type) or not isinstance(jobs, Iterable):
        raise ConfigError([Problem("jobs", f"must be a list of jobs or names of modules; got {jobs!r}")])
    return list(dict.fromkeys(map(_module_of, jobs)))


def _module_of(job: AnyJob | str) -> str:
    name = registry.unwrapped(job)
    if isinstance(name, type) and issubclass(name, Job):
        if not registry.is_attribute(name) and not registry.is_registered(name):  # a function has defined the class
            registry.register(name, inspect.currentframe())
        name = registry.home_of(name)
    if isinstance(name, str):
        module_name(name)  # raises an error if no other process can import the module
        return name
    advice = "decorate a function with @peercron.job, @peercron.cron or @peercron.every, or give the name of a module"
    raise ConfigError([Problem("jobs", f"{job!r} is not a job: {advice}")])


def module_name(name: str) -> str:
    """Return the name by which another process can import a module of this process."""
    if name != "__main__":
        return name
    main: Any = sys.modules["__main__"]
    if main.__spec__ is not None:  # the program was started with `python -m`
        return str(main.__spec__.name)
    if not getattr(main, "__file__", None):
        raise ValueError("jobs: the node cannot import what was typed into a shell; put the jobs into a module")
    return Path(main.__file__).stem
