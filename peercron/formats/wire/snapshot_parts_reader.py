"""Reads the snapshot for a restore. Each part is read when it arrives, so that the restore itself is quick."""

from __future__ import annotations

from typing import Final

from peercron.core.cluster_state import ClusterState
from peercron.core.feature_level import LEVEL
from peercron.errors import SnapshotDamaged, SnapshotTooNew, TooOld
from peercron.formats.wire.snapshot import SnapshotChecker, SnapshotReader, SnapshotUnreadable
from peercron.formats.wire.snapshot_file import decompress_chunk

#: Each time a part arrives, a member reads up to this many unread parts. The number must be greater than one, so that a
#: member can catch up: if it restarts during the restore, it has to read all earlier parts again.
PARTS_PER_ARRIVAL: Final = 2
#: Errors that malformed bytes can cause while they are read.
_UNREADABLE: Final = (
    SnapshotUnreadable,
    ValueError,
    TypeError,
    LookupError,
    AttributeError,
    RecursionError,
    OverflowError,
)


class PartsReader:
    """Reads the parts of a snapshot file in order. `feed` keeps the first error, and `finish` raises it."""

    def __init__(self, reader: SnapshotReader) -> None:
        self._reader = reader
        self._flaw: SnapshotDamaged | SnapshotTooNew | None = None

    def feed(self, part: bytes) -> None:
        if self._flaw is None:
            self._flaw = self._flaw_of(part)

    def finish(self) -> ClusterState:
        """Return the state. Call this after the last `feed`.

        Raises:
            SnapshotDamaged: the parts are not a complete snapshot.
            SnapshotTooNew: the snapshot holds something that this version does not know.
        """
        if self._flaw is not None:
            raise self._flaw
        try:
            state = self._reader.finish()
        except SnapshotUnreadable as error:
            raise SnapshotDamaged(str(error)) from None
        if state.level > LEVEL:
            raise SnapshotTooNew(f"it has feature level {state.level}, this version knows {LEVEL}")
        return state

    def _flaw_of(self, part: bytes) -> SnapshotDamaged | SnapshotTooNew | None:
        try:
            self._reader.feed(decompress_chunk(part))
        except SnapshotDamaged as error:
            return error
        except TooOld as error:
            return SnapshotTooNew(error.what)
        except _UNREADABLE as error:
            return SnapshotDamaged(f"{type(error).__name__} in its content: {error}")
        return None


def snapshot_check(checker: SnapshotChecker | None = None) -> PartsReader:
    """Return a reader that only checks whether a snapshot is readable. It discards nearly all data."""
    return PartsReader(checker or SnapshotChecker())


class Staging:
    """Reads the parts in `ClusterState.staged`, and builds the state to restore. Each member does this itself."""

    def __init__(self) -> None:
        self._begin(-1)

    def _begin(self, begun: int, current: ClusterState | None = None) -> None:
        #: `Stage.begun` of the restore whose parts are read. -1: there is no restore.
        self._begun = begun
        self._reading = PartsReader(SnapshotReader(current))
        self._read = 0

    def read_on(self, state: ClusterState, most: int = PARTS_PER_ARRIVAL) -> None:
        """Read the next parts, up to `most` of them. Call this when `state.stage` has changed."""
        begun = state.stage.begun if state.stage is not None else -1
        if begun != self._begun:
            self._begin(begun, state if state.stage is not None else None)
        while most > 0 and (part := state.staged.get(self._read)) is not None:
            most -= 1
            self._read += 1
            self._reading.feed(part)

    def take(self, state: ClusterState) -> ClusterState | None:
        """Return the state that the staged parts contain, or None if parts are missing or damaged.

        The result is the same on all members.

        Raises:
            SnapshotTooNew: this member cannot read the state. Newer members can, so this member must stop.
        """
        if state.stage is None or len(state.staged) < state.stage.parts:
            return None
        self.read_on(state, most=len(state.staged))
        reading = self._reading
        self._begin(-1)
        try:
            return reading.finish()
        except SnapshotDamaged:
            return None
