"""Turns the state into the bytes of a snapshot file, and tells whether it has anything new for a backup."""

from __future__ import annotations

from collections.abc import Iterator
from functools import cache
from hashlib import blake2b
from typing import Any, Final

from peercron.core.apply.restores.snapshot_restore import taken
from peercron.core.cluster_state import ClusterState
from peercron.core.model.tokens import FIRST_TOKEN
from peercron.formats.wire.snapshot_file import Header, SnapshotFileWriter
from peercron.formats.wire.state_digests import Digests, fill_digests
from peercron.node.port import NodePort
from peercron.system.cooperative_iteration import list_cooperatively
from peercron.version import __version__

#: Tables that change when nodes and clients come and go. Such a change alone is no reason for a backup.
_PASSING: Final = frozenset({
    "problems", "notices", "leases", "client_leases", "schedulers",
    "turns", "incumbents", "colocations", "contests", "room_queues", "worker_queues", "awaited_workers",
})  # fmt: skip


def header_of(node: NodePort, now_ms: int) -> Header:
    """Return the header for the node's state. Take the blocks before the next `await`, so that both have one index."""
    state = node.state
    return Header(
        cluster=node.settings.cluster,
        index=state.index,
        generation=state.generation,
        term=node.term,
        created_ms=now_ms,
        version=__version__,
        jobs=len(state.jobs),
        runs=len(state.runs) + sum(map(len, state.ended_runs.values())),
        ledger=sum(map(len, state.ledger.values())),
        keys=state.key_count,
        members=len(state.members),
    )


def file_pieces(header: Header, blocks: Iterator[bytes]) -> Iterator[bytes]:
    """Yield the bytes of the snapshot file. An empty piece marks a point where the caller may let other tasks run."""
    writer = SnapshotFileWriter()
    yield writer.begin(header)
    for block in blocks:
        yield from writer.write(block)
        yield b""
    yield writer.end()


def has_data(state: ClusterState) -> bool:
    """Return whether the state has more than a new cluster gets by itself."""
    has_tokens = any(token.name != FIRST_TOKEN for token in state.tokens.values())
    return has_tokens or any(getattr(state, name) for name in _lasting())


async def content_digest(frozen: dict[str, Any]) -> str:
    """Return a digest of what a restore would bring back from a `snapshot.freeze`. Other tasks run in between."""
    digests: Digests = {}
    await list_cooperatively(fill_digests(digests, dict(frozen)))
    workers = sorted(worker_id for worker_id, _ in frozen["workers"].items())
    content = [(name, digests.get(name)) for name in (*_lasting(), "tokens")], workers
    return blake2b(repr(content).encode(), digest_size=16).hexdigest()


@cache
def _lasting() -> tuple[str, ...]:
    return tuple(name for name in taken() if name not in _PASSING)
