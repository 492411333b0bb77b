"""Disaster recovery: turns one surviving member into a new cluster, when the majority is lost for good.

Recovery appends a new configuration to the survivor's log. In this configuration the survivor is the only member, so
all entries in its log count as committed. So the cluster keeps every acknowledged write that reached the survivor.

The new cluster gets another id, so the old members are refused if they come back. It also gets the next generation, so
all its fencing tokens are larger than those of the old cluster.
"""

from __future__ import annotations

import hashlib
import random
from dataclasses import replace
from pathlib import Path
from typing import Final

from peercron.consensus.configurations import decode, encode
from peercron.consensus.file_operations import FolderDisk
from peercron.consensus.journal import JournalDamaged
from peercron.consensus.log_entry import BATCH, CONFIGURATION, Entry
from peercron.consensus.log_storage import LogStorage
from peercron.consensus.replica import Replica
from peercron.consensus.snapshot_store import SnapshotDamaged, SnapshotStore
from peercron.core.model.members import Configuration, Role
from peercron.core.struct_rows import as_struct
from peercron.errors import DataDirError
from peercron.formats.wire.snapshot import SnapshotUnreadable
from peercron.formats.wire.untyped_msgpack import unpack
from peercron.node.data_dir.data_dir import (
    IDENTITY,
    RETIRED,
    RETIRED_STEPS,
    DataDir,
    Identity,
    IdentityDamaged,
    cluster_name,
)
from peercron.node.data_dir.data_replacement import finish_replacement, is_being_replaced, restore_owner
from peercron.node.data_dir.open_data_dir import LOG_LOST, is_log_lost, open_journal
from peercron.node.membership.successor import PREDECESSOR
from peercron.node.replication.state_machine import StateMachine
from peercron.system.config.timeouts import PROFILES
from peercron.system.host.file_status import exists

#: Number of hexadecimal digits at the end of a cluster id.
ID_DIGITS: Final = 12
#: Files in the data directory of a running replica. It writes the first, with the cluster's name, while it has no
#: majority. If it finds the second, it recovers the cluster. Stopping it instead would end its container, and its data.
MAJORITY_LOST, RECOVERY_REQUESTED = "majority-lost", "recovery-requested"
#: The errors of data that a node refuses to start from.
DAMAGE: Final = (JournalDamaged, SnapshotDamaged, SnapshotUnreadable, IdentityDamaged)


class DataDamaged(DataDirError):
    """The data of a member cannot be read. `damaged_data` has the ways out."""

    def __init__(self, path: Path, damage: Exception | str) -> None:
        super().__init__(f"{path} is damaged: {damage}")
        self.damage = str(damage)


class AwaitsPeers(DataDirError):
    """The node has given up its data, and gets it from the other members at its next start."""


@as_struct
class Findings:
    """Summary of a data directory, so that the operator can choose among several survivors.

    The survivor with the largest `(term, index)` has every acknowledged write that the others have.
    """

    cluster: str
    member: str
    address: str
    #: Term and index of the last entry of the member's log.
    term: int
    index: int
    #: The names of the members, from the newest configuration in the log.
    members: tuple[str, ...]
    recoveries: int
    #: The name of `member`, or its id if the configuration lacks it.
    name: str


class SurvivingMember:
    """The data directory of a stopped node. This process locks the directory, so that the node cannot start during the
    recovery.

    Args:
        path: the data directory.

    Raises:
        DataDirError: the directory does not belong to a member, or its node is still running.
        DataDamaged: its log or its identity is unreadable.

    Example:
        >>> survivor = SurvivingMember(Path("peercron-data/a"))          # doctest: +SKIP
        >>> survivor.findings.members                             # doctest: +SKIP
        ('a', 'b', 'c')
        >>> survivor.force_new_cluster()                          # doctest: +SKIP
    """

    def __init__(self, path: Path) -> None:
        if not exists(path / IDENTITY) and not is_being_replaced(path):
            raise DataDirError(f"{path} is not the data directory of a member: it has no identity.json")
        self._data_dir = DataDir(path)
        self._log_disk: FolderDisk | None = None
        try:
            finish_replacement(path)
            self._identity = self._member()
            self._log_disk = disk = self._disk()
            self._journal = open_journal(disk, self._identity)
            self._replica = self._open(SnapshotStore(disk))
        except DAMAGE as error:
            self.close()
            raise DataDamaged(path, error) from error
        except BaseException:
            self.close()
            raise

    @property
    def findings(self) -> Findings:
        index, term = self._journal.last
        configuration = self._replica.configuration
        return Findings(
            cluster_name(self._identity.cluster),
            self._identity.member,
            self._identity.address,
            term,
            index,
            tuple(seat.name for seat in configuration.seats),
            configuration.recoveries,
            seat.name if (seat := configuration.seat(self._identity.member)) else self._identity.member,
        )

    def force_new_cluster(self, now_ms: int = 0) -> None:
        """Make this member the only one of a new cluster. The new cluster has all entries of the member's log.

        The new cluster id is saved first, and the new configuration second. In the other order, a crash between the two
        writes would let this member lead the old cluster alone. After a crash, the recovery must be repeated.

        Args:
            now_ms: the wall clock, for the events of the recovery. 0: they get the time of the last command.
        """
        state = self._machine.state  # that of the snapshot, whose entries are known to be committed
        configuration = replace(self._alone(), at_ms=now_ms, committed=(state.index, state.now_ms))
        self._data_dir.remove_note(RETIRED)
        self._data_dir.remove_note(RETIRED_STEPS)
        self._data_dir.write(replace(self._identity, cluster=next_cluster(self._identity, configuration.recoveries)))
        journal = self._journal
        term = max(journal.getCurrentTerm(), journal.last[1]) + 1
        journal.setCurrentTerm(term, self._identity.member)
        journal.add(encode(configuration), journal.last[0] + 1, term)
        journal.mark_complete()
        journal.flush()

    def close(self) -> None:
        if self._log_disk is not None:
            self._log_disk.close()
        restore_owner(self._data_dir.path)
        self._data_dir.close()

    def _member(self) -> Identity:
        identity = self._data_dir.read()
        if identity is None or not identity.cluster:
            if self._data_dir.read_note(PREDECESSOR) is not None:
                raise AwaitsPeers(f"{self._data_dir.path} gets its data from the other members when its node starts")
            raise DataDirError(f"{self._data_dir.path} belongs to a node that has not joined a cluster yet")
        return identity

    def _disk(self) -> FolderDisk:
        """Return the folder of the log.

        Raises DataDirError if the folder has no log files, because opening it would then create an empty log.
        """
        folder = self._data_dir.path / "log"
        if not any(folder.glob("wal-*.log")):
            if is_log_lost(self._identity):
                raise JournalDamaged(LOG_LOST)
            raise DataDirError(f"{folder} holds no log, so a new cluster cannot be started from this node")
        return FolderDisk(folder)

    def _open(self, store: SnapshotStore) -> Replica:
        self._machine = machine = StateMachine(self._identity.member)
        storage = LogStorage(self._journal, store)
        return Replica(self._identity.member, storage, machine, PROFILES["lan"], random.Random(0), now_s=0.0)

    def _alone(self) -> Configuration:
        before = self._replica.configuration
        seat = before.seat(self._identity.member)
        if seat is None:
            raise DataDirError(
                f"{self._data_dir.path} belongs to {self._identity.member}, which is not a member of its cluster: "
                "it was removed, or has not received its first snapshot yet"
            )
        return Configuration((replace(seat, role=Role.VOTER),), before.recoveries + 1)


def apply_entry(machine: StateMachine, entry: Entry) -> None:
    """Apply an entry of a stopped node's log. Raises TooOld."""
    command, index, _ = entry
    if command[:1] == CONFIGURATION:
        machine.configured(decode(command))
    elif command[:1] == BATCH:
        machine.apply(index, *unpack(command[len(BATCH) :])[1:])


def next_cluster(identity: Identity, recoveries: int) -> str:
    """Return the id of the cluster that a recovery makes of this member."""
    digest = hashlib.sha256(f"{identity.cluster}\n{identity.member}\n{recoveries}".encode()).hexdigest()
    return f"{cluster_name(identity.cluster)}-{digest[:ID_DIGITS]}"


def node_directory(path: Path) -> Path:
    """Return `path`, or the data directory of the only node in it, as in the `data_dir` of an application."""
    inner = [] if exists(path / IDENTITY) else [file.parent for file in path.glob(f"*/{IDENTITY}")]
    return inner[0] if len(inner) == 1 and not is_being_replaced(path) else path


def running_replica(path: Path) -> str | None:
    """Return the name of its cluster if a running replica without a majority uses this directory, and else None."""
    try:
        cluster = (path / MAJORITY_LOST).read_text(encoding="utf-8")
        DataDir(path).close()
    except OSError:
        return None
    except DataDirError:
        return cluster
    return None


def request_recovery(path: Path) -> None:
    """Ask the running replica to recover its cluster. Raises DataDirError."""
    try:
        (path / RECOVERY_REQUESTED).touch()
    except OSError as error:
        raise DataDirError(f"{path} cannot be written: {error.strerror}; run this as the user of the node") from error
