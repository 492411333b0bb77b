"""The node's dependencies on its machine: clock, randomness, disks, network, processes. A simulator replaces them."""

from __future__ import annotations

import random
import secrets
from collections.abc import Callable, Collection, Mapping
from typing import Any, Final, Protocol

from peercron.clock import Clock, SystemClock
from peercron.consensus.driver import PeerTransport
from peercron.consensus.file_operations import Disk, FolderDisk
from peercron.consensus.journal import TAIL_ENTRIES_MAX
from peercron.consensus.snapshotter import SNAPSHOT_JOURNAL_BYTES
from peercron.consensus.transport import Listener, PeerAdmission, Transport
from peercron.execution.attached.processes import AttachedProcesses
from peercron.execution.constants import RUNNING_MAX, RUNNING_MAX_MAX
from peercron.execution.guardian_client import unit as guardian_unit
from peercron.execution.interfaces import AttemptResult, ExecutionConfig, Executor
from peercron.execution.leftover_processes import refuse_copy
from peercron.execution.probes.schedule import ProberProtocol
from peercron.execution.probes.single_probe import Prober
from peercron.execution.supervisor import Supervisor
from peercron.formats.wire.frames import credentials_of
from peercron.node.data_dir.data_dir import DataDir, Identity
from peercron.node.history.history_file import HistoryFile, Retention
from peercron.node.membership.disk_use import DiskUse, measure
from peercron.node.membership.non_member_requests import ask_member
from peercron.system.config.settings import Settings
from peercron.system.net.local_users import trusted_senders
from peercron.system.net.tls.certificates import NodeCertificates
from peercron.system.telemetry.job_log import JOB_LOG

#: Path of the history file in the data directory.
HISTORY: Final = "history/runs.db"

OnStarted = Callable[[str, int, int], None]
OnFinished = Callable[[AttemptResult], None]


class Network(PeerTransport, Protocol):
    """The connections to the other members."""

    async def start(self, host: str, port: int) -> None:
        """Listen, and connect to the other members. Raises OSError if the node cannot listen on this address."""

    def listen_at(self, addresses: Collection[str], port: int) -> Mapping[str, OSError]:
        """Listen at these IP addresses from now on. Returns the error of each that is not available."""

    def set_peers(self, peers: Mapping[str, tuple[str, int]], hints: tuple[tuple[str, int], ...] = ()) -> None:
        """Set the addresses of the members by id. `hints` are more addresses at which members may be found."""

    def set_session(self, session: int) -> None:
        """Identify this node with this session number on new connections from now on."""

    def review(self) -> None:
        """Check again which connections are allowed, because the members have changed."""


class NodeDependencies:
    """The real dependencies of a node on this machine.

    Args:
        settings: the settings of the node.
        clock: monotonic and wall time.
        rng: randomness for timeouts.
        certificates: for TLS between members. None: no TLS.
        attached: the processes of the node's application. None: the node is not part of one.
    """

    #: How large the newest segment of the journal must be before a snapshot is taken; see `Snapshotter`.
    journal_bytes_max: int = SNAPSHOT_JOURNAL_BYTES
    #: How many log entries from before a snapshot are kept at most. Followers that lag a little need them.
    tail_entries: int = TAIL_ENTRIES_MAX

    def __init__(
        self,
        settings: Settings,
        *,
        clock: Clock | None = None,
        rng: random.Random | None = None,
        certificates: NodeCertificates | None = None,
        attached: AttachedProcesses | None = None,
    ) -> None:
        self.settings, self._attached = settings, attached
        self.clock: Final = clock or SystemClock()
        self.rng: Final = rng or random.Random()
        self._certificates = certificates

    @property
    def pin(self) -> str:
        """The pin for the tokens that this node gives out. Empty: it runs without --tls auto."""
        return self._certificates.pin if self._certificates is not None else ""

    def data_dir(self) -> DataDir:
        """Open and lock the data directory. Raises DataDirError if the directory cannot be used."""
        refuse_copy(self.settings.data_dir)
        return DataDir(self.settings.data_dir)

    def credential_key(self, data_dir: DataDir) -> bytes:
        """Return the key that signs the HTTP credentials of root and of runs.

        The key is the cluster's secret. If the cluster has none, it is this node's own secret.
        """
        return self.settings.secret or data_dir.own_secret()

    def disk(self) -> Disk:
        """Return the disk for the log and the snapshots."""
        return FolderDisk(self.settings.data_dir / "log", durable=self.settings.durability == "fsync")

    def disk_use(self) -> DiskUse | None:
        """Return how full the disk of the data directory is, or None if that is unknown."""
        return measure(self.settings.data_dir)

    def slice_disk(self) -> Disk:
        """Return the disk for the journal of slices."""
        return FolderDisk(self.settings.data_dir / "slices", durable=self.settings.durability == "fsync")

    def history_file(self, identity: Identity) -> HistoryFile | None:
        """Return the history file without opening it, or None if this node keeps no history."""
        settings = self.settings
        retention = Retention(settings.keep_history_ms, settings.history_bytes_max, settings.keep_audit_ms)
        path, is_durable = settings.data_dir / HISTORY, settings.durability == "fsync"
        return HistoryFile(path, identity.incarnation, retention, self.clock.monotonic, durable=is_durable)

    def fresh_id(self) -> str:
        """Return a random id that no other member has."""
        return secrets.token_hex(8)

    def network(self, identity: Identity, listener: Listener, admission: PeerAdmission) -> Network:
        """Return the transport to the other members. It neither listens nor connects until `start` is called."""
        credentials = credentials_of(
            self.settings.secrets,
            identity.member,
            identity.cluster,
            address=identity.address,
            incarnation=identity.incarnation,
            session=identity.session,
        )
        return Transport(
            credentials,
            {},
            listener,
            admission=admission,
            rng=self.rng,
            certificates=self._certificates,
            senders=None if self.settings.secret else trusted_senders(with_other_hosts=self.settings.trusts_network),
        )

    async def ask_member(self, address: str, request: Mapping[str, Any]) -> Mapping[str, Any]:
        """Ask a member as a node that belongs to no cluster; see `non_member_requests.ask_member`."""
        me = self.settings.self_address
        own = credentials_of(self.settings.secrets, f"{me} (removed)", "", address=me)
        return await ask_member(address, own, request, self._certificates)

    def executor(self, on_started: OnStarted, on_finished: OnFinished) -> Executor:
        """Return the supervisor, which runs this node's attempts."""
        settings = self.settings
        config = ExecutionConfig(
            settings.data_dir,
            settings.name,
            modules=settings.imports,
            import_env=settings.import_env,
            ca=settings.tls_ca,
            running_max=min(settings.runs_max + RUNNING_MAX, RUNNING_MAX_MAX),
            output_bytes_max=settings.output_bytes_max,
            guardian_socket=settings.guardian_socket,
            guardian_outlives_node=not settings.has_parent,
            proxy=settings.proxy,
            attached=self._attached,
            job_log=JOB_LOG.log,
            guardian_on_demand=self._attached is not None,
        )
        return Supervisor(guardian_unit.checked(config), self.clock, on_started, on_finished)

    def prober(self) -> ProberProtocol:
        """Return the object that runs the probes of health checks."""
        return Prober()
