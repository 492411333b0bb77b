"""The class `Node`, with which an application starts and stops its own node."""

from __future__ import annotations

import asyncio
import logging
import os
import sys
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, NoReturn

from peercron.client import Client
from peercron.client.default_addresses import set_application_addresses
from peercron.embedded.node_enabled import VARIABLE, is_enabled
from peercron.embedded.peers import read_peers
from peercron.errors import ConfigError, PeercronError, Problem
from peercron.jobs import AnyJob, Job
from peercron.net.address import beside, is_local, own_address, split_address

if TYPE_CHECKING:
    from peercron.embedded.address_claims import FileLock, Place, Places
    from peercron.embedded.in_process_calls import InProcessCalls
    from peercron.embedded.unclaimed_voters import StandIns

#: A node's HTTP port is its peer port plus this offset. `peercron node` has the same default.
HTTP_OFFSET: Final = 1_000
#: How long a process without an address waits before it looks for a free address again.
RETRY_S: Final = 1.0
#: How long the shutdown of a program may take. The program first waits up to `exit_in_turn.WAIT_S` until enough voters
#: run in other processes. Then it waits until its own nodes have ended.
STOP_S: Final = 35.0
#: Pause between two checks whether the cluster has a leader, or whether a node can start.
POLL_S: Final = 0.1
#: Default options of each node. The environment and `options` override them. `--remove-dead-after` removes members that
#: never return. Otherwise they would pile up.
DEFAULTS: Final = {"--log-level": "warning", "--remove-dead-after": "5m"}

#: If a node cannot start for this long, this process logs the reason.
PATIENCE_S: Final = 10.0

log = logging.getLogger(__name__)


class Node:
    """A node that starts and stops together with this program.

    async with peercron.Node(jobs=[nightly_report]) as node:
        await node.ready()

    Each process of the application has one node, up to 32 in all. The process claims an address in `peers` that belongs
    to this host. If all of them are taken, it claims the next free port, and its node joins the cluster there. When a
    process ends, another process can claim its address.

    Args:
        peers: the addresses of the nodes that start the cluster. All processes must give the same addresses. If
            `expect` is set, give a DNS name that resolves to all replicas. Default: PEERCRON_PEERS, or else three
            addresses on this host.
        jobs: functions and classes that are jobs, or names of modules. The cluster gets all jobs of these modules.
        expect: number of replicas that start the cluster, if `peers` is a name in DNS. Default: PEERCRON_EXPECT.
        leave: if True, the node leaves the cluster when the program ends. Use it if `data_dir` is not kept. Default:
            True with `expect`, else False. A node at an address outside `peers` always leaves.
        data_dir: folder for the data of all nodes of this host. It must survive a restart, unless `leave` is true.
        options: further options of `peercron node`, such as ["--secret-file", "/run/secrets/peercron"].
        enabled: if False, run no node; `client` still works. Default: PEERCRON_EMBEDDED, or else False in tests, in
            management commands, and in the parent process of an auto-reloader.
    """

    def __init__(
        self,
        peers: str | Sequence[str] | None = None,
        jobs: Iterable[AnyJob | str] = (),
        *,
        expect: int | None = None,
        leave: bool | None = None,
        data_dir: str | os.PathLike[str] = "peercron-data",
        options: Sequence[str] = (),
        enabled: bool | None = None,
    ) -> None:
        if isinstance(options, str):
            raise ConfigError(
                [Problem("options", f"must be a list of words, like ['--log-level', 'info']; got {options!r}")]
            )
        self._modules = _modules_of(jobs)
        self.enabled: bool = is_enabled(enabled)
        read = read_peers(peers, expect, os.environ)
        self.peers: tuple[str, ...] = read.addresses
        self._expect, self._grows = read.expect, read.grows
        self._leaves = bool(self._expect) if leave is None else leave
        self._data_dir, self._options = Path(data_dir).absolute(), list(map(str, options))
        #: Whether an `async with` block uses this object now, and whether one has ever used it.
        self._is_open = self._was_open = False
        self._forget_last_use()
        uses_tls = any(option.partition("=")[0] == "--tls-cert" for option in self._options)
        scheme = "https" if uses_tls or os.environ.get("PEERCRON_TLS_CERT") else "http"
        #: HTTP addresses of the cluster, and a client for it.
        self.urls: list[str] = [f"{scheme}://{beside(peer, HTTP_OFFSET)}" for peer in self.peers]
        self.client: Client = Client(self.urls)
        set_application_addresses(self.urls)

    def _forget_last_use(self) -> None:
        self._place: Place | None = None
        self._stand_ins: StandIns | None = None
        self._task: asyncio.Task[None] | None = None
        self._first_try = asyncio.Event()
        self._calls: InProcessCalls | None = None

    @property
    def address(self) -> str | None:
        """The address of this process's node, or None if this process has not claimed one yet."""
        return self._place.address if self._place is not None else None

    @property
    def running_addresses(self) -> list[str]:
        """The addresses of all nodes in this process.

        There can be several: if another process of this host ends or never starts, this process may run its node too.
        """
        stand_ins = self._stand_ins.addresses if self._stand_ins is not None else []
        return [*([self._place.address] if self._place is not None else []), *stand_ins]

    async def __aenter__(self) -> Node:
        if self._is_open:
            raise RuntimeError("this Node runs already: create another one for a second `async with`")
        if self._was_open:  # the tests of an application may use one Node several times
            self._forget_last_use()
            self.client = Client(self.urls)
        self._is_open = self._was_open = True
        try:
            if self.enabled:
                check_platform(sys.platform)
                await self._serve_calls()
                self._task = asyncio.create_task(self._run())
                await self._first_try.wait()
                if self._task.done():
                    failed, self._task = self._task, None
                    await failed  # raises the error, for example if data_dir cannot be written
        except BaseException:  # Python calls `__aexit__` only after a successful `__aenter__`
            await self.__aexit__()
            raise
        return self

    async def __aexit__(self, *_: object) -> None:
        try:
            if self._task is not None:
                await self._stop_nodes(self._task)
        finally:
            await self._close_calls()
            await self.client.close()
            self._is_open = False

    async def _stop_nodes(self, task: asyncio.Task[None]) -> None:
        lock = None
        try:
            lock = await self._wait_for_others()
        finally:
            task.cancel()
            with suppress(asyncio.CancelledError, Exception):  # if `_run` failed, it has logged why
                await task
            if lock is not None:
                lock.release()

    async def _wait_for_others(self) -> FileLock | None:
        """Release this process's address, and wait until the cluster can do without the voters of this process.

        The processes of a host take turns to stop their nodes: each must first get the lock of `Places.lock_exit`.
        Returns that lock, or None if it was not acquired. The caller must release it when the nodes have ended.
        """
        if self._place is None or self._stand_ins is None:
            return None
        from peercron.embedded.exit_in_turn import wait_for_others

        self._stand_ins.is_ending = True
        self._place.release()
        places = self._stand_ins.places
        own = [*([self._place.address] if self._place.votes else []), *self._stand_ins.addresses]
        # Leave out nodes that have not joined the cluster yet: stopping them cannot cost the cluster its majority.
        voters = [address for address in own if places.is_member(address)]
        return await wait_for_others(self.client, places, voters)

    async def _serve_calls(self) -> None:
        """Let the node run jobs with `in_process = True` in this process."""
        from peercron.embedded.in_process_calls import InProcessCalls

        main: Any = sys.modules["__main__"]
        has_name = main.__spec__ is not None or getattr(main, "__file__", None)
        self._calls = InProcessCalls(module_name("__main__") if has_name else "")
        await self._calls.start()

    async def _close_calls(self) -> None:
        if self._calls is not None:
            await self._calls.close()

    async def ready(self, timeout_s: float = 30.0) -> None:
        """Wait until the cluster has a leader. Raises TimeoutError after `timeout_s` seconds."""
        await wait_for_leader(self.client, timeout_s)

    async def _run(self) -> None:
        """Claim an address as soon as one is free, and run a node there. Also run voters that no other process runs."""
        from peercron.embedded.unclaimed_voters import StandIns  # imported here because it works only on Linux

        try:
            places = await self._find_places()
            place = await self._take(places)
            self._use_place(place)
            self._stand_ins = StandIns(places, lambda address: self._run_node(places, address, stands_in=True))
            self._first_try.set()
            async with asyncio.TaskGroup() as tasks:
                tasks.create_task(self._run_node(places, place.address, leaves=self._leaves or not place.votes))
                tasks.create_task(self._stand_ins.watch())
        except Exception:
            if self._first_try.is_set():  # otherwise the caller of `__aenter__` gets the error
                log.exception("this process runs no node any more; restart it")
            raise
        finally:
            self._first_try.set()
            if self._place is not None:
                self._place.release()

    async def _take(self, places: Places) -> Place:
        """Claim an address as soon as one is free. Raises OSError only on the first try; later errors are logged."""
        logged = ""
        while True:
            try:
                if (place := await asyncio.to_thread(places.take)) is not None:
                    return place
            except OSError as error:  # for example, too many files are open; the next try may succeed
                if not self._first_try.is_set():
                    raise
                if str(error) != logged:
                    logged = str(error)
                    log.warning("this process cannot start its node yet: %s", logged)
            self._first_try.set()
            await asyncio.sleep(RETRY_S)

    def _use_place(self, place: Place) -> None:
        """Remember the claimed address. New clients in this program try this node first: the others may be down."""
        self._place = place
        scheme = self.urls[0].partition("://")[0]
        own = f"{scheme}://{beside(place.address, HTTP_OFFSET)}"
        set_application_addresses([own, *(url for url in self.urls if url != own)])

    async def _find_places(self) -> Places:
        """Wait until an address in `peers` belongs to this host. Return the addresses for this host's nodes."""
        from peercron.embedded.address_claims import Places

        was_logged = False
        while not (voting := await asyncio.to_thread(self._own_addresses)):
            self._first_try.set()
            if not was_logged:
                advice = "if this is the DNS name of all replicas, give expect=N"
                not_found = "DNS has no address for this name, or this host has no route there"
                reason = not_found if self._expect else f"this host has no such address; {advice}"
                log.warning("this process cannot start its node yet; peers %s: %s", ", ".join(self.peers), reason)
                was_logged = True
            await asyncio.sleep(RETRY_S)
        return await asyncio.to_thread(
            Places,
            self._data_dir,
            voting,
            elsewhere=(self._expect or len(self.peers)) - len(voting),
            grows=self._grows,
            keeps_address=not self._expect,  # with `expect`, a replica may keep its data but get a new address
        )

    def _own_addresses(self) -> list[str]:
        """Return the addresses in `peers` that belong to this host.

        With `expect`, `peers` holds DNS names, not addresses. Then return at most one address: that of this host.
        """
        if self._expect:
            return [address for address in map(own_address, self.peers) if address][:1]
        return [peer for peer in self.peers if is_local(split_address(peer)[0])]

    async def _run_node(
        self, places: Places, address: str, *, leaves: bool = False, stands_in: bool = False
    ) -> NoReturn:
        """Run the node at an address.

        `stands_in` is True for a node whose address no process has claimed. The caller must then get the lock from
        `places.lock_node` first, and release it after the node has ended.
        """
        from peercron.embedded.node_process import keep_running

        lock: FileLock | None = None

        async def may_start() -> None:
            nonlocal lock
            while not stands_in and lock is None:
                lock = places.lock_node(address)
                if lock is None:
                    await asyncio.sleep(POLL_S)
            # If the previous process was killed, its node still runs for a moment.
            await _wait_while(lambda: "the previous node is still ending" if places.node_runs(address) else "", address)

        def arguments() -> list[str]:
            # A node that stands in for the node of another process imports no jobs. During a rolling restart, this
            # process may be an old one, and its versions of the jobs may be out of date.
            modules = [] if stands_in else self._modules
            own = [*self._arguments(places, address), *(word for module in modules for word in ("--import", module))]
            return [*own, *(["--leave-on-terminate"] if leaves else []), *self._options]

        try:
            await keep_running(
                address,
                arguments,
                may_prepare=lambda: _wait_while(lambda: places.obstacle(address), address),
                may_start=may_start,
                application=self._calls.path if self._calls is not None else "",
            )
        finally:
            if lock is not None:
                lock.release()

    def _arguments(self, places: Places, address: str) -> list[str]:
        """Return the options of the node at this address."""
        arguments = ["--self", address, "--data-dir", str(places.data_dir(address)), "--rejoin"]
        arguments += ["--import-env", "*"]  # the jobs are code of the application, and need its environment
        others = [peer for peer in dict.fromkeys((*places.voting, *self.peers)) if peer != address]
        if address not in places.voting:
            arguments += ["--join", ",".join(others), "--role", "learner"]
        elif self._expect:
            arguments += ["--peers", ",".join(self.peers), "--expect", str(self._expect)]
        elif not self._grows:
            arguments += ["--peers", ",".join(self.peers)]
        elif address == self.peers[0] and not any(map(places.is_member, others)):
            arguments += ["--peers", address]
        else:
            arguments += ["--join", ",".join(others)]
        for flag, value in DEFAULTS.items():
            if f"PEERCRON_{flag[2:].replace('-', '_').upper()}" not in os.environ:
                arguments += [flag, value]
        return arguments


async def wait_for_leader(client: Client, timeout_s: float) -> None:
    """Wait until the cluster has a leader. Raises TimeoutError after `timeout_s` seconds."""
    reason = "no node has answered"
    try:
        async with asyncio.timeout(timeout_s):
            while True:
                try:
                    if (await client.status())["leader"] is not None:
                        return
                    reason = "a majority of its voters must run and reach each other"
                except PeercronError as error:
                    reason = str(error)
                await asyncio.sleep(POLL_S)
    except TimeoutError:
        raise TimeoutError(f"the cluster has no leader after {timeout_s:g} s: {reason}") from None


async def _wait_while(obstacle: Callable[[], str], address: str) -> None:
    """Wait until `obstacle` returns an empty text. If that takes long, log the reason that it returns."""
    began_s, logged = asyncio.get_running_loop().time(), ""
    while True:
        try:
            reason = await asyncio.to_thread(obstacle)
        except OSError as error:  # for example, too many files are open; the next check may succeed
            reason = str(error)
        if not reason:
            return
        if reason != logged and asyncio.get_running_loop().time() - began_s > PATIENCE_S:
            log.warning("the node %s waits: %s", address, reason)
            logged = reason
        await asyncio.sleep(POLL_S)


def check_platform(platform: str) -> None:
    """Raise ConfigError if nodes cannot run on this system. The error says what to do."""
    if platform != "linux":
        name = {"darwin": "macOS", "win32": "Windows"}.get(platform, platform)
        where = "in WSL 2 or a container" if platform == "win32" else "in a container"
        advice = f"run the program {where}, or start it without a node ({VARIABLE}=0 or enabled=False)"
        raise ConfigError([Problem("peercron.Node", f"nodes need Linux, and this is {name}: {advice}")])


def _modules_of(jobs: Iterable[AnyJob | str]) -> list[str]:
    """Return the names by which the node can import the modules of these jobs.

    Raises ConfigError if an item is neither a job nor the name of a module.
    """
    if isinstance(jobs, str | type) or not isinstance(jobs, Iterable):
        raise ConfigError([Problem("jobs", f"must be a list of jobs or names of modules; got {jobs!r}")])
    return list(dict.fromkeys(map(_module_of, jobs)))


def _module_of(job: AnyJob | str) -> str:
    if isinstance(job, str):
        return module_name(job)
    if isinstance(job, type) and issubclass(job, Job):
        return module_name(job.__module__)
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
