"""Runs the node of a host. It answers the application's processes first, and imports the rest of a node afterwards."""

from __future__ import annotations

import asyncio
import logging
import os
import signal
import socket
import sys
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import replace
from importlib import import_module
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from peercron.client.launcher import node_for_calls
from peercron.client.launcher.node_process import leave_refusal
from peercron.client.launcher.node_spec import NodeSpec
from peercron.client.node_directory import NodeRecord, read_record, write_record
from peercron.daemon.long_turns import run_watched
from peercron.daemon.node_imports import import_node
from peercron.daemon.node_record import record_of
from peercron.daemon.signals import SignalHandlers, Signals
from peercron.embedded.host_node import placement
from peercron.embedded.host_node.connections import Connections
from peercron.embedded.host_node.environment import follow_environment
from peercron.embedded.host_node.forwarded_log import forward_job_lines, forward_log
from peercron.embedded.host_node.other_members import OtherMembers, has_ended, is_in_use, old_members
from peercron.embedded.peers import HTTP_OFFSET, url_scheme
from peercron.embedded.settings import settings_of
from peercron.errors import ConfigError
from peercron.execution.attached.processes import AttachedProcesses
from peercron.system.background_tasks import start_task
from peercron.system.config.settings import Settings, load
from peercron.system.late_imports import keep_copy
from peercron.system.net.address import beside

if TYPE_CHECKING:
    from peercron.daemon.run import RunningNode

ReadOptions = Callable[[Sequence[str]], dict[str, Any]]
#: Exit codes, as in `daemon.run`.
FAILED, USAGE = 1, 2
#: Pause between two looks at the locks and ports, and between two looks at DNS.
POLL_S, RESOLVE_S = 0.1, 1.0
#: If the node cannot start for this long, it logs the reason.
PATIENCE_S: Final = 5.0

log = logging.getLogger(__name__)


def run(folder: Path, lock: int, listener: int, spec: NodeSpec, read_options: ReadOptions) -> int:
    """Run the node until it must end, and return the exit code. `lock` and `listener` are inherited descriptors."""
    for descriptor in (lock, listener):
        os.set_inheritable(descriptor, False)
    try:
        code = run_watched(_run(folder, socket.socket(fileno=listener), spec, read_options))
    except (ConfigError, OSError) as error:
        sys.stderr.write(f"peercron: {error}\n")
        if not isinstance(error, ConfigError):
            return FAILED
        leave_refusal(lock, spec, str(error))
        return USAGE
    if not code:
        os.ftruncate(lock, 0)  # the next node may start without a pause
    return code


async def _run(folder: Path, listener: socket.socket, spec: NodeSpec, read_options: ReadOptions) -> int:
    received = Signals.unset()
    signals = received.handle()
    try:
        if spec["is_worker"]:
            (folder / node_for_calls.LAST_SPEC).unlink(missing_ok=True)
            from peercron.embedded.host_node.worker import HostWorker

            return await HostWorker(folder, spec, received, read_options(spec["options"])).run(listener, signals)
        return await HostNode(folder, spec, received, read_options).run(listener, signals)
    finally:
        signals.ignore()


class HostNode:
    """The node of the application whose data directory is `folder`."""

    def __init__(self, folder: Path, spec: NodeSpec, received: Signals, read_options: ReadOptions) -> None:
        self._folder, self._spec, self._received, self._read_options = folder, spec, received, read_options
        self._attached = AttachedProcesses()
        if spec.get("only_stores"):
            self._attached.close()
        self._connections = Connections(spec, received, self._attached)
        follow_environment(self._attached)
        self._ports = placement.Ports()
        written = settings_of(spec["options"], is_worker=False)
        placement.refuse_open_ports(spec, written)
        self._written = written.keys()
        self._others = OtherMembers(lambda line: log.warning("other_member", extra={"line": line}))
        #: The addresses of `peers` that belong to this host, and the node's own directory.
        self._listed: list[str] = []
        self._directory = folder
        #: Directory -> address of the other members that this node must run.
        self._voters: dict[Path, str] = {}
        self._record = NodeRecord()
        #: Holds the lock of the record.
        self._record_file: int | None = None

    async def run(self, listener: socket.socket, signals: SignalHandlers) -> int:
        signals.handlers[signal.SIGTERM] = signals.handlers[signal.SIGINT] = self._connections.terminate
        forward_log(self._connections.log, "node", "text", "warning")
        await self._connections.start(listener)
        preparing = asyncio.create_task(self._prepare())
        stopping = asyncio.create_task(self._received.stopping.wait())
        try:
            await asyncio.wait((preparing, stopping), return_when=asyncio.FIRST_COMPLETED)
            if stopping.done():
                return 0
            settings = preparing.result()
            from peercron.daemon.run import Host, run_until_stopped

            host = Host(self._attached, self._serve)
            return await run_until_stopped(settings, self._received, signals, host)
        finally:
            preparing.cancel()
            stopping.cancel()
            self._connections.stop_listening()
            await self._others.close()
            await asyncio.sleep(0)  # sends the last lines of the log

    async def _prepare(self) -> Settings:
        """Choose the address, and wait until the node can start there. Raises ConfigError and OSError."""
        await self._find_addresses()
        self._record = read_record(self._folder)[0] or NodeRecord()
        self._directory = placement.own_directory(self._folder, self._spec, self._listed[0], self._record)
        settings = self._choose_settings()
        forward_log(self._connections.log, settings.name, settings.log_format, settings.log_level)
        forward_job_lines(self._connections, settings)
        if settings.seed is not None:  # the start of a process ends with the first announcement
            seeds = await asyncio.to_thread(import_module, "peercron.daemon.seed")
            await asyncio.to_thread(seeds.check_seed, settings.seed, settings.data_dir)
        self._publish(self._record, serves=False)
        # The imports take most of the start. Meanwhile the loop greets the processes.
        await asyncio.to_thread(_import_node, settings)
        return await self._wait_for_place()

    def _choose_settings(self) -> Settings:
        self._find_voters()
        address, voters = self._choose_address(), [*self._voters.values()]
        words = placement.command_line(self._spec, address, self._directory, voters, self._written)
        flags = self._read_options(words) if self._spec["options"] else placement.own_flags(words)
        settings = replace(load(flags, os.environ), has_parent=True)
        placement.check_founder(self._spec, settings)
        self._record = self._record_of(settings)
        return settings

    async def _find_addresses(self) -> None:
        was_logged = False
        while not (listed := await asyncio.to_thread(placement.own_addresses, self._spec)):
            if not was_logged:
                advice = "if this is the DNS name of all replicas, give expect=N"
                not_found = "DNS has no address for this name, or this host has no route there"
                reason = not_found if self._spec["expect"] else f"this host has no such address; {advice}"
                log.warning("node_waits", extra={"peers": ",".join(self._spec["peers"]), "reason": reason})
                scheme = url_scheme(self._spec["options"], os.environ)
                peers = tuple(self._spec["peers"])
                self._publish(NodeRecord(urls=_urls(scheme, peers), peers=peers), serves=True)
                was_logged = True
            await asyncio.sleep(RESOLVE_S)
        self._listed = listed

    def _find_voters(self) -> None:
        if not self._spec["is_one_host"]:
            self._voters = {placement.directory_of(self._folder, self._spec, each): each for each in self._listed[1:]}
            return
        self._voters = {
            directory: member.address
            for directory, member in old_members(self._directory).items()
            if member.cluster and member.address in self._listed and not has_ended(directory)
        }

    def _choose_address(self) -> str:
        """Keep the address while voters of 0.3.0 are here. Another application's nodes may have their ports."""
        if self._spec["is_given"] or self._voters:
            return self._listed[0]
        if is_in_use(self._directory) and (member := placement.read_member(self._directory)) is not None:
            return member.address
        return self._ports.first_free(self._listed[0], "" if self._record.peers else self._record.address)

    def _record_of(self, settings: Settings) -> NodeRecord:
        spec, scheme = self._spec, settings.http_url.partition(":")[0]
        others = _urls(scheme, [] if spec["is_one_host"] else spec["peers"])
        return replace(
            record_of(settings),
            urls=tuple(dict.fromkeys((settings.http_url, *others))),
            peers=tuple(spec["peers"]) if spec["is_given"] else (),
            directory=self._directory.name if spec["is_one_host"] else "",
        )

    def _publish(self, record: NodeRecord, *, serves: bool) -> None:
        earlier = self._record_file
        self._record_file = write_record(self._folder, record, serves=serves, earlier=earlier)
        if earlier is not None:
            os.close(earlier)
        self._connections.announce(record.address, list(record.urls), serves=serves)

    async def _wait_for_place(self) -> Settings:
        """Wait until the node's directory and ports are free. Meanwhile, the nodes that run here serve the clients."""
        loop, logged = asyncio.get_running_loop(), ""
        published: tuple[str, ...] = ()
        began_s = loop.time()
        while reason := self._obstacle((settings := self._choose_settings()).self_address):
            if reason != logged and loop.time() - began_s > PATIENCE_S:
                log.warning("node_waits", extra={"reason": reason})
                logged = reason
            members = {self._directory: settings.self_address, **self._voters}
            running = [address for directory, address in members.items() if is_in_use(directory)]
            if (urls := _urls(settings.http_url.partition(":")[0], running)) != published:
                self._publish(replace(self._record, urls=urls or self._record.urls), serves=bool(urls))
                published = urls
            await asyncio.sleep(POLL_S)
        return settings

    def _obstacle(self, address: str) -> str:
        """Start the other voters that can start. Return why the node itself cannot, or ""."""
        is_free = not is_in_use(self._directory)
        for directory, each in {self._directory: address, **self._voters}.items():
            if not self._ports.reserve(each) or not (placement.can_listen(each) or is_in_use(directory)):
                advice = "stop that program once, so that this node can take over the data of release 0.3.0"
                advice = advice if self._voters and self._spec["is_one_host"] else "give this one other peers, or none"
                return f"another program uses the port of {each}; {advice}"
        self._start_voters()
        return "" if is_free else f"an ending node still uses {self._directory}"

    def _start_voters(self) -> None:
        for directory, address in self._voters.items():
            self._run_voter(directory, address)

    def _run_voter(self, directory: Path, address: str) -> None:
        """Start another voter of this host, unless it runs already."""
        if not is_in_use(directory):
            members = [each for each in (self._record.address, *self._voters.values()) if each != address]
            options = placement.command_line(self._spec, address, directory, members, self._written - {"self"})
            self._others.start(directory, options, rejoins=not self._spec["is_one_host"])

    async def _serve(self, running: RunningNode) -> None:
        """Let clients find the node, and care for the other members of this host, until the node begins to stop."""
        from peercron.embedded.host_node.migration import Migration

        voters = asyncio.create_task(self._start_voters_as_they_come_free())
        copying = start_task(keep_copy(self._folder))
        try:
            node_for_calls.remember(self._folder, self._spec)
            protocol = self._connections.serve_requests(running.api, running.node.clock)
            self._record = self._record_of(running.node.settings)  # a new node may have dropped TLS
            self._publish(replace(self._record, socket_protocol=protocol), serves=True)
            if self._spec["is_one_host"]:
                await Migration(running.node, self._others, self._run_voter).run()
                for address in self._voters.values():
                    self._ports.release(address)
            await asyncio.Event().wait()
        finally:
            voters.cancel()
            copying.cancel()
            self._connections.stop_listening()
            if self._record_file is not None:
                os.close(self._record_file)
                self._record_file = None

    async def _start_voters_as_they_come_free(self) -> None:
        while waiting := [each for each in self._voters if not self._others.has_started(each)]:
            with suppress(OSError):  # for example, too many files are open; the next try may succeed
                for directory in waiting:
                    self._run_voter(directory, self._voters[directory])
            await asyncio.sleep(POLL_S)


def _import_node(settings: Settings) -> None:
    import_node(with_http=not settings.is_lone)
    import_module("peercron.embedded.host_node.request_connections")


def _urls(scheme: str, peers: Sequence[str]) -> tuple[str, ...]:
    return tuple(f"{scheme}://{beside(peer, HTTP_OFFSET)}" for peer in peers)
