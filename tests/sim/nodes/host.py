"""A simulated machine with clocks, a disk, guardians, and the process of a node, which may be killed and restarted."""

from __future__ import annotations

import asyncio
import errno
import random
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Any

from peercron.consensus.file_operations import Disk
from peercron.consensus.journal import Journal, JournalDamaged
from peercron.consensus.messages import ProtocolError
from peercron.consensus.peer_connection import PeerConnection
from peercron.consensus.snapshot_store import SnapshotDamaged, SnapshotStore
from peercron.consensus.transport import Listener, PeerAdmission, Transport
from peercron.core.model.health_checks import CommandProbe, Probe
from peercron.errors import DataDirError
from peercron.execution.probes.schedule import ProberProtocol
from peercron.execution.probes.single_probe import Result
from peercron.formats.wire.frames import Credentials, credentials_of
from peercron.formats.wire.untyped_msgpack import pack
from peercron.node import Node, NodeApi
from peercron.node.data_dir.data_dir import DataDir, Identity
from peercron.node.injected_dependencies import NodeDependencies, OnFinished, OnStarted
from peercron.system.config.settings import PROFILES, Settings, Timers
from tests.core.state_digest import digest
from tests.sim.nodes.event_loop import ProcessLoop
from tests.sim.nodes.guardian import LINE_S, PLACES, Guardian, SimSupervisor
from tests.sim.simulated_disk import Crash, SimDisk

if TYPE_CHECKING:
    from tests.sim.nodes.cluster import Cluster

#: How long a probe of a service takes.
PROBE_S = 0.01
#: UTC milliseconds at simulation time 0.
EPOCH_MS = 1_800_000_000_000


@dataclass(frozen=True, slots=True, kw_only=True)
class SimSettings(Settings):
    """Settings of a simulated node. Each simulation chooses its timeouts (`durations`)."""

    durations: Timers = PROFILES["wan"]

    @property
    def timers(self) -> Timers:
        return self.durations


class HostClock:
    """The clocks of a host as a process reads them. A slow disk lets time pass within a callback."""

    def __init__(self, host: Host, loop: ProcessLoop) -> None:
        self._host, self._loop = host, loop

    def monotonic(self) -> float:
        return self._loop.time()

    def wall_ms(self) -> int:
        return self._host.wall_ms(self._loop.ahead_s)


class BootDisk:
    """The disk of a host, as one process sees it. The disk can be slow. Writes of a dead process raise Crash.

    Implements `peercron.consensus.file_operations.Disk`.
    """

    def __init__(self, process: Process) -> None:
        self._process, self._disk = process, process.host.disk

    def names(self) -> list[str]:
        return self._disk.names()

    def size(self, name: str) -> int:
        return self._disk.size(name)

    def read(self, name: str, offset: int = 0, length: int = -1) -> bytes:
        return self._disk.read(name, offset, length)

    def append(self, name: str, data: bytes) -> None:
        self._living()
        self._disk.append(name, data)

    def sync(self, name: str) -> None:
        self._living()
        self._process.wait_for_disk()
        self._disk.sync(name)

    def truncate(self, name: str, size: int) -> None:
        self._living()
        self._disk.truncate(name, size)

    def overwrite(self, name: str, offset: int, data: bytes) -> None:
        self._living()
        self._process.wait_for_disk()
        self._disk.overwrite(name, offset, data)

    def reserve(self, name: str, size: int, *, at_least: int = 0) -> Any:
        self._living()
        return self._disk.reserve(name, size, at_least=at_least)

    def publish(self, name: str, final: str) -> None:
        self._living()
        self._disk.publish(name, final)

    def remove(self, name: str) -> None:
        self._living()
        self._disk.remove(name)

    def close(self) -> None:
        """Do nothing, because no resource is open."""

    def _living(self) -> None:
        if not self._process.loop.alive:
            raise Crash


class SimDataDir(DataDir):
    """A node's data directory on the simulated disk."""

    def __init__(self, disk: Disk, rng: random.Random, host: Host) -> None:
        self.path, self._disk, self._rng = Path("/"), disk, rng
        self._own_place, self._own_machine, self._files = host.place, host.machine, host.disk

    def close(self) -> None:
        """Do nothing, because no resource is open."""

    def read_note(self, name: str) -> str | None:
        return self._disk.read(name).decode() if name in self._disk.names() else None

    def remove_note(self, name: str) -> None:
        if name in self._disk.names():
            self._disk.remove(name)

    def _place(self) -> str:
        return self._own_place

    def _machine(self) -> str:
        return self._own_machine

    def _random_below(self, limit: int) -> int:
        return self._rng.randrange(limit)

    def _load(self) -> str | None:
        return self._disk.read("identity.json").decode() if "identity.json" in self._disk.names() else None

    def _store(self, text: str, name: str = "identity.json") -> None:
        unfinished = f"{name}.new"
        try:
            if unfinished in self._disk.names():
                self._disk.remove(unfinished)
            self._disk.append(unfinished, text.encode())
            self._disk.sync(unfinished)
            self._disk.publish(unfinished, name)
        except OSError as error:
            if error.errno == errno.ENOSPC and name == "identity.json" and hasattr(self, "_may_overwrite"):
                self._store_identity_in_place(text, error)
                return
            raise DataDirError(f"the data directory cannot be written: {error.strerror}") from error

    def _store_identity_in_place(self, text: str, error: OSError) -> None:
        """Do what a release with a reserve does on a full disk. Its second copy makes that atomic."""
        if "identity.json" not in self._disk.names():
            raise DataDirError(f"the data directory cannot be written: {error.strerror}") from error
        self._files.files["identity.json"] = bytearray(text.encode())
        self._files.synced["identity.json"] = len(text.encode())
        self._files.only_cached.pop("identity.json", None)


class SimDependencies(NodeDependencies):
    def __init__(self, process: Process) -> None:
        super().__init__(process.settings, clock=process.clock, rng=random.Random(process.host.cluster.rng.random()))
        self._process = process
        self.journal_bytes_max = process.host.cluster.plan.journal_bytes_max
        self.tail_entries = process.host.cluster.plan.tail_entries

    def data_dir(self) -> DataDir:
        host = self._process.host
        return SimDataDir(BootDisk(self._process), random.Random(f"{host.name} {host.boots}"), host)

    def credential_key(self, data_dir: DataDir) -> bytes:
        return b"simulated"  # without HTTP, nothing checks this key

    def disk(self) -> Disk:
        return BootDisk(self._process)

    def disk_use(self) -> None:
        """Return None. The numbers of this machine's disk would make the simulation unrepeatable."""

    def slice_disk(self) -> Disk:
        return BootDisk(self._process)

    def history_file(self, identity: Identity) -> None:
        """Return None. A history file needs a thread, and the simulation has none."""

    def fresh_id(self) -> str:
        return f"{self.rng.getrandbits(64):016x}"

    def network(self, identity: Identity, listener: Listener, admission: PeerAdmission) -> Transport:
        network = SimTransport(self._credentials(identity), {}, listener, admission=admission, rng=self.rng)
        network.process = self._process
        return network

    def _credentials(self, identity: Identity) -> Credentials:
        return credentials_of(
            self.settings.secrets,
            identity.member,
            identity.cluster,
            address="",
            incarnation=identity.incarnation,
            session=identity.session,
        )

    def executor(self, on_started: OnStarted, on_finished: OnFinished) -> SimSupervisor:
        self._process.supervisor = SimSupervisor(self._process, on_started, on_finished)
        return self._process.supervisor

    def prober(self) -> ProberProtocol:
        return SimProber(self._process.host)


class SimProber:
    """Simulates the commands of health checks. A command succeeds unless its service is broken on this host.

    Implements `peercron.execution.probes.schedule.ProberProtocol`.
    """

    def __init__(self, host: Host) -> None:
        self._host = host

    async def look(self, probe: Probe, host: str, timeout_s: float) -> Result:
        assert isinstance(probe, CommandProbe), "only commands are simulated"
        await asyncio.sleep(PROBE_S)
        well = probe.argv[1] not in self._host.broken
        return Result(well, "exit code 0" if well else "exit code 1")

    async def close(self) -> None:
        """Do nothing, because no resource is open."""


class SimTransport(Transport):
    """The real transport on the simulated network. Records every message that is sent."""

    process: Process

    async def listen(self, host: str, port: int) -> None:
        await self.process.loop.create_server(lambda: PeerConnection(self, dials=False), host, port)

    def send(self, peer: str, message: Mapping[str, Any]) -> None:
        connection = self._connections.get(peer)
        if connection is None:
            return
        raw, cluster, host = pack(message), self.process.host.cluster, self.process.host
        cluster.said(host.name, peer, raw)
        connection.send(raw)
        if cluster.after_send is not None:
            cluster.after_send(host.name, message["type"])

    def message(self, connection: PeerConnection, message: Any) -> None:
        try:
            super().message(connection, message)
        except ProtocolError as error:
            self.process.host.cluster.violation(
                "protocol", f"{self.process.host.name} got an invalid message from {connection.peer}: {error}"
            )
            raise


class Process:
    """The process of a node, from its start to its death."""

    #: The class of its node. None: the cluster chooses it.
    node_type: Any = None
    digest = staticmethod(digest)

    def __init__(self, host: Host) -> None:
        cluster = host.cluster
        self.host = host
        self.loop = ProcessLoop(
            host.name,
            cluster.time,
            host.local_s,
            host.world_s,
            self._defect,
            self.crash,
            lambda: cluster.rng.uniform(0.000_5, 0.01),
        )
        self.loop.network = cluster.network
        self.clock = HostClock(host, self.loop)
        self.settings = self._settings()
        self.node: Node | None = None
        self.api: NodeApi | None = None
        self.supervisor: SimSupervisor | None = None
        self.started = False
        self.halted: str | None = None
        self.stopping = False
        self.loop.call_soon(self._begin)

    def _settings(self) -> Any:
        host, cluster = self.host, self.host.cluster
        return SimSettings(
            peers=cluster.addresses,
            name_given=True,
            self_address=host.address,
            name=host.node_name,
            http=f"{host.name}:8400",
            data_dir=Path("/"),
            insecure=True,
            secret=cluster.secret,
            runs_max=PLACES,
            stop_wait_ms=1_000,
            durations=cluster.plan.timers,
        )

    def _dependencies(self) -> SimDependencies:
        return SimDependencies(self)

    def _begin(self) -> None:
        try:
            self.node = self.host.cluster.make_node(self, self._dependencies())
        except (JournalDamaged, SnapshotDamaged, DataDirError, OSError) as error:
            self.host.would_not_start(error)
            return
        self.api = NodeApi(self.node)
        self.loop.create_task(self._start(self.node))

    async def _start(self, node: Node) -> None:
        await node.start()
        self.started = True
        for hook in self.host.cluster.on_start:
            hook(self)
        await node.membership.own.ended.wait()
        self.host.expelled(node.membership.own.expelled)
        self.stopping = True
        await node.stop()
        self.host.kill()

    def tell_guardian(self, guardian: Guardian, order: dict[str, Any]) -> None:
        said_s = self.loop.now_s
        self._after(said_s, lambda: guardian.hear(order) if self.loop.died_s >= said_s else None)

    def hear_guardian(self, guardian: Guardian, line: dict[str, Any]) -> None:
        def hear() -> None:
            keeper = self.supervisor.keeper if self.supervisor is not None else None
            if keeper is not None and (keeper.guardian is guardian or guardian in keeper.old):
                keeper.hear(line)

        self._after(self.host.cluster.time.now_s, lambda: self.loop.call_soon(hear))

    def _after(self, from_s: float, act: Any) -> None:
        self.host.cluster.time.at(from_s + LINE_S, act)

    @property
    def serves(self) -> bool:
        """Whether /readyz would succeed."""
        if self.api is None or not self.started or self.stopping:
            return False
        return all(well for _, well, _ in self.api.ready())

    def wait_for_disk(self) -> None:
        slow_s = self.host.slow_s
        if slow_s and self.loop.is_running() and self.loop.now_s < self.host.slow_until_s:
            self.loop.ahead_s += self.host.cluster.rng.uniform(0, slow_s)

    def crash(self) -> None:
        self.host.kill(power=self.host.power_loss)

    def crash_here(self) -> None:
        self.crash()
        raise Crash

    def halt(self, reason: str) -> None:
        """Record that the consensus has stopped. The host restarts the node later."""
        self.halted = reason
        self.host.halted(self, reason)

    def _defect(self, what: str) -> None:
        self.host.cluster.violation("defect", f"{self.host.name}: {what}")


class Host:
    """A machine.

    Args:
        cluster: its cluster.
        name: its name in the network.
        node_name: the name of its node, if that differs from `name`.
    """

    process_type = Process

    def __init__(self, cluster: Cluster, name: str, node_name: str = "") -> None:
        self.cluster, self.name, self.address = cluster, name, f"{name}:7400"
        self.node_name = node_name or name
        #: True: the cluster has expelled the node, and it never starts again.
        self.retired = False
        self.disk = SimDisk(cluster.rng)
        self.rate = 1.0
        self.wall_offset_ms = 0
        self._origin_s = 0.0
        self.process: Process | None = None
        self.guardians: list[Guardian] = []
        #: The guardians of deleted data directories. No node finds them.
        self._orphans: list[Guardian] = []
        #: Stands for the inode of the data directory.
        self._directory = ""
        #: Each disk sync takes a random time up to this.
        self.slow_s = 0.0
        #: Later syncs are fast again, even within a turn of the loop that began before.
        self.slow_until_s = float("inf")
        #: True: the next crash is a power failure.
        self.power_loss = False
        self.boots = self._power_failures = 0
        #: Names of the services whose health checks fail on this host.
        self.broken: set[str] = set()

    def local_s(self, world_s: float) -> float:
        """Convert simulation time to the monotonic clock of this host, which runs a little fast or slow."""
        return 1_000.0 + (world_s - self._origin_s) * self.rate

    def world_s(self, local_s: float) -> float:
        return self._origin_s + (local_s - 1_000.0) / self.rate

    def set_rate(self, rate: float) -> None:
        """Change the speed of the monotonic clock, without a jump."""
        now_s = self.cluster.time.now_s
        local_s, self.rate = self.local_s(now_s), rate
        self._origin_s += now_s - self.world_s(local_s)

    def wall_ms(self, ahead_s: float = 0.0) -> int:
        return EPOCH_MS + round((self.cluster.time.now_s + ahead_s) * 1000) + self.wall_offset_ms

    @property
    def up(self) -> bool:
        return self.process is not None

    @property
    def node(self) -> Node | None:
        return self.process.node if self.process is not None else None

    @property
    def api(self) -> NodeApi | None:
        return self.process.api if self.process is not None else None

    @property
    def place(self) -> str:
        """A text that differs on another machine, and after a power failure.

        It tells a node that its data directory was copied, or that the machine has restarted.
        """
        return f"{self.machine} {self._power_failures}"

    @property
    def machine(self) -> str:
        """A text that differs on another machine, and in another data directory."""
        return f"{self.name}{self._directory}"

    def empty_directory(self) -> None:
        """Replace the data directory of the stopped node with an empty one."""
        assert self.process is None
        self.cluster.note("empty directory", self.name)
        self.disk, self._directory = SimDisk(self.cluster.rng), f"/{self.boots}"
        self._orphans, self.guardians = [*self._orphans, *self.guardians], []

    def switch_off(self) -> None:
        """Cut the power, also if the node is not running. The machine stays off until `switch_on`."""
        self.retired = True
        self.kill(power=True)
        self.cluster.network.powered_off[self.name] = None
        self._end_guardians()

    def switch_on(self) -> None:
        self.retired = False
        self.start()

    def _end_guardians(self) -> None:
        for guardian in (*self.guardians, *self._orphans):
            guardian.die()
        self.guardians.clear()
        self._orphans.clear()

    def start(self) -> None:
        if self.process is None and not self.retired:
            self.boots += 1
            self.cluster.note("start", self.name)
            self.cluster.network.powered_off.pop(self.name, None)
            self.repair_disk()
            self.process = self.process_type(self)

    def repair_disk(self) -> None:
        self.disk.repair()

    def kill(self, *, power: bool = False) -> None:
        """Kill the process. With `power` the whole machine fails, and may lose unsynced data."""
        process, self.process = self.process, None
        if process is None:
            return
        self.cluster.note("power" if power else "kill", self.name)
        process.loop.die()
        self.cluster.dead_processes.append(process)
        self.cluster.on_death(process, power)
        self.disk.before = lambda _: None
        self.cluster.network.died(process.loop, power=power)
        if power:
            self.disk.lose_power()
            self._power_failures += 1
            self._end_guardians()
        else:
            for guardian in self.guardians:
                self.cluster.time.after(LINE_S, guardian.lose_node)

    async def stop(self, process: Process, back_after_s: float, *, restart: bool = False) -> None:
        """Stop the node as SIGTERM or SIGUSR2 does, and start it again later. Must run in the loop of the process."""
        assert process.node is not None
        process.stopping = True
        await process.node.stop(restart=restart)
        if self.process is process:
            self.kill()
            self.cluster.time.after(back_after_s, self.start)

    def pause(self, seconds: float) -> None:
        """Pause the process of the node. Its guardian and its attempts continue."""
        process = self.process
        if process is None:
            return
        process.loop.stop_until(self.cluster.time.now_s + seconds)
        self.cluster.note("pause", self.name, seconds)

    def halted(self, process: Process, reason: str) -> None:
        self.cluster.note("halted", self.name, reason)
        if not reason.startswith("OSError"):
            self.cluster.violation("halted", f"{self.name}: {reason}")
        self.cluster.time.after(self.cluster.rng.uniform(0.5, 3.0), lambda: self._restart(process))

    def expelled(self, reason: str) -> None:
        """Record that the cluster has expelled the node of this host."""
        self.retired = True
        self.cluster.note("expelled", self.name, reason)
        if self.name not in self.cluster.copies:
            self.cluster.violation("expelled", f"{self.name}: {reason}")

    def would_not_start(self, error: Exception) -> None:
        process = self.process
        self.cluster.note("would not start", self.name, error)
        if isinstance(error, OSError) and error.errno == errno.ENOSPC and self._can_start_on_reserve():
            self.cluster.violation("no start on the reserve", f"{self.name}: {error}")
        if isinstance(error, JournalDamaged | SnapshotDamaged):
            self.cluster.violation("damaged", f"{self.name}: {error}")
        self.cluster.time.after(self.cluster.rng.uniform(0.5, 3.0), lambda: self._restart(process))

    def _can_start_on_reserve(self) -> bool:
        """Return whether the log has a reserve, and no snapshot of a leader was left half installed."""
        disk = self.disk
        segment = max((name for name in disk.names() if name.endswith(".log") and name.startswith("wal-")), default="")
        if self.process_type is not Process or disk.allocated.get(segment, 0) < len(disk.files.get(segment, "")) + 100:
            return False
        copy = SimDisk(random.Random(0))
        copy.files = {name: bytearray(content) for name, content in disk.files.items()}
        journal, snapshots = Journal(copy), SnapshotStore(copy).all()
        return all(journal.term_at(info.index) == info.term for info in snapshots[:1])

    def _restart(self, process: Process | None) -> None:
        """Restart the process, like an init system."""
        if self.process is process and process is not None:
            self.kill()
            self.cluster.time.after(0.1, self.start)

    def leads(self, term: int) -> None:
        """Record the leader of a term. Two leaders of one term are a violation."""
        other = self.cluster.leaders.get(term)
        if other is None:
            other = self.cluster.leaders[term] = self.name
            self.cluster.note("leads", self.name, term)
            self.cluster.on_election(self)
        if other != self.name:
            self.cluster.violation("election safety", f"{self.name} and {other} lead term {term}")

    def old_guardians(self) -> list[Guardian]:
        """Return the guardians that a starting node finds. The others have exited, because they hold nothing."""
        self.guardians = [g for g in self.guardians if g.attempts or g.results]
        return self.guardians

    def begin_guardian(self, process: Process) -> Guardian:
        guardian = Guardian(process)
        self.guardians.append(guardian)
        return guardian

    def kill_guardian(self) -> None:
        """Kill the guardian and all attempts of the running node. The node starts another guardian."""
        process = self.process
        keeper = process.supervisor.keeper if process is not None and process.supervisor is not None else None
        if process is None or keeper is None or keeper.guardian is None:
            return
        guardian = keeper.guardian
        if guardian.dead:
            return  # the node has not noticed the death yet
        self.cluster.note("guardian dies", self.name)
        guardian.die()
        self.guardians = [g for g in self.guardians if g is not guardian]
        process.loop.call_soon(keeper.lose)
