"""The hosts of workers. Each runs the real `Worker`, and an init system that starts it again when it exits."""

from __future__ import annotations

import random
from collections.abc import Callable
from pathlib import Path
from typing import Any, Final

from peercron.core.commands.tokens import CreateToken
from peercron.core.model.tokens import Scope
from peercron.errors import Expelled, PeercronError, Refused
from peercron.formats.api.credentials import digest_of
from peercron.formats.wire.worker_messages import REMOVED
from peercron.system.config.worker_settings import WorkerSettings
from peercron.worker.injected_dependencies import OnFinished, OnStarted, WorkerDependencies
from peercron.worker.outputs.unsent_outputs import Unsent, UnsentOutputs
from peercron.worker.worker import Worker
from tests.sim.nodes.cluster import Cluster
from tests.sim.nodes.guardian import PLACES, Guardian, SimSupervisor
from tests.sim.nodes.host import BootDisk, Host, Process, SimDataDir
from tests.sim.nodes.workers.connections import HTTP_PORT, SimConnector, listen
from tests.sim.simulated_disk import SimDisk

#: The workers of the first group keep their data directories. Those of the second are ephemeral.
WEB, APP = "web", "app"
TOKENS: Final = {WEB: "pcr_" + "1" * 40, APP: "pcr_" + "2" * 40}
CREATE_TOKENS: Final = (
    CreateToken("admin", digest_of("pcr_" + "0" * 40), (Scope.ADMIN,)),
    *(CreateToken(group, digest_of(token), (Scope.WORKER,), group=group) for group, token in TOKENS.items()),
)


class SimWorkerDependencies(WorkerDependencies):
    def __init__(self, process: WorkerProcess) -> None:
        super().__init__(process.settings, clock=process.clock, rng=random.Random(process.host.cluster.rng.random()))
        self._process = process

    def data_dir(self) -> SimDataDir:
        return SimDataDir(BootDisk(self._process), self.rng, self._process.host)

    def disk_fault(self, data_dir: Path, *, tries_writing: bool) -> str:
        return ""

    def random_hex(self, size: int) -> str:
        return self.rng.randbytes(size).hex()

    def connector(self) -> SimConnector:
        return SimConnector(self._process, self.settings.token)

    def executor(self, data_dir: Path, on_started: OnStarted, on_finished: OnFinished) -> SimSupervisor:
        self._process.supervisor = SimSupervisor(self._process, on_started, on_finished)
        return self._process.supervisor


class UnsentInMemory(UnsentOutputs):
    """Uses no files: the simulation writes no outputs that could be sent."""

    def load(self) -> None:
        pass

    def save(self, unsent: Unsent) -> None:
        self.all[unsent.key] = unsent

    def drop(self, key: tuple[str, int]) -> None:
        self.all.pop(key, None)


class WatchedWorker(Worker):
    """A worker that tells the simulation about each extension of its lease."""

    process: WorkerProcess

    def lease_extended(self, stop_at_s: float, kill_at_s: float, renew_s: float) -> None:
        super().lease_extended(stop_at_s, kill_at_s, renew_s)
        host = self.process.host
        sent_s = host.world_s(self.session._lease.begins_s)
        host.fleet.on_confirmed(self.process, (self.id, self._file.identity.session), sent_s)


class WorkerProcess(Process):
    """The process of a worker, from its start to its death."""

    host: WorkerHost
    worker: WatchedWorker | None = None

    def _settings(self) -> WorkerSettings:
        host = self.host
        return WorkerSettings(
            addresses=tuple(f"http://{name}:{HTTP_PORT}" for name in host.voters or host.cluster.hosts),
            name=host.node_name,
            data_dir=Path("/"),
            token=TOKENS[host.group],
            insecure=True,
            ephemeral=host.is_ephemeral,
            runs_max=PLACES,
            stop_wait_ms=5_000 if host.is_ephemeral else 1_000,
        )

    def _begin(self) -> None:
        self.worker = WatchedWorker(self.settings, SimWorkerDependencies(self))
        self.worker.process = self
        self.worker._deliveries.unsent = UnsentInMemory(Path("/"))
        self.loop.create_task(self._work(self.worker))

    async def _work(self, worker: Worker) -> None:
        await worker.start()
        self.started = True
        await worker.ended.wait()
        if not self.stopping:
            self.stopping = True
            await worker.stop()
            self.host.exited(worker.error)

    @property
    def serves(self) -> bool:
        """Whether the worker has had a lease, and a voter serves it now."""
        return self.started and not self.stopping and self.worker.ready.is_set() and not self.worker.session.problem

    def tell_guardian(self, guardian: Guardian, order: dict[str, Any]) -> None:
        if order["do"] == "stop" and order["key"] in guardian.attempts:
            self.host.fleet.on_stop(guardian.attempts[order["key"]].ran)
        super().tell_guardian(guardian, order)


class WorkerHost(Host):
    """The machine of a worker. That of an ephemeral worker is used only once."""

    process: WorkerProcess | None
    process_type = WorkerProcess

    def __init__(self, fleet: Fleet, name: str, group: str, node_name: str = "") -> None:
        super().__init__(fleet.cluster, name, node_name)
        self.fleet, self.group, self.is_ephemeral = fleet, group, group == APP
        #: True: an operator has tried to remove the worker of this host.
        self.may_be_removed = False
        #: The hosts that --addr names. Empty: those of the cluster at each start.
        self.voters: tuple[str, ...] = ()

    def kill(self, *, power: bool = False) -> None:
        self.retired |= self.is_ephemeral and self.up
        super().kill(power=power)

    def signal(self, back_after_s: float, *, restart: bool = False) -> None:
        """Send SIGTERM or SIGUSR2, and start the worker again some time after its exit."""
        process = self.process
        if process is None or not process.started or process.stopping:
            return
        process.stopping = True
        self.cluster.note("restart" if restart else "stop", self.name)

        async def stop() -> None:
            await process.worker.stop(restart=restart)
            self.kill()
            self.cluster.time.after(back_after_s, self.start)

        process.loop.call_soon(lambda: process.loop.create_task(stop()))

    def exited(self, error: PeercronError | None) -> None:
        """Retire the loser of two copies, install a removed worker anew, and take any other exit as a violation."""
        self.cluster.note("exits", self.name, error)
        self.kill()
        if isinstance(error, Expelled) and self.name in self.cluster.copies:
            self.retired = any(host.node_name == self.node_name for host in self.fleet.active if host is not self)
        elif isinstance(error, Refused) and error.code == REMOVED and self.may_be_removed:
            self.disk = SimDisk(self.cluster.rng)
        else:
            self.cluster.violation("worker exits", f"{self.name}: {error!r}")
        self.cluster.time.after(1.0, self.start)


class Fleet:
    """All hosts of workers. Create it before the members start, because it lets them serve workers."""

    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self.hosts: dict[str, WorkerHost] = {}
        self.lease_s = cluster.plan.timers.worker_lease_ms / 1000
        #: Called with a process, its session, and when it has sent the heartbeat that is now confirmed.
        self.on_confirmed: Callable[[WorkerProcess, tuple[str, int], float], None] = lambda *_: None
        #: Called with each attempt that a worker stops because of its assignments.
        self.on_stop: Callable[[Any], None] = lambda _: None
        cluster.secret = b"the secret of the cluster"
        cluster.on_start.append(listen)

    @property
    def active(self) -> list[WorkerHost]:
        return [host for host in self.hosts.values() if not host.retired]

    def add(self, group: str, node_name: str = "") -> WorkerHost:
        """Add a host whose worker is not started yet."""
        host = WorkerHost(self, f"{group}{len(self.hosts) + 1}", group, node_name)
        self.hosts[host.name] = host
        return host

    def copy_of(self, original: WorkerHost) -> WorkerHost:
        """Add a host with a copy of this host's data directory."""
        twin = self.add(original.group, original.node_name)
        twin.disk.files = {name: bytearray(content) for name, content in original.disk.files.items()}
        twin.disk.synced = {name: len(content) for name, content in twin.disk.files.items()}
        self.cluster.copies |= {original.name, twin.name}
        self.cluster.note("data directory copied", original.name, twin.name)
        return twin
