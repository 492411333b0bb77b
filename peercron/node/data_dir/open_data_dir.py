"""Opens a node's data at its start: the identity and the log. Also builds the node's description for the cluster."""

from __future__ import annotations

import logging
from collections.abc import Callable
from functools import partial
from typing import Final

from peercron.consensus.configurations import founding
from peercron.consensus.damaged_log import DamagedLog
from peercron.consensus.file_operations import Disk
from peercron.consensus.journal import Journal, JournalDamaged
from peercron.consensus.log_entry import BLANK
from peercron.consensus.log_storage import LogStorage
from peercron.consensus.replica import Replica
from peercron.consensus.snapshot_store import SnapshotStore
from peercron.core import feature_level
from peercron.core.model.members import Configuration, MemberInfo, Role, Seat
from peercron.errors import DataDirError
from peercron.node.data_dir.data_dir import DataDir, Identity, cluster_id
from peercron.node.injected_dependencies import NodeDependencies
from peercron.node.membership.rejoin import delete_log
from peercron.node.replication.state_machine import StateMachine
from peercron.system.config.settings import Settings
from peercron.system.net.address import peer_names
from peercron.system.service_steps import SEE_DATA_DIR, advised, change_setting
from peercron.version import __version__

log = logging.getLogger(__name__)

#: This file exists while `discard_founding` works.
DISCARDING: Final = "discarding"
LOG_LOST: Final = "the files of its log are missing"


def identify(settings: Settings, dependencies: NodeDependencies, data_dir: DataDir) -> Identity:
    """Return the node's identity from its data directory. A new node gets a new identity.

    Raises:
        ConfigError, DataDirError: the settings contradict the data directory.
    """
    _accept_corrected_founders(settings, dependencies, data_dir)
    identity = data_dir.identify(settings.cluster, settings.self_address, settings.peers, dependencies.fresh_id)
    if settings.peers and set(settings.peers) != set(identity.founders):
        reason = (
            f"the cluster was founded by {', '.join(identity.founders)} and has kept its own list of members since"
            " then; --peers only tells this node where to look for members"
        )
        log.info("peers_not_needed", extra={"reason": reason})
    return identity


def _accept_corrected_founders(settings: Settings, dependencies: NodeDependencies, data_dir: DataDir) -> None:
    """Delete a founder's log and found a new cluster if its --peers, --self or --cluster has changed.

    Does nothing if another member may already rely on the founder's log; see `never_took_part`.
    """
    known = data_dir.read()
    if known is None or not known.founded or settings.self_address not in settings.peers:
        return
    cluster = cluster_id(settings.cluster, settings.peers)
    if (known.cluster, known.member) == (cluster, settings.self_address):
        return
    if not never_took_part(dependencies, known.member):
        return
    discard_founding(dependencies, data_dir)
    data_dir.found(settings.cluster, settings.self_address, settings.peers, dependencies.fresh_id)
    reason = f"this node never had a leader in the cluster of {', '.join(known.founders)}"
    log.info("founded_again", extra={"peers": ",".join(settings.peers), "reason": reason})


def discard_founding(dependencies: NodeDependencies, data_dir: DataDir) -> None:
    """Delete the log and the identity of a founder that never took part, so that its data directory counts as new.

    If the process crashes meanwhile, the file DISCARDING remains, and the next start must call this again.
    """
    data_dir.write_note(DISCARDING, "")
    delete_log(dependencies)
    data_dir.forget()
    data_dir.remove_note(DISCARDING)


def never_took_part(dependencies: NodeDependencies, member: str) -> bool:
    """Return whether a founder's log has only the founding entry, and the founder has voted for no other member.

    If so, no other member relies on the founder's log.
    """
    disk = dependencies.disk()
    try:
        if not any(name.startswith("wal-") for name in disk.names()):
            return False  # the log files were deleted, so it is unknown whether this node took part
        journal = Journal(disk)
        return journal.last[0] == 1 and journal.getVotedForNodeId() in (None, member)
    finally:
        disk.close()


def is_log_lost(identity: Identity) -> bool:
    """Return whether this member must not begin a new log if it has none.

    The only founder would lead an empty cluster under the old id. Any other member waits for the log of its peers.
    """
    return identity.founded_alone and identity.session > 0


def open_journal(disk: Disk, identity: Identity, opener: Callable[..., Journal] = Journal) -> Journal:
    """Open the journal. A flipped bit in its last frame is damage only if this member is the only voter."""
    try:
        return opener(disk, is_alone=True)
    except JournalDamaged:
        found = DamagedLog(disk).configuration()
        if identity.founded_alone if found is None else found[1].voters == (identity.member,):
            raise
    return opener(disk, is_alone=False)


def open_replica(dependencies: NodeDependencies, identity: Identity, machine: StateMachine) -> Replica:
    """Open the log and the snapshots in the data directory and return the consensus that uses them.

    Raises:
        DataDirError: the node's address belongs to another member.
        JournalDamaged, SnapshotDamaged: the data cannot be read.
        TooOld: a newer version wrote the data.
    """
    disk = dependencies.disk()
    if is_log_lost(identity) and not any(name.startswith("wal-") for name in disk.names()):
        disk.close()
        raise JournalDamaged(LOG_LOST)
    first_entry = founding(founders(identity.founders)) if identity.founded else BLANK
    is_durable = dependencies.settings.durability == "fsync"
    opener = partial(Journal, first_entry=first_entry, tail_entries=dependencies.tail_entries, durable=is_durable)
    journal = open_journal(disk, identity, opener)
    storage, now_s = LogStorage(journal, SnapshotStore(disk)), dependencies.clock.monotonic()
    timers = dependencies.settings.timers
    replica = Replica(identity.member, storage, machine, timers, dependencies.rng, now_s)
    _check_address(dependencies.settings, identity, replica.configuration)
    return replica


def founders(addresses: tuple[str, ...]) -> Configuration:
    """Return the first configuration of a cluster with these founders. All founders compute the same one."""
    # The names are made from the addresses, because the other founders do not know the --name of this node.
    names = peer_names(addresses)
    return Configuration(tuple(Seat(address, names[address], address) for address in sorted(addresses)))


def member_info(settings: Settings, identity: Identity, name: str, role: Role) -> MemberInfo:
    """Return what this node tells the cluster about itself when it opens a session."""
    return MemberInfo(
        identity.member,
        name,
        identity.address,
        settings.http_advertised,
        settings.dc,
        settings.tags,
        role,
        __version__,
        feature_level.LEVEL,
        identity.incarnation,
        settings.runs_max,
        lost_after_max_ms=settings.lost_after_max_ms,
    )


def _check_address(settings: Settings, identity: Identity, configuration: Configuration) -> None:
    """Raise DataDirError if another member has this node's address."""
    own = configuration.seat(identity.member)
    for seat in configuration.seats:
        if seat.address == identity.address and seat.id != identity.member:
            owner = own.address if own is not None else identity.member
            reason = (
                f"{settings.data_dir} belongs to {owner}, but this node is {identity.address}, which is the address of "
                f"member {seat.name}; check --self and --data-dir"
            )
            raise DataDirError(advised(reason, SEE_DATA_DIR, change_setting("--self")))
