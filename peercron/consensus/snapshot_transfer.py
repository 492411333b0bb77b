"""Snapshot transfer: brings a snapshot file from the leader to a follower in chunks.

The leader offers a snapshot, and the follower requests chunks by offset, a few at a time. So heartbeats can pass
between the chunks, and after a broken connection the follower requests only the missing chunks. The follower checks the
digest of the whole file before it uses the snapshot.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from peercron.consensus.messages import SNAPSHOT_CHUNK_BYTES, Message
from peercron.consensus.snapshot_store import SnapshotInfo, SnapshotStore, SnapshotWriter
from peercron.first_use import dataclass

#: Maximum number of chunks that were requested and have not arrived.
CHUNKS_AHEAD: Final = 4
#: If no chunk arrives for this long, the download has stalled. When the leader next offers the snapshot, the follower
#: requests the missing chunks again.
STALL_S: Final = 1.0


@dataclass(slots=True)
class _Download:
    """The snapshot that this member receives."""

    info: SnapshotInfo
    writer: SnapshotWriter
    #: Offset of the next chunk to request.
    next_offset: int = 0
    #: When the wait for the next chunk began, in monotonic seconds.
    progress_s: float = 0.0


class SnapshotTransfer:
    """Sends and receives the snapshots of one member.

    Args:
        store: the snapshots of this member.
        open_writer: called with the index and term of an arriving snapshot; opens its file. Default: `store.writer`.
    """

    def __init__(self, store: SnapshotStore, open_writer: Callable[[int, int], SnapshotWriter] | None = None) -> None:
        self._store = store
        self._open_writer = open_writer or store.writer
        self._download: _Download | None = None

    # Methods of the leader, which sends the snapshot.

    def offer(self, term: int) -> Message | None:
        """Return the message that offers the newest snapshot; None if there is none."""
        newest = next(iter(self._store.all()), None)
        if newest is None:
            return None
        return {
            "type": "snapshot_offer",
            "term": term,
            "index": newest.index,
            "last_term": newest.term,
            "size": newest.size,
            "digest": newest.digest,
        }

    def serve(self, message: Message) -> Message | None:
        """Return the requested chunk, or None if this member has no such chunk or has removed the snapshot."""
        wanted = (message["index"], message["last_term"])
        info = next((i for i in self._store.all() if (i.index, i.term) == wanted), None)
        if info is None or not 0 <= message["offset"] < info.size:
            return None
        data = self._store.chunk(info, message["offset"], SNAPSHOT_CHUNK_BYTES)
        return {
            "type": "snapshot_chunk",
            "index": info.index,
            "last_term": info.term,
            "offset": message["offset"],
            "data": data,
        }

    # Methods of the follower, which downloads the snapshot.

    def on_offer(self, message: Message, now_s: float) -> list[Message]:
        """Start to download an offered snapshot, or resume a stalled download. Returns the requests to send."""
        info = SnapshotInfo(message["index"], message["last_term"], message["size"], message["digest"])
        download = self._download
        if download is None or download.info != info:
            if download is not None:
                download.writer.discard()
            download = self._download = _Download(info, self._open_writer(info.index, info.term))
            download.progress_s = now_s
            return self._requests(download)
        if now_s - download.progress_s > STALL_S:
            download.next_offset, download.progress_s = download.writer.written, now_s
            return self._requests(download)
        return []

    def on_chunk(self, message: Message, now_s: float) -> tuple[SnapshotWriter | None, list[Message]]:
        """Write a chunk, and return (writer, requests to send).

        The writer is returned only if the snapshot is now complete and verified. Otherwise it is None.
        """
        download = self._download
        if download is None or (message["index"], message["last_term"]) != (download.info.index, download.info.term):
            return None, []
        if message["offset"] != download.writer.written or not message["data"]:
            return None, []  # a duplicate, or an earlier chunk is missing; see STALL_S
        download.writer.write(message["data"])
        download.progress_s = now_s
        if download.writer.written < download.info.size - len(download.info.digest):
            return None, self._requests(download)
        self._download = None
        if not download.writer.matches(download.info):
            download.writer.discard()
            return None, []
        return download.writer, []

    def drop_download(self, applied: int) -> bool:
        """Cancel the download if its snapshot ends at or before index `applied`. Returns whether it was cancelled."""
        download = self._download
        if download is None or download.info.index > applied:
            return False
        download.writer.discard()
        self._download = None
        return True

    def _requests(self, download: _Download) -> list[Message]:
        content_bytes = download.info.size - len(download.info.digest)
        end = min(content_bytes, download.writer.written + CHUNKS_AHEAD * SNAPSHOT_CHUNK_BYTES)
        requests: list[Message] = []
        while download.next_offset < end:
            requests.append(
                {
                    "type": "snapshot_get",
                    "index": download.info.index,
                    "last_term": download.info.term,
                    "offset": download.next_offset,
                }
            )
            download.next_offset += SNAPSHOT_CHUNK_BYTES
        return requests
