"""Log storage: the journal and the snapshots of one member, kept consistent with each other.

Together they hold the whole log: a durable snapshot covers every entry that the journal has dropped.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Protocol

from peercron.consensus.configurations import Configurations, decode, encode
from peercron.consensus.journal import Journal
from peercron.consensus.log_entry import CONFIGURATION
from peercron.consensus.snapshot_store import (
    SnapshotDamaged,
    SnapshotInfo,
    SnapshotStore,
    SnapshotWriter,
    split_header,
    with_header,
)
from peercron.consensus.streaming_restore import Restoration
from peercron.core.model.members import Configuration


class ReplicatedStateMachine(Protocol):
    """The state machine that applies the log.

    A method raises TooOld if only a newer version of peercron can read the data. Then no further entry may be applied.
    """

    def apply(self, index: int, now_ms: int, payloads: tuple[bytes, ...]) -> None: ...
    def configured(self, configuration: Configuration) -> None:
        """Set the members of the cluster. The next log entries are applied with these members."""

    def restore(self, chunks: Iterable[bytes]) -> None:
        """Replace the state by that of a snapshot."""

    def restoration(self) -> Restoration:
        """Return an object that restores a snapshot chunk by chunk, with the same result as `restore`."""


class LogStorage:
    """The journal and the snapshots of one member."""

    def __init__(self, journal: Journal, snapshots: SnapshotStore) -> None:
        self.journal, self.snapshots = journal, snapshots
        #: Index of the last entry that a durable snapshot covers. Without a snapshot: index of the log's first entry.
        self.snapshot_index = 0
        #: True: this member should write a snapshot soon. A follower needs one, and this member's snapshot is missing
        #: or probably damaged.
        self.snapshot_wanted = False
        #: When a part of a snapshot was last sent to a follower, in monotonic seconds.
        self.snapshot_sent_s = float("-inf")
        #: Called before a leader's snapshot becomes durable here. If it raises, the snapshot is not installed.
        self.before_install: Callable[[], None] = lambda: None
        #: Called when a leader's snapshot is installed.
        self.after_install: Callable[[], None] = lambda: None

    def restore(self, machine: ReplicatedStateMachine) -> Configurations:
        """Restore the state machine from the newest readable snapshot, if there is one.

        Returns:
            The member configurations: the one in the snapshot, if any, and those in the journal after it.

        Raises:
            SnapshotDamaged: no readable snapshot covers the entries that are no longer in the journal.
            TooOld: a newer version wrote the snapshot or a configuration.
        """
        base, damaged = self.journal.base[0], []
        for info in self.snapshots.all():
            if info.index < base:
                break
            try:
                self.snapshots.verify(info)
            except SnapshotDamaged:
                damaged.append(info)
                continue
            header, contents = split_header(self.snapshots.contents(info))
            configuration = decode(header)
            machine.restore(contents)
            for each in damaged:
                self.snapshots.remove(each)  # otherwise a follower could get this damaged snapshot
            if self.journal.term_at(info.index) != info.term:
                self.journal.begin_segment(info.index, info.term)
                self.journal.drop_old_segments()
            self.snapshot_index = info.index
            return self.configurations_from(info.index, configuration)
        if base > 1:
            raise SnapshotDamaged(f"the log begins at entry {base}, and no readable snapshot reaches that entry")
        self.snapshot_index = base
        return self._first_configurations(machine)

    def configurations_from(self, index: int, configuration: Configuration) -> Configurations:
        """Return `configuration`, which is in effect at `index`, together with the later ones in the journal."""
        configurations = Configurations(index, configuration)
        configurations.append(self.journal[index + 1 - self.journal.base[0] :])
        return configurations

    def begin_snapshot(self, index: int, configuration: Configuration) -> SnapshotWriter:
        """Start a snapshot, and a new segment of the journal.

        Args:
            index: the last applied entry.
            configuration: the members as of that index.

        Returns:
            A writer for the state. Call `snapshot_published` when the snapshot is durable.
        """
        term = self.journal.term_at(index)
        assert term is not None
        self.journal.begin_segment(index, term, keeps_reserve=True)
        writer = self.snapshots.writer(index, term)
        writer.write(with_header(encode(configuration)))
        return writer

    def snapshot_published(self, index: int) -> None:
        """Drop old journal segments and old snapshots, because a snapshot up to `index` is now durable."""
        self.snapshot_index = max(self.snapshot_index, index)
        self.snapshot_wanted = False
        self.journal.drop_old_segments()
        self.snapshots.prune()

    def read_configuration(self, info: SnapshotInfo) -> Configuration:
        """Return the configuration in the header of a snapshot."""
        return decode(split_header(self.snapshots.contents(info))[0])

    def _first_configurations(self, machine: ReplicatedStateMachine) -> Configurations:
        """Return the configurations of a log without a snapshot.

        A founder's log begins with the configuration of the cluster. The log of a joining member begins without one.
        """
        command, index, _ = self.journal[0]
        configuration = Configuration()
        if command[:1] == CONFIGURATION:
            configuration = decode(command)
            machine.configured(configuration)
        return self.configurations_from(index, configuration)
