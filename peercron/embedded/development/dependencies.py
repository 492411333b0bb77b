"""The dependencies of a node that keeps its log in memory, has no other members, and starts no processes."""

from __future__ import annotations

import os
from collections.abc import Collection, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

from peercron.consensus.file_operations import Disk, Reserved
from peercron.consensus.transport import Listener, PeerAdmission
from peercron.core.model.health_checks import Probe
from peercron.embedded.development.executor import InProcessExecutor
from peercron.execution.attached.processes import AttachedProcesses
from peercron.execution.interfaces import ExecutionConfig, Executor
from peercron.execution.probes.schedule import ProberProtocol
from peercron.execution.probes.single_probe import Result
from peercron.node.data_dir.data_dir import DataDir, Identity
from peercron.node.injected_dependencies import Network, NodeDependencies, OnFinished, OnStarted
from peercron.system.config.settings import Settings
from peercron.system.config.timeouts import Timers

_DAY_MS: Final = 86_400_000
#: No other member could take a run over. So the session outlasts a breakpoint, and the sleep of a laptop.
TIMERS: Final = Timers(50, 200, 250, lease_ms=32 * _DAY_MS, renew_ms=1_000, stop_ms=30 * _DAY_MS, kill_ms=31 * _DAY_MS)


@dataclass(frozen=True, slots=True, kw_only=True)
class DevelopmentSettings(Settings):
    @property
    def timers(self) -> Timers:
        return TIMERS


class MemoryDisk:
    """Implements `consensus.file_operations.Disk`. Snapshots bound its size, as they do that of a folder."""

    def __init__(self) -> None:
        self._files: dict[str, bytearray] = {}

    def names(self) -> list[str]:
        return sorted(self._files)

    def size(self, name: str) -> int:
        return len(self._file(name))

    def read(self, name: str, offset: int = 0, length: int = -1) -> bytes:
        return bytes(self._file(name)[offset : None if length < 0 else offset + length])

    def append(self, name: str, data: bytes) -> None:
        self._files.setdefault(name, bytearray()).extend(data)

    def sync(self, name: str) -> None:
        """Do nothing, because nothing is durable."""

    def truncate(self, name: str, size: int) -> None:
        del self._file(name)[size:]

    def overwrite(self, name: str, offset: int, data: bytes) -> None:
        self._file(name)[offset : offset + len(data)] = data

    def reserve(self, name: str, size: int, *, at_least: int = 0) -> Reserved:
        return Reserved()

    def publish(self, name: str, final: str) -> None:
        self._files[final] = self._file(name)
        del self._files[name]

    def remove(self, name: str) -> None:
        self._files.pop(name, None)

    def close(self) -> None:
        """Do nothing, because no resource is open."""

    def _file(self, name: str) -> bytearray:
        if (found := self._files.get(name)) is None:
            raise FileNotFoundError(name)
        return found


class MemoryDataDir(DataDir):
    """A data directory whose identity and notes end with the process."""

    def __init__(self, path: Path) -> None:
        self.path = path
        self._notes: dict[str, str] = {}

    def close(self) -> None:
        """Do nothing, because no resource is open."""

    def read_note(self, name: str) -> str | None:
        return self._notes.get(name)

    def remove_note(self, name: str) -> None:
        self._notes.pop(name, None)

    def _place(self) -> str:
        return f"process {os.getpid()}"

    def _machine(self) -> str:
        return ""

    def _store(self, text: str, name: str) -> None:
        self._notes[name] = text

    def _load(self) -> str | None:
        return self._notes.get("identity.json")


class NoNetwork:
    """Implements `Network` for the only member of a cluster."""

    async def start(self, host: str, port: int) -> None: ...
    def set_peers(self, peers: Mapping[str, tuple[str, int]], hints: tuple[tuple[str, int], ...] = ()) -> None: ...
    def set_session(self, session: int) -> None: ...
    def review(self) -> None: ...

    def listen_at(self, addresses: Collection[str], port: int) -> Mapping[str, OSError]:
        return {}

    def send(self, peer: str, message: Mapping[str, Any]) -> None: ...
    async def close(self) -> None: ...


class NoProber:
    """Fails each probe, so that nothing is called healthy without a look."""

    async def look(self, probe: Probe, host: str, timeout_s: float) -> Result:
        return Result(well=False, detail="health checks need a node on Linux")

    async def close(self) -> None: ...


class DevelopmentDependencies(NodeDependencies):
    """`processes` gets one process: the one in which the node runs."""

    def __init__(self, settings: Settings, processes: AttachedProcesses) -> None:
        super().__init__(settings)
        self._processes, self._log = processes, MemoryDisk()

    def data_dir(self) -> DataDir:
        return MemoryDataDir(self.settings.data_dir)

    def disk(self) -> Disk:
        return self._log

    def slice_disk(self) -> Disk:
        return MemoryDisk()

    def network(self, identity: Identity, listener: Listener, admission: PeerAdmission) -> Network:
        return NoNetwork()

    def executor(self, on_started: OnStarted, on_finished: OnFinished) -> Executor:
        config = ExecutionConfig(self.settings.data_dir, self.settings.name)
        return InProcessExecutor(config, self._processes, self.clock, on_started, on_finished)

    def prober(self) -> ProberProtocol:
        return NoProber()
