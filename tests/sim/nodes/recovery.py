"""The commands `peercron snapshot save` and `peercron recover` for simulated nodes."""

from __future__ import annotations

from collections.abc import AsyncIterator

from peercron.consensus.journal import Journal
from peercron.consensus.snapshot_store import SnapshotStore
from peercron.daemon.recovery.recovery import SurvivingMember
from peercron.formats.wire.snapshot_file import Header, SnapshotFileWriter
from peercron.node import NodeApi
from peercron.node.restores.snapshot_restore import SnapshotUpload, receive_snapshot
from tests.sim.nodes.host import Host, SimDataDir


async def save(node: NodeApi) -> SnapshotUpload:
    """Return the state of the node as a snapshot file that is ready to be restored."""
    writer = SnapshotFileWriter()
    head = writer.begin(Header("peercron", node.state.index, node.state.generation, 1, 0, "0", 0, 0, 0, 0, 0))
    file = b"".join([head, *(piece for block in node.snapshot_blocks() for piece in writer.write(block)), writer.end()])

    async def pieces() -> AsyncIterator[bytes]:
        yield file

    return await receive_snapshot(pieces())


def recover(host: Host) -> int:
    """Make the stopped node of this host a cluster of its own. Returns the last index that the new log has kept."""
    survivor = SurvivingMember.__new__(SurvivingMember)
    survivor._data_dir = SimDataDir(host.disk, host.cluster.rng, host)
    survivor._identity, survivor._journal = survivor._member(), Journal(host.disk)
    survivor._replica = survivor._open(SnapshotStore(host.disk))
    index = survivor.findings.index
    host.cluster.forget_log(after=index)
    survivor.force_new_cluster(host.wall_ms())
    return index
