"""The restore of a snapshot into a running cluster."""

from __future__ import annotations

from peercron.first_use import dataclass


@dataclass(frozen=True, slots=True)
class Stage:
    """A restore that is under way. `ClusterState.staged` has the uploaded parts of the snapshot."""

    #: Hash of the snapshot, so that sending the same file again continues the restore.
    restore_id: str
    #: Index of the command that began the restore.
    begun: int
    #: Number of parts of the snapshot.
    parts: int
    #: Total size of the parts in bytes.
    size: int
    #: Number of bytes that were uploaded so far.
    arrived: int
    #: When the last command of this restore was applied.
    touched_ms: int
    #: True: all runs were cancelled for the restore, and no run starts until the restore is over.
    ending: bool = False
