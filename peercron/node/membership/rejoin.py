"""Lets a node join again as a new member when its membership has ended, instead of stopping for good (--rejoin)."""

from __future__ import annotations

import logging
from dataclasses import replace
from typing import Final

from peercron.errors import DataDirError
from peercron.node.data_dir.data_dir import DataDir, Identity
from peercron.node.history.forks import Author
from peercron.node.history.history_file import note_old_author
from peercron.node.injected_dependencies import NodeDependencies
from peercron.system.config.settings import Settings

log = logging.getLogger(__name__)

#: Name of the file in the data directory that says why the node's membership has ended.
ENDED: Final = "membership-ended"
#: This file exists if the node has seen a cluster. With --expect, it then founds no other one.
CLUSTER_SEEN: Final = "cluster-seen"
#: A membership that ends for this reason had no handover. So the node keeps its history, and brings it along.
#: The note ENDED in the data directory has only the sentence, also from an older release. So do not reword this.
RECOVERED_ELSEWHERE: Final = "another replica has recovered the cluster"


def prepare_rejoin(settings: Settings, dependencies: NodeDependencies) -> Settings:
    """If the node's membership has ended, delete the node's log, so that the node can join again.

    Returns:
        the settings. If the node must join, `join` has the addresses of the other nodes, and `peers` is empty.

    Raises:
        DataDirError: the data directory cannot be used.
    """
    data_dir = dependencies.data_dir()
    try:
        reason = data_dir.read_note(ENDED)
        if reason is not None:
            log.info("rejoining", extra={"reason": reason})
            data_dir.write_note(CLUSTER_SEEN, "")
            delete_log(dependencies)
            if RECOVERED_ELSEWHERE in reason and (old := data_dir.read()) is not None:
                if (file := dependencies.history_file(old)) is not None:
                    note_old_author(file.path, Author(old.cluster, old.member))
                data_dir.forget()
                data_dir.write(Identity("", dependencies.fresh_id(), old.incarnation, settings.self_address, (), 0))
            else:
                data_dir.forget()
                data_dir.newcomer(settings.self_address, dependencies.fresh_id)
            data_dir.remove_note(ENDED)
        identity = data_dir.read()
    finally:
        data_dir.close()
    others = tuple(peer for peer in settings.peers if peer != settings.self_address)
    if not others or settings.expect or identity is None or identity.cluster:
        return settings
    return replace(settings, peers=(), join=others)


def delete_log(dependencies: NodeDependencies) -> None:
    """Delete the replicated log, the snapshots and the journal of slices."""
    for disk in (dependencies.disk(), dependencies.slice_disk()):
        try:
            for name in disk.names():
                disk.remove(name)
        finally:
            disk.close()


def record_end(data_dir: DataDir, reason: str) -> None:
    """Record in the data directory that the node's membership has ended.

    If the record cannot be written, this only logs a warning. At its next start, the node then tries to connect as the
    old member, is rejected, and writes the record again.
    """
    try:
        data_dir.write_note(ENDED, reason)
    except DataDirError as error:
        log.warning("membership_end_not_recorded", extra={"reason": str(error)})
