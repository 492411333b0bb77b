"""Snapshot install: brings a follower up to date if the leader has deleted log entries that the follower needs."""

from __future__ import annotations

from peercron.consensus.log_storage import LogStorage, ReplicatedStateMachine
from peercron.consensus.messages import SNAPSHOT_CHUNK_BYTES, Message
from peercron.consensus.own_membership import Membership
from peercron.consensus.raft import Kernel
from peercron.consensus.snapshot_store import SnapshotWriter
from peercron.consensus.snapshot_transfer import SnapshotTransfer
from peercron.consensus.step_output import Outbox
from peercron.consensus.streaming_restore import StreamingRestore


class SnapshotInstall:
    """Handles the messages of snapshot transfers, and installs the snapshot that arrives."""

    def __init__(
        self,
        kernel: Kernel,
        outbox: Outbox,
        membership: Membership,
        storage: LogStorage,
        machine: ReplicatedStateMachine,
    ) -> None:
        self._kernel, self._outbox, self._membership = kernel, outbox, membership
        self._storage, self._machine = storage, machine
        self._transfer = SnapshotTransfer(storage.snapshots, self._open_writer)
        self._restore: StreamingRestore | None = None
        #: Peer -> (index, term) of the last snapshot that was completely sent to this peer.
        self._sent_whole: dict[str, tuple[int, int]] = {}

    def offer(self, peer: str) -> None:
        """Offer the newest snapshot to a follower. If there is none yet, ask the snapshotter to write one."""
        offer = self._transfer.offer(self._kernel.term)
        if offer is not None:
            self._outbox.send(peer, offer)
        else:
            self._storage.snapshot_wanted = True

    def on_offer(self, peer: str, message: Message) -> None:
        """Request the leader's snapshot if it is newer than this member's state."""
        kernel = self._kernel
        if message["term"] == kernel.term and peer == kernel.leader and message["index"] > kernel.applied:
            for request in self._transfer.on_offer(message, kernel.now_s):
                self._outbox.send(peer, request)

    def on_get(self, peer: str, message: Message) -> None:
        """Send a chunk of a snapshot."""
        answer = self._transfer.serve(message)
        if answer is None:
            return
        self._outbox.send(peer, answer)
        self._storage.snapshot_sent_s = self._kernel.now_s
        snapshot = (answer["index"], answer["last_term"])
        if answer["offset"] == 0 and self._sent_whole.get(peer) == snapshot:
            # The peer got the whole file and requests it again. So this member's file is probably damaged.
            self._storage.snapshot_wanted = True
        if len(answer["data"]) < SNAPSHOT_CHUNK_BYTES:
            self._sent_whole[peer] = snapshot

    def on_chunk(self, peer: str, message: Message) -> None:
        """Store a chunk. After the last chunk, install the snapshot if its digest is right."""
        writer, requests = self._transfer.on_chunk(message, self._kernel.now_s)
        for request in requests:
            self._outbox.send(peer, request)
        if writer is None:
            return
        self._install(writer)
        if peer == self._kernel.leader:
            self._outbox.acknowledge(peer, writer.index + 1, matched=True)

    def step(self) -> None:
        """Drop an unfinished download if this member has meanwhile applied all entries that the snapshot covers."""
        if self._transfer.drop_download(self._kernel.applied):
            self._restore = None

    def _open_writer(self, index: int, term: int) -> SnapshotWriter:
        writer = self._storage.snapshots.writer(index, term)
        self._restore = StreamingRestore(self._machine.restoration())
        writer.on_write = self._restore.feed
        return writer

    def _install(self, writer: SnapshotWriter) -> None:
        """Make the snapshot durable, restore the state from it, and then drop the entries that it covers.

        Raises:
            TooOld: a newer version wrote the snapshot. The snapshot file is then removed, and the log stays unchanged.
        """
        storage = self._storage
        storage.before_install()
        info = writer.finish()
        restore, self._restore = self._restore, None
        assert restore is not None, "_open_writer sets `_restore` for each writer"
        try:
            configuration = storage.read_configuration(info)
            restore.take_over()
        except Exception:
            storage.snapshots.remove(info)
            raise
        storage.journal.begin_segment(info.index, info.term)
        configurations = storage.configurations_from(info.index, configuration)
        self._kernel.skip_to(info.index)
        self._membership.replace(configurations)
        storage.snapshot_published(info.index)
        storage.after_install()
