"""Workers: nodes that run the jobs of their group, and hold neither a vote nor the log."""

from __future__ import annotations

from dataclasses import field
from enum import StrEnum

from peercron.core.model.members import Member
from peercron.core.stored_format import since, values_since
from peercron.core.struct_rows import as_struct
from peercron.first_use import dataclass


@values_since(imports=8)
class FaultKind(StrEnum):
    DISK = "disk"  # The data directory is full, read-only or broken.
    CLOCK = "clock"
    MAIL = "mail"  # The mail of a job's `mailto` has failed.
    TASK = "task"  # A background task of the worker has died.
    IMPORTS = "imports"  # A Python module cannot be imported, or a job of the module is refused.


@as_struct
class Fault:
    """Something that is wrong with a worker, which still gets runs."""

    kind: FaultKind
    #: The worker's own words.
    cause: str


@dataclass(frozen=True, slots=True)
class Worker(Member):
    """A worker and its last session. Sessions and attempts follow the same rules as those of members.

    The row is stored with the fields of `Member` first. So a new field of `Member` would move the fields below.
    """

    #: Only jobs that name this group in `workers` run here. It comes from the token with which the worker has joined.
    group: str = since(4, default="")
    #: SHA-256 of the key in the worker's data directory.
    key_digest: bytes = since(4, default=b"")
    #: Name of the token with which the worker has joined.
    token_name: str = since(4, default="")
    #: Length of the session's lease. Every leader uses this value.
    lease_ms: int = since(4, default=0)
    #: True: the worker is not expected back. Its row goes when its session and its attempts have ended.
    ephemeral: bool = since(4, default=False)
    #: True: the worker was removed or replaced, and its key is invalid. Its row stays only until its session and its
    #: attempts have ended.
    removed: bool = since(4, default=False)
    #: True: the session has ended although the worker was not stopping.
    lost: bool = since(4, default=False)
    #: The faults that the worker has reported in this session, at most one of each kind.
    faults: tuple[Fault, ...] = since(5, default=())

    @property
    def is_faulty(self) -> bool:
        """Return whether the worker is online with a fault. Such workers are a problem of their group."""
        return bool(self.faults) and self.open and not self.removed

    @property
    def is_missed(self) -> bool:
        """Return whether the worker is lost and expected back. Such workers are a problem of their group."""
        return self.lost and not (self.ephemeral or self.removed)


@dataclass(slots=True)
class WorkerIndex:
    """Lookup tables for `ClusterState.workers`. They follow from the rows alone, so they are not replicated."""

    #: Name -> id.
    by_name: dict[str, str] = field(default_factory=dict)
    #: Group -> sorted ids of its workers (absent: none).
    groups: dict[str, list[str]] = field(default_factory=dict)
    #: Group -> sorted ids of its workers that get new work (absent: none); see `queries.nodes.workers.gets_work`.
    available: dict[str, list[str]] = field(default_factory=dict)
    #: Group -> sorted ids of its available workers that have room (absent: none). Read it with
    #: `queries.nodes.workers.with_room`, which first checks the workers in `unchecked`.
    with_room: dict[str, list[str]] = field(default_factory=dict)
    unchecked: dict[str, None] = field(default_factory=dict)
    #: Group -> recently used `where` filter -> sorted ids of the workers that match it.
    #: See `queries.nodes.workers.matching`.
    matching: dict[str, dict[str, list[str]]] = field(default_factory=dict)


def queue_of_group(group: str) -> str:
    """Return the key of the queue in which runs wait for any worker of the group. No worker has such an id."""
    return f"@{group}"


def group_of_queue(key: str) -> str:
    """Return the group that has this queue, or "" if the key is the id of a node."""
    return key[1:] if key.startswith("@") else ""
